//! The query of all lookups, in Rust and in SQL. It follows the columns of its table when they change.

mod views;

use super::failure::{Failure, is_transient};
use super::queries::{IntervalStyle, Queries};
use super::statements::{literal, quote, quote_table};
use super::value::{ColumnKind, is_json};
use postgres::error::SqlState;
use postgres::{Client, SimpleQueryMessage, SimpleQueryRow};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt::Display;
use tidegate_engine::error::{Error, Result};
use views::Form;

/// The most rows of one answer, all of which are in memory.
const MAX_FOUND_ROWS: usize = 10_000_000;

/// Rows, each after the index of its key.
pub type FoundRows = Vec<(usize, SimpleQueryRow)>;

/// The part of its rows that a lookup reads.
#[derive(Default)]
pub struct Selection {
    /// The columns that the table must have.
    pub columns: Vec<String>,
    /// A list of values of a row, which it calls `"$row"`.
    pub values: String,
    /// The list that the query returns. It calls those values `"$found"`.
    pub result: String,
}

/// A column as the catalog describes it.
pub(super) struct Described {
    pub name: String,
    pub type_oid: u32,
    /// Its type without domains and lengths, because a cast to `varchar(3)` cuts off what is too long.
    pub base_type: String,
    /// The operator of that type. The path of the role may lack its schema, and `citext` would then be compared as `text`.
    equality: String,
    /// `true` for `ctid` and its like.
    pub is_system: bool,
}

/// Finds the rows of a table or view by some of its columns. A key is an object in JSON with their names.
pub struct KeyQuery {
    pub(super) queries: Queries,
    table: String,
    /// The distinct columns of the key.
    key: Vec<String>,
    pub(super) columns: Vec<Described>,
    selection: Selection,
    /// `None` until a request needs it.
    form: Option<Form>,
}

impl KeyQuery {
    /// Connects, and reads the columns of the table.
    pub fn connect(url: &str, style: IntervalStyle, table: &str, key: &[String]) -> Result<Self> {
        let mut distinct = key.to_vec();
        distinct.sort();
        distinct.dedup();

        let mut query = KeyQuery {
            queries: Queries::new(url, style)?,
            table: table.to_owned(),
            key: distinct,
            columns: Vec::new(),
            selection: Selection::default(),
            form: None,
        };
        query.read_columns()?;
        Ok(query)
    }

    /// Sets what the query returns, and checks that the user may read it.
    pub fn select(&mut self, selection: Selection) -> Result {
        self.selection = selection;
        self.check_columns()?;
        self.query(&self.finding(&[], false)).map(drop)
    }

    /// Returns the rows of some keys. Returns `None` if the table's columns have changed, and the caller must ask again.
    pub fn find(&mut self, keys: &[String]) -> Result<Option<FoundRows>> {
        let mut found = Vec::new();
        // No row has a key that its column can't hold. The database doesn't tell which one it is, so halves are tried.
        let whole = 0..keys.len();
        let mut open = vec![whole];

        while let Some(part) = open.pop() {
            let some = &keys[part.clone()];
            let is_per_key = self.asks_per_key(some.len())?;
            let error = match self.try_query(&self.finding(some, is_per_key))? {
                Ok(mut rows) => {
                    let signature = rows.pop();
                    if signature.as_ref().and_then(|row| row.get(0)) != Some(&self.signature()) {
                        return self.read_columns().map(|()| None);
                    }
                    self.add_rows(rows, part.start, &mut found)?;
                    continue;
                }
                Err(error) => error,
            };

            if is_invalid_value(&error) && part.len() > 1 {
                let middle = part.start.midpoint(part.end);
                open.extend([middle..part.end, part.start..middle]);
            } else if self.has_changed()? {
                return Ok(None);
            } else if !is_invalid_value(&error) || self.are_valid(some)? {
                return Err(self.queries.explain(&self.action(), error.into()));
            }
        }
        Ok(Some(found))
    }

