//! The thread that reads the present rows of a table, in short transactions and in the order of its key. One long transaction
//! would hold back vacuum, and would have to start again after each failure.

use super::Settings;
use super::catalog::{Catalog, WITH_FAMILY};
use super::database::Database;
use super::key_order::KeyOrder;
use crate::kit::reader_thread::ReaderThread;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::kinds::TEXT_SETTINGS;
use crate::postgres::shape::{Row, Shape};
use crate::postgres::statements::{quote, quote_all, quote_table};
use postgres::{SimpleQueryMessage, SimpleQueryRow};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::error::Result;
use tidegate_engine::hash::random;
use tidegate_engine::waker::Waker;

const CHUNK_ROWS: usize = 10_000;
const CHUNK_BYTES: usize = 8 << 20;
/// The first fetch of a chunk tells how large its rows are.
const FIRST_FETCH_ROWS: usize = 16;
const MAX_FETCH_ROWS: usize = 1000;

const WRITERS_INTERVAL: Duration = Duration::from_millis(100);
const WARNING_TRIES: u32 = 100;

const WRITERS: &str = "
    SELECT own.transactionid::text FROM pg_locks written JOIN pg_locks own USING (virtualtransaction)
    WHERE written.relation IN (TABLE family) AND written.mode = 'RowExclusiveLock'
        AND own.locktype = 'transactionid' AND own.mode = 'ExclusiveLock'";

/// Without `row_security`, a policy would hide rows silently. Without `synchronous_commit`, the mark would wait for a standby.
const CHUNK_SETTINGS: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET LOCAL row_security = off; \
    SET LOCAL synchronous_commit = local";

/// The log has only the lower half of a transaction's id.
const VISIBILITY: &str = "
    SELECT pg_snapshot_xmax(s)::xid::text::oid, ARRAY(SELECT pg_snapshot_xip(s)::xid::text::oid) FROM pg_current_snapshot() s";

/// The transactions whose changes a query has seen.
pub(super) struct Visibility {
    first_unseen: u32,
    running: Vec<u32>,
}

impl Visibility {
    pub fn sees(&self, transaction: u32) -> bool {
        // The ids wrap around.
        transaction.wrapping_sub(self.first_unseen).cast_signed() < 0
            && !self.running.contains(&transaction)
    }
}

pub(super) struct Chunk {
    /// The content of its mark in the log. Tries that have failed may have left other marks.
    pub mark: String,
    pub visibility: Visibility,
    pub shape: Shape,
    pub rows: VecDeque<SimpleQueryRow>,
    pub is_last: bool,
}

#[derive(Clone)]
pub(super) struct Request {
    pub catalog: Arc<Catalog>,
    pub table: usize,
    pub after: Vec<String>,
    /// The prefix of its marks in the log.
    pub prefix: String,
}

impl Request {
    /// Starts the thread. It ends after the last chunk, or once nobody receives them.
    pub fn start(mut self, database: &Database, waker: Waker) -> Result<ReaderThread<Chunk>> {
        let mut database = database.clone();
        ReaderThread::start("tidegate-snapshot", 1, waker, move |outlet| {
            self.read_all(&mut database, |chunk| outlet.send(chunk))
        })
    }

    fn read_all(&mut self, database: &mut Database, send: impl Fn(Chunk) -> Result) -> Result {
        self.wait_for_writers(database)?;
        loop {
            let request = self.clone();
            let chunk = database.run(move |session, settings| request.read(session, settings))?;
            match chunk.rows.back() {
                Some(last) if !chunk.is_last => {
                    self.after = chunk.shape.owned_key(Row::Queried(last))
                }
                _ => return send(chunk),
            }
            send(chunk)?;
        }
    }

