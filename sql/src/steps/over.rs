//! Functions with `OVER`. Each different frame of a `SELECT` is a step, and `ORDER BY` a time is one without functions.

use super::aggregate::BoundCall;
use super::columns::{Id, Role, among, case, reference, references};
use super::edits::Memory;
use super::flow::{Compiled, Demand, Wanted, position_or_push};
use super::frames::{Completion, Over, SO_FAR};
use super::origins::level;
use super::{Planner, Relation, Step};
use crate::functions::aggregates::Aggregate;
use crate::functions::markers::ROW_NUMBER;
use crate::operators::frames::Frames;
use crate::operators::slots::Slots;
use crate::operators::sorting::Order;
use crate::plan::Node;
use crate::problem::{PlanResult, refuse};
use crate::row::types;
use arrow::datatypes::DataType;
use datafusion_expr::expr::{AggregateFunction, WindowFunction};
use datafusion_expr::{Expr, SortExpr, lit, logical_plan};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidegate::operator::StateParameters;
use tidegate_engine::operators::over::Bound;

/// The most different frames with one `ORDER BY`. Each copies all rows.
const MAX_FRAMES: usize = 32;

/// The functions that have the same `OVER`.
pub struct OverStep {
    input: Relation,
    pub over: Over,
    completion: Completion,
    columns: Vec<Id>,
    calls: Vec<BoundCall>,
    /// The results of `RANK` and `DENSE_RANK`.
    ranks: [Id; 2],
}

