//! Computes filters and expressions for a batch of rows. A bad row fails alone.

mod bytes;
mod columns;
pub mod compile;
mod inputs;
pub mod intervals;

use crate::functions::ambient::{Ambient, Surroundings};
use crate::functions::on_values::{OnValues, share_neighbours};
use crate::functions::typed::references::{Scope, resolve};
use crate::row::arrays::from_array;
use crate::row::text::{self, Style};
use crate::row::view::named;
use crate::row::{Row, Value, ValueResult, decimal};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Fields, SchemaRef};
use arrow::error::ArrowError;
use datafusion_common::DataFusionError;
use datafusion_physical_expr::PhysicalExpr;
use inputs::Inputs;
use std::sync::Arc;
use tidegate::Error;
use tidegate::prelude::Timestamp;
use tidegate_engine::error::catch;

/// All filters and expressions between two steps.
#[derive(Default)]
pub struct Program {
    pub inputs: Fields,
    /// Columns with sums, and their names. A sum has 128 bits until here, where an overflow can be an error of its row.
    pub sums: Vec<(usize, String)>,
    /// Each sees only the rows that have passed those before it, so `n <> 0` guards `1 / n > 2`.
    pub filters: Vec<Formula>,
    pub outputs: Vec<Output>,
    pub reads_ambient: bool,
}

/// The way to one column of a result.
pub enum Output {
    /// A column that no later output reads.
    Move(usize),
    Copy(Path),
    Constant(Value),
    Compute(Formula),
}

/// A column, and the fields that lead to a value inside it.
#[derive(Clone, PartialEq)]
pub struct Path {
    pub column: usize,
    pub fields: Vec<usize>,
}

/// A value that an expression reads.
#[derive(PartialEq)]
enum Input {
    Column(Path),
    /// The [references](crate::functions::typed::references) to a collection or a `ROW`.
    Reference(Path),
    Ambient(Ambient),
}

/// An expression that DataFusion evaluates for a batch of rows.
pub struct Formula {
    physical: Arc<dyn PhysicalExpr>,
    /// Returns references to the same results, if they are collections.
    by_reference: Option<Arc<dyn PhysicalExpr>>,
    on_values: Option<OnValues>,
    inputs: Vec<Input>,
    /// The inputs whose size decides its cost.
    copied: Vec<Path>,
    schema: SchemaRef,
    /// The expression as a user would write it.
    text: String,
    /// Its two sides, if it is a filter like `kind = 'bid'`.
    equality: Option<(Path, Value)>,
}

/// A row, with a number by which the caller finds its place again.
pub type Numbered = (usize, Row);

/// A row on which an expression has failed.
#[derive(Clone)]
pub struct Failure {
    pub number: usize,
    pub row: String,
    /// The row with the names of its columns, for the dashboard.
    pub shown: String,
    pub reason: String,
    /// The row has passed all filters.
    pub is_past_filters: bool,
}

impl Failure {
    pub fn new(number: usize, row: &[Value], columns: &Fields, reason: String) -> Self {
        let types = columns.iter().map(|column| column.data_type());
        Failure {
            number,
            row: text::show_all(row, types, Style::Output),
            shown: named(columns, row),
            is_past_filters: false,
            reason,
        }
    }
}

impl Program {
    /// Returns `true` if it leaves all rows as they are.
    pub fn is_identity(&self) -> bool {
        self.sums.is_empty() && self.filters.is_empty() && self.keeps_columns()
    }

    /// Returns `true` if it only chooses values, so that it can't fail, and gains nothing from a batch.
    pub fn only_chooses(&self) -> bool {
        let computes = self.outputs.iter().any(|output| matches!(output, Output::Compute(_)));
        self.sums.is_empty() && self.filters.is_empty() && !computes
    }

    /// Returns `true` if one look at a row shows that it doesn't pass the filters.
    #[inline]
    pub fn rules_out(&self, row: &[Value]) -> bool {
        // Any other filter may fail, and its failures are weighed against all rows.
        let ([Formula { equality: Some((path, wanted)), .. }], []) =
            (&self.filters[..], &self.sums[..])
        else {
            return false;
        };
        match (path.read(row), wanted) {
            (Value::Int(found), Value::Int(wanted)) => found != wanted,
            (Value::Text(found), Value::Text(wanted)) => found != wanted,
            _ => false,
        }
    }

