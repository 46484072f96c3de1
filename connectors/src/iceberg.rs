//! Sinks that append and upsert into tables of Apache Iceberg, through a REST catalog.
//!
//! The library `iceberg` writes data files and manifests. The requests to the catalog are ours: the library repeats a commit
//! without looking at what has changed, never renews a token, and can't merge manifests.

mod catalog;
mod changes;
mod commit;
mod data_files;
mod deletes;
mod keys;
mod layout;
mod marker;
mod scan;
mod schema;
mod snapshot;
mod table;

use crate::files::parquet::rows::ArrowRows;
use crate::format::columns::schema::columns_of;
use crate::kit::Tls;
use crate::kit::bundle::{BundleWriter, COMMIT_TIMEOUT, Committable, Committer, Limits};
use crate::kit::dead_letters::OnError;
use arrow_schema::{DataType, Field, Fields};
use catalog::{Access, Catalog, Login};
use changes::ChangeLayout;
use commit::TableTarget;
use layout::Layout;
use schema::Wanted;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Descriptions;
use tidegate_engine::sink::{RecoveryContext, Sink};

pub(crate) const METRICS: Descriptions = &[
    ("iceberg.conflicts", "Commits that were repeated because another writer came first."),
    ("iceberg.manifests", "Manifests of the last snapshot that the subtask has committed."),
    ("iceberg.scan.seconds", "Time that the last commit of upserts took to find the old rows."),
];

const APPEND_INTERVAL: Duration = Duration::from_secs(60);
const UPSERT_INTERVAL: Duration = Duration::from_secs(300);

/// Appends records to a table exactly once. Each field of the records is a column.
///
/// Rows wait in checkpoints until a snapshot is due. The sink creates a missing table, and adds a column for each new
/// `Option` field. It never drops or renames one.
#[derive(Clone)]
pub struct IcebergSink {
    /// `None` if the type of the records tells them.
    columns: Option<Fields>,
    access: Access,
    partitioning: Vec<String>,
    key: Vec<String>,
    roll_every: Option<Duration>,
    roll_bytes: u64,
    outage_timeout: Duration,
    allow_reemit: bool,
    on_error: OnError,
}

impl IcebergSink {
    /// Creates a sink for a table such as `lake.events`. The URL of the catalog ends before `/v1`.
    pub fn rest(url: impl Into<String>, table: impl Into<String>) -> Self {
        IcebergSink {
            access: Access { url: url.into(), table: table.into(), ..Access::default() },
            columns: None,
            partitioning: Vec::new(),
            key: Vec::new(),
            roll_every: None,
            roll_bytes: Limits::default().bytes,
            outage_timeout: COMMIT_TIMEOUT,
            allow_reemit: false,
            on_error: OnError::Fail,
        }
    }

    /// Chooses a warehouse, in catalogs that have several.
    pub fn warehouse(mut self, name: impl Into<String>) -> Self {
        self.access.warehouse = Some(name.into());
        self
    }

