//! Tells the planner the names and result types of functions. It never calls them.

mod multiples;

use crate::calc::compile::position_of;
use crate::functions::aggregates::Aggregate;
use crate::functions::markers::{ONLY_WITH_OVER, ROW_NUMBER};
use crate::functions::time::SHIFT;
use crate::functions::typed::Typed;
use crate::functions::{Binder, Functions, operators};
use crate::problem::{PlanResult, refuse};
use crate::row::{types, zones};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Column, DFSchema, Result, ScalarValue, TableReference, not_impl_err};
use datafusion_expr::function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Expr, ExprSchemable, Operator,
    PartitionEvaluator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility, WindowUDF, WindowUDFImpl, cast, lit,
};
use datafusion_sql::sqlparser::ast::BinaryOperator;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

static ANY_ARGUMENTS: LazyLock<Signature> = LazyLock::new(|| {
    Signature::one_of(
        vec![TypeSignature::Nullary, TypeSignature::VariadicAny],
        Volatility::Immutable,
    )
});

pub fn scalar(functions: &Functions, name: &str) -> Option<Arc<ScalarUDF>> {
    Some(Arc::new(Scalar { name: name.to_owned(), bind: functions.get(name)?.clone() }.into()))
}

pub fn aggregate(name: &str) -> Option<Arc<AggregateUDF>> {
    Some(Arc::new(Aggregate::named(name)?.into()))
}

pub fn with_over(name: &str) -> Option<Arc<WindowUDF>> {
    // The planner never takes the last two for aggregates here.
    let mut names = ONLY_WITH_OVER.into_iter().chain(["first_value", "last_value"]);
    Some(Arc::new(WithOver(names.find(|known| *known == name)?).into()))
}

pub fn planner() -> Arc<dyn ExprPlanner> {
    let functions = Functions::built_in(None);
    let [field, shift] =
        ["field", SHIFT].map(|name| scalar(&functions, name).expect("it is built in"));
    Arc::new(Planner { field, shift })
}

fn stand_in(literal: Option<&ScalarValue>, data_type: &DataType) -> Typed {
    literal.map_or_else(
        || Typed::column(0, types::nearest(data_type).unwrap_or(data_type.clone())),
        Typed::literal,
    )
}

/// A function of single values.
struct Scalar {
    name: String,
    bind: Binder,
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        not_impl_err!("the type also depends on literals")
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let arguments = call
            .scalar_arguments
            .iter()
            .zip(call.arg_fields)
            .map(|(literal, field)| stand_in(*literal, field.data_type()));
        let result = (self.bind)(arguments.collect())?.data_type;
        Ok(types::column(&self.name, zones::strip(&result)).into())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        not_impl_err!("it is only declared")
    }
}

impl std::fmt::Debug for Scalar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Scalar {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Scalar {}

impl Hash for Scalar {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        Aggregate::name(*self)
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(self.result_type(arguments)?)
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        not_impl_err!("it is only declared")
    }
}

/// A function that has an `OVER`.
#[derive(Debug, PartialEq, Eq, Hash)]
struct WithOver(&'static str);

impl WithOver {
    fn result_type(&self, arguments: &[FieldRef]) -> PlanResult<DataType> {
        let expected = match (self.0, arguments.len()) {
            (ROW_NUMBER, _) | ("rank" | "dense_rank", 0) => return Ok(DataType::Int64),
            ("rank" | "dense_rank", _) => "no argument",
            ("lag" | "lead", 1..=3) | (_, 1) => return Ok(arguments[0].data_type().clone()),
            ("lag" | "lead", _) => "a value, and may have a number of rows and a default",
            _ => "one value",
        };
        refuse!(near: self.0, "{} takes {expected}", self.0.to_uppercase())
    }
}

impl WindowUDFImpl for WithOver {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn field(&self, call: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(types::column(call.name(), self.result_type(call.input_fields())?).into())
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs<'_>,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        not_impl_err!("it is only declared")
    }
}

/// Plans the fields of a `ROW`, and checks operands.
#[derive(Debug)]
struct Planner {
    field: Arc<ScalarUDF>,
    shift: Arc<ScalarUDF>,
}

impl ExprPlanner for Planner {
    fn plan_compound_identifier(
        &self,
        column: &Field,
        table: Option<&TableReference>,
        fields: &[String],
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let column = Expr::from(Column::from((table, column)));
        Ok(PlannerResult::Planned(
            fields.iter().fold(column, |whole, name| self.field.call(vec![whole, lit(name)])),
        ))
    }

    /// Checks the operands first, so that a wrong type is reported in SQL's words.
    fn plan_binary_op(
        &self,
        mut operation: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let operator = match operation.op {
            BinaryOperator::Plus => Operator::Plus,
            BinaryOperator::Minus => Operator::Minus,
            BinaryOperator::Multiply => Operator::Multiply,
            BinaryOperator::Divide => Operator::Divide,
            BinaryOperator::Modulo => Operator::Modulo,
            BinaryOperator::And | BinaryOperator::Or => Operator::And,
            BinaryOperator::Lt
            | BinaryOperator::LtEq
            | BinaryOperator::Gt
            | BinaryOperator::GtEq => Operator::Lt,
            _ => Operator::Eq,
        };

        if let Some(planned) = multiples::plan(&operation, schema, &self.shift)? {
            return Ok(PlannerResult::Planned(planned));
        }

        let sides = [&operation.left, &operation.right];
        if let [Ok(left), Ok(right)] =
            sides.map(|side| side.get_type(schema).map(|found| stand_in(side.as_literal(), &found)))
        {
            let found = [left.data_type.clone(), right.data_type.clone()];
            operators::binary(left, operator, right).map_err(|problem| {
                problem.at(sides.into_iter().find_map(position_of)).near(&operation.op.to_string())
            })?;

            // DataFusion finds no type for a condition that is compared with a text.
            match found {
                [DataType::Boolean, DataType::Utf8] => {
                    operation.right = cast(operation.right, DataType::Boolean)
                }
                [DataType::Utf8, DataType::Boolean] => {
                    operation.left = cast(operation.left, DataType::Boolean)
                }
                _ => {}
            }
        }
        Ok(PlannerResult::Original(operation))
    }
}
