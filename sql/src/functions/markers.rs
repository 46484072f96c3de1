//! Functions that are never computed. They carry Flink's forms through the planner, to the steps.

use super::Functions;
use super::typed::Typed;
use crate::row::types::TIMESTAMP;
use arrow::datatypes::DataType;

pub const WINDOW_BOUNDS: [&str; 3] = ["$window_start", "$window_end", "$window_time"];
/// A part of a join's condition, with the time of `FOR SYSTEM_TIME AS OF`.
pub const AS_OF: &str = "$as_of";
/// Ends the keys that the user wrote. The planner appends the columns that depend on them.
pub const END_OF_KEYS: &str = "$end_of_keys";
pub const ROW_NUMBER: &str = "row_number";

pub fn register(functions: &mut Functions) {
    functions
        .add(&format!("{}(any..)", WINDOW_BOUNDS.join("|")), |_| Ok(Typed::column(0, TIMESTAMP)));
    functions
        .add(&format!("{AS_OF}|{END_OF_KEYS}(any?)"), |_| Ok(Typed::column(0, DataType::Boolean)));
}
