//! Connects the threads and the follower to a subtask, and tells the slot what checkpoints cover.

use super::PostgresTables;
use super::database::Database;
use super::feed::{self, Event, Outlet};
use super::follower::Follower;
use super::position::Position;
use super::readings::Readings;
use super::receivers::Receivers;
use super::repair::Repair;
use super::start::Start;
use super::watch::Known;
use crossbeam_channel::{Sender, bounded};
use pgwire_replication::ReplicationEvent;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::error::Result;
use tidegate_engine::hash::random;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::source::SourceReader;
use tidegate_engine::splits::Backlog;
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;
use tokio::sync::mpsc;

const MAX_QUEUED_EVENTS: usize = 4;
/// The threads end a wait earlier.
const IDLE_WAIT: Duration = Duration::from_secs(1);
/// The thread that writes dead letters wakes nobody.
const LETTERS_INTERVAL: Duration = Duration::from_millis(1);
/// The age that the copy of a checkpoint may have in another region.
const COPY_DELAY: Duration = Duration::from_secs(120);

#[derive(PartialEq)]
enum Phase {
    /// Another subtask reads, or the job was drained.
    Unused,
    /// The slot is left alone until the first poll, because a run that is only checked must not take it.
    Opened,
    Reading,
}

/// Reads the changes of a [`PostgresSource`](super::PostgresSource).
pub struct PostgresReader<R> {
    phase: Phase,
    follower: Follower<R>,
    events: mpsc::Receiver<Event>,
    log: VecDeque<ReplicationEvent>,
    outlet: Outlet,
    _open: Sender<Infallible>,
    is_checkpointed: bool,
    /// The checkpoints whose positions the slot doesn't know yet.
    checkpoints: VecDeque<Saved>,
    /// The position at which this attempt has begun.
    first_lsn: u64,
    /// An end of the log that the reader has yet to reach, and the result of reaching the one before.
    awaited_end: Option<(u64, Timestamp)>,
    backlog: Backlog,
    /// The rows that the present snapshots will have, and those that earlier ones had.
    estimated_rows: u64,
    earlier_rows: u64,
    lag: Gauge,
    snapshot_share: Gauge,
}

struct Saved {
    id: CheckpointId,
    lsn: u64,
    completed_at: Option<Instant>,
}

impl<R> PostgresReader<R> {
    pub(super) fn open(source: &PostgresTables<R>, context: &OpenContext<'_>) -> Result<Self> {
        let position = match context.all_restored_splits() {
            _ if context.subtask() > 0 => None,
            Some(splits) => splits.first().map(|split| Position::decode(split)).transpose()?,
            None => Some(Position {
                lineage: random(),
                is_new_job: context.restored_from() == CheckpointId::default(),
                ..Position::default()
            }),
        };

        let (_open, closed) = bounded(0);
        let mut database = Database::new(&source.settings, closed)?;
        database.show_outages(context);
        let (sender, events) = mpsc::channel(MAX_QUEUED_EVENTS);
        let metrics = context.metrics().add_group("postgres");

        let (receivers, marks) = context.receivers();
        let receivers = Receivers::new(receivers, &source.settings)?;
        let repair = Repair {
            readings: Readings::new(receivers, marks, context.has_volatile_checkpoints()),
            settings: database.settings.clone(),
            on_error: source.on_error.clone(),
            is_checkpointed: context.checkpointed(),
        };

        Ok(PostgresReader {
            phase: if position.is_some() { Phase::Opened } else { Phase::Unused },
            outlet: Outlet {
                events: sender,
                failure: Arc::default(),
                waker: context.waker(),
                confirmed: Arc::default(),
                shutdown: Arc::default(),
                outage: database.log_outage(context),
            },
            follower: Follower::new(
                database,
                position.unwrap_or_default(),
                source.decoders.clone(),
                source.on_error.open_in(context)?,
                repair,
                context,
            ),
            events,
            log: VecDeque::new(),
            _open,
            is_checkpointed: context.checkpointed(),
            checkpoints: VecDeque::new(),
            first_lsn: 0,
            awaited_end: None,
            backlog: Backlog::Unknown,
            estimated_rows: 0,
            earlier_rows: 0,
            lag: metrics.gauge("lag.bytes"),
            snapshot_share: metrics.gauge("snapshot.share"),
        })
    }

