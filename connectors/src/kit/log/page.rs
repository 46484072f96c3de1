//! The answer of a log to one call.

use std::collections::VecDeque;

/// Some records of one partition, in their order.
pub struct Page<R, P> {
    /// Each has the position after which a later run continues.
    pub(super) entries: VecDeque<(P, Entry<R>)>,
    pub(super) backlog: Option<u64>,
    pub(super) is_last: bool,
}

pub(super) enum Entry<R> {
    Record(R),
    Invalid { reason: String, raw: Vec<u8> },
    Nothing,
}

impl<R, P> Default for Page<R, P> {
    fn default() -> Self {
        Page { entries: VecDeque::new(), backlog: None, is_last: false }
    }
}

impl<R, P> Page<R, P> {
    /// Adds a record.
    pub fn push(&mut self, position: P, record: R) {
        self.entries.push_back((position, Entry::Record(record)));
    }

    /// Adds a record that can't be read, with its bytes for a dead letter.
    pub fn reject(&mut self, position: P, reason: impl Into<String>, raw: impl Into<Vec<u8>>) {
        self.entries
            .push_back((position, Entry::Invalid { reason: reason.into(), raw: raw.into() }));
    }

    /// Moves the position past entries that the job doesn't want, so that it doesn't expire while no record comes. At the
    /// end of the log, also set a backlog of 0, or the next call follows at once.
    pub fn skip_to(&mut self, position: P) {
        self.entries.push_back((position, Entry::Nothing));
    }

    /// Tells how many records follow the page, for the dashboard and the autoscaler. For an empty page, the default is 0.
    pub fn set_backlog(&mut self, records: u64) {
        self.backlog = Some(records);
    }

    /// Tells that no record will ever follow the page.
    pub fn end(&mut self) {
        self.is_last = true;
    }

    /// Returns `true` if the next call should wait a little: it has brought nothing, or only the position of the log's end.
    pub(super) fn is_quiet(&self) -> bool {
        let is_skipped = |(_, entry): &(P, Entry<R>)| matches!(entry, Entry::Nothing);
        self.entries.is_empty() || self.backlog == Some(0) && self.entries.iter().all(is_skipped)
    }
}
