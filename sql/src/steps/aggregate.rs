//! The step that aggregates rows by keys, for `GROUP BY` and `DISTINCT`.

use super::columns::{Id, among, case, ids_in, reference, references};
use super::edits::{Memory, of_kind};
use super::flow::{Compiled, Demand, Time, Wanted, position_or_push};
use super::origins::level;
use super::reader::Counting;
use super::window::WindowsStep;
use super::{Lasting, Planner, Relation, Step, Traits, columns::Role};
use crate::functions::aggregates::Aggregate;
use crate::functions::typed::Typed;
use crate::operators::accumulator::Call;
use crate::operators::aggregate::{Aggregates, Groups};
use crate::operators::slots::Slots;
use crate::operators::stateful::{Stateful, Timing};
use crate::operators::windows::{Shape, Window};
use crate::plan::Node;
use crate::problem::{PlanResult, refuse};
use crate::row::types;
use datafusion_expr::expr::AggregateFunction;
use datafusion_expr::planner::ContextProvider;
use datafusion_expr::{Expr, LogicalPlan, lit};
use std::collections::HashMap;
use std::sync::Arc;
use tidegate::operator::StateParameters;

/// A `GROUP BY` or `DISTINCT`.
pub struct AggregateStep {
    input: Relation,
    keys: Vec<Id>,
    calls: Vec<BoundCall>,
    grouping: Grouping,
    time: Option<Time>,
}

impl AggregateStep {
    /// Returns `true` if its groups never lose a row.
    pub(super) fn only_adds(&self) -> bool {
        !self.input.traits.changes
    }

    /// Returns `true` if it has one group of all rows.
    pub(super) fn is_total(&self) -> bool {
        self.keys.is_empty() && matches!(self.grouping, Grouping::Keys(_))
    }

    /// Returns the results that aren't `NULL` without rows.
    pub(super) fn results_of_nothing(&self) -> PlanResult<HashMap<Id, Expr>> {
        let mut results = HashMap::new();
        for BoundCall { result, call, .. } in &self.calls {
            let value = call.result(&call.create());
            if !value.is_null() {
                results.extend(
                    Typed::of_value(&value, &call.result_type)?
                        .constant
                        .map(|value| (*result, lit(value))),
                );
            }
        }
        Ok(results)
    }

    /// Iterates over the results that a further row never moves back in an order.
    pub(super) fn moving_forward(
        &self,
        ascends: bool,
        has_nulls_first: bool,
    ) -> impl Iterator<Item = Id> {
        let moves_forward = move |bound: &&BoundCall| match bound.call.function {
            Aggregate::Count => !ascends,
            Aggregate::Max => !ascends && !has_nulls_first,
            Aggregate::Min => ascends && !has_nulls_first,
            _ => false,
        };
        self.calls.iter().filter(moves_forward).map(|bound| bound.result)
    }
}

/// The operator that keeps the groups.
enum Grouping {
    /// The engine's windows, in which a row is added once, however many of them it is in. They append their bounds.
    Windows(Window, [Id; 3]),
    Keys(Timing),
}

/// An aggregate over the columns of its input.
pub(super) struct BoundCall {
    pub result: Id,
    /// It is `NULL` for the rows that a `FILTER` leaves out.
    pub argument: Expr,
    pub call: Call,
}

