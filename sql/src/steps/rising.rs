//! Finds the top N whose rows can only move forward, such as one of running counts. It needs no rows beyond its limit.

use super::columns::{ids_in, reference};
use super::flow::Wanted;
use super::{Planner, Relation, Step};
use datafusion_expr::{Expr, SortExpr};

impl Planner<'_> {
    /// Returns `true` if no change of `input` deletes a row, gives it another key, or moves it back in an order.
    ///
    /// No edit of the query can change that later, since the key, the order and the conditions of such a step are fixed.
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
}