    /// Waits for the transactions that are writing to the table now. The reader may never see their changes: they may precede
    /// the table's publication, or lie behind it in the log while their commit waits for a standby.
    fn wait_for_writers(&self, database: &mut Database) -> Result {
        let table = self.table;
        let find = move |session: &mut Session, settings: &Settings| {
            let name = quote_table(&settings.tables[table].0);
            let rows = session.client()?.query(&format!("{WITH_FAMILY}{WRITERS}"), &[&name])?;
            Ok(rows.iter().map(|row| row.try_get(0)).collect::<Result<Vec<String>, _>>()?)
        };

        let mut writers = database.run(find)?;
        let mut tries = 0;
        while !writers.is_empty() {
            tries += 1;
            if tries % WARNING_TRIES == 0 {
                tracing::warn!(
                    "the snapshot of '{}' waits for the transactions {writers:?}",
                    self.catalog.tables[table].name
                );
            }

            database.pause(WRITERS_INTERVAL)?;
            let present = database.run(find)?;
            writers.retain(|writer| present.contains(writer));
        }
        Ok(())
    }

    fn read(&self, session: &mut Session, settings: &Settings) -> Result<Chunk, Failure> {
        // The lock comes before the first query: a table that is rewritten after that would look empty.
        let from = self.catalog.tables[self.table].in_statement();
        session.begin(&format!(
            "{CHUNK_SETTINGS}; {TEXT_SETTINGS}; LOCK {from} IN ACCESS SHARE MODE"
        ))?;
        let seen = session.client()?.query_one(VISIBILITY, &[])?;
        let visibility = Visibility { first_unseen: seen.try_get(0)?, running: seen.try_get(1)? };

        let table = self.catalog.reload(session, settings, self.table)?;
        let shape = table
            .shape(&settings.tables[self.table].1, &self.catalog.kinds)
            .map_err(|reason| settings.refuse(reason))?;
        let columns =
            Vec::from_iter(shape.needed_names().map(|name| name.map_or("NULL".to_owned(), quote)))
                .join(", ");
        let key = quote_all(&table.key);

        let mut fetched = Fetched::default();
        let mut is_last = true;
        for range in KeyOrder::load(session, table.identity.oid)?.ranges_after(&self.after) {
            let query = format!(
                "SELECT {columns} FROM {from} WHERE {range} ORDER BY {key} LIMIT {CHUNK_ROWS}"
            );
            is_last = is_last && fetched.add(session, &query)?;
        }

        let mark = random().to_string();
        session.client()?.batch_execute(&format!(
            "SELECT pg_logical_emit_message(true, '{}', '{mark}'); COMMIT",
            self.prefix
        ))?;
        Ok(Chunk { mark, visibility, shape, rows: fetched.rows, is_last })
    }
}

/// The rows of a chunk so far.
#[derive(Default)]
struct Fetched {
    rows: VecDeque<SimpleQueryRow>,
    bytes: usize,
}

impl Fetched {
    /// Adds rows of a query until the chunk is full. Returns `true` if the query has no more.
    fn add(&mut self, session: &mut Session, query: &str) -> Result<bool, Failure> {
        let client = session.client()?;
        client.batch_execute(&format!("CLOSE ALL; DECLARE chunk NO SCROLL CURSOR FOR {query}"))?;

        while let wanted @ 1.. = self.next_fetch_rows() {
            let expected = self.rows.len() + wanted;
            for message in client.simple_query(&format!("FETCH {wanted} FROM chunk"))? {
                if let SimpleQueryMessage::Row(row) = message {
                    self.bytes += (0..row.len())
                        .filter_map(|column| row.try_get(column).ok()?.map(str::len))
                        .sum::<usize>();
                    self.rows.push_back(row);
                }
            }
            if self.rows.len() < expected {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the number of further rows that probably fit.
    fn next_fetch_rows(&self) -> usize {
        if self.rows.is_empty() {
            return FIRST_FETCH_ROWS;
        }
        let fitting = CHUNK_BYTES.saturating_sub(self.bytes) * self.rows.len() / self.bytes.max(1);
        fitting.min(MAX_FETCH_ROWS).min(CHUNK_ROWS.saturating_sub(self.rows.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_transactions_wrap_around() {
        let visibility = Visibility { first_unseen: 5, running: vec![u32::MAX] };

        assert_eq!(
            [u32::MAX - 1, u32::MAX, 4, 5].map(|id| visibility.sees(id)),
            [true, false, true, false]
        );
    }
}
