//! Computes whole columns. After any failure, the caller must take the rows one by one, which finds the bad ones.

use super::{Formula, Input, Output, Path, Program};
use crate::functions::on_values::OnValues;
use crate::functions::typed::references::{Scope, bytes_of, refer_to};
use crate::row::arrays::{from_array, to_array};
use crate::row::batch::Batch;
use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Fields};
use tidegate_engine::error::catch;

const MAX_CONSTANT_BYTES: usize = 256;

impl Program {
    /// Returns the column that becomes a result as it is.
    pub fn column_moved_to(&self, result: usize) -> Option<usize> {
        match self.outputs[result] {
            Output::Move(column) => Some(column),
            _ => None,
        }
    }

    /// Returns `true` if columns give the results that single rows would, in less time and in bounded memory.
    pub fn suits_columns(&self, results: &Fields) -> bool {
        let suits_output = |output: &Output| match output {
            Output::Compute(formula) => {
                !formula.on_values.as_ref().is_some_and(OnValues::lacks_kernel)
            }
            // An array has a copy of it for each row.
            Output::Constant(value) => bytes_of(value) <= MAX_CONSTANT_BYTES,
            Output::Move(_) | Output::Copy(_) => true,
        };

        !self.reads_ambient
            && self.sums.is_empty()
            && self.outputs.iter().all(suits_output)
            && !results.iter().any(|result| result.data_type().is_nested())
    }

    /// Returns the results of the rows that pass its filters. `results` has their types, and `note` sees the verdicts of each filter.
    pub fn run_on_columns(
        &self,
        batch: &Batch,
        results: &Fields,
        mut note: impl FnMut(&BooleanArray),
    ) -> Option<Batch> {
        let mut batch = batch.clone();
        for filter in &self.filters {
            let verdicts = filter.of_columns(&batch)?;
            batch = batch.filter(verdicts.as_boolean_opt()?)?;
            note(verdicts.as_boolean());
        }

        let columns = self.outputs.iter().zip(results).map(|(output, result)| match output {
            Output::Move(column) => Some(batch.columns[*column].clone()),
            Output::Copy(path) => path.column_in(&batch),
            Output::Constant(value) => Some(to_array(&vec![value; batch.rows], result.data_type())),
            Output::Compute(formula) => formula.of_columns(&batch),
        });
        Some(Batch { rows: batch.rows, columns: columns.collect::<Option<_>>()? })
    }
}

impl Formula {
    pub fn of_columns(&self, batch: &Batch) -> Option<ArrayRef> {
        let _scope = Scope::new();
        let columns = self.inputs.iter().map(|input| match input {
            Input::Column(path) => path.column_in(batch),
            Input::Reference(path) => Some(refer_to(from_array(&path.column_in(batch)?))),
            Input::Ambient(_) => None,
        });
        let columns = columns.collect::<Option<_>>()?;
        catch(|| Ok(self.of_inputs(&self.physical, columns, batch.rows).ok())).ok()?
    }
}

impl Path {
    fn column_in(&self, batch: &Batch) -> Option<ArrayRef> {
        let column = self.fields.is_empty().then(|| &batch.columns[self.column])?;
        match column.data_type() {
            DataType::Dictionary(_, plain) => cast(column, plain).ok(),
            _ => Some(column.clone()),
        }
    }
}
