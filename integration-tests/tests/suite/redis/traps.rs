//! The behaviour of Redis that no other store has.

use crate::assert_fails;
use integration_tests::processes::Running;
use integration_tests::redis::Server;
use integration_tests::{ports, until};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus, Tls};
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisFormat, RedisLookup, RedisSink};
use tidegate::stream::Record;
use tidegate::testing::connectors::PASSWORD;
use tidegate::{RunningJob, testing};

/// Starts a job for a list of keys with their records. A null deletes its key.
fn start(sink: RedisSink, on_error: OnError, pairs: Value) -> Result<RunningJob> {
    let pairs: Vec<(Value, Option<Value>)> = serde_json::from_value(pairs).map_err(Error::user)?;
    let changes = pairs.into_iter().map(|(key, after)| Change { key, before: None, after });

    let env = StreamEnv::with_parallelism(1);
    env.source("changes", Values::new(changes)).sink("redis", sink.changes().on_error(on_error));
    env.start("traps")
}

pub fn write(redis: &Redis, pairs: Value) -> Result<JobResult> {
    start(RedisSink::new(redis.clone()), OnError::Fail, pairs)?.wait()
}

pub fn look_up(redis: &Redis, keys: std::ops::Range<u64>) -> Result<Vec<u64>> {
    let table = RedisLookup::<u64, u64>::new(redis.clone());
    let found = testing::run(1, |env| {
        env.source("keys", Values::new(keys)).lookup(table, |key| *key).filter_map(|(_, row)| row)
    });
    Ok(found?.values())
}

#[test]
fn keys_and_values_have_the_documented_forms() {
    let Some(server) = Server::start("") else { return };
    let redis = Redis::url(server.url()).key_prefix("p:");

    let texts = redis.clone().format(RedisFormat::Text);
    write(
        &texts,
        json!([[["a:b", "c"], "one"], [["a", "b:c"], 2], ["a:b", {"only": true}], [7, "0049"]]),
    )
    .unwrap();
    assert_eq!(server.ask(r"MGET p:a\:b:c p:a:b\:c p:a:b"), "one\n2\ntrue");
    assert_eq!(look_up(&texts, 0..9), Ok(vec![49]));
    assert_fails(write(&texts, json!([[1, [1, 2]]])), "a text takes one field, and it has 2");

    let hashes = redis.format(RedisFormat::Hash);
    let expiring = RedisSink::new(hashes.clone()).time_to_live(Duration::from_secs(9000));
    start(expiring, OnError::Fail, json!([[1, {"a": 1, "b": 2}]])).unwrap().wait().unwrap();
    assert!((8000..=9000).contains(&server.ask("TTL p:1").parse().unwrap()));
    write(&hashes, json!([[1, {"a": null, "b": ["x"]}]])).unwrap();
    assert_eq!(server.ask("HGETALL p:1\nTTL p:1"), "b\n[\"x\"]\n-1");
    assert_fails(write(&hashes, json!([[1, 5]])), "a hash needs a struct or a map");
}

#[test]
fn a_key_of_another_type_stays_and_its_row_is_rejected() {
    let Some(server) = Server::start("") else { return };
    server.ask("RPUSH 1 kept\nRPUSH 2 kept");
    let pairs = json!([[1, 10], [2, null], [3, 30], [null, 40], [null, 50]]);

    let result = start(RedisSink::url(server.url()), OnError::Skip, pairs).unwrap().wait().unwrap();

    assert_eq!(result.dead_letters(), 4);
    assert_eq!(server.ask("LINDEX 1 0\nLINDEX 2 0\nGET 3"), "kept\nkept\n30");
    assert_fails(
        write(&Redis::url(server.url()), json!([[1, 10]])),
        "its key '1' in Redis is a list, not a string",
    );
}

