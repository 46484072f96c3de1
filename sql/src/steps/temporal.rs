//! `FOR SYSTEM_TIME AS OF`: joins with the version of a row at an event time, with its newest one, or with a lookup.

use super::columns::{Id, Role, id_of, ids_in, reference, references, substitute};
use super::edits::{Memory, of_kind};
use super::flow::{Demand, Time, Wanted, position_or_push};
use super::join::{JoinInput, JoinStep, Method};
use super::{Planner, Relation, Step, scan};
use crate::operators::as_of::{AsOf, LeftChanges};
use crate::operators::calc::UNTIL_THE_END;
use crate::operators::found_pairs::FoundPairs;
use crate::operators::lookup::Lookup;
use crate::operators::pairing::{Pairing, Side};
use crate::operators::slots::Slots;
use crate::operators::stateful::{Stateful, Timing};
use crate::plan::{Flow, Node};
use crate::problem::{PlanResult, refuse};
use crate::row::{types, zones};
use crate::tables::lookup::LookupTable;
use arrow::datatypes::DataType;
use datafusion_common::Column;
use datafusion_expr::{Expr, lit};
use std::ops::Range;
use tidegate::operator::StateParameters;

/// The key and the time of a table's versions.
struct Versions {
    key: Vec<Expr>,
    time: Option<Expr>,
}

