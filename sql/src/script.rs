//! The statements of one job, and the plan of their queries.

pub mod borders;
mod earlier;
mod reading;
mod reports;
mod variables;

use crate::catalog::{Catalog, CatalogTable, tables_in};
use crate::functions::Functions;
use crate::options::{Options, Setting};
use crate::parse::{DML_SYNC, QueryColumns, Statement};
use crate::plan::Plan;
use crate::problem::{PlanResult, Problem, refuse};
use crate::settings::{Edition, Settings};
use crate::steps::{Insertion, Planner, Query, Wish};
use crate::tables::secrets::without_secrets;
use crate::tables::{CONNECTORS, Listed, Table};
use arrow::datatypes::Fields;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidegate_engine::error::catch;

/// Parser and planner recurse, with large frames. Within their limits they use up to 40 MB, and only that part takes memory.
const STACK_BYTES: usize = 64 << 20;

/// The receiver of the script's `SELECT`.
pub enum Reader<'a> {
    Terminal {
        has_checkpoints: bool,
    },
    Program {
        fields: &'a Fields,
        wish: Wish<'a>,
    },
    /// There must be no `SELECT`, for this reason.
    Nobody(&'static str),
}

/// The names that a script may use without defining them. A program in Rust adds its own.
pub struct Extensions {
    pub functions: Functions,
    pub tables: Vec<CatalogTable>,
    pub connectors: Vec<Listed>,
}

impl Default for Extensions {
    fn default() -> Self {
        Extensions {
            functions: Functions::default(),
            tables: Vec::new(),
            connectors: CONNECTORS.to_vec(),
        }
    }
}

/// The tables, settings and queries of a text.
pub struct Script {
    catalog: Catalog,
    queries: Vec<WrittenQuery>,
    /// The output of its `SHOW`, `DESCRIBE` and `EXPLAIN`.
    pub reports: Vec<String>,
    /// The mistakes that were found before planning. They are reported with the others.
    problems: Vec<Problem>,
    pub settings: Settings,
    /// The variables of the environment that its options use.
    pub variables: Vec<String>,
    /// The options that have a password in the text.
    pub literal_secrets: Vec<Setting>,
    /// The text without those.
    pub shown: String,
    warnings: Vec<String>,
    /// The columns of its last new `CREATE TABLE .. AS`.
    pub query_columns: Option<QueryColumns>,
    /// The names of earlier jobs that none of its new statements uses.
    unused_names: BTreeSet<String>,
    /// The functions that a program or a `CREATE FUNCTION` has named.
    user_functions: BTreeSet<String>,
}

struct WrittenQuery {
    statement: Statement,
    target: Target,
}

/// A query with its receiver.
enum Target {
    Table(Arc<Table>, Insertion),
    Reader(Query),
}

impl Script {
    fn new(catalog: Catalog) -> PlanResult<Self> {
        Ok(Script {
            catalog,
            queries: Vec::new(),
            reports: Vec::new(),
            problems: Vec::new(),
            settings: Settings::new(Options::default())?,
            variables: Vec::new(),
            literal_secrets: Vec::new(),
            shown: String::new(),
            warnings: Vec::new(),
            query_columns: None,
            unused_names: BTreeSet::new(),
            user_functions: BTreeSet::new(),
        })
    }

    /// Reads some statements of a text.
    pub fn read(statements: &[Statement], text: &str, extensions: Extensions) -> PlanResult<Self> {
        let mut script = on_large_stack(|| Script::of(statements, extensions))?;
        script.shown = without_secrets(text, &script.literal_secrets, &script.catalog.connectors);
        Ok(script)
    }

    pub fn print_reports(&self) -> tidegate::Result {
        Ok(tidegate::stdout::print(format_args!("{}", self.reports.join("\n")))?)
    }

    /// Leaves only the last `SELECT`, or else makes one of the last `INSERT`. Nothing is written any more, not even bad rows.
    pub fn keep_last_query(&mut self) {
        let select =
            self.queries.iter().rposition(|query| matches!(query.target, Target::Reader(_)));
        let last = select
            .or(self.queries.len().checked_sub(1))
            .map(|index| self.queries.swap_remove(index));
        let as_select = |WrittenQuery { statement, target }| {
            let (Target::Reader(query) | Target::Table(_, Insertion { query, .. })) = target;
            WrittenQuery { statement, target: Target::Reader(query) }
        };

        self.queries = last.into_iter().map(as_select).collect();
        self.settings.skips_bad_rows = self.settings.dead_letters.is_some();
        if self.settings.skips_bad_rows {
            self.warnings.push("the preview skips bad rows, and writes no dead letters".to_owned());
        }
    }

    pub fn has_select(&self) -> bool {
        self.queries.iter().any(|query| matches!(query.target, Target::Reader(_)))
    }

