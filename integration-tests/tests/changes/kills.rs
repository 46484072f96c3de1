//! No change is lost or repeated, whatever happens to the job. `TIDEGATE_KILLS` sets the number of kills.

use integration_tests::cluster::{Cluster, signal};
use integration_tests::dice::{Dice, number};
use integration_tests::processes::{example, run_command};
use integration_tests::shop::Shop;
use integration_tests::until;
use rustix::process::Signal;
use std::process::Command;
use std::thread;

const VERSIONS: &str = "SELECT count(*), count(DISTINCT (id, cents)) FROM journal";

#[test]
fn random_kills_and_restarts_of_the_database() {
    let kills = number("TIDEGATE_KILLS").unwrap_or(12);
    let orders = 15_000 + 100 * kills;
    let Some(shop) = Shop::new(orders) else { return };
    let mut dice = Dice::new("changes");
    let mut in_snapshot = 0;

    let changes = shop.while_changing(orders + 1000, || {
        for kill in 0..kills {
            shop.kill_once(shop.job("copy --source-rate=30000"), &mut dice);
            in_snapshot += u64::from(shop.is_in_snapshot());

            // The database crashes in the snapshot, and shuts down after it.
            if kill == 1 || kill == kills / 2 {
                let mut job = shop.start("copy --source-rate=30000");
                shop.await_checkpoints(&mut job, 2);
                shop.until(&mut job, "the snapshot ends", || kill == 1 || !shop.is_in_snapshot());
                shop.control(if kill == 1 { "kill" } else { "stop" });
                shop.control("start");
                shop.await_checkpoints(&mut job, 2);
            }
        }
    });

    shop.await_copy(&mut shop.start("copy"));
    assert!(changes > 0);
    println!(
        "the copy and the sums equal the database's after {changes} changes and {kills} kills, {in_snapshot} of them in the snapshot"
    );
}

/// Upserts would hide a repetition, so this job appends.
#[test]
fn a_job_resumes_inside_of_a_chunk_and_of_a_transaction() {
    let Some(shop) = Shop::new(25_000) else { return };
    let interrupt_after = |rows: u64| {
        let mut job = shop.start("journal --source-rate=2000");
        shop.until_true(&mut job, &format!("count(*) > {rows} FROM journal"));
        job
    };

    drop(interrupt_after(0));
    shop.catch_up(&mut shop.start("journal --parallelism=2"));
    shop.sql("UPDATE orders SET cents = cents + 1");
    drop(interrupt_after(25_000));

    // The server sends the whole transaction again on a new connection.
    let mut job = shop.start("journal --source-rate=20000");
    shop.until_true(&mut job, "count(*) > 30000 FROM journal");
    shop.sql("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots; INSERT INTO orders VALUES (-1, 0, 0)");
    shop.until_true(&mut job, "count(*) > 0 FROM journal WHERE id = -1");
    assert_eq!(shop.sql(VERSIONS), "50001 50001");
}

/// Such a commit is in the log, and queries don't see it yet.
#[test]
fn a_commit_that_waits_for_a_standby_is_not_undone_by_the_snapshot() {
    for is_killed in [false, true] {
        let Some(shop) = Shop::new(45_000) else { return };
        shop.set("synchronous_commit = local");
        shop.set("synchronous_standby_names = absent");
        let start = || {
            shop.spawn(shop.job("copy").env("TIDEGATE_TEST_RELEASE_FILE", shop.path("released")))
        };
        let mut job = start();
        shop.until_true(&mut job, "count(*) > 0 FROM copy");

        let mut client = shop.client();
        let writer = thread::spawn(move || {
            client.batch_execute(
                "SET synchronous_commit = on; UPDATE orders SET cents = -1 WHERE id = 44999",
            )
        });
        shop.until_true(
            &mut job,
            "count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
        );
        std::fs::write(shop.path("released"), "").unwrap();
        if is_killed {
            drop(job);
            job = start();
            shop.until_true(&mut job, "cents = -1 FROM copy WHERE id = 44999");

            // The next run doesn't see the change in the log either.
            drop(job);
            job = start();
            shop.until(&mut job, "the snapshot waits", || {
                shop.read("stderr").contains("waits for the transactions") || !shop.is_in_snapshot()
            });
        } else {
            shop.catch_up(&mut job);
        }

        shop.set("synchronous_standby_names = ''");
        writer.join().unwrap().unwrap();
        shop.await_copy(&mut job);
    }
}

#[test]
fn a_run_takes_the_slot_from_its_frozen_predecessor_and_from_nobody_else() {
    let Some(shop) = Shop::new(10) else { return };
    let mut old = shop.start("any");
    shop.catch_up(&mut old);
    shop.assert_fails(
        shop.start("any --checkpoint-dir=other --timeout=1"),
        &["slot 'shop'", "is in use", "its own slot"],
    );

    signal(old.0.id().into(), Signal::STOP);
    run_command(
        Command::new("cp").arg("-r").args(["checkpoints", "moved"].map(|name| shop.path(name))),
    )
    .well();
    shop.sql("DELETE FROM orders WHERE id = 3");
    shop.until(&mut shop.start("any --checkpoint-dir=moved"), "it emits the deletion", || {
        shop.read("stdout") == "[\"orders\",{\"id\":3},null]\n"
    });
}

#[test]
fn a_cluster_rescales_and_upgrades_a_job_during_random_changes() {
    let Some(shop) = Shop::new(2000) else { return };
    let cluster = Cluster::start(["--taskmanagers", "2", "--slots", "4"]);
    let folder = format!("--checkpoint-dir={}", shop.path("checkpoints").display());
    let arguments =
        ["copy", "--url", &shop.url, &folder, "--checkpoint-interval=200", "--parallelism=2"];
    let id = cluster.submit(Command::new(example("shop_changes")).args(arguments));
    let upgrade = |option| {
        run_command(
            cluster
                .tidegate(["upgrade", &id])
                .arg(example("shop_changes"))
                .args(arguments)
                .arg(option),
        )
    };

    shop.while_changing(2000, || {
        until("rows arrive", || shop.sql("SELECT count(*) > 0 FROM copy") == "t");
        let refused = upgrade("--slot=other");
        assert!(refused.code == Some(1) && refused.stderr.contains("slot"), "{refused:?}");

        for ended in [cluster.run(["rescale", &id, "3"]), upgrade("--timeout=100")] {
            assert_eq!(ended.code, Some(0), "{ended:?}");
        }
    });

    until("the copy is whole", || shop.is_copied());
    assert_eq!(shop.sql("SELECT slot_name FROM pg_replication_slots"), "shop");
}
