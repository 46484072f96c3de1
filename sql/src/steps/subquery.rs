//! Subqueries in expressions. Each is a join that appends its result to the rows of the outer query.
//!
//! `EXISTS` and `IN` need a join that marks the rows with a partner. A value needs a `LEFT JOIN` with aggregates.

use super::columns::{Id, Role, arguments_of, case, reference, references, replaced, resolve};
use super::correlation::{Correlated, Outer};
use super::join::{JoinInput, JoinStep, Method};
use super::top::{Sorted, bounds_of};
use super::{Planner, Relation, Step};
use crate::functions::aggregates::Aggregate;
use crate::functions::markers::{IS_SINGLE, SUBQUERY};
use crate::operators::pairing::Side;
use crate::problem::{PlanResult, Position, refuse};
use arrow::datatypes::DataType;
use datafusion_common::{DFSchema, ScalarValue};
use datafusion_expr::planner::ContextProvider;
use datafusion_expr::utils::{conjunction, disjunction};
use datafusion_expr::{Distinct, Expr, LogicalPlan, Operator, Projection, binary_expr, lit};

/// The rows of the outer query stay even without a partner.
const IS_OUTER: [bool; 2] = [true, false];

/// A subquery, and what is asked of it.
struct Subquery<'a> {
    plan: &'a LogicalPlan,
    /// The columns of the outer query.
    schema: &'a DFSchema,
    guard: Option<&'a Expr>,
    question: Question<'a>,
    position: Position,
    /// The outer query keeps only the rows for which the answer is true.
    must_hold: bool,
}

#[derive(Clone, Copy)]
enum Question<'a> {
    Value,
    Exists,
    /// The question whether the comparison of these values with any row is true.
    Any(Operator, &'a [Expr]),
}

impl<'a> Subquery<'a> {
    fn of(node: &'a Projection, must_hold: bool) -> Self {
        let marker = node.expr.last().and_then(|last| arguments_of(last, SUBQUERY));
        let Some([line, column, carrier, comparison @ .., guard]) = marker else {
            unreachable!("the marker follows the columns")
        };

        let (query, question) = match (carrier, comparison) {
            (Expr::ScalarSubquery(query), _) => (query, Question::Value),
            (Expr::Exists(exists), []) => (&exists.subquery, Question::Exists),
            (Expr::Exists(exists), [operator, values @ ..]) => {
                (&exists.subquery, Question::Any(operator_named(operator), values))
            }
            _ => unreachable!("the parser makes no other marker"),
        };
        let number = |value: &Expr| match value.as_literal() {
            Some(ScalarValue::Int64(Some(number))) => *number as u64,
            _ => unreachable!("the marker begins with its place"),
        };

        Subquery {
            plan: question.essence_of(&query.subquery),
            schema: node.input.schema(),
            guard: Some(guard).filter(|guard| **guard != lit(true)),
            question,
            position: Position { line: number(line), column: number(column) },
            must_hold,
        }
    }

    fn outer(&self, columns: &'a [Id]) -> Outer<'a> {
        Outer { schema: self.schema, columns, guard: self.guard }
    }
}

impl Question<'_> {
    /// Leaves out the last steps of a plan that can't change the answer.
    fn essence_of(self, plan: &LogicalPlan) -> &LogicalPlan {
        match (self, plan) {
            (Question::Exists | Question::Any(..), LogicalPlan::Distinct(Distinct::All(input))) => {
                self.essence_of(input)
            }
            (Question::Exists, LogicalPlan::Limit(node))
                if matches!(bounds_of(node), Ok((0, Some(1..)))) =>
            {
                self.essence_of(Sorted::of(&node.input).input)
            }
            _ => plan,
        }
    }
}

fn operator_named(name: &Expr) -> Operator {
    match name.as_literal().and_then(|name| name.try_as_str()?) {
        Some("=") => Operator::Eq,
        Some("<") => Operator::Lt,
        Some("<=") => Operator::LtEq,
        Some(">") => Operator::Gt,
        Some(">=") => Operator::GtEq,
        _ => Operator::NotEq,
    }
}

