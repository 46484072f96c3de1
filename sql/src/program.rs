//! SQL as a part of a job in Rust.

mod function;
mod records;
#[cfg(test)]
mod tests;

pub use function::RustFunction;

use crate::catalog::{CatalogTable, time_column};
use crate::job::{Builder, ProgramTable};
use crate::parse;
use crate::problem::Problem;
use crate::row::RowChange;
use crate::script::{Extensions, Reader, Script, borders};
use crate::settings::{Edition, is_of_job};
use crate::steps::Wish;
use crate::tables::{Connector, Rows, Table, advice};
use records::{InBatches, KeyType, RecordType};
use std::collections::BTreeMap;
use tidegate::prelude::*;
use tidegate::stream::Record;
use tidegate_connectors::kit::advice::set_wording;

/// Runs a script over the streams of a job, and returns its answer as a stream.
///
/// Any struct with serde's derives can be a table or an answer. The script may declare more tables, and write to them.
///
#[doc = concat!("```no_run\n", include_str!("../examples/long_haul.rs"), "```")]
#[must_use = "it does nothing until `query`, `changes_by` or `execute` is called"]
pub struct Sql<'a> {
    env: &'a StreamEnv,
    prefix: String,
    extensions: Extensions,
    streams: BTreeMap<String, ProgramTable>,
    /// The first mistake of the program, which the last call reports.
    error: Option<Error>,
}

impl<'a> Sql<'a> {
    /// Begins a script without tables.
    pub fn new(env: &'a StreamEnv) -> Self {
        set_wording(advice::in_rust_and_sql);
        Sql {
            env,
            prefix: String::new(),
            extensions: Extensions::default(),
            streams: BTreeMap::new(),
            error: None,
        }
    }

    /// Puts `uid` before those of the script's operators. Each script after the first in a job needs its own.
    pub fn uid(mut self, uid: &str) -> Self {
        self.prefix = format!("{uid}/");
        self
    }

    /// Makes a stream a table, with a column for each field.
    pub fn table<T: Record>(
        self,
        name: &str,
        stream: DataStream<T, impl Upstream<Out = T>>,
    ) -> Self {
        self.attempt(|sql| {
            let record_type = RecordType::of::<T>()?;
            sql.extensions.tables.push(CatalogTable::plain(
                Table::of_program(name, record_type.columns.clone(), stream.is_job_bounded()),
                None,
            ));

            let read = move |columns: &[usize]| {
                let columns = columns.to_vec();
                let convert = move |records: Vec<T>| {
                    Ok(record_type
                        .to_rows(&records, &columns)?
                        .into_iter()
                        .map(RowChange::insert)
                        .collect())
                };
                stream.operate("to rows", InBatches::new(convert)).boxed()
            };
            sql.streams.insert(name.to_owned(), Box::new(read));
            Ok(())
        })
    }

    /// Names the column of the last table for which its stream has watermarks. Windows over a stream that doesn't end need it.
    pub fn event_time(self, column: &str) -> Self {
        self.attempt(|sql| {
            let table = sql
                .extensions
                .tables
                .last_mut()
                .ok_or_else(|| Error::user("call .event_time(..) after .table(..)"))?;
            table.time = Some(time_column(&table.table.columns, column)?);
            Ok(())
        })
    }

    /// Adds a function with one to four owned arguments. Its result is `NULL` if an argument is that isn't an `Option`.
    ///
    /// It may be called more than once for a row, and must give the same result then. A panic is an error of that row.
    pub fn function<Arguments>(self, name: &str, function: impl RustFunction<Arguments>) -> Self
    where
        Arguments: Record,
    {
        self.attempt(|sql| function::register(&mut sql.extensions.functions, name, function))
    }

    /// Adds a connector for the script's `CREATE TABLE`. It hides any earlier one with its name.
    pub fn connector(mut self, connector: Connector) -> Self {
        self.extensions.connectors.insert(0, connector.into_listed());
        self
    }

    fn attempt(mut self, change: impl FnOnce(&mut Self) -> Result) -> Self {
        let error = change(&mut self).err();
        self.error = self.error.or(error);
        self
    }

    /// Returns the rows of the script's `SELECT`. Fields take the columns with their names; a tuple takes them in order.
    ///
    /// Over input that ends, these are the final rows. Otherwise the query must only append, as one with windows does.
    pub fn query<T: Record>(self, script: &str) -> Result<DataStream<T>> {
        let changes = self.answer(script, Wish::FinalRows, KeyType::<()>::of(0)?)?;
        Ok(changes.filter_map(|change| change.after).boxed())
    }

