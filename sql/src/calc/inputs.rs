//! Turns the columns of some rows into arrays, each once for all formulas that read it.

use super::{Input, Numbered, Path};
use crate::functions::ambient::Surroundings;
use crate::functions::typed::references::refer_to;
use crate::row::Value;
use crate::row::arrays::to_array;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

/// The rows for which formulas are computed.
pub(super) struct Inputs<'a> {
    pub rows: Vec<&'a Numbered>,
    pub around: Surroundings,
    /// The columns that a formula has read. None has an unknown value.
    arrays: Vec<(Path, ArrayRef)>,
}

impl<'a> Inputs<'a> {
    pub fn new(rows: impl Iterator<Item = &'a Numbered>, around: Surroundings) -> Self {
        Inputs { rows: rows.collect(), around, arrays: Vec::new() }
    }

    fn find(&self, path: &Path) -> Option<&ArrayRef> {
        self.arrays.iter().find(|(other, _)| other == path).map(|(_, array)| array)
    }

    /// Returns `true` if all rows know this value.
    pub fn is_known(&self, input: &Input) -> bool {
        let Some(path) = input.path() else { return true };
        self.find(path).is_some() || !self.rows.iter().any(|(_, row)| row[path.column].is_unknown())
    }

    pub fn values(&self, input: &Input) -> Vec<Value> {
        let value_of = |(number, row): &&Numbered| match input {
            Input::Column(path) | Input::Reference(path) => path.read(row).clone(),
            Input::Ambient(ambient) => self.around.value_of(*ambient, *number),
        };
        self.rows.iter().map(value_of).collect()
    }

    pub fn array(&mut self, input: &Input, data_type: &DataType) -> ArrayRef {
        match input {
            Input::Column(path) => self.find(path).cloned().unwrap_or_else(|| {
                let values = Vec::from_iter(self.rows.iter().map(|(_, row)| path.read(row)));
                let array = to_array(&values, data_type);
                self.arrays.push((path.clone(), array.clone()));
                array
            }),
            Input::Reference(_) => refer_to(self.values(input)),
            Input::Ambient(_) => to_array(&Vec::from_iter(&self.values(input)), data_type),
        }
    }
}
