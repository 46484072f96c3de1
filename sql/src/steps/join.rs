//! Joins. Their conditions tell the key, and how long a row can find partners.

use super::columns::{Id, Role, among, arguments_of, conjuncts, ids_in, references, resolve};
use super::edits::{Memory, of_kind};
use super::flow::{Compiled, Demand, Time, Wanted, check_repeatable, reads_ambient};
use super::{Lasting, Planner, Relation, Step, Traits};
use crate::calc::intervals::with_offset;
use crate::functions::markers::AS_OF;
use crate::operators::join::{Bounds, Expiry, Join};
use crate::operators::lifetimes::Lifetimes;
use crate::operators::pairing::{Pairing, Side};
use crate::operators::slots::Slots;
use crate::operators::stateful::{Stateful, Timing};
use crate::operators::windows::Window;
use crate::plan::{Flow, Node};
use crate::problem::{PlanResult, refuse};
use crate::row::zones;
use datafusion_common::JoinType;
use datafusion_expr::{BinaryExpr, Expr, Operator, logical_plan};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidegate::operator::StateParameters;

/// A join of any kind.
pub struct JoinStep {
    pub sides: [JoinInput; 2],
    /// Conditions over the columns of both sides. Keys are taken out of them.
    pub conditions: Vec<Expr>,
    /// The number of last keys in which `NULL` equals `NULL`.
    pub nullable_keys: usize,
    pub method: Method,
    pub timing: Timing,
    /// Set if each left row has one result, in which this column tells whether it has a partner.
    pub mark: Option<Id>,
    /// Its right side has the totals of a subquery.
    pub has_totals: bool,
}

/// One side of a join.
pub struct JoinInput {
    pub input: Relation,
    pub columns: Vec<Id>,
    pub keys: Vec<Expr>,
    pub time: Option<Time>,
    /// Its rows are kept even without a partner.
    pub is_outer: bool,
}

/// The way in which a row finds its partners.
#[derive(Clone, Copy, PartialEq)]
pub enum Method {
    /// Both sides are stored.
    Symmetric(Option<Bounds>),
    AsOf,
    Lookup,
}

/// The conditions of a join, by the place at which they apply.
#[derive(Default)]
struct Placed {
    below: [Vec<Expr>; 2],
    within: Vec<Expr>,
    above: Vec<Expr>,
    as_of: Option<Expr>,
}

