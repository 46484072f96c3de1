//! Errors of the settings, servers that fall silent, and epochs that wait for their commit. `TIDEGATE_POSTGRES` is the
//! URL of a server for those.

use crate::PostgresSink;
use crate::kit::testing::{Attempt, Writing, recover};
use crossbeam_channel::{Receiver, bounded};
use postgres::{Client, NoTls};
use serde::{Deserialize, Serialize};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::sink::{Sink, SinkWriter};

/// Longer than anything a test waits for.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the URL of a real server. Without one, the test fails, unless its caller reports skips.
pub(super) fn real_server() -> Option<String> {
    let url = std::env::var("TIDEGATE_POSTGRES").unwrap_or_default();
    if !url.is_empty() && url != "none" {
        return Some(url);
    }

    let advice = "install postgresql, or set TIDEGATE_POSTGRES to a URL";
    let may_skip = std::env::var_os("TIDEGATE_ALLOW_SKIPS").is_some_and(|value| value == "1");
    assert!(may_skip, "could not test PostgreSQL: {advice}, or use `make test TEST=name`");
    println!("NOT TESTED: PostgreSQL; {advice}");
    None
}

/// Accepts a login, and says nothing after that.
fn fall_silent(mut connection: TcpStream) -> std::io::Result<TcpStream> {
    let mut length = [0; 4];
    connection.read_exact(&mut length)?;
    let mut startup = vec![0; u32::from_be_bytes(length) as usize - length.len()];
    connection.read_exact(&mut startup)?;
    // The login is accepted, and the server is ready for a statement.
    connection.write_all(b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I")?;
    connection.read_exact(&mut length)?;
    Ok(connection)
}

/// Starts a server that never answers a statement. Returns its URL, and the connections that have sent one.
pub(super) fn silent_server() -> (String, Receiver<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://ann@{}/shop", listener.local_addr().unwrap());
    let (asked, connections) = bounded(100);
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            // Fails if the client leaves without a statement, or the test has ended.
            let _ = fall_silent(connection).map(|connection| asked.send(connection));
        }
    });
    (url, connections)
}

#[test]
fn dropping_the_writer_does_not_wait_for_a_silent_server() {
    let (url, connections) = silent_server();
    let (done, dropped) = bounded(1);
    thread::spawn(move || {
        let sink = PostgresSink::<Node>::table("nodes").url(url);
        let mut writing = Writing::begin(&sink, 0, 1, &Attempt::first()).unwrap();
        writing.write(Node { id: 1, parent: None }).unwrap();
        let phases = SinkWriter::<Node>::two_phase(&mut writing.writer);
        phases.unwrap().prepare_commit(CheckpointId(1)).unwrap();
        let _waiting = connections.recv_timeout(TEST_TIMEOUT).unwrap();
        drop(writing);
        done.send(()).unwrap();
    });
    let dropped = dropped.recv_timeout(TEST_TIMEOUT);
    assert_eq!(dropped, Ok(()), "the drop waits for the server");
}

#[derive(Serialize, Deserialize)]
struct Total {
    key: String,
    total: u64,
}

fn error(sink: PostgresSink<Total>) -> String {
    sink.check().unwrap_err().to_string()
}

#[test]
fn settings_are_checked_before_the_database_is_asked() {
    let sink = || PostgresSink::<Total>::table("totals");
    assert!(error(sink()).contains("none was set; call .url("));
    assert!(error(sink().url("postgres://h:x/d")).contains("could not read the URL"));
    let sink = || sink().url("postgres://localhost/shop");
    assert!(error(sink().upsert_on(["kye"])).ends_with("use some of key, total"));
    let numbers = PostgresSink::<u64>::table("totals").url("postgres://localhost/shop");
    let error = numbers.check().unwrap_err().to_string();
    assert!(error.contains("u64 is not a struct"), "{error}");
}

#[derive(Serialize, Deserialize)]
struct Node {
    id: i64,
    parent: Option<i64>,
}

