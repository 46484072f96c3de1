//! Gives types to the planner's expressions, and turns them into formulas.

use super::{Formula, Input, Output, Path};
use crate::functions::ambient::Ambient;
use crate::functions::markers::{END_OF_KEYS, SUBQUERY, WINDOW_BOUNDS};
use crate::functions::typed::Typed;
use crate::functions::typed::references::{self, REFERENCE, is_null};
use crate::functions::{Functions, operators};
use crate::problem::{PlanResult, Position, refuse};
use crate::row::{Value, types};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_common::{Column, ScalarValue};
use datafusion_expr::{Between, BinaryExpr, Case, Expr, Operator};
use std::sync::Arc;

/// Returns the place of a column in the rows, and its type.
pub type FindColumn<'a> = dyn Fn(&Column) -> (usize, DataType) + 'a;

/// Compiles one expression.
pub struct Compiler<'a> {
    functions: &'a Functions,
    find_column: &'a FindColumn<'a>,
    inputs: Vec<Input>,
    fields: Vec<Field>,
    /// `true` while the parts of an operation are compiled that [walks through](walks_through) them.
    is_walking: bool,
    /// `true` once such a part is a collection of the row.
    walks_collections: bool,
}

impl<'a> Compiler<'a> {
    pub fn new(functions: &'a Functions, find_column: &'a FindColumn<'a>) -> Self {
        Compiler {
            functions,
            find_column,
            inputs: Vec::new(),
            fields: Vec::new(),
            is_walking: false,
            walks_collections: false,
        }
    }

    pub fn filter(mut self, expr: &Expr, text: String) -> PlanResult<Formula> {
        let condition = operators::condition(self.compile(expr)?)
            .map_err(|problem| problem.at(position_of(expr)))?;
        let equality = self.equality(expr);
        Ok(Formula { equality, ..self.into_formula(condition, text) })
    }

    /// Recognises a column that must equal an integer or a text, without a conversion.
    fn equality(&self, expr: &Expr) -> Option<(Path, Value)> {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = expr else {
            return None;
        };
        let (path, data_type) = self.path(left)?;
        let wanted = Typed::literal(right.as_literal()?);

        let types = [&data_type, &wanted.data_type];
        let is_plain =
            types.into_iter().all(DataType::is_signed_integer) || types == [&DataType::Utf8; 2];
        is_plain.then(|| Some((path, wanted.value()?)))?
    }

    pub fn output(mut self, expr: &Expr, text: String) -> PlanResult<Output> {
        if let Some((path, _)) = self.path(expr) {
            return Ok(Output::Copy(path));
        }

        let typed = self.compile(expr)?;
        if types::nearest(&typed.data_type).is_none() {
            refuse!(near: "INTERVAL", "an INTERVAL can't be a column; add it to a time");
        }
        Ok(typed
            .value()
            .map_or_else(|| Output::Compute(self.into_formula(typed, text)), Output::Constant))
    }

    fn into_formula(self, typed: Typed, text: String) -> Formula {
        let copied =
            self.inputs.iter().zip(&self.fields).filter_map(|(input, field)| match input {
                Input::Column(path)
                    if matches!(field.data_type(), DataType::Utf8 | DataType::Binary) =>
                {
                    Some(path.clone())
                }
                Input::Reference(path) if self.walks_collections => Some(path.clone()),
                _ => None,
            });

        Formula {
            copied: copied.collect(),
            physical: typed.physical,
            by_reference: typed.reference.map(|reference| reference.physical),
            on_values: typed.on_values,
            inputs: self.inputs,
            schema: Arc::new(Schema::new(self.fields)),
            text,
            equality: None,
        }
    }

    pub fn compile(&mut self, expr: &Expr) -> PlanResult<Typed> {
        let typed = match self.path(expr) {
            Some((path, nested)) if nested.is_nested() => {
                references::referred_by(self.input(Input::Reference(path), REFERENCE), nested)?
            }
            Some((path, data_type)) => self.input(Input::Column(path), data_type),
            None => {
                let outer = std::mem::replace(&mut self.is_walking, walks_through(expr));
                let typed = self.operation(expr);
                self.is_walking = outer;
                typed.map_err(|problem| problem.at(position_of(expr)))?
            }
        };

        self.walks_collections |= self.is_walking && typed.reference.is_some();
        Ok(typed)
    }

    fn input(&mut self, input: Input, data_type: DataType) -> Typed {
        let index =
            self.inputs.iter().position(|known| *known == input).unwrap_or(self.inputs.len());
        if index == self.inputs.len() {
            self.inputs.push(input);
            self.fields.push(types::column(&index.to_string(), data_type.clone()));
        }
        Typed::column(index, data_type)
    }

    /// Recognises a column or a field of one, which is read from the row without building an array of the whole.
    fn path(&self, expr: &Expr) -> Option<(Path, DataType)> {
        match expr {
            Expr::Column(column) => {
                let (column, data_type) = (self.find_column)(column);
                Some((Path { column, fields: Vec::new() }, data_type))
            }
            Expr::ScalarFunction(call) if call.name() == "field" => {
                let (mut path, DataType::Struct(fields)) = self.path(&call.args[0])? else {
                    return None;
                };
                let (index, field) = fields.find(call.args[1].as_literal()?.try_as_str()??)?;
                path.fields.push(index);
                Some((path, field.data_type().clone()))
            }
            _ => None,
        }
    }

