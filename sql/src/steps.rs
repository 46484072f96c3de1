//! Turns the planner's tree into steps for which we have operators.
//!
//! It takes two passes. The first moves conditions towards the tables, and finds out for each step which of its columns are
//! times, and whether its rows change. The second starts at the result, and compiles only the columns that are needed.

mod aggregate;
mod bounds;
mod clauses;
mod columns;
mod correlation;
mod edits;
mod flow;
mod forgetting;
mod frames;
mod group_by;
mod grouping_sets;
mod join;
mod join_keys;
mod names;
mod origins;
mod output;
mod over;
mod reader;
mod rising;
mod scan;
mod sets;
mod subquery;
mod temporal;
mod top;
mod union;
mod unnest;
mod window;

pub use clauses::{interval, with_plain_windows};
pub use output::{Insertion, Wish};

use crate::catalog::{Catalog, CatalogTable, is_subquery};
use crate::operators::stateful::Timing;
use crate::problem::{PlanResult, refuse};
use crate::row::Row;
use crate::settings::{Edition, JoinPlan, Settings};
use crate::tables::Table;
use columns::{ColumnInfo, Id, conjuncts, resolve};
use datafusion_expr::{Distinct, Expr, LogicalPlan};
use forgetting::Lasting;
use std::collections::HashMap;
use std::sync::Arc;

/// A query whose names are resolved.
pub type Query = LogicalPlan;

/// The part of a query that one operator computes.
#[expect(clippy::large_enum_variant, reason = "a step is always boxed as a whole")]
enum Step {
    /// A table, with an id for each stored column and one for a computed event time.
    Scan(Arc<CatalogTable>, Vec<Id>),
    Values(Vec<Row>, Vec<Id>),
    Union(Vec<Relation>, Vec<Id>),
    Windows(window::WindowsStep),
    Aggregate(aggregate::AggregateStep),
    Top(top::TopStep),
    Over(over::OverStep),
    Join(join::JoinStep),
    Unnest(unnest::UnnestStep),
}

/// A step, with the filters and expressions over its columns that no later step has taken yet.
struct Relation {
    uid: String,
    step: Box<Step>,
    filters: Vec<Expr>,
    outputs: Vec<Expr>,
    traits: Traits,
}

/// The facts that the first pass finds about a relation's rows.
#[derive(Clone, Default)]
struct Traits {
    /// Rows are also updated or deleted.
    changes: bool,
    /// Its step gets such rows, so it may show the result of [half an update](crate::operators::held).
    has_halves: bool,
    lasting: Lasting,
    /// The most joins without an end whose results change, on a way from a table to here.
    changing_joins: u32,
    is_bounded: bool,
    /// The most steps that group or rank on a way from a table to here. Checkpoints contain this number.
    level: usize,
    /// Describes the tables below it. Checkpoints contain this text.
    tables: String,
    /// The names of those tables.
    sources: Vec<String>,
    /// Columns that identify a changing row. All changes of that row come from one subtask, and so in order.
    key: Option<Vec<Id>>,
}

impl Traits {
    /// Returns the traits of a `GROUP BY` or a `ROW_NUMBER` that has this input.
    fn of_results(&self, changes: bool) -> Self {
        let lasting = if changes { self.lasting.max(Lasting::AsResults) } else { Lasting::No };
        Traits { lasting, level: self.level + 1, ..self.with_changes(changes) }
    }

    /// Returns the traits of a step that has this input.
    fn with_changes(&self, changes: bool) -> Self {
        Traits { changes, has_halves: self.changes, key: None, ..self.clone() }
    }

    /// Returns the traits of a step that has both inputs.
    fn and(&self, other: &Traits) -> Self {
        let changes = self.changes || other.changes;
        Traits {
            changes,
            has_halves: changes,
            lasting: self.lasting.max(other.lasting),
            changing_joins: self.changing_joins.max(other.changing_joins),
            is_bounded: self.is_bounded && other.is_bounded,
            level: self.level.max(other.level),
            tables: format!("{} and {}", self.tables, other.tables),
            sources: [&self.sources[..], &other.sources].concat(),
            key: None,
        }
    }
}

impl Relation {
    fn new(uid: String, step: Step, outputs: &[Id], traits: Traits) -> Self {
        Relation {
            uid,
            step: Box::new(step),
            filters: Vec::new(),
            outputs: columns::references(outputs),
            traits,
        }
    }

    /// Moves it out, for a step that will take its place.
    fn take(&mut self) -> Relation {
        let nothing = Step::Union(Vec::new(), Vec::new());
        std::mem::replace(self, Relation::new(String::new(), nothing, &[], Traits::default()))
    }

    /// Rewrites an expression over the results of `plan` into one over the columns of the step.
    fn bind(&self, expr: &Expr, plan: &LogicalPlan) -> PlanResult<Expr> {
        resolve(expr, plan.schema(), &self.outputs)
    }

    fn bind_all(&self, exprs: &[Expr], plan: &LogicalPlan) -> PlanResult<Vec<Expr>> {
        exprs.iter().map(|expr| self.bind(expr, plan)).collect()
    }
}