    /// Returns each change of the answer, with the old and the new version of its row. The columns in `key` identify a row.
    ///
    /// `K` is the type of the only such column, or a tuple or struct that takes them in order. An answer with a single row has
    /// no such columns, and the key `()`. Of several rows with one key, the newest counts.
    ///
    /// ```no_run
    /// use tidegate::prelude::*;
    /// use tidegate_sql::Sql;
    ///
    /// #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
    /// struct Sale { shop: String, cents: i64 }
    ///
    /// # fn main() -> Result {
    /// let env = StreamEnv::with_parallelism(2);
    /// let sales = env.source("sales", Values::new([Sale { shop: "a".into(), cents: 10 }]));
    /// let query = "SELECT shop, sum(cents) AS cents FROM sales GROUP BY shop";
    /// let totals = Sql::new(&env).table("sales", sales).changes_by::<String, Sale>(&["shop"], query)?;
    /// totals.map(|change| format!("{}: {:?}", change.key, change.after)).sink("totals", Print::new());
    /// # env.execute("totals").map(drop) }
    /// ```
    pub fn changes_by<K: Record, T: Record>(
        self,
        key: &[&str],
        script: &str,
    ) -> Result<DataStream<Change<K, T>>> {
        let key_type = KeyType::<K>::of(key.len())?;
        let fields = key_type.columns();
        self.answer(script, Wish::KeyedChanges { columns: key, fields: &fields }, key_type)
    }

    /// Returns each change of the answer, with the old and the new version of its row.
    #[deprecated(
        note = "all rows have the key `()`, so later steps take them for one row; use `changes_by`"
    )]
    pub fn changes<T: Record>(self, script: &str) -> Result<DataStream<Change<(), T>>> {
        self.answer(script, Wish::Changes, KeyType::of(0)?)
    }

    /// Adds a script whose statements write to tables. They run when the job does.
    pub fn execute(self, script: &str) -> Result {
        self.add(
            script,
            &Reader::Nobody("nothing reads this SELECT; call .query(..) instead of .execute(..)"),
        )
        .map(drop)
    }

    fn answer<K: Record, T: Record>(
        self,
        script: &str,
        wish: Wish<'_>,
        key_type: KeyType<K>,
    ) -> Result<DataStream<Change<K, T>>> {
        let record_type = RecordType::of::<T>()?;
        let rows = self.add(script, &Reader::Program { fields: &record_type.columns, wish })?;
        let rows = rows.ok_or_else(|| {
            Error::user("the script has no SELECT; add one, or call .execute(..)")
        })?;

        let skipped = key_type.columns().len();
        let convert = move |changes: Vec<RowChange>| {
            let newest: Vec<_> = changes.iter().map(RowChange::row).collect();
            let keys = key_type.to_keys(&newest)?;

            let versions = changes.iter().flat_map(RowChange::versions);
            let rows: Vec<_> = versions.map(|(_, row)| &row[skipped..]).collect();
            let mut records = record_type.to_records(&rows)?.into_iter();

            let to_change = |(change, key): (&RowChange, K)| {
                let before = change.before.as_ref().and_then(|_| records.next());
                let after = change.after.as_ref().and_then(|_| records.next());
                Change { key, before, after }
            };
            Ok(changes.iter().zip(keys).map(to_change).collect())
        };
        Ok(rows.operate("to records", InBatches::new(convert)).boxed())
    }

    fn add(self, text: &str, reader: &Reader<'_>) -> Result<Option<Rows>> {
        self.error.map_or(Ok(()), Err)?;
        let statements = parse::split(text)?;
        let script = Script::read(&statements, text, self.extensions)?;
        if let Some(setting) =
            script.settings.options.0.iter().find(|setting| is_of_job(&setting.name))
        {
            return Err(Problem::new(format_args!(
                "'{}' belongs to the program's options; remove this SET",
                setting.name
            ))
            .at(setting.position)
            .into());
        }

        // A program builds its job only once, before anybody knows which plan its state has.
        let mut plan = script.plan(reader, &self.prefix, Edition::First)?;
        if let Some(border) = borders::of_sync(&statements).first() {
            plan.warnings.push(borders::warning_at(&statements, *border, "a program has one job"));
        }
        self.env.once(|| script.print_reports())?;
        plan.check_runs(true)?;
        plan.warnings.iter().for_each(|warning| tidegate::eprintln!("warning: {warning}"));
        let mut builder = Builder::new(self.env, &script, self.prefix);
        Ok(builder.add(plan, self.streams)?.map(|answer| builder.answer(answer)))
    }
}
