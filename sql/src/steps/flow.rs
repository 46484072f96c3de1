//! The second pass: compiles a relation for the step that reads it, and says on what the state of that step depends.

use super::columns::{Id, arguments_of, id_of, ids_in};
use super::{Planner, Relation, Step};
use crate::calc::Program;
use crate::calc::compile::{Compiler, move_last_uses};
use crate::functions::time::CLOCKS;
use crate::operators::calc::{Calc, EventTime};
use crate::operators::slots::Slots;
use crate::operators::stateful::Timing;
use crate::plan::{Flow, Node};
use crate::problem::{Planned, refuse};
use crate::row::types;
use datafusion_common::Column;
use datafusion_common::tree_node::TreeNode;
use datafusion_expr::Expr;
use std::collections::BTreeSet;
use tidegate::operator::StateParameters;

/// The input of a step: its key, then other values.
#[derive(Default)]
pub struct Wanted {
    pub keys: Vec<Expr>,
    pub values: Vec<Expr>,
    pub time: Option<Time>,
    /// Describes the step, if it stores the rows.
    pub reader: Option<String>,
}

/// The time by which a step holds its rows.
#[derive(Clone)]
pub struct Time {
    pub value: Expr,
    pub offset: i64,
    pub lag: i64,
}

impl Time {
    pub fn of(value: &Expr, lag: i64) -> Self {
        Time { value: value.clone(), offset: 0, lag }
    }

    /// Returns the last millisecond of a window.
    pub fn before(end: Expr) -> Self {
        Time { value: end, offset: -1, lag: 0 }
    }
}

/// The rest of the query, as one step sees it.
pub struct Demand {
    pub uid: String,
    pub needed: BTreeSet<Id>,
    /// Describes the step that gets its changes, if it makes any.
    pub reader: Option<String>,
}

/// An operator, and the columns of its rows.
pub type Compiled = (Node, Vec<Id>);

