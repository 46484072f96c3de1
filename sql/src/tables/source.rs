//! Runs a connector's source with the columns of a table.

use super::columns::Pushdown;
use super::folders::FolderColumn;
use super::labels::{Labelling, Labels, Record, Summaries};
use super::{Metadata, Rows, Table};
use crate::problem::PlanResult;
use crate::row::layout::{KeyRow, Layout, Rules, TableRow, Typing};
use crate::row::zones::LocalZone;
use crate::row::{Row, RowChange};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tidegate::checkpoint::CheckpointId;
use tidegate::job::LocalRunner;
use tidegate::operator::{Backlog, Poll, Source, SourceReader, StateParameters};
use tidegate::prelude::*;

/// The longest that a quiet source sleeps without seeing whether it should stop.
const STOP_INTERVAL: Duration = Duration::from_millis(500);

/// Ends the sources of this process, once a reader has all rows that it wants.
#[derive(Clone, Default)]
pub struct Stop {
    own: Arc<AtomicBool>,
    other: Option<Arc<AtomicBool>>,
}

impl Stop {
    pub fn request(&self) {
        self.own.store(true, Relaxed);
    }

    pub fn is_requested(&self) -> bool {
        self.own.load(Relaxed) || self.other.as_ref().is_some_and(|other| other.load(Relaxed))
    }

    /// Returns a stop that also follows the requests to another one.
    pub fn or(&self, other: &Stop) -> Stop {
        Stop { own: self.own.clone(), other: Some(other.own.clone()) }
    }
}

/// A table that a job is about to read.
#[derive(Clone)]
pub struct Reading<'a> {
    pub env: &'a StreamEnv,
    pub table: &'a Table,
    /// The table's columns that the rows get, in their order there.
    pub columns: &'a [usize],
    pub on_error: OnError,
    pub stop: Stop,
    /// The source emits an [empty change](RowChange::is_empty) once it has caught up.
    pub is_awaited: bool,
    /// The source saves these beside its own.
    pub parameters: StateParameters,
    /// The columns that rows get from the path of their file.
    pub folders: Vec<FolderColumn>,
    pub pushdown: Pushdown,
    /// Its readers take [batches](RowChange::batch).
    pub allows_batches: bool,
}

/// The way in which the fields of a record find their columns.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Matching {
    ByName,
    ByPosition,
}

impl<'a> Reading<'a> {
    pub fn new(
        env: &'a StreamEnv,
        table: &'a Table,
        columns: &'a [usize],
        on_error: OnError,
        stop: Stop,
    ) -> Self {
        Reading {
            env,
            table,
            columns,
            on_error,
            stop,
            is_awaited: false,
            parameters: StateParameters::default(),
            folders: Vec::new(),
            pushdown: Pushdown::default(),
            allows_batches: false,
        }
    }

    pub fn start(&self) -> PlanResult<Rows> {
        self.table.connector.read(self)
    }

    pub(super) fn index_of(&self, column: usize) -> Option<usize> {
        self.columns.iter().position(|read| *read == column)
    }

    /// Returns the columns of the primary key that the rows have, each with its place in them.
    pub(super) fn key_columns(&self) -> Vec<(usize, String)> {
        let places = self.table.key.iter().map(|column| self.index_of(*column));
        places
            .zip(self.table.key_names())
            .filter_map(|(place, name)| Some((place?, name)))
            .collect()
    }

    /// Describes records with these columns of the table. Unless they go by position, those that aren't read are left out.
    pub(super) fn layout(
        &self,
        columns: &[usize],
        rules: &Rules,
        matching: Matching,
    ) -> &'static Layout {
        let mut fields: Vec<_> = columns
            .iter()
            .map(|column| (self.table.columns[*column].clone(), self.index_of(*column)))
            .collect();
        if matching == Matching::ByName {
            keep_read_fields(&mut fields);
        }