    /// Replaces a row with its result. `computed` returns the value of the formula for an output. The old row becomes the
    /// `spare` one, whose memory serves the next result if it has the same width.
    #[inline]
    pub fn choose(&self, row: &mut Row, spare: &mut Row, mut computed: impl FnMut(usize) -> Value) {
        if spare.len() != self.outputs.len() {
            *spare = self.outputs.iter().map(|_| Value::Null).collect();
        }

        for (index, (place, output)) in spare.iter_mut().zip(&self.outputs).enumerate() {
            match output {
                // No later output reads the stale value that this leaves in the row.
                Output::Move(column) => std::mem::swap(place, &mut row[*column]),
                Output::Copy(path) => *place = path.read(row).clone(),
                Output::Constant(value) => *place = value.clone(),
                Output::Compute(_) => *place = computed(index),
            }
        }
        std::mem::swap(row, spare);
    }

    fn keeps_columns(&self) -> bool {
        self.outputs.len() == self.inputs.len()
            && self
                .outputs
                .iter()
                .enumerate()
                .all(|(index, output)| matches!(output, Output::Move(column) if *column == index))
    }

    /// Replaces the rows with their results. Those that fail are removed and returned, each once.
    pub fn run(&self, rows: &mut Vec<Numbered>) -> Vec<Failure> {
        self.run_keeping(rows, |_| false, Timestamp::MIN)
    }

    /// Does the same, and asks `keeps` with the number of each row of which it is unknown whether it passes a filter.
    pub fn run_keeping(
        &self,
        rows: &mut Vec<Numbered>,
        keeps: fn(usize) -> bool,
        watermark: Timestamp,
    ) -> Vec<Failure> {
        let numbers = rows.iter().take_while(|_| self.reads_ambient).map(|(number, _)| number + 1);
        let around = Surroundings::new(watermark, numbers.max().unwrap_or(0));

        let mut failures = Vec::new();
        if !self.sums.is_empty() {
            rows.retain(|row| {
                self.check_sums(&row.1)
                    .map_err(|reason| failures.push(self.failure(row, reason)))
                    .is_ok()
            });
        }

        for filter in &self.filters {
            let mut batch = Inputs::new(rows.iter(), around);
            let mut verdicts = self.evaluate(filter, &mut batch, &mut failures).into_iter();
            rows.retain(|(number, _)| match verdicts.next() {
                Some(Value::Unknown) => keeps(*number),
                verdict => verdict.is_some_and(|verdict| verdict.is_true()),
            });
        }
        if !self.keeps_columns() {
            let earlier = failures.len();
            self.project(rows, around, &mut failures);
            failures[earlier..].iter_mut().for_each(|failure| failure.is_past_filters = true);
        }

        if !failures.is_empty() {
            failures.sort_by_key(|failure| failure.number);
            failures.dedup_by_key(|failure| failure.number);
            rows.retain(|(number, _)| {
                failures.binary_search_by_key(number, |failure| failure.number).is_err()
            });
        }
        failures
    }

    /// Returns the results of rows of which none may fail.
    pub fn run_all(&self, rows: Vec<Row>) -> ValueResult<Vec<Row>> {
        let mut rows: Vec<_> = rows.into_iter().enumerate().collect();
        match self.run(&mut rows).into_iter().next() {
            Some(failure) => Err(failure.reason),
            None => Ok(rows.into_iter().map(|(_, row)| row).collect()),
        }
    }

    fn check_sums(&self, row: &[Value]) -> ValueResult<()> {
        for (column, name) in &self.sums {
            if let Value::Decimal(digits) = &row[*column] {
                decimal::fit(Some(**digits), self.inputs[*column].data_type())
                    .map_err(|reason| format!("could not compute {name}: {reason}"))?;
            }
        }
        Ok(())
    }

    fn project(&self, rows: &mut [Numbered], around: Surroundings, failures: &mut Vec<Failure>) {
        let mut batch = Inputs::new(rows.iter(), around);
        let mut computed: Vec<_> = self
            .outputs
            .iter()
            .map(|output| match output {
                Output::Compute(formula) => {
                    self.evaluate(formula, &mut batch, failures).into_iter()
                }
                _ => Default::default(),
            })
            .collect();

        let mut spare = Row::default();
        for (_, row) in rows {
            self.choose(row, &mut spare, |output| computed[output].next().unwrap_or_default());
        }
    }

