//! A copy becomes equal after any event in its table, or the job says why not. Each test follows the advice.

use integration_tests::processes::Running;
use integration_tests::shop::{ITEMS, Shop};

const MIRROR: &str = "mirror --table=t --parallelism=2";

const TABLES_OF_KEYS: &str =
    "SELECT tablename FROM pg_tables WHERE tablename LIKE 'tidegate_seen%'";

const PARTITIONS: &str = "
    CREATE TABLE t (id bigint PRIMARY KEY, n bigint, note text) PARTITION BY RANGE (id); CREATE TABLE t_copy (LIKE t INCLUDING ALL);
    ALTER TABLE t REPLICA IDENTITY FULL, ALTER note SET STORAGE EXTERNAL;
    CREATE TABLE t0 PARTITION OF t FOR VALUES FROM (0) TO (10); ALTER TABLE t0 REPLICA IDENTITY FULL;
    CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (10) TO (20); ALTER TABLE t1 REPLICA IDENTITY FULL;
    INSERT INTO t SELECT id, id FROM generate_series(0, 19) id";

fn start(shop: &Shop, options: &str) -> Running {
    shop.start(&format!("{MIRROR} {options}"))
}

/// Starts the mirror, and waits until its copy is equal.
fn mirror(shop: &Shop, options: &str) -> Running {
    let mut job = start(shop, options);
    shop.await_mirror(&mut job);
    job
}

/// Runs statements while the job is stopped. It names them, and repairs its copy once it owns that.
#[track_caller]
fn needs_owner(shop: &Shop, statements: &str, event: &str) {
    for statement in statements.split(';') {
        shop.sql(statement);
    }
    shop.assert_fails(start(shop, ""), &[event, ".owns_table()"]);
    mirror(shop, "--owns");
}

/// Lets a mirror die after its repair has read all rows, and before it deletes the others.
fn die_before_sweep(shop: &Shop, options: &str) {
    let mut command = shop.job(&format!("{MIRROR} --owns {options}"));
    let mut dying = shop.spawn(command.env("FAILPOINTS", "postgres_source::after_stage=3*exit"));
    let status = dying.0.wait().expect("it is a child");
    assert_eq!(status.code(), None, "{}", shop.read("stderr"));
}

/// Truncates the table, and kills its job while the sweep of the copy waits in a checkpoint.
fn leave_sweep_waiting(shop: &Shop, mut job: Running) {
    let mut blocker = shop.client();
    blocker.batch_execute("BEGIN; SELECT FROM t_copy FOR UPDATE").expect("the copy exists");

    shop.sql("TRUNCATE t");
    shop.until_true(
        &mut job,
        "bool_or(NOT granted) FROM pg_locks WHERE locktype = 'transactionid'",
    );
    drop(job);
}

#[test]
fn a_truncation_empties_only_a_copy_that_the_job_owns() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(ITEMS);
    mirror(&shop, "");
    needs_owner(&shop, "TRUNCATE t; INSERT INTO t VALUES (7), (2)", "'t' was truncated");

    shop.sql("TRUNCATE t");
    shop.catch_up(&mut start(&shop, "--owns --skip"));
    assert_eq!(shop.sql("SELECT id FROM t_copy ORDER BY 1"), "2 7");

    // The old log can't fail a job from scratch.
    shop.sql("INSERT INTO t VALUES (8); TRUNCATE t, t_copy; INSERT INTO t VALUES (9)");
    shop.forget_job();
    mirror(&shop, "");
    assert_eq!(shop.sql(TABLES_OF_KEYS), "");
}

#[test]
fn after_a_lost_slot_or_a_replaced_table_rows_are_deleted_only_on_request() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(ITEMS);
    mirror(&shop, "");

    shop.drop_slot();
    shop.forget_job();
    needs_owner(&shop, "DELETE FROM t WHERE id = 2", "rows of an earlier job");

    shop.drop_slot();
    shop.sql("DELETE FROM t WHERE id = 3");
    shop.assert_fails(start(&shop, "--owns"), &["no longer exists", ".read_all_again(..) to 1"]);
    shop.assert_fails(start(&shop, "--read-all=1"), &[".owns_table()"]);
    let job = mirror(&shop, "--owns --read-all=1");

    shop.sql("DROP TABLE t; CREATE TABLE t (LIKE t_copy INCLUDING ALL); INSERT INTO t VALUES (9)");
    shop.assert_fails(job, &["was replaced", ".read_again(..) to 2"]);
    assert_eq!(shop.sql("SELECT id FROM t_copy ORDER BY 1"), "1 4");
    mirror(&shop, "--owns --read-first=2");
}

