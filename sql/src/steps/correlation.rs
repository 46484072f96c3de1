//! Plans a subquery that uses columns of its outer query, for all outer rows at once.
//!
//! The conditions with such columns are taken out, and become those of a join. On their way up through a step that groups or
//! ranks, they must be equalities, whose inner parts become further keys of that step.

use super::columns::{Id, case, conjuncts, ids_in, reference, references, resolve};
use super::flow::reads_ambient;
use super::top::{Selection, Sorted, bounds_of};
use super::{Planner, Relation, Step, grouping_sets, unnest, window};
use crate::catalog::is_subquery;
use crate::problem::{PlanResult, Problem, refuse};
use datafusion_common::DFSchema;
use datafusion_common::tree_node::{Transformed, TreeNode};
use datafusion_expr::utils::conjunction;
use datafusion_expr::{
    BinaryExpr, Distinct, Expr, Limit, LogicalPlan, Operator, binary_expr, lit, logical_plan,
};

/// The rows of the outer query.
#[derive(Clone, Copy)]
pub struct Outer<'a> {
    pub schema: &'a DFSchema,
    pub columns: &'a [Id],
    /// The condition over `schema` under which a row needs the subquery.
    pub guard: Option<&'a Expr>,
}

/// The rows of a subquery. Their outputs may use outer columns.
pub struct Correlated {
    pub rows: Relation,
    /// The conditions under which one of them belongs to an outer row.
    pub links: Vec<Expr>,
    /// They are aggregates of all rows, so an outer row without a partner gets the aggregates of none. The filters apply to
    /// those too, and may use outer columns.
    pub is_total: bool,
}

/// Links that can pass a step by its keys.
#[derive(Default)]
pub struct Equalities {
    inner: Vec<Expr>,
    outer: Vec<(Expr, Operator)>,
    /// The conditions on outer columns alone.
    others: Vec<Expr>,
}

impl Outer<'_> {
    pub fn is_read_by(self, expr: &Expr) -> bool {
        ids_in([expr]).iter().any(|id| self.columns.contains(id))
    }

    /// Returns the columns of the subquery in some expressions.
    pub fn inner_ids<'e>(self, exprs: impl IntoIterator<Item = &'e Expr>) -> Vec<Id> {
        ids_in(exprs).into_iter().filter(|id| !self.columns.contains(id)).collect()
    }

    /// Returns a value that becomes a key, which all rows compute. It is `NULL` for a row that doesn't need it, or that fails one of
    /// the `earlier` conditions, since those may protect it from an error.
    pub fn guarded(self, value: Expr, earlier: &[Expr]) -> PlanResult<Expr> {
        let own = self.guard.map(|guard| resolve(guard, self.schema, &references(self.columns)));
        let guards = own.transpose()?.into_iter().chain(earlier.iter().cloned());

        Ok(match conjunction(guards.filter(|guard| !reads_ambient(guard))) {
            Some(guard) if !matches!(value, Expr::Column(_) | Expr::Literal(..)) => {
                case(guard, value, None)
            }
            _ => value,
        })
    }

    /// Rewrites an expression over the results of `plan` and over outer columns.
    fn bind(self, expr: &Expr, rows: &Relation, plan: &LogicalPlan) -> PlanResult<Expr> {
        let bound = rows.bind(expr, plan)?.transform_up(|part| {
            let Expr::OuterReferenceColumn(_, column) = &part else {
                return Ok(Transformed::no(part));
            };
            let Some(index) = self.schema.maybe_index_of_column(column) else {
                return Err(Problem::new(format_args!(
                    "this subquery can't use '{}'; it has the columns of the query right around it, and after a GROUP BY only the keys",
                    column.name
                ))
                .into());
            };
            Ok(Transformed::yes(reference(self.columns[index])))
        });
        Ok(bound?.data)
    }
}

impl Correlated {
    pub fn add_condition(&mut self, condition: Expr, outer: Outer<'_>) {
        if self.is_total || !outer.is_read_by(&condition) {
            self.rows.filters.push(condition);
        } else {
            self.links.push(condition);
        }
    }
}

impl Equalities {
    pub fn keys(&self) -> &[Expr] {
        &self.inner
    }

    /// Returns the results of a step whose last outputs are the keys.
    pub fn after(self, mut rows: Relation, is_total: bool) -> Correlated {
        let keys = rows.outputs.split_off(rows.outputs.len() - self.inner.len());
        let pairs = self.outer.into_iter().zip(keys);
        let equalities = pairs.map(|((outer, operator), key)| binary_expr(outer, operator, key));
        Correlated { rows, links: equalities.chain(self.others).collect(), is_total }
    }
}

fn uses_outer_columns(plan: &LogicalPlan) -> bool {
    !plan.all_out_ref_exprs().is_empty()
}

fn misplaced() -> Problem {
    Problem::new(
        "this subquery can't use columns of the outer query where it does; compare them in its last WHERE, or write a JOIN \
         with ROW_NUMBER for an order, or ARRAY_CONTAINS for an array",
    )
}

