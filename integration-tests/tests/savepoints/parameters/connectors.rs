//! The parameters of sources and sinks. Those of a sink count only while a checkpoint holds output for it.

use super::Outcome::{self, Exact, Refused};
use integration_tests::life::Row;
use tidegate::operator::{Sink, Source, StateParameters};
use tidegate::prelude::*;

/// No test here connects to it.
const SERVERS: &str = "127.0.0.1:1";

#[track_caller]
fn change(before: StateParameters, after: StateParameters, outcome: Outcome) {
    let differences = after.differences(&before.to_saved()).join(", ");
    match outcome {
        Exact => assert_eq!(differences, ""),
        Refused(text) => assert!(differences.contains(text), "{differences}"),
    }
}

fn sink(sink: impl Sink<Row>) -> StateParameters {
    sink.state_parameters()
}

#[test]
fn sources() {
    let generator = |count, rate| Generator::new(count, |n| n).per_second(rate).state_parameters();
    change(generator(10, 1.0), generator(20, 1.0), Refused("records was 10 and is 20 now"));
    change(generator(10, 1.0), generator(10, 2.0), Exact);

    let values = |count| Values::new(0..count).state_parameters();
    change(values(2), values(3), Refused("records was 2 and is 3 now"));
    change(values(10), generator(10, 1.0), Refused("kind was values and is generator now"));

    let once = |path: &str| FileSource::lines(path).state_parameters();
    let following = |path: &str| FileSource::lines(path).follow().state_parameters();
    change(once("/a"), once("/b"), Refused("was /a and is /b now"));
    change(once("/a"), following("/a"), Refused("was reading once and is following now"));
    change(following("/a"), following("/b"), Exact);

    let kafka = |topics: &[&str], bounded| {
        let source = KafkaSource::string().bootstrap_servers(SERVERS).topics(topics.to_vec());
        source.bounded(bounded).build().unwrap().state_parameters()
    };
    change(kafka(&["a"], false), kafka(&["a", "b"], false), Exact);
    change(kafka(&["a"], false), kafka(&["a"], true), Exact);
    change(kafka(&["a"], true), kafka(&["a", "b"], true), Refused("was a and is a, b now"));
    change(kafka(&["a"], true), kafka(&["a"], false), Refused("was .bounded(true)"));
}

#[test]
fn sinks() {
    let builder = |topic| KafkaSink::json().bootstrap_servers(SERVERS).topic(topic);
    let exact = |topic, prefix| builder(topic).exactly_once(prefix);
    let kafka = || sink(exact("a", "p").build().unwrap());
    for (after, outcome) in [
        (builder("a").at_least_once(), Refused("is Kafka without transactions now")),
        (exact("b", "p"), Refused("topic was a and is b now")),
        (exact("a", "q"), Refused("prefix was p and is q now")),
        (exact("a", "p").progress_topic("x"), Refused("progress topic was")),
        (exact("a", "p").high_throughput(), Exact),
    ] {
        change(kafka(), sink(after.build().unwrap()), outcome);
    }

    let files = |path: &str| sink(FileSink::json_lines(path));
    change(files("/no/a"), files("/no/b"), Refused("path was /no/a and is /no/b now"));
    change(files("/no/a"), files("file:///no/a"), Exact);
    change(files("/no/a"), kafka(), Refused("kind was part files"));

    let postgres = |login, database| {
        sink(PostgresSink::table("t").url(format!("postgres://{login}@{SERVERS}/{database}")))
    };
    change(postgres("me", "a"), postgres("me", "b"), Refused("database was a and is b now"));
    change(postgres("me:old", "a"), postgres("me:new", "a"), Exact);
    change(postgres("me", "a"), sink(BlackHole), Refused("kind was PostgreSQL"));
}
