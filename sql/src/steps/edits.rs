//! The parameters of steps with state. They decide whether an edited query may resume, and tell its user what it then lacks.
//!
//! A parameter that differs makes the state useless. A [loss](Effect::Loss) leaves it usable, but some results inexact. Both are
//! refused, unless the user allows non-restored state. Checkpoints contain the names and values of parameters.

use super::columns::{Id, references};
use super::flow::{Demand, Wanted};
use super::reader::{Reader, THE_RESULT};
use super::{Planner, Relation};
use crate::operators::calc::{FineTimes, MICROSECONDS, MILLISECONDS};
use crate::operators::slots::Slots;
use crate::operators::stateful::Timing;
use crate::plan::source_uid;
use crate::problem::PlanResult;
use crate::row::types;
use arrow::datatypes::{DataType, TimeUnit};
use datafusion_common::tree_node::TreeNode;
use datafusion_expr::Expr;
use std::collections::BTreeSet;
use tidegate::operator::StateParameters;
use tidegate_engine::checkpoint::{Effect, SavedParameters};

/// The start of the name of a parameter that each aggregate has.
const AGGREGATE: &str = "type in ";
const TABLE: &str = "table";
const RESULT: &str = "result";
const TIME_ZONE: &str = "time zone";
pub const NEW_JOB: &str = "start a new job with a new target";

/// The part of its input's past on which the results of a step depend.
#[derive(Clone, Copy, PartialEq)]
pub enum Memory {
    Nothing,
    /// Results are right again after a window, or with the next change of a row.
    Recent,
    Everything,
}

pub fn of_kind(kind: &str, timing: Timing) -> StateParameters {
    StateParameters::of_kind(&format!("{kind} {timing}"))
}

