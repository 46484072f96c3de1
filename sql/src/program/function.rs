//! Functions in Rust that a query calls.

use super::records::RecordType;
use crate::functions::Functions;
use crate::functions::typed::{Typed, to_arrays};
use crate::problem::{PlanResult, refuse};
use crate::row::arrays::{from_array, to_array};
use crate::row::{Row, Value, ValueResult, types};
use arrow::array::ArrayRef;
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate::stream::Record;

/// A function or closure for [`Sql::function`](super::Sql::function). `Arguments` is the tuple of its parameters' types.
#[diagnostic::on_unimplemented(
    note = "it needs one to four owned parameters, such as `String` instead of `&str`, and an owned result"
)]
pub trait RustFunction<Arguments>: Send + Sync + 'static {
    /// The type of its result.
    type Output: Record;

    /// Computes the result for one row.
    fn call(&self, arguments: Arguments) -> Self::Output;
}

macro_rules! implement {
    ($(($($type:ident $name:ident),*))*) => {$(
        impl<F, R: Record, $($type),*> RustFunction<($($type,)*)> for F
        where
            F: Fn($($type),*) -> R + Send + Sync + 'static,
        {
            type Output = R;

            fn call(&self, ($($name,)*): ($($type,)*)) -> R {
                self($($name),*)
            }
        }
    )*};
}

implement! { (A a) (A a, B b) (A a, B b, C c) (A a, B b, C c, D d) }

/// A function with the types of its parameters and its result.
struct Registered<F> {
    function: F,
    parameters: RecordType,
    result: RecordType,
}

pub fn register<A: Record, F: RustFunction<A>>(
    functions: &mut Functions,
    name: &str,
    function: F,
) -> Result {
    let name = name.to_lowercase();
    let is_word = !name.is_empty()
        && name.chars().all(|character| character.is_alphanumeric() || character == '_');
    if !is_word || functions.get(&name).is_some() || Functions::is_reserved(&name) {
        return Err(Error::user(format_args!(
            "could not add the function '{name}': its name must be a word that no other function has"
        )));
    }

    let registered = Arc::new(Registered {
        function,
        parameters: RecordType::of::<A>()?,
        result: RecordType::of::<(F::Output,)>()?,
    });
    let signature =
        format!("{name}({})", vec!["value"; registered.parameters.columns.len()].join(", "));

    functions.add(&signature, move |arguments| {
        let arguments = converted(&name, arguments, &registered.parameters)?;
        let result_type = registered.result.columns[0].data_type().clone();
        let registered = registered.clone();
        Typed::by_batch(arguments, result_type, move |columns, rows| {
            registered.compute(&to_arrays(columns, rows)?, rows)
        })
    });
    Ok(())
}

fn converted(
    function: &str,
    arguments: Vec<Typed>,
    parameters: &RecordType,
) -> PlanResult<Vec<Typed>> {
    let arguments = arguments.into_iter().zip(&parameters.columns).map(|(argument, parameter)| {
        if !types::is_assignable(&argument.data_type, parameter.data_type()) {
            refuse!(
                "{function} takes {}, not {}; use CAST",
                types::name(parameter.data_type()),
                types::name(&argument.data_type)
            );
        }
        argument.cast(parameter.data_type())
    });
    arguments.collect()
}

impl<F> Registered<F> {
    fn compute<A: Record>(&self, arguments: &[ArrayRef], count: usize) -> ValueResult<ArrayRef>
    where
        F: RustFunction<A>,
    {
        let mut columns: Vec<_> =
            arguments.iter().map(|array| from_array(array).into_iter()).collect();
        let rows: Vec<Row> =
            (0..count).map(|_| columns.iter_mut().filter_map(Iterator::next).collect()).collect();
        let is_complete = |row: &[Value]| {
            row.iter()
                .zip(&self.parameters.fields)
                .all(|(value, field)| field.is_nullable() || !value.is_null())
        };

        let calls = self.parameters.to_records(
            &rows.iter().map(|row| &**row).filter(|row| is_complete(row)).collect::<Vec<_>>(),
        )?;
        let results: Vec<_> =
            calls.into_iter().map(|arguments| (self.function.call(arguments),)).collect();
        let results = self.result.to_rows(&results, &[0])?;

        let mut results = results.iter().flatten();
        let values = rows
            .iter()
            .map(|row| is_complete(row).then(|| results.next()).flatten().unwrap_or(Value::NULL));
        Ok(to_array(&values.collect::<Vec<_>>(), self.result.columns[0].data_type()))
    }
}
