//! Writes records into a table of PostgreSQL, exactly once. [`PostgresSource`] follows the changes of tables.
//!
//! The rows of an epoch wait in the checkpoint. Once it is complete, one database transaction inserts them together
//! with a marker, which makes a repeated commit harmless.

mod budget;
mod changes;
mod columns;
mod connection;
mod epoch;
mod failure;
mod key_query;
mod kinds;
#[cfg(feature = "async")]
mod lookup;
mod lost_checkpoints;
mod queries;
mod recovery;
mod row;
mod rules;
mod server;
mod shape;
mod siblings;
mod source;
mod statements;
mod sweep;
mod table;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
mod tls;
mod transactions;
mod trial;
mod value;

pub use changes::PostgresChangeSink;
#[cfg(feature = "async")]
pub use lookup::PostgresLookup;
pub use source::{PostgresReader, PostgresSource, PostgresTables};
#[doc(hidden)]
pub use {
    key_query::{KeyQuery, Selection},
    queries::{IntervalStyle, Queries},
};

use crate::kit::advice::OWNS_TABLE;
use crate::kit::lost_checkpoints::{later_checkpoint, no_checkpoint};
use crate::kit::transactional::{Transactional, TransactionalWriter};
use budget::RowBudget;
use connection::Connection;
use crossbeam_channel::bounded;
use recovery::{Attempt, Begun, commit_restored, decode};
use rules::Rules;
use serde::Serialize;
use serde::de::DeserializeOwned;
use server::Server;
use siblings::{Sibling, siblings_of};
use std::marker::PhantomData;
use std::thread;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::channel::encoded_size;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Descriptions;
use tidegate_engine::sink::{JobRun, LockContext, OutputLock, RecoveryContext, Sink};
use tidegate_engine::sync::Mutex;
use transactions::{Encode, Input, Rows, Target, encode_row};

pub(crate) const METRICS: Descriptions = &[
    ("postgres.lag.bytes", "Bytes of the database's log that the source has not read."),
    (
        "postgres.retained.bytes",
        "Bytes of log that the source's slot keeps on the database's disk.",
    ),
    ("postgres.silence.seconds", "Seconds since the database answered last; 0 while it does."),
    (
        "postgres.snapshot.share",
        "Estimated share of the tables' rows that the source has read; 1 once it has all.",
    ),
];

/// Inserts each record as a row of a PostgreSQL table. The fields of the record are the columns.
///
/// In a job with checkpoints, each row is there exactly once: a checkpoint holds the rows since the last one, and they
/// are committed when it is complete. A job without checkpoints commits at the end of its input, once per subtask. The
/// table `tidegate_commits`, which the sink creates, records the commits. After a restore from an older checkpoint than
/// the last one, the output since then is written again.
///
/// Before a checkpoint holds rows, the table has to take them in a transaction that is rolled back. So a row that
/// violates a rule of the table fails the job while a corrected program can still resume. It also costs a second
/// insert.
///
/// | field | column |
/// |---|---|
/// | `bool`, numbers, strings, `Option` | any type that PostgreSQL can read from their text |
/// | strings with a JSON object or array | `json` or `jsonb`, as such; any other string as a JSON string |
/// | `Timestamp` | `timestamptz`, or `bigint` for milliseconds |
/// | `TimeWindow` | two columns: `window_start` and `window_end` for the field `window` |
/// | bytes, `Vec<u8>` | `bytea` |
/// | lists | `jsonb` or an array |
/// | structs, maps, enums with values | `jsonb` |
///
/// ```no_run
/// use serde::{Deserialize, Serialize};
/// use tidegate::{connectors::PostgresSink, prelude::*};
///
/// #[derive(Clone, Serialize, Deserialize)]
/// struct Payment { id: u64, customer: String, cents: i64 }
///
/// let env = StreamEnv::from_args()?;
/// let payments = FileSource::json_lines("payments");
/// // CREATE TABLE payments (id bigint PRIMARY KEY, customer text, cents bigint)
/// let table = PostgresSink::<Payment>::table("payments").url("postgres://tidegate@localhost/shop");
/// env.source("payments", payments).sink("table", table);
/// env.execute("payments")?;
/// # Ok::<(), Error>(())
/// ```
pub struct PostgresSink<T> {
    table: String,
    url: String,
    columns: Option<Vec<String>>,
    key: Vec<String>,
    input: Input,
    outage_timeout: Duration,
    earlier_job_names: Vec<String>,
    /// The run of the job, once it is known.
    run: Mutex<Option<JobRun>>,
    records: PhantomData<fn(T)>,
}

impl<T: Serialize + DeserializeOwned> PostgresSink<T> {
    /// Creates a sink for a table, such as `totals` or `shop.totals` with its schema. Upper and lower case matter.
    ///
    /// ```
    /// # use tidegate::{connectors::PostgresSink, prelude::*, window::Windowed};
    /// let counts = PostgresSink::<Windowed<String, u64>>::table("shop.counts").url("postgres://localhost/shop");
    /// ```
    pub fn table(name: impl Into<String>) -> Self {
        PostgresSink {
            table: name.into(),
            url: String::new(),
            columns: None,
            key: Vec::new(),
            input: Input::Rows,
            outage_timeout: Duration::from_secs(60),
            earlier_job_names: Vec::new(),
            run: Mutex::default(),
            records: PhantomData,
        }
    }

