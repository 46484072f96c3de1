//! Tables of PostgreSQL: `jdbc` writes them, reads them once or looks rows up, and `postgres-cdc` follows their changes.

mod lookup;
mod scan;

use super::connector::{
    Abilities, Declaration, Listed, MIRROR_OPTIONS, OUTAGE_OPTIONS, Reads, TableConnector, Writing,
};
use super::declared::declare_options;
use super::lookup::{LOOKUP_OPTIONS, LookupTable, RowFinder, settings_of};
use super::source::{Matching, Reading};
use super::{Accepts, Rows, Table, sink};
use crate::options::Options;
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{KeyRow, Layout, Notation, Rules, TableRow};
use arrow::datatypes::{DataType, Fields};
use lookup::InDatabase;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use scan::Scan;
use std::borrow::Cow;
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::kit::lookup::LookupClient;
use tidegate_connectors::postgres::{Queries, Selection};

declare_options! { OPTIONS:
    /// The database, as `jdbc:postgresql://host:5432/database`.
    URL = "url": Text;
    /// The table, with its schema if that is needed.
    TABLE = "table-name": Text;
    /// The user.
    USERNAME = "username": Text;
    /// The user's password.
    PASSWORD = "password": Secret;
}

declare_options! { SCAN_OPTIONS:
    /// A query that reads the table once gets only the rows in which this column is between the next two options.
    RANGE_COLUMN = "scan.partition.column": Text;
    /// The least such value.
    RANGE_START = "scan.partition.lower-bound": Number;
    /// The greatest such value.
    RANGE_END = "scan.partition.upper-bound": Number;
}

declare_options! { LOG_OPTIONS:
    /// The server, instead of `url`.
    HOST = "hostname": Text;
    /// The port of `hostname`.
    PORT = "port": Number or "5432";
    /// The database at `hostname`.
    DATABASE = "database-name": Text;
    /// The schema of the table.
    SCHEMA = "schema-name": Text;
    /// The replication slot. Each table of each job needs its own. By default, it is `tidegate_` and the name of the table in the script.
    SLOT = "slot.name": Text;
    /// The publication with the table. By default, it has the name of the slot.
    PUBLICATION = "publication.name": Text;
    /// Reads all rows again if the log since the checkpoint is lost. That misses the deletions in it.
    RESTART_SNAPSHOT = "scan.restart-snapshot": Flag or "false";
    /// Reads all rows again once, and deletes the others from the job's copies, when the job resumes with a higher number.
    READ_AGAIN = "scan.read-again": Number or "0";
    /// Keeps the rows of partitions that are dropped, detached or truncated.
    KEEP_PARTITIONS = "scan.keep-dropped-partitions": Flag or "false";
}

pub const JDBC: Listed = Listed {
    name: "jdbc",
    options: &[OPTIONS, SCAN_OPTIONS, MIRROR_OPTIONS, OUTAGE_OPTIONS, LOOKUP_OPTIONS],
    open: &|declared| Ok(Box::new(Postgres::of_jdbc(declared)?)),
};

pub const POSTGRES_CDC: Listed = Listed {
    name: "postgres-cdc",
    options: &[OPTIONS, LOG_OPTIONS, OUTAGE_OPTIONS],
    open: &|declared| Ok(Box::new(Postgres::of_log(declared)?)),
};

/// Reads the present rows of such a table, which needs neither a replication slot nor a publication.
pub const POSTGRES_CDC_ONCE: Listed = Listed {
    open: &|declared| {
        let name = &declared.table.name;
        declared.warnings.push(format!(
            "a preview shows the present rows of '{name}', and none of their changes"
        ));

        // The warning about its slot doesn't apply.
        let followed = Postgres::of_log(Declaration { warnings: &mut Vec::new(), ..declared })?;
        Ok(Box::new(Postgres { slot: None, range: "true".to_owned(), ..followed }))
    },
    ..POSTGRES_CDC
};

/// A table in a database.
pub struct Postgres {
    pub url: String,
    pub table: String,
    /// The condition for the rows that are read once.
    range: String,
    /// The replication slot, if it is followed.
    slot: Option<String>,
    publication: Option<String>,
    restarts_snapshot: bool,
    request: u64,
    keeps_partitions: bool,
    is_owned: bool,
    outage_timeout: Option<Duration>,
    lookups: LookupSettings,
}

