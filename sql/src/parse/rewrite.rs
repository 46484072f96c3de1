//! Prepares a query for DataFusion's planner, which lacks some of Flink's forms and silently ignores others.

use super::nodes::{alias, arguments_of, call, name_of, values_of};
use super::{Hint, MAX_PARTS, Path, position, too_many_tables};
use super::{expressions, grouping, subqueries, unnest, windows};
use crate::functions::markers::AS_OF;
use crate::options::Setting;
use crate::problem::{PlanResult, Problem, refuse};
use datafusion_sql::sqlparser::ast::{
    BinaryOperator, Distinct, Expr, GroupByExpr, Ident, Join, JoinConstraint, JoinOperator,
    LimitClause, ObjectName, Query, Select, SelectItem, Spanned, TableAlias, TableFactor,
    TableVersion, VisitMut, VisitorMut, visit_expressions_mut,
};
use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

/// Planning takes quadratic time in the number of columns.
const MAX_COLUMNS: usize = 2000;

/// The start of the name that a table with a hint gets. Its index follows.
pub const HINTED: &str = "$hinted ";

/// Visits the queries of a script.
#[derive(Default)]
pub struct Rewrite {
    functions: Vec<String>,
    /// The number of tables and subqueries that each view stands for. It can double with each view.
    sizes: HashMap<String, usize>,
    /// The queries that are being visited, the innermost last.
    levels: Vec<Level>,
    unnamed_subqueries: usize,
    /// The size of the query that has been left last.
    last_size: usize,
    /// The files that queries name instead of a table.
    pub files: Vec<Ident>,
    /// The hints of the statement that no table has taken yet.
    pub hints: Vec<Hint>,
    pub hinted: Vec<(Path, Vec<Setting>)>,
    draws: u64,
    pub warnings: Vec<String>,
}

/// A query that is being visited.
#[derive(Default)]
struct Level {
    size: usize,
    /// The names of the next queries inside it, which are those of `WITH`. The first comes last.
    names: Vec<String>,
    subqueries: subqueries::Places,
}

impl Rewrite {
    pub fn new(functions: Vec<String>) -> Self {
        Rewrite { functions, ..Rewrite::default() }
    }

    /// Rewrites a query or an expression. Later queries may refer to it as `view`.
    pub fn apply(&mut self, node: &mut impl VisitMut, view: Option<&str>) -> PlanResult {
        let names = view.into_iter().map(str::to_owned).collect();
        self.levels = vec![Level { names, ..Level::default() }];
        node.visit(self).break_value().map_or(Ok(()), Err)
    }

    fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("the outermost level stays")
    }

    fn enter_query(&mut self, query: &mut Query) -> PlanResult {
        if query.with.as_ref().is_some_and(|with| with.recursive) {
            refuse!(near: "RECURSIVE", "RECURSIVE is not supported; write one JOIN for each level");
        }
        subqueries::mark_set_operations(&mut query.body)?;

        if let Some(fetch) = query
            .fetch
            .take_if(|fetch| fetch.quantity.is_some() && !fetch.percent && !fetch.with_ties)
        {
            let offset = match query.limit_clause.take() {
                Some(LimitClause::LimitOffset { offset, .. }) => offset,
                _ => None,
            };
            query.limit_clause = Some(LimitClause::LimitOffset {
                limit: fetch.quantity,
                offset,
                limit_by: Vec::new(),
            });
        }
        if query.fetch.is_some() {
            refuse!(near: "FETCH", "this form of FETCH is not supported; write LIMIT and a number");
        }

        if !self.level().names.is_empty() {
            self.check_order(query);
        }

        let named = query.with.iter().flat_map(|with| with.cte_tables.iter().rev());
        self.levels.push(Level {
            size: 1,
            names: named.map(|table| table.alias.name.value.clone()).collect(),
            ..Level::default()
        });
        Ok(())
    }

    /// Warns of an order that a view or subquery loses, as in Flink, while other databases keep it.
    fn check_order(&mut self, inner: &Query) {
        let has_limit = inner.limit_clause.is_some() || inner.fetch.is_some();
        if let Some(order) = inner.order_by.as_ref().filter(|_| !has_limit) {
            self.warnings.push(format!(
                "{:.80} has no effect in a view, a subquery or WITH without a LIMIT; put it into the outer query",
                order.to_string()
            ));
        }
    }

    fn leave_query(&mut self) -> PlanResult {
        let size = self.levels.pop().map_or(0, |level| level.size);
        if size > MAX_PARTS {
            return Err(too_many_tables());
        }

        self.last_size = size;
        match self.level().names.pop() {
            Some(name) => {
                _ = self
                    .sizes
                    .entry(name)
                    .and_modify(|known| *known = size.max(*known))
                    .or_insert(size)
            }
            None => self.level().size += size,
        }
        Ok(())
    }

    /// Rewrites a node whose parts have been rewritten.
    fn expression(&mut self, node: &mut Expr) -> PlanResult {
        if matches!(node, Expr::InSubquery { .. } | Expr::AnyOp { .. } | Expr::AllOp { .. }) {
            // Such a subquery may run a second time, to find its `NULL`s.
            self.level().size += self.last_size;
        }

        let marker = match &*node {
            Expr::Function(function)
                if let name = name_of(function)
                    && grouping::FUNCTIONS.contains(&&*name)
                    && !self.functions.contains(&name) =>
            {
                grouping::marker(function).map(Some)
            }
            other => self.level().subqueries.leave(other),
        };
        match marker.map_err(|problem| problem.at(position(node.span())))? {
            Some(marker) => *node = marker,
            None => expressions::rewrite(node, &self.functions, &mut self.draws)?,
        }
        Ok(())
    }

    fn relation(&mut self, relation: &mut TableFactor) -> PlanResult {
        match relation {
            _ if unnest::is_unnest(relation) => self.level().size += 1,
            TableFactor::TableFunction { expr: Expr::Function(function), alias } => {
                *relation = windows::table(&function.name, arguments_of(function), alias.take())?;
            }
            TableFactor::Table { name, args: Some(list), alias, .. } => {
                *relation = windows::table(name, &list.args, alias.take())?
            }
            TableFactor::Table { name, version: Some(_), .. } => {
                refuse!(at: position(name.span()), "FOR SYSTEM_TIME AS OF belongs to the right table of a JOIN or LEFT JOIN with ON")
            }
            TableFactor::Table { name, sample: None, alias, .. } => self.table(name, alias)?,
            TableFactor::Derived { lateral: false, sample: None, subquery, .. } => {
                self.check_order(subquery)
            }
            TableFactor::NestedJoin { .. } => {}
            other => {
                refuse!(at: position(other.span()), "FROM takes tables, files, subqueries, windows and UNNEST; instead of LATERAL, use a JOIN, or UNNEST an array that a function returns")
            }
        }

        // Without a qualifier, the planner takes a column in HAVING for the result that has the same name.
        if let TableFactor::Derived { alias: missing @ None, .. } = relation {
            self.unnamed_subqueries += 1;
            *missing = Some(alias(Ident::new(format!("${}", self.unnamed_subqueries))));
        }
        Ok(())
    }

    fn table(&mut self, name: &mut ObjectName, own_alias: &mut Option<TableAlias>) -> PlanResult {
        let parts: Vec<_> = name.0.iter().filter_map(|part| part.as_ident().cloned()).collect();
        let ([table] | [_, table] | [_, _, table]) = &parts[..] else {
            refuse!(at: position(name.span()), "unknown table {name}: the name of a file needs quotes, as in FROM '{name}'");
        };

        if let Some(index) = self.hints.iter().position(|hint| hint.table == position(table.span)) {
            *name = Ident::with_span(table.span, format!("{HINTED}{}", self.hinted.len())).into();
            own_alias.get_or_insert(alias(table.clone()));
            let path = parts.iter().map(|part| part.value.clone()).collect();
            self.hinted.push((path, self.hints.remove(index).options));
        }
        if table.quote_style == Some('\'') {
            self.files.push(table.clone());
        }
        let size = self.sizes.get(&table.value).copied().unwrap_or(1);
        self.level().size += size;
        Ok(())
    }
}

fn flow(result: PlanResult) -> ControlFlow<Problem> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