#[test]
fn old_rows_and_sums_follow_through_a_kill_at_each_stage() {
    for backend in ["", "--state-backend=rocksdb"] {
        let Some(shop) = Shop::new(3000) else { return };
        let job = format!("copy --owns {backend}");
        shop.await_copy(&mut shop.start(&job));
        shop.drop_slot();
        shop.sql("DELETE FROM orders WHERE customer < 20 OR id % 7 = 0");

        for stage in 0..5 {
            let mut command =
                shop.job(&format!("{job} --read-all=1 --parallelism={}", 1 + stage % 3));
            let mut dying =
                shop.spawn(command.env("FAILPOINTS", "postgres_source::after_stage=2*exit"));
            assert_eq!(dying.0.wait().unwrap().code(), None, "{}", shop.read("stderr"));
            shop.sql("SELECT change(20, 3000)");
        }

        let mut running = shop.start(&job);
        shop.await_copy(&mut running);
        shop.sql("TRUNCATE orders; SELECT change(20, 3000)");
        shop.await_copy(&mut running);
    }
}

#[test]
fn a_repair_survives_an_upgrade_of_its_sink() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!("{ITEMS}; CREATE UNIQUE INDEX ON t_copy (n)"));
    mirror(&shop, "");
    shop.sql("INSERT INTO t_copy VALUES (9, 9)");

    die_before_sweep(&shop, "--read-first=1");
    shop.assert_fails(start(&shop, ""), &["during a repair", ".owns_table()"]);

    // No row was noted under this key, so the old reading would delete them all.
    shop.sql("CREATE TABLE guard (id bigint REFERENCES t_copy); INSERT INTO guard VALUES (1)");
    mirror(&shop, "--owns --key=n");
    assert!(shop.read("stderr").contains("copies have changed"));
    assert_eq!(shop.sql(TABLES_OF_KEYS), "");
}

#[test]
fn a_repair_is_not_repeated_for_a_copy_that_an_upgrade_removes() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!(
        "{ITEMS}; CREATE TABLE u (LIKE t INCLUDING ALL); CREATE TABLE u_copy (LIKE t INCLUDING ALL)"
    ));
    mirror(&shop, "--table=u");
    shop.sql("INSERT INTO t_copy VALUES (9); INSERT INTO u_copy VALUES (9)");

    die_before_sweep(&shop, "--table=u --read-all=1");
    mirror(&shop, "--owns --allow-non-restored-state");
    assert!(!shop.read("stderr").contains("copies have changed"), "{}", shop.read("stderr"));
    assert_eq!(shop.sql("SELECT id FROM u_copy"), "9");
}

#[test]
fn a_sweep_that_waits_in_a_checkpoint_still_needs_its_owner() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(ITEMS);
    leave_sweep_waiting(&shop, mirror(&shop, "--owns"));

    shop.assert_fails(start(&shop, ""), &["waits in the checkpoint", ".owns_table()"]);
    assert_eq!(shop.sql("SELECT count(*) FROM t_copy"), "4");
    mirror(&shop, "--owns");
}

#[test]
fn a_sweep_that_waits_spares_a_table_that_its_sink_has_left() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!("{ITEMS}; CREATE TABLE t_new (LIKE t INCLUDING ALL)"));
    leave_sweep_waiting(&shop, mirror(&shop, "--owns"));

    shop.sql("INSERT INTO t VALUES (7)");
    let mut job = start(&shop, "--owns --suffix=new");
    shop.until_true(&mut job, "count(*) = 1 FROM t_new");
    assert_eq!(shop.sql("SELECT count(*) FROM t_copy"), "4");
    assert!(shop.read("stderr").contains("unfinished"));
}

