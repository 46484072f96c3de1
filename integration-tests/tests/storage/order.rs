//! State belongs to a uid, never to a place in the program. Two pipelines with the same operator resume in the other order, and
//! behind a third one, as streams and as vertices.

use crate::job::folder;
use integration_tests::rationed::Rationed;
use integration_tests::until;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tidegate::actors::checkpoint_storage::{load_path, of_checkpoint};
use tidegate::actors::cluster_client::find_losses;
use tidegate::checkpoint::{
    CheckpointLocation, CheckpointSettings, Checkpointing, LocalStorage, RestartStrategy, Restore,
    SavepointKind,
};
use tidegate::prelude::*;
use tidegate::window::*;

const EVENTS: u64 = 400;
const KEYS: u64 = 7;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Event {
    key: u64,
    at: i64,
    value: u64,
}

/// Returns an event of a pipeline. Those of `a` are far ahead in time, so that its watermark would make all others late.
fn event(pipeline: &str, number: u64) -> Event {
    let (start, factor) = match pipeline {
        "a" => (1_000_000, 1),
        "b" => (0, 1_000),
        _ => (-1_000_000, 1_000_000),
    };
    Event { key: number % KEYS, at: start + number as i64 * 70, value: (number + 1) * factor }
}

/// A key and a value as text. A later result with the same key replaces it.
type Line = (String, String);

/// The form in which a pipeline's operator gets its uid.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    Stream,
    Vertex,
}

/// Names the operator under test.
struct Namer<'a> {
    env: &'a StreamEnv,
    uid: String,
    form: Form,
}

impl Namer<'_> {
    fn name<T: Clone + 'static>(&self, tested: DataStream<T>) -> DataStream<T> {
        match self.form {
            Form::Stream => tested.uid(&self.uid),
            Form::Vertex => self.env.actors().vertex_from("tested", tested).uid(&self.uid).stream(),
        }
    }

    fn appends<T: Clone + Debug + 'static>(&self, tested: DataStream<T>) -> DataStream<Line> {
        self.name(tested).map(|result| (format!("{result:?}"), String::new())).boxed()
    }

    fn updates(&self, tested: DataStream<Change<u64, u64>>) -> DataStream<Line> {
        self.name(tested).map(|row| (row.key.to_string(), format!("{:?}", row.after))).boxed()
    }
}

type Operator<'a> = &'a dyn Fn(DataStream<Event>, &Namer<'_>) -> DataStream<Line>;

/// The runs of a job with one operator.
struct Runs<'a> {
    operator: Operator<'a>,
    outputs: BTreeMap<&'static str, Collect<Line>>,
    /// The events that all sources have read.
    read: Arc<AtomicU64>,
}

impl<'a> Runs<'a> {
    fn new(operator: Operator<'a>) -> Self {
        Runs { operator, outputs: BTreeMap::new(), read: Arc::default() }
    }

    /// Defines a job whose sources wait after `ration` events.
    fn define(&mut self, pipelines: &[&'static str], form: Form, ration: u64) -> StreamEnv {
        let env = StreamEnv::with_parallelism(1);
        for &name in pipelines {
            let read = self.read.clone();
            let generate = move |number| {
                read.fetch_add(1, Relaxed);
                event(name, number)
            };
            let source = Rationed(Generator::new(EVENTS, generate), ration as usize);
            let times = WatermarkStrategy::monotonous().timestamps(|event: &Event| event.at);
            let events = match form {
                Form::Stream => env.source(name, source).uid(name).watermarks(times).boxed(),
                Form::Vertex => env.actors().source(name, source).watermarks(times).stream(),
            };

            let namer = Namer { env: &env, uid: format!("{name} tested"), form };
            let output = self.outputs.entry(name).or_default().clone();
            (self.operator)(events, &namer).sink(&format!("{name} out"), output);
        }
        env
    }

    /// Runs half of the input of `a` and `b`, and returns the savepoint.
    fn stop_halfway(&mut self, form: Form, folder: &Path) -> String {
        let env = self.define(&["a", "b"], form, EVENTS / 2);
        let job = restoring(env, Restore::Nothing, folder).start("order").expect("it starts");
        until("both sources wait", || self.read.load(Relaxed) == EVENTS);

        let savepoint = job.take_savepoint(SavepointKind::Stop, None).expect("a savepoint");
        job.wait().expect("it stops");
        savepoint
    }

    fn take_results(&self, pipeline: &str) -> BTreeMap<String, String> {
        self.outputs[pipeline].values().into_iter().collect()
    }
}

fn restoring(mut env: StreamEnv, restore: Restore, folder: &Path) -> StreamEnv {
    env.settings_mut().checkpoints =
        Some(CheckpointSettings { interval: None, ..Default::default() });
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder)));
    checkpointing.restart = RestartStrategy::None;
    checkpointing.restore = restore;
    env.run_settings_mut().checkpointing = Some(checkpointing);
    env
}