/// Plans all queries of one job.
pub struct Planner<'a> {
    catalog: &'a Catalog,
    settings: &'a Settings,
    /// The start of all uids in the job.
    prefix: &'a str,
    columns: Vec<ColumnInfo>,
    readings: Vec<scan::Reading>,
    /// All tables that are read or looked up.
    pub tables: Vec<Arc<Table>>,
    /// The target of the query, and the aliases around the present step.
    scope: Vec<String>,
    /// The number of steps that have asked for each uid.
    uids: HashMap<String, usize>,
    /// The input ends, and nobody wants the answers before that. So steps emit only then, and no row changes.
    is_final: bool,
    /// The query may compute a sum twice and compare the results, so they must not depend on the order of rows.
    has_subqueries: bool,
    join_plan: JoinPlan,
    edition: Edition,
    /// The plan differs from the one as written.
    has_found_keys: bool,
    warnings: Vec<String>,
}

impl<'a> Planner<'a> {
    pub fn new(
        catalog: &'a Catalog,
        settings: &'a Settings,
        prefix: &'a str,
        edition: Edition,
    ) -> Self {
        let usual = if edition == Edition::First { JoinPlan::AsWritten } else { JoinPlan::ByKeys };
        Planner {
            catalog,
            settings,
            prefix,
            columns: Vec::new(),
            readings: Vec::new(),
            tables: Vec::new(),
            scope: Vec::new(),
            uids: HashMap::new(),
            is_final: false,
            has_subqueries: false,
            join_plan: settings.join_plan.unwrap_or(usual),
            edition,
            has_found_keys: false,
            warnings: Vec::new(),
        }
    }

    /// Returns the rows of `plan` that meet some conditions over its results.
    fn lower(&mut self, plan: &LogicalPlan, conditions: Vec<Expr>) -> PlanResult<Relation> {
        // A random number is the same only between two steps, so its condition stays with its other uses.
        let (staying, moving): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(flow::reads_ambient);
        let mut relation = self.lower_node(plan, moving)?;
        relation.filters.extend(relation.bind_all(&staying, plan)?);
        Ok(relation)
    }

    fn lower_node(
        &mut self,
        plan: &LogicalPlan,
        mut conditions: Vec<Expr>,
    ) -> PlanResult<Relation> {
        let below = |values: &[Expr]| {
            conditions
                .iter()
                .map(|condition| resolve(condition, plan.schema(), values))
                .collect::<PlanResult<Vec<_>>>()
        };

        let mut relation = match plan {
            LogicalPlan::Filter(node) => {
                return self.lower(&node.input, [conjuncts(&node.predicate), conditions].concat());
            }
            LogicalPlan::Join(node) => {
                return match self.reordered(node, &conditions)? {
                    Some(relation) => Ok(relation),
                    None => self.join(node, conditions),
                };
            }
            LogicalPlan::SubqueryAlias(node) => {
                let columns: Vec<_> =
                    node.input.schema().columns().into_iter().map(Expr::from).collect();
                let conditions = below(&columns)?;
                return self.within(node.alias.table(), |this| this.lower(&node.input, conditions));
            }
            LogicalPlan::Projection(node) if window::is_window_table(node) => {
                return self.window_table(node, &conditions);
            }
            LogicalPlan::Projection(node) if unnest::is_unnest(node) => {
                return self.unnest(node, conditions);
            }
            LogicalPlan::Projection(node) if is_subquery(node) => {
                return self.subquery(node, conditions);
            }
            LogicalPlan::Projection(node) => {
                let input = self.lower(&node.input, below(&node.expr)?)?;
                return Ok(Relation { outputs: input.bind_all(&node.expr, &node.input)?, ..input });
            }
            LogicalPlan::TableScan(node) => self.scan(CatalogTable::of(node))?,
            LogicalPlan::Values(node) => self.values(&node.values)?,
            LogicalPlan::EmptyRelation(_) => self.values(&[Vec::new()])?,
            LogicalPlan::Union(node) if let Some(operation) = sets::operation_of(node) => {
                self.set_operation(node, operation)?
            }
            LogicalPlan::Union(node) => self.union(node)?,
            LogicalPlan::Aggregate(node) => self.group_by(node)?,
            LogicalPlan::Distinct(Distinct::All(input)) => self.distinct(input)?,
            LogicalPlan::Window(node) => self.window_functions(node, &mut conditions)?,
            LogicalPlan::Limit(node) => self.limit(node)?,
            LogicalPlan::Sort(_) => self.first_rows(plan, 0, None)?,
            _ => refuse!(
                "this form of query is not supported; the manual's page on queries has those that are"
            ),
        };

        // Columns are bound by position, so one too many would shift the others.
        assert_eq!(relation.outputs.len(), plan.schema().fields().len(), "the number of columns");
        relation.filters.extend(relation.bind_all(&conditions, plan)?);
        Ok(relation)
    }

    /// Plans steps whose uids contain a further name.
    fn within<T>(&mut self, name: &str, plan: impl FnOnce(&mut Self) -> T) -> T {
        self.scope.push(name.to_owned());
        let planned = plan(self);
        self.scope.pop();
        planned
    }

    /// Returns the uid of a new step. It has only names from the user's text, so that an edited query finds its state.
    fn uid(&mut self, kind: &str) -> String {
        let names = self
            .scope
            .iter()
            .map(String::as_str)
            .chain([kind])
            .filter(|name| !name.is_empty() && !name.starts_with('$'));
        let uid = names.collect::<Vec<_>>().join("/");

        match *self.uids.entry(uid.clone()).and_modify(|count| *count += 1).or_insert(1) {
            1 => uid,
            number => format!("{uid}#{number}"),
        }
    }

    /// Returns the timing of a step that has no window.
    fn without_window(&self) -> Timing {
        if self.is_final { Timing::AtEnd } else { self.at_once() }
    }

    fn at_once(&self) -> Timing {
        Timing::AtOnce { time_to_live: self.settings.time_to_live }
    }
}
