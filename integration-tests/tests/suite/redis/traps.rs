//! The behaviour of Redis that no other store has.

use super::server::Server;
use crate::assert_fails;
use integration_tests::until;
use serde_json::{Value, json};
use tidegate::connectors::Tls;
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisFormat, RedisLookup, RedisSink};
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

fn write(redis: &Redis, pairs: Value) -> Result<JobResult> {
    start(RedisSink::new(redis.clone()), OnError::Fail, pairs)?.wait()
}

fn look_up(redis: &Redis, keys: std::ops::Range<u64>) -> Result<Vec<u64>> {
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
fn a_cluster_takes_and_finds_keys_while_a_slot_moves() {
    let nodes: Option<Vec<_>> =
        (0..3).map(|_| Server::start("--cluster-enabled yes --cluster-port NEXT_PORT")).collect();
    let Some([old, new, stranger]) = nodes.as_deref() else { return };
    old.ask("CLUSTER ADDSLOTSRANGE 8192 16383");
    new.ask(&format!(
        "CLUSTER ADDSLOTSRANGE 0 8191\nCLUSTER MEET 127.0.0.1 {} {}",
        old.port,
        old.port + 1
    ));
    until("the cluster is whole", || {
        [old, new].iter().all(|node| node.ask("CLUSTER INFO").contains("state:ok"))
    });

    let slot = old.ask("CLUSTER KEYSLOT 1");
    assert_eq!(
        new.ask(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", old.ask("CLUSTER MYID"))),
        "OK"
    );
    assert_eq!(
        old.ask(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", new.ask("CLUSTER MYID"))),
        "OK"
    );

    let cluster =
        Redis::cluster([format!("redis://127.0.0.1:{}", new.port + 2), stranger.url(), new.url()]);
    write(&cluster, (0..100).map(|key| json!([key, key])).collect()).unwrap();
    assert_eq!(look_up(&cluster, 0..200), Ok((0..100).collect()));
    assert_eq!(new.ask("ASKING\nGET 1"), "OK\n1");
    assert_fails(
        write(&Redis::url(new.url()), json!([[1, 1]])),
        "name the server as a node of a cluster",
    );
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

#[test]
fn a_server_without_logins_does_not_echo_the_password() {
    let Some(server) = Server::start("--rename-command HELLO GREET") else { return };

    let error = look_up(&Redis::url(server.url() + "?protocol=resp3"), 0..1).unwrap_err();

    assert!(!error.to_string().contains(PASSWORD), "{error}");
}
