//! A cache in Redis stays equal to its table, like any other copy.

use integration_tests::processes::Running;
use integration_tests::redis::{Server, items_in};
use integration_tests::shop::{ITEMS, Shop};
use std::process::Command;

struct Cache {
    shop: Shop,
    nodes: Vec<Server>,
    /// The options of all its jobs.
    options: String,
}

impl Cache {
    fn new(nodes: Option<Vec<Server>>, options: &str) -> Option<Self> {
        let (shop, nodes) = Shop::new(0).zip(nodes)?;
        shop.sql(ITEMS);
        let options =
            format!("cache --table=t --parallelism=2 --redis={} {options}", nodes[0].url());
        Some(Cache { shop, nodes, options })
    }

    fn alone(options: &str) -> Option<Self> {
        Cache::new(Server::start("").map(|server| vec![server]), options)
    }

    fn job(&self, options: &str) -> Command {
        self.shop.job(&format!("{} {options}", self.options))
    }

    fn start(&self, options: &str) -> Running {
        self.shop.spawn(&mut self.job(options))
    }

    /// Starts a job, and waits until the cache is equal and has no notes left.
    fn follow(&self, options: &str) -> Running {
        let mut job = self.start(options);
        self.shop.await_confirmation(&mut job);
        self.shop.catch_up(&mut job);

        let has_notes =
            |node: &Server| !node.ask("KEYS tidegate:seen:*\nKEYS tidegate:readings:*").is_empty();
        self.shop.until(&mut job, "the cache is equal", || {
            items_in(&self.nodes) == self.shop.items("t") && !self.nodes.iter().any(has_notes)
        });
        job
    }

    fn follows_truncation_rewrite_and_lost_slot(&self) {
        let shop = &self.shop;
        self.follow("");

        shop.sql("ALTER TABLE t ALTER n TYPE int USING n + 3");
        self.follow("");

        shop.sql("TRUNCATE t; INSERT INTO t SELECT id, id FROM generate_series(3, 3000) id");
        shop.assert_fails(self.start(""), &["truncated", ".owns_table()"]);
        self.follow("--owns");

        shop.drop_slot();
        shop.sql("DELETE FROM t WHERE id % 3 = 0");
        self.follow("--owns --read-all=1");
    }
}

#[test]
fn a_server_follows_a_truncation_a_rewrite_and_a_lost_slot() {
    let Some(cache) = Cache::alone("") else { return };
    let others = "SET other 1\nSET tidegate:other 2\nRPUSH item 3";
    cache.nodes[0].ask(others);

    cache.follows_truncation_rewrite_and_lost_slot();

    assert_eq!(cache.nodes[0].ask("EXISTS other tidegate:other item"), "3");
}

#[test]
fn a_cluster_does_so_too_with_rows_that_wait_for_their_checkpoint() {
    let nodes = Server::cluster("").map(Vec::from);
    let Some(cache) = Cache::new(nodes, "--cluster --committed") else { return };
    cache.follows_truncation_rewrite_and_lost_slot();
}

#[test]
fn a_job_from_scratch_deletes_the_keys_that_are_left_or_warns() {
    let Some(cache) = Cache::alone("") else { return };
    let shop = &cache.shop;
    cache.follow("");
    assert!(!shop.read("stderr").contains("has rows"));
    shop.drop_slot();
    shop.forget_job();
    shop.sql("DELETE FROM t WHERE id = 1");

    let mut job = cache.start("");
    shop.until(&mut job, "it warns", || shop.read("stderr").contains("set .owns_table()"));
    shop.catch_up(&mut job);
    assert_eq!(cache.nodes[0].ask("EXISTS item:1"), "1");
    drop(job);

    shop.forget_job();
    shop.assert_fails(cache.start("--owns --prefix="), &["a prefix of its own"]);
    cache.follow("--owns");
}

#[test]
fn a_repair_ends_well_after_a_kill_at_each_of_its_stages() {
    let Some(cache) = Cache::alone("--owns") else { return };
    cache.follow("");

    for stage in 0..6 {
        cache.nodes[0].ask("SET item:99 {}");
        let options = format!("--read-all={} {}", stage + 1, ["", "--committed"][stage % 2]);
        let failpoint = format!("postgres_source::after_stage={}*exit", stage + 1);
        let mut dying = cache.shop.spawn(cache.job(&options).env("FAILPOINTS", failpoint));
        assert_eq!(dying.0.wait().unwrap().code(), None);

        cache.follow(&options);
    }
}

#[test]
fn a_repair_whose_notes_are_lost_warns_and_deletes_nothing() {
    let Some(cache) = Cache::alone("--owns") else { return };
    cache.follow("");

    for (request, lost) in [(1, "tidegate:seen:*"), (2, "tidegate:readings:*")] {
        let options = format!("--read-all={request}");
        let before_sweep = "postgres_source::after_stage=3*exit";
        let mut dying = cache.shop.spawn(cache.job(&options).env("FAILPOINTS", before_sweep));
        assert_eq!(dying.0.wait().unwrap().code(), None);
        let keys = cache.nodes[0].ask(&format!("KEYS {lost}"));
        assert_eq!(cache.nodes[0].ask(&format!("DEL {}", keys.lines().next().unwrap())), "1");

        cache.follow(&options);
        assert!(cache.shop.read("stderr").contains("has lost the notes"), "{lost}");
    }
}

#[test]
fn a_sweep_says_that_it_waits_for_a_slot_that_is_moving() {
    let Some(cache) = Cache::new(Server::cluster("").map(Vec::from), "--cluster --owns") else {
        return;
    };
    let mut job = cache.follow("");
    let slot = cache.nodes[0].ask("CLUSTER KEYSLOT item:1");
    let (old, new) = if slot.parse::<u16>().unwrap() >= 8192 { (0, 1) } else { (1, 0) };
    let [old, new] = [&cache.nodes[old], &cache.nodes[new]];
    new.ask(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", old.ask("CLUSTER MYID")));
    old.ask(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", new.ask("CLUSTER MYID")));

    cache.shop.sql("TRUNCATE t");
    cache.shop.until(&mut job, "it warns", || cache.shop.read("stderr").contains("TRYAGAIN"));

    for node in &cache.nodes {
        node.ask(&format!("CLUSTER SETSLOT {slot} STABLE"));
    }
    cache.shop.until(&mut job, "the cache is empty", || items_in(&cache.nodes).is_empty());
}
