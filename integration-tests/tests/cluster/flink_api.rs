//! Scripts and tools made for Flink find what they know: the same paths, fields and types. Flink's own clients refuse an
//! answer with one unknown field. `make flink-clients` runs them.

use super::flights::RELEASE_VARIABLE;
use super::{Flights, taskmanagers};
use integration_tests::cluster::Cluster;
use integration_tests::{processes::example, until};
use serde_json::{Value, json};
use std::process::Command;

/// Paths whose answer depends on options.
const OPTIONS: [&str; 4] = [
    "/jobs/metrics?get=uptime,numRestarts,lastCheckpointDuration",
    "/jobs/{id}/vertices/{vertex}/subtasks/metrics?get=numRecordsIn,busyTimeMsPerSecond",
    "/jobs/{id}/vertices/{vertex}/subtasks/metrics?get=numRecordsIn&agg=min,max,avg,sum,skew",
    "/jobs/{id}/vertices/{vertex}/metrics?get=0.numRecordsIn",
];

/// Routes that nobody can ask in passing: one ends the job, one takes long, three need the job's permission, and the others need an
/// order or a program.
const LEFT_OUT: [&str; 12] = [
    "/tidegate/v1/jobs/{job}/vertices/{vertex}/records",
    "/tidegate/v1/jobs/{job}/state",
    "/tidegate/v1/jobs/{job}/state/{uid}/{name}",
    "/tidegate/v1/jobs/{job}/subtasks/{subtask}/flame-graph",
    "/tidegate/v1/jobs/{job}/edges/{edge}/records",
    "/jobs/{id}/yarn-cancel",
    "/jobs/{id}/savepoints/{order}",
    "/jobs/{id}/checkpoints/{order}",
    "/savepoint-disposal/{order}",
    "/jars/{id}/plan",
    "/tidegate/v1/jobs/{job}/orders/{order}",
    "/tidegate/v1/artifacts/{hash}",
];

#[test]
fn answers_are_what_the_description_of_the_api_says() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    let options = ["--checkpoint-interval", "1000"];
    let job = Flights::submit(&cluster, &options).flows();
    let text = |answer: &Value| answer.as_str().expect("it is a text").to_owned();
    let vertex = text(&cluster.get(&format!("/jobs/{}", job.id))["vertices"][1]["id"]);
    let taskmanager = text(&cluster.get("/taskmanagers")["taskmanagers"][0]["id"]);
    // The job takes one each second, and remembers ten.
    let checkpoint = || {
        let checkpoints = cluster.get(&format!("/jobs/{}/checkpoints", job.id));
        checkpoints["latest"]["completed"]["id"].to_string()
    };
    let described = cluster.get("/tidegate/v1/openapi.json");
    let paths = described["paths"].as_object().expect("it has paths");
    let plain = paths.keys().map(String::as_str);
    let (mut differences, mut compared) = (Vec::new(), 0);
    for path in plain.chain(OPTIONS).filter(|path| !LEFT_OUT.contains(path)) {
        let operation = &paths[path.split('?').next().unwrap_or(path)]["get"];
        let schema = &operation["responses"]["200"]["content"]["application/json"]["schema"];
        if schema.is_null() {
            continue;
        }
        let id = match path.starts_with("/taskmanagers") {
            true => &taskmanager,
            false => &job.id,
        };
        let asked = path.replace("{id}", id).replace("{job}", &job.id).replace("{vertex}", &vertex);
        let asked = ["{subtask}", "{attempt}", "{edge}"]
            .iter()
            .fold(asked, |path, number| path.replace(number, "0"));
        // References in it begin at the root.
        let whole = json!({ "allOf": [schema], "components": described["components"] });
        let schema = jsonschema::validator_for(&whole).expect("a schema");
        let prefixes: &[&str] =
            match path.starts_with("/tidegate") || ["/health", "/ready"].contains(&path) {
                true => &[""],
                false => &["", "/v1"],
            };
        for prefix in prefixes {
            let asked = match asked.contains("{checkpoint}") {
                true => asked.replace("{checkpoint}", &checkpoint()),
                false => asked.clone(),
            };
            let found = cluster.get(&format!("{prefix}{asked}"));
            let errors = schema.iter_errors(&found);
            let errors = errors.map(|error| format!("{path}: {}: {error}", error.instance_path()));
            differences.extend(errors.map(|error| error.chars().take(500).collect::<String>()));
        }
        compared += 1;
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared > 60, "only {compared} answers were compared");
    cluster.run(["cancel", &job.id]).well();
}