impl Postgres {
    fn of_jdbc(mut declared: Declaration<'_>) -> PlanResult<Self> {
        declared.check_options(&[])?;
        let options = declared.options;
        Ok(Postgres {
            url: with_login(url(options)?, options),
            table: options.required(TABLE)?.value.clone(),
            range: range(options)?,
            slot: None,
            publication: None,
            restarts_snapshot: false,
            request: 0,
            keeps_partitions: false,
            is_owned: declared.owns_table()?,
            outage_timeout: declared.outage_timeout()?,
            lookups: settings_of(&mut declared)?,
        })
    }

    fn of_log(mut declared: Declaration<'_>) -> PlanResult<Self> {
        declared.check_options(&[])?;
        let options = declared.options;
        let url = match options.text(HOST) {
            None => url(options)?,
            Some(host) => {
                let port = &options.required(PORT)?.value;
                format!(
                    "postgresql://{host}:{port}/{}",
                    utf8_percent_encode(&options.required(DATABASE)?.value, NON_ALPHANUMERIC)
                )
            }
        };

        let schema = options.text(SCHEMA).map_or(String::new(), |schema| schema + ".");
        Ok(Postgres {
            url: with_login(url, options),
            table: schema + &options.required(TABLE)?.value,
            range: String::new(),
            slot: Some(options.text(SLOT).unwrap_or_else(|| default_slot(&mut declared))),
            publication: options.text(PUBLICATION),
            restarts_snapshot: options.required(RESTART_SNAPSHOT)?.flag()?,
            request: options.required(READ_AGAIN)?.number()?,
            keeps_partitions: options.required(KEEP_PARTITIONS)?.flag()?,
            is_owned: false,
            outage_timeout: declared.outage_timeout()?,
            lookups: LookupSettings::new(),
        })
    }

    /// Returns `true` if both may name one table. Their hosts tell nothing, because a server can have many names.
    pub fn may_be(&self, other: &Postgres) -> bool {
        let [own, others] = [self, other].map(|one| one.table.trim_start_matches("public."));
        own == others
            && self.database().zip(other.database()).is_none_or(|(own, other)| own == other)
    }

    /// Returns the name of its database, if the path of its URL has that.
    fn database(&self) -> Option<Cow<'_, str>> {
        let (_, place) = self.url.split('?').next()?.split_once("://")?;
        let (_, name) = place.rsplit_once('/')?;
        (!name.is_empty()).then(|| percent_decode_str(name).decode_utf8_lossy())
    }

    /// Returns the query for some columns of the rows in its range. Each row is one JSON text.
    fn query(&self, columns: &Fields) -> String {
        let Selection { values, result, .. } = as_json(columns);
        format!(
            r#"SELECT {result} FROM (SELECT {values} FROM {} AS "$row" WHERE {}) AS "$found""#,
            Queries::quote_table(&self.table),
            self.range
        )
    }
}