impl Planner<'_> {
    pub(super) fn flow(&mut self, relation: Relation, wanted: Wanted) -> Planned<Flow> {
        let Relation { uid, step, filters, traits, .. } = relation;
        let mut outputs = [&wanted.keys[..], &wanted.values].concat();
        let time = wanted.time.map(|Time { value, offset, lag }| {
            let name = self.name_of(&value);
            EventTime { column: position_or_push(&mut outputs, value), offset, lag, name }
        });
        if traits.changes && wanted.reader.is_some() {
            filters.iter().chain(&outputs).try_for_each(check_repeatable)?;
        }

        let reader = traits.changes.then(|| wanted.reader.unwrap_or("the result".to_owned()));
        let demand =
            Demand { uid: uid.clone(), needed: ids_in(filters.iter().chain(&outputs)), reader };
        let (node, layout) = match *step {
            Step::Scan(table, ids) => self.compile_scan(&table, &ids, &demand),
            Step::Values(rows, ids) => (Node::Values(rows), ids),
            Step::Union(branches, ids) => self.compile_union(branches, &ids, &demand)?,
            Step::Windows(step) => self.compile_windows(step, &demand)?,
            Step::Aggregate(step) => self.compile_aggregate(step, &demand)?,
            Step::Top(step) => self.compile_top(step, &demand)?,
            Step::Join(step) => self.compile_join(step, &demand)?,
        };

        let calc = self.calc(&layout, &filters, &outputs, wanted.keys.len(), time)?;
        Ok(Flow { uid, node: Box::new(node), calc })
    }

    pub(super) fn calc(
        &self,
        layout: &[Id],
        filters: &[Expr],
        outputs: &[Expr],
        keys: usize,
        time: Option<EventTime>,
    ) -> Planned<Calc> {
        let columns = outputs
            .iter()
            .map(|output| Ok(types::column(&self.name_of(output), self.type_of(output)?)));
        Ok(Calc::new(
            self.program(layout, filters, outputs)?,
            columns.collect::<Planned<_>>()?,
            keys,
            time,
        ))
    }

    pub(super) fn program(
        &self,
        layout: &[Id],
        filters: &[Expr],
        outputs: &[Expr],
    ) -> Planned<Program> {
        let find = |column: &Column| {
            let id = id_of(column);
            (
                layout
                    .iter()
                    .position(|known| *known == id)
                    .expect("a step has all needed columns"),
                self.columns[id].data_type.clone(),
            )
        };
        let compiler = || Compiler::new(&self.catalog.functions, &find);
        let columns = layout.iter().map(|id| &self.columns[*id]);

        let mut program = Program {
            input_types: columns.clone().map(|column| column.data_type.clone()).collect(),
            sums: columns
                .enumerate()
                .filter(|(_, column)| column.is_sum)
                .map(|(index, column)| (index, column.name.clone()))
                .collect(),
            filters: filters
                .iter()
                .map(|filter| compiler().filter(filter, self.name_of(filter)))
                .collect::<Planned<_>>()?,
            outputs: outputs
                .iter()
                .map(|output| compiler().output(output, self.name_of(output)))
                .collect::<Planned<_>>()?,
        };
        move_last_uses(&mut program.outputs);
        Ok(program)
    }

    /// Returns the parameters that all steps with state have. `side` tells the inputs of a join apart.
    pub(super) fn input_parameters(
        &self,
        demand: &Demand,
        side: &str,
        input: &Relation,
        wanted: &mut Wanted,
    ) -> Planned<StateParameters> {
        let key = format!("({})", self.names_of(&wanted.keys));
        let condition = format!("({})", self.names_of(&input.filters));
        let kind = if input.traits.changes { "changes" } else { "new rows" };
        let mut parameters = StateParameters::default()
            .auxiliary()
            .fixed(&format!("{side}key"), &key)
            .fixed(&format!("{side}input"), kind);

        for value in &wanted.keys {
            parameters = parameters.fixed(
                &format!("type of {side}key {}", self.name_of(value)),
                types::name(&self.type_of(value)?),
            );
        }
        if let Some(time) = &wanted.time {
            parameters = parameters.fixed(&format!("{side}event time"), self.name_of(&time.value));
        }

        // With another condition, a step would be asked to take back rows that it never got. And of several steps with one
        // name, only their inputs tell which is which.
        let name = demand.uid.rsplit_once('#').map_or(&*demand.uid, |(name, _)| name);
        let is_namesake = self.uids.get(name) > Some(&1);
        let may_change = !input.traits.changes && !is_namesake;
        parameters =
            parameters.changeable(&format!("{side}WHERE"), &condition, move |_| may_change);
        let may_move = side.is_empty() && !is_namesake;
        parameters =
            parameters.changeable(&format!("{side}table"), &input.traits.tables, move |_| may_move);

        // A new reader would get updates of rows that it has never seen.
        if let Some(reader) = &demand.reader {
            parameters = parameters.fixed("reader", reader);
        }
        wanted.reader = Some(format!("'{}' by {key} where {condition}", demand.uid));
        Ok(parameters)
    }

    /// Returns the slots for the columns that a step stores. A column may be new, unless it is `required`.
    pub(super) fn stored(
        &self,
        demand: &Demand,
        ids: &[Id],
        required: &BTreeSet<Id>,
        side: &str,
    ) -> (Slots, StateParameters) {
        let quoted = |id: &Id| format!("`{}`", self.columns[*id].name);
        let required = Vec::from_iter(ids.iter().filter(|id| required.contains(id)).map(quoted));
        let list = format!("({})", Vec::from_iter(ids.iter().map(quoted)).join(", "));
        let has_required = move |saved: &str| required.iter().all(|name| saved.contains(name));

        let mut parameters =
            StateParameters::default().changeable(&format!("stored {side}row"), list, has_required);
        for column in ids.iter().map(|id| &self.columns[*id]) {
            parameters = parameters
                .fixed(&format!("type of {}", column.name), types::name(&column.data_type));
        }
        (
            Slots::new(&demand.uid, ids.iter().map(|id| self.columns[*id].name.clone()).collect()),
            parameters,
        )
    }
}

pub fn of_kind(kind: &str, timing: Timing) -> StateParameters {
    StateParameters::of_kind(&format!("{kind} {timing}"))
}

pub fn position_or_push<T: PartialEq>(list: &mut Vec<T>, item: T) -> usize {
    list.iter().position(|known| *known == item).unwrap_or_else(|| {
        list.push(item);
        list.len() - 1
    })
}

/// The old version of a row is computed again when it changes, and must come out the same.
pub fn check_repeatable(expr: &Expr) -> Planned {
    for clock in CLOCKS {
        if expr.exists(|part| Ok(arguments_of(part, clock).is_some()))? {
            refuse!(near: clock, "{} can't be used on rows that change, except in the final SELECT; use a time from the data", clock.to_uppercase());
        }
    }
    Ok(())
}
