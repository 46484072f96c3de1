//! Steps that keep some rows of each key: top N, deduplication, `ORDER BY`, `LIMIT`, and the present rows of a changing table.

use super::columns::{Id, Role, among, reference};
use super::edits::{Memory, of_kind};
use super::flow::{Compiled, Demand, Time, Wanted, position_or_push};
use super::origins::level;
use super::reader::{Counting, Reader};
use super::{Lasting, Planner, Relation, Step};
use crate::catalog::is_subquery;
use crate::functions::markers::ROW_NUMBER;
use crate::operators::latest::{Duty, Latest};
use crate::operators::sorting::Order;
use crate::operators::stateful::{Stateful, Timing};
use crate::operators::top::Top;
use crate::plan::Node;
use crate::problem::{PlanResult, refuse};
use arrow::datatypes::DataType;
use datafusion_common::ScalarValue;
use datafusion_expr::{
    BinaryExpr, Expr, Limit, LogicalPlan, Operator, Projection, SortExpr, lit, logical_plan,
};
use std::collections::BTreeSet;
use tidegate::operator::StateParameters;

/// The rows that a step keeps of each key.
#[derive(Default)]
pub struct Selection {
    pub keys: Vec<Expr>,
    pub order: Vec<SortExpr>,
    pub limit: Option<usize>,
    /// A newer row comes first among those that the order doesn't tell apart.
    pub prefers_newer: bool,
    /// The input consists of upserts, and each replaces the row before it.
    pub replaces: bool,
    /// The number of rows is a `LIMIT`, which must not start again after a time to live.
    pub is_permanent: bool,
    /// Set if the step only brings the changes of a result into the order of its key.
    pub orders_result: Option<Ordered>,
}

/// The kind of result whose changes a step orders.
#[derive(Clone, Copy, PartialEq)]
pub enum Ordered {
    Upserts,
    /// Version 0.1.1 wrote these without such a step.
    Changes,
}

/// A step with a [`Selection`].
pub struct TopStep {
    pub input: Relation,
    pub selection: Selection,
    pub rank: Id,
    pub timing: Timing,
    columns: Vec<Id>,
    time: Option<Time>,
}

/// A plan, divided at its `ORDER BY`.
pub struct Sorted<'a> {
    pub input: &'a LogicalPlan,
    order: &'a [SortExpr],
    /// They remove the columns that only the order needs.
    projections: Vec<&'a Projection>,
}

impl<'a> Sorted<'a> {
    pub fn of(plan: &'a LogicalPlan) -> Self {
        match plan {
            LogicalPlan::Sort(node) => {
                Sorted { input: &node.input, order: &node.expr, projections: Vec::new() }
            }
            LogicalPlan::Projection(node)
                if let mut sorted = Sorted::of(&node.input)
                    && !sorted.order.is_empty()
                    && !is_subquery(node) =>
            {
                sorted.projections.push(node);
                sorted
            }
            _ => Sorted { input: plan, order: &[], projections: Vec::new() },
        }
    }

    pub fn uses_outer_columns(&self) -> bool {
        let projected = self.projections.iter().flat_map(|node| &node.expr);
        self.order.iter().map(|sort| &sort.expr).chain(projected).any(Expr::contains_outer)
    }

    /// Returns the order over the rows of its input.
    pub(super) fn order_of(&self, rows: &Relation) -> PlanResult<Vec<SortExpr>> {
        let bind = |sort: &SortExpr| Ok(sort.with_expr(rows.bind(&sort.expr, self.input)?));
        self.order.iter().map(bind).collect()
    }

    /// Gives the sorted rows the columns of the whole plan.
    pub(super) fn projected(&self, mut rows: Relation) -> PlanResult<Relation> {
        for node in &self.projections {
            rows.outputs = rows.bind_all(&node.expr, &node.input)?;
        }
        Ok(rows)
    }
}

/// Returns the number of rows to skip, and the last place to keep.
pub fn bounds_of(node: &Limit) -> PlanResult<(usize, Option<usize>)> {
    let count = |value: &Expr| match value.as_literal() {
        Some(ScalarValue::Int64(Some(count @ 0..))) => Ok(*count as usize),
        _ => refuse!(near: "LIMIT", "LIMIT and OFFSET take a literal number that isn't negative"),
    };

    let skipped = node.skip.as_deref().map_or(Ok(0), count)?;
    let limit = node.fetch.as_deref().map(count).transpose()?;
    Ok((skipped, limit.map(|limit| limit + skipped)))
}