fn place(node: &logical_plan::Join, filters: Vec<Expr>, is_outer: [bool; 2]) -> Placed {
    let mut on: Vec<_> = node.filter.iter().flat_map(conjuncts).collect();
    let marker = on.extract_if(.., |condition| arguments_of(condition, AS_OF).is_some()).next();
    let mut placed = Placed {
        as_of: marker.and_then(|marker| Some(arguments_of(&marker, AS_OF)?[0].clone())),
        ..Placed::default()
    };

    // A filter below a table with versions would let an older version match.
    let movable = if placed.as_of.is_some() { &[Side::Left][..] } else { &Side::BOTH };
    let inputs = [&node.left, &node.right];
    let side_of = |condition: &Expr| {
        let columns = condition.column_refs();
        let has_all =
            |side: &Side| columns.iter().all(|column| inputs[*side].schema().has_column(column));
        // Each pair of rows gets its own random number.
        movable.iter().copied().find(has_all).filter(|_| !reads_ambient(condition))
    };

    for condition in on {
        match side_of(&condition) {
            Some(side) if !is_outer[side] => placed.below[side].push(condition),
            _ => placed.within.push(condition),
        }
    }
    for condition in filters {
        match side_of(&condition) {
            Some(side) if !is_outer[side.other()] => placed.below[side].push(condition),
            _ if is_outer == [false; 2] && !reads_ambient(&condition) => {
                placed.within.push(condition)
            }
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
    ) -> PlanResult<Relation> {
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
        let sides = [
            self.join_input(left, Side::Left, is_outer)?,
            self.join_input(right, Side::Right, is_outer)?,
        ];
        let outputs = [&sides[Side::Left].columns[..], &sides[Side::Right].columns].concat();
        let bind = |conditions: &[Expr]| {
            conditions
                .iter()
                .map(|expr| resolve(expr, &node.schema, &references(&outputs)))
                .collect::<PlanResult<Vec<_>>>()
        };

        let mut step = JoinStep {
            sides,
            conditions: bind(&within)?,
            nullable_keys: 0,
            method: Method::Symmetric(None),
            timing: self.without_window(),
            mark: None,
            has_totals: false,
        };
        match as_of {
            Some(time) => self
                .join_versions(&mut step, &time)
                .map_err(|problem| problem.near("SYSTEM_TIME"))?,
            None => {
                self.join_streams(&mut step)?;
                self.warn_if_keyless(&step);
            }
        }

        let traits = self.join_traits(&step);

        // An inner join leaves its conditions to the next step, which checks them in batches.
        let filters =
            if is_outer.contains(&true) { bind(&above)? } else { step.conditions.clone() };
        Ok(Relation {
            filters,
            ..Relation::new(self.uid("join"), Step::Join(step), &outputs, traits)
        })
    }

    pub(super) fn join_input(
        &mut self,
        input: Relation,
        side: Side,
        is_outer: [bool; 2],
    ) -> PlanResult<JoinInput> {
        let columns = self.pass_on(&input.outputs, |role| role)?;
        for id in &columns {
            self.columns[*id].name.insert_str(0, &format!("{}.", side.name()));
        }
        Ok(JoinInput { input, columns, keys: Vec::new(), time: None, is_outer: is_outer[side] })
    }

    pub(super) fn join_traits(&mut self, step: &JoinStep) -> Traits {
        let [left, right] = &step.sides;
        let mut traits = left.input.traits.and(&right.input.traits);

        // A pair is forgotten with either of its rows, but a row without a partner only with itself.
        let mut of_pairs = left.input.traits.lasting.min(right.input.traits.lasting);
        let outer = step.sides.iter().filter(|side| side.is_outer);
        if left.input.traits.changes && !matches!(step.method, Method::Symmetric(_)) {
            of_pairs = left.input.traits.lasting;
        }
        traits.lasting = outer.map(|side| side.input.traits.lasting).fold(of_pairs, Ord::max);

        let is_endless =
            matches!((step.method, step.timing), (Method::Symmetric(_), Timing::AtOnce { .. }));
        traits.changes |= is_endless && (left.is_outer || right.is_outer);
        traits.changing_joins += u32::from(is_endless && traits.changes);
        if is_endless && !traits.is_bounded && self.settings.time_to_live.is_none() {
            self.warnings.push(format!(
                "this join keeps all rows of {}; set 'table.exec.state.ttl' to limit that",
                traits.tables
            ));
        }
        traits
    }

    /// Takes the equalities between the sides as keys, if `is_key` accepts their right part.
    pub(super) fn find_keys(
        &self,
        step: &mut JoinStep,
        is_key: impl Fn(&Expr) -> bool,
    ) -> PlanResult<Vec<Expr>> {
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
        pairs.into_iter().try_for_each(|pair| self.add_key(step, pair))?;
        Ok(as_written)
    }

    pub(super) fn add_key(&self, step: &mut JoinStep, mut pair: Vec<Expr>) -> PlanResult {
        self.unify(pair.iter_mut().collect())?;
        step.sides.iter_mut().zip(pair).for_each(|(side, key)| side.keys.push(key));
        Ok(())
    }

    pub(super) fn join_streams(&mut self, step: &mut JoinStep) -> PlanResult {
        let interval = self.find_interval(step);
        self.find_keys(step, |_| true)?;
        let window = self.common_window(step);
        self.add_implied_keys(step)?;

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
            for side in Side::BOTH {
                let time = self.sources(&[times[side]]).remove(0);
                step.sides[side].time = Some(Time::of(&time, lags[side]));
                self.columns[times[side]].role =
                    Role::EventTime { lag: bounds.kept_for(side).max(0) };
            }
        }
        self.forget_optional_times(step);
        Ok(())
    }

    /// A time that may be `NULL` is no use to later steps.
    pub(super) fn forget_optional_times(&mut self, step: &JoinStep) {
        for side in Side::BOTH.into_iter().filter(|side| step.sides[side.other()].is_outer) {
            step.sides[side].columns.iter().for_each(|id| self.columns[*id].role = Role::Plain);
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

        let limits: Vec<Limit> =
            step.conditions.iter().filter_map(|condition| self.limit_in(step, condition)).collect();
        limits.iter().find_map(|&Limit { times, lags, .. }| {
            let distances = |operators: [Operator; 3]| {
                let is_meant = move |limit: &&Limit| {
                    limit.times == times && operators.contains(&limit.operator)
                };
                limits.iter().filter(is_meant).map(|limit| limit.distance)
            };
            let lower = distances([Operator::Lt, Operator::LtEq, Operator::Eq]).max()?;
            let upper = distances([Operator::Gt, Operator::GtEq, Operator::Eq]).min()?;
            Some(Interval { times, lags, bounds: Bounds { lower, upper } })
        })
    }

    fn limit_in(&self, step: &JoinStep, condition: &Expr) -> Option<Limit> {
        let (left, operator, right) = step.comparison(condition)?;
        let (left, added) = with_offset(left);
        let (right, subtracted) = with_offset(right);
        // The distance between an instant and a local time says nothing about their watermarks.
        if zones::of(&self.type_of(left).ok()?) != zones::of(&self.type_of(right).ok()?) {
            return None;
        }

        Some(Limit {
            lags: [self.role_of(left).lag()?, self.role_of(right).lag()?],
            times: [*ids_in([left]).first()?, *ids_in([right]).first()?],
            operator,
            distance: added.checked_sub(subtracted)?,
        })
    }

    pub(super) fn compile_join(
        &mut self,
        step: JoinStep,
        lasting: Lasting,
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        let required = ids_in(&step.conditions);
        let needed: BTreeSet<Id> = &demand.needed | &required;
        let columns = step.sides.each_ref().map(|side| among(&side.columns, &needed));
        let layout = match step.mark {
            Some(mark) => [&columns[Side::Left][..], &[mark]].concat(),
            None => columns.concat(),
        };

        let is_outer = step.sides.iter().any(|side| side.is_outer);
        let own_conditions = if is_outer { &step.conditions[..] } else { &[] };
        if demand.reader.is_some() {
            own_conditions.iter().try_for_each(check_repeatable)?;
        }
        let pairing = self.pairing(&step, &columns, own_conditions)?;
        if step.method == Method::Lookup {
            return Ok((self.compile_lookup(step.sides, &columns, pairing, demand)?, layout));
        }

        let (sources, memory) = step.memory();
        let parameters = of_kind(&step.kind(), step.timing)
            .and(self.step_parameters(demand, &sources, memory))
            .and(self.origins("ON ", own_conditions))
            .fixed("ON", format_args!("({})", self.names_of(own_conditions)));

        let has_outer_changes =
            step.sides.iter().any(|side| side.is_outer && side.input.traits.changes);
        let retracts = step.sides.each_ref().map(|side| side.input.traits.changes);
        let earlier_joins = step.sides.each_ref().map(|side| side.input.traits.changing_joins);
        let [left, right] = step.sides;
        let left = self.compile_input(left, Side::Left, &columns, &required, demand)?;
        let mut right = self.compile_input(right, Side::Right, &columns, &required, demand)?;
        // Without a key, each version of the totals revisits all left rows.
        right.flow.calc.merges_updates = step.has_totals && pairing.keys == 0;
        let parameters = parameters.and(left.parameters).and(right.parameters);
        let slots = [left.slots, right.slots];
        let flows = [left.flow, right.flow];

        let node = match step.method {
            Method::Symmetric(bounds) => {
                let never_expires = self.kept_sides(lasting, [left.lasting, right.lasting], demand);
                let expiry = if step.timing.expires() {
                    self.expiry_of_join(has_outer_changes, never_expires, demand)
                } else {
                    Expiry::Swept
                };
                let lifetimes = Lifetimes::default();
                let join = Join {
                    pairing,
                    slots,
                    bounds,
                    retracts,
                    never_expires,
                    earlier_joins,
                    expiry,
                    lifetimes,
                };
                Node::Join(flows, Stateful::new(join, step.timing, parameters))
            }
            _ => {
                let is_kept = retracts[Side::Left] && self.must_keep(lasting, demand.counting());
                let time_to_live = self.settings.time_to_live.filter(|_| !is_kept);
                self.compile_as_of(flows, pairing, slots, step.timing, time_to_live, parameters)
            }
        };
        Ok((node, layout))
    }

    fn pairing(
        &self,
        step: &JoinStep,
        columns: &[Vec<Id>; 2],
        conditions: &[Expr],
    ) -> PlanResult<Pairing> {
        let layout = columns.concat();
        Ok(Pairing {
            keys: step.sides[Side::Left].keys.len(),
            nullable_keys: step.nullable_keys,
            widths: columns.each_ref().map(Vec::len),
            is_outer: step.sides.each_ref().map(|side| side.is_outer),
            marks: step.mark.is_some(),
            condition: Arc::new(self.program(&layout, conditions, &references(&layout))?),
        })
    }

    fn compile_input(
        &mut self,
        JoinInput { input, keys, time, .. }: JoinInput,
        side: Side,
        columns: &[Vec<Id>; 2],
        required: &BTreeSet<Id>,
        demand: &Demand,
    ) -> PlanResult<CompiledInput> {
        let name = format!("{} ", side.name());
        let mut wanted =
            Wanted { keys, values: self.sources(&columns[side]), time, ..Wanted::default() };

        let (slots, stored) = self.stored(demand, &columns[side], required, &name);
        let compared = self.compared_in(&input, &wanted);
        let parameters = stored
            .and(self.input_parameters(demand, &name, &input, &mut wanted)?)
            .and(self.precision_parameters(demand, &name, &compared, &mut wanted)?);

        let lasting = input.traits.lasting;
        Ok(CompiledInput { flow: self.flow(input, wanted)?, slots, parameters, lasting })
    }
}

/// One side of a join that stores it.
struct CompiledInput {
    flow: Flow,
    slots: Slots,
    parameters: StateParameters,
    lasting: Lasting,
}

/// A condition that compares two event times: `left + distance operator right`.
struct Limit {
    times: [Id; 2],
    lags: [i64; 2],
    operator: Operator,
    distance: i64,
}

/// The event times of both sides, and the bounds of their distance.
struct Interval {
    times: [Id; 2],
    lags: [i64; 2],
    bounds: Bounds,
}

impl JoinStep {
    /// Returns the parts of a comparison between the sides, that of the left side first.
    pub(super) fn comparison<'a>(
        &self,
        condition: &'a Expr,
    ) -> Option<(&'a Expr, Operator, &'a Expr)> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
        let side_of = |part: &Expr| {
            let ids = ids_in([part]);
            let has_all = |side: &Side| ids.iter().all(|id| self.sides[*side].columns.contains(id));
            Side::BOTH.into_iter().find(has_all).filter(|_| !ids.is_empty())
        };

        match (side_of(left)?, side_of(right)?) {
            (Side::Left, Side::Right) => Some((left, *op, right)),
            (Side::Right, Side::Left) => Some((right, op.swap()?, left)),
            _ => None,
        }
    }

    /// Returns the tables whose past the join needs, and how much of it.
    fn memory(&self) -> (Vec<String>, Memory) {
        let [left, right] = self.sides.each_ref().map(|side| &side.input.traits);
        match (self.method, self.timing) {
            (Method::AsOf, _) => (right.sources.clone(), Memory::Everything),
            (_, Timing::PerWindow | Timing::InEventTime { .. }) => {
                (left.and(right).sources, Memory::Recent)
            }
            _ => (left.and(right).sources, Memory::Everything),
        }
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self.sides.each_ref().map(|side| side.is_outer) {
            _ if self.mark.is_some() => "EXISTS",
            [false, false] => "JOIN",
            [true, false] => "LEFT JOIN",
            [false, true] => "RIGHT JOIN",
            [true, true] => "FULL JOIN",
        }
    }

    fn kind(&self) -> String {
        let kind = self.keyword();
        let kind = match self.nullable_keys {
            0 => kind.to_owned(),
            count => format!("{kind} that matches NULL in {count} of its keys"),
        };

        match self.method {
            Method::Symmetric(None) => kind,
            Method::Symmetric(Some(Bounds { lower, upper })) => {
                format!("{kind} from {lower} to {upper} ms")
            }
            Method::AsOf | Method::Lookup => format!("{kind} AS OF"),
        }
    }
}
