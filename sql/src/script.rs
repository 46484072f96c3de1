//! Takes the statements of a script in turn, and plans its queries as one job.

use crate::catalog::{Catalog, CatalogTable};
use crate::functions::Functions;
use crate::options::{Options, Setting};
use crate::parse::{self, Command, Statement};
use crate::plan::Plan;
use crate::problem::{PlanResult, refuse};
use crate::settings::{JoinPlan, Settings};
use crate::shown::script::{has_literal_secret, without_secrets};
use crate::steps::{Planner, Query, Wish};
use crate::tables::{CONNECTORS, Listed, Table};
use arrow::datatypes::Fields;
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
            functions: Functions::built_in(),
            tables: Vec::new(),
            connectors: CONNECTORS.to_vec(),
        }
    }
}

/// The tables, settings and queries of a text.
pub struct Script {
    catalog: Catalog,
    connectors: Vec<Listed>,
    queries: Vec<(Statement, Target, Query)>,
    pub settings: Settings,
    /// The variables of the environment that its options use.
    pub variables: Vec<String>,
    /// The options that have a password in the text.
    pub literal_secrets: Vec<Setting>,
    /// The text without those.
    pub shown: String,
    warnings: Vec<String>,
}

/// The receiver of one query.
enum Target {
    Table { name: String, columns: Vec<String> },
    Reader,
}

impl Script {
    pub fn read(text: &str, extensions: Extensions) -> PlanResult<Self> {
        let Extensions { functions, tables, connectors } = extensions;
        on_large_stack(|| {
            let mut script = Script {
                catalog: Catalog::new(functions),
                connectors,
                queries: Vec::new(),
                settings: Settings::new(Options::default())?,
                variables: Vec::new(),
                literal_secrets: Vec::new(),
                shown: String::new(),
                warnings: Vec::new(),
            };
            tables.into_iter().try_for_each(|table| script.catalog.add(table))?;

            for statement in parse::split(text)? {
                let query = script
                    .apply(statement.parse()?)
                    .map_err(|problem| statement.locate(problem))?;
                script.queries.extend(query.map(|(target, query)| (statement, target, query)));
            }
            if script.queries.is_empty() {
                refuse!("the script has nothing to run; add a SELECT or an INSERT INTO");
            }

            script.warnings.append(script.catalog.warnings());
            script.settings = Settings::new(script.settings.options)?;
            script.shown = without_secrets(text, &script.literal_secrets, &script.connectors);
            Ok(script)
        })
    }

    fn apply(&mut self, command: Command) -> PlanResult<Option<(Target, Query)>> {
        match command {
            Command::Nothing => {}
            Command::Set(mut setting) => {
                self.expand(&mut setting)?;
                self.settings.options.0.push(setting);
            }
            Command::Function(name)
                if self.catalog.functions.get(&name.to_lowercase()).is_some() => {}
            Command::Function(name) => {
                refuse!(near: &name, "the function '{name}' can't be loaded from Java; write it in Rust, and add it with Sql::function(..)")
            }
            Command::Table { definition, may_exist: true }
                if self.catalog.has(&definition.name) => {}
            Command::Table { mut definition, .. } => {
                definition.options.iter_mut().try_for_each(|option| self.expand(option))?;
                self.catalog.define(
                    Table::new(&definition, &self.connectors, &mut self.warnings)?,
                    *definition,
                )?;
            }
            Command::View { name, may_exist: true, .. } if self.catalog.has(&name) => {}
            Command::View { name, columns, query, .. } => {
                self.catalog.add_view(&name, &columns, query)?
            }
            Command::Insert { table, columns, query } => {
                return Ok(Some((
                    Target::Table { name: table, columns },
                    self.catalog.plan(query, None)?,
                )));
            }
            Command::Select(query) => {
                return Ok(Some((Target::Reader, self.catalog.plan(query, None)?)));
            }
        }
        Ok(None)
    }

    fn expand(&mut self, option: &mut Setting) -> PlanResult {
        if has_literal_secret(&option.name, &option.value, &self.connectors) {
            self.literal_secrets.push(option.clone());
        }
        self.variables.extend(option.expand()?);
        Ok(())
    }

    /// Plans all queries, for a job in which their uids start with `prefix`. The script's own setting overrides `joins`.
    pub fn plan(&self, reader: &Reader<'_>, prefix: &str, joins: JoinPlan) -> PlanResult<Plan> {
        let joins = self.settings.join_plan.unwrap_or(joins);
        on_large_stack(|| {
            let mut plan = Plan { warnings: self.warnings.clone(), ..Plan::default() };
            let mut planner = Planner::new(&self.catalog, &self.settings, prefix, joins);

            for (statement, target, query) in &self.queries {
                let planned = match target {
                    Target::Table { name, columns } => {
                        self.add_insert(&mut planner, &mut plan, name, columns, query)
                    }
                    Target::Reader => add_select(&mut planner, &mut plan, reader, query),
                };
                planned
                    .and_then(|()| check_files(&planner, &plan))
                    .map_err(|problem| statement.locate(problem))?;
            }

            plan.has_found_keys = planner.has_found_keys;
            planner.finish(&mut plan)?;
            Ok(plan)
        })
    }

    fn add_insert(
        &self,
        planner: &mut Planner<'_>,
        plan: &mut Plan,
        name: &str,
        columns: &[String],
        query: &Query,
    ) -> PlanResult {
        let table = &self.catalog.table(name)?.table;
        if plan.inserts.iter().any(|(other, _)| other.name == name) {
            refuse!(near: name, "two statements write to '{name}'; make them one, with UNION ALL");
        }
        plan.inserts.push((table.clone(), planner.insert(table, columns, query)?));
        Ok(())
    }
}

fn add_select(
    planner: &mut Planner<'_>,
    plan: &mut Plan,
    reader: &Reader<'_>,
    query: &Query,
) -> PlanResult {
    plan.select = Some(match reader {
        _ if plan.select.is_some() => refuse!(
            "a script has only one SELECT; write the others with INSERT INTO, or run them one by one"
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
            refuse!(near: &written.name, "'{}' would read what '{}' writes in the same job; write somewhere else, or use a view", read.name, written.name);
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