    /// Sets the database: `postgres://user:password@host:port/database`, or `host=.. user=.. dbname=..`. With the feature
    /// `tls`, `sslmode` works as in libpq.
    ///
    /// ```
    /// # use tidegate::{connectors::PostgresSink, prelude::*, window::Windowed};
    /// let counts = PostgresSink::<Windowed<String, u64>>::table("counts").url("host=db user=tidegate dbname=shop");
    /// ```
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.url = url.into();
        self
    }

    /// Writes these fields only. The default is all fields of the record. Needed for records with
    /// `#[serde(flatten)]` or `#[serde(alias)]`, which hide the names of their fields.
    ///
    /// ```
    /// # use tidegate::{connectors::PostgresSink, prelude::*, window::Windowed};
    /// let counts = PostgresSink::<Windowed<String, u64>>::table("counts").columns(["window_start", "key", "value"]);
    /// ```
    pub fn columns(mut self, columns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.columns = Some(columns.into_iter().map(Into::into).collect());
        self
    }

    /// Replaces the row that has the same values in these columns, if there is one. The table needs a unique index on
    /// them.
    ///
    /// ```
    /// # use tidegate::{connectors::PostgresSink, prelude::*, window::Windowed};
    /// // CREATE TABLE counts (window_start timestamptz, window_end timestamptz, key text, value bigint,
    /// //                      PRIMARY KEY (window_start, key))
    /// let counts = PostgresSink::<Windowed<String, u64>>::table("counts").upsert_on(["window_start", "key"]);
    /// ```
    pub fn upsert_on(mut self, columns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.key = columns.into_iter().map(Into::into).collect();
        self
    }

    /// Sets how long a running job waits for a database that is down. After it the job fails, and its restart strategy
    /// decides. The default is one minute. Each lock and statement may take as long, a statement at least 10 s.
    ///
    /// ```
    /// # use tidegate::{connectors::PostgresSink, prelude::*, window::Windowed};
    /// let counts = PostgresSink::<Windowed<String, u64>>::table("counts").outage_timeout(Duration::from_secs(600));
    /// ```
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn commit_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    fn server(&self) -> Result<Server> {
        Server::of_url(&self.url)
    }

    fn target(&self) -> Result<Target> {
        let table = &self.table;
        let columns = match &self.columns {
            Some(columns) => columns.clone(),
            None => columns::columns_of::<T>().ok_or_else(|| {
                Error::user(format_args!(
                    "could not find the columns for table '{table}': {} is not a struct with named fields; map the \
                     records to one, or name the columns with .columns([..])",
                    std::any::type_name::<T>()
                ))
            })?,
        };

        if let Some(missing) = self.key.iter().find(|key| !columns.contains(key)) {
            return Err(Error::user(format_args!(
                "could not upsert on '{missing}': the records have no such field; use some of {}",
                columns.join(", ")
            )));
        }
        Ok(Target { table: table.clone(), columns, key: self.key.clone() })
    }

    /// Fails if the sink would delete the rows of another one.
    fn check_ownership(&self, siblings: &[Sibling]) -> Result {
        let config = self.server()?.config;
        let shares_table = |sink: &&Sibling| {
            let theirs = &sink.server.config;
            sink.target.table == self.table
                && failure::address(theirs) == failure::address(&config)
                && theirs.get_dbname() == config.get_dbname()
        };

        match siblings.iter().find(shares_table) {
            Some(other) if self.input == (Input::Changes { is_owned: true }) => {
                Err(Error::user(format_args!(
                    "could not own the table '{}': the sink '{}' writes to it too; remove {OWNS_TABLE}, or use one sink for both",
                    self.table, other.uid
                )))
            }
            _ => Ok(()),
        }
    }

    /// Lets the markers of jobs with these names count as those of this job, if it has lost its checkpoints.
    #[doc(hidden)]
    pub fn earlier_job_names(mut self, names: &[String]) -> Self {
        self.earlier_job_names = names.to_vec();
        self
    }

    /// Fails if the table shows that a job without checkpoints has had some.
    fn expect_no_commits(&self, context: &LockContext<'_>) -> Result {
        // Lives until the end, because dropping it stops the work.
        let (_open, closed) = bounded(0);
        let mut connection = Connection::new(self.server()?, self.outage_timeout, closed);
        let jobs = self.earlier_job_names.iter().map(String::as_str).chain([context.job()]);
        let sinks = jobs.map(|job| recovery::sink_name(job, &context.uid())).collect();
        let table = &self.table;

        if on_thread(move || lost_checkpoints::has_committed(&mut connection, sinks, table))? {
            return Err(no_checkpoint(context, &format!("rows of the table '{table}'")));
        }
        Ok(())
    }

    fn open_writer<R: Serialize + Send + 'static>(
        &self,
        context: &mut OpenContext<'_>,
        encode: Encode<R>,
    ) -> Result<PostgresWriter<R>> {
        let begun = context.begun().map(codec::decode).transpose()?;
        let (open, closed) = bounded(0);
        let mut connection = Connection::new(self.server()?, self.outage_timeout, closed);
        connection.show_outages(context);

        let mut rows = Rows::<R>::new(self.target()?, begun.unwrap_or_default(), connection);
        rows.encode = encode;
        rows.tap = context.record_tap();
        rows.selected = self.columns.is_some();
        rows.json = columns::json_fields_of::<T>();
        rows.checkpointed = context.checkpointed();

        rows.budget = RowBudget::new(context);
        let limit = rows.budget.as_ref().map(|budget| budget.limit.clone());

        let mut writer = Transactional::new(rows).open(context)?;
        // The budget counts a row only once the thread has it.
        writer.buffer.weigh = Some(encoded_size);
        if let Some(limit) = limit {
            writer = writer.limited_by(limit);
        }
        // The thread must not keep waiting for a database that is down when the job ends.
        Ok(writer.interrupt_with(open))
    }
}

