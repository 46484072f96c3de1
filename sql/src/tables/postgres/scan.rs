//! Reads a table of PostgreSQL once. A query has no position to go back to, so this source can't be replayed.

use crate::row::layout::TableRow;
use tidegate::operator::{Poll, Source, SourceReader};
use tidegate::prelude::*;
use tidegate_connectors::format::fields::read_json;
use tidegate_connectors::kit::reader_thread::{ReaderThread, Received};
use tidegate_connectors::postgres::Queries;

const BUFFERED_ROWS: usize = 4096;

/// The longest wait of a reader. Usually its thread ends it earlier.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(60);

/// The source that runs one query.
#[derive(Clone)]
pub struct Scan {
    pub url: String,
    pub table: String,
    pub query: String,
}

impl Source for Scan {
    type Item = TableRow;
    type Reader = Reader;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Reader> {
        let Scan { url, table, query } = self.clone();
        if context.checkpointed() {
            return Err(Error::user(format_args!(
                "could not read '{table}' with checkpoints: a restart would repeat its rows; use 'postgres-cdc', or a lookup with FOR SYSTEM_TIME AS OF"
            )));
        }

        let is_first = context.subtask() == 0;
        let rows =
            ReaderThread::start("tidegate-scan", BUFFERED_ROWS, context.waker(), move |outlet| {
                if !is_first {
                    return Ok(());
                }
                let mut send = |row: &str| outlet.send(row.to_owned()).is_ok();
                Queries::new(&url)?.run(&format!("read '{table}'"), &query, &[], &mut send)
            })?;
        Ok(Reader { rows, table: self.table.clone(), count: 0 })
    }
}

/// Takes the rows from the thread that runs the query.
pub struct Reader {
    rows: ReaderThread<String>,
    table: String,
    count: u64,
}

impl SourceReader for Reader {
    type Item = TableRow;

    fn poll<C: Collector<TableRow>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        for read in 0..budget {
            let json = match self.rows.poll().map_err(Error::without_record)? {
                Received::Item(json) => json,
                _ if read > 0 => return Ok(Poll::Read(read)),
                Received::Pending => return Ok(Poll::Wait(MAX_IDLE_WAIT)),
                Received::End => return Ok(Poll::End),
            };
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
