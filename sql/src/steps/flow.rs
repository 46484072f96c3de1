//! The second pass: compiles a relation for the step that reads it.

use super::columns::{Id, Role, id_of, ids_in};
use super::reader::{Counting, Reader, Use};
use super::{Planner, Relation, Step, Traits};
use crate::calc::Program;
use crate::calc::compile::{Compiler, move_last_uses};
use crate::functions::{ambient, clock};
use crate::operators::calc::{Calc, EventTime, FineTimes, Repeats};
use crate::plan::{Flow, Node};
use crate::problem::{PlanResult, refuse};
use crate::row::types;
use datafusion_common::Column;
use datafusion_common::tree_node::TreeNode;
use datafusion_expr::Expr;
use std::collections::BTreeSet;

/// The input of a step: its key, then other values.
#[derive(Default)]
pub struct Wanted {
    pub keys: Vec<Expr>,
    pub values: Vec<Expr>,
    /// The values that decide, as a filter does, whether the step gives any rows.
    pub deciding: Vec<Expr>,
    pub time: Option<Time>,
    pub reader: Reader,
    pub fine_times: Option<FineTimes>,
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
    /// The columns that the filters after it read.
    pub filtered: BTreeSet<Id>,
    pub has_filters: bool,
    /// The one that gets its changes, if it makes any.
    pub reader: Option<Reader>,
}

impl Demand {
    /// Tells whether a later step sums or ranks its changing rows.
    pub fn counting(&self) -> Counting {
        self.reader.as_ref().map_or(Counting::No, |reader| reader.counting)
    }

    /// Returns `true` if all its rows go to a table with the same key, which needs no old versions.
    pub fn forwards_upserts(&self) -> bool {
        let is_upsert = |reader: &Reader| reader.usage == Use::WritesUpserts;
        self.reader.as_ref().is_some_and(is_upsert) && !self.has_filters
    }
}

/// An operator, and the columns of its rows.
pub type Compiled = (Node, Vec<Id>);