impl Planner<'_> {
    /// Appends the results of a node's functions to the outputs of its input.
    pub(super) fn over(
        &mut self,
        node: &logical_plan::Window,
        mut input: Relation,
    ) -> PlanResult<Relation> {
        let width = input.outputs.len();
        let mut left: Vec<_> = (width..).zip(&node.window_expr).collect();
        // The places of the results keep these constants until their step.
        input.outputs.resize(width + left.len(), lit(0_i64));

        for _ in 0..MAX_FRAMES {
            let mut bound = Vec::new();
            for (place, function) in &left {
                let Expr::WindowFunction(call) = input.bind(function, &node.input)? else {
                    unreachable!("the planner lists only calls")
                };
                bound.push((*place, self.over_of(&call)?, call));
            }

            // Uids must not depend on the order of the results.
            let Some(next) = bound
                .iter()
                .map(|(_, over, _)| over)
                .min_by_key(|over| self.describe_over(over))
                .cloned()
            else {
                return Ok(input);
            };
            bound.retain(|(_, over, _)| *over == next);
            left.retain(|(place, _)| bound.iter().all(|(taken, ..)| taken != place));

            let mut step = self.over_step(input, next)?;
            let mut outputs = references(&step.columns);
            for (place, _, call) in bound {
                outputs[place] = self.add_function(&mut step, &call)?;
            }
            input = self.relation_of(step, outputs, "over");
        }
        refuse!(
            "a SELECT has fewer than {MAX_FRAMES} different frames; put the others into a subquery"
        )
    }

    /// Sorts all rows of a stream.
    pub(super) fn sorted_by_time(
        &mut self,
        input: Relation,
        order: Vec<SortExpr>,
    ) -> PlanResult<Relation> {
        let step = self.over_step(input, Over { keys: Vec::new(), order, bounds: SO_FAR })?;
        let outputs = references(&step.columns);
        Ok(self.relation_of(step, outputs, "sorted"))
    }

    fn over_step(&mut self, input: Relation, over: Over) -> PlanResult<OverStep> {
        let completion = self.completion(&input, &over)?;
        let columns = self.pass_on(&input.outputs, |role| completion.role_after(role))?;
        if let Completion::Watermark(time) = &completion {
            for (id, _) in
                columns.iter().zip(&input.outputs).filter(|(_, value)| **value == time.value)
            {
                self.columns[*id].role = Role::EventTime { lag: 0 };
            }
        }

        let ranks = ["rank", "dense_rank"].map(|name| {
            let id = self.add_column(
                format!("{name}() {}", self.describe_over(&over)),
                DataType::Int64,
                Role::Plain,
            );
            self.columns[id].origin = vec![level(input.traits.level + 1)];
            id
        });
        Ok(OverStep { input, over, completion, columns, calls: Vec::new(), ranks })
    }

    fn relation_of(&mut self, step: OverStep, outputs: Vec<Expr>, kind: &str) -> Relation {
        let traits = step.input.traits.of_results(false);
        Relation { outputs, ..Relation::new(self.uid(kind), Step::Over(step), &[], traits) }
    }

    /// Adds the aggregates that a function needs to a step, and returns its result.
    fn add_function(&mut self, step: &mut OverStep, call: &WindowFunction) -> PlanResult<Expr> {
        let WindowFunction { fun, params } = call;
        let has_ties = !matches!(step.completion, Completion::Arrival);
        let mut add = |function: Aggregate, arguments: &[Expr]| {
            let function = Arc::new(function.into());
            let call = AggregateFunction::new_udf(
                function,
                arguments.to_vec(),
                params.distinct,
                params.filter.clone(),
                Vec::new(),
                None,
            );
            self.add_aggregate(step, &call)
        };

        match (fun.name(), &params.args[..]) {
            ("rank", _) if has_ties => Ok(reference(step.ranks[0])),
            ("dense_rank", _) if has_ties => Ok(reference(step.ranks[1])),
            (ROW_NUMBER | "rank" | "dense_rank", _) => add(Aggregate::Count, &[lit(1_i64)]),
            ("lag" | "lead", [value, rest @ ..]) => {
                let found = add(Aggregate::Last, std::slice::from_ref(value))?;
                let Some(default) = rest.get(1) else { return Ok(found) };

                let lacks = add(Aggregate::Count, &[lit(1_i64)])?.eq(lit(0_i64));
                let mut default = default.clone();
                if default.any_column_refs() {
                    step.columns.extend(self.pass_on(&[default], |_| Role::Plain)?);
                    default = reference(step.columns[step.columns.len() - 1]);
                }
                Ok(case(lacks, default, Some(found)))
            }
            (name, arguments) => {
                add(Aggregate::named(name).expect("only these are declared"), arguments)
            }
        }
    }

    fn add_aggregate(&mut self, step: &mut OverStep, call: &AggregateFunction) -> PlanResult<Expr> {
        let do_rows_leave = step.over.bounds[0] != Bound::Unbounded;
        let bound = self.call(call, &step.input.traits.with_changes(do_rows_leave))?;
        let result = bound.result;

        let over = self.describe_over(&step.over);
        self.columns[result].name += &format!(" {over}");
        step.calls.push(bound);
        Ok(reference(result))
    }

    pub(super) fn compile_over(
        &mut self,
        mut step: OverStep,
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        step.calls.retain(|bound| demand.needed.contains(&bound.result));
        step.calls.sort_by_key(|bound| &self.columns[bound.result].name);
        let (order, read) = step.place_values();

        let mut layout = among(&step.columns, &demand.needed);
        let (passed, stored) = self.stored(demand, &layout, &BTreeSet::new(), "");
        let mut wanted = Wanted {
            keys: step.over.keys.clone(),
            values: [read.clone(), self.sources(&layout)].concat(),
            time: step.completion.time(),
            ..Wanted::default()
        };

        let has_ranks = !among(&step.ranks, &demand.needed).is_empty();
        let mut results: Vec<_> = step.calls.iter().map(|bound| bound.result).collect();
        results.extend(step.ranks.iter().filter(|_| has_ranks));
        let suffix = format!(" {}", self.describe_over(&step.over));
        let names: Vec<_> =
            results.iter().map(|id| self.columns[*id].name.replace(&suffix, "")).collect();

        let parameters = self
            .over_parameters(&step, demand, &read, &mut wanted)?
            .and(stored)
            .fixed("OVER", suffix.trim_start())
            .fixed("list of functions", format_args!("({})", names.join(", ")));
        let unit = match read.first().map(|first| self.type_of(first)).transpose()? {
            Some(DataType::Decimal128(_, scale)) => 10_i128.pow(scale as u32),
            _ => 1,
        };
        let frames = Frames {
            keys: wanted.keys.len(),
            read: Slots::new(read.iter().map(|value| self.name_of(value)).collect()),
            passed,
            order,
            unit,
            calls: step.calls.into_iter().map(|bound| bound.call).collect(),
            names,
            has_ranks,
            parameters,
        };

        layout.extend(results);
        let frame = self.frame(step.over.bounds, &step.completion);
        Ok((Node::Over(self.flow(step.input, wanted)?, frame, frames), layout))
    }

    fn over_parameters(
        &self,
        step: &OverStep,
        demand: &Demand,
        read: &[Expr],
        wanted: &mut Wanted,
    ) -> PlanResult<StateParameters> {
        let has_results = !step.calls.is_empty() || !among(&step.ranks, &demand.needed).is_empty();
        let memory = match (&step.completion, step.over.bounds[0]) {
            (Completion::EndOfWindow(..), _) => Memory::Recent,
            (_, Bound::Unbounded) if has_results => Memory::Everything,
            _ => Memory::Recent,
        };
        let types = read.iter().map(|value| Ok(types::name(&self.type_of(value)?)));

        Ok(self
            .step_parameters(demand, &step.input.traits.sources, memory)
            .and(self.input_parameters(demand, "", &step.input, wanted)?)
            .and(self.origins("argument ", read))
            .fixed("list of types", types.collect::<PlanResult<Vec<_>>>()?.join(", ")))
    }
}

impl OverStep {
    /// Gives each value of the order and each argument its place. Returns the order, and all those values.
    fn place_values(&mut self) -> (Vec<Order>, Vec<Expr>) {
        let mut values = Vec::new();
        let sorts =
            if let Completion::Arrival = self.completion { &[] } else { &self.over.order[..] };
        let order = sorts.iter().map(|sort| Order {
            column: position_or_push(&mut values, sort.expr.clone()),
            ascends: sort.asc,
            has_nulls_first: sort.nulls_first,
        });
        let order = order.collect();

        for BoundCall { argument, call, .. } in &mut self.calls {
            call.column =
                (*argument != lit(1_i64)).then(|| position_or_push(&mut values, argument.clone()));
        }
        (order, values)
    }
}
