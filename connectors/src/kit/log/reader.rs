//! The subtask of a log: it emits the pages of its partitions in turn, and knows their positions.

use super::follower::{PageOf, follow};
use super::page::{Entry, Page};
use super::{Log, LogSource};
use crate::kit::connect::Link;
use crate::kit::dead_letters::BadRecords;
use crate::kit::outage::Outage;
use crate::kit::reader_thread::{ReaderThread, Received};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Descriptions;
use tidegate_engine::source::SourceReader;
use tidegate_engine::splits::{Backlog, SplitTracker};
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;

/// Besides these, one page is being read and one is being emitted.
const QUEUED_PAGES: usize = 2;

/// The longest wait of a reader. Usually a thread ends it earlier.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(1);

/// Nobody wakes the subtask when the file of dead letters has room again, or when alignment releases a partition.
const BLOCKED_WAIT: Duration = Duration::from_millis(2);

pub(crate) const METRICS: Descriptions = &[(
    "log.silence.seconds",
    "Seconds for which the system of a source has not answered; 0 while it does.",
)];

/// A partition as checkpoints store it.
#[derive(Serialize, Deserialize)]
pub(super) struct Split<P> {
    pub partition: String,
    /// The position of the last entry that was emitted.
    position: Option<P>,
    /// No checkpoint has the split of such a partition, only its name.
    #[serde(skip)]
    has_ended: bool,
}

impl<P: DeserializeOwned> Split<P> {
    pub fn without_position(partition: String, has_ended: bool) -> Self {
        Split { partition, position: None, has_ended }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        codec::decode(bytes).map_err(|error| {
            Error::user(format_args!(
                "could not read a saved position: {}; change the type of the positions back",
                error.message()
            ))
        })
    }
}

impl<P: Serialize> Split<P> {
    fn describe(&self) -> String {
        let position = serde_json::to_string(&self.position).unwrap_or_default();
        format!("{} at {position:.200}", self.partition)
    }
}

struct Partition<L: Log> {
    split: Split<L::Position>,
    /// Its number in the tracker, until that knows of its end.
    number: Option<usize>,
    /// `None` if it had ended before this attempt.
    pages: Option<ReaderThread<PageOf<L>>>,
    page: PageOf<L>,
    outage: Outage,
    /// `true` once it has had no further record.
    has_caught_up: bool,
}

impl<L: Log> Partition<L> {
    /// Returns the next entry, if one has arrived.
    fn next(&mut self) -> Result<Option<Entry<L::Record>>> {
        loop {
            if let Some((position, entry)) = self.page.entries.pop_front() {
                self.split.position = Some(position);
                return Ok(Some(entry));
            }
            self.split.has_ended |= self.page.is_last;
            self.has_caught_up |= self.split.has_ended || self.page.backlog == Some(0);

            let Some(pages) = &self.pages else { return Ok(None) };
            let Received::Item(mut page) = pages.poll().map_err(Error::without_record)? else {
                return Ok(None);
            };
            if page.entries.is_empty() {
                page.backlog.get_or_insert(0);
            }
            self.page = page;
        }
    }

    fn backlog(&self) -> Option<u64> {
        if self.split.has_ended {
            return Some(0);
        }
        Some(self.page.backlog? + self.page.entries.len() as u64)
    }

    /// Returns `true` if it is known to have no record now.
    fn is_empty(&self) -> bool {
        self.backlog() == Some(0) && !self.outage.lasts()
    }
}

/// Emits the records of one subtask's partitions.
pub struct LogReader<L: Log> {
    partitions: Vec<Partition<L>>,
    /// The partition that has emitted last.
    current: usize,
    tracker: SplitTracker,
    bad: BadRecords,
}

impl<L: Log> LogReader<L> {
    pub(super) fn open(
        source: &LogSource<L>,
        splits: impl Iterator<Item = Split<L::Position>>,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        let silence = context.metrics().add_group("log").gauge("silence.seconds");
        let tracker = context.split_tracker();
        tracker.declare();

        let mut partitions = Vec::new();
        for split in splits {
            let stats = Some(context.stats());
            let link = Link::shown_in(&source.log, source.outage_timeout, silence.clone(), stats);
            let outage = link.client.outage.clone();

            let name = split.partition.clone();
            let position = split.position.clone();
            let read = move |outlet| follow(link, &name, position, &outlet);
            let start = || ReaderThread::start("tidegate-log", QUEUED_PAGES, context.waker(), read);
            partitions.push(Partition {
                number: Some(tracker.add(&split.partition)),
                pages: (!split.has_ended).then(start).transpose()?,
                page: Page::default(),
                outage,
                has_caught_up: split.has_ended,
                split,
            });
        }

        tracker.complete();
        Ok(LogReader { partitions, current: 0, tracker, bad: source.on_error.open_in(context)? })
    }

