//! Joins. Their conditions tell the key, and how long a row can find partners.

use super::columns::{
    Id, Role, among, arguments_of, conjuncts, ids_in, references, resolve, with_offset,
};
use super::flow::{Compiled, Demand, Time, Wanted, check_repeatable, of_kind};
use super::{Planner, Relation, Step};
use crate::functions::markers::AS_OF;
use crate::operators::as_of::AsOf;
use crate::operators::join::Join;
use crate::operators::pairing::Pairing;
use crate::operators::stateful::{Stateful, Timing};
use crate::operators::windows::Window;
use crate::plan::Node;
use crate::problem::{Planned, refuse};
use datafusion_common::JoinType;
use datafusion_expr::{BinaryExpr, Expr, Operator, logical_plan};
use std::collections::BTreeSet;
use std::sync::Arc;

pub struct JoinStep {
    pub sides: [Side; 2],
    /// Conditions over the columns of both sides. Keys are taken out of them.
    pub conditions: Vec<Expr>,
    pub method: Method,
    pub timing: Timing,
}

pub struct Side {
    pub input: Relation,
    pub columns: Vec<Id>,
    pub keys: Vec<Expr>,
    pub time: Option<Time>,
    /// Its rows are kept even without a partner.
    pub is_outer: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Method {
    /// Both sides are stored. These are the least and the most by which the right row may be later than the left one.
    Symmetric(Option<[i64; 2]>),
    AsOf,
    Lookup,
}

const SIDES: [&str; 2] = ["left", "right"];

/// The conditions of a join, by the place at which they apply.
#[derive(Default)]
struct Placed {
    below: [Vec<Expr>; 2],
    within: Vec<Expr>,
    above: Vec<Expr>,
    as_of: Option<Expr>,
}

fn place(node: &logical_plan::Join, filters: Vec<Expr>, is_outer: [bool; 2]) -> Placed {
    let mut on = Vec::from_iter(node.filter.iter().flat_map(conjuncts));
    let marker = on.extract_if(.., |condition| arguments_of(condition, AS_OF).is_some()).next();
    let mut placed = Placed {
        as_of: marker.and_then(|marker| Some(arguments_of(&marker, AS_OF)?[0].clone())),
        ..Placed::default()
    };

    // A filter below a table with versions would let an older version match.
    let movable = if placed.as_of.is_some() { 1 } else { 2 };
    let side_of = |condition: &Expr| {
        let columns = condition.column_refs();
        [&node.left, &node.right][..movable]
            .iter()
            .position(|side| columns.iter().all(|column| side.schema().has_column(column)))
    };

    for condition in on {
        match side_of(&condition) {
            Some(side) if !is_outer[side] => placed.below[side].push(condition),
            _ => placed.within.push(condition),
        }
    }
    for condition in filters {
        match side_of(&condition) {
            Some(side) if !is_outer[1 - side] => placed.below[side].push(condition),
            _ if is_outer == [false; 2] => placed.within.push(condition),
            _ => placed.above.push(condition),
        }
    }
    placed
}

impl Planner<'_> {
    pub(super) fn join(
        &mut self,
        node: &logical_plan::Join,
        filters: Vec<Expr>,
    ) -> Planned<Relation> {
        let is_outer = match node.join_type {
            JoinType::Inner => [false, false],
            // The planner takes such a column from the side whose name sorts first, even if that side has no row.
            _ if !node.on.is_empty() => {
                refuse!(near: "JOIN", "an outer join with USING or NATURAL is not supported; write its condition after ON")
            }
            JoinType::Left => [true, false],
            JoinType::Right => [false, true],
            JoinType::Full => [true, true],
            _ => {
                refuse!(near: "JOIN", "SEMI and ANTI joins are not supported; join a SELECT DISTINCT, or use a LEFT JOIN with IS NULL")
            }
        };

        let Placed { below: [left, right], mut within, above, as_of } =
            place(node, filters, is_outer);
        within.extend(node.on.iter().map(|(left, right)| left.clone().eq(right.clone())));
        let left = self.lower(&node.left, left)?;
        let right = self.lower(&node.right, right)?;

        let as_of = as_of.map(|time| left.bind(&time, &node.left)).transpose()?;
        let sides = [self.side(left, 0, is_outer[0])?, self.side(right, 1, is_outer[1])?];
        let outputs = [&sides[0].columns[..], &sides[1].columns].concat();
        let bind = |conditions: &[Expr]| {
            conditions
                .iter()
                .map(|expr| resolve(expr, &node.schema, &references(&outputs)))
                .collect::<Planned<Vec<_>>>()
        };

        let mut step = JoinStep {
            sides,
            conditions: bind(&within)?,
            method: Method::Symmetric(None),
            timing: self.without_window(),
        };
        match as_of {
            Some(time) => self
                .join_versions(&mut step, &time)
                .map_err(|problem| problem.near("SYSTEM_TIME"))?,
            None => self.join_streams(&mut step)?,
        }

        let mut traits = step.sides[0].input.traits.and(&step.sides[1].input.traits);
        let is_endless =
            matches!((step.method, step.timing), (Method::Symmetric(_), Timing::AtOnce { .. }));
        traits.changes |= is_endless && is_outer.contains(&true);
        if is_endless && !traits.is_bounded && self.settings.time_to_live.is_none() {
            self.warnings.push(format!(
                "this join keeps all rows of {}; set 'table.exec.state.ttl' to limit that",
                traits.tables
            ));
        }

        // An inner join leaves its conditions to the next step, which checks them in batches.
        let filters =
            if is_outer.contains(&true) { bind(&above)? } else { step.conditions.clone() };
        Ok(Relation {
            filters,
            ..Relation::new(self.uid("join"), Step::Join(step), &outputs, traits)
        })
    }