fn parts_of(comparison: &Expr) -> [&Expr; 2] {
    let Expr::BinaryExpr(parts) = comparison else { unreachable!("it has been built as one") };
    [&parts.left, &parts.right]
}

/// Returns SQL's answer of three values: without a match, a comparison with `NULL` leaves it unknown.
fn or_unknown(is_found: Expr, has_unknown: Expr) -> Expr {
    is_found.or(has_unknown.and(lit(ScalarValue::Boolean(None))))
}

/// Tells whether a value has met a `NULL`, or is one and has met a row. `has_null` is `NULL` itself if there is no row.
fn is_unknown(value: &Expr, has_null: &Expr) -> Expr {
    has_null.clone().is_not_null().and(value.clone().is_null().or(has_null.clone()))
}

impl Planner<'_> {
    /// Plans a projection that appends the result of a subquery.
    pub(super) fn subquery(
        &mut self,
        node: &Projection,
        conditions: Vec<Expr>,
    ) -> PlanResult<Relation> {
        let result = Expr::from(node.schema.qualified_field(node.expr.len() - 1));
        let (input, above) = self.input_of(node, conditions)?;

        let subquery = Subquery::of(node, above.contains(&result));
        let joined = self.within("subquery", |planner| planner.answered(input, &subquery));
        let mut relation = joined.map_err(|problem| problem.at(subquery.position))?;

        for condition in above {
            let condition = resolve(&condition, &node.schema, &relation.outputs)?;
            relation.filters.extend(Some(condition).filter(|condition| *condition != lit(true)));
        }
        Ok(relation)
    }

    fn answered(&mut self, input: Relation, subquery: &Subquery<'_>) -> PlanResult<Relation> {
        let (left, mut found) = self.sides_of(input, subquery)?;
        let columns = left.columns.clone();
        let outer = subquery.outer(&columns);

        let comparisons = self.comparisons(subquery, &found, outer)?;
        if matches!(subquery.question, Question::Value) && !found.is_total {
            found = self.only_row(found, subquery, outer)?;
        }
        if found.is_total {
            let has_row = conjunction(std::mem::take(&mut found.rows.filters));
            let (result, without_row) = match subquery.question {
                Question::Value => (found.rows.outputs[0].clone(), None),
                _ => (conjunction(comparisons).unwrap_or(lit(true)), Some(lit(false))),
            };
            let result = has_row.map_or(result.clone(), |holds| case(holds, result, without_row));
            return self.join_totals(left, found, &result);
        }
        if let Some((totals, result)) = self.extremes(&mut found, &comparisons, outer)? {
            return self.join_totals(left, totals, &result);
        }

        let is_exact = comparisons.is_empty() || subquery.must_hold;
        comparisons.into_iter().for_each(|comparison| found.add_condition(comparison, outer));
        let marked = self.join_marks(left, found, subquery)?;
        if is_exact { Ok(marked) } else { self.with_unknown(marked, subquery) }
    }

    fn sides_of(
        &mut self,
        input: Relation,
        subquery: &Subquery<'_>,
    ) -> PlanResult<(JoinInput, Correlated)> {
        let left = self.join_input(input, Side::Left, IS_OUTER)?;
        let outer = subquery.outer(&left.columns);
        let found = self.correlated(subquery.plan, Vec::new(), outer)?;
        Ok((left, found))
    }

    /// Returns the comparison of each value before `IN` or `ANY` with its column. The outer part comes first.
    fn comparisons(
        &self,
        subquery: &Subquery<'_>,
        found: &Correlated,
        outer: Outer<'_>,
    ) -> PlanResult<Vec<Expr>> {
        let Question::Any(operator, values) = subquery.question else { return Ok(Vec::new()) };
        let values = match values {
            [row] if operator == Operator::Eq && found.rows.outputs.len() > 1 => {
                arguments_of(row, "row").unwrap_or(values)
            }
            _ => values,
        };
        if values.len() != found.rows.outputs.len() {
            refuse!(
                "this subquery has {} columns, and is compared with {}; select one column for each value",
                found.rows.outputs.len(),
                values.len()
            );
        }

        let compare = |(value, column): (&Expr, &Expr)| {
            let value = resolve(value, outer.schema, &references(outer.columns))?;
            let comparison = binary_expr(outer.guarded(value, &[])?, operator, column.clone());
            self.typed(&comparison)?;
            Ok(comparison)
        };
        values.iter().zip(&found.rows.outputs).map(compare).collect()
    }

    /// Returns aggregates of the rows that belong to each outer row; `None` if keys can't tell which those are.
    fn totals(
        &mut self,
        found: &mut Correlated,
        calls: &[(Aggregate, Expr)],
        outer: Outer<'_>,
    ) -> PlanResult<Option<Correlated>> {
        let has_outer_argument = calls.iter().any(|(_, argument)| outer.is_read_by(argument));
        let equalities = self.equalities(&found.links, outer)?;
        let Some(equalities) = equalities.filter(|_| !has_outer_argument) else { return Ok(None) };

        let input = found.rows.take();
        let calls =
            calls.iter().map(|(function, argument)| self.plain_call(*function, argument, &input));
        let calls = calls.collect::<PlanResult<_>>()?;

        let mut rows = self.aggregate(input, equalities.keys().to_vec(), calls, "totals")?;
        rows.outputs.rotate_left(equalities.keys().len());
        Ok(Some(equalities.after(rows, true)))
    }

    /// Turns the rows of a subquery that must have at most one into totals, whose filter fails if there are more.
    fn only_row(
        &mut self,
        mut found: Correlated,
        subquery: &Subquery<'_>,
        outer: Outer<'_>,
    ) -> PlanResult<Correlated> {
        let value = found.rows.outputs[0].clone();
        let ids = outer.inner_ids([&value]);
        let mut calls: Vec<_> = ids.iter().map(|id| (Aggregate::Max, reference(*id))).collect();
        calls.push((Aggregate::Count, lit(1_i64)));

        let Some(mut totals) = self.totals(&mut found, &calls, outer)? else {
            refuse!(
                "a subquery that stands for a value can only compare its columns with those of the outer query by =; write a LEFT JOIN"
            );
        };
        let count = totals.rows.outputs[ids.len()].clone();
        let is_single = self.catalog.get_function_meta(IS_SINGLE).expect("it is built in");
        let Position { line, column } = subquery.position;

        totals.rows.filters.push(is_single.call(vec![lit(line as i64), lit(column as i64), count]));
        totals.rows.outputs = vec![replaced(&value, &ids, &totals.rows.outputs)?];
        Ok(totals)
    }

    /// Answers an `ANY` without `=` from the least and the greatest value, so that no row has to meet all others.
    fn extremes(
        &mut self,
        found: &mut Correlated,
        comparisons: &[Expr],
        outer: Outer<'_>,
    ) -> PlanResult<Option<(Correlated, Expr)>> {
        let [Expr::BinaryExpr(comparison)] = comparisons else { return Ok(None) };
        let mut value = (*comparison.left).clone();
        let mut column = (*comparison.right).clone();
        let Ok(common) = self.unify(vec![&mut value, &mut column]) else { return Ok(None) };

        let functions: &[Aggregate] = match comparison.op {
            Operator::Gt | Operator::GtEq => &[Aggregate::Min],
            Operator::Lt | Operator::LtEq => &[Aggregate::Max],
            Operator::NotEq if !common.is_floating() => &[Aggregate::Min, Aggregate::Max],
            _ => return Ok(None),
        };
        let mut calls = vec![(Aggregate::Max, column.clone().is_null())];
        if common.is_floating() {
            // NaN is neither less nor greater than anything.
            column = case(column.clone().eq(column.clone()), column, None);
        }
        calls.extend(functions.iter().map(|function| (*function, column.clone())));
        let Some(totals) = self.totals(found, &calls, outer)? else { return Ok(None) };

        let (has_null, extremes) = totals.rows.outputs.split_first().expect("it is the first call");
        let compared = |extreme: &Expr| binary_expr(value.clone(), comparison.op, extreme.clone());
        let is_found = disjunction(extremes.iter().map(compared)).expect("there is one").is_true();
        let result = or_unknown(is_found, is_unknown(&value, has_null));
        Ok(Some((totals, result)))
    }

    /// Turns the last output from false to unknown for the rows whose comparison with some row of the subquery is.
    fn with_unknown(&mut self, marked: Relation, subquery: &Subquery<'_>) -> PlanResult<Relation> {
        let (left, mut found) = self.sides_of(marked, subquery)?;
        let columns = left.columns.clone();
        let outer = subquery.outer(&columns);
        let mut comparisons = self.comparisons(subquery, &found, outer)?;

        // The bounds of a window are never `NULL`, so only rows of the same one matter.
        let is_bound =
            |part: &Expr| matches!(self.role_of(part), Role::WindowStart(_) | Role::WindowEnd(_));
        let are_bounds = |comparison: &Expr| parts_of(comparison).into_iter().all(is_bound);
        if !comparisons.iter().all(are_bounds) {
            let bounds = comparisons.extract_if(.., |comparison| are_bounds(comparison));
            bounds.for_each(|comparison| found.add_condition(comparison, outer));
        }

        let mut joined = if let [Expr::BinaryExpr(only)] = &comparisons[..]
            && let calls = [(Aggregate::Max, only.right.clone().is_null())]
            && let Some(totals) = self.totals(&mut found, &calls, outer)?
        {
            let has_unknown = is_unknown(&only.left, &totals.rows.outputs[0]);
            self.join_totals(left, totals, &has_unknown)?
        } else {
            let found = self.pairs_with_null(found, comparisons, outer)?;
            self.join_marks(left, found, subquery)?
        };

        let has_unknown = joined.outputs.pop().expect("it has just been added");
        let is_found = joined.outputs.pop().expect("the first join has added it");
        joined.outputs.push(or_unknown(is_found, has_unknown));
        Ok(joined)
    }

    /// Links the rows of a subquery to the outer rows with which their comparison is unknown.
    ///
    /// One of the two must have a `NULL`. So each row gets the key 1, which outer rows with a `NULL` look for. One with a `NULL` is
    /// repeated with the key 2, which all others look for.
    fn pairs_with_null(
        &mut self,
        mut found: Correlated,
        comparisons: Vec<Expr>,
        outer: Outer<'_>,
    ) -> PlanResult<Correlated> {
        let [outer_has_null, has_null] = [0, 1].map(|side| {
            let tests =
                comparisons.iter().map(|comparison| parts_of(comparison)[side].clone().is_null());
            disjunction(tests).expect("it has some")
        });
        found.add_condition(conjunction(comparisons).expect("it has some").is_null(), outer);
        if outer.is_read_by(&has_null) {
            return Ok(found);
        }

        let ids = outer.inner_ids(&found.links);
        found.rows.outputs = references(&ids);
        let count = case(has_null, lit(2_i64), Some(lit(1_i64)));
        let rows = self.repeated(found.rows, count, "the copies for NULL")?;

        let links = found.links.iter().map(|link| replaced(link, &ids, &rows.outputs));
        let mut links = links.collect::<PlanResult<Vec<_>>>()?;
        let key = case(outer_has_null, lit(1_i64), Some(lit(2_i64)));
        links.push(key.eq(rows.outputs[ids.len()].clone()));
        Ok(Correlated { rows, links, is_total: false })
    }

    /// Appends a `result` over the outer columns and over totals.
    fn join_totals(
        &mut self,
        left: JoinInput,
        Correlated { mut rows, links, .. }: Correlated,
        result: &Expr,
    ) -> PlanResult<Relation> {
        let Step::Aggregate(step) = &*rows.step else { unreachable!("totals are aggregates") };
        let of_nothing = step.results_of_nothing()?;
        let outer = Outer { schema: &DFSchema::empty(), columns: &left.columns, guard: None };
        let ids = outer.inner_ids(links.iter().chain([result]));
        let mut outputs = references(&left.columns);

        rows.outputs = references(&ids);
        let step =
            JoinStep { has_totals: true, ..self.step_of_subquery(left, rows, &ids, &links)? };

        let coalesce = self.catalog.get_function_meta("ifnull").expect("it is built in");
        let total = |(id, joined): (&Id, &Id)| match of_nothing.get(id) {
            Some(value) => coalesce.call(vec![reference(*joined), value.clone()]),
            None => reference(*joined),
        };
        let totals: Vec<_> = ids.iter().zip(&step.sides[Side::Right].columns).map(total).collect();
        outputs.push(replaced(result, &ids, &totals)?);

        Ok(Relation { outputs, ..self.joined(step, true)? })
    }

    /// Appends whether each outer row has a partner.
    fn join_marks(
        &mut self,
        left: JoinInput,
        mut found: Correlated,
        subquery: &Subquery<'_>,
    ) -> PlanResult<Relation> {
        let outer = subquery.outer(&left.columns);
        let only_grows = !left.input.traits.changes && !found.rows.traits.changes;

        // One row for each key is enough. But a join of equal times frees its rows, which a `DISTINCT` would keep.
        let is_time = |key: &Expr| matches!(self.role_of(key), Role::EventTime { .. });
        let equalities = self.equalities(&found.links, outer)?;
        let equalities = equalities.filter(|equalities| !equalities.keys().iter().any(is_time));
        let is_unique = equalities.is_some();
        if let Some(equalities) = equalities {
            found.rows.outputs = [&[lit(true)], equalities.keys()].concat();
            found = equalities.after(self.renewed_keys(found.rows)?, false);
        }

        let ids = outer.inner_ids(&found.links);
        let mut outputs = references(&left.columns);
        found.rows.outputs = references(&ids);
        let name = format!("EXISTS in {}", found.rows.traits.tables);
        let mut step = self.step_of_subquery(left, found.rows, &ids, &found.links)?;

        let mark = self.add_column(name, DataType::Boolean, Role::Plain);
        step.mark = Some(mark);
        let mut joined = self.joined(step, is_unique)?;

        if subquery.must_hold && only_grows && joined.traits.changes {
            joined.filters.push(reference(mark));
            let mut grown = self.only_growing(Relation { outputs, ..joined })?;
            grown.outputs.push(lit(true));
            return Ok(grown);
        }
        outputs.push(reference(mark));
        Ok(Relation { outputs, ..joined })
    }

    /// Returns the join with `rows`, whose outputs are the columns `ids`.
    fn step_of_subquery(
        &mut self,
        left: JoinInput,
        rows: Relation,
        ids: &[Id],
        links: &[Expr],
    ) -> PlanResult<JoinStep> {
        let right = self.join_input(rows, Side::Right, IS_OUTER)?;
        let columns = references(&right.columns);
        let conditions = links.iter().map(|link| replaced(link, ids, &columns));

        Ok(JoinStep {
            conditions: conditions.collect::<PlanResult<_>>()?,
            sides: [left, right],
            nullable_keys: 0,
            method: Method::Symmetric(None),
            timing: self.without_window(),
            mark: None,
            has_totals: false,
        })
    }

    /// Completes a join. `is_unique` says that a left row has at most one partner.
    fn joined(&mut self, mut step: JoinStep, is_unique: bool) -> PlanResult<Relation> {
        self.join_streams(&mut step)?;
        if !is_unique {
            self.warn_if_keyless(&step);
        }

        let traits = self.join_traits(&step);
        Ok(Relation::new(self.uid("join"), Step::Join(step), &[], traits))
    }
}
