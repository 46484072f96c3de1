//! A source of lines from a TCP server.

use super::read::{Event, Shared, Thread};
use crate::format::{Decoded, Decoder, FormatContext, Message, RETRY_DELAY, Text, frames};
use crate::kit::dead_letters::{BadRecords, OnError};
use crate::kit::reader_thread::{ReaderThread, Received};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;
use tidegate_engine::source::{Source, SourceReader};
use tidegate_engine::splits::Backlog;
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;

/// Longest wait of a reader. Usually its waker ends it earlier.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(60);
const CONNECT_WAIT: Duration = Duration::from_secs(1);
/// The most events that wait for the subtask.
const MAX_QUEUED_EVENTS: usize = 16;

/// The policy for connections that end or can't be made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reconnect {
    /// The input ends with the connection. A connection that breaks or can't be made fails the job.
    #[default]
    Never,
    /// The source connects again after a pause. It drops a last line without a newline, which may be cut off.
    After {
        /// The pause before each attempt.
        pause: Duration,
        /// The number of attempts in a row that may fail; `u32::MAX` for no limit.
        attempts: u32,
    },
}

impl Reconnect {
    /// Returns the pause after this number of failures in a row; `None` gives up.
    pub(crate) fn pause(self, failures: u32) -> Option<Duration> {
        match self {
            Reconnect::After { pause, attempts } if failures <= attempts => Some(pause),
            _ => None,
        }
    }
}

/// Reads lines from a TCP server, such as `nc -lk 9000`. Only subtask 0 connects; the others have nothing to read.
///
/// Lines end with `\n` or `\r\n`. Instruments and scanners may send `\r` alone: if no `\n` has come 5 s after the first
/// `\r`, or when the connection ends, each `\r` ends a line.
///
/// The source can't be replayed. After a recovery, the lines that it read after the checkpoint are lost, as are lines
/// that the server sends without a connection. A clean stop first processes the lines that the source has read ahead.
#[derive(Clone, Debug)]
pub struct SocketLines<D = Text> {
    decoder: D,
    address: String,
    reconnect: Reconnect,
    max_line_bytes: usize,
    on_error: OnError,
}

impl SocketLines {
    /// Creates a source of lines from the server at `host:port`.
    ///
    /// ```
    /// # use std::{io::Write, net::TcpListener, thread};
    /// # use tidegate::{connectors::SocketLines, prelude::*, testing};
    /// # let server = TcpListener::bind("127.0.0.1:0")?;
    /// # let address = server.local_addr()?.to_string();
    /// thread::spawn(move || server.accept()?.0.write_all(b"north\nsouth-west\n"));
    ///
    /// let wind = SocketLines::connect(address);
    /// let output = testing::run(1, |env| env.source("wind", wind))?;
    /// assert_eq!(output.values(), ["north", "south-west"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn connect(address: impl Into<String>) -> Self {
        SocketLines {
            decoder: Text,
            address: address.into(),
            reconnect: Reconnect::Never,
            max_line_bytes: 1 << 20,
            on_error: OnError::Fail,
        }
    }
}

impl<D> SocketLines<D> {
    /// Reads a [message format](crate::format). A binary message above [`SocketLines::max_line_bytes`] breaks the connection.
    ///
    /// ```
    /// use tidegate::connectors::{SocketLines, format::CsvRow};
    ///
    /// let points = SocketLines::connect("localhost:9000").decoder(CsvRow::<(u32, u32)>::new(["x", "y"]));
    /// ```
    pub fn decoder<N: Decoder>(self, decoder: N) -> SocketLines<N> {
        SocketLines {
            decoder,
            address: self.address,
            reconnect: self.reconnect,
            max_line_bytes: self.max_line_bytes,
            on_error: self.on_error,
        }
    }

