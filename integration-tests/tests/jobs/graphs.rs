//! Graphs with the operators of streams, and streams whose operators have separate actors.

use integration_tests::until;
use std::convert::Infallible;
use tidegate::checkpoint::SavepointKind;
use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
use tidegate::graph::{Forward, Global};
use tidegate::prelude::*;
use tidegate::testing;
use tidegate::window::{ContinuousEventTimeTrigger, Windowed, avg_int, sum};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the operators of each actor.
fn actors(env: &StreamEnv) -> Vec<String> {
    let job = env.graph("actors").expect("it is valid");
    let mut names: Vec<_> = job.task_ids().map(|task| job.task_name(task)).collect();
    names.sort();
    names
}

async fn echo(number: u64) -> Result<u64, Infallible> {
    Ok(number)
}

#[test]
fn each_vertex_is_an_actor_whichever_operators_it_has() {
    let env = StreamEnv::with_parallelism(2);
    let (graph, few) = (env.actors(), SideOutput::new("few"));
    let (paid, alone) = (Collect::new(), Collect::new());
    let source = |name, records: &[(i64, u64)]| {
        let source = graph.source(name, Values::timestamped(records.to_vec())).parallelism(1);
        source.watermarks(WatermarkStrategy::punctuated(|_, at| Some(at)))
    };
    let orders = source("orders", &[(100, 7), (200, 8), (5000, 9)]);
    let payments = source("payments", &[(400, 7), (5100, 9)]);

    let (by_order, by_payment) =
        (orders.stream().key_by(|id| *id), payments.stream().key_by(|id| *id));
    let pairs = by_order.interval_join(by_payment).between(150, 1000).map(|order, _| *order);
    let pairs = graph.vertex_from("pairs", pairs);
    let checked = graph.vertex_from("checked", pairs.stream().rebalance().async_map(echo));
    graph.edge(&checked, &graph.sink("paid", paid.clone()), Forward);

    let seconds = orders.stream().key_by(|_| 0).window(Tumbling::event_time(SECOND));
    let several = |count: Windowed<i32, u64>| if count.value > 1 { Ok(()) } else { Err("alone") };
    let counts = graph.vertex_from("counts", seconds.count().map_or_dead_letter(&few, several));
    graph.edge(&counts, &graph.sink("nothing", BlackHole), Forward);
    graph.edge(&counts.side_output(&few), &graph.sink("few", alone.clone()), Global);

    let sources = ["orders -> watermarks", "paid", "pairs", "payments -> watermarks"];
    assert_eq!(actors(&env), [["checked", "counts -> map", "few", "nothing"], sources].concat());
    env.execute("shop").unwrap();
    assert_eq!(paid.values(), [7]);
    assert_eq!(Vec::from_iter(alone.take().into_iter().map(|(at, _)| at)), [Timestamp(5999)]);
}

