//! Plain queries, for the tables that SQL reads once or looks rows up in.

use super::failure::explain;
use super::server::Server;
use super::statements;
use postgres::Client;
use postgres::error::SqlState;
use postgres::fallible_iterator::FallibleIterator;
use tidegate_engine::error::Result;

/// A connection that is made when the first query needs it, and again after an error. Its calls block.
pub struct Queries {
    server: Server,
    client: Option<Client>,
}

impl Queries {
    /// Reads the URL of a database.
    pub fn new(url: &str) -> Result<Self> {
        Ok(Queries { server: Server::of_url(url)?, client: None })
    }

    /// Returns the name of a table, which may include its schema, as a query needs it.
    pub fn quote_table(name: &str) -> String {
        statements::quote_table(name)
    }

    /// Runs a query whose only column is text, and passes its rows to `take` until that returns `false`. Errors name `action`.
    pub fn run(
        &mut self,
        action: &str,
        query: &str,
        parameters: &[&str],
        take: &mut dyn FnMut(&str) -> bool,
    ) -> Result {
        self.try_run(query, parameters, take)
            .map_err(|error| explain(&self.server.config, action, error.into()))
    }

    /// Runs a query like [`Queries::run`], but returns the inner error if a value doesn't fit the type to which the query converts it.
    pub fn run_if_valid(
        &mut self,
        action: &str,
        query: &str,
        parameters: &[&str],
        take: &mut dyn FnMut(&str) -> bool,
    ) -> Result<Result> {
        let Err(error) = self.try_run(query, parameters, take) else { return Ok(Ok(())) };
        let is_invalid = is_invalid_value(&error);
        let error = explain(&self.server.config, action, error.into());
        if is_invalid { Ok(Err(error)) } else { Err(error) }
    }

    fn try_run(
        &mut self,
        query: &str,
        parameters: &[&str],
        take: &mut dyn FnMut(&str) -> bool,
    ) -> Result<(), postgres::Error> {
        let mut client = self.client.take().map_or_else(|| self.server.connect(), Ok)?;

        match read_rows(&mut client, query, parameters, take) {
            // Only the end of the connection stops the rest of the rows.
            Ok(false) => Ok(()),
            Err(error) if !is_invalid_value(&error) => Err(error),
            result => {
                self.client = Some(client);
                result.map(drop)
            }
        }
    }
}

/// Passes on the rows of a query. Returns `false` if `take` has declined the rest.
fn read_rows(
    client: &mut Client,
    query: &str,
    parameters: &[&str],
    take: &mut dyn FnMut(&str) -> bool,
) -> Result<bool, postgres::Error> {
    let mut rows = client.query_raw(query, parameters)?;
    while let Some(row) = rows.next()? {
        if !take(row.try_get(0)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns `true` for the class of data exceptions, and for the violated check of a domain.
fn is_invalid_value(error: &postgres::Error) -> bool {
    let is_invalid =
        |state: &SqlState| state.code().starts_with("22") || *state == SqlState::CHECK_VIOLATION;
    error.code().is_some_and(is_invalid)
}
