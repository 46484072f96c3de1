//! A table's copies in PostgreSQL, Iceberg and Redis stay equal to it. `TIDEGATE_STEPS` sets the number of random events.

use crate::lake::Lake;
use crate::upserts::{apply, finish};
use integration_tests::cluster::signal;
use integration_tests::dice::{Dice, number};
use integration_tests::processes::{Running, example};
use integration_tests::redis::{Server, items_in};
use integration_tests::shop::{ITEMS, Shop};
use integration_tests::until;
use rustix::process::Signal;
use serde_json::json;
use std::collections::BTreeMap;

const MIRROR: &str = "mirror --table=t --into=@.t --roll-ms=300";

const PARTITIONED: &str = "
    CREATE TABLE t (id bigint PRIMARY KEY, n bigint, note varchar(40)) PARTITION BY RANGE (id); CREATE TABLE t_copy (LIKE t INCLUDING ALL);
    CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (1000)";

const CHANGES: &str = "
    INSERT INTO t (id, n) SELECT DISTINCT floor(random() * 1000), 1 FROM generate_series(1, 100) ON CONFLICT DO NOTHING;
    UPDATE t SET n = n + 1 WHERE random() < 0.1; DELETE FROM t WHERE random() < 0.05";

/// Events that don't apply to the table as it is fail, and are drawn again.
const EVENTS: [&str; 13] = [
    "TRUNCATE t",
    "TRUNCATE high",
    "DROP TABLE high",
    "CREATE TABLE high (LIKE t); INSERT INTO high SELECT generate_series(1000, 1050), 0; ALTER TABLE t ATTACH PARTITION high DEFAULT",
    "ALTER TABLE t ADD note varchar(40) DEFAULT now()::text",
    "ALTER TABLE t DROP note",
    "ALTER TABLE t ADD other int",
    "ALTER TABLE t DROP other",
    "ALTER TABLE t ALTER n TYPE int USING n + 3",
    "ALTER TABLE t ALTER n TYPE bigint USING n + 5",
    "VACUUM FULL t",
    RENAME,
    LOSE_SLOT,
];
const RENAME: &str = "ALTER TABLE t RENAME note TO remark";
const LOSE_SLOT: &str = "SELECT 'lose the slot'";

fn is_in_lake(lake: &Lake, shop: &Shop) -> bool {
    let rows = lake.python(
        "rows = catalog().load_table('@.t').scan().to_arrow().sort_by('id').to_pylist()
         show(' '.join(str(value) for row in rows for value in row.values()).replace('None', 'null'))",
    );
    rows == shop.sql("SELECT id, n, to_jsonb(t) ->> 'note' FROM t ORDER BY id")
}

#[test]
fn random_events_with_kills_leave_all_copies_equal() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::on_version_18(0)) else { return };
    let Some(cache) = Server::start("").map(|server| [server]) else { return };
    let steps = number("TIDEGATE_STEPS").unwrap_or(12);
    let mut dice = Dice::new("events");
    let mut request = 0;
    let mut counts = BTreeMap::<_, u32>::new();
    let job = |request: u64, dice: &mut Dice| {
        let parallelism = 1 + dice.below(3);
        let mode = ["", "--committed"][dice.below(2) as usize];
        let options =
            format!("--owns --keep=5 --read-all={request} --parallelism={parallelism} {mode}");
        let mut command = lake.follower(&shop, &format!("{MIRROR} {options}"));
        command.args(["--redis", &cache[0].url()]);
        command
    };

    shop.sql(PARTITIONED);
    let mut running = shop.spawn(&mut job(request, &mut dice));
    shop.catch_up(&mut running);

    for step in 1..=steps {
        let mut drawn = std::iter::repeat_with(|| EVENTS[dice.below(EVENTS.len() as u64) as usize]);
        let event = drawn.find(|event| happens(&shop, &mut running, event)).unwrap();
        *counts.entry(event).or_default() += 1;
        shop.sql(CHANGES);

        if event == RENAME {
            shop.assert_fails(running, &["rename it back"]);
            shop.sql("ALTER TABLE t RENAME remark TO note");
        } else if event == LOSE_SLOT {
            drop(running);
            shop.drop_slot();
            shop.assert_fails(
                shop.spawn(&mut job(request, &mut dice)),
                &[&format!(".read_all_again(..) to {}", request + 1)],
            );
            request += 1;
        } else {
            shop.await_checkpoints(&mut running, dice.below(8));
            drop(running);
        }

        // A later reading would hide a difference, so the copies are compared often.
        if step % 4 == 0 || step == steps {
            finish(&shop, job(request, &mut dice));
            let are_equal = [
                shop.is_mirrored("t"),
                is_in_lake(&lake, &shop),
                items_in(&cache) == shop.items("t"),
            ];
            assert_eq!(are_equal, [true; 3], "step {step}, {event}");
        }
        running = shop.spawn(&mut job(request, &mut dice));
        shop.await_checkpoints(&mut running, dice.below(12));
    }
    println!("all three copies equal the table after {steps} events with kills: {counts:#?}");
}