impl VisitorMut for Rewrite {
    type Break = Problem;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Problem> {
        flow(self.enter_query(query))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Problem> {
        flow(self.leave_query())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Problem> {
        flow(rewrite_select(select))
    }

    fn pre_visit_table_factor(&mut self, relation: &mut TableFactor) -> ControlFlow<Problem> {
        flow(self.relation(relation))
    }

    fn pre_visit_expr(&mut self, node: &mut Expr) -> ControlFlow<Problem> {
        self.level().subqueries.enter(node);
        flow(super::tuples::expand(node))
    }

    fn post_visit_expr(&mut self, node: &mut Expr) -> ControlFlow<Problem> {
        flow(self.expression(node))
    }
}

fn rewrite_select(select: &mut Select) -> PlanResult {
    let place = position(select.select_token.0.span);
    if matches!(select.distinct, Some(Distinct::On(_)))
        || select.into.is_some()
        || select.prewhere.is_some()
    {
        refuse!(at: place, "this form of SELECT is not supported; use ROW_NUMBER() for one row per key, and INSERT INTO to write");
    }
    if select.projection.len() > MAX_COLUMNS {
        refuse!(at: place, "a SELECT has at most {MAX_COLUMNS} columns");
    }

    name_columns(select);
    super::named_windows::expand(select);
    for from in &mut select.from {
        let mut only_left = name_of_relation(&from.relation);
        from.joins.iter_mut().for_each(|join| mark_version(join, only_left.take()));
    }
    if select.from.len() > MAX_PARTS {
        return Err(too_many_tables());
    }
    unnest::group(&mut select.from);

    if let GroupByExpr::Expressions(keys, _) = &mut select.group_by
        && !keys.is_empty()
    {
        *keys = grouping::keys_of(std::mem::take(keys))?;
    }
    Ok(())
}

/// Names each result after the user's text. A name that is taken gets a number, as in Flink.
fn name_columns(select: &mut Select) {
    let relations = select.from.iter().flat_map(|from| {
        std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
    });
    let tables: Vec<&Ident> = relations.filter_map(name_of_relation).collect();
    let mut taken = HashSet::new();

    for item in &mut select.projection {
        let (expr, name, is_column) = match &*item {
            SelectItem::ExprWithAlias { expr, alias } => (expr, alias.value.clone(), false),
            SelectItem::UnnamedExpr(expr @ Expr::Identifier(name)) => {
                (expr, name.value.clone(), true)
            }
            SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(path)) => {
                let is_column =
                    path.len() == 2 && tables.iter().any(|table| table.value == path[0].value);
                (expr, path[path.len() - 1].value.clone(), is_column)
            }
            SelectItem::UnnamedExpr(expr) => (expr, title(expr), false),
            _ => continue,
        };

        let mut candidates = std::iter::once(name.clone())
            .chain((0_usize..).map(|number| format!("{name}{number}")));
        let unique =
            candidates.find(|candidate| taken.insert(candidate.clone())).unwrap_or_default();
        if !is_column || unique != name {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::new(unique) };
        }
    }
}

fn title(expr: &Expr) -> String {
    match expr {
        Expr::Function(function)
            if name_of(function) == "cast"
                && let [value, data_type, ..] = &values_of(arguments_of(function))[..] =>
        {
            format!("CAST({} AS {})", title(value), data_type.to_string().trim_matches('\''))
        }
        // The parser has rearranged their arguments.
        Expr::Function(function)
            if let Some(name @ ("map" | "json_object" | "json_array" | "is_json")) =
                name_of(function).strip_prefix('$') =>
        {
            name.to_uppercase()
        }
        other => other.to_string(),
    }
}

fn name_of_relation(relation: &TableFactor) -> Option<&Ident> {
    match relation {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::TableFunction { alias: Some(alias), .. } => Some(&alias.name),
        TableFactor::Table { name, .. } => name.0.last()?.as_ident(),
        _ => None,
    }
}

/// Moves `FOR SYSTEM_TIME AS OF` into the condition of its join, because the planner would drop it.
fn mark_version(join: &mut Join, only_left: Option<&Ident>) {
    use JoinOperator::{Inner, Join, Left, LeftOuter};

    if let Join(constraint) | Inner(constraint) | Left(constraint) | LeftOuter(constraint) =
        &mut join.join_operator
        && let JoinConstraint::On(condition) = constraint
        && let TableFactor::Table { version, .. } = &mut join.relation
        && let Some(TableVersion::ForSystemTimeAsOf(time)) = version
    {
        // The time is that of the left side, even if the right one has a column with its name.
        if let (Expr::Identifier(column), Some(table)) = (&*time, only_left) {
            *time = Expr::CompoundIdentifier(vec![table.clone(), column.clone()]);
        }
        let marker = call(AS_OF, vec![time.clone()]);
        *condition = Expr::BinaryOp {
            left: condition.clone().into(),
            op: BinaryOperator::And,
            right: marker.into(),
        };
        *version = None;
    }
}

/// Reads each `AS OF proctime` as a call, as Flink does if the left side has no such column.
pub fn call_proctime(query: &mut Query) {
    _ = visit_expressions_mut(query, |node| {
        if let Expr::Function(marker) = node
            && name_of(marker) == AS_OF
            && marker.args.to_string().trim_end_matches([')', '`']).ends_with(".proctime")
        {
            *node = call(AS_OF, vec![call("proctime", Vec::new())]);
        }
        ControlFlow::<()>::Continue(())
    });
}
