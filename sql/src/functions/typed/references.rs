//! Passes collections through an expression without a copy. Behind `UNNEST`, all rows of a batch may share a large one.
//!
//! An array of Arrow has only a *reference* to each: its position in a list that lasts for one evaluation. DataFusion can't
//! hand that list to our functions, so it belongs to the thread.

use super::{Typed, to_arrays};
use crate::functions::on_values::{RowFunction, each_row};
use crate::functions::operators;
use crate::problem::PlanResult;
use crate::row::arrays::{from_array, to_array};
use crate::row::{Value, ValueResult, cast};
use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use rustc_hash::FxHashMap;
use std::cell::RefCell;
use std::sync::Arc;

/// The type of a reference. `NULL` stands for itself.
pub const REFERENCE: DataType = DataType::Int64;

/// The bytes of texts and collections after which no further row joins a batch.
pub const MAX_BATCH_BYTES: usize = 4 << 20;

thread_local! {
    static REFERRED: RefCell<Vec<Value>> = const { RefCell::new(Vec::new()) };
}

/// One evaluation. The references that it has made end with it.
pub struct Scope(usize);

impl Scope {
    pub fn new() -> Self {
        Scope(REFERRED.with_borrow(Vec::len))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        REFERRED.with_borrow_mut(|referred| referred.truncate(self.0));
    }
}

/// Returns references to some values.
pub fn refer_to(values: Vec<Value>) -> ArrayRef {
    REFERRED.with_borrow_mut(|referred| {
        Arc::new(Int64Array::from_iter(values.into_iter().map(|value| {
            (!value.is_null()).then(|| {
                referred.push(value);
                referred.len() as i64 - 1
            })
        })))
    })
}

/// Returns the values of some references.
pub fn resolve(references: &dyn Array) -> Vec<Value> {
    let positions = references.as_primitive::<Int64Type>();
    REFERRED.with_borrow(|referred| {
        positions
            .iter()
            .map(|position| position.map(|at| referred[at as usize].clone()).into())
            .collect()
    })
}

/// Estimates the memory of a copy of a value.
pub fn bytes_of(value: &Value) -> usize {
    size_of::<Value>() + value.bytes().len() + value.items().iter().map(bytes_of).sum::<usize>()
}

/// Copies values into an array. After the error, the caller halves its batch.
fn copy_to_array(values: &[Value], data_type: &DataType) -> ValueResult<ArrayRef> {
    if values.len() > 1 && !data_type.is_primitive() {
        let mut totals = values.iter().scan(0, |total, value| {
            *total += bytes_of(value);
            Some(*total)
        });
        if totals.any(|total| total > MAX_BATCH_BYTES) {
            return Err("the batch is too large".to_owned());
        }
    }
    Ok(to_array(&Vec::from_iter(values), data_type))
}

/// Returns the expression for the values to which another one refers. They are copied only if Arrow itself reads them.
pub fn referred_by(reference: Typed, data_type: DataType) -> PlanResult<Typed> {
    let target = data_type.clone();
    let copy = Typed::by_batch(vec![reference.clone()], data_type, move |columns, rows| {
        copy_to_array(&resolve(&to_arrays(columns, rows)?[0]), &target)
    })?;
    Ok(copy.with_reference(reference))
}

/// Returns the references to the values of any expression.
fn reference_of(value: Typed) -> PlanResult<Typed> {
    if let Some(reference) = value.reference {
        return Ok(*reference);
    }
    call_by_row(vec![value], None, Arc::new(|values| Ok(values[0].clone())))
}

/// Calls a function for each row, of whose arguments some have references.
pub fn by_row(
    arguments: Vec<Typed>,
    result: DataType,
    compute: Arc<RowFunction>,
) -> PlanResult<Typed> {
    if result.is_nested() {
        referred_by(call_by_row(arguments, None, compute)?, result)
    } else {
        call_by_row(arguments, Some(result), compute)
    }
}

/// Returns values of the type `result`, or references without it.
fn call_by_row(
    arguments: Vec<Typed>,
    result: Option<DataType>,
    compute: Arc<RowFunction>,
) -> PlanResult<Typed> {
    let are_references =
        Vec::from_iter(arguments.iter().map(|argument| argument.reference.is_some()));
    // A reference must not become a constant, which would outlast its evaluation.
    let columns = arguments.into_iter().map(|argument| match argument.reference {
        Some(reference) => *reference,
        None => argument.without_constant(),
    });

    Typed::by_batch(columns.collect(), result.clone().unwrap_or(REFERENCE), move |columns, rows| {
        let arrays = to_arrays(columns, 1)?;
        let values = arrays.iter().zip(&are_references).map(|(array, is_reference)| {
            if *is_reference { resolve(array) } else { from_array(array) }
        });
        let results = each_row(values.collect(), rows, &*compute)?;
        match &result {
            Some(data_type) => copy_to_array(&results, data_type),
            None => Ok(refer_to(results)),
        }
    })
}

/// Casts collections to another type of collection, each once for all rows that share it.
pub fn cast_collection(reference: Typed, from: DataType, to: DataType) -> PlanResult<Typed> {
    if keeps_values(&from, &to) {
        return referred_by(reference, to);
    }

    let target = to.clone();
    let converted = Typed::by_batch(vec![reference], REFERENCE, move |columns, rows| {
        let originals = resolve(&to_arrays(columns, rows)?[0]);
        let mut known = FxHashMap::default();
        let results = originals.iter().map(|original| {
            let result = known.entry(original.items().as_ptr());
            result.or_insert_with(|| cast::cast(original, &from, &target)).clone()
        });
        results.collect::<ValueResult<_>>().map(refer_to)
    })?;
    referred_by(converted, to)
}

/// Returns `true` if a cast only widens integers, which have one form for all their types.
fn keeps_values(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::List(from), DataType::List(to)) => {
            keeps_values(from.data_type(), to.data_type())
        }
        (DataType::Struct(from), DataType::Struct(to)) => {
            from.iter().zip(to).all(|(from, to)| keeps_values(from.data_type(), to.data_type()))
        }
        _ if from.is_signed_integer() && to.is_signed_integer() => {
            from.primitive_width() <= to.primitive_width()
        }
        _ => from == to,
    }
}

/// Returns `value IS NULL`, for which a reference is enough.
pub fn is_null(value: Typed) -> PlanResult<Typed> {
    operators::is_null(match value.reference {
        Some(reference) => *reference,
        None => value,
    })
}

/// Returns a `CASE`, which chooses among references if any of its results has them.
pub fn case(conditions: Vec<Typed>, results: Vec<Typed>) -> PlanResult<Typed> {
    if results.iter().all(|result| result.reference.is_none()) {
        return operators::case(conditions, results);
    }

    let results = operators::unify(results)?;
    let data_type = results[0].data_type.clone();
    let references = results.into_iter().map(reference_of).collect::<PlanResult<_>>()?;
    referred_by(operators::case(conditions, references)?, data_type)
}
