//! Each change of an attempt is logged once, with the job, the run and the attempt as fields.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::Checkpointing;
use tidegate::engine::checkpoint::{CheckpointSettings, RestartStrategy};
use tidegate::prelude::*;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// The fields of one debug message; its text is the field `message`.
#[derive(Clone, Debug, Default)]
struct Message(BTreeMap<&'static str, String>);

impl Message {
    fn field(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

/// Collects the debug messages of all jobs.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<Message>>>);

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("tidegate_actors") && *metadata.level() == Level::DEBUG
    }

    fn event(&self, event: &Event<'_>) {
        let mut message = Message::default();
        event.record(&mut message);
        self.0.lock().expect("no panic").push(message);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Adds a source and a sink. The job fails once at record `fails_at`.
fn add_region(env: &StreamEnv, name: &'static str, fails_at: Option<u64>) {
    let has_failed = Arc::new(AtomicBool::new(false));
    env.source(name, Generator::new(2_000, |n| n).per_second(2_000.0))
        .map(move |n| {
            let fails = Some(n) == fails_at && !has_failed.swap(true, SeqCst);
            assert!(!fails, "{name} fails once");
            n
        })
        .sink("kept", Collect::new());
}

/// Runs a job that takes checkpoints, and returns its messages without those about checkpoints.
fn run(job: &str, regions: &[(&'static str, Option<u64>)], log: &Log) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let mut env = StreamEnv::with_parallelism(1);
    let interval = Duration::from_millis(20);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(interval));
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder.path())));
    checkpointing.restart =
        RestartStrategy::FixedDelay { attempts: 1, delay: Duration::from_millis(1) };
    env.run_settings_mut().checkpointing = Some(checkpointing);
    for (name, fails_at) in regions {
        add_region(&env, name, *fails_at);
    }
    env.execute(job).expect("one restart is enough");
    let mut messages = log.0.lock().expect("no panic").clone();
    messages.retain(|message| message.field("job").trim_matches('"') == job);
    assert!(messages.iter().all(|message| message.field("run") == "1"));
    let (about_checkpoints, messages): (Vec<_>, Vec<_>) = messages
        .into_iter()
        .partition(|message| message.field("message").starts_with("checkpoint "));
    for change in ["checkpoint triggered", "checkpoint completed"] {
        let mut of_this_change =
            about_checkpoints.iter().filter(|message| message.field("message") == change);
        let first = of_this_change.next().expect(change);
        assert_eq!(first.field("checkpoint"), "1", "{first:?}");
    }
    let text = |message: &Message| {
        let restored =
            if message.field("checkpoint").is_empty() { "" } else { " from a checkpoint" };
        let (text, attempt) = (message.field("message"), message.field("attempt"));
        let text = text.split(':').next().unwrap_or_default();
        format!("{attempt}: {text}{restored}")
    };
    messages.iter().map(text).collect()
}

#[test]
fn each_change_of_an_attempt_is_logged_once() {
    let log = Log::default();
    tracing::subscriber::set_global_default(log.clone()).expect("no other test sets one");
    let whole = run("whole", &[("orders", Some(1_500))], &log);
    let expected = [
        "1: starting an attempt",
        "1: all subtasks are open",
        "1: attempt failed",
        "1: retrying",
        "2: starting an attempt from a checkpoint",
        "2: all subtasks are open",
    ];
    assert_eq!(whole, expected);
    let regions = [("orders", Some(1_500)), ("payments", None)];
    let region = run("region", &regions, &log);
    let expected = [
        "1: starting an attempt",
        "1: all subtasks are open",
        "1: region failed",
        "2: restarting only 'orders -> map -> kept' from a checkpoint",
        "2: all subtasks are open",
    ];
    assert_eq!(region, expected);
}
