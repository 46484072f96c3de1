//! Computes functions of text on the values of rows. On the way through arrays, each call would copy its texts four times.

use crate::row::{Value, ValueResult};
use std::sync::Arc;

/// A function for a single row.
pub type RowFunction = dyn Fn(&[Value]) -> ValueResult + Send + Sync;

/// An expression of which all parts are text or constant.
#[derive(Clone)]
pub enum OnValues {
    Input(usize),
    Constant(Value),
    Call {
        compute: Arc<RowFunction>,
        arguments: Arc<[OnValues]>,
        /// It also works on arrays, without a value for each row.
        has_kernel: bool,
    },
}

impl OnValues {
    /// Returns `true` if one of its calls would turn arrays into values and back.
    pub fn lacks_kernel(&self) -> bool {
        let OnValues::Call { arguments, has_kernel, .. } = self else { return false };
        !has_kernel || arguments.iter().any(OnValues::lacks_kernel)
    }

    /// Returns a value for each row, or a single one for a constant. `input` returns those of an input.
    pub fn evaluate(
        &self,
        rows: usize,
        input: &dyn Fn(usize) -> Vec<Value>,
    ) -> ValueResult<Vec<Value>> {
        match self {
            OnValues::Input(index) => Ok(input(*index)),
            OnValues::Constant(value) => Ok(vec![value.clone()]),
            OnValues::Call { compute, arguments, .. } => {
                let columns = arguments.iter().map(|argument| argument.evaluate(rows, input));
                each_row(columns.collect::<ValueResult<_>>()?, rows, &**compute)
            }
        }
    }
}

/// Calls a function with the values of each row.
pub fn each_row(
    columns: Vec<Vec<Value>>,
    rows: usize,
    compute: &RowFunction,
) -> ValueResult<Vec<Value>> {
    let mut columns = Vec::from_iter(columns.into_iter().map(Vec::into_iter));
    let mut arguments = vec![Value::Null; columns.len()];
    let mut results = Vec::with_capacity(rows);

    for _ in 0..rows {
        for (argument, column) in arguments.iter_mut().zip(&mut columns) {
            // A constant has a single value, which stays in `arguments`.
            if let Some(value) = column.next() {
                *argument = value;
            }
        }
        results.push(compute(&arguments)?);
    }
    Ok(results)
}

/// Lets equal neighbours share their memory, as those from an array do. State may keep them for long.
pub fn share_neighbours(texts: &mut [Value]) {
    for next in 1..texts.len() {
        if texts[next] == texts[next - 1] {
            texts[next] = texts[next - 1].clone();
        }
    }
}