    /// Sets the policy for connections that end. By default, the input ends too.
    ///
    /// ```
    /// use tidegate::connectors::{Reconnect, SocketLines};
    /// use tidegate::{prelude::*, testing};
    /// let retry = Reconnect::After { pause: Duration::from_millis(1), attempts: 2 };
    /// let source = SocketLines::connect("127.0.0.1:1").reconnect(retry);
    /// let error = testing::run(1, |env| env.source("lines", source)).err();
    /// assert!(error.is_some(), "no server listens at port 1, even at the third attempt");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn reconnect(mut self, reconnect: Reconnect) -> Self {
        self.reconnect = reconnect;
        self
    }

    /// Sets the length of the longest good line; a longer one is a bad record. The default is 1 MiB.
    ///
    /// ```
    /// # use std::{io::Write, net::TcpListener, thread};
    /// # use tidegate::{connectors::SocketLines, prelude::*, testing};
    /// # let server = TcpListener::bind("127.0.0.1:0")?;
    /// # let address = server.local_addr()?.to_string();
    /// thread::spawn(move || server.accept()?.0.write_all(b"short\nmuch too long\n"));
    ///
    /// let source = SocketLines::connect(address).max_line_bytes(5).on_error(OnError::Skip);
    /// let output = testing::run(1, |env| env.source("lines", source))?;
    /// assert_eq!(output.values(), ["short"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn max_line_bytes(mut self, bytes: usize) -> Self {
        self.max_line_bytes = bytes.max(1);
        self
    }

    /// Sets the policy for lines that are too long or not UTF-8. By default, the first one fails the job.
    ///
    /// ```
    /// # use std::{io::Write, net::TcpListener, thread};
    /// # use tidegate::{connectors::SocketLines, prelude::*, testing};
    /// # let server = TcpListener::bind("127.0.0.1:0")?;
    /// # let address = server.local_addr()?.to_string();
    /// thread::spawn(move || server.accept()?.0.write_all(b"caf\xe9\ntea\n"));
    ///
    /// let source = SocketLines::connect(address).on_error(OnError::Skip);
    /// let output = testing::run(1, |env| env.source("drinks", source))?;
    /// assert_eq!(output.result.dead_letters(), 1);
    /// assert_eq!(output.values(), ["tea"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }
}

impl<D: Decoder> Source for SocketLines<D> {
    type Item = D::Item;
    type Reader = SocketReader<D>;

    fn check(&self) -> Result {
        let port = self.address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
        if !matches!(port, Some(Ok(_))) {
            let address = &self.address;
            let why = format_args!("invalid address '{address}'; use host:port");
            return Err(Error::user(why));
        }
        self.on_error.check()
    }

    fn begin(&self) -> Result<Vec<u8>> {
        self.decoder.check().map(|()| Vec::new())
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<SocketReader<D>> {
        let mut decoder = self.decoder.clone();
        decoder.open(&FormatContext::default(), context)?;
        let bad = self.on_error.open_in(context)?;

        let shared = Arc::new(Shared::default());
        let mut events = None;
        if context.subtask() == 0 {
            let SocketLines { reconnect, max_line_bytes, .. } = *self;
            let address = self.address.clone();
            let shared = shared.clone();
            let read = move |outlet| {
                Thread { address, reconnect, max_line_bytes, is_text: D::IS_TEXT, outlet, shared }
                    .run()
            };
            events = Some(ReaderThread::start(
                "tidegate-socket",
                MAX_QUEUED_EVENTS,
                context.waker(),
                read,
            )?);
        }

        Ok(SocketReader {
            decoder,
            address: self.address.clone(),
            max_line_bytes: self.max_line_bytes,
            events,
            shared,
            bad,
            tap: context.record_tap(),
            lines: Vec::new(),
            at: 0,
            last_events: None,
            line: 0,
        })
    }

    fn bounded(&self) -> bool {
        false
    }
}

/// Reads lines for one subtask.
pub struct SocketReader<D = Text> {
    decoder: D,
    address: String,
    max_line_bytes: usize,
    /// `None` if this subtask has nothing to read.
    events: Option<ReaderThread<Event>>,
    shared: Arc<Shared>,
    bad: BadRecords,
    tap: RecordTap,
    lines: Vec<u8>,
    at: usize,
    /// While the job stops, the number of events that were read before, and are still to be processed.
    last_events: Option<usize>,
    line: u64,
}

impl<D> SocketReader<D> {
    /// Receives the next lines. Returns the result of the poll if there are none.
    fn receive(&mut self) -> Result<Option<Poll>> {
        let Some(events) = &self.events else {
            return Ok(Some(Poll::End));
        };

        match &mut self.last_events {
            Some(0) => return Ok(Some(Poll::Wait(MAX_IDLE_WAIT))),
            Some(left) => *left -= 1,
            None => {}
        }

        match events.poll()? {
            // A new connection wakes nobody.
            Received::Pending if !self.shared.is_connected() => Ok(Some(Poll::Wait(CONNECT_WAIT))),
            Received::Pending => Ok(Some(Poll::Wait(MAX_IDLE_WAIT))),
            Received::End => {
                self.events = None;
                Ok(Some(Poll::End))
            }
            Received::Item(Event::TooLong(raw, length)) => {
                self.line += 1;
                self.reject(&self.too_long(length), &raw, length)?;
                Ok(None)
            }
            Received::Item(Event::Lines(lines)) => {
                self.lines = lines;
                self.at = 0;
                Ok(None)
            }
        }
    }