    /// Returns a key whose texts are replaced by the JSON in them, for columns of JSON and arrays. A script reads those as text.
    pub fn with_documents(&self, key: String) -> String {
        let takes_document = |name: &str| {
            let kind = self.column(name).map(|column| ColumnKind::of(&column.base_type));
            matches!(kind, Ok(ColumnKind::Json | ColumnKind::Array | ColumnKind::JsonArray))
        };
        if !self.key.iter().any(|name| takes_document(name)) {
            return key;
        }

        let mut parts: BTreeMap<String, Box<RawValue>> =
            serde_json::from_str(&key).unwrap_or_default();
        for (_, part) in parts.iter_mut().filter(|(name, _)| takes_document(name)) {
            let text = serde_json::from_str::<String>(part.get()).ok().filter(|text| is_json(text));
            if let Some(document) = text.and_then(|text| RawValue::from_string(text).ok()) {
                *part = document;
            }
        }
        serde_json::to_string(&parts).unwrap_or(key)
    }

    pub(super) fn refuse(&self, reason: impl Display) -> Error {
        Error::user(format_args!("could not {}: {reason}", self.action()))
    }

    fn action(&self) -> String {
        format!("look up rows in '{}'", self.table)
    }

    pub(super) fn column(&self, name: &str) -> Result<&Described> {
        self.columns.iter().find(|column| column.name == name).ok_or_else(|| {
            let own = self.columns.iter().filter(|column| !column.is_system);
            let names: Vec<_> = own.map(|column| column.name.as_str()).collect();
            self.refuse(format_args!(
                "it has no column '{name}', only {}; change the job or the table",
                names.join(", ")
            ))
        })
    }

    /// The database would not complain of each missing column: it takes `"$row".count` for the call of a function.
    fn check_columns(&self) -> Result {
        let mut needed = self.key.iter().chain(&self.selection.columns);
        needed.try_for_each(|name| self.column(name).map(drop))
    }

    /// Reads the columns again. Returns `true` if they have changed.
    fn has_changed(&mut self) -> Result<bool> {
        let before = self.signature();
        self.read_columns()?;
        Ok(self.signature() != before)
    }

    fn read_columns(&mut self) -> Result {
        let rows = self.query(&format!(
            "WITH RECURSIVE typed AS (
                 SELECT attnum, attname, atttypid, atttypid AS base FROM {}
                 UNION ALL SELECT attnum, attname, atttypid, typbasetype FROM typed JOIN pg_catalog.pg_type ON oid = base AND typtype = 'd')
             SELECT attname, atttypid, format_type(base, -1), attnum < 0, (
                 SELECT min(format('OPERATOR(%s.=)', oprnamespace::regnamespace)) FROM pg_catalog.pg_operator
                 WHERE oprname = '=' AND oprleft = base AND oprright = base AND oprnamespace = typnamespace
                     AND has_schema_privilege(oprnamespace, 'USAGE'))
             FROM typed JOIN pg_catalog.pg_type ON oid = base AND typtype <> 'd' ORDER BY attnum",
            self.attributes()
        ))?;
        if rows.is_empty() {
            return Err(self.refuse("the table was not found; check its name and its schema"));
        }

