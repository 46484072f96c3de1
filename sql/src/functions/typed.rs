//! An expression that DataFusion can evaluate, with the type that Flink would give it.

pub mod references;

use super::on_values::{OnValues, RowFunction, each_row};
use crate::problem::{PlanResult, refuse};
use crate::row::arrays::{from_array, to_array};
use crate::row::{Value, ValueResult, cast, types, zones};
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringArray};
use arrow::datatypes::{DataType, Schema, TimestampMicrosecondType, TimestampMillisecondType};
use datafusion_common::config::ConfigOptions;
use datafusion_common::{DataFusionError, ScalarValue};
use datafusion_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion_physical_expr::expressions::{CastExpr, Column, Literal};
use datafusion_physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

/// Views, `COALESCE` and `BETWEEN` repeat their parts, so an expression can be far larger than its text.
pub const MAX_OPERATIONS: usize = 5000;

/// Returns a part of a text, given the further arguments of a call.
pub type FindPart = for<'a> fn(&'a str, &[Value]) -> Option<&'a str>;

/// An expression with its type.
#[derive(Clone)]
pub struct Typed {
    pub physical: Arc<dyn PhysicalExpr>,
    pub data_type: DataType,
    pub constant: Option<ScalarValue>,
    operations: usize,
    /// Computes it without arrays. A constant has none.
    pub on_values: Option<OnValues>,
    /// Computes [references] to its values, if those are collections of the row or are made of such.
    pub reference: Option<Box<Typed>>,
}

impl Typed {
    pub fn column(index: usize, data_type: DataType) -> Self {
        Typed {
            physical: Arc::new(Column::new(&index.to_string(), index)),
            on_values: (data_type == DataType::Utf8).then_some(OnValues::Input(index)),
            data_type,
            constant: None,
            operations: 0,
            reference: None,
        }
    }

    fn scalar(value: ScalarValue) -> Self {
        Typed {
            physical: Arc::new(Literal::new(value.clone())),
            data_type: value.data_type(),
            constant: Some(value),
            operations: 0,
            on_values: None,
            reference: None,
        }
    }

    pub fn literal(value: &ScalarValue) -> Self {
        Typed::scalar(match *value {
            ScalarValue::UInt64(number) => ScalarValue::Decimal128(number.map(i128::from), 20, 0),
            // Flink counts the zero of 0.908 as a digit.
            ScalarValue::Decimal128(digits, precision, scale @ 0..38) => {
                ScalarValue::Decimal128(digits, precision.max(scale as u8 + 1), scale)
            }
            _ => value.clone(),
        })
    }

    pub fn of_value(value: &Value, data_type: &DataType) -> PlanResult<Self> {
        Ok(Typed::scalar(ScalarValue::try_from_array(&to_array(&[value], data_type), 0)?))
    }

    /// Wraps an operation on `parts`. If they are constant, so is its result; one that fails is left to the rows that need it.
    pub fn node(
        physical: Arc<dyn PhysicalExpr>,
        parts: &[Typed],
        data_type: DataType,
    ) -> PlanResult<Self> {
        let operations = 1 + parts.iter().map(|part| part.operations).sum::<usize>();
        if operations > MAX_OPERATIONS {
            refuse!("the expression needs more than {MAX_OPERATIONS} operations; simplify it");
        }

        let is_constant = !parts.is_empty() && parts.iter().all(|part| part.constant.is_some());
        if is_constant && let Ok(value) = evaluate_once(&*physical) {
            return Ok(Typed::scalar(value));
        }
        Ok(Typed {
            physical,
            data_type,
            constant: None,
            operations,
            on_values: None,
            reference: None,
        })
    }

    pub fn call(
        function: Arc<ScalarUDF>,
        arguments: Vec<Typed>,
        result: DataType,
    ) -> PlanResult<Self> {
        static OPTIONS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);