/// Hands the records of one subtask to the thread that writes them into the table.
pub type PostgresWriter<T> = TransactionalWriter<T>;

/// Runs `work` on a separate thread, because the client starts a runtime, which must not happen inside of another one.
fn on_thread<R: Send>(work: impl FnOnce() -> Result<R> + Send) -> Result<R> {
    thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|panic| Err(Error::from_panic(&*panic)))
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Sink<T> for PostgresSink<T> {
    type Writer = PostgresWriter<T>;

    fn check(&self) -> Result {
        let server = self.server()?;
        let target = self.target()?;
        let rules = (self.input != Input::Rows).then(Rules::default);
        on_thread(|| connection::check(&server, &target, rules, self.outage_timeout))
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        if context.misses_checkpoint() {
            self.expect_no_commits(context)?;
        }

        *self.run.lock() = Some(context.run().clone());
        // Jobs may share a table, so nothing is locked.
        let sink = Sibling {
            run: context.run().id,
            uid: context.uid(),
            server: self.server()?,
            target: self.target()?,
            input: self.input,
        };
        Ok(Some(Box::new(sink.enter())))
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        let run = self.run.lock().clone();
        let siblings =
            run.as_ref().map(|run| siblings_of(run.id, &context.uid())).unwrap_or_default();

        let own = self.target()?;
        let mut others: Vec<_> = siblings.iter().map(|sink| sink.target.table.clone()).collect();
        self.check_ownership(&siblings)?;
        if context.parallelism() > 1 {
            others.push(self.table.clone());
        }
        let begun =
            Begun { attempt: Attempt::new(context, run.as_ref()), others, ..Begun::default() };

        // Lives until the end, because dropping it stops the wait for a database that is down.
        let (_open, closed) = bounded(0);
        let rows = |server: Server, target: Target| {
            let connection = Connection::new(server, self.outage_timeout, closed.clone());
            Rows::<T>::new(target, begun.clone(), connection)
        };

        let mut restored = rows(self.server()?, own);
        let epochs = decode(&committables.unwrap_or_default())?;
        let is_presumed_newest = context.presumed_newest().is_some();
        let lost = later_checkpoint(context, &format!("rows of the table '{}'", self.table));
        let blocked = on_thread(|| {
            restored.create_markers()?;
            if is_presumed_newest
                && lost_checkpoints::has_later_commit(&mut restored.connection, &epochs)?
            {
                return Err(lost);
            }
            lost_checkpoints::add_table(
                &mut restored.connection,
                &mut restored.begun.attempt,
                &self.table,
            )?;
            restored.find_rules(self.input)?;
            restored.look_for_rows()?;
            restored.commit_restored(epochs)
        })?;
        let begun = codec::encode(&restored.begun);

        // The missing rows may be in the checkpoint of another sink, so commit the epochs of all sinks together.
        if let Some(blocked) = blocked {
            let mut all = vec![(restored, blocked.epochs)];
            for sibling in &siblings {
                let mut theirs = rows(sibling.server.clone(), sibling.target.clone());
                theirs.begun.others.push(self.table.clone());
                on_thread(|| theirs.find_rules(sibling.input))?;
                all.push((theirs, decode(&context.committables_of(&sibling.uid)?)?));
            }
            on_thread(move || commit_restored(all))?;
        }
        begun
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<PostgresWriter<T>> {
        self.open_writer(context, encode_row)
    }

    fn state_parameters(&self) -> StateParameters {
        // Waiting rows name their own table and columns. The host is left out, as a database may get another address.
        let database = self.server().ok().and_then(|server| {
            server.config.get_dbname().or(server.config.get_user()).map(str::to_owned)
        });

        let parameters = StateParameters::of_kind("PostgreSQL");
        match database {
            Some(database) => parameters.fixed("database", database),
            None => parameters,
        }
    }
}
