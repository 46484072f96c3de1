//! The writer of one subtask. It hosts the operator that also makes the calls of `async_map`.

use super::client::HttpClient;
use super::connection::Connection;
use super::error::{HttpError, is_transient};
use super::keys::Keys;
use crate::kit::advice::{Advice, SET_ON_ERROR};
use crate::kit::dead_letters::{BadRecords, OnError};
use crate::kit::outage::{ExternalSystem, Outage};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tidegate_engine::build::OpenContext;
use tidegate_engine::channel::Signal;
use tidegate_engine::checkpoint::{CheckpointId, StateVisitor};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::{RecordTap, SubtaskStats};
use tidegate_engine::operator::Operator;
use tidegate_engine::operators::{AsyncMap, AsyncSettings, DeadLetter};
use tidegate_engine::side::{SideBuffer, SideOutput};
use tidegate_engine::sink::SinkWriter;
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;

/// Interval at which a turn checks if dead letters are written.
const DEAD_LETTER_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The shortest time between two warnings of failed requests.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Time after a restore in which the service may still process requests of the process before.
const REPEATED_REQUESTS: Duration = Duration::from_secs(30);

const HTTP: ExternalSystem = ExternalSystem {
    name: "the HTTP service",
    no_server: "no service at",
    timeout_option: Advice(".retries(..)"),
};

/// A record on its way to the service. Checkpoints hold those that have not arrived.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Request {
    key: String,
    body: Vec<u8>,
}

type Delivery = Pin<Box<dyn Future<Output = Result<(), HttpError>>>>;
type Deliver = Box<dyn Fn(Request, u32) -> Delivery>;

/// Ignores the results of successful deliveries.
struct Arrived;

impl Collector<()> for Arrived {
    fn collect(&mut self, _at: Timestamp, _value: ()) -> Result {
        Ok(())
    }

    fn signal(&mut self, _signal: Signal) -> Result {
        Ok(())
    }
}

/// Reports an outage if a request is dropped before its answer: the timeout of an attempt drops it.
struct ReportIfDropped(Option<Outage>);

impl Drop for ReportIfDropped {
    fn drop(&mut self) {
        if let Some(outage) = &self.0 {
            outage.silent(": no answer within the timeout");
        }
    }
}

/// Sends the records of one subtask.
pub struct HttpWriter<T> {
    client: HttpClient<T>,
    keys: Keys,
    clock: Clock,
    calls: AsyncMap<Request, (), Deliver, Delivery>,
    undelivered: SideBuffer<DeadLetter<Request>>,
    bad: BadRecords,
    tap: RecordTap,
    stats: Arc<SubtaskStats>,
    url: String,
    /// `true` if a record that can't be delivered fails the job.
    is_strict: bool,
    ended: bool,
    /// `true` once all dead letters are on their way into their file, after the end of the input.
    flushed: bool,
}

impl<T: Serialize> HttpWriter<T> {
    pub(super) fn open(
        context: &mut OpenContext<'_>,
        client: &HttpClient<T>,
        keys: Keys,
        settings: AsyncSettings<Request>,
        on_error: &OnError,
    ) -> Result<Self> {
        let connection = client.settings.connect()?;
        let url = connection.shown_url();

        let letters = SideOutput::new("undelivered");
        let undelivered = context.read_side_output(&letters);
        let deliver = deliver(connection, context);
        let mut calls = AsyncMap::new(settings.dead_letters(&letters), deliver);
        calls.open(context)?;

        Ok(HttpWriter {
            client: client.clone(),
            keys,
            clock: context.clock(),
            calls,
            undelivered,
            bad: on_error.open_in(context)?,
            tap: context.record_tap(),
            stats: context.stats(),
            url,
            is_strict: matches!(on_error, OnError::Fail),
            ended: false,
            flushed: false,
        })
    }

    /// Applies the policy to a record that JSON can't hold.
    #[cold]
    fn reject(&mut self, at: Timestamp, value: &T, error: &HttpError) -> Result {
        if self.is_strict {
            return Err(Error::user(format_args!(
                "{error}; to continue without such records, {SET_ON_ERROR}"
            )));
        }

        // Here a `NaN` becomes null.
        let body = serde_json::to_vec(value).unwrap_or_default();
        self.stats.dead_letters.fetch_add(1, Relaxed);
        self.bad.add(&error.to_string(), &body, body.len() as u64, || position_by_time(at))
    }

