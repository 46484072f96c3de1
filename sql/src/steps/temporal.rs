//! `FOR SYSTEM_TIME AS OF`: joins with the version of a row at an event time, with its newest one, or with a lookup.

use super::columns::{Id, Role, id_of, ids_in, reference, references, substitute};
use super::flow::{Time, Wanted};
use super::join::{JoinInput, JoinStep, Method};
use super::{Planner, Relation, Step, scan};
use crate::operators::calc::UNTIL_THE_END;
use crate::operators::lookup::Lookup;
use crate::operators::pairing::{Pairing, Side};
use crate::operators::stateful::Timing;
use crate::plan::{Flow, Node};
use crate::problem::{PlanResult, refuse};
use crate::row::zones;
use crate::tables::lookup::LookupTable;
use arrow::datatypes::DataType;
use datafusion_common::Column;
use datafusion_expr::{Expr, lit};

/// The key and the time of a table's versions.
struct Versions {
    key: Vec<Expr>,
    time: Option<Expr>,
}

impl Planner<'_> {
    pub(super) fn join_versions(&mut self, step: &mut JoinStep, time: &Expr) -> PlanResult {
        let [left, right] = &step.sides;
        if left.input.traits.changes {
            refuse!(
                "the rows on the left of FOR SYSTEM_TIME AS OF must not change; join before the step that changes them, or use a plain JOIN"
            );
        }

        let role = self.role_of(time);
        let is_by_clock = role == Role::ProcessingTime;
        if is_by_clock
            && matches!(&*right.input.step, Step::Scan(source, _) if source.table.allows_lookups())
        {
            step.method = Method::Lookup;
            if self.find_keys(step, |key| matches!(key, Expr::Column(_)))?.is_empty() {
                refuse!("a lookup needs an equality with a column of its table; add one after ON");
            }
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
                "{} has no versions; give it a PRIMARY KEY, or join a view that keeps the newest row with ROW_NUMBER",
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
    pub(super) fn await_table(&mut self, [left, right]: &mut [Flow; 2]) -> bool {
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
                    keys.push((column, zones::strip(&self.type_of(key)?)))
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
        let wanted = Wanted {
            keys: left.keys,
            values: self.sources(&columns[Side::Left]),
            ..Wanted::default()
        };
        Ok(Node::Lookup(self.flow(left.input, wanted)?, Lookup::new(table.finder()?, pairing)))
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