/// Selects some columns of each row as one JSON text.
fn as_json(columns: &Fields) -> Selection {
    let values = columns.iter().map(|column| {
        let name = quoted(column.name());
        let value = format!(r#""$row".{name}"#);
        match column.data_type() {
            DataType::Binary => format!("replace(encode({value}, 'base64'), chr(10), '') AS {name}"),
            // Inside the row's JSON, a number or an object would lose digits when it is parsed.
            DataType::Utf8 => format!(
                "CASE WHEN json_typeof(to_json({value})) IN ('string', 'null') THEN to_json({value}) \
                 ELSE to_json(to_json({value})::text) END AS {name}"
            ),
            _ => value,
        }
    });

    Selection {
        columns: columns.iter().map(|column| column.name().clone()).collect(),
        values: values.collect::<Vec<_>>().join(", "),
        result: r#"to_json("$found".*)::text"#.to_owned(),
    }
}

impl TableConnector for Postgres {
    fn abilities(&self, table: &Table) -> Abilities {
        if self.slot.is_some() {
            return Abilities {
                reads: Some(Reads::Changes),
                is_endless: true,
                consumes: true,
                ..Abilities::default()
            };
        }
        Abilities {
            reads: Some(Reads::NewRows),
            allows_lookups: true,
            commits: true,
            accepts: Some(if table.key.is_empty() { Accepts::NewRows } else { Accepts::Upserts }),
            ..Abilities::default()
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        let Some(slot) = &self.slot else {
            let columns = reading.table.fields(reading.columns);
            let scan = Scan {
                url: self.url.clone(),
                table: self.table.clone(),
                query: self.query(&columns),
                timeout: self.outage_timeout,
            };
            return Ok(reading.with(json_layout(&columns), scan));
        };

        let rules =
            Rules { key: reading.table.key_names(), has_exact_key: true, ..Rules::default() };
        let layout = reading.layout(&reading.table.physical(), &rules, Matching::ByName);
        let source = layout.during(|| PostgresSource::<KeyRow, TableRow>::table(&self.table));
        let source = self.publication.iter().fold(source, |source, name| source.publication(name));
        let source = self
            .outage_timeout
            .into_iter()
            .fold(source, |source, time| source.outage_timeout(time));
        let source = if self.restarts_snapshot { source.restart_snapshot() } else { source };
        let source = if self.keeps_partitions { source.keep_dropped_partitions() } else { source };
        Ok(reading.with(
            layout,
            source
                .read_all_again(self.request)
                .url(&self.url)
                .slot(slot)
                .on_error(reading.on_error.clone()),
        ))
    }

    fn write(
        &self,
        Writing { table, rows, skipped, job_names, .. }: Writing<'_>,
    ) -> PlanResult<SinkHandle> {
        let layout = table.written_layout(&table.physical(), skipped, &Rules::default());
        let key = table.key.iter().map(|column| table.columns[*column].name());
        let sink = PostgresSink::<TableRow>::table(&self.table)
            .url(&self.url)
            .columns(layout.names.iter().copied())
            .upsert_on(key)
            .earlier_job_names(job_names);
        let sink = self.outage_timeout.into_iter().fold(sink, PostgresSink::outage_timeout);

        Ok(if table.key.is_empty() {
            sink::records(rows, layout).sink("sink", sink)
        } else if self.is_owned {
            sink::changes(rows, layout).sink("sink", sink.changes().owns_table())
        } else {
            sink::changes(rows, layout).sink("sink", sink.changes())
        })
    }

    fn finder(&self, lookup: LookupTable) -> PlanResult<RowFinder> {
        let settings = self.lookups.clone().on_error(lookup.on_error.clone());
        Ok(Arc::new(LookupClient::new(InDatabase::new(self, lookup), settings)))
    }
}

pub fn json_layout(columns: &Fields) -> &'static Layout {
    Layout::whole(columns, &Rules { notation: Notation::Json, ..Rules::default() })
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn range(options: &Options) -> PlanResult<String> {
    if [RANGE_COLUMN, RANGE_START, RANGE_END].iter().all(|name| options.get(name).is_none()) {
        return Ok("true".to_owned());
    }
    let start: i64 = options.required(RANGE_START)?.number()?;
    let end: i64 = options.required(RANGE_END)?.number()?;
    Ok(format!("{} BETWEEN {start} AND {end}", quoted(&options.required(RANGE_COLUMN)?.value)))
}

fn default_slot(declared: &mut Declaration<'_>) -> String {
    let table = &declared.table.name;
    let slot = format!(
        "tidegate_{:.54}",
        table.to_lowercase().replace(|character: char| !character.is_ascii_alphanumeric(), "_")
    );
    declared.warnings.push(format!("'{table}' uses the replication slot {slot}; set '{SLOT}' if another job reads this table too"));
    slot
}

fn url(options: &Options) -> PlanResult<String> {
    let option = options.required(URL)?;
    let url = option.value.trim_start_matches("jdbc:");
    if !url.starts_with("postgresql://") && !url.starts_with("postgres://") {
        refuse!(at: option.position, "invalid 'url': only PostgreSQL is supported, as in 'jdbc:postgresql://host:5432/database'");
    }
    Ok(url.to_owned())
}

fn with_login(mut url: String, options: &Options) -> String {
    for (option, parameter) in [(USERNAME, "user"), (PASSWORD, "password")] {
        if let Some(value) = options.text(option) {
            url.push(if url.contains('?') { '&' } else { '?' });
            url += &format!("{parameter}={}", utf8_percent_encode(&value, NON_ALPHANUMERIC));
        }
    }
    url
}
