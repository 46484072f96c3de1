//! Finds the columns of a topic with JSON, which a query names as `'kafka://host:9092/topic'`.

use super::{SAMPLE_ROWS, json_columns};
use crate::options::Setting;
use crate::parse::TableDefinition;
use crate::problem::{PlanResult, refuse};
use crate::row::{Row, text, types};
use crate::tables::kafka::Kafka;
use crate::tables::source::{Reading, collect};
use crate::tables::{CONNECTORS, Table};
use arrow::datatypes::{DataType, Fields};
use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::thread;
use tidegate::prelude::*;

pub const SCHEME: &str = "kafka://";

/// Ends the wait for a sample. The shell sets it on Ctrl-C, which ends any other process.
pub static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub fn table_of(url: &str) -> PlanResult<Table> {
    let parts = url.trim_start_matches(SCHEME).split_once('/');
    let Some((servers, topic)) = parts.filter(|(servers, topic)| {
        !servers.is_empty() && !topic.is_empty() && !url.contains(['@', '?'])
    }) else {
        refuse!(
            "invalid name of a topic: expected 'kafka://host:9092/topic'; a login or other options need CREATE TABLE"
        );
    };
    let place =
        [("connector", "kafka"), ("topic", topic), ("properties.bootstrap.servers", servers)];

    let for_sample =
        [("format", "raw"), ("scan.bounded.mode", "latest-offset"), ("outage-timeout", "10 s")];
    let texts = declare(
        url,
        vec![types::column("text", DataType::Utf8)].into(),
        &[place, for_sample].concat(),
    )?;
    let rows = sample(texts)?;
    let inferred = json_columns::of_messages(url, rows.iter().map(|row| row[0].text()))?;
    if inferred.columns.is_empty() {
        refuse!(
            "'{url}' has no object of JSON to tell its columns; declare them and its 'format' with CREATE TABLE"
        );
    }

    let options =
        [&place[..], &[("scan.startup.mode", "earliest-offset"), ("format", "json")]].concat();
    let mut table = declare(url, inferred.columns.into(), &options)?;
    if let Some(topic) = (&mut *table.connector as &mut dyn Any).downcast_mut::<Kafka>() {
        topic.mark_as_inferred();
    }
    let inferred_declaration = Some(declaration(topic, &table.columns, &options));
    Ok(Table { doubts: inferred.doubts, inferred_declaration, ..table })
}

/// Returns the first messages. Requests to a broker can't be cancelled, so an interrupted thread is left to its timeout.
fn sample(texts: Table) -> Result<Vec<Row>> {
    INTERRUPTED.store(false, Relaxed);
    let reader = thread::Builder::new().name("sample".to_owned()).spawn(move || {
        collect(SAMPLE_ROWS, |env, stop| {
            Reading::new(env, &texts, &[0], OnError::Skip, stop).start()
        })
    })?;

    while !reader.is_finished() {
        if INTERRUPTED.load(Relaxed) {
            return Err(Error::user("interrupted while the topic was read to find its columns"));
        }
        thread::park_timeout(POLL_INTERVAL);
    }
    reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn declare(name: &str, columns: Fields, options: &[(&str, &str)]) -> PlanResult<Table> {
    let options = options.iter().map(|(name, value)| Setting::implied(name, value)).collect();
    let mut definition = TableDefinition { options, ..TableDefinition::default() };
    definition.add_results(&columns);

    let mut table = Table::with_columns(name, &definition)?;
    table.connect(&definition, CONNECTORS, None, &mut Vec::new())?;
    Ok(table)
}

fn declaration(topic: &str, columns: &Fields, options: &[(&str, &str)]) -> String {
    let quoted = |name: &str| format!("`{}`", name.replace('`', "``"));
    let columns = columns.iter().map(|column| {
        format!("  {} {}", quoted(column.name()), types::declared_name(column.data_type()))
    });
    let options =
        options.iter().map(|(name, value)| format!("  '{name}' = '{}'", value.replace('\'', "''")));

    let columns: Vec<_> = columns.map(|line| text::printable(&line)).collect();
    format!(
        "CREATE TABLE {} (\n{}\n) WITH (\n{}\n)",
        quoted(topic),
        columns.join(",\n"),
        Vec::from_iter(options).join(",\n")
    )
}