#[test]
fn a_full_server_and_a_replica_are_outages() {
    let Some(server) = Server::start("") else { return };
    let follow_nobody = format!("REPLICAOF 127.0.0.1 {}", server.port + 1);
    let faults = [
        ("OOM", "CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
        ("READONLY", &follow_nobody, "REPLICAOF NO ONE"),
    ];

    for redis in [Redis::url(server.url()), Redis::cluster([server.url()])] {
        for (code, begin, end) in faults {
            server.ask(&format!("FLUSHALL\nCONFIG RESETSTAT\n{begin}"));
            let hashes = redis.clone().format(RedisFormat::Hash);
            let job = std::thread::spawn(move || write(&hashes, json!([[1, {"a": 1}]])));

            until("a write is refused", || server.ask("INFO errorstats").contains(code));
            server.ask(end);
            job.join().unwrap().unwrap();
            assert_eq!(server.ask("HGETALL 1"), "a\n1");
        }
    }
}

#[test]
fn a_login_needs_both_certificates_and_the_documented_rights() {
    let folder = tempfile::tempdir().unwrap();
    let pem = folder.path().join("both.pem").display().to_string();
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(&pem, own.cert.pem() + &own.signing_key.serialize_pem()).unwrap();
    let options = format!(
        "--tls-port NEXT_PORT --tls-cert-file {pem} --tls-key-file {pem} --tls-ca-cert-file {pem}"
    );
    let Some(server) = Server::start(&options) else { return };

    let redis = Redis::url(format!("rediss://127.0.0.1:{}", server.port + 1))
        .username("job")
        .password(PASSWORD)
        .key_prefix("p:");
    assert_fails(look_up(&redis, 0..1), "UnknownIssuer");
    assert_fails(
        look_up(&redis.clone().tls(Tls::new().authority("missing.pem")), 0..1),
        "missing.pem: No such file",
    );
    assert_fails(look_up(&redis.clone().tls(Tls::new().authority(&pem)), 0..1), "its TLS");

    let redis = redis.tls(Tls::new().authority(&pem).certificate(&pem, &pem));
    server.ask(&format!("ACL SETUSER job on >{PASSWORD} ~p:* +@read +@write +eval"));
    assert_fails(write(&redis, json!([[0, 7]])), "for the keys 'tidegate:*'");
    server.ask("ACL SETUSER job ~tidegate:*");
    write(&redis, json!([[0, 7]])).unwrap();
    assert_eq!(look_up(&redis, 0..1), Ok(vec![7]));

    assert_fails(
        look_up(&Redis::url(format!("redis://{}", server.address())), 0..1),
        "set the password",
    );
    assert_fails(look_up(&Redis::url(server.address()), 0..1), "invalid URL of Redis");
}

/// Starts a server without a password, and returns it with its address.
fn start_open(options: &[&str]) -> (Running, String) {
    let port = ports::lease().to_string();
    let mut command = Command::new("redis-server");
    command.args(options).args(["--bind", "127.0.0.1", "--port", &port]).stdout(Stdio::null());

    let server = Running(command.spawn().expect("it is installed"));
    let address = format!("127.0.0.1:{port}");
    until("it listens", || TcpStream::connect(&address).is_ok());
    (server, address)
}

#[test]
fn only_missing_rights_get_advice_about_rights() {
    let Some(server) = Server::start("--rename-command EVAL RUN") else { return };
    assert_fails(write(&Redis::url(server.url()), json!([[1, 1]])), "a server that runs scripts");
    assert_fails(look_up(&Redis::url(server.url() + "/99"), 0..1), "check the database in the URL");

    let settings = tempfile::NamedTempFile::new().unwrap();
    let (_sentinel, address) = start_open(&[settings.path().to_str().unwrap(), "--sentinel"]);
    let sentinel = Redis::url(format!("redis://{address}"));
    assert_fails(write(&sentinel, json!([[1, 1]])), "Sentinel");
    assert_fails(look_up(&sentinel, 0..1), "Sentinel");

    let (_open, address) = start_open(&["--save", "", "--rename-command", "AUTH", "GREET"]);
    let error = look_up(&Redis::url(format!("redis://:{PASSWORD}@{address}")), 0..1).unwrap_err();
    assert!(
        error.message().contains("the password") && !error.message().contains(PASSWORD),
        "{error}"
    );
}

#[test]
fn a_row_above_the_limit_of_the_server_is_a_bad_record() {
    let Some(server) = Server::start("--proto-max-bulk-len 2097152") else { return };
    let texts = Redis::url(server.url()).format(RedisFormat::Text);
    let pairs = json!([[1, "a".repeat(2 << 20)], [2, "b".repeat((2 << 20) + 1)], [3, "c"]]);

    let result = start(RedisSink::new(texts.clone()), OnError::Skip, pairs.clone()).unwrap().wait();

    assert_eq!(result.map(|result| result.dead_letters()), Ok(1));
    assert_eq!(server.ask("STRLEN 1\nEXISTS 2\nGET 3"), "2097152\n0\nc");
    assert_fails(write(&texts, pairs), "its key '2' has a text of 2097153 bytes");
}

#[test]
fn a_busy_server_is_an_outage_in_any_database() {
    let Some(server) = Server::start("--busy-reply-threshold 1") else { return };
    let (release, released) = crossbeam_channel::bounded(1);
    let keys = FunctionSource::new(move |context: &mut SourceContext<u64>| {
        context.collect(released.recv().unwrap_or_default());
        Ok(SourceStatus::Done)
    });
    let env = StreamEnv::with_parallelism(1);
    env.source("keys", keys)
        .sink("redis", RedisSink::url(server.url() + "/1").key(|key: &u64| *key));
    let job = env.start("busy").unwrap();
    until("it has taken over", || server.ask("SELECT 1\nDBSIZE") == "OK\n1");

    let mut looping = TcpStream::connect(server.address()).unwrap();
    write!(looping, "AUTH {PASSWORD}\r\nEVAL \"while true do end\" 0\r\n").unwrap();
    until("it is busy", || server.ask("PING").starts_with("BUSY"));
    release.send(7).unwrap();
    let has_waited = || job.stats().snapshot().iter().any(|subtask| subtask.silence_ms > 0);
    until("the job waits or ends", || job.ended() || has_waited());

    server.ask("SCRIPT KILL");
    job.wait().unwrap();
    assert_eq!(server.ask("SELECT 1\nGET 7"), "OK\n7");
}

#[test]
fn keys_that_could_share_a_name_are_bad_records() {
    #[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
    enum Owner {
        User(u8),
        Team(u8),
    }

    fn rejected<K: Record + Clone + Sync>(server: &Server, keys: Vec<K>) -> Result<u64> {
        let sink = RedisSink::url(server.url()).key(K::clone).on_error(OnError::Skip);
        let env = StreamEnv::with_parallelism(1);
        env.source("keys", Values::new(keys)).sink("redis", sink);
        Ok(env.execute("keys")?.dead_letters())
    }

    let Some(server) = Server::start("") else { return };
    let texts = |texts: &[&str]| texts.iter().map(|text| text.to_string()).collect::<Vec<_>>();
    assert_eq!(rejected(&server, vec![Owner::User(7), Owner::Team(7)]), Ok(2));
    assert_eq!(rejected(&server, vec![texts(&["a", "b"]), texts(&["a:b"])]), Ok(1));
    assert_eq!(
        rejected(&server, vec![json!(7), json!("7"), json!({ "id": 7 }), json!(7.5)]),
        Ok(2)
    );
    assert_eq!(server.ask("MGET a:b 7"), "[\"a\",\"b\"]\n7");

    let owners = RedisLookup::<Owner, u8>::url(server.url());
    let found = testing::run(1, |env| {
        env.source("keys", Values::new([Owner::Team(7)]))
            .lookup(owners, Owner::clone)
            .map(|(_, row)| row)
    });
    assert_fails(found.map(|found| found.values()), "lacks the variant 'Team'");
}
