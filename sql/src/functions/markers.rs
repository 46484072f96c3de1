//! Functions that are never computed. They carry Flink's forms through the planner, to the steps.

use super::Functions;
use super::typed::Typed;
use crate::problem::{PlanResult, refuse};
use crate::row::types::{self, TIMESTAMP};
use crate::row::{Value, ValueResult};
use arrow::datatypes::{DataType, FieldRef};

pub const WINDOW_BOUNDS: [&str; 3] = ["$window_start", "$window_end", "$window_time"];
/// A part of a join's condition, with the time of `FOR SYSTEM_TIME AS OF`.
pub const AS_OF: &str = "$as_of";
/// Ends the keys that the user wrote. The planner appends the columns that depend on them. For grouping sets, its
/// argument has the positions of their keys, as in `'0,1;0;'`.
pub const END_OF_KEYS: &str = "$end_of_keys";
/// One column of an `UNNEST`. Its arguments are the collection, the index of the column, and whether the join is an outer one.
pub const UNNEST: &str = "$unnest";
/// The keys in a call of `GROUPING`.
pub const GROUPING: &str = "$grouping";
/// A subquery in an expression. Its arguments are its line and column, and itself; for `IN` and `ANY`, also the operator and
/// the values that it is compared with. The catalog appends the condition under which a row needs it.
pub const SUBQUERY: &str = "$subquery";
/// The refusal of a subquery with several columns where a value belongs.
pub const ONE_COLUMN: &str =
    "a subquery that stands for a value has one column; write a subquery for each, or a JOIN";
/// The aliases that the second query of a `UNION ALL` has if that stands for another operation.
pub const SET_OPERATIONS: [&str; 4] = ["$INTERSECT", "$INTERSECT ALL", "$EXCEPT", "$EXCEPT ALL"];
/// Unlike the others, this is computed: whether the subquery at a line and column has one row, given their count.
pub const IS_SINGLE: &str = "$is_single";
pub const ROW_NUMBER: &str = "row_number";
/// The functions that exist only with `OVER`. Those of a program may have their names.
pub const ONLY_WITH_OVER: [&str; 5] = [ROW_NUMBER, "rank", "dense_rank", "lag", "lead"];

pub fn register(functions: &mut Functions) {
    functions
        .add(&format!("{}(any..)", WINDOW_BOUNDS.join("|")), |_| Ok(Typed::column(0, TIMESTAMP)));
    functions
        .add(&format!("{AS_OF}|{END_OF_KEYS}(any?)"), |_| Ok(Typed::column(0, DataType::Boolean)));
    functions.add(&format!("{GROUPING}(any..)"), |_| Ok(Typed::column(0, DataType::Int64)));
    functions.add(&format!("{SUBQUERY}(integer, integer, any..)"), |arguments| {
        Ok(Typed::column(0, arguments[2].data_type.clone()))
    });
    functions.add_strict(
        &format!("{IS_SINGLE}(integer, integer, integer)"),
        DataType::Boolean,
        is_single,
    );
    functions.add(&format!("{UNNEST}(any, integer, condition)"), |arguments| {
        let index = super::constant(&arguments[1], "the index")?.int() as usize;
        Ok(Typed::column(0, unnested_columns(&arguments[0].data_type)?[index].data_type().clone()))
    });
}

fn is_single(values: &[Value]) -> ValueResult {
    match [0, 1, 2].map(|index| values[index].int()) {
        [line, column, count] if count > 1 => Err(format!(
            "the subquery in line {line}, column {column} stands for one value, but has {count} rows; give it an aggregate or LIMIT 1"
        )),
        [.., count] => Ok(Value::from(count == 1)),
    }
}

/// Returns the columns of an element of a collection, and then that of its number.
pub fn unnested_columns(collection: &DataType) -> PlanResult<Vec<FieldRef>> {
    if !matches!(collection, DataType::List(_)) {
        refuse!(near: "UNNEST", "UNNEST takes an ARRAY or a MAP, not {}; make one with SPLIT or JSON_QUERY", types::name(collection));
    }
    let mut columns = match types::element_of(collection) {
        DataType::Struct(fields) => fields.to_vec(),
        other => vec![types::column(types::ITEM, other.clone()).into()],
    };
    columns.push(types::column("ORDINALITY", DataType::Int32).into());
    Ok(columns)
}
