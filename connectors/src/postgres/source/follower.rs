//! Emits the changes in the log and the rows of snapshots, and keeps the position after the last of them.

mod events;

use super::chunks::Chunk;
use super::database::Database;
use super::feed::place_of;
use super::look::Look;
use super::position::{Place, Position, Reading};
use super::relation::{Domains, Relation};
use super::repair::Repair;
use super::snapshot::{Marked, Snapshot};
use super::watch::Watch;
use crate::kit::dead_letters::BadRecords;
use crate::mapping::misfit::{Cause, Misfit};
use crate::postgres::shape::{Decode, Row, Shape};
use pg_walstream::{ColumnData, LogicalReplicationMessage as Message, LogicalReplicationParser};
use pgwire_replication::{Lsn, ReplicationEvent};
use std::collections::BTreeMap;
use std::rc::Rc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::observe::RecordTap;
use tidegate_engine::origin::RecordOrigin;
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;

/// PostgreSQL's times count from the year 2000.
const EPOCH_MILLIS: i64 = 946_684_800_000;

#[derive(Clone, Copy, PartialEq)]
enum Effect {
    Upsert,
    Delete,
}

#[derive(Default)]
struct Transaction {
    id: u32,
    committed_millis: i64,
    /// The place after its latest change.
    place: Place,
}

pub(super) struct Follower<R> {
    pub database: Database,
    pub position: Position,
    /// The latest definitions; `None` until the log flows.
    pub look: Option<Look>,
    pub repair: Repair,
    pub watch: Watch,
    pub bad: BadRecords,
    pub origin: RecordOrigin,
    /// The records of this attempt, and the rows of its snapshots.
    pub emitted: u64,
    pub snapshot_rows: u64,
    decoders: Vec<Decode<R>>,
    waker: Waker,
    tap: RecordTap,
    parser: LogicalReplicationParser,
    /// The latest columns of each table, by its id in the database.
    relations: BTreeMap<u32, Rc<Relation>>,
    domains: Domains,
    /// The id and the name of a table that the log has just described, and that the job doesn't follow.
    described: Option<(u32, String)>,
    transaction: Transaction,
    snapshot: Option<Snapshot>,
    /// A table, and its rows that precede the next event of the log.
    due: Option<(usize, Chunk)>,
}

impl<R> Follower<R> {
    pub fn new(
        database: Database,
        position: Position,
        decoders: Vec<Decode<R>>,
        bad: BadRecords,
        repair: Repair,
        context: &OpenContext<'_>,
    ) -> Self {
        Follower {
            database,
            position,
            look: None,
            repair,
            watch: Watch::new(context),
            domains: Domains::default(),
            described: None,
            bad,
            origin: context.origin(),
            emitted: 0,
            snapshot_rows: 0,
            decoders,
            waker: context.waker(),
            tap: context.record_tap(),
            parser: LogicalReplicationParser::with_protocol_version(1),
            relations: BTreeMap::new(),
            transaction: Transaction::default(),
            snapshot: None,
            due: None,
        }
    }

    /// Starts the snapshot of the first table that has unread rows, in place of the present one.
    pub fn start_snapshot(&mut self) -> Result {
        let unread = self
            .position
            .tables
            .iter()
            .enumerate()
            .find_map(|(number, table)| Some((number, table.unread_after.clone()?)));

        self.snapshot = None;
        if let (Some((table, after)), Some(look)) = (unread, &self.look) {
            self.snapshot = Some(Snapshot::start(
                &self.database,
                look.catalog.clone(),
                table,
                after,
                self.waker.clone(),
            )?);
        }
        Ok(())
    }

    /// Prepares a turn. Fails if the snapshot has failed.
    pub fn begin_turn(&mut self) -> Result {
        self.origin.leave();
        self.snapshot.as_mut().map_or(Ok(()), Snapshot::poll)?;

        let settings = self.database.settings.clone();
        self.origin
            .enter(move |table, lsn| format!("{}@{}", settings.tables[table as usize].0, Lsn(lsn)));
        self.origin.set(0, self.position.place.lsn);

        // A chunk that is half emitted still moves the position of its table.
        if self.look.is_some() && !self.has_due_rows() {
            self.watch.take_look().map_or(Ok(()), |look| self.adopt(look))?;
            if self.repair.readings.advance(&mut self.position) {
                self.start_snapshot()?;
            }
        }
        Ok(())
    }