        let parts = arguments.iter().map(|argument| argument.physical.clone()).collect();
        let field = types::column("result", result.clone()).into();
        let call = ScalarFunctionExpr::new("call", function, parts, field, OPTIONS.clone());
        Typed::node(Arc::new(call), &arguments, result)
    }

    /// Adds the expression for its references, which replaces it wherever that can.
    pub fn with_reference(self, reference: Typed) -> Self {
        Typed { operations: reference.operations, reference: Some(Box::new(reference)), ..self }
    }

    /// Hides that it is a constant, so that operations on it are left to the rows.
    pub fn without_constant(self) -> Self {
        Typed { constant: None, ..self }
    }

    /// Calls a function with the arrays of its arguments, and the number of rows.
    pub fn by_batch(
        arguments: Vec<Typed>,
        result: DataType,
        compute: impl Fn(&[ColumnarValue], usize) -> ValueResult<ArrayRef> + Send + Sync + 'static,
    ) -> PlanResult<Self> {
        let kernel = Kernel {
            signature: Signature::variadic_any(Volatility::Volatile),
            result: result.clone(),
            compute: Box::new(compute),
        };
        Typed::call(Arc::new(kernel.into()), arguments, result)
    }

    /// Calls a function for each row.
    pub fn by_row(
        arguments: Vec<Typed>,
        result: DataType,
        compute: impl Fn(&[Value]) -> ValueResult + Send + Sync + 'static,
    ) -> PlanResult<Self> {
        let compute: Arc<RowFunction> = Arc::new(compute);
        if arguments.iter().any(|argument| argument.reference.is_some()) {
            return references::by_row(arguments, result, compute);
        }

        let parts = arguments.iter().map(|argument| {
            argument.value().map(OnValues::Constant).or_else(|| argument.on_values.clone())
        });
        // An array also narrows numbers and times to their type.
        let parts = parts.collect::<Option<_>>().filter(|_| result == DataType::Utf8);
        let on_values = parts.map(|arguments| OnValues::Call {
            compute: compute.clone(),
            arguments,
            has_kernel: false,
        });

        let data_type = result.clone();
        let call = Typed::by_batch(arguments, result, move |columns, rows| {
            let columns = to_arrays(columns, 1)?.iter().map(|array| from_array(array)).collect();
            let results = each_row(columns, rows, &*compute)?;
            Ok(to_array(&Vec::from_iter(&results), &data_type))
        })?;
        Ok(Typed { on_values: on_values.filter(|_| call.constant.is_none()), ..call })
    }

    /// Calls a function for each row in which no argument is `NULL`.
    pub fn strict(
        arguments: Vec<Typed>,
        result: DataType,
        compute: impl Fn(&[Value]) -> ValueResult + Send + Sync + 'static,
    ) -> PlanResult<Self> {
        Typed::by_row(arguments, result, move |values| {
            if values.iter().any(Value::is_null) { Ok(Value::Null) } else { compute(values) }
        })
    }

    /// Calls a function that finds a part of its first argument by the others. If one of them is `NULL`, so is the result.
    pub fn part_of_text(arguments: Vec<Typed>, find: FindPart) -> PlanResult<Self> {
        let text = arguments[0].clone();
        let constant = |argument: &Typed| argument.value().filter(|value| !value.is_null());
        let constants: Option<Vec<_>> = arguments[1..].iter().map(constant).collect();

        let mut call = Typed::strict(arguments, DataType::Utf8, move |values| {
            Ok(find(values[0].text(), &values[1..]).into())
        })?;
        let Some(constants) = constants.filter(|_| text.constant.is_none()) else {
            return Ok(call);
        };

        let kernel = Typed::by_batch(vec![text], DataType::Utf8, move |columns, rows| {
            let texts = to_arrays(columns, rows)?;
            let parts = texts[0].as_string::<i32>().iter().map(|text| find(text?, &constants));
            Ok(Arc::new(StringArray::from_iter(parts)))
        })?;
        call.physical = kernel.physical;
        if let Some(OnValues::Call { has_kernel, .. }) = &mut call.on_values {
            *has_kernel = true;
        }
        Ok(call)
    }

    /// Returns the value of a constant.
    pub fn value(&self) -> Option<Value> {
        let constant = self
            .constant
            .as_ref()
            .filter(|_| types::nearest(&self.data_type).as_ref() == Some(&self.data_type))?;
        from_array(&constant.to_array().ok()?).pop()
    }

    /// Returns the local time of an instant. Other values stay as they are.
    pub fn local(self) -> PlanResult<Self> {
        let plain = zones::strip(&self.data_type);
        self.cast(&plain)
    }

    /// Gives a timestamp's type another zone, and keeps its value.
    pub fn relabelled(self, zone: zones::LocalZone) -> PlanResult<Self> {
        let data_type = zones::with(&self.data_type, zone);
        if data_type == self.data_type {
            return Ok(self);
        }
        Typed::strict(vec![self], data_type, |values| Ok(values[0].clone()))
    }

    pub fn cast(self, to: &DataType) -> PlanResult<Self> {
        let from = self.data_type.clone();
        if from == *to {
            return Ok(self);
        }
        check_cast(&from, to)?;

        if from.is_null() {
            return Typed::of_value(Value::NULL, to);
        }
        // A wrong literal is a mistake in the query, not in a row.
        if let Some(text @ Value::Text(_)) = self.value() {
            return Typed::of_value(&cast::cast(&text, &from, to)?, to);
        }
        if from.is_integer() && matches!(to, DataType::Int64 | DataType::Float64) {
            return Typed::node(
                Arc::new(CastExpr::new(self.physical.clone(), to.clone(), None)),
                &[self],
                to.clone(),
            );
        }

        if let Some(reference) = self.reference.as_deref().filter(|_| to.is_nested()) {
            return references::cast_collection(reference.clone(), from, to.clone());
        }
        if from == types::TIMESTAMP && *to == types::FINE_TIMESTAMP {
            return Typed::by_batch(vec![self], to.clone(), to_micros);
        }

        let target = to.clone();
        Typed::by_row(vec![self], to.clone(), move |values| cast::cast(&values[0], &from, &target))
    }
}

