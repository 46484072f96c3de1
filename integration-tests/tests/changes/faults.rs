//! After a change or a fault of the database, the job continues without a gap, or fails with one error.

use integration_tests::processes::run_command;
use integration_tests::shop::Shop;
use integration_tests::until;
use serde_json::Value;
use std::fs;
use std::process::Command;

fn copy_folder(shop: &Shop, from: &str, to: &str) {
    let _ = fs::remove_dir_all(shop.path(to));
    run_command(Command::new("cp").arg("-a").args([shop.path(from), shop.path(to)])).well();
}

#[test]
fn what_can_not_be_followed_is_refused_before_anything_is_created() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql("CREATE TABLE silent (LIKE orders INCLUDING ALL); ALTER TABLE silent REPLICA IDENTITY NOTHING;
         CREATE TABLE notes (id int PRIMARY KEY, note text);
         CREATE TABLE derived (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * id) STORED);
         CREATE TABLE flags (id int PRIMARY KEY, customer int, cents bool);
         CREATE TABLE pairs (LIKE orders, PRIMARY KEY (id, customer))");
    let refuses = |arguments: &str, words: &str| {
        shop.assert_fails(shop.start(arguments), &[words]);
        assert_eq!(shop.read("stderr").lines().count(), 1);
    };

    refuses("any --table=Orders", "'Orders' doesn't exist");
    refuses("any --table=orders --table=public.orders", "named twice");
    refuses("any --slot=a'b", "lowercase letters");
    refuses("any --table=journal", "has no primary key");
    refuses("any --table=silent", "REPLICA IDENTITY DEFAULT");
    refuses("any --table=notes", "REPLICA IDENTITY FULL");
    refuses("any --table=derived", "'twice' of 'derived' is generated");
    refuses("journal --table=notes", "has no field 'customer'");
    refuses("journal --table=flags", "'cents': expected i64");
    refuses("journal --table=pairs", "primary key (id, customer)");
    assert_eq!(shop.sql("TABLE pg_publication; TABLE pg_replication_slots"), "");

    shop.sql("CREATE PUBLICATION shop FOR TABLE orders WITH (publish = 'insert')");
    shop.assert_fails(shop.start("any"), &["leaves out"]);
    shop.set("wal_level = replica");
    shop.control("restart");
    refuses("any", "wal_level");
}

#[test]
fn a_user_with_few_rights_follows_through_tls() {
    let Some(shop) = Shop::new(3) else { return };
    fs::write(
        shop.path("data/pg_hba.conf"),
        "host all postgres all trust\nhostssl all reader all scram-sha-256\n",
    )
    .unwrap();
    shop.sql("CREATE USER reader PASSWORD 'opensesame'; GRANT SELECT ON orders TO reader");
    shop.control("restart");
    let url = shop.url.replace("postgres@127.0.0.1", "reader:opensesame@localhost");
    let job = format!("any --url={url}?sslmode=verify-full&sslrootcert=data/server.crt");

    shop.assert_fails(shop.start(&job), &["let an administrator run CREATE PUBLICATION"]);
    shop.sql(shop.read("stderr").split_once("administrator run").unwrap().1);
    shop.assert_fails(shop.start(&job), &["the attribute REPLICATION"]);
    shop.sql("ALTER USER reader REPLICATION; ALTER TABLE orders ENABLE ROW LEVEL SECURITY");
    shop.assert_fails(shop.start(&job), &["row-level security", "BYPASSRLS"]);
    assert_eq!(shop.sql("TABLE pg_replication_slots"), "");
    assert!(!shop.read("stderr").contains("opensesame"));

    shop.sql("ALTER USER reader BYPASSRLS");
    shop.catch_up(&mut shop.start(&job));
    assert_eq!(shop.read("stdout").lines().count(), 3);
    assert!(!shop.checkpoint().unwrap().1.contains("opensesame"));
}

#[test]
fn a_slot_that_is_ahead_lost_or_dropped_is_a_gap() {
    let Some(shop) = Shop::new(3) else { return };
    shop.catch_up(&mut shop.start("any"));
    copy_folder(&shop, "checkpoints", "older");
    shop.sql("DELETE FROM orders WHERE id = 0");
    shop.catch_up(&mut shop.start("any"));
    shop.assert_fails(
        shop.start("any --checkpoint-dir=older"),
        &["'orders' with slot 'shop'", "has moved on", ".restart_snapshot()"],
    );

    shop.set("max_slot_wal_keep_size = 0");
    until("the log is lost", || {
        shop.sql("SELECT pg_switch_wal(); CHECKPOINT; SELECT wal_status FROM pg_replication_slots")
            .ends_with("lost")
    });
    shop.assert_fails(shop.start("any"), &["has deleted the slot's log"]);
    shop.set("max_slot_wal_keep_size = -1");
    shop.drop_slot();
    shop.assert_fails(shop.start("any"), &["the slot no longer exists"]);

    let mut job = shop.start("any --again");
    shop.until(&mut job, "it reads the rows again, and warns", || {
        shop.read("stdout").lines().count() == 2
            && shop.read("stderr").contains("can fill the database's disk")
    });
}