    pub fn has_due_rows(&self) -> bool {
        self.due.is_some()
    }

    pub fn emit_due_rows(&mut self, budget: usize, out: &mut impl Collector<R>) -> Result {
        let Some((table, mut chunk)) = self.due.take() else { return Ok(()) };

        let mut last = None;
        for row in chunk.rows.drain(..budget.min(chunk.rows.len())) {
            let row = Row::Queried(last.insert(row));
            if let Some(misfit) = self.emit(table, &chunk.shape, row, Effect::Upsert, out)? {
                self.reject_row(&chunk.shape, row, &misfit)?;
            }
            self.snapshot_rows += 1;
        }

        let unread_after = &mut self.position.tables[table].unread_after;
        if let Some(last) = last {
            *unread_after = Some(chunk.shape.owned_key(Row::Queried(&last)));
        }
        if !chunk.rows.is_empty() {
            self.due = Some((table, chunk));
        } else if chunk.is_last {
            *unread_after = None;
            tracing::info!("the snapshot of '{}' is complete", self.position.tables[table].name);
            self.start_snapshot()?;
        }
        Ok(())
    }

    /// Handles an event of the log. Returns `false` if it has to wait for a chunk, a look or a mark.
    pub fn handle(
        &mut self,
        event: &ReplicationEvent,
        out: &mut impl Collector<R>,
    ) -> Result<bool> {
        if self.position.reading.as_ref().is_some_and(Reading::holds_log) {
            return Ok(false);
        }

        match event {
            ReplicationEvent::Begin { final_lsn, xid, commit_time_micros } => {
                self.transaction = Transaction {
                    id: *xid,
                    committed_millis: commit_time_micros / 1000 + EPOCH_MILLIS,
                    place: Place::before(*final_lsn),
                };
            }
            ReplicationEvent::XLogData { data, .. } => {
                let parsed = self
                    .parser
                    .parse_wal_message_bytes(data.clone())
                    .map_err(|error| self.database.settings.refuse(error))?;
                return self.handle_message(&parsed.message, out);
            }
            ReplicationEvent::Message { prefix, content, .. }
                if let Some(snapshot) = &mut self.snapshot =>
            {
                match snapshot.reach_mark(prefix, content)? {
                    Marked::Nothing => {}
                    Marked::Pending => return Ok(false),
                    Marked::Rows(chunk) => self.due = Some((snapshot.table, chunk)),
                    Marked::Outdated => self.start_snapshot()?,
                }
            }
            _ => {}
        }

        self.position.place = self.position.place.max(place_of(event).unwrap_or_default());
        Ok(true)
    }

    fn handle_message(&mut self, message: &Message, out: &mut impl Collector<R>) -> Result<bool> {
        let (oid, old, new) = match message {
            Message::Insert { relation_id, tuple } => (relation_id, None, Some(tuple)),
            Message::Update { relation_id, old_tuple, new_tuple, .. } => {
                (relation_id, old_tuple.as_ref(), Some(new_tuple))
            }
            Message::Delete { relation_id, old_tuple, .. } => (relation_id, Some(old_tuple), None),
            Message::Relation { relation_id, relation_name, columns, .. } => {
                return Ok(self.describe(*relation_id, relation_name, columns));
            }
            Message::Truncate { relation_ids, .. } => return self.truncate(relation_ids),
            Message::Type { type_id, namespace, type_name } => {
                self.domains.add(*type_id, namespace, type_name);
                return Ok(true);
            }
            _ => return Ok(true),
        };

        let [old, new] = [old, new].map(|version| version.map(|tuple| &tuple.columns[..]));
        let relation = self.relations.get(oid).cloned();
        if let Some(relation) = &relation
            && !self.check_traces(relation, new.unwrap_or_default())?
        {
            return Ok(false);
        }
        self.described = None;

        // Changes of other tables count too, because the next version of the job may follow other ones.
        if self.count_change()
            && let Some(relation) = relation
        {
            let has_key = relation.identifies_rows || matches!(message, Message::Insert { .. });
            match relation.shape.as_ref().filter(|_| has_key) {
                Some(shape) => self.emit_change(&relation, shape, old, new, out)?,
                None => self.skip_keyless_change(relation.table)?,
            }
        }
        Ok(true)
    }

