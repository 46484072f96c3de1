//! Turns the filters on a table into a condition on the least and greatest values of some of its rows.

use super::Planner;
use super::columns::{Id, conjuncts, id_of, reference};
use crate::calc::Formula;
use crate::calc::compile::Compiler;
use crate::row::zones;
use arrow::datatypes::DataType;
use datafusion_common::Column;
use datafusion_expr::{BinaryExpr, Expr, Operator, binary_expr};

/// Each item of a list, and each filter, makes the condition one level deeper.
const MAX_PARTS: usize = 32;

impl Planner<'_> {
    /// Returns a condition that is false only if no row between the bounds passes the filters. It reads the least value of each
    /// column of `layout`, and then the greatest, and is never `NULL`.
    pub(super) fn may_match(&self, filters: &[Expr], layout: &[Id]) -> Option<Formula> {
        let condition = self.all_may_hold(filters, layout)?.is_not_false();
        let find = |column: &Column| {
            let position = id_of(column);
            (position, self.columns[layout[position % layout.len()]].data_type.clone())
        };
        Compiler::new(&self.catalog.functions, &find).filter(&condition, String::new()).ok()
    }

    fn all_may_hold(&self, filters: &[Expr], layout: &[Id]) -> Option<Expr> {
        let parts = filters.iter().flat_map(conjuncts);
        parts.filter_map(|part| self.may_hold(&part, layout)).take(MAX_PARTS).reduce(Expr::and)
    }

    /// Returns `None` for a filter about which bounds say nothing.
    fn may_hold(&self, filter: &Expr, layout: &[Id]) -> Option<Expr> {
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                let of = |branch: &Expr| self.all_may_hold(std::slice::from_ref(branch), layout);
                Some(of(left)?.or(of(right)?))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => self
                .may_compare(left, *op, right, layout)
                .or_else(|| self.may_compare(right, op.swap()?, left, layout)),
            Expr::InList(list) if !list.negated && list.list.len() <= MAX_PARTS => {
                let items = list
                    .list
                    .iter()
                    .map(|item| self.may_compare(&list.expr, Operator::Eq, item, layout));
                items.reduce(|one, other| Some(one?.or(other?)))?
            }
            _ => None,
        }
    }

    fn may_compare(
        &self,
        column: &Expr,
        operator: Operator,
        value: &Expr,
        layout: &[Id],
    ) -> Option<Expr> {
        let id = id_of(column.try_as_col()?);
        let position = layout.iter().position(|known| *known == id)?;
        let constant = self.typed(value).ok()?.constant?;
        if value.any_column_refs()
            || !keeps_order(&self.columns[id].data_type, &constant.data_type())
        {
            return None;
        }

        let least = reference(position);
        let greatest = reference(layout.len() + position);
        match operator {
            Operator::Lt | Operator::LtEq => Some(binary_expr(least, operator, value.clone())),
            Operator::Gt | Operator::GtEq => Some(binary_expr(greatest, operator, value.clone())),
            Operator::Eq => Some(least.lt_eq(value.clone()).and(greatest.gt_eq(value.clone()))),
            _ => None,
        }
    }
}

/// Returns `true` if a column is compared with a value exactly, and in the order of its own type.
fn keeps_order(column: &DataType, value: &DataType) -> bool {
    match column {
        _ if zones::of(column).is_some() || zones::of(value).is_some() => false,
        DataType::Utf8 => column == value,
        DataType::Date32 | DataType::Timestamp(..) => true,
        other => other.is_integer() && (value.is_integer() || *value == DataType::Utf8),
    }
}