fn happens(shop: &Shop, job: &mut Running, event: &str) -> bool {
    // The job can only complain about the loss of what it has had.
    if [RENAME, LOSE_SLOT].contains(&event) {
        shop.await_confirmation(job);
    }
    shop.client().batch_execute(event).is_ok()
}

#[test]
fn repairs_of_several_subtasks_leave_no_orphans() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(0)) else { return };
    shop.sql(ITEMS);
    let job = || lake.follower(&shop, &format!("{MIRROR} --owns --parallelism=3"));
    finish(&shop, job());

    let mut running = shop.spawn(job().arg("--savepoint-dir=savepoints"));
    for _ in 0..6 {
        shop.sql("TRUNCATE t; INSERT INTO t SELECT id, id FROM generate_series(1, 300) id");
        shop.await_confirmation(&mut running);
        shop.catch_up(&mut running);
    }
    signal(running.0.id().into(), Signal::TERM);
    assert!(running.0.wait().unwrap().success());

    assert_eq!(lake.python("show(orphans('@.t'))"), json!([]));
}

#[test]
fn a_job_owns_the_table_that_it_has_created_and_its_successor_does_not() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(4)) else { return };
    let job = |options: &str| {
        lake.follower(&shop, &format!("lake --into=@.orders --roll-ms=999999999999 {options}"))
    };
    finish(&shop, job(""));
    shop.sql("TRUNCATE orders; INSERT INTO orders VALUES (0, 0, 0), (1, 1, 1)");
    finish(&shop, job(""));
    lake.assert_whole("iceberg=@.orders", 2);

    shop.drop_slot();
    shop.forget_job();
    shop.sql("DELETE FROM orders WHERE id = 1");
    shop.assert_fails(shop.spawn(&mut job("")), &["rows of an earlier job", ".owns_table()"]);
    finish(&shop, job("--owns"));
    lake.assert_whole("iceberg=@.orders", 1);
}

#[test]
fn a_job_stops_deleting_when_a_second_sink_has_written_to_its_table() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(4)) else { return };
    let job = |options: &str| lake.follower(&shop, &format!("lake --into=@.orders {options}"));
    let mut running = shop.spawn(&mut job(""));
    shop.catch_up(&mut running);

    apply(&lake, "", &[(4, Some(0))]).well();
    shop.sql("TRUNCATE orders; INSERT INTO orders VALUES (0, 0, 0)");
    shop.assert_fails(running, &["rows of others", ".owns_table()"]);
    lake.assert_whole("iceberg=@.orders", 5);

    finish(&shop, job("--owns"));
    lake.assert_whole("iceberg=@.orders", 1);
}

#[test]
fn without_checkpoints_the_slot_keeps_what_a_sink_has_not_committed() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(0)) else { return };
    shop.sql(ITEMS);
    let start = |options: &str| {
        let arguments = lake.expand(&format!("{MIRROR} {options}"));
        shop.spawn(
            lake.command(example("shop_changes"))
                .args(arguments.split_whitespace())
                .args(["--url", &shop.url]),
        )
    };
    let run_until_confirmed = || {
        until("the slot is free", || shop.sql("SELECT active FROM pg_replication_slots") != "t");
        let mut job = start("");
        shop.until(&mut job, "the rows arrive", || shop.is_mirrored("t"));
        shop.until_true(
            &mut job,
            &format!(
                "confirmed_flush_lsn >= '{}' FROM pg_replication_slots",
                shop.sql("SELECT pg_current_wal_lsn()")
            ),
        );
    };
    run_until_confirmed();

    let mut job = start("--roll-ms=999999999999");
    for id in [2, 3] {
        shop.sql(&format!("DELETE FROM t WHERE id = {id}"));
        shop.until(&mut job, "one sink commits", || shop.is_mirrored("t"));
    }
    drop(job);

    run_until_confirmed();
    assert!(is_in_lake(&lake, &shop));
}

#[test]
fn a_rollback_behind_the_commits_of_others_stops_a_mirror() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(3)) else { return };
    let job = |options: &str| {
        lake.follower(&shop, &format!("lake --into=@.orders --parallelism=1 {options}"))
    };
    finish(&shop, job(""));
    shop.sql("DELETE FROM orders WHERE id = 2");
    finish(&shop, job(""));

    let mut running = shop.spawn(&mut job(""));
    shop.await_confirmation(&mut running);
    lake.python(
        "table = catalog().load_table('@.orders')
         table.manage_snapshots().create_branch(table.snapshots()[0].snapshot_id, 'main').commit()
         table.overwrite(table.scan().to_arrow())",
    );
    shop.sql("UPDATE orders SET cents = 7");
    shop.assert_fails(running, &["was rolled back", ".read_again(..)"]);

    let error = shop.read("stderr");
    let property =
        error.rsplit("property ").next().and_then(|rest| rest.split(' ').next()).unwrap();
    lake.python(&format!("rest('/@/tables/orders', {{'requirements': [], 'updates': [{{'action': 'remove-properties', 'removals': ['{property}']}}]}})"));
    finish(&shop, job("--read-first=1"));
    lake.assert_whole("iceberg=@.orders", 2);
}