    fn side(&mut self, input: Relation, index: usize, is_outer: bool) -> Planned<Side> {
        let columns = self.pass_on(&input.outputs, |role| role)?;
        for id in &columns {
            self.columns[*id].name.insert_str(0, &format!("{}.", SIDES[index]));
        }
        Ok(Side { input, columns, keys: Vec::new(), time: None, is_outer })
    }

    /// Takes the equalities between the sides as keys, if `is_key` accepts their right part.
    pub(super) fn find_keys(
        &self,
        step: &mut JoinStep,
        is_key: impl Fn(&Expr) -> bool,
    ) -> Planned<Vec<Expr>> {
        let mut pairs = Vec::new();
        for condition in std::mem::take(&mut step.conditions) {
            match step.comparison(&condition) {
                Some((left, Operator::Eq, right))
                    if let pair = self.below_step(&[left.clone(), right.clone()])?
                        && is_key(&pair[1]) =>
                {
                    pairs.push(pair)
                }
                _ => step.conditions.push(condition),
            }
        }
        pairs.sort_by_cached_key(|pair| self.names_of(pair));

        let as_written = pairs.iter().map(|pair| pair[1].clone()).collect();
        for mut pair in pairs {
            self.unify(pair.iter_mut().collect())?;
            step.sides.iter_mut().zip(pair).for_each(|(side, key)| side.keys.push(key));
        }
        Ok(as_written)
    }

    fn join_streams(&mut self, step: &mut JoinStep) -> Planned {
        let interval = self.find_interval(step);
        self.find_keys(step, |_| true)?;
        let window = self.common_window(step);

        for id in step.sides.iter().flat_map(|side| &side.columns) {
            let role = &mut self.columns[*id].role;
            if *role != Role::ProcessingTime {
                *role = role.within(window);
            }
        }

        if window.is_some() {
            step.timing = Timing::PerWindow;
        } else if let Some(Interval { times, lags, bounds }) = interval {
            step.timing = Timing::InEventTime { time_to_live: None };
            step.method = Method::Symmetric(Some(bounds));
            for (index, kept) in Join::kept_for(bounds).into_iter().enumerate() {
                step.sides[index].time = Some(Time::of(&self.sources(&times)[index], lags[index]));
                self.columns[times[index]].role = Role::EventTime { lag: kept.max(0) };
            }
        }
        self.forget_optional_times(step);
        Ok(())
    }

    /// A time that may be `NULL` is no use to later steps.
    pub(super) fn forget_optional_times(&mut self, step: &JoinStep) {
        for index in (0..2).filter(|index| step.sides[1 - index].is_outer) {
            step.sides[index].columns.iter().for_each(|id| self.columns[*id].role = Role::Plain);
        }
    }

    fn common_window(&self, step: &mut JoinStep) -> Option<Window> {
        let [left, right] = &mut step.sides;
        let (window, left_end) = self.window_in(&left.input, &left.keys)?;
        let (other, right_end) = self.window_in(&right.input, &right.keys)?;
        if window != other
            || !left.keys.iter().zip(&right.keys).any(|pair| pair == (&left_end, &right_end))
        {
            return None;
        }

        left.time = Some(Time::before(left_end));
        right.time = Some(Time::before(right_end));
        Some(window)
    }

