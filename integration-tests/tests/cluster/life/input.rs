//! The input of the job: events that keep coming, whatever happens to it.

use integration_tests::kafka::Topic;
use integration_tests::life::Event;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// No subtask of the source may be without a partition, or it would hold no watermark back for a new one.
pub const FIRST_PARTITIONS: i32 = 3;

const FIRST_TIME: i64 = 1_700_000_000_000;
const PAUSE: Duration = Duration::from_millis(15);

/// Event time passes faster than the clock, so that many windows end.
const MILLIS_PER_EVENT: i64 = 70;

pub struct Log {
    pub topic: Topic,
    /// Each event so far, with its partition. The index is its id.
    pub events: Vec<(i32, Event)>,
    pub partitions: i32,
    pub time: i64,
    /// `true` while event time stands still.
    pub holds_time: bool,
}

impl Log {
    /// Appends one event to each partition.
    pub fn append_round(&mut self) {
        for _ in 0..self.partitions {
            self.append();
        }
        // A repeated request must not overtake a later one.
        self.topic.flush();
    }

    fn append(&mut self) {
        if !self.holds_time {
            self.time += MILLIS_PER_EVENT;
        }
        let event = Event { id: self.events.len() as i64, at: self.time };
        let partition = event.id as i32 % self.partitions;

        let json = serde_json::to_vec(&event).expect("an event is JSON");
        self.topic.append(partition, None, Some(&json), event.at);
        self.events.push((partition, event));
    }
}

/// A topic that gets events until this is dropped.
pub struct Input(Arc<Mutex<Log>>);

impl Input {
    pub fn start(servers: &str) -> Self {
        let log = Arc::new(Mutex::new(Log {
            topic: Topic::new(servers, "life-events", FIRST_PARTITIONS),
            events: Vec::new(),
            partitions: FIRST_PARTITIONS,
            time: FIRST_TIME,
            holds_time: false,
        }));

        let shared = Arc::downgrade(&log);
        thread::spawn(move || {
            while let Some(log) = shared.upgrade() {
                Input(log).log().append_round();
                thread::park_timeout(PAUSE);
            }
        });
        Input(log)
    }

    pub fn log(&self) -> MutexGuard<'_, Log> {
        self.0.lock().expect("no panic")
    }
}