impl Planner<'_> {
    pub(super) fn latest(&mut self, table: Relation, keys: &[Expr]) -> PlanResult<Relation> {
        let kind = format!("rows of {}", table.uid);
        self.top(
            table,
            Selection {
                keys: keys.to_vec(),
                limit: Some(1),
                replaces: true,
                prefers_newer: true,
                ..Selection::default()
            },
            &kind,
        )
    }

    /// Plans functions with `OVER`. A single `ROW_NUMBER()` may be a top N, which takes the conditions that its limit makes true.
    pub(super) fn window_functions(
        &mut self,
        node: &logical_plan::Window,
        conditions: &mut Vec<Expr>,
    ) -> PlanResult<Relation> {
        let input = self.lower(&node.input, Vec::new())?;
        let call = match &input.bind_all(&node.window_expr, &node.input)?[..] {
            [Expr::WindowFunction(call)] if call.fun.name() == ROW_NUMBER => call.clone(),
            _ => return self.over(node, input).map_err(|problem| problem.near("OVER")),
        };

        let rank = Expr::from(node.schema.qualified_field(input.outputs.len()));
        let limit = conditions
            .iter()
            .filter_map(|condition| limit_of(condition, &rank))
            .map(|(limit, _)| limit)
            .min();
        conditions.retain(|condition| {
            !limit_of(condition, &rank).is_some_and(|(_, says_no_more)| says_no_more)
        });

        let keys = call.params.partition_by.clone();
        if limit.is_none() && !self.is_final && self.window_in(&input, &keys).is_none() {
            if self.completion(&input, &self.over_of(&call)?).is_ok() {
                return self.over(node, input);
            }
            refuse!(near: "ROW_NUMBER", "ROW_NUMBER over a stream needs a limit; name it, and add a condition such as WHERE place <= 10 in an outer query");
        }
        self.top(
            input,
            Selection { keys, order: call.params.order_by.clone(), limit, ..Selection::default() },
            "top",
        )
    }

    pub(super) fn limit(&mut self, node: &Limit) -> PlanResult<Relation> {
        let (skipped, limit) = bounds_of(node)?;
        self.first_rows(&node.input, skipped, limit)
    }

    /// Returns the rows of `plan` up to the place `limit`, in the order that it has.
    pub(super) fn first_rows(
        &mut self,
        plan: &LogicalPlan,
        skipped: usize,
        limit: Option<usize>,
    ) -> PlanResult<Relation> {
        let sorted = Sorted::of(plan);
        let rows = self.lower(sorted.input, Vec::new())?;
        let order = sorted.order_of(&rows)?;

        if limit.is_none() && !self.is_final {
            return match self.sorted_by_time(rows, order) {
                Ok(rows) if skipped == 0 => sorted.projected(rows),
                _ => {
                    refuse!(near: "ORDER", "ORDER BY of a stream needs a LIMIT, because its rows don't end; add one, or sort final rows by their event time first")
                }
            };
        }

        let selection = Selection { order, limit, is_permanent: true, ..Selection::default() };
        sorted.projected(self.ranked(rows, selection, skipped)?)
    }

    /// Returns the rows of a selection without their ranks, and without the first `skipped` of each key.
    pub(super) fn ranked(
        &mut self,
        rows: Relation,
        selection: Selection,
        skipped: usize,
    ) -> PlanResult<Relation> {
        let mut relation = self.top(rows, selection, "order")?;
        if let Some(rank) = relation.outputs.pop()
            && skipped > 0
        {
            relation.filters.push(rank.gt(lit(skipped as i64)));
        }
        Ok(relation)
    }

    /// Returns the step whose outputs are those of its input, and then the rank.
    pub(super) fn top(
        &mut self,
        input: Relation,
        mut selection: Selection,
        kind: &str,
    ) -> PlanResult<Relation> {
        let (window, end) = self.window_in(&input, &selection.keys).unzip();
        selection.keys = self.in_stored_order(&selection.keys);
        let first_in_time = self.order_by_time(&input, &mut selection);
        let keeps_first = selection.order.is_empty()
            && !selection.prefers_newer
            && !input.traits.changes
            && selection.limit.is_some();

        let time_to_live = if selection.is_permanent { None } else { self.settings.time_to_live };
        let (timing, time) = match (end, first_in_time) {
            (Some(end), _) => (Timing::PerWindow, Some(Time::before(end))),
            _ if self.is_final && !keeps_first => (Timing::AtEnd, None),
            (_, Some(time)) => (Timing::InEventTime { time_to_live }, Some(time)),
            _ => (Timing::AtOnce { time_to_live }, None),
        };

        let mut values = input.outputs.clone();
        let order: Vec<_> = selection
            .order
            .iter()
            .map(|sort| position_or_push(&mut values, sort.expr.clone()))
            .collect();
        let keys: Vec<_> =
            selection.keys.iter().map(|key| position_or_push(&mut values, key.clone())).collect();
        // Each new version is the row that has just come, so it is as near to the watermark.
        let keeps_newest =
            selection.prefers_newer && selection.limit == Some(1) && !input.traits.changes;
        let columns = self.pass_on(&values, |role| match (role, timing) {
            (Role::EventTime { .. }, Timing::AtOnce { .. }) if keeps_newest => role,
            _ if keeps_first && window.is_none() => role,
            _ => role.within(window),
        })?;
        if let Timing::InEventTime { .. } = timing {
            self.columns[columns[order[0]]].role = Role::EventTime { lag: 0 };
        }

        let rank = self.add_column("row_number()", DataType::Int64, Role::Plain);
        self.columns[rank].origin = vec![level(input.traits.level + 1)];
        let outputs = [&columns[..input.outputs.len()], &[rank]].concat();
        let mut traits =
            input.traits.of_results(matches!(timing, Timing::AtOnce { .. }) && !keeps_first);
        traits.key = Some(
            keys.iter()
                .map(|index| columns[*index])
                .chain((selection.limit != Some(1)).then_some(rank))
                .collect(),
        );

        let step = TopStep { input, selection, rank, timing, columns, time };
        Ok(Relation::new(self.uid(kind), Step::Top(step), &outputs, traits))
    }

    /// Adapts an order by time alone. Returns the event time if the first row by it is wanted, which the watermark makes final.
    fn order_by_time(&self, input: &Relation, selection: &mut Selection) -> Option<Time> {
        let [SortExpr { expr: time, asc: ascends, .. }] = &selection.order[..] else { return None };

        match self.role_of(time) {
            Role::ProcessingTime => {
                selection.prefers_newer = !ascends;
                selection.order.clear();
                None
            }
            Role::EventTime { lag } if selection.limit == Some(1) && !input.traits.changes => {
                selection.prefers_newer = !ascends;
                ascends.then(|| Time::of(time, lag))
            }
            _ => None,
        }
    }

    pub(super) fn compile_top(&mut self, step: TopStep, demand: &Demand) -> PlanResult<Compiled> {
        let TopStep { input, selection, rank, mut timing, columns, time } = step;
        let mut layout = among(&columns, &demand.needed);
        let (order, described) = self.order_of(&selection, &columns, &mut layout);

        let keys = selection.keys.len();
        let values = self.sources(&layout);
        let is_key = values.iter().map(|value| selection.keys.contains(value)).collect();
        let mut wanted = Wanted { keys: selection.keys.clone(), values, time, ..Wanted::default() };

        let (slots, mut stored) = self.stored(demand, &layout, &BTreeSet::new(), "");
        if selection.replaces && demand.forwards_upserts() {
            stored = StateParameters::default();
        }
        let compared = self.compared_in(&input, &wanted);
        let sorted: Vec<_> = order.iter().map(|part| reference(layout[part.column])).collect();
        let mut parameters = of_kind("top N", timing)
            .and(self.step_parameters(
                demand,
                &input.traits.sources,
                selection.memory(timing, demand),
            ))
            .and(self.input_parameters(demand, "", &input, &mut wanted)?)
            .and(self.precision_parameters(demand, "", &compared, &mut wanted)?)
            .and(stored)
            .and(self.origins("order ", &sorted))
            .fixed("order", format_args!("({described})"))
            .fixed("limit", selection.limit.map_or("none".to_owned(), |limit| limit.to_string()));

        let retracts = input.traits.changes;
        let only_rises = self.only_rises(&input, &wanted, &selection.order);
        if retracts && selection.orders_result.is_none() {
            wanted.reader.counting = Counting::Yes;
            parameters = parameters.and(self.kept_rows(demand, only_rises));
        }
        wanted.reader.is_new_order = selection.orders_result == Some(Ordered::Changes);
        if timing.expires()
            && (self.must_keep(input.traits.lasting, wanted.reader.counting)
                || self.must_keep(Lasting::AsResults, demand.counting()))
        {
            timing = timing.without_expiry();
        }
        if timing.expires() && selection.orders_result.is_none() {
            self.warn_of_forgetting(&input.traits, demand);
            self.warn_of_stored_pairs(&input.traits);
        }

        let joins = self.outlived_joins(&input.traits, wanted.reader.counting);
        let input = self.flow(input, wanted)?;
        if selection.replaces {
            let latest = Latest { keys, slots, duty: duty_for(demand), is_key };
            return Ok((Node::Latest(input, Stateful::new(latest, timing, parameters)), layout));
        }

        let has_rank = demand.needed.contains(&rank);
        layout.extend(has_rank.then_some(rank));
        let top = Top {
            keys,
            slots,
            order,
            limit: selection.limit.unwrap_or(usize::MAX),
            prefers_newer: selection.prefers_newer,
            retracts,
            only_rises,
            has_rank,
            passes_deletions: selection.orders_result.is_some(),
        };
        Ok((Node::Top(input, Stateful::new(top, timing, parameters).outliving(joins)), layout))
    }

    /// Returns the order of a step with its description, and adds the columns that it needs to `layout`.
    fn order_of(
        &self,
        selection: &Selection,
        columns: &[Id],
        layout: &mut Vec<Id>,
    ) -> (Vec<Order>, String) {
        let mut order = Vec::new();
        let mut described = Vec::new();

        for sort in &selection.order {
            let is_sorted = |id: &Id| self.columns[*id].source.as_ref() == Some(&sort.expr);
            let Some(id) = columns.iter().copied().find(is_sorted) else { continue };

            let column = position_or_push(layout, id);
            let part = Order { column, ascends: sort.asc, has_nulls_first: sort.nulls_first };
            described.push(format!("{} {part}", self.name_of(&reference(id))));
            order.push(part);
        }

        described.extend(selection.prefers_newer.then(|| "newest first".to_owned()));
        (order, described.join(", "))
    }
}