    /// Finds two event times whose distance has both bounds. The conditions stay, so the bounds may include their ends.
    fn find_interval(&self, step: &JoinStep) -> Option<Interval> {
        if step.sides.iter().any(|side| side.input.traits.changes) {
            return None;
        }

        let limits = Vec::from_iter(step.conditions.iter().filter_map(|condition| {
            let (left, operator, right) = step.comparison(condition)?;
            let [(left, added), (right, subtracted)] = [left, right].map(with_offset);
            let lags = [self.role_of(left).lag()?, self.role_of(right).lag()?];
            Some((
                [*ids_in([left]).first()?, *ids_in([right]).first()?],
                lags,
                operator,
                added.checked_sub(subtracted)?,
            ))
        }));

        limits.iter().find_map(|&(times, lags, ..)| {
            let bounds_by = |operators: [Operator; 3]| {
                limits
                    .iter()
                    .filter(move |(other, _, operator, _)| {
                        *other == times && operators.contains(operator)
                    })
                    .map(|(.., bound)| *bound)
            };
            let lower = bounds_by([Operator::Lt, Operator::LtEq, Operator::Eq]).max()?;
            let upper = bounds_by([Operator::Gt, Operator::GtEq, Operator::Eq]).min()?;
            Some(Interval { times, lags, bounds: [lower, upper] })
        })
    }

    pub(super) fn compile_join(&mut self, step: JoinStep, demand: &Demand) -> Planned<Compiled> {
        let required = ids_in(&step.conditions);
        let needed: BTreeSet<Id> = &demand.needed | &required;
        let columns = step.sides.each_ref().map(|side| among(&side.columns, &needed));
        let layout = columns.concat();

        let is_outer = step.sides.each_ref().map(|side| side.is_outer);
        let own_conditions = if is_outer.contains(&true) { &step.conditions[..] } else { &[] };
        if demand.reader.is_some() {
            own_conditions.iter().try_for_each(check_repeatable)?;
        }
        let pairing = Pairing {
            keys: step.sides[0].keys.len(),
            widths: columns.each_ref().map(Vec::len),
            is_outer,
            condition: Arc::new(self.program(&layout, own_conditions, &references(&layout))?),
        };
        if step.method == Method::Lookup {
            return Ok((self.compile_lookup(step.sides, &columns, pairing)?, layout));
        }

        let mut parameters = of_kind(&step.kind(), step.timing)
            .fixed("ON", format_args!("({})", self.names_of(own_conditions)));
        let mut compile_side = |side: Side, index: usize| -> Planned<_> {
            let name = format!("{} ", SIDES[index]);
            let mut wanted = Wanted {
                keys: side.keys,
                values: self.sources(&columns[index]),
                time: side.time,
                reader: None,
            };
            let (slots, stored) = self.stored(demand, &columns[index], &required, &name);
            parameters = parameters.clone().and(stored).and(self.input_parameters(
                demand,
                &name,
                &side.input,
                &mut wanted,
            )?);
            Ok((self.flow(side.input, wanted)?, slots))
        };

        let [left, right] = step.sides;
        let (left, left_slots) = compile_side(left, 0)?;
        let (right, right_slots) = compile_side(right, 1)?;
        let slots = [left_slots, right_slots];
        let node = match step.method {
            Method::Symmetric(bounds) => Node::Join(
                [left, right],
                Stateful::new(Join { pairing, slots, bounds }, step.timing, parameters),
            ),
            _ => Node::AsOf(
                [left, right],
                Stateful::new(AsOf { pairing, slots }, step.timing, parameters),
            ),
        };
        Ok((node, layout))
    }
}

struct Interval {
    times: [Id; 2],
    lags: [i64; 2],
    bounds: [i64; 2],
}

impl JoinStep {
    /// Returns the parts of a comparison between the sides, that of the left side first.
    fn comparison<'a>(&self, condition: &'a Expr) -> Option<(&'a Expr, Operator, &'a Expr)> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
        let side_of = |part: &Expr| {
            let ids = ids_in([part]);
            self.sides
                .iter()
                .position(|side| !ids.is_empty() && ids.iter().all(|id| side.columns.contains(id)))
        };

        match (side_of(left)?, side_of(right)?) {
            (0, 1) => Some((left, *op, right)),
            (1, 0) => Some((right, op.swap()?, left)),
            _ => None,
        }
    }

    fn kind(&self) -> String {
        let kind = match self.sides.each_ref().map(|side| side.is_outer) {
            [false, false] => "JOIN",
            [true, false] => "LEFT JOIN",
            [false, true] => "RIGHT JOIN",
            [true, true] => "FULL JOIN",
        };

        match self.method {
            Method::Symmetric(None) => kind.to_owned(),
            Method::Symmetric(Some([lower, upper])) => format!("{kind} from {lower} to {upper} ms"),
            Method::AsOf | Method::Lookup => format!("{kind} AS OF"),
        }
    }
}
