//! Plain queries, for tables that are read once or in which rows are looked up.

use super::failure::{Failure, address, explain};
use super::kinds::TEXT_SETTINGS;
use super::server::Server;
use super::statements;
use postgres::Client;
use postgres::fallible_iterator::FallibleIterator;
use tidegate_engine::error::{Error, Result};

/// The form of the text of an interval.
#[derive(Clone, Copy)]
pub enum IntervalStyle {
    /// `P1DT2H`, which types in Rust read.
    Iso,
    /// `1 day 02:00:00`, which a script shows.
    Words,
}

/// A connection that is made when the first query needs it, and again after an error. Its calls block.
pub struct Queries {
    server: Server,
    client: Option<Client>,
    style: IntervalStyle,
}

impl Queries {
    /// Reads the URL of a database.
    pub fn new(url: &str, style: IntervalStyle) -> Result<Self> {
        Ok(Queries { server: Server::of_url(url)?, client: None, style })
    }

    /// Returns the host and the port in a URL.
    pub fn address_of(url: &str) -> String {
        Server::parse(url).map(|server| address(&server.config)).unwrap_or_default()
    }

    /// Returns the name of a table, which may include its schema, as a query needs it.
    pub fn quote_table(name: &str) -> String {
        statements::quote_table(name)
    }

    /// Returns statements after which no setting of the server, the database or the role changes an answer. They hold only for
    /// their transaction, as other clients share the session behind a pooler.
    pub(super) fn settings(&self) -> String {
        let intervals = match self.style {
            IntervalStyle::Iso => "",
            IntervalStyle::Words => "; SET IntervalStyle = postgres",
        };
        let of_keys = "SET DateStyle = MDY; SET array_nulls = on; SET quote_all_identifiers = off";
        format!("{TEXT_SETTINGS}; {of_keys}{intervals}").replace("SET ", "SET LOCAL ")
    }

    pub(super) fn explain(&self, action: &str, failure: Failure) -> Error {
        explain(&self.server.config, action, failure)
    }

    pub(super) fn with_client<R>(
        &mut self,
        action: &str,
        work: impl FnOnce(&mut Client) -> Result<R, Failure>,
    ) -> Result<R> {
        let connected = self.client.take().map_or_else(|| self.server.connect(), Ok);
        let mut client = connected.map_err(|error| self.explain(action, error.into()))?;

        let result = work(&mut client).map_err(|failure| self.explain(action, failure))?;
        self.client = Some(client);
        Ok(result)
    }

    /// Runs a query whose only column is text, and passes its rows to `take` until that returns `false`. Errors name `action`.
    pub fn run(&mut self, action: &str, query: &str, take: &mut dyn FnMut(&str) -> bool) -> Result {
        let settings = self.settings();
        let is_whole =
            self.with_client(action, |client| Ok(read_rows(client, &settings, query, take)?))?;
        if !is_whole {
            // Only the end of the connection stops the rest of the rows.
            self.client = None;
        }
        Ok(())
    }
}

/// Passes on the rows of a query. Returns `false` if `take` has declined the rest.
fn read_rows(
    client: &mut Client,
    settings: &str,
    query: &str,
    take: &mut dyn FnMut(&str) -> bool,
) -> Result<bool, postgres::Error> {
    client.batch_execute(&format!("BEGIN; {settings}"))?;

    let mut rows = client.query_raw(query, [""; 0])?;
    while let Some(row) = rows.next()? {
        if !take(row.try_get(0)?) {
            return Ok(false);
        }
    }
    drop(rows);

    client.batch_execute("COMMIT")?;
    Ok(true)
}
