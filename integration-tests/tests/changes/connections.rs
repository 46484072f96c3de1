//! The log flows wherever queries work, or the job says that it doesn't.

use integration_tests::cluster::signal;
use integration_tests::shop::{ITEMS, Shop};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{fs, thread};

#[test]
fn a_user_with_odd_settings_and_hidden_columns_gets_a_slot_that_fails_over() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    fs::write(
        shop.path("data/pg_hba.conf"),
        "host all postgres all trust\nhostnossl all reader all scram-sha-256\n",
    )
    .unwrap();
    shop.sql(
        "CREATE TABLE t (id bigint PRIMARY KEY, note varchar(3), secret text); INSERT INTO t VALUES (1, 'a', 'b');
         ALTER TABLE t REPLICA IDENTITY USING INDEX t_pkey; CREATE PUBLICATION shop FOR TABLE t;
         CREATE USER reader REPLICATION PASSWORD 'geheim²'; GRANT SELECT (id, note) ON t TO reader;
         ALTER USER reader SET lock_timeout = '1s'; ALTER USER reader SET transaction_timeout = '2s'",
    );
    shop.control("restart");

    let mut writer = shop.client();
    writer.batch_execute("BEGIN; INSERT INTO t VALUES (2, 'b')").unwrap();
    let mut job = shop.start(&format!(
        "notes --table=t --url={}",
        shop.url.replace("postgres@", "reader:geheim%C2%B2@")
    ));
    shop.until_true(
        &mut job,
        "count(*) > 0 FROM pg_locks WHERE waitstart < now() - interval '2.5 s'",
    );
    writer.batch_execute("COMMIT").unwrap();

    shop.catch_up(&mut job);
    assert_eq!(shop.read("stdout").lines().count(), 2);
    assert_eq!(shop.sql("SELECT failover FROM pg_replication_slots"), "t");
}

#[test]
fn a_slot_that_sends_prepared_transactions_is_refused() {
    let Some(shop) = Shop::new(0) else { return };
    shop.set("max_prepared_transactions = 1");
    shop.control("restart");
    shop.sql(&format!("{ITEMS}; CREATE PUBLICATION shop FOR TABLE t"));
    shop.sql("SELECT pg_create_logical_replication_slot('shop', 'pgoutput', false, true)");
    shop.assert_fails(shop.start("mirror --table=t"), &["two_phase", "pg_drop_replication_slot"]);

    shop.drop_slot();
    let mut job = shop.start("mirror --table=t");
    shop.await_mirror(&mut job);
    shop.sql(
        "BEGIN; INSERT INTO t VALUES (9); DELETE FROM t WHERE id = 1; PREPARE TRANSACTION 'one'",
    );
    shop.sql("COMMIT PREPARED 'one'");
    shop.await_mirror(&mut job);
}

/// A stopped process, which goes on when this is dropped.
struct Frozen(u32);

impl Drop for Frozen {
    fn drop(&mut self) {
        signal(self.0.into(), Signal::CONT);
    }
}

#[test]
fn a_silent_log_is_an_outage() {
    let Some(shop) = Shop::new(1) else { return };
    let mut job = shop.start("any --timeout=6");
    shop.catch_up(&mut job);

    let sender = Frozen(shop.sql("SELECT active_pid FROM pg_replication_slots").parse().unwrap());
    signal(sender.0.into(), Signal::STOP);
    shop.assert_fails(job, &[".outage_timeout(..)"]);
    assert!(shop.read("stderr").contains("its log is silent"));
}

/// A sender that skips the changes of other tables is silent for half of its timeout.
#[test]
fn the_sender_gets_a_timeout_that_fits_the_job() {
    let Some(shop) = Shop::new(1) else { return };
    shop.set("wal_sender_timeout = '1h'");
    let mut job = shop.start("any --timeout=10");
    shop.catch_up(&mut job);

    signal(job.0.id().into(), Signal::STOP);
    shop.until_true(&mut job, "NOT active FROM pg_replication_slots");
}

#[test]
fn a_server_that_fails_at_the_same_place_each_time_is_an_outage() {
    let Some(shop) = Shop::new(1) else { return };
    shop.catch_up(&mut shop.start("any"));

    shop.sql("INSERT INTO orders VALUES (1, 1, 987654321)");
    let url = cut_at(&shop, b"987654321");
    shop.assert_fails(
        shop.start(&format!("any --timeout=2 --url={url}")),
        &[".outage_timeout(..)"],
    );
}

/// Starts a relay that ends each connection at which the server sends these bytes. Returns its URL.
fn cut_at(shop: &Shop, bytes: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!(
        "postgres://postgres@{}/postgres?sslmode=disable",
        listener.local_addr().expect("it is bound")
    );
    let address = format!("127.0.0.1:{}", shop.read("port").trim());

    let relay = move |mut from: TcpStream, mut to: TcpStream| {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && !buffer[..count].windows(bytes.len()).any(|window| window == bytes)
            && to.write_all(&buffer[..count]).is_ok()
        {}
        to.shutdown(Shutdown::Both)
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&address).expect("the server runs");
            for (from, to) in [
                (client.try_clone().expect("it is open"), server.try_clone().expect("it is open")),
                (server, client),
            ] {
                thread::spawn(move || relay(from, to));
            }
        }
    });
    url
}

#[test]
fn a_byte_that_is_not_utf8_is_at_most_a_bad_record() {
    let Some(mut shop) = Shop::new(0) else { return };
    shop.sql("CREATE DATABASE postgres_ascii ENCODING SQL_ASCII TEMPLATE template0");
    shop.url += "_ascii";
    shop.sql(r"CREATE TABLE t (id int PRIMARY KEY, note varchar(5), other varchar(5)); INSERT INTO t VALUES (1, 'é', E'\xe9'), (2, E'\xe9', '')");

    let mut job = shop.start("notes --table=t --letters");
    shop.catch_up(&mut job);
    shop.sql("INSERT INTO t SELECT id + 2, note, other FROM t");
    shop.catch_up(&mut job);

    assert_eq!(shop.read("stdout"), "{\"id\":1,\"note\":\"é\"}\n{\"id\":3,\"note\":\"é\"}\n");
    assert_eq!(shop.read("letters").matches("not UTF-8").count(), 2);
}