impl Planner<'_> {
    pub(super) fn distinct(&mut self, input: &LogicalPlan) -> PlanResult<Relation> {
        let input = self.lower(input, Vec::new())?;
        self.distinct_rows(input)
    }

    pub(super) fn distinct_rows(&mut self, input: Relation) -> PlanResult<Relation> {
        let keys = input.outputs.clone();
        self.aggregate(input, keys, Vec::new(), "distinct")
    }

    /// Returns distinct rows that come as changes, so that a repeated one renews its time to live in the next step.
    pub(super) fn renewed_keys(&mut self, input: Relation) -> PlanResult<Relation> {
        let mut rows = self.distinct_rows(input)?;
        if let Step::Aggregate(step) = &*rows.step {
            rows.traits.changes |= matches!(step.grouping, Grouping::Keys(Timing::AtOnce { .. }));
        }
        Ok(rows)
    }

    pub(super) fn plain_call(
        &mut self,
        function: Aggregate,
        argument: &Expr,
        input: &Relation,
    ) -> PlanResult<BoundCall> {
        let function = Arc::new(function.into());
        let arguments = vec![argument.clone()];
        let call = AggregateFunction::new_udf(function, arguments, false, None, Vec::new(), None);
        self.call(&call, &input.traits)
    }

    pub(super) fn call(
        &mut self,
        call: &AggregateFunction,
        input: &Traits,
    ) -> PlanResult<BoundCall> {
        let retracts = input.changes;
        let name = call.func.name();
        let function = Aggregate::named(name).expect("only these are declared");
        let arguments = &call.params.args;
        let types = arguments
            .iter()
            .map(|argument| self.type_of(argument))
            .collect::<PlanResult<Vec<_>>>()?;
        let result_type = function.result_type(&types)?;

        let Some(separator) = self.typed(arguments.get(1).unwrap_or(&lit(",")))?.value() else {
            refuse!(near: name, "the separator of LISTAGG must be a literal");
        };

        let is_distinct = call.params.distinct;
        let mut argument = arguments[0].clone();
        if function == Aggregate::Array {
            argument =
                self.catalog.get_function_meta("row").expect("it is built in").call(vec![argument]);
        }
        let mut label = match function {
            _ if is_distinct => format!("{name}(DISTINCT {})", self.names_of(arguments)),
            Aggregate::Count if argument == lit(1_i64) => "count(*)".to_owned(),
            _ => format!("{name}({})", self.names_of(arguments)),
        };
        if let Some(filter) = &call.params.filter {
            label += &format!(" FILTER (WHERE {})", self.name_of(filter));
            argument = case(*filter.clone(), argument, None);
        }

        let result = self.add_column(label, result_type.clone(), Role::Plain);
        let is_exact_spread =
            matches!(function, Aggregate::Spread { .. }) && !result_type.is_floating();
        self.columns[result].is_sum =
            is_exact_spread || matches!(function, Aggregate::Sum | Aggregate::Average);
        self.columns[result].origin = self.origin_of(&argument);
        self.columns[result].origin.push(level(input.level + 1));
        let call = Call {
            function,
            column: None,
            argument_type: types[0].clone(),
            result_type,
            is_distinct,
            retracts,
            separator,
        };
        Ok(BoundCall { result, argument, call })
    }

    /// Returns the step whose outputs are `keys`, and then the results of the calls.
    pub(super) fn aggregate(
        &mut self,
        mut input: Relation,
        mut keys: Vec<Expr>,
        mut calls: Vec<BoundCall>,
        kind: &str,
    ) -> PlanResult<Relation> {
        let (window, end) = self.window_among(&keys).unzip();
        let mut time = end.map(Time::before);
        let mut grouping = Grouping::Keys(if window.is_some() {
            Timing::PerWindow
        } else {
            self.without_window()
        });
        let mut bounds = Vec::new();

        if !input.traits.changes && self.can_replace_windows(&input, &keys, &calls)? {
            let Step::Windows(step) = *input.step else { unreachable!("it has just been checked") };
            keys = self.below_step(&keys)?;
            for call in &mut calls {
                call.argument = self.below_step(std::slice::from_ref(&call.argument))?.remove(0);
            }

            let filters = self.below_step(&input.filters)?;
            input = step.input;
            input.filters.extend(filters);
            time = (!step.window.is_by_clock).then_some(step.time);
            grouping = Grouping::Windows(step.window, step.bounds);
            bounds = references(&step.bounds);
        }

        if self.has_subqueries && matches!(grouping, Grouping::Keys(_)) {
            calls.iter_mut().for_each(|bound| make_exact(&mut bound.call));
        }

        let mut stored_keys = self.in_stored_order(&keys);
        stored_keys.retain(|key| !bounds.contains(key));
        let kept_window = if bounds.is_empty() { window } else { None };
        let key_ids = self.pass_on(&stored_keys, |role| role.within(kept_window))?;
        let output_of = |key: Expr| {
            stored_keys
                .iter()
                .position(|stored| *stored == key)
                .map_or(key, |index| reference(key_ids[index]))
        };
        let results = self.results_of(&calls);
        let outputs = keys.into_iter().map(output_of).chain(references(&results)).collect();

        let is_running = matches!(grouping, Grouping::Keys(Timing::AtOnce { .. }));
        let mut traits =
            input.traits.of_results(is_running && (input.traits.changes || !calls.is_empty()));
        traits.key = Some(key_ids.clone());

        let step = Step::Aggregate(AggregateStep { input, keys: key_ids, calls, grouping, time });
        Ok(Relation { outputs, ..Relation::new(self.uid(kind), step, &[], traits) })
    }

    /// Returns the columns of the results, and notes which are copies.
    fn results_of(&mut self, calls: &[BoundCall]) -> Vec<Id> {
        let results: Vec<Id> = calls.iter().map(|call| call.result).collect();
        let definition = |call: &BoundCall| {
            (self.columns[call.result].name.clone(), self.in_originals(&call.argument))
        };
        let definitions: Vec<_> = calls.iter().map(definition).collect();

        self.find_copies(&results, &definitions);
        results
    }

    /// Returns `true` if the input has just got its windows, and their bounds serve only as keys.
    fn can_replace_windows(
        &self,
        input: &Relation,
        keys: &[Expr],
        calls: &[BoundCall],
    ) -> PlanResult<bool> {
        let Step::Windows(WindowsStep { window, partition, bounds: ids, .. }) = &*input.step else {
            return Ok(false);
        };
        let bounds = references(ids);
        let others: Vec<_> = keys.iter().filter(|key| !bounds.contains(key)).cloned().collect();

        if let (Shape::Session { .. }, Some(partition)) = (window.shape, partition)
            && self.in_stored_order(partition) != self.in_stored_order(&self.below_step(&others)?)
        {
            return Ok(false);
        }
        let used = ids_in(
            others.iter().chain(&input.filters).chain(calls.iter().map(|call| &call.argument)),
        );
        Ok(bounds[..2].iter().all(|bound| keys.contains(bound)) && among(ids, &used).is_empty())
    }

    pub(super) fn aggregate_clause(&self, step: &AggregateStep) -> String {
        let mut keys: Vec<_> = step.keys.iter().map(|id| self.columns[*id].name.clone()).collect();
        if let Grouping::Windows(window, _) = &step.grouping {
            keys.push(window.to_string());
        }

        let word = if step.calls.is_empty() { "DISTINCT" } else { "GROUP BY" };
        if keys.is_empty() { format!("{word} ()") } else { format!("{word} {}", keys.join(", ")) }
    }

    pub(super) fn compile_aggregate(
        &mut self,
        step: AggregateStep,
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        let AggregateStep { input, keys, mut calls, grouping, time } = step;

        // A copy isn't computed again, so one that an edit adds has the past of its original.
        calls.retain(|call| demand.needed.iter().any(|id| self.original(*id) == call.result));

        let mut wanted = Wanted { keys: self.sources(&keys), time, ..Wanted::default() };
        for BoundCall { argument, call, .. } in &mut calls {
            if *argument != lit(1_i64) {
                call.column =
                    Some(keys.len() + position_or_push(&mut wanted.values, argument.clone()));
            }
        }

        let has_windows =
            matches!(grouping, Grouping::Windows(..) | Grouping::Keys(Timing::PerWindow));
        let parameters = self.group_parameters(demand, &input, &calls, has_windows, &mut wanted)?;
        wanted.reader.counting = Counting::Yes;

        let mut layout = keys.clone();
        layout.extend(calls.iter().map(|call| call.result));
        let names = calls.iter().map(|call| self.columns[call.result].name.clone()).collect();
        let aggregates = Aggregates {
            calls: calls.into_iter().map(|bound| bound.call).collect(),
            slots: Slots::new(names),
            parameters,
        };

        match grouping {
            Grouping::Windows(window, bounds) => {
                layout.extend(bounds);
                Ok((Node::WindowAggregate(self.flow(input, wanted)?, window, aggregates), layout))
            }
            Grouping::Keys(timing) => {
                let groups = Groups::new(aggregates, keys.len());
                let mut step = self.step_of_groups(groups, timing, &input.traits, demand);
                let mut input = self.flow(input, wanted)?;
                let has_exact_floats = step.logic.aggregates.calls.iter().any(|call| call.retracts);
                if timing == Timing::AtEnd && !has_exact_floats {
                    self.allow_summaries(&mut input, &mut step.logic);
                }
                Ok((Node::Groups(input, step), layout))
            }
        }
    }

    /// Returns the operator of a `GROUP BY`, with the time to live that is safe between its input and its reader.
    fn step_of_groups(
        &mut self,
        groups: Groups,
        mut timing: Timing,
        input: &Traits,
        demand: &Demand,
    ) -> Stateful<Groups> {
        let keeps_input = self.must_keep(input.lasting, Counting::Yes);
        if keeps_input || self.must_keep(Lasting::AsResults, demand.counting()) {
            timing = timing.without_expiry();
        }

        if timing.expires() {
            self.warn_of_forgetting(input, demand);
            let is_extreme = |call: &Call| call.function.chooses() || call.function.gathers();
            if groups.aggregates.calls.iter().any(is_extreme) {
                self.warn_of_stored_pairs(input);
            }
        }

        let parameters = of_kind("GROUP BY", timing).and(groups.aggregates.parameters.clone());
        let joins = self.outlived_joins(input, Counting::Yes);
        Stateful::new(groups, timing, parameters).outliving(joins)
    }

    fn group_parameters(
        &self,
        demand: &Demand,
        input: &Relation,
        calls: &[BoundCall],
        has_windows: bool,
        wanted: &mut Wanted,
    ) -> PlanResult<StateParameters> {
        let memory = if has_windows { Memory::Recent } else { Memory::Everything };
        let aggregates: Vec<_> = calls
            .iter()
            .map(|bound| (bound.result, types::name(&bound.call.argument_type)))
            .collect();

        let mut compared = self.compared_in(input, wanted);
        let distinct = calls.iter().filter(|bound| bound.call.is_distinct);
        compared.extend(distinct.map(|bound| bound.argument.clone()));

        Ok(self
            .step_parameters(demand, &input.traits.sources, memory)
            .and(self.input_parameters(demand, "", input, wanted)?)
            .and(self.aggregate_parameters(demand, &aggregates, has_windows))
            .and(self.precision_parameters(demand, "", &compared, wanted)?))
    }
}

/// Makes a sum of floats independent of the order of its rows, as it is for rows that may be taken back.
fn make_exact(call: &mut Call) {
    let is_sum = matches!(call.function, Aggregate::Sum | Aggregate::Average);
    call.retracts |= is_sum && call.argument_type.is_floating();
}