#[test]
fn metrics_are_those_of_the_chosen_subtasks_jobs_and_taskmanagers() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "2", "--slots", "2"]);
    let submit = |output| Flights::submit_to(&cluster, output, &[]).flows();
    let [job, _other] = ["one", "other"].map(submit);
    let id = |answer: &Value| answer["id"].as_str().expect("it has an id").to_owned();
    let vertex = id(&cluster.get(&format!("/jobs/{}", job.id))["vertices"][1]);
    let taskmanager = id(&cluster.get("/taskmanagers")["taskmanagers"][0]);
    let subtasks = format!("/jobs/{}/vertices/{vertex}/subtasks/metrics", job.id);
    for (path, metric, choice) in [
        (&*subtasks, "numRecordsIn", "subtasks=1-3".to_owned()),
        ("/jobs/metrics", "uptime", format!("jobs={}", job.id)),
        (
            "/taskmanagers/metrics",
            "Status.JVM.Memory.Heap.Max",
            format!("taskmanagers={taskmanager}"),
        ),
    ] {
        let of = |more: &str| {
            let found = &cluster.get(&format!("{path}?get={metric}&agg=min&agg=sum{more}"))[0];
            ["min", "sum"].map(|name| found[name].as_f64().unwrap_or_default())
        };
        until("both have numbers", || {
            let [min, sum] = of("");
            0.0 < min && min < sum
        });
        let [min, sum] = of(&format!("&{choice}"));
        assert!(0.0 < min && min == sum, "{path}, {choice}: {min} and {sum}");
    }
}

#[test]
fn a_stored_program_runs_as_flinks_jars_do() {
    let cluster = Cluster::start(["--taskmanagers", "1", "--slots", "4"]);
    let folder = cluster.folder().to_string_lossy().into_owned();
    // Any JobManager takes it, also one that doesn't lead.
    let token = std::fs::read_to_string(cluster.directory().join("token")).expect("it is there");
    let uploaded = |port: u16| {
        let mut curl = Command::new("curl");
        curl.args(["-sf", "-H", &format!("Authorization: Bearer {token}"), "-F"]);
        curl.arg(format!("jarfile=@{}", example("flights").display()));
        let answer = curl.arg(format!("{}/jars/upload", cluster.url(port))).output();
        let answer = answer.expect("curl runs").stdout;
        let answer: Value = serde_json::from_slice(&answer).expect("it answers with JSON");
        answer["filename"].as_str().expect("it is stored").to_owned()
    };
    let id = uploaded(3);
    let listed = cluster.get("/jars");
    assert_eq!(listed["files"][0]["id"], id.as_str(), "{listed}");
    let data = integration_tests::processes::root().join("examples/data/flights-2013-01.csv");
    let arguments = [
        "--query",
        "carrier-day",
        "--input",
        &data.to_string_lossy(),
        "--output",
        &format!("{folder}/out"),
    ];
    let request = json!({ "programArgsList": arguments, "parallelism": 2 });
    let managers = cluster.managers();
    let refused = managers.post::<_, Value>(&format!("/jars/{id}/run"), &json!({}));
    let refused = refused.expect_err("the program needs arguments").to_string();
    assert!(refused.contains("--input"), "{refused}");
    let started: Value = managers.post(&format!("/jars/{id}/run"), &request).expect("it starts");
    let job = Flights {
        cluster: &cluster,
        id: started["jobid"].as_str().expect("it has an id").to_owned(),
        output: "out".to_owned(),
    };
    assert_eq!(job.ends_well(), (1, 1));
    let read = &cluster.get(&format!("/jobs/{}", job.id))["vertices"][1]["metrics"];
    assert!(read["read-bytes"].as_u64() > read["read-records"].as_u64(), "{read}");
    let late = managers.get_text(&format!("/jobs/{}/yarn-cancel", job.id));
    let late = late.expect_err("it has ended").to_string();
    assert!(late.contains("FINISHED"), "{late}");
    let taskmanager = &cluster.get("/taskmanagers")["taskmanagers"][0]["id"];
    let taskmanager = taskmanager.as_str().expect("it has an id");
    let log = managers.get_text(&format!("/taskmanagers/{taskmanager}/log"));
    let log = log.expect("it answers");
    assert!(log.contains("started a process"), "{log}");
    managers.delete(&format!("/jars/{id}")).expect("it is there");
    assert_eq!(cluster.get("/jars")["files"], json!([]));
}