    /// Sets the authorities to trust and the client's certificate, for the catalog and the issuer of its tokens.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.access.tls = tls;
        self
    }

    /// Logs in as a client of OAuth 2, and again whenever the token has expired.
    pub fn credential(mut self, id: impl Into<String>, secret: impl Into<String>) -> Self {
        self.access.login = Login::Client { id: id.into(), secret: secret.into() };
        self
    }

    /// Sets the scope for [`IcebergSink::credential`]. The default is `catalog`.
    pub fn scope(mut self, scope: impl Into<String>) -> Self {
        self.access.scope = Some(scope.into());
        self
    }

    /// Sets the URL that issues tokens for [`IcebergSink::credential`]. By default, the catalog does.
    pub fn token_url(mut self, url: impl Into<String>) -> Self {
        self.access.token_url = Some(url.into());
        self
    }

    /// Sends a fixed bearer token.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.access.login = Login::Token(token.into());
        self
    }

    /// Signs requests for one of Amazon's services, such as `glue`, with the same credentials as for S3.
    pub fn sign_for(mut self, service: impl Into<String>, region: impl Into<String>) -> Self {
        self.access.login = Login::Amazon { service: service.into(), region: region.into() };
        self
    }

    /// Sets the partitions of a new table: `column`, `year(column)`, `month(..)`, `day(..)`, `hour(..)`, `bucket(16, column)` or
    /// `truncate(4, column)`. An existing table must have the same ones. Without this call, the table's own are used.
    pub fn partition_by(mut self, fields: impl IntoIterator<Item: Into<String>>) -> Self {
        self.partitioning = fields.into_iter().map(Into::into).collect();
        self
    }

    /// Commits a snapshot at each multiple of this time on the clock. The default is 1 minute, and 5 for upserts.
    pub fn roll_every(mut self, every: Duration) -> Self {
        self.roll_every = Some(every);
        self
    }

    /// Commits earlier once a file would have about this size. The default is 128 MiB.
    pub fn roll_bytes(mut self, bytes: u64) -> Self {
        self.roll_bytes = bytes.max(1);
        self
    }

    /// Sets how long the job waits for a catalog or a bucket that fails. The default is 2 minutes.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn commit_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Lets the job resume from a savepoint that is older than its rows in the table. Later rows are then written twice.
    pub fn allow_reemit(mut self, allow: bool) -> Self {
        self.allow_reemit = allow;
        self
    }

    /// Sets the policy for records that don't fit the table. By default, the first one fails the job.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }

    /// Names the columns that identify a row, for [`IcebergSink::changes`].
    pub fn upsert_on(mut self, columns: impl IntoIterator<Item: Into<String>>) -> Self {
        self.key = columns.into_iter().map(Into::into).collect();
        self
    }

    /// Takes [`Change`]s, of which each replaces or deletes the row with its key. All changes of a key must reach the same subtask.
    ///
    /// A deletion finds its row by `before`, or else by the key: a struct with the columns of `upsert_on`, a tuple of them, or one value.
    /// Without old rows, a change whose key differs from these columns of its row fails the job.
    pub fn changes(self) -> IcebergChangeSink {
        IcebergChangeSink(self)
    }

    /// Names the columns of records whose type doesn't tell them, for SQL. Their deletions must have old rows.
    #[doc(hidden)]
    pub fn with_columns(mut self, columns: Fields) -> Self {
        self.columns = Some(columns);
        self
    }

    /// Returns the columns of the records that the sink takes: those of rows, or those of changes.
    fn record_columns<R: Serialize + DeserializeOwned>(&self) -> Result<Fields> {
        let Some(columns) = &self.columns else { return columns_of::<R>() };
        if self.key.is_empty() {
            return Ok(columns.clone());
        }

        // The old row of a deletion may have nothing but its key.
        let optional = columns.iter().map(|column| Field::clone(column).with_nullable(true));
        let parts = [
            ("key", DataType::Null),
            ("before", DataType::Struct(optional.collect())),
            ("after", DataType::Struct(columns.clone())),
        ];
        Ok(parts.into_iter().map(|(name, part)| Field::new(name, part, true)).collect())
    }

    fn wanted<T: Serialize + DeserializeOwned>(&self) -> Result<Wanted<'_>> {
        let columns = self.columns.clone().map_or_else(columns_of::<T>, Ok)?;
        Ok(Wanted {
            columns,
            partitioning: &self.partitioning,
            key: &self.key,
            is_primary_key: self.columns.is_some(),
        })
    }

    fn check_table(&self, wanted: &Wanted<'_>, takes_changes: bool) -> Result {
        if self.key.is_empty() == takes_changes {
            return Err(Error::user(format_args!(
                "could not upsert into the table {}: call both .upsert_on([..]) and .changes()",
                self.access.table
            )));
        }

        wanted.check(&mut Catalog::new(&self.access)?)?;
        self.on_error.check()
    }

    fn prepare_table(
        &self,
        wanted: &Wanted<'_>,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        let restored = Committable::decode_all(&committables.unwrap_or_default())?;
        let is_checkpointed = context.checkpoints().is_some();
        // Only the first checkpoint keeps new changes from overtaking those that another subtask has inherited.
        if !self.key.is_empty() && !is_checkpointed && !restored.is_empty() {
            return Err(Error::user(
                "upserts resume only in a job with checkpoints; add --checkpoint-dir",
            ));
        }

        let mut catalog = Catalog::new(&self.access)?;
        let table = match restored.first() {
            Some(committable) => catalog.load_same(committable.run.table)?,
            None => wanted.find_or_create(&mut catalog)?,
        };

        let may_reemit = self.allow_reemit || context.is_failover();
        let run = marker::next_run(&table, &restored, may_reemit, is_checkpointed)?;
        let table = wanted.add_columns(table, &mut catalog)?;
        codec::encode(&(run, Layout::describe(&table.metadata)?))
    }

    fn open_writer<R: Serialize + DeserializeOwned + 'static>(
        &self,
        wanted: &Wanted<'_>,
        context: &OpenContext<'_>,
    ) -> Result<BundleWriter<ArrowRows<R, ()>>> {
        let (run, description): (_, String) = codec::decode(context.begun().unwrap_or_default())?;
        let layout = Layout::parse(description.into())?;
        let every = self.roll_every.unwrap_or(if self.key.is_empty() {
            APPEND_INTERVAL
        } else {
            UPSERT_INTERVAL
        });

        let target = TableTarget::new(
            Catalog::new(&self.access)?,
            run,
            layout.columns_for(&wanted.columns),
            self.key.clone(),
            every,
            context,
        );
        let committer = Committer::start(target, &self.access.url, self.outage_timeout, context)?;

        let mut rows = ArrowRows::new(
            self.record_columns::<R>()?,
            (),
            &self.on_error,
            format!("table {}", self.access.table),
            context,
        )?;
        rows.table = Some(if self.key.is_empty() {
            Box::new(layout)
        } else {
            let has_old_rows = context.has_old_rows() || self.columns.is_some();
            Box::new(ChangeLayout::new(layout, &self.key, has_old_rows)?)
        });
        BundleWriter::new(
            rows,
            run,
            Limits { every, bytes: self.roll_bytes, ..Limits::default() },
            committer,
            context,
        )
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Sink<T> for IcebergSink {
    type Writer = BundleWriter<ArrowRows<T, ()>>;

    fn check(&self) -> Result {
        self.check_table(&self.wanted::<T>()?, false)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.prepare_table(&self.wanted::<T>()?, context, committables)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        self.open_writer(&self.wanted::<T>()?, context)
    }

    fn state_parameters(&self) -> StateParameters {
        // The catalog may move: the recovery recognizes the table by its UUID.
        StateParameters::of_kind("Iceberg table").fixed("table", &self.access.table)
    }
}

/// Keeps a table of Iceberg equal to a stream of changes; see [`IcebergSink::changes`].
pub struct IcebergChangeSink(IcebergSink);

impl<K, T> Sink<Change<K, T>> for IcebergChangeSink
where
    K: Serialize + DeserializeOwned + 'static,
    T: Serialize + DeserializeOwned + 'static,
{
    type Writer = BundleWriter<ArrowRows<Change<K, T>, ()>>;

    fn check(&self) -> Result {
        self.0.check_table(&self.0.wanted::<T>()?, true)?;
        self.0.record_columns::<Change<K, T>>().map(drop)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.0.prepare_table(&self.0.wanted::<T>()?, context, committables)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        self.0.open_writer(&self.0.wanted::<T>()?, context)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("Iceberg table with upserts")
            .fixed("table", &self.0.access.table)
            .fixed("key", self.0.key.join(", "))
    }
}
