//! Tables of PostgreSQL: `jdbc` writes them, reads them once or looks rows up, and `postgres-cdc` follows their changes.

use super::postgres_scan::Scan;
use super::source::{Matching, Reading};
use super::{COMMON_OPTIONS, Rows, Table};
use crate::options::Options;
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{KeyRow, Layout, Notation, Rules, TableRow};
use arrow::datatypes::{DataType, Fields};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::postgres::Queries;

/// A table in a database.
pub struct Postgres {
    pub url: String,
    pub table: String,
    /// The replication slot, if it is followed.
    pub slot: Option<String>,
    publication: Option<String>,
}

impl Postgres {
    pub fn of_jdbc(options: &Options) -> PlanResult<Self> {
        options.allow_only(&[COMMON_OPTIONS, &["url", "table-name", "username", "password"]])?;
        Ok(Postgres {
            url: with_login(url(options)?, options),
            table: options.required("table-name")?.value.clone(),
            slot: None,
            publication: None,
        })
    }

    pub fn of_log(options: &Options) -> PlanResult<Self> {
        options.allow_only(&[
            COMMON_OPTIONS,
            &[
                "url",
                "hostname",
                "port",
                "database-name",
                "schema-name",
                "table-name",
                "username",
                "password",
                "slot.name",
                "publication.name",
            ],
        ])?;
        let url = match options.text("hostname") {
            None => url(options)?,
            Some(host) => {
                let port = options.text("port").unwrap_or("5432".to_owned());
                format!(
                    "postgresql://{host}:{port}/{}",
                    utf8_percent_encode(
                        &options.required("database-name")?.value,
                        NON_ALPHANUMERIC
                    )
                )
            }
        };

        let schema = options.text("schema-name").map_or(String::new(), |schema| schema + ".");
        Ok(Postgres {
            url: with_login(url, options),
            table: schema + &options.required("table-name")?.value,
            slot: Some(options.required("slot.name")?.value.clone()),
            publication: options.text("publication.name"),
        })
    }

    pub fn read(&self, reading: &Reading<'_>) -> Rows {
        let Some(slot) = &self.slot else {
            let columns = reading.table.fields(reading.columns);
            let scan = Scan {
                url: self.url.clone(),
                table: self.table.clone(),
                query: self.query(&columns, "true"),
            };
            return reading.with(json_layout(&columns), scan);
        };

        let rules = Rules { key: reading.table.key_names(), ..Rules::default() };
        let layout = reading.layout(&reading.table.physical(), &rules, Matching::ByName);
        let source = layout.during(|| PostgresSource::<KeyRow, TableRow>::table(&self.table));
        let source = self.publication.iter().fold(source, |source, name| source.publication(name));
        reading.with(layout, source.url(&self.url).slot(slot).on_error(reading.on_error.clone()))
    }

    /// Returns the query for some columns of the rows that meet a condition. Each row is one JSON text.
    pub fn query(&self, columns: &Fields, condition: &str) -> String {
        let values =
            columns.iter().map(|column| match (quoted(column.name()), column.data_type()) {
                (name, DataType::Binary) => {
                    format!("replace(encode({name}, 'base64'), chr(10), '') AS {name}")
                }
                // Inside the row's JSON, a number or an object would lose digits when it is parsed.
                (name, DataType::Utf8) => format!(
                    "CASE WHEN json_typeof(to_json({name})) IN ('string', 'null') THEN to_json({name}) \
                     ELSE to_json(to_json({name})::text) END AS {name}"
                ),
                (name, _) => name,
            });
        let values = values.collect::<Vec<_>>().join(", ");
        format!(
            "SELECT to_json(found.*)::text FROM (SELECT {values} FROM {} WHERE {condition}) found",
            Queries::quote_table(&self.table)
        )
    }

    pub fn write(&self, table: &Table, rows: Rows, skipped: usize) -> SinkHandle {
        let layout = table.written_layout(&table.physical(), skipped, &Rules::default());
        let key = table.key.iter().map(|column| table.columns[*column].name());
        let sink = PostgresSink::<TableRow>::table(&self.table)
            .url(&self.url)
            .columns(layout.names.iter().copied())
            .upsert_on(key);

        if table.key.is_empty() {
            return rows
                .filter_map(move |change| Some(layout.row(change.after?)))
                .hidden()
                .sink("sink", sink);
        }
        let changes = rows.map(move |change| {
            let [before, after] = [change.before, change.after].map(|row| Some(layout.row(row?)));
            Change { key: (), before, after }
        });
        changes.hidden().sink("sink", sink.changes())
    }
}

pub fn json_layout(columns: &Fields) -> &'static Layout {
    Layout::whole(columns, &Rules { notation: Notation::Json, ..Rules::default() })
}

pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn url(options: &Options) -> PlanResult<String> {
    let option = options.required("url")?;
    let url = option.value.trim_start_matches("jdbc:");
    if !url.starts_with("postgresql://") && !url.starts_with("postgres://") {
        refuse!(at: option.position, "invalid 'url': only PostgreSQL is supported, as in 'jdbc:postgresql://host:5432/database'");
    }
    Ok(url.to_owned())
}

fn with_login(mut url: String, options: &Options) -> String {
    for (option, parameter) in [("username", "user"), ("password", "password")] {
        if let Some(value) = options.text(option) {
            url.push(if url.contains('?') { '&' } else { '?' });
            url += &format!("{parameter}={}", utf8_percent_encode(&value, NON_ALPHANUMERIC));
        }
    }
    url
}