/// Sends a request to a JobManager with curl, and returns the answer with its headers.
fn curl(cluster: &Cluster, jobmanager: u16, path: &str, more: &[&str]) -> String {
    let token = std::fs::read_to_string(cluster.directory().join("token")).expect("it is there");
    let mut curl = Command::new("curl");
    curl.args(["-si", "-H", &format!("Authorization: Bearer {token}")]);
    curl.args(more).arg(format!("{}{path}", cluster.url(jobmanager)));
    let answer = curl.output().expect("curl runs").stdout;
    String::from_utf8_lossy(&answer).into_owned()
}

/// Asserts that another program can't take the id of a job.
fn assert_id_is_taken(cluster: &Cluster, job: &str) {
    let spec = json!({
        "name": "other", "artifact": "0".repeat(64), "arguments": [], "environment": [], "folder": "/", "slots": 1, "checkpoints": false,
    });
    let path = format!("/tidegate/v1/jobs/{job}/submit");
    let other = cluster.managers().post::<_, Value>(&path, &spec);
    let other = other.expect_err("there is such a job").to_string();
    assert!(other.contains("choose a new id"), "{other}");
}

/// Returns the request for a job with a chosen id, as Flink's operator sends it.
fn submission(id: &str, folder: &str) -> Value {
    let data = integration_tests::processes::root().join("examples/data/flights-2013-01.csv");
    let output = format!("{folder}/out");
    json!({
        "jobId": id,
        "programArgsList": ["--query", "carrier-day", "--input", data, "--output", output],
        "flinkConfiguration": {
            "parallelism.default": "2",
            "state.checkpoints.dir": format!("file://{folder}/checkpoints"),
            "execution.checkpointing.interval": "200ms",
            "kubernetes.cluster-id": "flink",
        },
    })
}

/// Repeats orders with the same id, and asserts that each is carried out once.
fn assert_repeated_orders_count_once(cluster: &Cluster, job: &str, savepoints: &str) {
    for (kind, order) in [("savepoints", "a"), ("checkpoints", "b")] {
        let order = order.repeat(32);
        let request = json!({ "triggerId": order, "target-directory": savepoints });
        for _ in 0..3 {
            let taken: Value =
                cluster.managers().post(&format!("/jobs/{job}/{kind}"), &request).expect("it runs");
            assert_eq!(taken["request-id"], order.as_str(), "{taken}");
            until("it is complete", || {
                cluster.get(&format!("/jobs/{job}/{kind}/{order}"))["status"]["id"] == "COMPLETED"
            });
        }
    }
    let taken = std::fs::read_dir(savepoints).expect("there is one");
    assert_eq!(taken.count(), 1);
}

/// Asserts that a job runs with the settings of [`submission`].
fn assert_settings_apply(cluster: &Cluster, id: &str) {
    let configured = cluster.get(&format!("/jobs/{id}/checkpoints/config"));
    assert_eq!(configured["interval"], 200, "{configured}");
    let vertices = &cluster.get(&format!("/jobs/{id}"))["vertices"];
    assert_eq!(vertices[0]["parallelism"], 2, "{vertices}");
}

