//! SQL as a part of a job in Rust.

mod function;
mod records;

pub use function::RustFunction;

use crate::catalog::{CatalogTable, time_column};
use crate::functions::Functions;
use crate::job::{Builder, ProgramTable};
use crate::options::is_listed;
use crate::problem::Problem;
use crate::row::RowChange;
use crate::script::{Reader, Script};
use crate::settings::OF_JOB;
use crate::tables::{Rows, Table};
use records::{InBatches, RecordType};
use std::collections::BTreeMap;
use tidegate::prelude::*;
use tidegate::stream::Record;

/// Runs a script over the streams of a job, and returns its answer as a stream.
///
/// Any struct with serde's derives can be a table or an answer. The script may declare more tables, and write to them.
///
#[doc = concat!("```no_run\n", include_str!("../examples/long_haul.rs"), "```")]
#[must_use = "it does nothing until `query`, `changes` or `execute` is called"]
pub struct Sql<'a> {
    env: &'a StreamEnv,
    prefix: String,
    functions: Functions,
    tables: Vec<CatalogTable>,
    streams: BTreeMap<String, ProgramTable>,
    /// The first mistake of the program, which the last call reports.
    error: Option<Error>,
}

impl<'a> Sql<'a> {
    /// Begins a script without tables.
    pub fn new(env: &'a StreamEnv) -> Self {
        Sql {
            env,
            prefix: String::new(),
            functions: Functions::built_in(),
            tables: Vec::new(),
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
            sql.tables.push(CatalogTable::plain(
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
        self.attempt(|sql| function::register(&mut sql.functions, name, function))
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
        Ok(self.answer(script, false)?.filter_map(|change| change.after).boxed())
    }

    /// Returns each change of the answer, with the old and the new version of its row.
    pub fn changes<T: Record>(self, script: &str) -> Result<DataStream<Change<(), T>>> {
        self.answer(script, true)
    }

    /// Adds a script whose statements write to tables. They run when the job does.
    pub fn execute(self, script: &str) -> Result {
        self.add(
            script,
            &Reader::Nobody("nothing reads this SELECT; call .query(..) instead of .execute(..)"),
        )
        .map(drop)
    }

    fn answer<T: Record>(
        self,
        script: &str,
        wants_changes: bool,
    ) -> Result<DataStream<Change<(), T>>> {
        let record_type = RecordType::of::<T>()?;
        let rows =
            self.add(script, &Reader::Program { fields: &record_type.columns, wants_changes })?;
        let rows = rows.ok_or_else(|| {
            Error::user("the script has no SELECT; add one, or call .execute(..)")
        })?;

        let convert = move |changes: Vec<RowChange>| {
            let rows =
                Vec::from_iter(changes.iter().flat_map(RowChange::versions).map(|(_, row)| row));
            let mut records = record_type.to_records(&rows)?.into_iter();
            let mut next_if = |is_present: bool| if is_present { records.next() } else { None };
            Ok(changes
                .iter()
                .map(|change| Change {
                    key: (),
                    before: next_if(change.before.is_some()),
                    after: next_if(change.after.is_some()),
                })
                .collect())
        };
        Ok(rows.operate("to records", InBatches::new(convert)).boxed())
    }

    fn add(self, text: &str, reader: &Reader<'_>) -> Result<Option<Rows>> {
        self.error.map_or(Ok(()), Err)?;
        let script = Script::read(text, self.functions, self.tables)?;
        if let Some(setting) =
            script.settings.options.0.iter().find(|setting| is_listed(&setting.name, OF_JOB))
        {
            return Err(Problem::new(format_args!(
                "'{}' belongs to the program's options; remove this SET",
                setting.name
            ))
            .at(setting.position)
            .into());
        }

        let plan = script.plan(reader)?;
        plan.warnings.iter().for_each(|warning| tidegate::eprintln!("warning: {warning}"));
        let mut builder = Builder::new(self.env, &script.settings, self.prefix);
        Ok(builder.add(plan, self.streams)?.map(|answer| builder.flow(answer.flow)))
    }
}