    /// Returns `true` if a table of its `SELECT` depends on the target of an `INSERT` before that.
    pub fn reads_after_insert(&self, depends: fn(&Table, &Table) -> bool) -> bool {
        let mut written = Vec::new();
        for WrittenQuery { target, .. } in &self.queries {
            match target {
                Target::Table(table, _) => written.push(&**table),
                Target::Reader(query) => {
                    let is_output =
                        |read: &Arc<Table>| written.iter().any(|table| depends(read, table));
                    return tables_in(query).iter().any(is_output);
                }
            }
        }
        false
    }

    /// Plans all queries, for a job in which their uids start with `prefix`. The script's own settings override the `edition`.
    pub fn plan(&self, reader: &Reader<'_>, prefix: &str, edition: Edition) -> PlanResult<Plan> {
        let planned = on_large_stack(|| self.plan_queries(&self.queries, reader, prefix, edition));
        Problem::all(self.problems.iter().chain(planned.as_ref().err()).cloned().collect())?;
        planned
    }

    fn plan_queries(
        &self,
        queries: &[WrittenQuery],
        reader: &Reader<'_>,
        prefix: &str,
        edition: Edition,
    ) -> PlanResult<Plan> {
        let mut plan = Plan { warnings: self.warnings.clone(), ..Plan::default() };
        let mut planner = Planner::new(&self.catalog, &self.settings, prefix, edition);
        let mut problems = Vec::new();

        for (index, WrittenQuery { statement, target }) in queries.iter().enumerate() {
            let mut planned = target.check_tables().and_then(|()| match target {
                Target::Reader(query) => add_select(&mut planner, &mut plan, reader, query),
                // The first statement for a table has taken the others along.
                Target::Table(table, _)
                    if insertions_into(table, &queries[..index]).next().is_some() =>
                {
                    Ok(())
                }
                Target::Table(table, _) => {
                    let answer = planner.insert(table, insertions_into(table, queries))?;
                    plan.inserts.push((table.clone(), answer));
                    Ok(())
                }
            });
            if problems.is_empty() {
                planned = planned.and_then(|()| check_files(&planner, &plan));
            }
            problems.extend(planned.err().map(|problem| statement.locate(problem)));
        }

        Problem::all(problems)?;
        planner.finish(&mut plan)?;
        Ok(plan)
    }
}

impl Target {
    /// Reports the options of all tables that it uses.
    fn check_tables(&self) -> PlanResult {
        let tables = match self {
            Target::Reader(query) => tables_in(query),
            Target::Table(table, insertion) => {
                [tables_in(&insertion.query), vec![table.clone()]].concat()
            }
        };
        Problem::all(tables.iter().filter_map(|table| table.problem.clone()).collect())
    }
}

fn insertions_into<'a>(
    table: &Arc<Table>,
    queries: &'a [WrittenQuery],
) -> impl Iterator<Item = (&'a Statement, &'a Insertion)> {
    queries.iter().filter_map(move |query| match &query.target {
        Target::Table(other, insertion) if Arc::ptr_eq(table, other) => {
            Some((&query.statement, insertion))
        }
        _ => None,
    })
}

fn add_select(
    planner: &mut Planner<'_>,
    plan: &mut Plan,
    reader: &Reader<'_>,
    query: &Query,
) -> PlanResult {
    plan.select = Some(match reader {
        _ if plan.select.is_some() => refuse!(
            "this job can have only one SELECT; write the others with INSERT INTO, or run them one by one"
        ),
        Reader::Terminal { has_checkpoints } => planner.print(query, *has_checkpoints)?,
        Reader::Program { fields, wish } => planner.for_program(query, fields, wish)?,
        Reader::Nobody(reason) => refuse!("{reason}"),
    });
    Ok(())
}

fn check_files(planner: &Planner<'_>, plan: &Plan) -> PlanResult {
    for (written, _) in &plan.inserts {
        if let Some(read) = planner.tables.iter().find(|read| read.reads_output_of(written)) {
            refuse!(near: &written.name, "'{}' would read what '{}' writes in the same job; write somewhere else, or use a view, or run them in turn with SET '{DML_SYNC}' = 'true' and no folder of checkpoints", read.name, written.name);
        }
    }
    Ok(())
}

fn on_large_stack<T: Send>(work: impl FnOnce() -> PlanResult<T> + Send) -> PlanResult<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || catch(|| Ok(work())));
        let ended = thread
            .map_err(|error| format!("could not start a thread to plan the query: {error}"))?
            .join();

        match ended.unwrap_or_else(|panic| Err(tidegate::Error::from_panic(&*panic))) {
            Ok(planned) => planned,
            Err(fault) => refuse!(
                "could not plan the query, which is a fault of Tidegate; please report it: {}",
                fault.message()
            ),
        }
    })
}