    /// Applies the policy to the records that were given up.
    fn give_up(&mut self) -> Result {
        for (at, letter) in self.undelivered.drain() {
            let Request { key, body } = letter.record;
            let mut reason = letter.reason;
            let is_transient = is_transient(&reason);
            // The operator that gives a call up doesn't know where it went.
            if reason.starts_with("timeout") {
                reason = format!("{reason} from {}", self.url);
            }
            if letter.attempts > 1 {
                reason = format!("{reason} ({} attempts)", letter.attempts);
            }

            if self.is_strict {
                let message = format!(
                    "could not deliver a record: {reason}; to continue without such records, {SET_ON_ERROR}"
                );
                let error =
                    if is_transient { Error::external(message) } else { Error::user(message) };
                // The source has read further by now.
                return Err(match letter.origin {
                    Some(origin) => error.on_record(|| origin),
                    None => error.without_record(),
                });
            }

            let length = body.len() as u64;
            // The origin is only known if no exchange lies between source and sink.
            let origin = letter.origin.unwrap_or_else(|| position_by_time(at));
            self.bad.add(&reason, &body, length, || format!("{origin}, idempotency key {key}"))?;
        }
        Ok(())
    }

    /// Writes the last dead letters once the input has ended and nothing is in flight.
    fn finish(&mut self) -> Result {
        if self.ended && !self.flushed && !self.calls.awaits() {
            self.calls.finish(&mut Arrived)?;
            self.flushed = true;
            self.bad.flush()?;
        }
        Ok(())
    }
}

fn position_by_time(at: Timestamp) -> String {
    match at {
        Timestamp::MIN => "a record without event time".to_owned(),
        at => format!("event time {at}"),
    }
}

/// Returns the function that makes one attempt to deliver a record.
fn deliver(connection: Arc<Connection>, context: &OpenContext<'_>) -> Deliver {
    let metrics = context.metrics().add_group("http");
    let requests = metrics.counter("requests");
    let failures = metrics.counter("failures");
    let warned = Rc::new(Cell::new(None::<Instant>));

    let url = connection.shown_url();
    let gauge = metrics.gauge("silence.seconds");
    // The number of retries limits the wait.
    let outage = Outage::with_system(HTTP, &url, Duration::MAX, gauge, Some(context.stats()));

    // The process before the restore may have sent any of the records, and the service may still process them.
    let is_restored = context.restored_from() != CheckpointId::default();
    let opened = Instant::now();

    Box::new(move |Request { key, body }, _attempt| {
        requests.add(1);
        let connection = connection.clone();
        let failures = failures.clone();
        let warned = warned.clone();
        let outage = outage.clone();

        Box::pin(async move {
            let mut unanswered = ReportIfDropped(Some(outage.clone()));
            let may_be_repeated = is_restored && opened.elapsed() < REPEATED_REQUESTS;
            let delivered = connection.deliver((Some(key), body), may_be_repeated).await;
            unanswered.0 = None;

            if let Err(error) = &delivered {
                failures.add(1);
                let is_warning_due = |last: Instant| last.elapsed() >= WARNING_INTERVAL;
                // The outage has its own reports.
                if !outage.lasts() && warned.get().is_none_or(is_warning_due) {
                    warned.set(Some(Instant::now()));
                    tracing::warn!(failures = failures.get(), "{error}");
                }
            }

            match &delivered {
                Err(error) if error.is_outage() => outage.silent(&format!(": {error}")),
                _ => outage.answered(),
            }
            delivered
        })
    })
}

impl<T: Serialize + 'static> SinkWriter<T> for HttpWriter<T> {
    fn write(&mut self, at: Timestamp, value: T) -> Result {
        let (key, body) = match self.client.encode(&value) {
            Ok(message) => message,
            Err(error) => return self.reject(at, &value, &error),
        };
        let key = key.unwrap_or_else(|| self.keys.next(at, &body));
        self.tap.offer_bytes(&body);
        self.calls.process(at, Request { key, body }, &mut Arrived)?;
        self.give_up()
    }

    fn has_room(&self) -> bool {
        // An error of the file of dead letters comes with the next one.
        self.calls.room() && self.bad.has_room().unwrap_or(true)
    }

    fn turn(&mut self, wall: Timestamp) -> Result<Timestamp> {
        let now = self.clock.monotonic();
        self.calls.turn(now);

        let mut wake_at = Timestamp::MAX;
        while let Some(at) = self.calls.next_timer() {
            if at > now {
                wake_at = at;
                break;
            }
            self.calls.timer(now, &mut Arrived)?;
            self.give_up()?;
        }
        self.finish()?;

        // The thread that writes dead letters serves several subtasks and wakes none.
        if !self.bad.flushed()? || !self.bad.has_room()? {
            wake_at = wake_at.min(now + DEAD_LETTER_POLL_INTERVAL);
        }
        Ok(wake_at.rebased(now, wall))
    }

    fn flush(&mut self) -> Result {
        self.bad.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.bad.flushed()
    }

    fn unacknowledged(&self) -> Option<usize> {
        Some(self.calls.in_flight())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.keys.state(state)?;
        self.calls.state(state)
    }

    fn close(&mut self) -> Result {
        self.ended = true;
        self.finish()
    }

    fn closed(&self) -> bool {
        self.flushed && self.bad.flushed().unwrap_or(true)
    }
}