    #[cold]
    fn too_long(&self, length: u64) -> String {
        format!(
            "it has {length} bytes, more than the {} of .max_line_bytes(..)",
            self.max_line_bytes
        )
    }

    #[cold]
    fn reject(&mut self, reason: &str, raw: &[u8], length: u64) -> Result {
        let SocketReader { address, line, bad, .. } = self;
        bad.add(reason, raw, length, || format!("{address}:{line}"))
    }
}

impl<D: Decoder> SourceReader for SocketReader<D> {
    type Item = D::Item;

    fn poll<C: Collector<D::Item>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if !self.bad.has_room()? {
            // The thread that writes dead letters doesn't wake the subtask.
            return Ok(Poll::Wait(Duration::from_millis(1)));
        }

        let mut emitted = 0;
        for _ in 0..budget {
            if self.at == self.lines.len() {
                match self.receive()? {
                    None => continue,
                    Some(_) if emitted > 0 => break,
                    Some(other) => return self.bad.write_buffered().map(|()| other),
                }
            }

            let (line, length) = frames::first(&self.lines[self.at..], D::IS_TEXT);
            self.line += 1;
            let decoded = if line.len() > self.max_line_bytes {
                Decoded::Invalid(self.too_long(line.len() as u64))
            } else {
                self.decoder.decode(&Message::new(line))
            };

            match decoded {
                Decoded::Record(record) => {
                    self.tap.offer_bytes(line);
                    out.collect(Timestamp::MIN, record)?;
                    emitted += 1;
                }
                Decoded::Skip => {}
                Decoded::Invalid(reason) => {
                    let line = line.to_vec();
                    self.reject(&reason, &line, line.len() as u64)?;
                }
                Decoded::Pending => {
                    self.line -= 1;
                    return Ok(if emitted > 0 {
                        Poll::Read(emitted)
                    } else {
                        Poll::Wait(RETRY_DELAY)
                    });
                }
                Decoded::Failed(error) => return Err(error),
            }
            self.at += length;
        }
        Ok(Poll::Read(emitted))
    }

    fn known_backlog(&mut self) -> Backlog {
        if self.shared.is_connected() { Backlog::NoneNow } else { Backlog::Unknown }
    }

    fn position(&self) -> String {
        format!("{}:{}", self.address, self.line)
    }

    fn dead_letters(&self) -> u64 {
        self.bad.count()
    }

    fn pause_intake(&mut self, is_paused: bool) {
        let queued = self.events.as_ref().map_or(0, ReaderThread::queued);
        self.last_events = is_paused.then(|| self.last_events.unwrap_or(queued));
    }

    fn holds_input(&self) -> bool {
        self.at < self.lines.len() || self.last_events.is_some_and(|left| left > 0)
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        // A socket has no position to save, but the checkpoint has to cover the dead letters.
        self.bad.flush()?;
        // Without any split, it would look like that of a job whose input has ended.
        Ok(vec![Vec::new()])
    }

    fn close(&mut self) -> Result {
        self.bad.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.bad.flushed()
    }
}

impl<D> Drop for SocketReader<D> {
    fn drop(&mut self) {
        // A thread that is still connecting may take seconds. It ends on its own.
        if self.shared.stop()
            && let Some(thread) = &mut self.events
        {
            thread.join_on_drop();
        }
    }
}
