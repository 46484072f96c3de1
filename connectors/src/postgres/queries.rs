//! Plain queries, for the tables that SQL reads once or looks rows up in.

use super::failure::explain;
use super::server::Server;
use super::statements;
use postgres::Client;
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

    fn try_run(
        &mut self,
        query: &str,
        parameters: &[&str],
        take: &mut dyn FnMut(&str) -> bool,
    ) -> Result<(), postgres::Error> {
        let mut client = self.client.take().map_or_else(|| self.server.connect(), Ok)?;

        let mut rows = client.query_raw(query, parameters)?;
        while let Some(row) = rows.next()? {
            if !take(row.try_get(0)?) {
                return Ok(());
            }
        }

        drop(rows);
        self.client = Some(client);
        Ok(())
    }
}
