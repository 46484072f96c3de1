//! Follows tables of PostgreSQL: their present rows, and each change in the log.
//!
//! Subtask 0 decodes and emits. Three threads do all that waits: `feed` receives the log, `chunks` reads the present rows, and
//! `watch` looks after the slot and the definitions of the tables.

mod catalog;
mod chunks;
mod damage;
mod database;
mod definition;
mod feed;
mod follower;
mod key_order;
mod link;
mod login;
mod look;
mod position;
mod publication;
mod reader;
mod readings;
mod receivers;
mod relation;
mod repair;
mod replica_identity;
mod server;
mod slot;
mod snapshot;
mod start;
mod table;
mod watch;

pub use reader::PostgresReader;

use super::shape::{self, Decode, RowType};
use crate::kit::advice::SLOT;
use crate::kit::dead_letters::OnError;
use catalog::Catalog;
use crossbeam_channel::bounded;
use database::Database;
use position::Position;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::source::Source;

const MAX_SLOT_BYTES: usize = 63;

/// Emits the rows of a table as [`Change`]s, and then each insertion, update and deletion.
///
/// `K` has the columns of the primary key: a struct, a tuple, or the only value. `T` has the columns that the job needs.
pub struct PostgresSource<K = (), T = ()>(PhantomData<(K, T)>);

impl<K: DeserializeOwned + 'static, T: DeserializeOwned + 'static> PostgresSource<K, T> {
    /// Creates a source for a table such as `orders` or `shop.orders`.
    pub fn table(name: impl Into<String>) -> PostgresTables<Change<K, T>> {
        PostgresSource::tables().table(name, |change| change)
    }
}

impl PostgresSource {
    /// Creates a source for several tables, which share a slot. Their changes keep the order of the commits.
    pub fn tables<R>() -> PostgresTables<R> {
        let settings = Settings { timeout: Duration::from_secs(120), ..Settings::default() };
        PostgresTables { settings, decoders: Vec::new(), on_error: OnError::Fail }
    }
}

/// The tables and the options of a [`PostgresSource`] with records of type `R`.
pub struct PostgresTables<R> {
    settings: Settings,
    /// In the order of the tables.
    decoders: Vec<Decode<R>>,
    on_error: OnError,
}

#[derive(Clone, Default)]
struct Settings {
    url: String,
    slot: String,
    publication: Option<String>,
    tables: Vec<(String, RowType)>,
    timeout: Duration,
    may_restart_snapshot: bool,
    keeps_partitions: bool,
    /// The numbers of the user's requests to read a table again, or all.
    requests: Vec<(Option<String>, u64)>,
    is_in_all_regions: bool,
}

impl Settings {
    fn publication(&self) -> &str {
        self.publication.as_ref().unwrap_or(&self.slot)
    }

    fn number_of(&self, table: &str) -> Option<usize> {
        self.tables.iter().position(|(name, _)| name == table)
    }

    /// Returns the number of the latest request to read a table again; 0 if there is none.
    fn request_for(&self, table: &str) -> u64 {
        let requests =
            self.requests.iter().filter(|(name, _)| name.as_ref().is_none_or(|name| name == table));
        requests.map(|(_, number)| *number).max().unwrap_or(0)
    }

    /// Completes the sentence "could not ..".
    fn action(&self) -> String {
        let names = Vec::from_iter(self.tables.iter().map(|(name, _)| name.as_str()));
        format!("follow '{}' with slot '{}'", names.join("', '"), self.slot)
    }

    fn refuse(&self, reason: impl std::fmt::Display) -> Error {
        Error::user(format_args!("could not {}: {reason}", self.action()))
    }

    fn check(&self) -> Result {
        if self.tables.is_empty() {
            return Err(Error::user("the source has no tables; add one with .table(..)"));
        }

        let mut requested = self.requests.iter().filter_map(|(name, _)| name.as_ref());
        if let Some(name) = requested.find(|name| self.number_of(name).is_none()) {
            return Err(self.refuse(format_args!(
                "'{name}' is not among its tables; correct .read_again(..)"
            )));
        }

        // Statements contain this name without quotes.
        let is_plain =
            self.slot.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
        if !is_plain || !(1..=MAX_SLOT_BYTES).contains(&self.slot.len()) {
            return Err(self.refuse(format!(
                "set {SLOT} to a name of 1 to 63 lowercase letters, digits and underscores"
            )));
        }
        Ok(())
    }
}

