//! A source for any system that keeps its records in order, and can read on from a position.

mod follower;
mod page;
mod reader;

pub use page::Page;
pub(crate) use reader::METRICS;

use super::connect::{Connect, DEFAULT_OUTAGE_TIMEOUT, Link};
use super::dead_letters::OnError;
use reader::{LogReader, Split};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::source::Source;

/// Each partition has a connection and two threads.
const MAX_PARTITIONS: usize = 1024;

/// A system whose records have an order and positions, in one partition or several.
pub trait Log: Connect {
    /// The type of the records.
    type Record: Send + 'static;

    /// The place of a record in its partition. Checkpoints store it, so its type may change only as that of state may.
    type Position: Clone + Serialize + DeserializeOwned + Send + 'static;

    /// Names the input, without its server or a secret. A job refuses to resume with another one.
    fn target(&self) -> String;

    /// Returns the names of up to 1,024 partitions, which the subtasks share. It is called at each start. By default, there is one.
    fn partitions(&self, _connection: &mut Self::Connection) -> Result<Vec<String>> {
        Ok(vec![self.target()])
    }

    /// Fills a page with the next records of a partition: those `after` a position, or else its first ones. It must fail if some
    /// of them are gone. Each partition has its own connection.
    ///
    /// Without records, it may return at once, or wait for up to a second. Four pages of a partition can be in memory.
    fn read(
        &self,
        connection: &mut Self::Connection,
        partition: &str,
        after: Option<&Self::Position>,
        page: &mut Page<Self::Record, Self::Position>,
    ) -> Result;
}

/// Reads each record of a [`Log`] exactly once, at any parallelism. `docs/connectors/custom-sources.md` has a whole example.
pub struct LogSource<L> {
    log: Arc<L>,
    is_bounded: bool,
    outage_timeout: Duration,
    on_error: OnError,
}

impl<L: Log> LogSource<L> {
    /// Creates a source that follows a log without an end.
    pub fn new(log: L) -> Self {
        LogSource {
            log: Arc::new(log),
            is_bounded: false,
            outage_timeout: DEFAULT_OUTAGE_TIMEOUT,
            on_error: OnError::Fail,
        }
    }

    /// Declares that each partition has an end, which [`Page::end`] reports.
    pub fn with_end(mut self) -> Self {
        self.is_bounded = true;
        self
    }

    /// Sets how long the job waits for a system that is down. The default is one minute. Each call may take as long, and at
    /// least 2 s.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Sets the policy for the records that a page [rejects](Page::reject). By default, the job fails.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }

    /// Returns all partitions with their positions. One that the log has lost stays, so that its `read` can tell what that means.
    fn all_splits(&self, context: &OpenContext<'_>) -> Result<Vec<Split<L::Position>>> {
        let listed: Vec<String> = codec::decode(context.begun().unwrap_or_default())?;
        let new = listed.into_iter().map(|name| Split::without_position(name, false));
        let known = context.restored_input_ids()?.into_iter();
        let ended = known.map(|(name, _)| Split::without_position(name, true));
        let saved = context.all_restored_splits().unwrap_or_default();
        let open: Vec<_> = saved.iter().map(|split| Split::decode(split)).collect::<Result<_>>()?;

        // Of two splits of a partition, the later one counts.
        let all = new.chain(ended).chain(open);
        let by_name: BTreeMap<_, _> = all.map(|split| (split.partition.clone(), split)).collect();
        Ok(by_name.into_values().collect())
    }
}

impl<L: Log> Source for LogSource<L> {
    type Item = L::Record;
    type Reader = LogReader<L>;

    fn check(&self) -> Result {
        Link::new(&self.log, self.outage_timeout).check()?;
        self.on_error.check()
    }

    fn begin(&self) -> Result<Vec<u8>> {
        let mut link = Link::new(&self.log, self.outage_timeout);
        let partitions =
            link.retry("list the partitions", |link| link.call_alone(L::partitions))?;
        if partitions.len() > MAX_PARTITIONS {
            return Err(Error::user(format_args!(
                "could not read '{}': it has {} partitions, and a source takes {MAX_PARTITIONS}; divide them among several",
                self.log.target(),
                partitions.len()
            )));
        }
        codec::encode(&partitions)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<LogReader<L>> {
        let all = self.all_splits(context)?.into_iter();
        let own = all.skip(context.subtask() as usize).step_by(context.parallelism() as usize);
        LogReader::open(self, own, context)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind(L::SYSTEM).fixed("input", self.log.target())
    }

    fn check_splits(&self, splits: &[Vec<u8>], _may_drop: bool) -> Result {
        splits.iter().try_for_each(|split| Split::<L::Position>::decode(split).map(drop))
    }

    fn replayable(&self) -> bool {
        true
    }

    fn bounded(&self) -> bool {
        self.is_bounded
    }
}
