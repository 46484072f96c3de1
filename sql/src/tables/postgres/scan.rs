//! Reads a table of PostgreSQL once. A query has no position to go back to, so this source can't be replayed.

use crate::row::layout::TableRow;
use std::time::Instant;
use tidegate::operator::{Poll, Source, SourceReader};
use tidegate::prelude::*;
use tidegate_connectors::format::fields::read_json;
use tidegate_connectors::kit::reader_thread::{ReaderThread, Received};
use tidegate_connectors::postgres::{IntervalStyle, Queries};

const BUFFERED_ROWS: usize = 4096;

/// The longest wait of a reader. Usually its thread ends it earlier.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(1);

/// The default wait for the first answer of the server, like that of a sink.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// The source that runs one query.
#[derive(Clone)]
pub struct Scan {
    pub url: String,
    pub table: String,
    pub query: String,
    /// The longest wait for a row. By default, a view may take as long as it likes.
    pub timeout: Option<Duration>,
}

impl Source for Scan {
    type Item = TableRow;
    type Reader = Reader;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Reader> {
        let Scan { url, table, query, timeout } = self.clone();
        if context.checkpointed() {
            return Err(Error::user(format_args!(
                "could not read '{table}' with checkpoints: a restart would repeat its rows; use 'postgres-cdc', or a lookup with FOR SYSTEM_TIME AS OF"
            )));
        }

        let address = Queries::address_of(&url);
        let is_first = context.subtask() == 0;
        let rows =
            ReaderThread::start("tidegate-scan", BUFFERED_ROWS, context.waker(), move |outlet| {
                if !is_first {
                    return Ok(());
                }

                let action = format!("read '{table}'");
                let mut queries = Queries::new(&url, IntervalStyle::Words)?;
                queries
                    .run(&action, "SELECT ''", &mut |_| outlet.send(Event::Connected).is_ok())?;
                queries.run(&action, &query, &mut |row| {
                    outlet.send(Event::Row(row.to_owned())).is_ok()
                })
            })?;
        Ok(Reader {
            rows,
            address,
            timeout,
            is_connected: false,
            waits_since: None,
            table: self.table.clone(),
            count: 0,
        })
    }
}

/// A message of the thread.
enum Event {
    Connected,
    Row(String),
}

/// Takes the rows from the thread that runs the query.
pub struct Reader {
    rows: ReaderThread<Event>,
    address: String,
    timeout: Option<Duration>,
    is_connected: bool,
    waits_since: Option<Instant>,
    table: String,
    count: u64,
}

impl Reader {
    fn wait(&mut self) -> Result<Poll> {
        let waited = self.waits_since.get_or_insert_with(Instant::now).elapsed();
        let limit =
            self.timeout.unwrap_or(if self.is_connected { Duration::MAX } else { CONNECT_TIMEOUT });
        if waited <= limit.max(MAX_IDLE_WAIT) {
            return Ok(Poll::Wait(MAX_IDLE_WAIT));
        }

        let error = Error::external(format_args!(
            "could not read '{}': no answer within {} s; check the database at {}, or raise 'outage-timeout'",
            self.table,
            waited.as_secs(),
            self.address
        ));
        Err(error.without_record())
    }
}

impl SourceReader for Reader {
    type Item = TableRow;

    fn poll<C: Collector<TableRow>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        for read in 0..budget {
            let json = match self.rows.poll().map_err(Error::without_record)? {
                Received::Item(Event::Row(json)) => json,
                Received::Item(Event::Connected) => {
                    self.is_connected = true;
                    return Ok(Poll::Read(read));
                }
                _ if read > 0 => return Ok(Poll::Read(read)),
                Received::Pending => return self.wait(),
                Received::End => return Ok(Poll::End),
            };
            self.waits_since = None;
            self.count += 1;
            let row = parse(&json, &self.table)
                .map_err(|reason| Error::user(format_args!("could not read a row: {reason}")))?;
            out.collect(Timestamp::MIN, row)?;
        }
        Ok(Poll::Read(budget))
    }

    fn position(&self) -> String {
        format!("row {} of {}", self.count, self.table)
    }
}

/// Reads a row of a query with the layout that is in force.
pub fn parse(json: &str, table: &str) -> Result<TableRow, String> {
    read_json(json.as_bytes())
        .map_err(|reason| format!("{reason}; check the types of '{table}' in CREATE TABLE"))
}