impl Planner<'_> {
    /// Returns the rows of `plan` that meet some conditions without outer columns.
    pub(super) fn correlated(
        &mut self,
        plan: &LogicalPlan,
        conditions: Vec<Expr>,
        outer: Outer<'_>,
    ) -> PlanResult<Correlated> {
        if !uses_outer_columns(plan) {
            let rows = self.lower(plan, conditions)?;
            let is_total = matches!(&*rows.step, Step::Aggregate(step) if step.is_total());
            return Ok(Correlated { rows, links: Vec::new(), is_total });
        }

        let mut found = self.correlated_node(plan, outer)?;
        for condition in conditions {
            found.add_condition(found.rows.bind(&condition, plan)?, outer);
        }
        Ok(found)
    }

    fn correlated_node(&mut self, plan: &LogicalPlan, outer: Outer<'_>) -> PlanResult<Correlated> {
        match plan {
            LogicalPlan::Filter(node) => {
                let (links, own): (Vec<_>, _) =
                    conjuncts(&node.predicate).into_iter().partition(Expr::contains_outer);
                let mut found = self.correlated(&node.input, own, outer)?;
                for link in links {
                    found.add_condition(outer.bind(&link, &found.rows, &node.input)?, outer);
                }
                Ok(found)
            }
            LogicalPlan::Projection(node)
                if !(is_subquery(node)
                    || unnest::is_unnest(node)
                    || window::is_window_table(node)) =>
            {
                let mut found = self.correlated(&node.input, Vec::new(), outer)?;
                let outputs =
                    node.expr.iter().map(|expr| outer.bind(expr, &found.rows, &node.input));
                found.rows.outputs = outputs.collect::<PlanResult<_>>()?;
                Ok(found)
            }
            LogicalPlan::SubqueryAlias(node) => self.within(node.alias.table(), |planner| {
                planner.correlated(&node.input, Vec::new(), outer)
            }),
            LogicalPlan::Sort(node) => self.correlated(&node.input, Vec::new(), outer),
            LogicalPlan::Aggregate(node) => self.correlated_groups(node, outer),
            LogicalPlan::Limit(node) => self.correlated_limit(node, outer),
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let mut found = self.correlated(input, Vec::new(), outer)?;
                if found.is_total {
                    return Ok(found);
                }
                let equalities = self.append_keys(&mut found, outer, "DISTINCT")?;
                Ok(equalities.after(self.distinct_rows(found.rows)?, false))
            }
            _ => Err(misplaced()),
        }
    }

    fn correlated_groups(
        &mut self,
        node: &logical_plan::Aggregate,
        outer: Outer<'_>,
    ) -> PlanResult<Correlated> {
        if node.group_expr.iter().chain(&node.aggr_expr).any(Expr::contains_outer) {
            refuse!(
                "the aggregates and keys of a subquery can't use columns of the outer query; compute with those outside of them, or write a JOIN with a GROUP BY"
            );
        }
        if grouping_sets::has_sets(node) {
            refuse!(
                "a subquery with grouping sets can't use columns of the outer query; write a JOIN"
            );
        }

        let mut found = self.correlated(&node.input, Vec::new(), outer)?;
        let equalities = self.append_keys(&mut found, outer, "an aggregate")?;
        // A `GROUP BY ()` has only its marker.
        Ok(equalities.after(self.group(found.rows, node)?, node.group_expr.len() <= 1))
    }

    fn correlated_limit(&mut self, node: &Limit, outer: Outer<'_>) -> PlanResult<Correlated> {
        let (skipped, limit) = bounds_of(node)?;
        let sorted = Sorted::of(&node.input);
        if limit.is_none() || sorted.uses_outer_columns() {
            return Err(misplaced());
        }

        let mut found = self.correlated(sorted.input, Vec::new(), outer)?;
        if found.is_total {
            found.rows.filters.push(lit(skipped == 0 && limit != Some(0)));
        } else {
            let order = sorted.order_of(&found.rows)?;
            let equalities = self.append_keys(&mut found, outer, "LIMIT")?;
            let keys = equalities.keys().to_vec();
            let selection = Selection { keys, order, limit, ..Selection::default() };
            found = equalities.after(self.ranked(found.rows, selection, skipped)?, false);
        }

        found.rows = sorted.projected(found.rows)?;
        Ok(found)
    }

    /// Appends the inner part of each link to the outputs, for a step that will take them as keys.
    fn append_keys(
        &self,
        found: &mut Correlated,
        outer: Outer<'_>,
        step: &str,
    ) -> PlanResult<Equalities> {
        if found.is_total || found.rows.outputs.iter().any(|value| outer.is_read_by(value)) {
            return Err(misplaced());
        }
        let Some(equalities) = self.equalities(&found.links, outer)? else {
            refuse!(
                "a subquery with {step} can only compare its columns with those of the outer query by =; write a JOIN with a GROUP BY, or use OVER"
            );
        };

        found.rows.outputs.extend_from_slice(equalities.keys());
        Ok(equalities)
    }

    /// Returns `None` if a link is no equality.
    pub(super) fn equalities(
        &self,
        links: &[Expr],
        outer: Outer<'_>,
    ) -> PlanResult<Option<Equalities>> {
        let mut found = Equalities::default();
        for link in links {
            if outer.inner_ids([link]).is_empty() {
                found.others.push(link.clone());
                continue;
            }

            let Expr::BinaryExpr(BinaryExpr {
                left,
                op: operator @ (Operator::Eq | Operator::IsNotDistinctFrom),
                right,
            }) = link
            else {
                return Ok(None);
            };
            let (outer_part, inner) =
                if outer.is_read_by(left) { (left, right) } else { (right, left) };
            if outer.is_read_by(inner) || !outer.inner_ids([&**outer_part]).is_empty() {
                return Ok(None);
            }

            // Two values that are equal in the common type belong to one group.
            let mut outer_part = outer.guarded((**outer_part).clone(), &found.others)?;
            let mut inner = (**inner).clone();
            self.unify(vec![&mut outer_part, &mut inner])?;
            found.inner.push(inner);
            found.outer.push((outer_part, *operator));
        }
        Ok(Some(found))
    }
}
