//! Takes the tables that must be read again through the stages of a reading, one reading at a time.

use super::position::{Members, Position, Purpose, Reading, Stage};
use super::receivers::{Receivers, Tables};
use crate::kit::advice::READ_AGAIN;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::copies::MarkSender;
use tidegate_engine::hash::random;

const MIN_FLUSH_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Readings {
    pub receivers: Receivers,
    sender: MarkSender,
    /// The stage whose mark was sent last, until the reading has left it.
    sent: Option<Stage>,
    /// Only in a job whose checkpoints end with its process.
    pub flushes: Option<Flushes>,
}

/// Finds the log that the sinks have committed. A flush takes effect only after they have committed the previous one.
pub(super) struct Flushes {
    last: Instant,
    /// The positions before the last two flushes.
    positions: [u64; 2],
    pub committed: u64,
}

impl Reading {
    pub fn new(purpose: Purpose, tables: Tables) -> Self {
        Reading { id: random(), purpose, tables, stage: Stage::Begin, members: Members::new() }
    }

    pub fn holds_log(&self) -> bool {
        match self.purpose {
            Purpose::Repair => false,
            Purpose::Truncation => self.stage != Stage::Close,
            // State on the way would not pass an earlier row on again.
            Purpose::Leftovers => self.stage == Stage::Begin,
        }
    }
}

impl Readings {
    pub fn new(receivers: Receivers, sender: MarkSender, has_volatile_checkpoints: bool) -> Self {
        let flushes = has_volatile_checkpoints.then(|| Flushes {
            last: Instant::now(),
            positions: [0; 2],
            committed: 0,
        });
        Readings { receivers, sender, sent: None, flushes }
    }

    pub fn completed(&mut self, checkpoint: CheckpointId) {
        if self.sender.completed(checkpoint)
            && self.sent.is_none()
            && let Some(flushes) = &mut self.flushes
        {
            flushes.committed = flushes.positions[0];
        }
    }

    /// Takes the next step that is due. Returns `true` if further tables have unread rows now.
    pub fn advance(&mut self, position: &mut Position) -> bool {
        if self.sender.is_busy() {
            return false;
        }

        let has_begun = self.leave_stage(position);
        let has_unread = position.reading.is_none() && self.take_wanted(position);
        match &mut position.reading {
            Some(reading) => self.send(reading),
            None => self.flush(position.place.lsn),
        }
        has_begun || has_unread
    }

    /// Ends a stage whose work is done. Returns `true` if the rows are to be read now.
    fn leave_stage(&mut self, position: &mut Position) -> bool {
        let Some(reading) = &mut position.reading else { return false };
        let mut tables =
            position.tables.iter_mut().filter(|table| reading.tables.contains(&table.name));
        let is_done = match reading.stage {
            Stage::Read => tables.all(|table| table.unread_after.is_none()),
            stage => self.sent.take() == Some(stage),
        };
        if !is_done {
            return false;
        }

        fail::fail_point!("postgres_source::after_stage");
        reading.stage = match reading.stage {
            // The mark of the beginning has flushed the sinks, and no row has followed.
            Stage::Begin if reading.purpose == Purpose::Truncation => Stage::Sweep,
            Stage::Begin => {
                tables.for_each(|table| table.unread_after = Some(Vec::new()));
                Stage::Read
            }
            Stage::Read => Stage::Flush,
            Stage::Flush => Stage::Sweep,
            Stage::Sweep => Stage::Settle,
            Stage::Settle => Stage::Close,
            Stage::Close => {
                position.reading = None;
                return false;
            }
        };
        reading.stage == Stage::Read
    }

    /// Begins with the tables whose time has come. Returns `true` if some need no marks, and are to be read now.
    fn take_wanted(&self, position: &mut Position) -> bool {
        let mut swept = Tables::new();
        let mut has_unread = false;

        // A snapshot is not started again, or frequent damage would let none end.
        for table in position.tables.iter_mut().filter(|table| table.unread_after.is_none()) {
            match table.wanted.take_if(|wanted| wanted.after <= position.place.lsn) {
                Some(wanted) if wanted.sweeps => swept.extend([table.name.clone()]),
                Some(_) => {
                    table.unread_after = Some(Vec::new());
                    has_unread = true;
                }
                None => {}
            }
        }

        if !swept.is_empty() {
            let tables = self.receivers.with_companions(swept.clone());
            if tables != swept {
                tracing::warn!(
                    "reads all of {tables:?} again, as they may share a copy; tell them apart with .rows_of(..)"
                );
            }
            position.reading = Some(Reading::new(Purpose::Repair, tables));
        }
        has_unread
    }

    fn send(&mut self, reading: &mut Reading) {
        let step = match reading.stage {
            Stage::Read => return,
            Stage::Begin => {
                // After a restore, only some subtasks may have begun under the old id.
                reading.id = random();
                reading.members = self.receivers.of_reading(reading);
                self.warn_of_unowned(reading);
                Step::Begin
            }
            Stage::Flush | Stage::Settle => Step::Flush,
            Stage::Sweep => Step::Sweep,
            Stage::Close => Step::Close,
        };

        // A copy that has left the reading in an upgrade must forget it too.
        let receivers = if step == Step::Close {
            self.receivers.everyone()
        } else {
            reading.members.keys().cloned().collect()
        };
        self.sender.send(reading.id, step, receivers);
        self.sent = Some(reading.stage);
    }

    /// An upgrade may have given up a table while its repair was waiting.
    fn warn_of_unowned(&self, reading: &Reading) {
        if reading.purpose != Purpose::Leftovers
            && let Some(advice) = self.receivers.unowned(&reading.tables)
        {
            tracing::warn!(
                "a repair leaves deleted rows in a copy: {advice}, and raise {READ_AGAIN}"
            );
        }
    }

    fn flush(&mut self, lsn: u64) {
        let Some(flushes) = &mut self.flushes else { return };
        let interval = self
            .receivers
            .mirrors()
            .map(|(_, mirror)| mirror.delay)
            .fold(MIN_FLUSH_INTERVAL, Duration::max);

        if flushes.last.elapsed() >= interval {
            flushes.last = Instant::now();
            flushes.positions = [flushes.positions[1], lsn];
            self.sender.send(0, Step::Flush, self.receivers.everyone());
        }
    }
}