#[test]
fn a_planned_repair_warns_of_a_copy_that_has_lost_its_owner() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!("{ITEMS}; CREATE UNIQUE INDEX ON t_copy (n)"));
    mirror(&shop, "");
    shop.sql("INSERT INTO t_copy VALUES (9, 9)");

    // The other key takes the copy out of the first repair, and plans a second one.
    die_before_sweep(&shop, "--read-first=1");
    die_before_sweep(&shop, "--key=n");

    let mut job = start(&shop, "");
    shop.until(&mut job, "it warns", || shop.read("stderr").contains("leaves deleted rows"));
    shop.catch_up(&mut job);
    assert!(!shop.is_mirrored("t"));

    drop(job);
    mirror(&shop, "--owns --read-first=2");
}

#[test]
fn one_table_is_read_again_while_the_other_is_left_alone() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!(
        "{ITEMS}; CREATE TABLE u (LIKE t INCLUDING ALL); CREATE TABLE u_copy (LIKE t INCLUDING ALL)"
    ));
    mirror(&shop, "--table=u");

    shop.sql(
        "INSERT INTO t_copy VALUES (9); INSERT INTO u_copy VALUES (9); INSERT INTO u VALUES (1)",
    );
    mirror(&shop, "--table=u --owns --read-first=1");
    assert_eq!(shop.sql("SELECT id FROM u_copy ORDER BY 1"), "1 9");

    // The request counts once.
    shop.sql("INSERT INTO t_copy VALUES (9)");
    shop.catch_up(&mut start(&shop, "--table=u --owns --read-first=1"));
    assert!(!shop.is_mirrored("t"));
}

#[test]
fn values_that_change_outside_of_the_log_are_read_again() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!("{ITEMS}; ALTER TABLE t DROP note; CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN amount AS bigint"));
    mirror(&shop, "");

    for statements in [
        "ALTER TABLE t ADD note mood DEFAULT 'glad'",
        "ALTER TYPE mood RENAME VALUE 'glad' TO 'happy'",
        "ALTER TYPE mood ADD VALUE 'empty'; COMMIT; UPDATE t SET note = 'empty' WHERE id = 1; ALTER TYPE mood RENAME VALUE 'empty' TO 'sad'",
        "ALTER TABLE t ALTER n TYPE bigint USING n * 100",
        "ALTER TABLE t ALTER n TYPE amount; UPDATE t SET n = 1; ALTER TABLE t ALTER n TYPE bigint; DROP DOMAIN amount",
        "DELETE FROM t WHERE id = 4; ALTER TABLE t RENAME id TO key; UPDATE t SET n = 2; ALTER TABLE t RENAME key TO id",
        "ALTER TABLE t DROP CONSTRAINT t_pkey; INSERT INTO t VALUES (5); ALTER TABLE t ADD PRIMARY KEY (id)",
    ] {
        shop.sql(statements);
        mirror(&shop, "");
    }

    let job = mirror(&shop, "");
    shop.sql("ALTER TABLE t RENAME note TO remark; UPDATE t SET n = 7");
    shop.assert_fails(job, &["'note' of 't' was renamed to 'remark'", "rename it back"]);
    assert_eq!(shop.sql("SELECT count(note) FROM t_copy"), "4");
    shop.sql("ALTER TABLE t RENAME remark TO note");
    mirror(&shop, "");
}

#[test]
fn values_are_read_again_when_their_type_spells_them_differently() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!(
        "{ITEMS}; ALTER TABLE t REPLICA IDENTITY FULL; CREATE TYPE pair AS (a int, b int); CREATE TYPE mood AS ENUM ('sad');
         CREATE TYPE moods AS RANGE (subtype = mood)"
    ));

    for (statement, note) in [
        ("TABLE t ALTER note TYPE moods USING '[sad,)'", "[sad,)"),
        ("TYPE mood RENAME VALUE 'sad' TO 'blue'", "[blue,)"),
        ("TABLE t ALTER note TYPE cidr USING '10.0.0.1/32'", "10.0.0.1/32"),
        ("TABLE t ALTER note TYPE inet", "10.0.0.1"),
        ("TABLE t ALTER note TYPE pair USING '(1,2)'", "(1,2)"),
        ("TYPE pair DROP ATTRIBUTE a", "(2)"),
    ] {
        shop.sql(&format!("ALTER {statement}"));
        shop.until_true(
            &mut start(&shop, ""),
            &format!("count(*) = 4 FROM t_copy WHERE note = '{note}'"),
        );
    }
}