    fn all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) -> PlanResult<Vec<Typed>> {
        exprs.into_iter().map(|expr| self.compile(expr)).collect()
    }

    fn operation(&mut self, expr: &Expr) -> PlanResult<Typed> {
        use operators::{binary, is, is_in, negate, not};

        match expr {
            Expr::Literal(value, _) => Ok(Typed::literal(value)),
            Expr::BinaryExpr(operation) => binary(
                self.compile(&operation.left)?,
                operation.op,
                self.compile(&operation.right)?,
            ),
            Expr::Negative(value) => negate(self.compile(value)?),
            Expr::Not(value) => not(self.compile(value)?),
            Expr::IsNull(value) => is_null(self.compile(value)?),
            Expr::IsNotNull(value) => not(is_null(self.compile(value)?)?),
            Expr::IsTrue(value) => is(self.compile(value)?, true),
            Expr::IsFalse(value) => is(self.compile(value)?, false),
            Expr::IsNotTrue(value) => not(is(self.compile(value)?, true)?),
            Expr::IsNotFalse(value) => not(is(self.compile(value)?, false)?),
            Expr::Cast(cast) if let Some(target) = types::nearest(cast.field.data_type()) => {
                self.compile(&cast.expr)?.cast(&target)
            }
            Expr::Between(range) => self.between(range),
            Expr::Case(case) => self.case(case),
            Expr::InList(list) => {
                let values = self.all(std::iter::once(&*list.expr).chain(&list.list))?;
                let is_found = is_in(values, &Schema::new(self.fields.clone()))?;
                if list.negated { not(is_found) } else { Ok(is_found) }
            }
            Expr::ScalarFunction(call) if call.name() == END_OF_KEYS => {
                refuse!(near: "GROUP", "a selected column is not in GROUP BY; add it there, or use an aggregate")
            }
            Expr::ScalarFunction(call) if call.name() == SUBQUERY => {
                refuse!(near: "SELECT", "a subquery can't be used here; put it into the SELECT of a view")
            }
            Expr::ScalarFunction(call) if WINDOW_BOUNDS.contains(&call.name()) => {
                refuse!(
                    "the start or end of a window needs a GROUP BY with that window, and the same arguments"
                )
            }
            Expr::ScalarFunction(call) if let Some(bind) = self.functions.get(call.name()) => {
                let mut arguments = self.all(&call.args)?;
                if let Some(ambient) = Ambient::of_call(call.name(), &arguments) {
                    arguments[0] = self.input(Input::Ambient(ambient), DataType::Int64);
                }
                bind(arguments)
            }
            Expr::AggregateFunction(call) => {
                refuse!(near: call.func.name(), "an aggregate belongs in SELECT or HAVING, and not inside another one; use a subquery")
            }
            Expr::WindowFunction(_) => {
                refuse!(near: "OVER", "a function with OVER belongs in SELECT; filter its result in an outer query")
            }
            _ => refuse!("this expression is not supported"),
        }
    }

    fn between(&mut self, range: &Between) -> PlanResult<Typed> {
        let value = self.compile(&range.expr)?;
        let is_above = operators::binary(value.clone(), Operator::GtEq, self.compile(&range.low)?)?;
        let is_below = operators::binary(value, Operator::LtEq, self.compile(&range.high)?)?;

        let is_within = operators::binary(is_above, Operator::And, is_below)?;
        if range.negated { operators::not(is_within) } else { Ok(is_within) }
    }

    fn case(&mut self, case: &Case) -> PlanResult<Typed> {
        let mut conditions =
            self.all(case.when_then_expr.iter().map(|(condition, _)| &**condition))?;
        if let Some(subject) = &case.expr {
            let subject = self.compile(subject)?;
            conditions = conditions
                .into_iter()
                .map(|value| operators::binary(subject.clone(), Operator::Eq, value))
                .collect::<PlanResult<_>>()?;
        }

        let null = Expr::Literal(ScalarValue::Null, None);
        let results = case
            .when_then_expr
            .iter()
            .map(|(_, result)| &**result)
            .chain([case.else_expr.as_deref().unwrap_or(&null)]);
        references::case(conditions, self.all(results)?)
    }
}

/// Returns `false` if the cost of an operation doesn't depend on the size of the collections among its parts.
fn walks_through(expr: &Expr) -> bool {
    match expr {
        Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::Case(Case { expr: None, .. }) => false,
        Expr::ScalarFunction(call) => {
            !["item", "field", "cardinality", "coalesce", "ifnull", "if", "row", "array"]
                .contains(&call.name())
        }
        _ => true,
    }
}

/// Returns the position of an expression's first column. Other nodes have lost theirs.
pub fn position_of(expr: &Expr) -> Option<Position> {
    let starts = expr
        .column_refs()
        .into_iter()
        .filter_map(|column| column.spans.first())
        .map(|span| span.start);
    starts.min().map(|start| Position { line: start.line, column: start.column })
}

/// Lets the last output that reads a column take its value instead of a copy.
pub fn move_last_uses(outputs: &mut [Output]) {
    let mut read_later = Vec::new();
    for output in outputs.iter_mut().rev() {
        let Output::Copy(Path { column, fields }) = output else { continue };
        let column = *column;
        if fields.is_empty() && !read_later.contains(&column) {
            *output = Output::Move(column);
        }
        read_later.push(column);
    }
}
