//! Runs a connector's source with the columns of a table, and gives each row its origin.

use super::{Connector, Metadata, Rows, Table};
use crate::problem::Planned;
use crate::row::layout::{Layout, Rules, TableRow};
use crate::row::{Origin, Row, RowChange, Value};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tidegate::checkpoint::CheckpointId;
use tidegate::job::LocalRunner;
use tidegate::operator::{Poll, RecordOrigin, Signal, Source, SourceReader, StateParameters};
use tidegate::prelude::*;
use tidegate_engine::origin::KeptOrigin;

/// The longest that a quiet source sleeps without seeing whether it should stop.
const STOP_INTERVAL: Duration = Duration::from_millis(500);

/// Ends the sources of this process, once a reader has all rows that it wants.
#[derive(Clone, Default)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    pub fn request(&self) {
        self.0.store(true, Relaxed);
    }
}

/// A table that a job is about to read.
pub struct Reading<'a> {
    pub env: &'a StreamEnv,
    pub table: &'a Table,
    /// The table's columns that the rows get, in their order there.
    pub columns: &'a [usize],
    pub on_error: OnError,
    pub stop: Stop,
}

impl Reading<'_> {
    pub fn start(&self) -> Planned<Rows> {
        match &self.table.connector {
            Connector::Files(files) => files.read(self),
            Connector::Kafka(kafka) => kafka.read(self),
            Connector::Postgres(postgres) => Ok(postgres.read(self)),
            _ => unreachable!("the plan has checked that it is readable"),
        }
    }

    pub(super) fn index_of(&self, column: usize) -> Option<usize> {
        self.columns.iter().position(|read| *read == column)
    }

    /// Describes records with these columns of the table. Unless they go by position, those that aren't read are left out.
    pub(super) fn layout(
        &self,
        columns: &[usize],
        rules: &Rules,
        is_by_position: bool,
    ) -> &'static Layout {
        let mut fields = Vec::from_iter(
            columns
                .iter()
                .map(|column| (self.table.columns[*column].clone(), self.index_of(*column))),
        );
        if !is_by_position && fields.iter().any(|(_, index)| index.is_some()) {
            fields.retain(|(_, index)| index.is_some());
        } else if !is_by_position {
            // `count(*)` reads no column, but formats expect one.
            fields.truncate(1);
        }
        Layout::new(&fields, self.columns.len(), rules)
    }

    pub(super) fn with<S: Source<Item: Into<RowChange>>>(
        &self,
        layout: &'static Layout,
        inner: S,
    ) -> Rows {
        let times =
            self.table.metadata.iter().filter(|metadata| metadata.content == Metadata::Time);
        let times = times.filter_map(|metadata| self.index_of(metadata.column)).collect();
        self.env
            .source(&self.table.name, TableSource { inner, layout, times, stop: self.stop.clone() })
            .boxed()
    }
}

/// Returns the rows of a stream, from a small job of their own. It ends early once there are `limit` of them.
pub fn collect(
    limit: usize,
    read: impl FnOnce(&StreamEnv, Stop) -> Planned<Rows>,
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

impl From<TableRow> for RowChange {
    fn from(row: TableRow) -> Self {
        RowChange::insert(row.values)
    }
}

impl From<String> for RowChange {
    fn from(line: String) -> Self {
        RowChange::insert([line.into()].into())
    }
}

impl From<Change<TableRow, TableRow>> for RowChange {
    fn from(change: Change<TableRow, TableRow>) -> Self {
        change.after.map_or(RowChange::delete(change.key.values), RowChange::from)
    }
}

struct TableSource<S> {
    inner: S,
    layout: &'static Layout,
    /// The places in a row that get the time of its record.
    times: Vec<usize>,
    stop: Stop,
}

/// Defines methods that call the same ones of `inner`, with the layout in force.
macro_rules! delegate {
    ($receiver:ty: $($method:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $method(self: $receiver, $($argument: $type),*) $(-> $result)? {
            self.layout.during(|| self.inner.$method($($argument),*))
        }
    )*};
}

impl<S: Source<Item: Into<RowChange>>> Source for TableSource<S> {
    type Item = RowChange;
    type Reader = TableReader<S::Reader>;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Reader> {
        let inner = self.layout.during(|| self.inner.open(context))?;
        let labels = Labels {
            times: self.times.clone(),
            origin: context.origin(),
            input_number: 0,
            input: Arc::default(),
        };
        Ok(TableReader { inner, layout: self.layout, stop: self.stop.clone(), labels })
    }

    delegate! { &Self:
        check() -> Result;
        begin() -> Result<Vec<u8>>;
        state_parameters() -> StateParameters;
        check_splits(splits: &[Vec<u8>], may_drop: bool) -> Result;
        local_only() -> Option<&'static str>;
        allows_trial() -> bool;
        is_region_bound() -> bool;
        replayable() -> bool;
        bounded() -> bool;
    }
}

struct TableReader<R> {
    inner: R,
    layout: &'static Layout,
    stop: Stop,
    labels: Labels,
}

impl<R: SourceReader<Item: Into<RowChange>>> SourceReader for TableReader<R> {
    type Item = RowChange;

    fn poll<C: Collector<RowChange>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if self.stop.0.load(Relaxed) {
            return Ok(Poll::End);
        }

        Ok(
            match self.layout.during(|| {
                self.inner.poll(budget, &mut Labelling { labels: &mut self.labels, out })
            })? {
                Poll::Wait(time) => Poll::Wait(time.min(STOP_INTERVAL)),
                other => other,
            },
        )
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
        completed(checkpoint: CheckpointId) -> Result;
        close() -> Result;
    }
}

struct Labels {
    times: Vec<usize>,
    origin: RecordOrigin,
    input_number: u64,
    input: Arc<KeptOrigin>,
}

impl Labels {
    fn add_to(&mut self, change: &mut RowChange, at: Timestamp) {
        if let Some((input_number, position)) = self.origin.position() {
            if input_number != self.input_number {
                self.input_number = input_number;
                self.input = Arc::new(self.origin.keep());
            }
            change.origin = Some(Origin { input: self.input.clone(), position });
        }

        if let Some(row) = &mut change.after {
            // The rows of a database's first snapshot have no time. In Flink, they have that of 1970.
            self.times.iter().for_each(|index| row[*index] = Value::Time(at.0.max(0)));
        }
    }
}

struct Labelling<'a, C> {
    labels: &'a mut Labels,
    out: &'a mut C,
}

impl<T: Into<RowChange>, C: Collector<RowChange>> Collector<T> for Labelling<'_, C> {
    fn collect(&mut self, at: Timestamp, record: T) -> Result {
        let mut change = record.into();
        self.labels.add_to(&mut change, at);
        self.out.collect(at, change)
    }

    fn has_room(&self) -> bool {
        self.out.has_room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        self.out.signal(signal)
    }
}