#[test]
fn harmless_changes_stop_no_job_and_repeat_no_row() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&PARTITIONS.replace("note text", "note varchar(40)"));
    let mut job = shop.start("any --table=t");
    shop.catch_up(&mut job);

    for statement in [
        "VACUUM FULL",
        "ALTER TABLE t ALTER note TYPE varchar(50)",
        "CREATE TABLE t2 PARTITION OF t DEFAULT",
        "GRANT SELECT (id, n, note) ON t TO PUBLIC",
        "INSERT INTO t VALUES (99)",
    ] {
        shop.sql(statement);
    }
    shop.catch_up(&mut job);
    assert_eq!(shop.read("stdout").lines().count(), 21);

    drop(job);
    shop.catch_up(&mut shop.start("any --table=t"));
    assert_eq!(shop.read("stdout"), "");

    shop.sql("GRANT SELECT (id, n, note) ON t TO PUBLIC");
    shop.await_confirmation(&mut shop.start("any --table=t"));
}

#[test]
fn maintenance_that_resembles_a_loss_stops_no_job() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!(
        "{PARTITIONS}; CREATE TABLE t2 PARTITION OF t DEFAULT; ALTER TABLE t2 REPLICA IDENTITY FULL;
         CREATE TABLE u (id bigint PRIMARY KEY, n int); INSERT INTO u VALUES (1); GRANT SELECT (id, n) ON u TO pg_monitor;
         CREATE PUBLICATION shop FOR TABLES IN SCHEMA public WITH (publish_via_partition_root)"
    ));
    let mut client = shop.client();

    for statements in [
        "SET allow_in_place_tablespaces = on; CREATE TABLESPACE cold LOCATION ''",
        "ALTER TABLE t0 SET TABLESPACE cold; REVOKE ALL ON u FROM PUBLIC",
        "ALTER TABLE t ALTER n TYPE int; ALTER TABLE t ADD CHECK (n >= 0)",
        "ALTER TABLE u ADD tag uuid DEFAULT gen_random_uuid(); ALTER TABLE u ALTER tag SET NOT NULL",
        "ALTER PUBLICATION shop ADD TABLE u",
    ] {
        statements.split(';').for_each(|statement| client.batch_execute(statement).unwrap());
        let mut job = shop.start("any --table=t --table=u");
        shop.catch_up(&mut job);
        assert!(job.0.try_wait().unwrap().is_none(), "{statements}");
    }
}

#[test]
fn rows_arrive_that_were_loaded_outside_of_the_log() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!(
        "{PARTITIONS}; CREATE TABLE year (LIKE t) PARTITION BY RANGE (id); ALTER TABLE year REPLICA IDENTITY FULL;
         CREATE TABLE month PARTITION OF year DEFAULT; ALTER TABLE month REPLICA IDENTITY FULL; INSERT INTO year VALUES (20)"
    ));
    mirror(&shop, "");

    for statements in [
        "ALTER TABLE t ATTACH PARTITION year DEFAULT",
        "ALTER TABLE t DETACH PARTITION year; INSERT INTO year VALUES (21); ALTER TABLE t ATTACH PARTITION year DEFAULT",
        "ALTER TABLE month SET UNLOGGED; INSERT INTO t VALUES (22); ALTER TABLE month SET LOGGED",
    ] {
        shop.sql(statements);
        mirror(&shop, "--keep-partitions");
    }
}