pub fn check_cast(from: &DataType, to: &DataType) -> PlanResult {
    if cast::is_possible(from, to) {
        return Ok(());
    }

    let advice = match (from, to) {
        (number, DataType::Timestamp(..)) if number.is_numeric() => {
            "; use TO_TIMESTAMP_LTZ(milliseconds, 3)"
        }
        (DataType::Timestamp(..), number) if number.is_numeric() => {
            "; use EXTRACT(EPOCH FROM time)"
        }
        _ => "",
    };
    refuse!("{} can't be cast to {}{advice}", types::name(from), types::name(to))
}

/// Most functions of times begin with this cast.
fn to_micros(columns: &[ColumnarValue], rows: usize) -> ValueResult<ArrayRef> {
    let arrays = to_arrays(columns, rows)?;
    let times = arrays[0].as_primitive::<TimestampMillisecondType>();
    Ok(Arc::new(times.unary::<_, TimestampMicrosecondType>(|millis| millis.saturating_mul(1000))))
}

fn evaluate_once(constant: &dyn PhysicalExpr) -> Result<ScalarValue, DataFusionError> {
    let one_row = RecordBatchOptions::new().with_row_count(Some(1));
    let batch = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row)?;
    ScalarValue::try_from_array(&constant.evaluate(&batch)?.into_array(1)?, 0)
}

pub fn to_arrays(columns: &[ColumnarValue], rows: usize) -> ValueResult<Vec<ArrayRef>> {
    columns
        .iter()
        .map(|column| column.to_array(rows).map_err(|error| error.message().into_owned()))
        .collect()
}

type Compute = dyn Fn(&[ColumnarValue], usize) -> ValueResult<ArrayRef> + Send + Sync;

/// One call of a function of ours. It equals only itself.
struct Kernel {
    signature: Signature,
    result: DataType,
    compute: Box<Compute>,
}

impl ScalarUDFImpl for Kernel {
    fn name(&self) -> &str {
        "kernel"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType, DataFusionError> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue, DataFusionError> {
        (self.compute)(&call.args, call.number_rows)
            .map(ColumnarValue::Array)
            .map_err(DataFusionError::Execution)
    }
}

impl std::fmt::Debug for Kernel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Kernel")
    }
}

impl PartialEq for Kernel {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Kernel {}

impl Hash for Kernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.result.hash(state);
    }
}
