//! Emits the changes in the log and the rows of snapshots, and keeps the position after the last of them.

use super::catalog::Catalog;
use super::chunks::Chunk;
use super::database::Database;
use super::feed::place_of;
use super::position::{Place, Position};
use super::snapshot::{Marked, Snapshot};
use crate::kit::dead_letters::BadRecords;
use crate::mapping::misfit::{Cause, Misfit};
use crate::postgres::shape::{Decode, Row, Shape};
use pg_walstream::{
    ColumnData, ColumnInfo, LogicalReplicationMessage as Message, LogicalReplicationParser,
};
use pgwire_replication::{Lsn, ReplicationEvent};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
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
    /// `None` until the log flows.
    pub catalog: Option<Arc<Catalog>>,
    pub bad: BadRecords,
    pub origin: RecordOrigin,
    /// The records of this attempt, and the rows of its snapshots.
    pub emitted: u64,
    pub snapshot_rows: u64,
    decoders: Vec<Decode<R>>,
    waker: Waker,
    tap: RecordTap,
    parser: LogicalReplicationParser,
    /// The number and the latest shape of each table, by its id in the database.
    relations: BTreeMap<u32, (usize, Rc<Shape>)>,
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
        context: &OpenContext<'_>,
    ) -> Self {
        Follower {
            database,
            position,
            catalog: None,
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
        let start = |((table, after), catalog)| {
            Snapshot::start(&self.database, catalog, table, after, self.waker.clone())
        };
        self.snapshot = unread.zip(self.catalog.clone()).map(start).transpose()?;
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
        Ok(())
    }

    pub fn has_due_rows(&self) -> bool {
        self.due.is_some()
    }

    pub fn emit_due_rows(&mut self, budget: usize, out: &mut impl Collector<R>) -> Result {
        let Some((table, mut chunk)) = self.due.take() else { return Ok(()) };

        let mut last = None;
        for row in chunk.rows.drain(..budget.min(chunk.rows.len())) {
            self.emit(table, &chunk.shape, Row::Queried(last.insert(row)), Effect::Upsert, out)?;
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

    /// Handles an event of the log. Returns `false` if it has to wait for a chunk.
    pub fn handle(
        &mut self,
        event: &ReplicationEvent,
        out: &mut impl Collector<R>,
    ) -> Result<bool> {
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
                self.handle_message(&parsed.message, out)?;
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

    fn handle_message(&mut self, message: &Message, out: &mut impl Collector<R>) -> Result {
        let (oid, old, new) = match message {
            Message::Insert { relation_id, tuple } => (relation_id, None, Some(tuple)),
            Message::Update { relation_id, old_tuple, new_tuple, .. } => {
                (relation_id, old_tuple.as_ref(), Some(new_tuple))
            }
            Message::Delete { relation_id, old_tuple, .. } => (relation_id, Some(old_tuple), None),
            Message::Relation { relation_id, columns, .. } => {
                return self.describe(*relation_id, columns);
            }
            Message::Truncate { relation_ids, .. } if self.count_change() => {
                return self.reject_truncation(relation_ids);
            }
            _ => return Ok(()),
        };

        // Changes of other tables count too, because the next version of the job may follow other ones.
        if self.count_change()
            && let Some((table, shape)) = self.relations.get(oid).cloned()
        {
            let [old, new] = [old, new].map(|version| version.map(|tuple| &tuple.columns[..]));
            self.emit_change(table, &shape, old, new, out)?;
        }
        Ok(())
    }

    /// Counts a change of the current transaction. Returns `false` if it was emitted before.
    fn count_change(&mut self) -> bool {
        self.transaction.place.changes += 1;
        let is_new = self.transaction.place > self.position.place;
        self.position.place = self.position.place.max(self.transaction.place);
        is_new
    }

    fn describe(&mut self, oid: u32, columns: &[ColumnInfo]) -> Result {
        let Some(catalog) = &self.catalog else { return Ok(()) };
        let Some(number) = catalog.number_of(oid) else { return Ok(()) };
        let settings = &self.database.settings;
        let (name, row_type) = &settings.tables[number];
        let key = &catalog.tables[number].key;

        if !key
            .iter()
            .all(|wanted| columns.iter().any(|column| column.is_key() && *column.name == **wanted))
        {
            let reason = format!(
                "the log of '{name}' no longer identifies rows by ({}); after a change of the key or of its REPLICA IDENTITY, start the \
                 job from scratch with a new slot",
                key.join(", ")
            );
            return Err(settings.refuse(reason));
        }

        let columns = columns.iter().map(|column| (&*column.name, column.type_id));
        let shape = Shape::new(columns, key, row_type, &catalog.kinds)
            .map_err(|reason| settings.refuse(reason))?;
        self.relations.insert(oid, (number, shape.into()));
        Ok(())
    }

    fn emit_change(
        &mut self,
        table: usize,
        shape: &Shape,
        old: Option<&[ColumnData]>,
        new: Option<&[ColumnData]>,
        out: &mut impl Collector<R>,
    ) -> Result {
        let new = new.map(|version| Row::Logged { version, previous: old.unwrap_or_default() });
        let deleted = old
            .map(Row::logged)
            .filter(|old| new.is_none_or(|new| shape.key_texts(*old).ne(shape.key_texts(new))));

        for (row, effect) in [(deleted, Effect::Delete), (new, Effect::Upsert)] {
            let Some(row) = row else { continue };
            if let Some(snapshot) =
                self.snapshot.as_mut().filter(|snapshot| snapshot.table == table)
            {
                snapshot.note_change(shape, row, self.transaction.id);
            }
            self.emit(table, shape, row, effect, out)?;
        }
        Ok(())
    }

    fn emit(
        &mut self,
        table: usize,
        shape: &Shape,
        row: Row<'_>,
        effect: Effect,
        out: &mut impl Collector<R>,
    ) -> Result {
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
                out.collect(Timestamp(self.transaction.committed_millis), record)
            }
            Err(misfit) => self.reject_row(shape, row, &misfit),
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

    #[cold]
    fn reject_truncation(&mut self, oids: &[u32]) -> Result {
        for oid in oids {
            if let Some((table, _)) = self.relations.get(oid) {
                self.origin.set(*table as u64, self.transaction.place.lsn);
                self.reject("the table was truncated, and the deleted keys are unknown", "{}")?;
            }
        }
        Ok(())
    }

    fn reject(&mut self, reason: &str, json: &str) -> Result {
        self.bad.add(reason, json.as_bytes(), json.len() as u64, || {
            self.origin.describe().unwrap_or_default()
        })
    }
}