#[test]
fn the_mistakes_of_a_graph_are_named() {
    let env = StreamEnv::with_parallelism(1);
    let graph = env.actors();
    let numbers = graph.source("numbers", Values::timestamped([(1, 1_u64)]));
    graph.vertex_from("doubles", numbers.stream().map(|n| n * 2)).stream().sink("a", BlackHole);
    drop(numbers.stream());

    let seconds = numbers.stream().key_by(|_| 0).window(Tumbling::event_time(SECOND));
    let early = graph
        .vertex_from("early", seconds.trigger(ContinuousEventTimeTrigger::of(SECOND / 10)).count());
    early
        .stream()
        .window_all(SameWindow)
        .aggregate(sum(|count: &Windowed<i32, u64>| count.value))
        .sink("b", BlackHole);

    let error = env.graph("mistakes").map(drop).unwrap_err().to_string();
    for problem in [
        "'doubles': it would run in the actor of 'numbers'",
        "a stream of it ends without a sink",
        "emit early results",
    ] {
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn without_chaining_a_job_is_divided_wherever_records_can_be_sent() {
    let env = StreamEnv::with_parallelism(2);
    let (kept, copies) = (Collect::new(), Collect::new());
    let numbers = env.source("numbers", Generator::new(1000, |n| n)).async_map(echo).name("first");
    let (left, right) = numbers.watermarks(WatermarkStrategy::monotonous()).fork();
    let left = left.async_map(echo).name("second");
    right.sink("copies", copies.clone());
    left.async_map(echo)
        .name("third")
        .key_by(|n| n % 10)
        .reduce(|most, n| n.max(*most))
        .sink("kept", kept.clone());
    assert_eq!(actors(&env).len(), 1);

    env.disable_operator_chaining();
    // The first call stays with its source, because the watermarks after it need the partitions.
    assert_eq!(
        actors(&env),
        ["numbers -> first -> watermarks -> copies", "reduce -> kept", "second", "third"]
    );
    env.execute("separate").unwrap();
    assert_eq!((kept.values().len(), copies.values().len()), (1000, 1000));
}

#[test]
fn a_side_output_that_another_actor_takes_is_refused() {
    let env = StreamEnv::with_parallelism(1);
    env.disable_operator_chaining();
    let bad = SideOutput::new("bad");
    let numbers =
        env.source("lines", Values::new(["x"])).map_or_dead_letter(&bad, str::parse::<u64>);
    let (numbers, letters) = numbers.async_map(echo).side_output(&bad);
    numbers.sink("numbers", BlackHole);
    letters.sink("letters", BlackHole);

    let error = env.execute("sides").unwrap_err().to_string();
    assert!(error.contains("'bad' is taken in another actor"), "{error}");
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Streams,
    Separate,
    Graph,
}

/// Sums numbers by the second, in which each has the time of ten times its value.
fn define(env: &StreamEnv, form: Form, numbers: std::ops::Range<u64>, sums: &Collect<u64>) {
    let mut numbers = numbers;
    let source = FunctionSource::new(move |context: &mut SourceContext<u64>| {
        let own = numbers.by_ref().filter(|_| context.subtask() == 0).collect::<Vec<_>>();
        own.into_iter().for_each(|number| context.collect(number));
        Ok(SourceStatus::Idle(Duration::from_millis(5)))
    });
    let watermarks = WatermarkStrategy::monotonous().timestamps(|number: &u64| *number as i64 * 10);
    let by_second = |numbers: DataStream<u64>| {
        let seconds = numbers.async_map(echo).key_by(|_| 0).window(Tumbling::event_time(SECOND));
        seconds.aggregate(sum(|number: &u64| *number)).uid("sums").map(|second| second.value)
    };

    if form == Form::Graph {
        let graph = env.actors();
        let numbers =
            graph.source("numbers", source.unbounded()).parallelism(1).watermarks(watermarks);
        let seconds = graph.vertex_from("seconds", by_second(numbers.stream()));
        graph.edge(&seconds, &graph.sink("out", sums.clone()), Forward);
        return;
    }
    if form == Form::Separate {
        env.disable_operator_chaining();
    }
    let numbers = env.source("numbers", source.unbounded()).parallelism(1).watermarks(watermarks);
    by_second(numbers.boxed()).sink("out", sums.clone());
}

#[test]
fn each_form_resumes_from_the_savepoint_of_the_others() {
    use Form::*;
    let (folder, sums) = (tempfile::tempdir().unwrap(), Collect::new());

    // Each run leaves half of a window in its savepoint.
    for (run, form) in (0..).zip([Streams, Graph, Separate, Graph, Streams, Separate, Streams]) {
        let env =
            StreamEnv::with_parallelism(1 + run as u32 % 3).with_checkpoints(folder.path(), SECOND);
        define(&env, form, (run * 100 + 50)..(run * 100 + 150), &sums);
        let job = env.start("sums").unwrap();

        let mut fired = Vec::new();
        until("a window fires", || {
            fired.extend(sums.values());
            !fired.is_empty() || job.ended()
        });
        let _ = job.take_savepoint(SavepointKind::Stop, None);
        job.wait().unwrap();
        assert_eq!(fired, [((run * 100).max(50)..run * 100 + 100).sum::<u64>()]);
    }
}

#[test]
fn means_of_integers_and_sums_of_floats_survive_crashes() {
    let results = testing::through_crashes(|env| {
        env.source("numbers", Generator::new(3000, |n| n))
            .watermarks(
                WatermarkStrategy::bounded_out_of_orderness(SECOND * 10)
                    .timestamps(|n: &u64| *n as i64),
            )
            .key_by(|n| n % 2)
            .window(Tumbling::event_time(SECOND * 3))
            .aggregate((avg_int(|n: &u64| *n), sum(|n: &u64| *n as f64 / 7.0)))
    });
    assert_eq!(
        Vec::from_iter(results.unwrap().iter().map(|result| result.value.0)),
        [1499.0, 1500.0]
    );
}
