//! Sinks that append and upsert into tables of Apache Iceberg, through a REST catalog.
//!
//! The library `iceberg` writes data files and manifests. The requests to the catalog are ours: the library repeats a commit
//! without looking at what has changed, never renews a token, and can't merge manifests.

mod attempt;
mod avro_header;
mod catalog;
mod changes;
mod commit;
mod compaction;
mod data_files;
mod deletes;
mod dialect;
mod expiry;
mod history;
mod inventory;
mod keys;
mod layout;
mod lists;
mod marker;
mod new_columns;
mod partitioning;
mod projection;
mod proposal;
mod readings;
mod rollback;
mod scan;
mod schema;
mod snapshot;
mod store;
mod summary;
mod table;
mod upserts;
mod uuids;

use crate::files::parquet::rows::ArrowRows;
use crate::kit::Tls;
use crate::kit::bundle::{BundleWriter, COMMIT_TIMEOUT, Limits};
use crate::kit::dead_letters::OnError;
use arrow_schema::Fields;
use attempt::Begun;
use catalog::{Access, Login};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::copies::Mirror;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::Descriptions;
use tidegate_engine::sink::{RecoveryContext, Sink};

pub(crate) const METRICS: Descriptions = &[
    ("iceberg.compacted.bytes", "Bytes of the files that compactions have written."),
    ("iceberg.conflicts", "Commits that were repeated because another writer came first."),
    ("iceberg.expired.snapshots", "Snapshots that the subtask has removed."),
    ("iceberg.manifests", "Manifests of the last snapshot that the subtask has committed."),
    ("iceberg.scan.seconds", "Time that the last commit of upserts took to find the old rows."),
];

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
    location: Option<String>,
    properties: BTreeMap<String, String>,
    /// `None` if the table decides.
    expires: Option<bool>,
    is_declared_owner: bool,
    /// `true` if the statement that fills the table also creates it.
    expects_new_table: bool,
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
            location: None,
            properties: BTreeMap::new(),
            expires: None,
            is_declared_owner: false,
            expects_new_table: false,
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

    /// Sets a property of Iceberg's own client: `prefix`, `header.NAME`, `client.region`, or one of those for
    /// S3 that `docs/connectors/iceberg.md` lists. The catalog may override it.
    pub fn catalog_property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.access.properties.insert(name.into(), value.into());
        self
    }

    /// Sets the partitions of a new table: `column`, `year(column)`, `month(..)`, `day(..)`, `hour(..)`, `bucket(16, column)` or
    /// `truncate(4, column)`. An existing table must have the same ones. Without this call, the table's own are used.
    pub fn partition_by(mut self, fields: impl IntoIterator<Item: Into<String>>) -> Self {
        self.partitioning = fields.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the folder of a new table, such as `s3://lake/events`. By default, the catalog chooses it.
    pub fn location(mut self, url: impl Into<String>) -> Self {
        self.location = Some(url.into());
        self
    }

    /// Sets a property of the table whenever the job starts. `format-version` applies only to a new table.
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.insert(name.into(), value.into());
        self
    }

    /// Removes old snapshots and their files, by the table's properties `history.expire.*`. By default, the sink does that only
    /// in a table that it has created.
    pub fn expire_snapshots(mut self, expire: bool) -> Self {
        self.expires = Some(expire);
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

    /// Makes a job from scratch warn if the table has rows, for `CREATE TABLE .. AS`.
    #[doc(hidden)]
    pub fn expects_new_table(mut self, expects: bool) -> Self {
        self.expects_new_table = expects;
        self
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

impl IcebergChangeSink {
    /// Promises that the table has only rows of this sink. Behind a `PostgresSource`, it then deletes all rows that the source lacks:
    /// after a `TRUNCATE`, when a table is read again, and when the job starts from scratch.
    pub fn owns_table(mut self) -> Self {
        self.0.is_declared_owner = true;
        self
    }
}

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

    fn mirror(&self, begun: &[u8]) -> Option<Mirror> {
        Some(codec::decode::<Begun>(begun).unwrap_or_default().mirror)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("Iceberg table with upserts")
            .fixed("table", &self.0.access.table)
            .fixed("key", self.0.key.join(", "))
    }
}
