//! A sink that appends to tables of Apache Iceberg, through a REST catalog.
//!
//! The library `iceberg` writes data files and manifests. The requests to the catalog are ours: the library repeats a commit
//! without looking at what has changed, never renews a token, and can't merge manifests.

mod catalog;
mod commit;
mod data_files;
mod layout;
mod marker;
mod schema;
mod snapshot;
mod table;

use crate::bundle::{BundleWriter, COMMIT_TIMEOUT, Committable, Committer, Limits};
use crate::columns::rows::ArrowRows;
use crate::columns::schema::columns_of;
use crate::dead_letters::OnError;
use catalog::{Access, Catalog, Login};
use commit::Appender;
use layout::Layout;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::Result;
use tidegate_engine::sink::{RecoveryContext, Sink};

/// Appends records to a table exactly once. Each field of the records is a column.
///
/// Rows wait in checkpoints until a snapshot is due. The sink creates a missing table, and adds a column for each new
/// `Option` field. It never drops or renames one.
pub struct IcebergSink {
    access: Access,
    partitioning: Vec<String>,
    limits: Limits,
    commit_timeout: Duration,
    allow_reemit: bool,
    on_error: OnError,
}

impl IcebergSink {
    /// Creates a sink for a table such as `lake.events`. The URL of the catalog ends before `/v1`.
    pub fn rest(url: impl Into<String>, table: impl Into<String>) -> Self {
        IcebergSink {
            access: Access { url: url.into(), table: table.into(), ..Access::default() },
            partitioning: Vec::new(),
            limits: Limits { every: Duration::from_secs(60), ..Limits::default() },
            commit_timeout: COMMIT_TIMEOUT,
            allow_reemit: false,
            on_error: OnError::Fail,
        }
    }

    /// Chooses a warehouse, in catalogs that have several.
    pub fn warehouse(mut self, name: impl Into<String>) -> Self {
        self.access.warehouse = Some(name.into());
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

    /// Commits a snapshot at each multiple of this time on the clock. The default is 1 minute.
    pub fn roll_every(mut self, every: Duration) -> Self {
        self.limits.every = every;
        self
    }

    /// Commits earlier once a file would have about this size. The default is 128 MiB.
    pub fn roll_bytes(mut self, bytes: u64) -> Self {
        self.limits.bytes = bytes.max(1);
        self
    }

    /// Sets how long the job waits for a catalog or a bucket that fails. The default is 2 minutes.
    pub fn commit_timeout(mut self, timeout: Duration) -> Self {
        self.commit_timeout = timeout;
        self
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
}

impl<T: Serialize + DeserializeOwned + 'static> Sink<T> for IcebergSink {
    type Writer = BundleWriter<ArrowRows<T, ()>>;

    fn check(&self) -> Result {
        let wanted =
            schema::Wanted { columns: columns_of::<T>()?, partitioning: &self.partitioning };
        wanted.check(&mut Catalog::new(&self.access)?)?;
        self.on_error.check()
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        let restored = Committable::decode_all(&committables.unwrap_or_default())?;
        let wanted =
            schema::Wanted { columns: columns_of::<T>()?, partitioning: &self.partitioning };
        let mut catalog = Catalog::new(&self.access)?;
        let table = match restored.first() {
            Some(committable) => catalog.load_same(committable.run.table)?,
            None => wanted.find_or_create(&mut catalog)?,
        };

        let may_reemit = self.allow_reemit || context.is_failover();
        let run = marker::next_run(&table, &restored, may_reemit, context.checkpoints().is_some())?;
        let table = wanted.add_columns(table, &mut catalog)?;
        codec::encode(&(run, Layout::describe(&table.metadata)?))
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        let (run, description): (_, String) = codec::decode(context.begun().unwrap_or_default())?;
        let layout = Layout::parse(description.into())?;

        let appender = Appender::new(
            Catalog::new(&self.access)?,
            run,
            layout.columns_for(&columns_of::<T>()?),
            self.limits.every,
            context,
        );
        let committer = Committer::start(appender, &self.access.url, self.commit_timeout, context)?;
        let mut rows =
            ArrowRows::new((), &self.on_error, format!("table {}", self.access.table), context)?;
        rows.table = Some(Box::new(layout));
        BundleWriter::new(rows, run, self.limits, committer, context)
    }

    fn state_parameters(&self) -> StateParameters {
        // The catalog may move: the recovery recognizes the table by its UUID.
        StateParameters::of_kind("Iceberg table").fixed("table", &self.access.table)
    }
}
