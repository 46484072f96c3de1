//! The form that submits a program or a script.

use super::browser::{self, Page};
use super::cluster::{PHONE, address};
use integration_tests::cluster::Cluster;
use integration_tests::processes::{example, sql_program};

/// Enters the token for which the page asks after a refusal.
async fn take_role(page: &Page, cluster: &Cluster, role: &str) {
    let token = cluster.run(["token", "create", role, "--role", role]).well();
    page.type_into("[name=token]", &format!("{}\n", token.trim())).await;
}

#[test]
fn a_program_is_uploaded_by_an_admin_and_started() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    browser::run(|page| async move {
        page.open(address(&cluster.url(1)), "#/jobs/submit").await;
        page.click("input[value=program]").await;
        page.type_into("[name=executable]", example("bottlenecks").to_str().unwrap()).await;

        page.click("button.main").await;
        take_role(&page, &cluster, "submit").await;
        page.click("button.main").await;
        page.shows_times("admin role", 2).await;

        take_role(&page, &cluster, "admin").await;
        page.type_into("[name=options]", "'none' --parallelism").await;
        page.click("button.main").await;
        page.shows("a value is required for '--parallelism").await;

        page.type_into("[name=options]", " 2").await;
        page.click("button.main").await;
        page.shows("Dead letters").await;
        assert_eq!(cluster.jobs()[0]["slots"], 2);
    });
}

/// Lets the next request that starts a job arrive, and answers it with 503, as a JobManager does that has lost its leader.
const LOSE_ANSWER: &str = "const real = window.fetch;
    window.fetch = async (path, options) => {
        const answer = await real(path, options);
        if (!options?.body?.includes?.('\"submit\"')) return answer;
        window.fetch = real;
        return new Response('the leader was lost', { status: 503 });
    };
    return null";

#[test]
fn a_second_press_after_a_lost_answer_starts_no_second_job() {
    const SCRIPT: &str = "CREATE TABLE n (a INT) WITH ('connector' = 'datagen', 'rows-per-second' = '1');\
        CREATE TABLE o (a INT) WITH ('connector' = 'blackhole'); INSERT INTO o SELECT a FROM n";
    if sql_program().is_none() {
        return;
    }
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);

    browser::run(|page| async move {
        page.open(address(&cluster.url(1)), "#/jobs/submit").await;
        page.type_into("textarea", SCRIPT).await;
        page.click("button.main").await;
        take_role(&page, &cluster, "admin").await;

        page.run(LOSE_ANSWER).await;
        page.click("button.main").await;
        page.shows("the leader was lost").await;
        page.click("button.main").await;
        page.shows("Dead letters").await;
        assert_eq!(cluster.jobs().len(), 1);

        page.run("location.hash = '#/jobs/submit'; return null").await;
        page.click("button.main").await;
        page.shows("A job named o is active already").await;
        assert_eq!(cluster.jobs().len(), 1);
        page.click("button.main").await;
        page.shows("Dead letters").await;
        assert_eq!(cluster.jobs().len(), 2);
    });
}

#[test]
fn a_script_is_checked_corrected_and_started() {
    const SCRIPT: &str = "CREATE TABLE notes (line STRING) WITH ('connector' = 'filesystem', 'path' = '${IN}',\n\
        'format' = 'raw', 'source.monitor-interval' = '1 s'); CREATE TABLE o (note STRING) WITH ('connector' = 'print');\n\
        INSERT INTO o SELECT lin FROM notes WHERE line <> '<img src=x>'";
    if sql_program().is_none() {
        return;
    }
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    let notes = tempfile::tempdir().unwrap();
    std::fs::write(notes.path().join("1"), "hello\n").unwrap();

    browser::run(|page| async move {
        page.open(address(&cluster.url(1)), "#/jobs/submit").await;
        page.type_into("textarea", SCRIPT).await;
        page.type_into("[type=password]", notes.path().to_str().unwrap()).await;
        page.type_into("[name=options]", "--parallelism 1").await;
        page.click("[name=records]").await;

        page.click("form [type=button]").await;
        take_role(&page, &cluster, "admin").await;
        page.click("form [type=button]").await;
        page.shows("Line 3, column 22: unknown column 'lin'").await;
        // The wrong word is selected, so typing replaces it.
        page.type_into("textarea", "line").await;
        page.click("form [type=button]").await;
        page.shows("from notes -> WHERE line <> '<img src=x>' -> into o").await;
        page.resize(PHONE).await;
        page.fits("the form").await;

        page.click("button.main").await;
        page.click("a.vertex").await;
        page.keep_looking().await;
        page.shows("+I note: 'hello'").await;
        for view in ["script", "settings"] {
            page.click(&format!("nav a[href$={view}]")).await;
            page.shows(&SCRIPT.replace("lin ", "line ")).await;
            page.fits(view).await;
        }
    });
}