    /// Takes entries of the current partition. Returns the number of records among them; `None` if it has no entry, or is
    /// too far ahead of the others.
    fn emit(
        &mut self,
        budget: usize,
        out: &mut impl Collector<L::Record>,
    ) -> Result<Option<usize>> {
        let partition = &mut self.partitions[self.current];
        let Some(number) = partition.number.filter(|number| !self.tracker.is_held(*number)) else {
            return Ok(None);
        };
        self.tracker.enter(number);

        let mut records = 0;
        for taken in 0..budget {
            match partition.next()? {
                Some(Entry::Record(record)) => {
                    out.collect(Timestamp::MIN, record)?;
                    records += 1;
                }
                Some(Entry::Invalid { reason, raw }) => {
                    self.bad.add(&reason, &raw, raw.len() as u64, || partition.split.describe())?
                }
                Some(Entry::Nothing) => {}
                None => return Ok((taken > 0).then_some(records)),
            }
        }
        Ok(Some(records))
    }

    fn open_splits(&self) -> impl Iterator<Item = &Split<L::Position>> {
        self.partitions.iter().map(|partition| &partition.split).filter(|split| !split.has_ended)
    }

    /// Tells the watermark strategy which partitions it need not wait for.
    fn report_partitions(&mut self) {
        for partition in &mut self.partitions {
            if let Some(number) = partition.number.take_if(|_| partition.split.has_ended) {
                self.tracker.end(number);
            }
            if let Some(number) = partition.number.filter(|_| partition.is_empty()) {
                self.tracker.found_empty(number);
            }
        }
        self.tracker.set_stalled(self.partitions.iter().any(|partition| partition.outage.lasts()));
    }
}

impl<L: Log> SourceReader for LogReader<L> {
    type Item = L::Record;

    fn poll<C: Collector<L::Record>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if !self.bad.has_room()? {
            return Ok(Poll::Wait(BLOCKED_WAIT));
        }

        for _ in 0..self.partitions.len() {
            self.current = (self.current + 1) % self.partitions.len();
            if let Some(records) = self.emit(budget, out)? {
                self.report_partitions();
                return Ok(Poll::Read(records));
            }
        }

        self.report_partitions();
        self.bad.write_buffered()?;
        if self.partitions.iter().all(|partition| partition.split.has_ended) {
            return Ok(Poll::End);
        }
        Ok(Poll::Wait(if self.tracker.holds() { BLOCKED_WAIT } else { MAX_IDLE_WAIT }))
    }

    fn position(&self) -> String {
        let current = self.partitions.get(self.current);
        current.map(|partition| partition.split.describe()).unwrap_or_default()
    }

    fn dead_letters(&self) -> u64 {
        self.bad.count()
    }

    fn pending(&self) -> Option<u64> {
        self.partitions.iter().map(Partition::backlog).sum()
    }

    fn has_caught_up(&self) -> bool {
        self.partitions.iter().all(|partition| partition.has_caught_up)
    }

    fn known_backlog(&mut self) -> Backlog {
        let is_empty = self.partitions.iter().all(Partition::is_empty);
        if is_empty { Backlog::NoneNow } else { Backlog::Unknown }
    }

    fn partition_count(&self) -> u32 {
        self.partitions.len() as u32
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        // The checkpoint covers the bad records so far, so their letters must be in their file.
        self.bad.flush()?;
        self.open_splits().map(codec::encode).collect()
    }

    fn positions(&self) -> Vec<String> {
        self.open_splits().map(Split::describe).collect()
    }

    fn input_ids(&self) -> Vec<(String, String)> {
        let names = self.partitions.iter().map(|partition| partition.split.partition.clone());
        names.map(|name| (name, String::new())).collect()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.bad.flushed()
    }

    fn close(&mut self) -> Result {
        self.bad.flush()
    }
}