#[track_caller]
fn check(operator: Operator<'_>) {
    let all = ["a", "b", "c"];
    let mut whole = Runs::new(operator);
    whole.define(&all, Form::Stream, EVENTS + 1).execute("order").expect("it runs");
    let expected = BTreeMap::from(all.map(|pipeline| (pipeline, whole.take_results(pipeline))));

    for (before, after, pipelines) in [
        (Form::Stream, Form::Stream, &["b", "a"][..]),
        (Form::Vertex, Form::Vertex, &["b", "a"]),
        (Form::Stream, Form::Vertex, &["c", "a", "b"]),
        (Form::Vertex, Form::Stream, &["c", "b", "a"]),
    ] {
        let (first, second) = (folder(), folder());
        let mut runs = Runs::new(operator);
        let savepoint = runs.stop_halfway(before, first.path());

        let env = runs.define(pipelines, after, EVENTS + 1);
        let loaded = load_path(savepoint.as_ref()).expect("it is whole");
        assert_eq!(find_losses(&env.graph("order").expect("it is valid"), loaded), [""; 0]);

        let (storage, folder) = of_checkpoint(savepoint.as_ref()).expect("it is a path");
        let restore = Restore::From(CheckpointLocation { storage, folder });
        restoring(env, restore, second.path()).execute("order").expect("it resumes");
        for pipeline in pipelines {
            let results = runs.take_results(pipeline);
            assert!(!results.is_empty());
            assert_eq!(results, expected[pipeline], "{pipeline}: {before:?}, {after:?}");
        }
    }
}

fn key(event: &Event) -> u64 {
    event.key
}

fn value(event: &Event) -> u64 {
    event.value
}

/// Returns windows of which one is open at the savepoint.
fn windows() -> AlignedWindows {
    Tumbling::event_time(Duration::from_secs(9))
}

/// Returns a table whose rows all come before the savepoint, and one whose rows change until the end.
fn tables(events: DataStream<Event>) -> [DataStream<Change<u64, u64>>; 2] {
    let (early, all) = events.fork();
    let early = early.filter(|event| event.at.rem_euclid(1_000_000) < 2_000);
    [early.boxed(), all].map(|rows| rows.map(|row| Change::upsert(row.key, row.value)).boxed())
}

#[test]
fn keyed_windows() {
    check(&|events, namer| {
        namer.appends(events.key_by(key).window(windows()).aggregate(sum(value)).boxed())
    });
    check(&|events, namer| {
        let sessions = events.key_by(key).window(Session::event_time(Duration::from_secs(1)));
        namer.appends(sessions.aggregate(sum(value)).boxed())
    });
    check(&|events, namer| {
        let counted = events.key_by(key).window(CountWindow::sliding(8, 4));
        namer.appends(counted.aggregate(sum(value)).boxed())
    });
    check(&|events, namer| {
        let triggered = events.key_by(key).window(windows()).trigger(EventTimeTrigger::new());
        namer.appends(triggered.aggregate(sum(value)).boxed())
    });
}

#[test]
fn windows_over_all_keys() {
    check(&|events, namer| {
        namer.appends(events.window_all(windows()).aggregate(sum(value)).boxed())
    });
    check(&|events, namer| {
        let sums = events.key_by(key).window(windows()).aggregate(sum(value));
        let sums = sums.uid(&format!("{} by key", namer.uid)).window_all(SameWindow);
        namer.appends(sums.aggregate(sum(|sum: &Windowed<u64, u64>| sum.value)).boxed())
    });
}

#[test]
fn running_results() {
    check(&|events, namer| {
        let sums =
            events.key_by(key).reduce(|sum, new| Event { value: sum.value + new.value, ..new });
        namer.appends(sums.boxed())
    });
    check(&|events, namer| {
        namer.appends(events.key_by(key).over(Frame::rows(5)).aggregate(sum(value)).boxed())
    });
    check(&|events, namer| {
        namer.appends(events.key_by(key).first_within(Duration::from_secs(3)).boxed())
    });
    check(&|events, namer| namer.appends(events.key_by(key).in_event_time_order().boxed()));
}

#[test]
fn joins_of_streams() {
    check(&|events, namer| {
        let (left, right) = events.fork();
        let pairs = left.key_by(key).interval_join(right.key_by(key)).between(-900, 0);
        namer.appends(pairs.map(|left, right| (left.value, right.value)).boxed())
    });
    check(&|events, namer| {
        let (left, right) = events.fork();
        let pairs = left.join(right).key_by(key, key).window(windows());
        namer.appends(pairs.map(|left, right| (left.value, right.value)).boxed())
    });
}

#[test]
fn joins_as_of_a_time() {
    check(&|events, namer| {
        let (left, right) = events.fork();
        let versions = right.filter(|event| event.at % 3 == 0).key_by(key);
        let pairs = left.key_by(key).as_of_join(versions);
        namer.appends(pairs.map(|left, right| (left.value, right.value)).boxed())
    });
}

#[test]
fn joins_and_groups_of_tables() {
    check(&|events, namer| {
        let [left, right] = tables(events);
        namer.updates(left.join_table(right).map(|left, right| left + right))
    });
    check(&|events, namer| {
        let [left, right] = tables(events);
        namer.updates(left.join_table(right).on(|row| row % KEYS).map(|left, right| left + right))
    });
    check(&|events, namer| {
        let rows = events.map(|event| Change::upsert(event.value, event.value));
        let rows = rows.with_old_rows().uid(&format!("{} rows", namer.uid));
        // Behind a function, the first phase of the groups checks the old rows, and so has state.
        let groups = rows.map(|row| row).group_by(|row| row % KEYS);
        namer.updates(groups.aggregate(sum(|row: &u64| *row)).boxed())
    });
}

#[test]
fn folders_of_dead_letters() {
    let letters = folder();
    check(&|events, namer| {
        let folder = DeadLetterFolder::new(letters.path().join(&namer.uid));
        let values = folder.wrap(events, |events, dead| {
            events.map_or_dead_letter(dead, |event| Ok::<_, String>(event.value))
        });
        namer.appends(values.key_by(|_| ()).reduce(|sum, value| sum + value).boxed())
    });
}