#[test]
fn a_client_that_repeats_its_requests_gets_one_job_and_one_savepoint() {
    // Flink's request has no variables, so the job inherits this one from its TaskManager.
    let hold = tempfile::tempdir().expect("a folder");
    let release = hold.path().join("released");
    let variables = [(RELEASE_VARIABLE, &*release.to_string_lossy())];
    let cluster = Cluster::start_with(&variables, ["--taskmanagers", "1", "--slots", "4"]);
    // Any JobManager takes the requests, also one that doesn't lead.
    let post = |port: u16, path: &str, more: &[&str]| curl(&cluster, port, path, more);
    let form = format!("jarfile=@{}", example("flights").display());
    let uploaded = post(1, "/jars/upload", &["-F", &form]);
    let program = &cluster.get("/jars")["files"][0]["id"];
    let program = program.as_str().unwrap_or_else(|| panic!("{uploaded}"));
    let folder = cluster.folder().to_string_lossy().into_owned();
    let chosen = "0123456789ABCDEF0123456789abcdef";
    let mut request = submission(chosen, &folder);
    let run = format!("/jars/{program}/run");
    let start = |port: u16, request: &Value| {
        let json = ["-H", "Content-Type: application/json", "-d", &request.to_string()];
        post(port, &run, &json)
    };
    let started = start(3, &request);
    let id = chosen.to_lowercase();
    assert!(started.contains(&format!("\"jobid\":\"{id}\"")), "{started}");
    let ignored = "x-tidegate-ignored-settings: kubernetes.cluster-id";
    assert!(started.contains(ignored), "{started}");
    let refusal = "DuplicateJobSubmissionException";
    for port in 1..=3 {
        let refused = start(port, &request);
        assert!(refused.contains("400 Bad Request") && refused.contains(refusal), "{refused}");
    }
    assert_eq!(cluster.jobs().len(), 1, "{:?}", cluster.jobs());
    let job = Flights { cluster: &cluster, id: id.clone(), output: "out".to_owned() };
    let job = job.flows();
    assert_settings_apply(&cluster, &id);
    assert_repeated_orders_count_once(&cluster, &id, &format!("{folder}/savepoints"));
    // What a program can't use is refused, and nothing starts.
    request["jobId"] = json!("c".repeat(32));
    request["flinkConfiguration"]["state.backend.type"] = json!("redis");
    let refused = start(2, &request);
    assert!(refused.contains("state.backend.type"), "{refused}");
    request["jobId"] = json!("7");
    let refused = start(2, &request);
    assert!(refused.contains("expected 32 hexadecimal digits"), "{refused}");
    assert_id_is_taken(&cluster, &id);
    std::fs::write(&release, "").expect("there is room");
    assert_eq!(job.ends_well(), (1, 1));
    let refused = start(1, &json!({ "jobId": chosen }));
    assert!(refused.contains("and has ended"), "{refused}");
    assert_eq!(cluster.jobs().len(), 1, "{:?}", cluster.jobs());
}

#[test]
fn settings_that_apply_to_a_job_have_the_names_of_the_configuration() {
    let names = tidegate_cluster::jobmanager::job_settings();
    let known = tidegate::config::KEYS;
    let unknown: Vec<&str> =
        names.filter(|name| known.iter().all(|key| key.name != *name)).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn a_running_job_gets_another_parallelism() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--slots", "2"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let wide = cluster.run(["rescale", &job.id, "4"]).well();
    assert!(wide.ends_with("parallelism 4\n"), "{wide}");
    let parallelism = || {
        let details = cluster.get(&format!("/jobs/{}", job.id));
        details["vertices"][0]["parallelism"].clone()
    };
    until("it has four subtasks", || parallelism() == 4);
    // A run that is replaced before its first attempt doesn't count as one.
    until("they have started", || cluster.job(&job.id)["attempt"] == 2);
    let wide = cluster.run(["rescale", &job.id, "40"]);
    assert!(wide.stderr.contains("start another TaskManager first"), "{wide:#?}");
    cluster.run(["rescale", &job.id, "1"]).well();
    assert_eq!(job.ends_well(), (3, 3));
    assert_eq!(taskmanagers(&cluster).len(), 2);
}

#[test]
fn tokens_allow_what_their_role_says_and_nothing_once_they_are_removed() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    let create = |name: &str| {
        let secret = cluster.run(["token", "create", name, "--role", name]).well();
        secret.trim().to_owned()
    };
    let (reader, submitter) = (create("read"), create("submit"));
    let run = |token: &str, words: &[&str]| {
        let mut command = cluster.tidegate(words);
        integration_tests::processes::run_command(command.env("TIDEGATE_TOKEN", token))
    };
    let job = Flights::submit(&cluster, &[]).flows();
    run(&reader, &["list"]).well();
    let refused = run(&reader, &["cancel", &job.id]);
    assert!(refused.stderr.contains("it requires the submit role"), "{refused:#?}");
    run(&submitter, &["cancel", &job.id]).well();
    let refused = run(&submitter, &["token", "list"]);
    assert!(refused.stderr.contains("it requires the admin role"), "{refused:#?}");
    cluster.run(["token", "remove", "read"]).well();
    let refused = run(&reader, &["list"]);
    assert!(refused.stderr.contains("was removed"), "{refused:#?}");
    let log = std::fs::read_to_string(cluster.directory().join("jobmanager-1/audit.log"));
    let log = log.expect("who changes something is written down");
    let cancelled = |who: &str, status: u16| {
        log.lines().any(|line| {
            let line: Value = serde_json::from_str(line).expect("a line is JSON");
            let did = line["did"].as_str().unwrap_or_default();
            line["who"] == who
                && line["status"] == status
                && did.ends_with(&format!("{}/orders", job.id))
        })
    };
    assert!(cancelled("token submit", 200) && cancelled("token read", 403), "{log}");
}