impl<R: 'static> PostgresTables<R> {
    /// Adds a table. `wrap` turns its changes into records, and is usually the variant of an enum.
    pub fn table<K, T>(
        mut self,
        name: impl Into<String>,
        wrap: impl Fn(Change<K, T>) -> R + Send + Sync + 'static,
    ) -> Self
    where
        K: DeserializeOwned,
        T: DeserializeOwned,
    {
        self.settings.tables.push((name.into(), RowType::of::<K, T>()));
        self.decoders.push(shape::decoder(wrap));
        self
    }

    /// Sets the URL, such as `postgres://user:password@host/database`. It must lead to the primary server, and not to a pooler.
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.settings.url = url.into();
        self
    }

    /// Names the replication slot, which keeps the log for this job alone. The source creates it, and never drops it.
    pub fn slot(mut self, name: impl Into<String>) -> Self {
        self.settings.slot = name.into();
        self
    }

    /// Names the publication with the tables. By default, it has the name of the slot.
    pub fn publication(mut self, name: impl Into<String>) -> Self {
        self.settings.publication = Some(name.into());
        self
    }

    /// Sets how long the job waits for a database that is down. The default is 2 minutes.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn database_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Reads the tables again if the log has a gap, instead of failing. Rows that were deleted in the gap stay in the job.
    pub fn restart_snapshot(mut self) -> Self {
        self.settings.may_restart_snapshot = true;
        self
    }

    /// Reads a table again, and deletes the rows that it lacks from the job's copies. That happens once, when the job resumes with
    /// a higher `request` than before, so the call can stay in the program.
    pub fn read_again(mut self, table: impl Into<String>, request: u64) -> Self {
        self.settings.requests.push((Some(table.into()), request));
        self
    }

    /// Does the same as [`Self::read_again`] for all tables. That also gets the job past a lost slot.
    pub fn read_all_again(mut self, request: u64) -> Self {
        self.settings.requests.push((None, request));
        self
    }

    /// Keeps the rows of partitions that are dropped, detached or truncated, as an archive does.
    pub fn keep_dropped_partitions(mut self) -> Self {
        self.settings.keeps_partitions = true;
        self
    }

    /// Lets the job move to regions that reach the same database. The slot then keeps the log 2 minutes longer, for their older
    /// copies of checkpoints.
    pub fn in_all_regions(mut self) -> Self {
        self.settings.is_in_all_regions = true;
        self
    }

    /// Sets the policy for rows that don't fit their type, and for a `TRUNCATE` that the job doesn't follow. By default, the
    /// first one fails the job. With `OnError::Skip`, it follows none.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }
}

impl<R: 'static> Source for PostgresTables<R> {
    type Item = R;
    type Reader = PostgresReader<R>;

    fn check(&self) -> Result {
        let (_open, closed) = bounded(0);
        let mut database = Database::new(&self.settings, closed)?;

        // The client must not be dropped in the caller's runtime.
        super::on_thread(move || {
            database.run_once(Catalog::load).map_err(|failure| database.explain(failure))
        })?;
        self.on_error.check()
    }

    fn state_parameters(&self) -> StateParameters {
        // The URL may change: the position has the identifier of the server.
        StateParameters::of_kind("PostgreSQL log")
            .fixed("slot", &self.settings.slot)
            .fixed("publication", self.settings.publication())
    }

    fn check_splits(&self, splits: &[Vec<u8>], may_drop: bool) -> Result {
        for split in splits {
            if let Some(removed) = Position::decode(split)?
                .tables
                .iter()
                .find(|table| !may_drop && self.settings.number_of(&table.name).is_none())
            {
                return Err(Error::user(format_args!(
                    "the source no longer follows the table '{}'; add it again, or leave it behind with --allow-non-restored-state",
                    removed.name
                )));
            }
        }
        Ok(())
    }

    fn follows_tables(&self) -> bool {
        true
    }

    fn allows_trial(&self) -> bool {
        false
    }

    fn is_region_bound(&self) -> bool {
        !self.settings.is_in_all_regions
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Reader> {
        PostgresReader::open(self, context)
    }

    fn replayable(&self) -> bool {
        true
    }

    fn bounded(&self) -> bool {
        false
    }
}