    /// Takes events until one has a part of the log.
    fn receive(&mut self) -> Result {
        let follower = &mut self.follower;
        while self.log.is_empty()
            && let Ok(event) = self.events.try_recv()
        {
            match event {
                Event::Log(batch) => self.log = batch.into(),
                Event::Started(position, look) => {
                    self.first_lsn = position.place.lsn;
                    let catalog = look.catalog.clone();
                    follower.position = position;
                    follower.adopt(*look)?;

                    let known = Known { catalog, tables: follower.position.tables.clone() };
                    follower.watch.clone().start(&follower.database, known, self.outlet.clone())?;
                }
                Event::Reconnected(history) => {
                    follower.position.history = Some(history);
                    // A standby that has taken over may lack the marks of the chunks that wait.
                    follower.start_snapshot()?;
                }
            }
        }
        Ok(())
    }

    /// Handles about `budget` rows or events. Returns `false` if there was nothing to do.
    fn emit(&mut self, budget: usize, out: &mut impl Collector<R>) -> Result<bool> {
        if let Some(error) = self.outlet.failure.lock().take() {
            return Err(error.without_record());
        }

        self.follower.begin_turn()?;
        if self.follower.has_due_rows() {
            return self.follower.emit_due_rows(budget, out).map(|()| true);
        }

        self.receive()?;
        let mut handled = 0;
        while handled < budget
            && !self.follower.has_due_rows()
            && let Some(event) = self.log.front()
            && self.follower.handle(event, out)?
        {
            self.log.pop_front();
            handled += 1;
        }
        Ok(handled > 0)
    }

    fn bytes_behind(&self) -> u64 {
        let end = self.follower.watch.end.lock().map_or(0, |(end, _)| end);
        end.saturating_sub(self.follower.position.place.lsn)
    }

    /// Returns the estimated rows of the tables whose snapshots have not ended.
    fn rows_of_unread_tables(&self) -> u64 {
        let Follower { look, position, .. } = &self.follower;
        let tables = look.iter().flat_map(|look| &look.catalog.tables).zip(&position.tables);
        tables
            .filter(|(_, saved)| saved.unread_after.is_some())
            .map(|(table, _)| table.estimated_rows)
            .sum()
    }

    fn unread_rows(&self) -> u64 {
        if self.has_read_snapshots() {
            return 0;
        }
        self.estimated_rows.saturating_sub(self.rows_read()).max(1)
    }

    fn rows_read(&self) -> u64 {
        self.follower.snapshot_rows - self.earlier_rows
    }

    fn has_read_snapshots(&self) -> bool {
        let Follower { look, position, .. } = &self.follower;
        look.is_some() && position.tables.iter().all(|table| table.unread_after.is_none())
    }

    fn update_metrics(&mut self) {
        if self.has_read_snapshots() {
            self.earlier_rows = self.follower.snapshot_rows;
        } else if self.rows_read() == 0 {
            self.estimated_rows = self.rows_of_unread_tables();
        }

        let unread = self.unread_rows();
        self.snapshot_share.set(1.0 - unread as f64 / (unread + self.rows_read()).max(1) as f64);
        self.lag.set(self.bytes_behind() as f64);
    }

    fn start(&mut self) -> Result {
        let Follower { database, position, repair, .. } = &mut self.follower;
        let mirrors = repair.readings.receivers.mirrors();
        let waiting = mirrors
            .filter(|_| !self.is_checkpointed)
            .find(|(_, mirror)| mirror.needs_checkpoints());
        if let Some((sink, _)) = waiting {
            return Err(database.settings.refuse(format_args!(
                "only checkpoints tell which changes the sink '{}' has committed; set --checkpoint-dir",
                sink.name
            )));
        }

        let mut refusal_without_slot = None;
        if position.is_new_job {
            refusal_without_slot = repair.start_from_scratch(position);
        } else {
            repair.check_new_tables(position);
            repair.resume_reading(position)?;
        }
        feed::start(
            database,
            Start { position: position.clone(), refusal_without_slot },
            self.outlet.clone(),
        )
    }
}