impl Planner<'_> {
    /// Returns parameters that compare those which a step had with its present form.
    pub(super) fn review(
        &self,
        demand: &Demand,
        review: impl Fn(&SavedParameters) -> Vec<Effect> + Send + Sync + 'static,
    ) -> StateParameters {
        let uid = format!("{}{}", self.prefix, demand.uid);
        StateParameters::default()
            .reviewed(move |restored| restored.parameters_of(&uid).map(&review).unwrap_or_default())
    }

    /// Returns the parameters that all steps have, for one that needs so much of the past of `sources`.
    pub(super) fn step_parameters(
        &self,
        demand: &Demand,
        sources: &[String],
        memory: Memory,
    ) -> StateParameters {
        let zone = self.settings.zone.map_or("UTC", |zone| zone.name());
        let parameters = self.late_start(demand, sources, memory).auxiliary();
        parameters
            .fixed(TIME_ZONE, zone)
            .and(self.first_zone(demand))
            .and(self.reader_parameters(demand))
    }

    /// Notices a zone for state from a version that had none.
    fn first_zone(&self, demand: &Demand) -> StateParameters {
        let zone = self.settings.zone;
        self.review(demand, move |saved| {
            let loss = zone.filter(|_| !saved.contains_key(TIME_ZONE)).map(|zone| Effect::Loss {
                what: format!("has its times in UTC, and now gets them in {}", zone.name()),
                way_out: format!("change that back, {NEW_JOB}"),
            });
            loss.into_iter().collect()
        })
    }

    /// Returns the parameters of a step whose rows change, which describe their way to the next one.
    fn reader_parameters(&self, demand: &Demand) -> StateParameters {
        let parameters = StateParameters::default();
        let Some(reader) = &demand.reader else { return parameters };

        // A new reader would get updates of rows that it has never seen.
        let is_new_order = reader.is_new_order;
        let accepts = move |saved: &str| is_new_order && saved.starts_with(THE_RESULT);
        let parameters = parameters
            .changeable("reader", &reader.description, accepts)
            .labelled("next step")
            .and(self.origins("later condition or key ", &reader.compared));
        let Some(result) = reader.result.clone() else { return parameters };

        // The old version of a row would be judged by the new text.
        parameters.changeable(RESULT, &result, |_| true).and(self.review(demand, move |saved| {
            if !saved.contains_key(RESULT) && result.contains("where ") {
                let what = format!("can't tell whether version 0.1.1 wrote its rows {result}, too; if not, some rows in the target may never change again");
                return vec![Effect::Notice(what)];
            }

            let changed = saved.get(RESULT).filter(|saved| **saved != result);
            let loss = changed.map(|saved| Effect::Loss {
                what: format!(
                    "wrote its rows {saved} and now writes them {result}, so some rows in the target may never change again"
                ),
                way_out: format!("change that back, {NEW_JOB}"),
            });
            loss.into_iter().collect()
        }))
    }

    /// Notices a step that is new, or reads a table once more, while that source continues from a saved position.
    fn late_start(&self, demand: &Demand, sources: &[String], memory: Memory) -> StateParameters {
        let uid = format!("{}{}", self.prefix, demand.uid);
        let prefix = self.prefix.to_owned();
        let sources = sources.to_vec();

        StateParameters::default().reviewed(move |restored| {
            let saved = restored.parameters_of(&uid);
            let is_added = |table: &&String| {
                let readings = sources.iter().filter(|source| source == table).count();
                let had_fewer = |tables: &String| tables.matches(&format!("'{table}'")).count() < readings;
                saved.is_none_or(|saved| saved.get(TABLE).is_some_and(had_fewer))
            };
            let has_begun = |table: &&String| restored.has_state_of(&format!("{prefix}{}", source_uid(table)));
            let Some(table) = sources.iter().filter(is_added).find(has_begun) else {
                return Vec::new();
            };

            let change = if saved.is_some() { "has a new input" } else { "is new" };
            let what = format!("{change}, and lacks the rows of '{table}' that the job has read already");
            match memory {
                Memory::Nothing => Vec::new(),
                Memory::Recent => vec![Effect::Notice(what)],
                Memory::Everything => {
                    let way_out = format!(
                        "declare '{table}' a second time, under another name, to read it from its start; if a step that has state reads \
                         the new one, {NEW_JOB}"
                    );
                    vec![Effect::Loss { what, way_out }]
                }
            }
        })
    }

    /// Returns the parameters of one input, and makes the step its reader. `side` tells the inputs of a join apart.
    pub(super) fn input_parameters(
        &self,
        demand: &Demand,
        side: &str,
        input: &Relation,
        wanted: &mut Wanted,
    ) -> PlanResult<StateParameters> {
        let key = format!("({})", self.names_of(&wanted.keys));
        let condition = format!("({})", self.names_of(&input.filters));
        let kind = if input.traits.changes { "changes" } else { "new rows" };
        let mut parameters = StateParameters::default()
            .fixed(&format!("{side}key"), &key)
            .fixed(&format!("{side}input"), kind);

        parameters = parameters
            .and(self.key_precision(side, &wanted.keys))
            .and(self.origins(&format!("{side}key "), &wanted.keys))
            .and(self.origins(&format!("{side}condition "), &input.filters));
        for value in &wanted.keys {
            let name = format!("type of {side}key {}", self.name_of(value));
            parameters = parameters.fixed(&name, types::name(&self.type_of(value)?));
        }
        if let Some(time) = &wanted.time {
            parameters = parameters.fixed(&format!("{side}event time"), self.name_of(&time.value));
        }

        // With another condition, a step would be asked to take back rows that it never got. And of several steps with one
        // name, only their inputs tell which is which.
        let name = demand.uid.rsplit_once('#').map_or(&*demand.uid, |(name, _)| name);
        let is_namesake = self.uids.get(name) > Some(&1);
        let may_change = !input.traits.changes && !is_namesake;
        let may_move = side.is_empty() && !is_namesake;
        parameters = parameters
            .changeable(&format!("{side}WHERE"), &condition, move |_| may_change)
            .changeable(&format!("{side}{TABLE}"), &input.traits.tables, move |_| may_move);

        let description = format!("'{}' by {key} where {condition}", demand.uid);
        wanted.reader = Reader::storing(description, demand.counting());

        let tables = input.traits.tables.clone();
        parameters = parameters.and(self.review(demand, move |saved| {
            let changed = saved.get(TABLE).filter(|saved| **saved != tables);
            let notice = changed.map(|saved| {
                format!("keeps what it has of {saved}, and reads {tables} from now on")
            });
            notice.map(Effect::Notice).into_iter().collect()
        }));

        let name = format!("{side}WHERE");
        Ok(parameters.and(self.review(demand, move |saved| {
            let changed = saved.get(&name).filter(|saved| **saved != condition);
            let notice = changed.map(|saved| {
                let [saved, condition] = [saved, &condition]
                    .map(|text| if text == "()" { "no condition" } else { text });
                Effect::Notice(format!(
                    "has stored its rows under {saved}, and applies {condition} to new ones"
                ))
            });
            notice.into_iter().collect()
        })))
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
        let names: Vec<String> = ids.iter().map(quoted).collect();

        // Over rows that change, a new condition has its own refusal, which can be overruled without dropping the state.
        let is_required = |id: &&Id| {
            required.contains(id) || demand.reader.is_none() && demand.filtered.contains(id)
        };
        let required: Vec<String> = ids.iter().filter(is_required).map(quoted).collect();
        let has_required = move |saved: &str| required.iter().all(|name| saved.contains(name));

        let row = format!("stored {side}row");
        let list = format!("({})", names.join(", "));
        let mut parameters =
            self.origins("", &references(ids)).changeable(&row, list, has_required);
        for column in ids.iter().map(|id| &self.columns[*id]) {
            parameters = parameters
                .fixed(&format!("type of {}", column.name), types::name(&column.data_type));
        }

        let review = self.review(demand, move |saved| {
            let Some(stored) = saved.get(&row) else { return Vec::new() };
            let added = names.iter().filter(|name| !stored.contains(*name));
            let notices = added.map(|name| {
                Effect::Notice(format!(
                    "didn't store {name}, which is NULL for the rows that it has already"
                ))
            });
            notices.collect()
        });

        let first_alike = |id: &Id| {
            let is_alike = |other: &Id| self.original(*other) == self.original(*id);
            ids.iter().position(is_alike).expect("it is among them")
        };
        let slots = Slots::new(ids.iter().map(|id| self.columns[*id].name.clone()).collect());
        (slots.with_originals(ids.iter().map(first_alike).collect()), parameters.and(review))
    }

    /// Returns the parameters of aggregates, which are given by their results and the types of their arguments.
    pub(super) fn aggregate_parameters(
        &self,
        demand: &Demand,
        aggregates: &[(Id, String)],
        has_windows: bool,
    ) -> StateParameters {
        let results: Vec<Id> = aggregates.iter().map(|(result, _)| *result).collect();
        let mut parameters = self.origins("", &references(&results));
        let mut present = Vec::new();
        for (result, argument_type) in aggregates {
            let name = &self.columns[*result].name;
            parameters = parameters.fixed(&format!("{AGGREGATE}{name}"), argument_type);
            let is_filtered = demand.filtered.iter().any(|id| self.original(*id) == *result);
            present.push((name.clone(), is_filtered));
        }

        parameters.and(self.review(demand, move |saved| {
            let stored: Vec<&str> =
                saved.keys().filter_map(|name| name.strip_prefix(AGGREGATE)).collect();
            let added = present.iter().filter(|(name, _)| !stored.contains(&name.as_str()));
            let mut effects: Vec<_> =
                added.map(|(name, is_filtered)| of_added(name, *is_filtered)).collect();

            let dropped =
                stored.iter().filter(|name| present.iter().all(|(kept, _)| kept != *name));
            effects.extend(dropped.map(|name| of_dropped(name, has_windows)));
            effects
        }))
    }

    /// Returns the values of an input that a step looks for among those that it has stored: its key, and what is computed
    /// again for the old version of a row. Other columns come back as an earlier step has stored them.
    pub(super) fn compared_in(&self, input: &Relation, wanted: &Wanted) -> Vec<Expr> {
        let is_computed_again =
            |value: &&Expr| input.traits.changes && !matches!(value, Expr::Column(_));
        wanted.keys.iter().chain(wanted.values.iter().filter(is_computed_again)).cloned().collect()
    }

    /// Returns the parameters that tell the precision of the times among `compared`: the values of its input that a step
    /// compares with stored ones. If those were stored in milliseconds, the input is cut to that for good.
    pub(super) fn precision_parameters(
        &self,
        demand: &Demand,
        side: &str,
        compared: &[Expr],
        wanted: &mut Wanted,
    ) -> PlanResult<StateParameters> {
        let mut finest = None;
        let mut columns = Vec::new();
        for (column, value) in wanted.keys.iter().chain(&wanted.values).enumerate() {
            let unit = self.unit_of(value).filter(|_| compared.contains(value));
            finest = finest.max(unit);
            columns.extend((unit == Some(TimeUnit::Microsecond)).then_some(column));
        }

        let parameter = format!("{side}precision");
        let parameters = self.notice_of_other_keys(demand, &parameter, compared)?;
        match finest {
            None => return Ok(parameters.inherited(&parameter, MICROSECONDS, MICROSECONDS)),
            Some(TimeUnit::Microsecond) => {}
            Some(_) => return Ok(parameters.inherited(&parameter, MILLISECONDS, MILLISECONDS)),
        }

        let step = format!("{}{}", self.prefix, demand.uid);
        let times = FineTimes { step, parameter: parameter.clone(), columns };
        wanted.fine_times = Some(times.clone());

        let what = format!(
            "keeps the times in its {side}keys to milliseconds, as its saved state has them; for microseconds, {NEW_JOB}"
        );
        let review = self.review(demand, move |saved| {
            times.are_cut(saved).then(|| Effect::Notice(what.clone())).into_iter().collect()
        });
        Ok(parameters.and(review).inherited(&parameter, MICROSECONDS, MILLISECONDS))
    }

    /// Returns the finest unit of the times in a value.
    pub(super) fn unit_of(&self, value: &Expr) -> Option<TimeUnit> {
        types::finest_unit(&self.type_of(value).ok()?)
    }

    /// Notices the keys that version 0.1.1 has computed with three digits for each time. Its steps lack `parameter`.
    fn notice_of_other_keys(
        &self,
        demand: &Demand,
        parameter: &str,
        compared: &[Expr],
    ) -> PlanResult<StateParameters> {
        let mut notices = Vec::new();
        for value in compared {
            let is_text_of_time = self.type_of(value)? == DataType::Utf8
                && value.exists(|part| {
                    Ok(self.unit_of(part).is_some_and(|unit| unit != TimeUnit::Millisecond))
                })?;
            if is_text_of_time || self.unit_of(value) == Some(TimeUnit::Second) {
                notices.push(format!(
                    "has saved {} with times in milliseconds, and may not find those rows again; declare the times as TIMESTAMP(3)",
                    self.name_of(value)
                ));
            }
        }

        let parameter = parameter.to_owned();
        Ok(self.review(demand, move |saved| {
            let concerned = notices.iter().filter(|_| !saved.contains_key(&parameter));
            concerned.cloned().map(Effect::Notice).collect()
        }))
    }

    /// Returns the parameters that refuse a coarser type for a time in a key, whose stored values would never be found again.
    fn key_precision(&self, side: &str, keys: &[Expr]) -> StateParameters {
        let mut parameters = StateParameters::default();
        for key in keys {
            let digits = match self.unit_of(key) {
                None => continue,
                Some(TimeUnit::Second) => "TIMESTAMP(0)",
                Some(TimeUnit::Millisecond) => "TIMESTAMP(3)",
                Some(_) => "TIMESTAMP(6)",
            };
            let is_widened = move |saved: &str| (saved, digits) == ("TIMESTAMP(3)", "TIMESTAMP(6)");
            let name = format!("precision of {side}key {}", self.name_of(key));
            parameters = parameters.changeable(&name, digits, is_widened);
        }
        parameters
    }
}

fn of_added(aggregate: &str, is_filtered: bool) -> Effect {
    if !is_filtered {
        return Effect::Notice(format!(
            "didn't store {aggregate}, which is NULL for the windows and groups that it has already"
        ));
    }

    Effect::Loss {
        what: format!(
            "didn't store {aggregate}, so a condition on that leaves out the windows and groups that it has already"
        ),
        way_out: format!("remove the condition, {NEW_JOB}"),
    }
}

fn of_dropped(aggregate: &str, has_windows: bool) -> Effect {
    if has_windows {
        return Effect::Notice(format!("drops {aggregate} of its open windows"));
    }

    Effect::Loss {
        what: format!("drops the running totals of {aggregate}, which no rollback brings back"),
        way_out: format!("keep {aggregate} in the query, also in what its views compute"),
    }
}