        let mut rules = rules.clone();
        if rules.typing == Typing::Inferred && self.columns.len() == self.table.columns.len() {
            rules.typing = Typing::InferredAndWhole;
        }
        Layout::new(&fields, self.columns.len(), &rules)
    }

    pub(super) fn with<S: Source<Item: Record>>(&self, layout: &'static Layout, inner: S) -> Rows {
        let times =
            self.table.metadata.iter().filter(|metadata| metadata.content == Metadata::Time);
        let times = times
            .filter_map(|metadata| Some((self.index_of(metadata.column)?, metadata.zone)))
            .collect();

        let source = TableSource {
            inner,
            layout,
            times,
            folders: self.folders.clone(),
            stop: self.stop.clone(),
            is_awaited: self.is_awaited,
            key: self.table.key_names().join(", "),
            parameters: self.parameters.clone(),
            pushdown: self.pushdown.clone(),
            allows_batches: self.allows_batches,
        };
        self.env.source(&self.table.name, source).boxed()
    }
}

/// Removes the fields that have no place in the rows.
pub(super) fn keep_read_fields<T>(fields: &mut Vec<(T, Option<usize>)>) {
    if fields.iter().any(|(_, index)| index.is_some()) {
        fields.retain(|(_, index)| index.is_some());
    } else {
        // `count(*)` reads no column, but formats expect one.
        fields.truncate(1);
    }
}

/// Returns the rows of a stream, from a small job of their own. It ends early once there are `limit` of them.
pub fn collect(
    limit: usize,
    read: impl FnOnce(&StreamEnv, Stop) -> PlanResult<Rows>,
) -> Result<Vec<Row>> {
    let mut env = StreamEnv::with_parallelism(1);
    let stop = Stop::default();
    let rows = Collect::new();
    let mut count = 0;

    let stream = read(&env, stop.clone())?.filter_map(move |change| {
        count += 1;
        if count >= limit {
            stop.request();
        }
        if count <= limit { change.after } else { None }
    });
    stream.sink("rows", rows.clone());

    // `execute` would make this the job of a worker.
    let job = env.graph("table")?;
    LocalRunner::new(env.run_settings_mut().clone()).start(job)?.wait()?;
    Ok(rows.values())
}

/// A record of a connector that stands for a row.
pub trait IntoChange {
    fn into_change(self) -> Result<RowChange>;
}

impl IntoChange for RowChange {
    fn into_change(self) -> Result<RowChange> {
        Ok(self)
    }
}

impl IntoChange for Result<RowChange> {
    fn into_change(self) -> Result<RowChange> {
        self
    }
}

impl IntoChange for TableRow {
    fn into_change(self) -> Result<RowChange> {
        Ok(RowChange::insert(self.values))
    }
}

impl IntoChange for String {
    fn into_change(self) -> Result<RowChange> {
        Ok(RowChange::insert([self.into()].into()))
    }
}

impl IntoChange for Change<KeyRow, TableRow> {
    /// Another key concerns the whole table, so it is no dead letter.
    fn into_change(self) -> Result<RowChange> {
        if let Some(mismatch) = self.key.mismatch {
            return Err(Error::user(mismatch));
        }
        let Some(mut row) = self.after else { return Ok(RowChange::delete(self.key.values)) };

        fill_from_key(&mut row.values, self.key.values);
        row.into_change()
    }
}

/// Gives a row the columns that only the key of its message has.
pub(super) fn fill_from_key(row: &mut Row, key: Row) {
    let lacking = row.iter_mut().zip(key).filter(|(value, _)| value.is_null());
    lacking.for_each(|(value, of_key)| *value = of_key);
}

/// The source of a connector, for one table.
struct TableSource<S> {
    inner: S,
    layout: &'static Layout,
    /// The places in a row that get the time of its record.
    times: Vec<(usize, LocalZone)>,
    folders: Vec<FolderColumn>,
    stop: Stop,
    is_awaited: bool,
    /// The columns of the declared primary key.
    key: String,
    parameters: StateParameters,
    pushdown: Pushdown,
    allows_batches: bool,
}