impl<R: 'static> SourceReader for PostgresReader<R> {
    type Item = R;

    fn poll<C: Collector<R>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        match self.phase {
            Phase::Unused => {
                self.snapshot_share.set(1.0);
                return Ok(Poll::End);
            }
            Phase::Opened => self.start()?,
            Phase::Reading if !self.follower.bad.has_room()? => {
                return Ok(Poll::Wait(LETTERS_INTERVAL));
            }
            Phase::Reading => {}
        }
        self.phase = Phase::Reading;

        let before = self.follower.emitted;
        let has_worked = self.emit(budget, out)?;
        self.update_metrics();

        if !has_worked {
            self.follower.bad.write_buffered()?;
            return Ok(Poll::Wait(IDLE_WAIT));
        }
        if !self.is_checkpointed {
            self.outlet.confirmed.store(self.follower.position.place.lsn, Relaxed);
        }
        Ok(Poll::Read((self.follower.emitted - before) as usize))
    }

    fn known_backlog(&mut self) -> Backlog {
        // On a busy server, the newest end is always ahead.
        self.awaited_end = self.awaited_end.or(*self.follower.watch.end.lock());
        let reached = self.follower.position.place.lsn;
        if let Some((_, asked_at)) = self.awaited_end.take_if(|(end, _)| *end <= reached) {
            self.backlog = Backlog::NoneAt(asked_at);
        }

        if self.has_caught_up() { self.backlog } else { Backlog::Unknown }
    }

    fn position(&self) -> String {
        self.follower.origin.describe().unwrap_or_default()
    }

    fn dead_letters(&self) -> u64 {
        self.follower.bad.count()
    }

    fn pending(&self) -> Option<u64> {
        let Follower { look, position, emitted, snapshot_rows, .. } = &self.follower;
        look.as_ref()?;

        let changes_per_byte = emitted.saturating_sub(*snapshot_rows) as f64
            / (position.place.lsn - self.first_lsn).max(1) as f64;
        Some((self.bytes_behind() as f64 * changes_per_byte.min(1.0)) as u64 + self.unread_rows())
    }

    fn has_caught_up(&self) -> bool {
        self.has_read_snapshots() && !self.follower.has_due_rows()
    }

    fn begin_checkpoint(&mut self, id: CheckpointId) {
        // Before the log flows, the position may be that of another server.
        if self.follower.look.is_some() && self.follower.repair.readings.flushes.is_none() {
            self.checkpoints.push_back(Saved {
                id,
                lsn: self.follower.position.place.lsn,
                completed_at: None,
            });
        }
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        self.follower.bad.flush()?;
        Ok(if self.phase == Phase::Unused {
            Vec::new()
        } else {
            vec![self.follower.position.encode()?]
        })
    }

    fn positions(&self) -> Vec<String> {
        if self.phase == Phase::Unused {
            return Vec::new();
        }
        self.follower.position.describe(&self.follower.database.settings.slot)
    }

    fn flushed(&mut self) -> Result<bool> {
        self.follower.bad.flushed()
    }

    fn completed(&mut self, checkpoint: CheckpointId) -> Result {
        let readings = &mut self.follower.repair.readings;
        readings.completed(checkpoint);
        if let Some(flushes) = &readings.flushes {
            self.outlet.confirmed.store(flushes.committed, Relaxed);
        }
        // The next stage of a reading may be due.
        self.outlet.waker.wake();

        for saved in self.checkpoints.iter_mut().filter(|saved| saved.id <= checkpoint) {
            saved.completed_at.get_or_insert_with(Instant::now);
        }

        let delay = if self.follower.database.settings.is_in_all_regions {
            COPY_DELAY
        } else {
            Duration::ZERO
        };
        while let Some(saved) = self
            .checkpoints
            .pop_front_if(|saved| saved.completed_at.is_some_and(|at| at.elapsed() >= delay))
        {
            self.outlet.confirmed.store(saved.lsn, Relaxed);
        }
        Ok(())
    }

    fn close(&mut self) -> Result {
        self.events.close();
        self.follower.bad.flush()
    }
}

impl<R> Drop for PostgresReader<R> {
    fn drop(&mut self) {
        if self.follower.look.is_some() {
            let slot = &self.follower.database.settings.slot;
            tracing::warn!(
                "the database keeps its log until this job resumes; if it never will, run SELECT pg_drop_replication_slot('{slot}')"
            );
        }
    }
}