    /// Returns a value for each row: an unknown one if it reads one, and `NULL` if it fails.
    fn evaluate(
        &self,
        formula: &Formula,
        batch: &mut Inputs<'_>,
        failures: &mut Vec<Failure>,
    ) -> Vec<Value> {
        if formula.inputs.iter().all(|input| batch.is_known(input)) {
            return self.evaluate_known(formula, batch, failures);
        }

        let known = batch.rows.iter().copied().filter(|(_, row)| formula.can_read(row));
        let mut values = self
            .evaluate_known(formula, &mut Inputs::new(known, batch.around), failures)
            .into_iter();
        let value_of = |(_, row): &&Numbered| {
            if formula.can_read(row) { values.next().unwrap_or_default() } else { Value::Unknown }
        };
        batch.rows.iter().map(value_of).collect()
    }

    /// An error doesn't tell its row, so a batch that fails is halved until one is left.
    fn evaluate_known(
        &self,
        formula: &Formula,
        batch: &mut Inputs<'_>,
        failures: &mut Vec<Failure>,
    ) -> Vec<Value> {
        if batch.rows.is_empty() {
            return Vec::new();
        }
        if formula.count_fitting(&batch.rows) < batch.rows.len() {
            let mut values = Vec::with_capacity(batch.rows.len());
            while let rest @ [_, ..] = &batch.rows[values.len()..] {
                let part = rest[..formula.count_fitting(rest)].iter().copied();
                values.extend(self.evaluate_known(
                    formula,
                    &mut Inputs::new(part, batch.around),
                    failures,
                ));
            }
            return values;
        }

        let result = catch(|| formula.evaluate(batch).map_err(|error| Error::user(reason(&error))));
        match (result, &batch.rows[..]) {
            (Ok(values), _) => values,
            (Err(error), [row]) => {
                let reason =
                    format!("could not compute {:.200}: {}", formula.text, error.message());
                failures.push(self.failure(row, reason));
                vec![Value::Null]
            }
            (Err(_), rows) => rows
                .chunks(rows.len().div_ceil(2))
                .map(|half| Inputs::new(half.iter().copied(), batch.around))
                .flat_map(|mut half| self.evaluate_known(formula, &mut half, failures))
                .collect(),
        }
    }

    pub fn failure(&self, (number, row): &Numbered, reason: String) -> Failure {
        Failure::new(*number, row, &self.inputs, reason)
    }
}

impl Input {
    fn path(&self) -> Option<&Path> {
        match self {
            Input::Column(path) | Input::Reference(path) => Some(path),
            Input::Ambient(_) => None,
        }
    }
}

impl Path {
    fn read<'a>(&self, row: &'a [Value]) -> &'a Value {
        self.fields.iter().fold(&row[self.column], |value, field| match value {
            Value::List(items) => items.get(*field).unwrap_or(Value::NULL),
            missing => missing,
        })
    }
}

impl Formula {
    fn can_read(&self, row: &[Value]) -> bool {
        !self.inputs.iter().filter_map(Input::path).any(|path| row[path.column].is_unknown())
    }

    fn evaluate(&self, batch: &mut Inputs<'_>) -> Result<Vec<Value>, DataFusionError> {
        if let Some(on_values) = &self.on_values {
            let texts =
                on_values.evaluate(batch.rows.len(), &|index| batch.values(&self.inputs[index]));
            let mut texts = texts.map_err(DataFusionError::Execution)?;
            share_neighbours(&mut texts);
            return Ok(texts);
        }

        let _scope = Scope::new();
        let inputs = self.inputs.iter().zip(self.schema.fields());
        let arrays = inputs.map(|(input, field)| batch.array(input, field.data_type())).collect();
        Ok(match &self.by_reference {
            Some(physical) => resolve(&self.of_inputs(physical, arrays, batch.rows.len())?),
            None => from_array(&self.of_inputs(&self.physical, arrays, batch.rows.len())?),
        })
    }

    fn of_inputs(
        &self,
        physical: &Arc<dyn PhysicalExpr>,
        inputs: Vec<ArrayRef>,
        rows: usize,
    ) -> Result<ArrayRef, DataFusionError> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), inputs, &options)?;
        physical.evaluate(&batch)?.into_array_of_size(rows)
    }
}

fn reason(error: &DataFusionError) -> String {
    match error.find_root() {
        DataFusionError::ArrowError(error, _) => match &**error {
            ArrowError::DivideByZero => "division by zero".to_owned(),
            ArrowError::ArithmeticOverflow(_) => {
                "overflow: the result is too large for its type".to_owned()
            }
            other => other.to_string(),
        },
        other => other.message().into_owned(),
    }
}
