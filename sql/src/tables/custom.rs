//! Connectors of a program in Rust: any source, sink or lookup whose records go through serde.

use super::connector::{
    Abilities, Declaration, Listed, OUTAGE_OPTIONS, Reads, TableConnector, Writing,
};
use super::format::{Format, Kind};
use super::lookup::{ByKey, LOOKUP_OPTIONS, LookupTable, RowFinder, settings_of};
use super::source::{Matching, Reading};
use super::{Accepts, Rows, Table, TableOption, sink};
use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Rules, TableRow};
use tidegate::operator::{Sink, Source};
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::kit::Lookup;

type Read = dyn Fn(&DeclaredTable, &Reading<'_>) -> PlanResult<Rows> + Send + Sync;
type Write = dyn Fn(&DeclaredTable, Writing<'_>) -> PlanResult<SinkHandle> + Send + Sync;
type Find = dyn Fn(&DeclaredTable, LookupTable) -> PlanResult<RowFinder> + Send + Sync;
type IsEndless = dyn Fn(&DeclaredTable) -> bool + Send + Sync;

/// A value of the option `connector`, for [`Sql::connector`](crate::Sql::connector).
///
/// Its records are [`TableRow`]s, whose values have the forms of the format `json`. They know their columns in the calls of
/// a source or lookup, and in the future of an `AsyncSource`. On a thread of your own, deserializing one is an error.
///
/// ```no_run
/// use tidegate::prelude::*;
/// use tidegate_sql::{Connector, OptionKind, Sql, TableOption, TableRow};
///
/// # fn main() -> Result {
/// let journal = Connector::new("journal")
///     .option(TableOption::new("folder", OptionKind::Text, "The folder with the entries."))
///     .source(|table| Ok(FileSource::json_lines::<TableRow>(table.text("folder")?)))
///     .sink(|table| Ok(FileSink::json_lines(table.text("folder")?)));
///
/// let env = StreamEnv::from_args()?;
/// Sql::new(&env).connector(journal).execute(
///     "CREATE TABLE notes (id INT, note STRING) WITH ('connector' = 'journal', 'folder' = 'notes');
///      INSERT INTO notes VALUES (1, 'first')",
/// )?;
/// # env.execute("notes").map(drop) }
/// ```
#[must_use = "it does nothing until it is passed to `Sql::connector`"]
pub struct Connector {
    name: &'static str,
    options: Vec<TableOption>,
    read: Option<Box<Read>>,
    is_endless: Box<IsEndless>,
    append: Option<Box<Write>>,
    upsert: Option<Box<Write>>,
    find: Option<Box<Find>>,
}

impl Connector {
    /// Creates a connector without options, which can neither read nor write yet.
    pub fn new(name: &'static str) -> Self {
        Connector {
            name,
            options: Vec::new(),
            read: None,
            is_endless: Box::new(|_| false),
            append: None,
            upsert: None,
            find: None,
        }
    }

    /// Declares an option. A script with another one is refused.
    pub fn option(mut self, option: TableOption) -> Self {
        self.options.push(option);
        self
    }

    /// Lets queries read its tables. `create` may be called several times for one.
    pub fn source<S: Source<Item = TableRow>>(
        mut self,
        create: impl Fn(&DeclaredTable) -> Result<S> + Clone + Send + Sync + 'static,
    ) -> Self {
        let probe = create.clone();
        // If the table is read, that reports the error.
        self.is_endless = Box::new(move |table| probe(table).is_ok_and(|source| !source.bounded()));
        self.read = Some(Box::new(move |table, reading| {
            let layout = reading.layout(&reading.table.physical(), &json(), Matching::ByName);
            Ok(reading.with(layout, layout.during(|| create(table))?))
        }));
        self
    }

    /// Lets `INSERT INTO` append rows.
    pub fn sink<S: Sink<TableRow>>(
        mut self,
        create: impl Fn(&DeclaredTable) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        self.append = Some(Box::new(move |declared, Writing { table, rows, skipped, .. }| {
            let layout = table.written_layout(&table.physical(), skipped, &json());
            Ok(sink::records(rows, layout).sink("sink", create(declared)?))
        }));
        self
    }

    /// Lets `INSERT INTO` replace and delete the rows of a table with a primary key, whose columns are the key of each change.
    pub fn upsert_sink<S: Sink<Change<TableRow, TableRow>>>(
        mut self,
        create: impl Fn(&DeclaredTable) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        self.upsert = Some(Box::new(move |declared, writing| {
            let columns = writing.table.physical();
            Ok(sink::upserts(writing, &columns, &json()).sink("sink", create(declared)?))
        }));
        self
    }

    /// Lets joins look rows up by their primary key. That adds the options `lookup.*` and `outage-timeout`.
    pub fn lookup<L: Lookup<Key = TableRow, Row = TableRow>>(
        mut self,
        create: impl Fn(&DeclaredTable) -> Result<L> + Send + Sync + 'static,
    ) -> Self {
        self.options.extend(LOOKUP_OPTIONS.iter().chain(OUTAGE_OPTIONS));
        self.find = Some(Box::new(move |table, lookup| {
            ByKey::finder(create(table)?, lookup, &table.lookups, &json())
        }));
        self
    }

    /// Returns its entry in the list. Like the layouts of its tables, it is never freed.
    pub(crate) fn into_listed(self) -> Listed {
        let connector: &'static Connector = Box::leak(Box::new(self));
        Listed {
            name: connector.name,
            options: vec![&connector.options[..]].leak(),
            open: Box::leak(Box::new(move |declared: Declaration<'_>| connector.open(declared))),
        }
    }

    fn open(&'static self, mut declared: Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> {
        declared.check_options(&[])?;
        for option in &self.options {
            declared.options.read(option.name, |setting| option.check(setting))?;
        }
        if declared.table.key.is_empty() && self.read.is_none() && self.append.is_none() {
            refuse!("'{}' needs a key; add PRIMARY KEY (..) NOT ENFORCED", self.name);
        }

        Ok(Box::new(DeclaredTable {
            connector: self,
            name: declared.table.name.clone(),
            columns: declared.table.columns.iter().map(|column| column.name().clone()).collect(),
            key: declared.table.key_names(),
            options: declared.options.clone(),
            lookups: if self.find.is_some() {
                settings_of(&mut declared)?
            } else {
                LookupSettings::new()
            },
            on_error: OnError::Fail,
            has_changes: false,
        }))
    }
}

fn json() -> Rules {
    Format::plain(Kind::Json).rules
}

/// A `CREATE TABLE` of a [`Connector`]. Its methods for options fail if one is not set and has no default.
#[derive(Clone)]
pub struct DeclaredTable {
    connector: &'static Connector,
    name: String,
    columns: Vec<String>,
    key: Vec<String>,
    options: Options,
    lookups: LookupSettings,
    on_error: OnError,
    has_changes: bool,
}

impl DeclaredTable {
    /// Returns its name in the script.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the names of all but its computed columns.
    pub fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Returns the columns of its primary key.
    pub fn key(&self) -> &[String] {
        &self.key
    }

    /// Returns the script's policy for bad records, for a source or sink that takes one.
    pub fn on_error(&self) -> OnError {
        self.on_error.clone()
    }

    /// Returns `true` for the sink of a query that updates or deletes its rows. A store should then be `committed()`.
    pub fn has_changes(&self) -> bool {
        self.has_changes
    }

    /// Returns an option as it is written, with the values of its variables.
    pub fn text(&self, option: &str) -> Result<&str> {
        Ok(&self.setting(option)?.value)
    }

    /// Returns an option that is a whole number.
    pub fn number(&self, option: &str) -> Result<i64> {
        Ok(self.setting(option)?.number()?)
    }

    /// Returns an option that is a flag.
    pub fn flag(&self, option: &str) -> Result<bool> {
        Ok(self.setting(option)?.flag()?)
    }

    /// Returns an option that is a time.
    pub fn time(&self, option: &str) -> Result<Duration> {
        Ok(self.setting(option)?.duration()?)
    }

    /// Returns an option that is a size, in bytes.
    pub fn size(&self, option: &str) -> Result<u64> {
        Ok(self.setting(option)?.bytes()?)
    }

    fn setting(&self, name: &str) -> Result<&Setting> {
        self.options.get(name).ok_or_else(|| {
            let declared = self.connector.options.iter().find(|option| option.name == name);
            let help =
                declared.map_or("its connector must declare it first", |option| option.help.trim());
            Error::user(format_args!(
                "the table '{}' lacks the option '{name}'; add it after WITH: {help}",
                self.name
            ))
        })
    }

    fn with_policy(&self, on_error: &OnError) -> Self {
        DeclaredTable { on_error: on_error.clone(), ..self.clone() }
    }

    fn writer(&self) -> Option<(Accepts, &Write)> {
        match &self.connector.upsert {
            Some(upsert) if !self.key.is_empty() => Some((Accepts::Upserts, upsert)),
            _ => Some((Accepts::NewRows, self.connector.append.as_ref()?)),
        }
    }
}

impl TableConnector for DeclaredTable {
    fn abilities(&self, _: &Table) -> Abilities {
        let Connector { read, find, is_endless, .. } = self.connector;
        Abilities {
            reads: (read.is_some() || find.is_some()).then_some(Reads::NewRows),
            is_endless: is_endless(self),
            allows_lookups: find.is_some(),
            accepts: self.writer().map(|(accepts, _)| accepts),
            ..Abilities::default()
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        let read = self.connector.read.as_ref().ok_or_else(|| reading.table.only_for_lookups())?;
        read(&self.with_policy(&reading.on_error), reading)
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        let (_, write) = self.writer().ok_or_else(|| writing.table.unwritable())?;
        let table = self.with_policy(&writing.on_error);
        write(&DeclaredTable { has_changes: writing.has_changes, ..table }, writing)
    }

    fn finder(&self, lookup: LookupTable) -> PlanResult<RowFinder> {
        let find = self.connector.find.as_ref().ok_or_else(|| lookup.table.unreadable())?;
        find(self, lookup)
    }
}