impl Planner<'_> {
    pub(super) fn flow(&mut self, relation: Relation, wanted: Wanted) -> PlanResult<Flow> {
        let Relation { uid, step, filters, traits, .. } = relation;
        let Wanted { keys, values, deciding, time, reader, fine_times } = wanted;

        let mut outputs = [&keys[..], &values].concat();
        let time = time.map(|Time { value, offset, lag }| {
            let name = self.name_of(&value);
            let zone = match self.role_of(&value) {
                Role::WindowEnd(window) if offset < 0 => window.zone,
                _ => None,
            };
            EventTime { column: position_or_push(&mut outputs, value), offset, zone, lag, name }
        });
        if traits.changes {
            let stored = if reader.usage == Use::Stores { &outputs } else { &keys };
            filters.iter().chain(stored).try_for_each(check_repeatable)?;
        }

        let demand = Demand {
            uid,
            needed: ids_in(filters.iter().chain(&outputs)),
            filtered: ids_in(filters.iter().chain(&deciding)),
            has_filters: !filters.is_empty(),
            reader: traits.changes.then_some(reader),
        };
        let repeats = self.repeats(&step, &traits, &demand);
        let clause = self.clause_of(&step);
        let clause_after = self.clause_after(&step, &filters, &outputs);
        let (node, layout) = match *step {
            Step::Scan(table, ids) => self.compile_scan(&table, &ids, &filters, &demand)?,
            Step::Values(rows, ids) => (Node::Values(rows), ids),
            Step::Union(branches, ids) => self.compile_union(branches, &ids, &demand)?,
            Step::Windows(step) => self.compile_windows(step, &demand)?,
            Step::Unnest(step) => self.compile_unnest(step, &demand)?,
            Step::Aggregate(step) => self.compile_aggregate(step, &demand)?,
            Step::Top(step) => self.compile_top(step, &demand)?,
            Step::Over(step) => self.compile_over(step, &demand)?,
            Step::Join(step) => self.compile_join(step, traits.lasting, &demand)?,
        };

        let mut calc = self.calc(&layout, &filters, &outputs, keys.len(), time)?;
        calc.clause = clause_after;
        calc.repeats = repeats;
        calc.fine_times = fine_times;
        if traits.changes && traits.has_halves {
            calc.doubt_failures();
        }
        Ok(Flow { uid: demand.uid, clause, node: Box::new(node), changes: traits.changes, calc })
    }

    /// Decides whether the reader of a step needs the updates that change none of its columns.
    fn repeats(&self, step: &Step, traits: &Traits, demand: &Demand) -> Repeats {
        let Some(reader) = &demand.reader else { return Repeats::Drop };
        let has_time_to_live = self.settings.time_to_live.is_some();

        let is_table = matches!(step, Step::Top(top) if top.selection.replaces);
        let guesses =
            is_table && (demand.forwards_upserts() || reader.has_key_of_step() && has_time_to_live);
        let renews = has_time_to_live
            && reader.usage == Use::Stores
            && !self.outlasts(traits.lasting, reader.counting);

        if guesses || renews { Repeats::Keep } else { Repeats::DropIfKnown }
    }

    pub(super) fn calc(
        &self,
        layout: &[Id],
        filters: &[Expr],
        outputs: &[Expr],
        keys: usize,
        time: Option<EventTime>,
    ) -> PlanResult<Calc> {
        let columns = outputs
            .iter()
            .map(|output| Ok(types::column(&self.name_of(output), self.type_of(output)?)));
        Ok(Calc::new(
            self.program(layout, filters, outputs)?,
            columns.collect::<PlanResult<_>>()?,
            keys,
            time,
        ))
    }

    pub(super) fn program(
        &self,
        layout: &[Id],
        filters: &[Expr],
        outputs: &[Expr],
    ) -> PlanResult<Program> {
        let find = |column: &Column| {
            let id = id_of(column);
            let own = layout.iter().position(|known| *known == id);
            let original = || layout.iter().position(|known| *known == self.original(id));
            let position = own.or_else(original).expect("a step has all needed columns");
            (position, self.columns[id].data_type.clone())
        };
        let compiler = || Compiler::new(&self.catalog.functions, &find);
        let columns = layout.iter().map(|id| &self.columns[*id]);

        let mut program = Program {
            reads_ambient: filters.iter().chain(outputs).any(reads_ambient),
            inputs: columns
                .clone()
                .map(|column| types::column(&column.name, column.data_type.clone()))
                .collect(),
            sums: columns
                .enumerate()
                .filter(|(_, column)| column.is_sum)
                .map(|(index, column)| (index, column.name.clone()))
                .collect(),
            filters: filters
                .iter()
                .map(|filter| compiler().filter(filter, self.name_of(filter)))
                .collect::<PlanResult<_>>()?,
            outputs: outputs
                .iter()
                .map(|output| compiler().output(output, self.name_of(output)))
                .collect::<PlanResult<_>>()?,
        };
        move_last_uses(&mut program.outputs);
        Ok(program)
    }
}

pub fn position_or_push<T: PartialEq>(list: &mut Vec<T>, item: T) -> usize {
    list.iter().position(|known| *known == item).unwrap_or_else(|| {
        list.push(item);
        list.len() - 1
    })
}

fn first_call(expr: &Expr, is_wanted: fn(&str, &[Expr]) -> bool) -> Option<String> {
    let mut found = None;
    _ = expr.exists(|part| {
        if let Expr::ScalarFunction(call) = part
            && is_wanted(call.name(), &call.args)
        {
            found = Some(call.name().trim_start_matches('$').to_owned());
        }
        Ok(found.is_some())
    });
    found
}

pub fn reads_ambient(expr: &Expr) -> bool {
    first_call(expr, |name, _| ambient::FUNCTIONS.contains(&name)).is_some()
}

/// Returns the first function in an expression whose result is another one each time, such as one of the clock.
pub fn clock_in(expr: &Expr) -> Option<String> {
    first_call(expr, |name, arguments| {
        ambient::FUNCTIONS.contains(&name) || arguments.is_empty() && clock::is_clock(name)
    })
}

/// The old version of a row is computed again when it changes, and must come out the same.
pub fn check_repeatable(expr: &Expr) -> PlanResult {
    if let Some(clock) = clock_in(expr) {
        refuse!(near: &clock, "{} can't be used on rows that change, except for a column of the final SELECT that isn't a key; use a time from the data", clock.to_uppercase());
    }
    Ok(())
}