    /// Counts a change of the current transaction. Returns `false` if it was emitted before.
    fn count_change(&mut self) -> bool {
        self.transaction.place.changes += 1;
        let is_new = self.transaction.place > self.position.place;
        self.position.place = self.position.place.max(self.transaction.place);
        is_new
    }

    /// Returns `true` if a snapshot replaces what the present transaction has done to a table.
    fn is_old(&self, table: usize) -> bool {
        self.transaction.place.lsn < self.position.tables[table].old_before
    }

    fn emit_change(
        &mut self,
        relation: &Relation,
        shape: &Shape,
        old: Option<&[ColumnData]>,
        new: Option<&[ColumnData]>,
        out: &mut impl Collector<R>,
    ) -> Result {
        let new = new.map(|version| Row::Logged { version, previous: old.unwrap_or_default() });
        let deleted = old
            .map(Row::logged)
            .filter(|old| new.is_none_or(|new| shape.key_texts(*old).ne(shape.key_texts(new))));

        // An old row may be gone without a trace. An old deletion may concern a row that an earlier job has written.
        let table = relation.table;
        let new =
            new.filter(|_| !self.is_old(table) || self.repair.readings.receivers.has_other_sinks());

        for (row, effect) in [(deleted, Effect::Delete), (new, Effect::Upsert)] {
            let Some(row) = row else { continue };
            if let Some(misfit) = self.emit(table, shape, row, effect, out)? {
                if self.is_replaceable(relation, row, effect)? {
                    continue;
                }
                self.reject_row(shape, row, &misfit)?;
            }

            if let Some(snapshot) =
                self.snapshot.as_mut().filter(|snapshot| snapshot.table == table)
            {
                snapshot.note_change(shape, row, self.transaction.id);
            }
        }
        Ok(())
    }

    /// Emits a row, or returns the reason why it doesn't fit.
    fn emit(
        &mut self,
        table: usize,
        shape: &Shape,
        row: Row<'_>,
        effect: Effect,
        out: &mut impl Collector<R>,
    ) -> Result<Option<Misfit>> {
        self.origin.set(table as u64, self.transaction.place.lsn);
        let fields = (effect == Effect::Upsert).then(|| shape.fields_of(row));

        match (self.decoders[table])(&shape.key_of(row), fields.as_ref()) {
            Ok(record) => {
                self.emitted += 1;
                if self.tap.is_wanted() {
                    let kind = if effect == Effect::Delete { "deleted: " } else { "" };
                    let text = format!("{kind}{}", shape.json_of(row));
                    self.tap.show(text.as_bytes(), self.origin.describe());
                }
                out.collect(Timestamp(self.transaction.committed_millis), record).map(|()| None)
            }
            Err(misfit) => Ok(Some(misfit)),
        }
    }

    #[cold]
    fn reject_row(&mut self, shape: &Shape, row: Row<'_>, misfit: &Misfit) -> Result {
        // No later row would fit either, so a policy would skip the whole table.
        if misfit.cause() == Cause::MissingField && !misfit.path().contains('.') {
            return Err(self.database.settings.refuse(format_args!(
                "the rows have no column '{}'; remove its field, or make it an Option",
                misfit.path()
            )));
        }

        let reason = format!(
            "row ({:.100}): {}",
            shape.owned_key(row).join(", "),
            misfit.describe("column")
        );
        self.reject(&reason, &shape.json_of(row))
    }

    fn reject(&mut self, reason: &str, json: &str) -> Result {
        self.bad.add(reason, json.as_bytes(), json.len() as u64, || {
            self.origin.describe().unwrap_or_default()
        })
    }
}
