//! The tasks of a connector for its tables.

use super::declared::{TableOption, declare_options};
use super::lookup::{Loaded, LookupTable, RowFinder};
use super::source::Reading;
use super::{Accepts, Rows, Table};
use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::zones::LocalZone;
use std::any::Any;
use std::sync::Arc;
use tidegate::connectors::Tls;
use tidegate::prelude::{Duration, OnError};
use tidegate::stream::SinkHandle;

declare_options! { COMMON_OPTIONS:
    /// One of the connectors below.
    CONNECTOR = "connector": Text;
    /// A quiet partition of this table no longer holds windows back after this time.
    IDLE_TIMEOUT = "scan.watermark.idle-timeout": Time;
    /// Once a partition has been empty for this time, its watermark [follows the clock](../jobs/quiet-topics.md) at that distance.
    FOLLOW_CLOCK = "scan.watermark.follow-clock": Time;
}

declare_options! { OUTAGE_OPTIONS:
    /// The time for which the job [waits for a system that is down](../connectors/README.md#outages-and-certificates).
    OUTAGE_TIMEOUT = "outage-timeout": Time;
}

declare_options! { MIRROR_OPTIONS:
    /// Promises that the table has only rows of this `INSERT`, which may then delete all that its `postgres-cdc` table lacks.
    OWNS_TABLE = "sink.owns-table": Flag or "false";
}

declare_options! { TLS_OPTIONS:
    /// A PEM file with the private authority of the server.
    AUTHORITY = "ssl.ca.location": Text;
    /// A PEM file with the certificate of the client.
    CERTIFICATE = "ssl.certificate.location": Text;
    /// A PEM file with the key of that certificate. By default, it is the same file.
    CERTIFICATE_KEY = "ssl.key.location": Text;
}

/// Creates the connector of a table.
type Open = dyn Fn(Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> + Sync;

/// A connector in the list.
#[derive(Clone, Copy)]
pub struct Listed {
    pub name: &'static str,
    pub options: &'static [&'static [TableOption]],
    pub open: &'static Open,
}

impl Listed {
    pub fn options(&self) -> impl Iterator<Item = &'static TableOption> {
        self.options.iter().copied().flatten()
    }
}

/// A `CREATE TABLE`, as its connector sees it.
pub struct Declaration<'a> {
    pub listed: &'a Listed,
    /// The last part of the table's name.
    pub name: &'a str,
    /// It has its columns and its key, but no connector yet.
    pub table: &'a Table,
    pub partitions: &'a [String],
    /// `true` for `CREATE TABLE .. AS`.
    pub is_from_query: bool,
    /// The declared length of each column.
    pub lengths: &'a [Option<u64>],
    pub zone: LocalZone,
    /// An option with a default is always there.
    pub options: &'a Options,
    pub warnings: &'a mut Vec<String>,
}

impl Declaration<'_> {
    pub fn owns_table(&self) -> PlanResult<bool> {
        let option = self.options.required(OWNS_TABLE)?;
        if option.flag()? && self.table.key.is_empty() {
            refuse!(at: option.position, "a table without a PRIMARY KEY only gets new rows; add one, or remove '{OWNS_TABLE}'");
        }
        option.flag()
    }

    pub fn outage_timeout(&self) -> PlanResult<Option<Duration>> {
        self.options.read(OUTAGE_TIMEOUT, Setting::duration)
    }

    /// Returns the settings of TLS, if any option names a file.
    pub fn tls(&self) -> PlanResult<Option<Tls>> {
        let mut tls = self.options.text(AUTHORITY).map(|path| Tls::new().authority(path));
        if let Some(key) = self.options.text(CERTIFICATE_KEY).or(self.options.text(CERTIFICATE)) {
            tls = Some(
                tls.unwrap_or_default()
                    .certificate(&self.options.required(CERTIFICATE)?.value, key),
            );
        }
        Ok(tls)
    }

    /// Refuses the options that belong neither to the connector nor to its formats.
    pub fn check_options(&self, of_formats: &[String]) -> PlanResult {
        let declared = COMMON_OPTIONS.iter().chain(self.listed.options());
        let mut names: Vec<_> = declared.map(|option| option.name).collect();
        names.extend(of_formats.iter().map(String::as_str));
        self.options.allow_only(&[&names])
    }
}

/// The statements in which a table may stand. By default, there are none.
#[derive(Clone, Copy, Default)]
pub struct Abilities {
    pub reads: Option<Reads>,
    pub is_endless: bool,
    /// Its records have a topic, a partition, an offset and a time.
    pub has_message_metadata: bool,
    /// They are Debezium's, too.
    pub has_envelopes: bool,
    /// One subtask reads it.
    pub is_serial: bool,
    /// It deletes the rows that a checkpoint has read.
    pub consumes: bool,
    /// It is written exactly once, and a job from scratch would add the same rows again.
    pub commits: bool,
    pub allows_lookups: bool,
    /// Its sink takes [batches](crate::row::RowChange::batch).
    pub takes_batches: bool,
    pub accepts: Option<Accepts>,
}

/// The rows that a table's source emits.
#[derive(Clone, Copy, PartialEq)]
pub enum Reads {
    NewRows,
    /// Upserts, and deletions that have only the key.
    Changes,
    /// Changes with their whole old rows.
    Versions,
}

/// The rows that a job is about to write.
pub struct Writing<'a> {
    pub table: &'a Table,
    /// The uid that the sink will get.
    pub uid: &'a str,
    pub rows: Rows,
    /// The number of values before the columns in each row.
    pub skipped: usize,
    /// The query updates or deletes its rows.
    pub has_changes: bool,
    /// Files get a folder for each partition.
    pub has_folders: bool,
    /// The names that the job may have had with its statements in another order.
    pub job_names: &'a [String],
    /// The age at which a file is finished, unless its table sets one.
    pub roll_interval: Option<Duration>,
    pub on_error: OnError,
}

impl Writing<'_> {
    pub fn start(self) -> PlanResult<SinkHandle> {
        self.table.connector.write(self)
    }
}

/// The place of a table's rows. A plan calls only the methods that its [`Abilities`] promise.
pub trait TableConnector: Any + Send + Sync {
    fn abilities(&self, table: &Table) -> Abilities;

    /// Refuses the options that only a table for writing may have.
    fn check_readable(&self) -> PlanResult {
        Ok(())
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        Err(reading.table.unreadable())
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        Err(writing.table.unwritable())
    }

    /// Prepares the lookups of a join. By default, each process reads all rows once.
    fn finder(&self, lookup: LookupTable) -> PlanResult<RowFinder> {
        Ok(Arc::new(Loaded::new(lookup)))
    }
}

/// A stream of a program in Rust, which the job adds itself.
pub struct OfProgram {
    pub is_bounded: bool,
}

impl TableConnector for OfProgram {
    fn abilities(&self, _: &Table) -> Abilities {
        Abilities {
            reads: Some(Reads::NewRows),
            is_endless: !self.is_bounded,
            ..Abilities::default()
        }
    }
}
