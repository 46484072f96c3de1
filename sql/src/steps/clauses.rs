//! Names operators after the clauses that they compute. Unlike uids, these names may change between versions.

use super::join::{JoinStep, Method};
use super::top::Selection;
use super::{Planner, Step};
use datafusion_expr::Expr;
use regex::{Captures, Regex};
use std::sync::LazyLock;

/// The units of intervals, with their milliseconds.
const UNITS: [(&str, i64); 4] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000)];

impl Planner<'_> {
    pub(super) fn clause_of(&self, step: &Step) -> String {
        let clause = match step {
            Step::Scan(..) => "FROM".to_owned(),
            Step::Values(..) => "VALUES".to_owned(),
            Step::Union(..) => "UNION".to_owned(),
            Step::Windows(step) => step.window.to_string(),
            Step::Unnest(step) => step.clause.clone(),
            Step::Aggregate(step) => self.aggregate_clause(step),
            Step::Top(step) => self.top_clause(&step.selection),
            Step::Over(step) => self.describe_over(&step.over),
            Step::Join(step) => self.join_clause(step),
        };
        with_plain_windows(&clause)
    }

    /// Returns the name of the filters and expressions after a step; `None` if they only choose columns.
    pub(super) fn clause_after(
        &self,
        step: &Step,
        filters: &[Expr],
        outputs: &[Expr],
    ) -> Option<String> {
        let word = if matches!(step, Step::Aggregate(_)) { "HAVING" } else { "WHERE" };
        let conditions: Vec<_> = filters.iter().map(|filter| self.name_of(filter)).collect();
        let condition = format!("{word} {}", conditions.join(" AND "));

        let is_computed = |output: &&Expr| {
            !matches!(self.before_rounding(output), Expr::Column(_) | Expr::Literal(..))
        };
        let computed: Vec<_> = outputs.iter().filter(is_computed).cloned().collect();
        let clause = match (&computed[..], filters) {
            ([], []) => return None,
            ([], _) => condition,
            (_, []) => format!("SELECT {}", self.names_of(&computed)),
            _ => format!("SELECT .. {condition}"),
        };
        Some(with_plain_windows(&clause))
    }

    fn top_clause(&self, selection: &Selection) -> String {
        let keys = self.names_of(&selection.keys);
        if selection.replaces || selection.orders_result.is_some() {
            return format!("PRIMARY KEY ({keys})");
        }
        if !keys.is_empty() {
            return format!("ROW_NUMBER() BY {keys}");
        }

        let order: Vec<_> = selection.order.iter().map(|sort| sort.expr.clone()).collect();
        match selection.limit {
            _ if !order.is_empty() => format!("ORDER BY {}", self.names_of(&order)),
            Some(limit) => format!("LIMIT {limit}"),
            None => "all rows".to_owned(),
        }
    }

    fn join_clause(&self, step: &JoinStep) -> String {
        let JoinStep { sides: [left, right], method, .. } = step;
        let mut clause = format!("{} {}", step.keyword(), right.input.traits.sources.join(", "));

        if matches!(method, Method::AsOf | Method::Lookup) {
            clause += " FOR SYSTEM_TIME";
        }
        if !left.keys.is_empty() {
            clause += &format!(" ON {}", self.names_of(&left.keys));
        }
        clause
    }
}

/// Gives windows the form that people write. The names of columns have another one, and checkpoints contain those.
pub fn with_plain_windows(clause: &str) -> String {
    static WINDOW: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(TUMBLE|HOP|CUMULATE|SESSION)\(([-0-9 ms,]+) ms\)").expect("it is valid")
    });

    let plain = |found: &Captures<'_>| {
        let millis: Vec<i64> = found[2].split(" ms, ").flat_map(str::parse).collect();
        let (kind, millis) = match (&found[1], &millis[..]) {
            ("HOP", [step, size, _]) if step == size => ("TUMBLE", &millis[1..]),
            (kind, [rest @ .., 0]) | (kind, rest) => (kind, rest),
        };
        let intervals: Vec<_> = millis.iter().copied().map(interval).collect();
        format!("{kind}({})", intervals.join(", "))
    };
    WINDOW.replace_all(clause, plain).into_owned()
}

pub fn interval(millis: i64) -> String {
    let (unit, size) = UNITS.into_iter().find(|(_, size)| millis % size == 0).unwrap_or(("ms", 1));
    format!("{} {unit}", millis / size)
}

#[cfg(test)]
mod tests {
    #[test]
    fn windows_have_the_intervals_that_were_written() {
        let stored = "HOP(86400000 ms, 86400000 ms, -28800000 ms), HOP(30000 ms, 5400000 ms, 0 ms), SESSION(1500 ms)";
        assert_eq!(
            super::with_plain_windows(stored),
            "TUMBLE(1 d, -8 h), HOP(30 s, 90 min), SESSION(1500 ms)"
        );
    }
}
