//! Finds the top N whose rows can only move forward, such as one of running counts. It needs no rows beyond its limit.

use super::columns::{ids_in, reference};
use super::edits::NEW_JOB;
use super::flow::{Demand, Wanted};
use super::{Planner, Relation, Step};
use datafusion_expr::{Expr, SortExpr};
use tidegate::operator::StateParameters;
use tidegate_engine::checkpoint::Effect;

/// The parameter that tells which rows a step has kept, and its values.
const KEPT: &str = "kept rows";
const FIRST: &str = "the first";
const ALL: &str = "all";

impl Planner<'_> {
    /// Returns `true` if no change of `input` deletes a row, gives it another key, or moves it back in an order.
    pub(super) fn only_rises(&self, input: &Relation, wanted: &Wanted, order: &[SortExpr]) -> bool {
        let Step::Aggregate(step) = &*input.step else { return false };
        let Some(groups) = input.traits.key.as_ref().filter(|_| step.only_adds()) else {
            return false;
        };
        let is_constant = |value: &Expr| ids_in([value]).iter().all(|id| groups.contains(id));

        // A row that fails may be skipped, which deletes its last version. Sums can overflow.
        let never_fails = |value: &Expr| {
            let has_sum = ids_in([value]).iter().any(|id| self.columns[*id].is_sum);
            matches!(value, Expr::Column(_)) && !has_sum
        };
        let rises = |sort: &SortExpr| {
            step.moving_forward(sort.asc, sort.nulls_first).any(|id| reference(id) == sort.expr)
        };

        wanted.keys.iter().chain(&input.filters).all(is_constant)
            && wanted.values.iter().all(|value| is_constant(value) || never_fails(value))
            && order.iter().any(rises)
            && order.iter().all(|sort| is_constant(&sort.expr) || rises(sort))
    }

    /// Returns the parameter of a top N of changing rows. Its key, order and conditions are fixed, but an edit may add a column
    /// that can fail. That does no harm as long as a failure stops the job.
    pub(super) fn kept_rows(&self, demand: &Demand, only_rises: bool) -> StateParameters {
        let parameters = StateParameters::default();
        if only_rises {
            return parameters.changeable(KEPT, FIRST, |_| true);
        }
        if self.settings.dead_letters.is_none() {
            return parameters.inherited(KEPT, ALL, ALL);
        }

        parameters.changeable(KEPT, ALL, |_| true).and(self.review(demand, |saved| {
            let loss = saved.get(KEPT).filter(|kept| *kept == FIRST).map(|_| Effect::Loss {
                what: "has kept only its first rows, so none could move up for a row whose sum or computed column fails".to_owned(),
                way_out: format!("compute that column after the limit, set 'table.exec.on-error' to 'fail', {NEW_JOB}"),
            });
            loss.into_iter().collect()
        }))
    }
}