impl Planner<'_> {
    pub(super) fn join_versions(&mut self, step: &mut JoinStep, time: &Expr) -> PlanResult {
        let [left, right] = &step.sides;

        let is_by_clock = self.role_of(time) == Role::ProcessingTime
            || left.input.traits.changes && self.comes_from_clock(time);
        if is_by_clock
            && matches!(&*right.input.step, Step::Scan(source, _) if source.table.allows_lookups())
        {
            step.method = Method::Lookup;
            if self.find_keys(step, |key| matches!(key, Expr::Column(_)))?.is_empty() {
                refuse!(
                    "a lookup needs an equality of a column of its table with a column of the left row; add one after ON, and select a constant key as such a column first"
                );
            }
        } else if is_by_clock && left.input.traits.changes {
            refuse!(
                "rows that change can't be joined with a stream AS OF PROCTIME(); use their event time, or a plain JOIN"
            );
        } else {
            let versions = self.unwrap_versions(step)?;
            let found = self.find_keys(step, |key| versions.key.contains(key))?;
            if !versions.key.iter().all(|key| found.contains(key)) {
                refuse!(
                    "this join needs the whole key ({}) of its right table; add an equality for each column after ON",
                    self.names_of(&versions.key)
                );
            }

            step.method = Method::AsOf;
            step.timing = self.at_once();
            if !is_by_clock {
                self.use_event_time(step, time, versions.time)?;
            }
        }

        step.sides[Side::Right].columns.iter().for_each(|id| self.columns[*id].role = Role::Plain);
        Ok(())
    }

    /// Returns `true` for `PROCTIME()`, also after steps that have stored it.
    fn comes_from_clock(&self, time: &Expr) -> bool {
        match time {
            Expr::Column(column) if let Some(source) = &self.columns[id_of(column)].source => {
                self.comes_from_clock(source)
            }
            _ => self.role_of(time) == Role::ProcessingTime,
        }
    }

    fn use_event_time(
        &mut self,
        step: &mut JoinStep,
        time: &Expr,
        version_time: Option<Expr>,
    ) -> PlanResult {
        let [left, right] = &mut step.sides;
        let lag = match self.role_of(time).lag() {
            Some(lag) => lag,
            None if left.input.traits.is_bounded
                && matches!(self.type_of(time)?, DataType::Timestamp(..)) =>
            {
                UNTIL_THE_END
            }
            None => refuse!(
                "FOR SYSTEM_TIME AS OF needs a column with a WATERMARK, or PROCTIME(); {} is neither",
                self.name_of(time)
            ),
        };
        let Some(version_time) = version_time else {
            refuse!(
                "the versions of {} have no time; give the table a WATERMARK, or join AS OF PROCTIME()",
                right.input.traits.tables
            );
        };

        if zones::of(&self.type_of(time)?) != zones::of(&self.type_of(&version_time)?) {
            refuse!(
                "the event times of this join are a TIMESTAMP and a TIMESTAMP_LTZ; declare both alike"
            );
        }

        step.timing = Timing::InEventTime { time_to_live: None };
        left.time = Some(Time::of(time, lag));
        right.time = Some(Time::of(&version_time, self.role_of(&version_time).lag().unwrap_or(0)));

        for column in left.columns.iter().copied() {
            let column = &mut self.columns[column];
            if column.source.as_ref() != Some(time) && column.role != Role::ProcessingTime {
                column.role = Role::Plain;
            }
        }
        Ok(())
    }

    /// Leaves out the step that keeps only the newest row of each key, because the join needs all of them.
    fn unwrap_versions(&mut self, step: &mut JoinStep) -> PlanResult<Versions> {
        let right = &mut step.sides[Side::Right];

        // A version that a view filters out still ends the one before it.
        let filters = std::mem::take(&mut right.input.filters);
        let verdicts = self.pass_on(&filters, |_| Role::Plain)?;
        step.conditions.extend(references(&verdicts));
        right.columns.extend(verdicts);

        if let Some(versions) = versions_of_table(&right.input) {
            return Ok(versions);
        }
        let top = match std::mem::replace(
            &mut *right.input.step,
            Step::Union(Vec::new(), Vec::new()),
        ) {
            Step::Top(top)
                if top.selection.prefers_newer
                    && top.selection.limit == Some(1)
                    && !top.input.traits.changes =>
            {
                top
            }
            _ => refuse!(
                "{} has no versions; give it a PRIMARY KEY, or join a view that keeps the newest row with ROW_NUMBER, ordered by a time with a WATERMARK",
                right.input.traits.tables
            ),
        };

        self.columns[top.rank].source = Some(lit(1_i64));
        for (id, source) in
            right.columns.iter().zip(self.below_step(&self.sources(&right.columns))?)
        {
            self.columns[*id].source = Some(source);
        }

        right.input = top.input;
        Ok(match versions_of_table(&right.input) {
            Some(versions) if top.selection.replaces => versions,
            _ => Versions {
                key: top.selection.keys,
                time: top.selection.order.first().map(|sort| sort.expr.clone()),
            },
        })
    }

    /// Makes the inputs of a join by the clock tell when its table has been read. Returns `false` if that can't be known.
    fn await_table(&mut self, [left, right]: &mut [Flow; 2]) -> bool {
        let Node::Scan(index) = *right.node else { return false };
        let reading = &mut self.readings[index];
        if reading.table.table.is_of_program() {
            return false;
        }

        reading.is_awaited = true;
        *right.node = Node::AwaitedScan(index);
        left.calc.begins_at_once = true;
        true
    }

    pub(super) fn compile_lookup(
        &mut self,
        [left, right]: [JoinInput; 2],
        columns: &[Vec<Id>; 2],
        pairing: Pairing,
        demand: &Demand,
    ) -> PlanResult<Node> {
        let Step::Scan(source, ids) = &*right.input.step else {
            unreachable!("only a table is looked up")
        };
        let stored = |column: &Column| match source.time {
            Some(time) if id_of(column) - ids[0] == source.table.columns.len() => {
                scan::bind(&source.values[time], source, ids)
            }
            _ => Ok(column.clone().into()),
        };
        let over_stored = |exprs: &[Expr]| {
            exprs.iter().map(|expr| substitute(expr, &stored)).collect::<PlanResult<Vec<_>>>()
        };

        let filters = over_stored(&right.input.filters)?;
        let outputs =
            over_stored(&[right.keys.clone(), self.sources(&columns[Side::Right])].concat())?;
        let layout: Vec<_> = ids_in(filters.iter().chain(&outputs)).into_iter().collect();

        let mut keys = Vec::new();
        for key in &right.keys {
            match ids_in([key]).first().map(|id| id - ids[0]) {
                Some(column) if column < source.table.columns.len() => {
                    keys.push((column, self.type_of(key)?))
                }
                _ => {
                    refuse!(near: "SYSTEM_TIME", "a lookup can't be by the computed column {}; use a stored one", self.name_of(key))
                }
            }
        }

        let table = LookupTable {
            table: source.table.clone(),
            columns: layout.iter().map(|id| id - ids[0]).collect(),
            program: self.program(&layout, &filters, &outputs)?,
            keys,
            on_error: self.settings.on_error(),
        };
        let mut wanted = Wanted {
            keys: left.keys,
            values: self.sources(&columns[Side::Left]),
            ..Wanted::default()
        };
        let memory = left
            .input
            .traits
            .changes
            .then(|| self.found_pairs(&left.input, &columns.concat(), &mut wanted, demand));
        let (identity, memory) = memory.transpose()?.unzip();

        let lookup = Lookup::new(table.finder()?, pairing, identity);
        Ok(Node::Lookup(self.flow(left.input, wanted)?, lookup, memory))
    }

    /// Returns the columns that identify a changing row on the left of a lookup, and the step that remembers its `results`.
    fn found_pairs(
        &mut self,
        input: &Relation,
        results: &[Id],
        wanted: &mut Wanted,
        demand: &Demand,
    ) -> PlanResult<(Range<usize>, Stateful<FoundPairs>)> {
        let width = wanted.keys.len() + wanted.values.len();
        let key = input.traits.key.as_deref().map(references);
        let identity = key.as_ref().map_or(0..width, |key| width..width + key.len());
        wanted.values.extend(key.iter().flatten().cloned());

        let mut timing = self.at_once();
        if self.must_keep(input.traits.lasting, demand.counting()) {
            timing = timing.without_expiry();
        }

        let describe = |id: &Id| {
            format!("{} {}", self.columns[*id].name, types::name(&self.columns[*id].data_type))
        };
        let parameters = of_kind("lookup", timing)
            .and(self.step_parameters(demand, &input.traits.sources, Memory::Everything))
            .and(self.input_parameters(demand, "left ", input, wanted)?)
            .fixed(
                "key of left rows",
                format_args!("({})", self.names_of(&key.unwrap_or_default())),
            )
            .fixed("stored row", results.iter().map(describe).collect::<Vec<_>>().join(", "));
        Ok((identity, Stateful::new(FoundPairs, timing, parameters)))
    }

    pub(super) fn compile_as_of(
        &mut self,
        mut flows: [Flow; 2],
        pairing: Pairing,
        slots: [Slots; 2],
        timing: Timing,
        time_to_live: Option<i64>,
        mut parameters: StateParameters,
    ) -> Node {
        let left = &flows[Side::Left];
        let left_changes = left
            .calc
            .time_column()
            .filter(|_| left.changes)
            .map(|time| LeftChanges { time, time_to_live });

        if left_changes.is_some() {
            parameters = parameters.fixed(
                "time to live",
                time_to_live.map_or("none".to_owned(), |millis| format!("{millis} ms")),
            );
            let warning = match time_to_live {
                None => {
                    "a temporal join keeps all versions while its left rows may change; to limit that, set 'table.exec.state.ttl' before the first run"
                }
                Some(_) => {
                    "a temporal join ignores left rows and their changes once they are 'table.exec.state.ttl' behind the watermark"
                }
            };
            position_or_push(&mut self.warnings, warning.to_owned());
        }

        let has_versions = matches!(timing, Timing::InEventTime { .. });
        let mut step =
            Stateful::new(AsOf { pairing, slots, has_versions, left_changes }, timing, parameters);
        step.context.awaits_table = !has_versions && self.await_table(&mut flows);
        Node::AsOf(flows, step)
    }
}

fn versions_of_table(relation: &Relation) -> Option<Versions> {
    let Step::Scan(source, ids) = &*relation.step else { return None };
    let key: Vec<_> = source.table.key.iter().map(|column| reference(ids[*column])).collect();
    (!key.is_empty()).then(|| Versions {
        key,
        time: scan::time_position(source).map(|position| reference(ids[position])),
    })
}
