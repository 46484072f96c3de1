//! Turns `GROUPING SETS`, `ROLLUP` and `CUBE` into plain keys. The marker after those lists the keys of each set.

use super::nodes::{arguments_of, call, name_of, text, values_of};
use super::windows;
use crate::functions::markers::{END_OF_KEYS, GROUPING};
use crate::problem::{PlanResult, refuse};
use datafusion_sql::sqlparser::ast::{Expr, Function};

/// Each row is copied for each set.
const MAX_SETS: usize = 1024;

/// The functions that tell which keys a set lacks.
pub const FUNCTIONS: [&str; 2] = ["grouping", "grouping_id"];

/// The positions of some keys.
type Set = Vec<usize>;

/// Returns the keys of a `GROUP BY`, and then their marker.
pub fn keys_of(items: Vec<Expr>) -> PlanResult<Vec<Expr>> {
    let mut keys = Keys::default();
    let mut sets = vec![Set::new()];
    let mut has_sets = false;

    for item in items {
        has_sets |= matches!(item, Expr::GroupingSets(_) | Expr::Rollup(_) | Expr::Cube(_));
        sets = combined(&sets, &keys.sets_of(item)?)?;
    }

    let listed = |set: &Set| set.iter().map(usize::to_string).collect::<Vec<_>>().join(",");
    let lists = has_sets.then(|| text(&sets.iter().map(listed).collect::<Vec<_>>().join(";")));
    keys.0.push(call(END_OF_KEYS, lists.into_iter().collect()));
    Ok(keys.0)
}

/// Returns the marker for `GROUPING(..)`. Inside an aggregate, it goes to the step of its `GROUP BY`.
pub fn marker(function: &Function) -> PlanResult<Expr> {
    let keys = values_of(arguments_of(function));
    if keys.is_empty() || function.over.is_some() || function.filter.is_some() {
        refuse!("{} takes keys of its GROUP BY, and neither OVER nor FILTER", function.name);
    }
    Ok(call("max", vec![call(GROUPING, keys)]))
}

#[derive(Default)]
struct Keys(Vec<Expr>);

impl Keys {
    fn add(&mut self, keys: Vec<Expr>) -> Set {
        let first = self.0.len();
        self.0.extend(keys.into_iter().flat_map(windows::group_keys));
        (first..self.0.len()).collect()
    }

    fn sets_of(&mut self, item: Expr) -> PlanResult<Vec<Set>> {
        match item {
            Expr::GroupingSets(lists) => {
                let mut sets = Vec::new();
                for list in lists {
                    sets.extend(self.sets_of(as_item(list))?);
                    check_count(sets.len())?;
                }
                Ok(sets)
            }
            Expr::Rollup(lists) => {
                check_count(lists.len() + 1)?;
                let parts: Vec<_> = lists.into_iter().map(|list| self.add(list)).collect();
                Ok((0..=parts.len()).rev().map(|count| parts[..count].concat()).collect())
            }
            Expr::Cube(lists) => lists.into_iter().try_fold(vec![Set::new()], |sets, list| {
                combined(&sets, &[self.add(list), Set::new()])
            }),
            key => Ok(vec![self.add(vec![key])]),
        }
    }
}

/// Reads one list of `GROUPING SETS`, where the parser takes `ROLLUP` and `CUBE` for calls.
fn as_item(list: Vec<Expr>) -> Expr {
    let [Expr::Function(function)] = &list[..] else { return Expr::Tuple(list) };
    let parts = values_of(arguments_of(function)).into_iter().map(|part| vec![part]).collect();

    match &*name_of(function) {
        "rollup" => Expr::Rollup(parts),
        "cube" => Expr::Cube(parts),
        _ => Expr::Tuple(list),
    }
}

/// Returns the union of each of some sets with each of some others.
fn combined(sets: &[Set], others: &[Set]) -> PlanResult<Vec<Set>> {
    check_count(sets.len() * others.len())?;
    let pairs = sets.iter().flat_map(|set| others.iter().map(move |other| [&set[..], other]));
    Ok(pairs.map(|pair| pair.concat()).collect())
}

fn check_count(sets: usize) -> PlanResult {
    if sets > MAX_SETS {
        refuse!(near: "GROUP", "a GROUP BY has at most {MAX_SETS} grouping sets; list those that you need after GROUPING SETS");
    }
    Ok(())
}
