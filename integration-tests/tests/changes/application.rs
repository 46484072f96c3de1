//! Neither the job nor its advice keeps the database's own application from writing.

use integration_tests::shop::Shop;

const NOTES: &str = "
    CREATE TABLE notes (id int PRIMARY KEY, note text, words tsvector GENERATED ALWAYS AS (to_tsvector('simple', note)) STORED);
    INSERT INTO notes VALUES (1, 'old')";

const JOB: &str = "notes --table=notes";

/// Runs the statements with which the job's error ends.
fn follow_advice(shop: &Shop) {
    shop.sql(shop.read("stderr").rsplit_once(" run ").expect("it has advice").1);
}

/// Asserts that an update succeeds while the job runs, and that it arrives.
fn assert_updates_arrive(shop: &Shop, job: &str) {
    let mut job = shop.start(job);
    shop.catch_up(&mut job);
    shop.sql("UPDATE notes SET note = 'new'");
    shop.until(&mut job, "the update arrives", || shop.read("stdout").contains("new"));
}

#[test]
fn a_table_with_a_generated_column_is_still_updated() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(NOTES);

    shop.assert_fails(shop.start(JOB), &["REPLICA IDENTITY FULL"]);
    follow_advice(&shop);
    assert_updates_arrive(&shop, JOB);
}

#[test]
fn the_advice_prepares_the_publications_of_others() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!("{NOTES}; CREATE PUBLICATION others FOR ALL TABLES"));

    shop.assert_fails(shop.start(JOB), &["no subscriber", "ALTER PUBLICATION \"others\""]);
    follow_advice(&shop);
    assert_updates_arrive(&shop, JOB);
}

#[test]
fn the_advice_for_a_partition_knows_the_publications_of_its_table() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!(
        "{NOTES}; CREATE TABLE whole (LIKE notes INCLUDING ALL) PARTITION BY RANGE (id); ALTER TABLE whole ATTACH PARTITION notes DEFAULT;
         CREATE PUBLICATION others FOR TABLE whole WITH (publish_via_partition_root)"
    ));

    shop.assert_fails(shop.start(JOB), &["ALTER PUBLICATION \"others\""]);
    follow_advice(&shop);
    assert_updates_arrive(&shop, JOB);
}

#[test]
fn only_the_jobs_own_publication_gets_generated_columns_unasked() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!(
        "{NOTES}; ALTER TABLE notes REPLICA IDENTITY FULL; CREATE PUBLICATION shared; CREATE PUBLICATION shop FOR TABLE notes"
    ));

    let shared = shop.start(&format!("{JOB} --publication=shared"));
    shop.assert_fails(
        shared,
        &["ALTER PUBLICATION \"shared\"", "name another one and start from scratch"],
    );
    shop.forget_job();
    assert_eq!(shop.sql("SELECT pubname FROM pg_publication_tables"), "shop");
    assert_updates_arrive(&shop, JOB);
}

#[test]
fn a_full_identity_that_would_fail_updates_is_neither_advised_nor_published() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!("{NOTES}; CREATE PUBLICATION others FOR TABLE notes (id, note)"));
    let refuses = |words: &str| {
        shop.assert_fails(shop.start(JOB), &[words]);
        assert!(!shop.read("stderr").contains("\"notes\" REPLICA IDENTITY FULL"));
        shop.sql("UPDATE notes SET note = 'new'");
    };

    refuses("the publication 'others' lists its columns");
    shop.sql("DROP PUBLICATION others; ALTER TABLE notes ADD size int GENERATED ALWAYS AS (length(note)) VIRTUAL");
    refuses("the virtual column 'size'");
    shop.sql("ALTER TABLE notes REPLICA IDENTITY FULL");
    refuses("again as STORED");
}

#[test]
fn the_job_never_stays_a_synchronous_standby() {
    let Some(shop) = Shop::new(3) else { return };
    shop.set("synchronous_standby_names = 'FIRST 1 (east, *)'");
    shop.assert_fails(shop.start("any"), &["synchronous_standby_names", "application_name"]);
    assert_eq!(shop.sql("TABLE pg_publication; TABLE pg_replication_slots"), "");

    shop.set("synchronous_standby_names = 'east'");
    let mut job = shop.start("any");
    shop.catch_up(&mut job);
    assert_eq!(shop.sql("SELECT sync_state FROM pg_stat_replication"), "async");

    shop.set("synchronous_standby_names = '*'");
    shop.assert_fails(job, &["synchronous_standby_names"]);
}