/// Defines methods that call the same ones of `inner`, with the layout in force.
macro_rules! delegate {
    ($receiver:ty: $($method:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $method(self: $receiver, $($argument: $type),*) $(-> $result)? {
            self.layout.during(|| self.inner.$method($($argument),*))
        }
    )*};
}

impl<S: Source<Item: Record>> Source for TableSource<S> {
    type Item = RowChange;
    type Reader = TableReader<S::Reader>;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Reader> {
        let inner = self.layout.during(|| self.inner.open(context))?;
        let labels = Labels::new(
            self.times.clone(),
            self.folders.clone(),
            context.origin(),
            self.allows_batches,
        );

        Ok(TableReader {
            summaries: self
                .pushdown
                .summarizer
                .clone()
                .and_then(|new| Summaries::open(new, context)),
            inner,
            layout: self.layout,
            stop: self.stop.clone(),
            labels,
            // The end of the input says the same.
            is_awaited: self.is_awaited && !self.inner.bounded(),
            key: self.key.clone(),
        })
    }

    fn state_parameters(&self) -> StateParameters {
        self.layout.during(|| self.inner.state_parameters()).and(self.parameters.clone())
    }

    delegate! { &Self:
        check() -> Result;
        begin() -> Result<Vec<u8>>;
        check_splits(splits: &[Vec<u8>], may_drop: bool) -> Result;
        local_only() -> Option<&'static str>;
        allows_trial() -> bool;
        follows_tables() -> bool;
        is_region_bound() -> bool;
        replayable() -> bool;
        bounded() -> bool;
    }
}

/// The reader of a [`TableSource`].
struct TableReader<R> {
    inner: R,
    layout: &'static Layout,
    stop: Stop,
    labels: Labels,
    summaries: Option<Summaries>,
    is_awaited: bool,
    key: String,
}

impl<R> TableReader<R> {
    /// Adds the declared key to the connector's complaint about that of a database's table.
    #[cold]
    fn with_declared_key(&self, error: Error) -> Error {
        if !error.message().contains("has the primary key (") {
            return error;
        }
        error.within(
            "",
            format!("; the script declares the PRIMARY KEY ({}), which must be the same", self.key),
        )
    }
}

impl<R: SourceReader<Item: Record>> SourceReader for TableReader<R> {
    type Item = RowChange;

    fn poll<C: Collector<RowChange>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if self.stop.is_requested() {
            self.summaries = None;
            return Ok(Poll::End);
        }

        let mut labelling =
            Labelling { labels: &mut self.labels, summaries: &mut self.summaries, out };
        let polled = self.layout.during(|| self.inner.poll(budget, &mut labelling));
        if let Ok(Poll::End) = polled {
            labelling.end_summaries()?;
        }
        let polled = polled.map_err(|error| self.with_declared_key(error))?;

        if self.is_awaited && self.inner.has_caught_up() {
            self.is_awaited = false;
            out.collect(Timestamp::MIN, RowChange::default())?;
        }
        Ok(match polled {
            Poll::Wait(time) => Poll::Wait(time.min(STOP_INTERVAL)),
            other => other,
        })
    }

    fn emit_gathered<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result {
        self.summaries.as_mut().map_or(Ok(()), |summaries| summaries.emit(out))
    }

    delegate! { &Self:
        position() -> String;
        dead_letters() -> u64;
        progress() -> Option<(u64, u64)>;
        pending() -> Option<u64>;
        partition_count() -> u32;
        needs_checkpoint() -> bool;
        positions() -> Vec<String>;
        input_ids() -> Vec<(String, String)>;
    }

    delegate! { &mut Self:
        begin_checkpoint(checkpoint: CheckpointId);
        splits() -> Result<Vec<Vec<u8>>>;
        flushed() -> Result<bool>;
        known_backlog() -> Backlog;
        completed(checkpoint: CheckpointId) -> Result;
        close() -> Result;
    }
}