#[test]
fn a_trial_knows_the_rows_that_wait_for_their_commit() {
    let Some(url) = real_server() else { return };
    let mut client = Client::connect(&url, NoTls).unwrap();
    let schema = format!("waiting_{}", std::process::id());
    let create = format!(
        "CREATE SCHEMA {schema}; \
         CREATE TABLE {schema}.nodes (id bigint PRIMARY KEY, parent bigint REFERENCES {schema}.nodes)"
    );
    client.batch_execute(&create).unwrap();
    let sink = PostgresSink::<Node>::table(format!("{schema}.nodes")).url(&url);
    let attempt = Attempt { begun: recover(&sink, None).unwrap(), ..Attempt::first() };
    let mut writing = Writing::begin(&sink, 0, 1, &attempt).unwrap();
    let mut prepare = |id, parent, checkpoint| {
        writing.write(Node { id, parent })?;
        writing.prepare::<Node>(checkpoint)
    };
    let waiting = [prepare(1, None, 1), prepare(2, Some(1), 2)].map(Result::unwrap);
    let error = prepare(1, None, 3).unwrap_err().to_string();
    assert!(error.contains("Key (id)=(1) already exists"), "{error}");
    drop(writing);
    // In the next attempt, the checkpoint commits both.
    recover(&sink, Some(waiting.to_vec())).unwrap();
    let mut writing = Writing::begin(&sink, 0, 1, &attempt).unwrap();
    writing.write(Node { id: 3, parent: Some(7) }).unwrap();
    let error = writing.prepare::<Node>(4).unwrap_err().to_string();
    assert!(error.contains("insert the missing row first"), "{error}");
    let count = format!("SELECT count(*) FROM {schema}.nodes");
    assert_eq!(client.query_one(&count, &[]).unwrap().get::<_, i64>(0), 2);
    client.batch_execute(&format!("DROP SCHEMA {schema} CASCADE")).unwrap();
}

#[test]
fn a_value_that_does_not_fit_is_reported_with_its_column() {
    let Some(url) = real_server() else { return };
    let mut client = Client::connect(&url, NoTls).unwrap();
    let schema = format!("unfit_{}", std::process::id());
    client.batch_execute(&format!("CREATE SCHEMA {schema}")).unwrap();
    for (columns, cause) in [
        ("total bigint, key int", "column 'key': invalid input syntax for type integer"),
        (
            "total bigint, key varchar(3)",
            "column 'key': value too long for type character varying(3)",
        ),
        ("total bigint, key char(3)", "column 'key': value too long for type character(3)"),
        (
            "total smallint, key text",
            "column 'total': value \"70000\" is out of range for type smallint",
        ),
        ("total numeric(4), key text", "column 'total': numeric field overflow"),
        (
            "total bigint, key text, inverse bigint GENERATED ALWAYS AS (1 / (total - 70000)) STORED",
            "division by zero",
        ),
    ] {
        let create = format!("CREATE TABLE {schema}.totals ({columns})");
        client.batch_execute(&create).unwrap();
        let sink = PostgresSink::<Total>::table(format!("{schema}.totals")).url(&url);
        let attempt = Attempt { begun: recover(&sink, None).unwrap(), ..Attempt::first() };
        let mut writing = Writing::begin(&sink, 0, 1, &attempt).unwrap();
        for (key, total) in [("1", 1), ("four", 70_000)] {
            let key = key.to_owned();
            writing.write(Total { key, total }).unwrap();
        }
        let error = writing.prepare::<Total>(1).unwrap_err().to_string();
        assert!(error.contains(&format!("totals': {cause}")), "{error}");
        assert!(error.contains("(row key = four, total = 70000)"), "{error}");
        client.batch_execute(&format!("DROP TABLE {schema}.totals")).unwrap();
    }
    client.batch_execute(&format!("DROP SCHEMA {schema} CASCADE")).unwrap();
}