impl Selection {
    fn memory(&self, timing: Timing, demand: &Demand) -> Memory {
        let is_copy = self.replaces && demand.reader.as_ref().is_some_and(Reader::has_key_of_step);
        if self.orders_result.is_some() {
            Memory::Nothing
        } else if is_copy || timing == Timing::PerWindow {
            Memory::Recent
        } else {
            Memory::Everything
        }
    }
}

fn duty_for(demand: &Demand) -> Duty {
    match &demand.reader {
        _ if demand.forwards_upserts() => Duty::Forwarding,
        Some(reader) if reader.has_key_of_step() => Duty::VersionsByKey,
        _ => Duty::ExactVersions,
    }
}

/// Returns the highest rank that a condition accepts, and `true` if it accepts all up to that.
fn limit_of(condition: &Expr, rank: &Expr) -> Option<(usize, bool)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    let (operator, bound) = match (&**left, &**right) {
        (column, Expr::Literal(ScalarValue::Int64(Some(bound)), _)) if column == rank => {
            (*op, *bound)
        }
        (Expr::Literal(ScalarValue::Int64(Some(bound)), _), column) if column == rank => {
            (op.swap()?, *bound)
        }
        _ => return None,
    };

    let bound = bound.max(0) as usize;
    match operator {
        Operator::LtEq => Some((bound, true)),
        Operator::Lt => Some((bound.saturating_sub(1), true)),
        Operator::Eq => Some((bound, bound <= 1)),
        _ => None,
    }
}
