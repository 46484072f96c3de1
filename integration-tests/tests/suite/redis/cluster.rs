//! Clusters of Redis, also while their slots move.

use super::traps::{look_up, write};
use crate::assert_fails;
use integration_tests::processes::run_command;
use integration_tests::redis::{CLUSTER_NODE, Server};
use integration_tests::until;
use serde_json::json;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus, Tls};
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisFormat, RedisSink};
use tidegate::testing::connectors::PASSWORD;

/// Begins to move the slot of the key `1`.
fn open_slot([old, new]: &[Server; 2]) {
    let slot = old.ask("CLUSTER KEYSLOT 1");
    assert_eq!(
        new.ask(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", old.ask("CLUSTER MYID"))),
        "OK"
    );
    assert_eq!(
        old.ask(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", new.ask("CLUSTER MYID"))),
        "OK"
    );
}

#[test]
fn a_cluster_takes_and_finds_keys_while_a_slot_moves() {
    let Some((nodes, stranger)) = Server::cluster("").zip(Server::start(CLUSTER_NODE)) else {
        return;
    };
    let [_, new] = &nodes;
    open_slot(&nodes);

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
fn a_hash_is_replaced_on_the_node_that_gives_it_away() {
    let Some(nodes) = Server::cluster("") else { return };
    let hashes = Redis::cluster([nodes[0].url()]).format(RedisFormat::Hash);
    write(&hashes, json!([[1, {"a": 1, "b": 2}]])).unwrap();

    open_slot(&nodes);
    write(&hashes, json!([[1, {"c": 3}]])).unwrap();

    assert_eq!(nodes[0].ask("HGETALL 1"), "c\n3");
}

#[test]
fn hashes_keep_their_last_rows_while_the_cluster_is_resharded() {
    const KEYS: u64 = 2000;
    let Some([old, new]) = Server::cluster("") else { return };
    // The slots from 8,192 on move. One with all keys takes so long that many rows are written meanwhile.
    let is_moved = |prefix: &String| {
        old.ask(&format!("CLUSTER KEYSLOT {prefix}"))
            .parse()
            .is_ok_and(|slot: u16| (8192..8492).contains(&slot))
    };
    let prefix = (0..).map(|tag| format!("{{{tag}}}")).find(is_moved).unwrap();

    let is_over = Arc::new(AtomicBool::new(false));
    let rounds = Arc::new(AtomicU64::new(0));

    let (ends, counted) = (is_over.clone(), rounds.clone());
    let source = FunctionSource::new(move |context: &mut SourceContext<(u64, u64)>| {
        if ends.load(SeqCst) {
            return Ok(SourceStatus::Done);
        }
        let round = counted.fetch_add(1, SeqCst) + 1;
        (0..KEYS).for_each(|key| context.collect((key, round)));
        Ok(SourceStatus::More)
    });
    let hashes = Redis::cluster([old.url()]).key_prefix(&prefix).format(RedisFormat::Hash);
    let sink = RedisSink::new(hashes).changes();
    let env = StreamEnv::with_parallelism(1);
    env.source("rounds", source)
        .map(|(key, round)| Change {
            key,
            before: None,
            after: Some(json!({ format!("round {round}"): key })),
        })
        .sink("redis", sink);
    let job = env.start("resharding").unwrap();

    let size = |node: &Server| node.ask("DBSIZE").parse::<u64>().unwrap();
    until("all keys exist", || size(&old) + size(&new) == KEYS);
    let order = format!(
        "--cluster reshard {} --cluster-from {} --cluster-to {} --cluster-slots 300 --cluster-yes",
        old.address(),
        old.ask("CLUSTER MYID"),
        new.ask("CLUSTER MYID")
    );
    let ended = run_command(
        Command::new("redis-cli").args(order.split(' ')).env("REDISCLI_AUTH", PASSWORD),
    );
    assert!(ended.code == Some(0) && size(&old) == 0, "{ended:?}");

    is_over.store(true, SeqCst);
    job.wait().unwrap();
    let asked: String = (0..KEYS).map(|key| format!("HKEYS {prefix}{key}\n")).collect();
    let answers = [&old, &new].map(|node| node.ask(&asked)).join("\n");
    let fields: Vec<_> = answers.lines().filter(|line| line.starts_with("round")).collect();
    let last = format!("round {}", rounds.load(SeqCst));
    assert!(fields == vec![last; KEYS as usize], "{fields:?}");
}

#[test]
fn a_node_at_an_ip_address_may_show_the_name_in_the_url_and_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let [ours, foreign] = ["localhost", "elsewhere"].map(|name| {
        let path = folder.path().join(name).display().to_string();
        let own = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        std::fs::write(&path, own.cert.pem() + &own.signing_key.serialize_pem()).unwrap();
        path
    });
    let both = folder.path().join("both").display().to_string();
    std::fs::write(&both, [&ours, &foreign].map(|path| std::fs::read(path).unwrap()).concat())
        .unwrap();

    let options = format!(
        "--tls-cert-file {ours} --tls-key-file {ours} --tls-ca-cert-file {both} --tls-auth-clients no"
    );
    let Some(nodes) = Server::cluster(&options) else { return };
    for node in &nodes {
        let port = node.port + 2;
        assert_eq!(node.ask(&format!("CONFIG SET tls-port {port} cluster-announce-tls-port {port} cluster-announce-port {port}")), "OK");
    }
    let [old, new] = &nodes;
    until("the ports are known", || {
        old.ask("CLUSTER NODES").contains(&format!(":{}@", new.port + 2))
    });

    let cluster = Redis::cluster([format!("rediss://:{PASSWORD}@localhost:{}", old.port + 2)]);
    let cluster = cluster.tls(Tls::new().authority(&both));
    write(&cluster, (0..100).map(|key| json!([key, key])).collect()).unwrap();
    assert_eq!(look_up(&cluster, 0..100), Ok((0..100).collect()));

    assert_eq!(
        new.ask(&format!("CONFIG SET tls-cert-file {foreign} tls-key-file {foreign}")),
        "OK"
    );
    assert_fails(look_up(&cluster, 0..100), "not valid for name");
}