#[test]
fn a_partition_leaves_the_publication_with_its_parent() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(&format!(
        "{ITEMS}; CREATE TABLE root (LIKE t INCLUDING ALL) PARTITION BY RANGE (id); ALTER TABLE root ATTACH PARTITION t DEFAULT;
         CREATE PUBLICATION shop FOR TABLE root"
    ));
    mirror(&shop, "");

    let gap = "ALTER PUBLICATION shop DROP TABLE root; DELETE FROM t WHERE id = 1; ALTER PUBLICATION shop ADD TABLE root";
    needs_owner(&shop, gap, "has left");

    // An entry of its own takes precedence over that of its parent.
    shop.sql("ALTER PUBLICATION shop ADD TABLE t WHERE (id > 2)");
    shop.sql("DELETE FROM t WHERE id = 2");
    shop.sql("ALTER PUBLICATION shop SET TABLE root, t");
    mirror(&shop, "--owns");
}

#[test]
fn partitions_come_and_go() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(PARTITIONS);
    let mut job = mirror(&shop, "");

    shop.sql("CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (20) TO (30); INSERT INTO t VALUES (20, 0, repeat('x', 3000))");
    shop.until(&mut job, "it warns", || shop.read("stderr").contains("REPLICA IDENTITY FULL"));
    shop.sql("UPDATE t SET n = 5");
    shop.await_mirror(&mut job);
    drop(job);

    shop.sql("ALTER TABLE t2 REPLICA IDENTITY FULL");
    needs_owner(&shop, "TRUNCATE t0; REINDEX TABLE t0", "'t0' of 't' was truncated");
    needs_owner(&shop, "ALTER TABLE t DETACH PARTITION t1", "'t1' of 't' was dropped or detached");
    shop.sql("ALTER TABLE t ATTACH PARTITION t1 DEFAULT");
    mirror(&shop, "");

    let brief = "CREATE TABLE t3 PARTITION OF t FOR VALUES FROM (30) TO (40); INSERT INTO t VALUES (30); DROP TABLE t3";
    needs_owner(&shop, brief, "'t3' of 't' was dropped");

    shop.sql("DROP TABLE t1");
    shop.assert_fails(start(&shop, ""), &[".keep_dropped_partitions()"]);
    shop.catch_up(&mut start(&shop, "--owns --keep-partitions"));
    shop.forget_job();
    shop.catch_up(&mut start(&shop, "--owns --keep-partitions"));
    assert_eq!(shop.sql("SELECT count(*) FROM t_copy"), "11");
}

#[test]
fn changes_that_a_publication_has_left_out_are_a_gap() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    shop.sql(&format!("{ITEMS}; CREATE PUBLICATION shop FOR TABLES IN SCHEMA public WITH (publish = 'insert, update, delete', publish_via_partition_root)"));
    shop.sql("INSERT INTO t SELECT generate_series(5, 9); CREATE SCHEMA other; CREATE TABLE root (LIKE t INCLUDING ALL) PARTITION BY RANGE (id)");
    mirror(&shop, "");

    for (away, back, event) in [
        (
            "PUBLICATION shop SET (publish = 'insert')",
            "PUBLICATION shop SET (publish = 'insert, update, delete')",
            "was altered",
        ),
        ("PUBLICATION shop RENAME TO other", "PUBLICATION other RENAME TO shop", "was altered"),
        (
            "PUBLICATION shop DROP TABLES IN SCHEMA public",
            "PUBLICATION shop ADD TABLES IN SCHEMA public",
            "has left",
        ),
        ("TABLE t SET UNLOGGED", "TABLE t SET LOGGED", "was unlogged"),
        (
            "TABLE root ATTACH PARTITION t DEFAULT",
            "TABLE root DETACH PARTITION t",
            "been a partition",
        ),
    ] {
        needs_owner(
            &shop,
            &format!(
                "ALTER {away}; DELETE FROM t WHERE id = (SELECT min(id) FROM t); ALTER {back}"
            ),
            event,
        );
    }

    let moved = "ALTER TABLE t SET SCHEMA other; DELETE FROM other.t WHERE id = 9; ALTER TABLE other.t SET SCHEMA public";
    needs_owner(&shop, moved, "has left");
    needs_owner(&shop, "TRUNCATE t", "was truncated");
}