#[test]
fn a_failover_continues_only_if_the_new_server_has_all_that_was_read() {
    let Some(shop) = Shop::new(3) else { return };
    let promote = || {
        fs::write(shop.path("data/standby.signal"), "").unwrap();
        shop.control("start");
        shop.sql("SELECT pg_promote()");
    };
    let mut job = shop.start("any");
    shop.catch_up(&mut job);
    shop.control("kill");
    promote();
    shop.sql("DELETE FROM orders WHERE id = 0");
    shop.catch_up(&mut job);
    assert_eq!(shop.read("stdout").lines().count(), 4);

    shop.control("kill");
    copy_folder(&shop, "data", "standby");
    shop.control("start");
    shop.sql("DELETE FROM orders WHERE id = 1");
    shop.catch_up(&mut job);
    shop.control("kill");
    copy_folder(&shop, "standby", "data");
    promote();
    shop.assert_fails(job, &["'orders' with slot 'shop'", "after a failover"]);
}

#[test]
fn a_quiet_table_retains_no_log_and_a_lasting_outage_ends_the_job() {
    let Some(shop) = Shop::new(3) else { return };
    let mut job = shop.start("any --timeout=2");
    shop.catch_up(&mut job);

    shop.sql("INSERT INTO journal SELECT n, n, n FROM generate_series(1, 200000) n");
    shop.until_true(
        &mut job,
        "pg_current_wal_lsn() - restart_lsn < 10000 FROM pg_replication_slots; CHECKPOINT",
    );

    shop.control("kill");
    shop.assert_fails(job, &["'orders' with slot 'shop'", "127.0.0.1", ".outage_timeout(..)"]);
    assert!(shop.read("stderr").contains("pg_drop_replication_slot('shop')"));
}

#[test]
fn columns_may_change_unless_the_type_needs_them() {
    let Some(shop) = Shop::new(0) else { return };
    let mut job = shop.start("journal --letters");
    shop.catch_up(&mut job);

    shop.sql(
        "ALTER TABLE orders ADD note text, DROP customer, ADD customer int;
         INSERT INTO orders (id, customer, cents) VALUES (1, NULL, 10); TRUNCATE orders;
         INSERT INTO orders (id, customer, cents) VALUES (2, 7, 20)",
    );
    shop.until(&mut job, "the good row arrives", || shop.sql("TABLE journal") == "2 7 20");
    let letters: Vec<Value> =
        shop.read("letters").lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(letters[0]["raw"], r#"{"cents":"10","customer":null,"id":"1"}"#);
    assert!(letters[0]["position"].to_string().contains("orders@0/"));
    assert!(letters[1]["reason"].to_string().contains("truncated"));

    shop.sql("ALTER TABLE orders DROP cents; INSERT INTO orders (id, customer) VALUES (3, 7)");
    shop.assert_fails(job, &["'orders' with slot 'shop'", "no column 'cents'"]);
}

#[test]
fn a_table_may_be_added_and_never_vanishes_unnoticed() {
    let Some(shop) = Shop::new(1) else { return };
    shop.sql("INSERT INTO totals VALUES (1, 2)");
    shop.catch_up(&mut shop.start("any"));

    let both = "any --table=totals --table=orders";
    let mut job = shop.start(both);
    shop.until(&mut job, "the new table is read", || shop.read("stdout").contains("totals"));
    shop.catch_up(&mut job);
    assert_eq!(shop.read("stdout").lines().count(), 1);

    shop.sql("ALTER PUBLICATION shop DROP TABLE totals; ALTER PUBLICATION shop ADD TABLE totals");
    shop.assert_fails(job, &["'totals' has left the publication"]);
    shop.sql("DROP TABLE totals; CREATE TABLE totals (id int PRIMARY KEY)");
    shop.assert_fails(shop.start(both), &["'totals' was replaced"]);
    shop.assert_fails(shop.start("any"), &["no longer follows the table 'totals'"]);
    shop.catch_up(&mut shop.start("any --allow-non-restored-state"));
}

#[test]
fn a_large_transaction_passes_in_flat_memory() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql("ALTER TABLE orders ADD filler text");
    let mut job = shop.start("journal --source-rate=1000");
    shop.catch_up(&mut job);
    let status = format!("/proc/{}/status", job.0.id());
    let peak_kilobytes = || -> u64 {
        fs::read_to_string(&status)
            .unwrap()
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:")
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    };
    let before = peak_kilobytes();

    shop.sql(
        "INSERT INTO orders SELECT n, 0, 0, repeat('x', 100000) FROM generate_series(1, 3000) n",
    );
    shop.until_true(&mut job, "count(*) = 3000 FROM journal");
    assert!(
        peak_kilobytes() < before + 100_000,
        "300 MB have raised the peak from {before} to {} KB",
        peak_kilobytes()
    );
}