        let described = rows.iter().map(|row| {
            let text = |position| row.get(position).unwrap_or_default();
            Ok(Described {
                name: text(0).to_owned(),
                type_oid: text(1).parse().map_err(Error::internal)?,
                base_type: text(2).to_owned(),
                is_system: text(3) == "t",
                equality: row.get(4).unwrap_or("=").to_owned(),
            })
        });
        self.form = None;
        self.columns = described.collect::<Result<_>>()?;
        self.check_columns()
    }

    fn identity(&self) -> String {
        format!("to_regclass({})", literal(&quote_table(&self.table)))
    }

    /// Returns the end of a query for the columns in the catalog.
    fn attributes(&self) -> String {
        format!("pg_catalog.pg_attribute WHERE attrelid = {} AND NOT attisdropped", self.identity())
    }

    /// Returns the text that changes with the name or the type of any column.
    fn signature(&self) -> String {
        self.columns.iter().map(|column| format!("{} {};", column.name, column.type_oid)).collect()
    }

    /// Returns an item of `FROM` with the keys in the types of their columns, so that the database can use their index.
    fn converted(&self, keys: &[String]) -> String {
        let columns = self.key.iter().flat_map(|name| self.column(name));
        let types: Vec<_> =
            columns.map(|column| format!("{} {}", quote(&column.name), column.base_type)).collect();
        let parts: String = (0..types.len()).map(|part| format!("part{part}, ")).collect();

        format!(
            r#"ROWS FROM (json_to_recordset({}) AS ({})) WITH ORDINALITY AS "$key" ({parts}number)"#,
            literal(&format!("[{}]", keys.join(","))),
            types.join(", ")
        )
    }

    /// Returns the end of a query for the rows of one key. Each name has its table, or a missing one might be found in another.
    fn rows_of_key(&self) -> String {
        let equal = |(part, Described { name, equality, .. }): (usize, &Described)| {
            format!(r#""$row".{} {equality} "$key".part{part}"#, quote(name))
        };
        let columns = self.key.iter().flat_map(|name| self.column(name));
        let equalities: Vec<_> = columns.enumerate().map(equal).collect();
        format!(r#"FROM {} AS "$row" WHERE {}"#, quote_table(&self.table), equalities.join(" AND "))
    }

    /// Returns the query for the rows of some keys, each with the index of its key.
    fn rows_of(&self, keys: &[String], is_per_key: bool) -> String {
        let Selection { values, result, .. } = &self.selection;
        // The database doesn't turn a subquery with an offset into a join.
        let fence = if is_per_key { " OFFSET 0" } else { "" };
        format!(
            r#"SELECT {result}, "$key".number - 1 FROM {}, LATERAL (SELECT {values} {}{fence}) AS "$found""#,
            self.converted(keys),
            self.rows_of_key()
        )
    }

    /// Returns statements for those rows, and then for the signature of the table. The first one locks the table, so both see
    /// the same columns.
    fn finding(&self, keys: &[String], is_per_key: bool) -> String {
        format!(
            "{} LIMIT {MAX_FOUND_ROWS} + 1; SELECT string_agg(format('%s %s;', attname, atttypid), '' ORDER BY attnum) FROM {}",
            self.rows_of(keys, is_per_key),
            self.attributes()
        )
    }

    /// Returns `true` if the columns can hold some keys. An error of their query is then that of a view.
    fn are_valid(&mut self, keys: &[String]) -> Result<bool> {
        match self.try_query(&format!(r#"SELECT "$key".* FROM {}"#, self.converted(keys)))? {
            Ok(_) => Ok(true),
            Err(error) if is_invalid_value(&error) => Ok(false),
            Err(error) => Err(self.queries.explain(&self.action(), error.into())),
        }
    }

    fn add_rows(&self, rows: Vec<SimpleQueryRow>, first: usize, found: &mut FoundRows) -> Result {
        if found.len() + rows.len() > MAX_FOUND_ROWS {
            return Err(self.refuse(format_args!(
                "one answer has more than {MAX_FOUND_ROWS} rows; use a plain join"
            )));
        }

        for row in rows {
            let index = row.get(row.len() - 1).unwrap_or_default();
            let index: usize = index.parse().map_err(Error::internal)?;
            found.push((first + index, row));
        }
        Ok(())
    }

    fn query(&mut self, statements: &str) -> Result<Vec<SimpleQueryRow>> {
        let answer = self.try_query(statements)?;
        answer.map_err(|error| self.queries.explain(&self.action(), error.into()))
    }

    /// Returns the rows of some statements, or the error with which the database has refused them. An outage is the outer error.
    fn try_query(&mut self, statements: &str) -> Result<Answer> {
        // Compiling such a short query would take longer than running it.
        let all = format!("{}; SET LOCAL jit = off; {statements}", self.queries.settings());
        self.queries.with_client(&self.action(), |client| answer_of(client, &all))
    }
}

type Answer = Result<Vec<SimpleQueryRow>, postgres::Error>;

fn answer_of(client: &mut Client, statements: &str) -> Result<Answer, Failure> {
    let messages = match client.simple_query(statements) {
        Ok(messages) => messages,
        Err(error) if is_transient(&error) => return Err(error.into()),
        Err(refusal) => return Ok(Err(refusal)),
    };

    let rows = messages.into_iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    Ok(Ok(rows.collect()))
}

/// Returns `true` for the class of data exceptions, a violated domain within an array, and the errors of types such as `ltree`.
fn is_invalid_value(error: &postgres::Error) -> bool {
    let others = [
        SqlState::CHECK_VIOLATION,
        SqlState::NOT_NULL_VIOLATION,
        SqlState::SYNTAX_ERROR,
        SqlState::NAME_TOO_LONG,
    ];
    error.code().is_some_and(|state| state.code().starts_with("22") || others.contains(state))
}
