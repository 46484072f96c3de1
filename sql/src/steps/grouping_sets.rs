//! Grouping sets. Each row is copied for each set, and grouped by the number of that set and by its keys.

use super::aggregate::BoundCall;
use super::columns::{arguments_of, case, ids_in, reference, references, replaced};
use super::{Planner, Relation, Step};
use crate::functions::markers::END_OF_KEYS;
use crate::problem::{PlanResult, refuse};
use datafusion_common::ScalarValue;
use datafusion_expr::{Expr, lit, logical_plan};
use std::collections::BTreeSet;

/// The result of `GROUPING` has a bit for each argument.
const MAX_ARGUMENTS: usize = 62;

/// The positions of the keys of each set. Sets are numbered from 1.
pub struct Sets(Vec<BTreeSet<usize>>);

fn lists_of(node: &logical_plan::Aggregate) -> Option<&str> {
    let arguments = node.group_expr.iter().find_map(|key| arguments_of(key, END_OF_KEYS))?;
    arguments.first()?.as_literal()?.try_as_str()?
}

pub fn has_sets(node: &logical_plan::Aggregate) -> bool {
    lists_of(node).is_some()
}

impl Sets {
    /// Reads the sets of a node whose different keys are `written`.
    pub fn of(node: &logical_plan::Aggregate, written: &[Expr]) -> Option<Self> {
        let position = |index: usize| written.iter().position(|key| *key == node.group_expr[index]);
        let set = |list: &str| list.split(',').flat_map(str::parse).filter_map(position).collect();
        Some(Sets(lists_of(node)?.split(';').map(set).collect()))
    }

    fn numbers(&self, is_wanted: impl Fn(&BTreeSet<usize>) -> bool) -> Vec<Expr> {
        (1_i64..).zip(&self.0).filter(|(_, set)| is_wanted(set)).map(|(n, _)| lit(n)).collect()
    }

    /// Returns the value for the rows whose set has a key, and another for the rest.
    fn if_has(&self, number: &Expr, key: usize, value: Expr, otherwise: Option<Expr>) -> Expr {
        let numbers = self.numbers(|set| set.contains(&key));
        if numbers.len() == self.0.len() {
            return value;
        }

        case(number.clone().in_list(numbers, false), value, otherwise)
    }
}

/// Returns the result of `GROUPING(arguments)`, given the sets with the column of their number.
pub fn grouping(
    arguments: &[Expr],
    written: &[Expr],
    sets: Option<(&Sets, &Expr)>,
) -> PlanResult<Expr> {
    let keys = arguments.iter().map(|argument| written.iter().position(|key| key == argument));
    let Some(keys) = keys.collect::<Option<Vec<_>>>().filter(|keys| keys.len() <= MAX_ARGUMENTS)
    else {
        refuse!(near: "GROUPING", "GROUPING takes up to {MAX_ARGUMENTS} keys of its GROUP BY; write them as they stand there");
    };
    let Some((sets, number)) = sets else { return Ok(lit(0_i64)) };

    let bits = keys.iter().rev().enumerate();
    let values =
        bits.map(|(bit, key)| sets.if_has(number, *key, lit(0_i64), Some(lit(1_i64 << bit))));
    Ok(values.reduce(|sum, value| sum + value).expect("it has an argument"))
}

impl Planner<'_> {
    /// Returns the rows to group, and rewrites the keys and calls for those. The number of the set becomes the last key.
    pub(super) fn copied_for(
        &mut self,
        sets: &Sets,
        mut input: Relation,
        keys: &mut Vec<Expr>,
        calls: &mut [BoundCall],
    ) -> PlanResult<Relation> {
        let number;
        if let Step::Windows(step) = &mut *input.step {
            // Below the windows, the aggregate can still replace them.
            let mut sources = self.sources(&step.columns);
            let partition = step.partition.iter_mut().flatten();
            let values = sources.iter_mut().chain(partition).chain([&mut step.time.value]);
            let (copies, below) = self.copies(step.input.take(), sets, values.collect())?;

            for (id, source) in step.columns.iter().zip(sources) {
                self.columns[*id].source = Some(source);
            }
            step.input = copies;
            step.columns.extend(self.pass_on(&[below], |role| role)?);
            number = reference(step.columns[step.columns.len() - 1]);
        } else {
            let arguments = calls.iter_mut().map(|call| &mut call.argument);
            (input, number) =
                self.copies(input, sets, keys.iter_mut().chain(arguments).collect())?;
        }

        for (index, key) in keys.iter_mut().enumerate() {
            *key = sets.if_has(&number, index, key.clone(), None);
        }
        keys.push(number);

        let empty = sets.numbers(BTreeSet::is_empty);
        if empty.is_empty() {
            return Ok(input);
        }
        self.within("totals", |planner| planner.with_blank_rows(input, empty, keys, calls))
    }

    /// Copies each row for each set, and rewrites `values` for the copies. Returns them with the number of their set.
    fn copies(
        &mut self,
        mut input: Relation,
        sets: &Sets,
        values: Vec<&mut Expr>,
    ) -> PlanResult<(Relation, Expr)> {
        let ids: Vec<_> = ids_in(values.iter().map(|value| &**value)).into_iter().collect();
        input.outputs = references(&ids);

        let count = sets.0.len();
        let copies = self.repeated(input, lit(count as i64), &format!("{count} grouping sets"))?;
        for value in values {
            *value = replaced(value, &ids, &copies.outputs)?;
        }

        let number = copies.outputs[ids.len()].clone();
        Ok((copies, number))
    }

    /// Adds a row of `NULL`s for each set without keys, so that it has its result even if the input has no rows.
    fn with_blank_rows(
        &mut self,
        mut input: Relation,
        numbers: Vec<Expr>,
        keys: &mut [Expr],
        calls: &mut [BoundCall],
    ) -> PlanResult<Relation> {
        let arguments = calls.iter().map(|call| call.argument.clone());
        input.outputs = keys.iter().cloned().chain(arguments).collect();
        let names: Vec<_> = input.outputs.iter().map(|value| self.name_of(value)).collect();

        let rows: Vec<_> = numbers.into_iter().map(|number| vec![number]).collect();
        let mut blank = self.values(&rows)?;
        let number = blank.outputs.remove(0);
        blank.outputs = vec![lit(ScalarValue::Null); names.len()];
        blank.outputs[keys.len() - 1] = number;

        let all = self.union_of(vec![input, blank])?;
        let values = keys.iter_mut().chain(calls.iter_mut().map(|call| &mut call.argument));
        for ((value, column), name) in values.zip(&all.outputs).zip(names) {
            self.rename(column, name);
            *value = column.clone();
        }
        Ok(all)
    }
}
