//! Plain queries, for tables that are read once or in which rows are looked up.

use super::failure::{Failure, address, explain};
use super::server::Server;
use super::statements::{self, literal};
use postgres::error::SqlState;
use postgres::fallible_iterator::FallibleIterator;
use postgres::{Client, SimpleQueryMessage, SimpleQueryRow};
use tidegate_engine::error::{Error, Result};

/// The most rows of one answer, all of which are in memory.
const MAX_FOUND_ROWS: usize = 10_000_000;

/// The query of a lookup. Its parts may use `"$asked".content`, which is one key as JSON.
pub struct KeyQuery {
    /// The name of the table, for errors.
    pub table: String,
    /// Statements that precede the query in its transaction.
    pub settings: String,
    /// An item of `FROM` that converts a key to the types of its columns, so that the database can use their index.
    pub key: String,
    /// Selects the rows of that key, which it calls `"$key"`.
    pub rows: String,
}

impl KeyQuery {
    fn converted(&self, keys: &[String]) -> String {
        let json = literal(&format!("[{}]", keys.join(",")));
        format!(
            r#"json_array_elements({json}) WITH ORDINALITY AS "$asked" (content, number), LATERAL {} AS "$key""#,
            self.key
        )
    }

    /// Returns a query whose last column is the index of the key, if that of the first one is `first`.
    fn finding(&self, keys: &[String], first: usize) -> String {
        format!(
            r#"{}; SELECT "$found".*, "$asked".number - 1 + {first} FROM {}, LATERAL ({}) AS "$found" LIMIT {MAX_FOUND_ROWS} + 1"#,
            self.settings,
            self.converted(keys),
            self.rows
        )
    }

    fn find(
        &self,
        client: &mut Client,
        keys: &[String],
        first: usize,
    ) -> Result<Vec<SimpleQueryMessage>, postgres::Error> {
        match client.simple_query(&self.finding(keys, first)) {
            // No row has a key that its column can't hold. The database doesn't tell which one it is.
            Err(error) if is_invalid_value(&error) && keys.len() > 1 => {
                let (some, others) = keys.split_at(keys.len() / 2);
                let mut found = self.find(client, some, first)?;
                found.extend(self.find(client, others, first + some.len())?);
                Ok(found)
            }
            Err(error) if is_invalid_value(&error) => {
                match client
                    .simple_query(&format!(r#"SELECT "$key".* FROM {}"#, self.converted(keys)))
                {
                    // The key is valid, so the error is that of a view.
                    Ok(_) => Err(error),
                    Err(of_key) if is_invalid_value(&of_key) => Ok(Vec::new()),
                    other => other,
                }
            }
            found => found,
        }
    }
}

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

    /// Returns the host and the port in a URL.
    pub fn address_of(url: &str) -> String {
        Server::parse(url).map(|server| address(&server.config)).unwrap_or_default()
    }

    /// Returns the name of a table, which may include its schema, as a query needs it.
    pub fn quote_table(name: &str) -> String {
        statements::quote_table(name)
    }

    pub(super) fn with_client<R>(
        &mut self,
        action: &str,
        work: impl FnOnce(&mut Client) -> Result<R, Failure>,
    ) -> Result<R> {
        let explain = |failure| explain(&self.server.config, action, failure);
        let connected = self.client.take().map_or_else(|| self.server.connect(), Ok);
        let mut client = connected.map_err(|error| explain(error.into()))?;

        let result = work(&mut client).map_err(explain)?;
        self.client = Some(client);
        Ok(result)
    }

    /// Runs a query whose only column is text, and passes its rows to `take` until that returns `false`. Errors name `action`.
    pub fn run(
        &mut self,
        action: &str,
        query: &str,
        parameters: &[&str],
        take: &mut dyn FnMut(&str) -> bool,
    ) -> Result {
        let is_whole =
            self.with_client(action, |client| Ok(read_rows(client, query, parameters, take)?))?;
        if !is_whole {
            // Only the end of the connection stops the rest of the rows.
            self.client = None;
        }
        Ok(())
    }

    /// Returns the rows for keys in JSON, each after the index of its key. Without keys, it checks the table.
    pub fn find(
        &mut self,
        query: &KeyQuery,
        keys: &[String],
    ) -> Result<Vec<(usize, SimpleQueryRow)>> {
        let action = format!("look up rows in '{}'", query.table);
        let messages = self.with_client(&action, |client| Ok(query.find(client, keys, 0)?))?;

        let mut found = Vec::new();
        for message in messages {
            if let SimpleQueryMessage::Row(row) = message {
                let index =
                    row.get(row.len() - 1).unwrap_or_default().parse().map_err(Error::internal)?;
                found.push((index, row));
            }
        }
        if found.len() > MAX_FOUND_ROWS {
            return Err(Error::user(format_args!(
                "could not {action}: one answer has more than {MAX_FOUND_ROWS} rows; use a plain join"
            )));
        }
        Ok(found)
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
