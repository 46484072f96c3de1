//! The columns of a table as a format sees them. To the connectors, a [`TableRow`] is a struct like any other.

use super::{Row, Value};
use arrow::datatypes::{DataType, FieldRef};
use tidegate_connectors::late_type::LateType;

/// The way in which a format holds times, decimals and bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Notation {
    Csv,
    /// Without a schema. Times and bytes are text.
    Json,
    /// A schema or the database tells the types.
    #[default]
    Typed,
}

#[derive(Clone, Default)]
pub struct Rules {
    pub notation: Notation,
    /// Times are written with a `T` instead of a space.
    pub has_iso_times: bool,
    /// A value that can't be read is `NULL`.
    pub ignores_errors: bool,
    pub null_text: Option<String>,
    /// The end of the message for a value that can't be read.
    pub advice: &'static str,
}

pub struct Layout {
    pub names: &'static [&'static str],
    pub(super) columns: Vec<Column>,
    /// The number of values in a row that is read.
    pub(super) width: usize,
    pub(super) rules: Rules,
}

pub(super) struct Column {
    /// Its place in a row; `None` if it is skipped.
    pub index: Option<usize>,
    pub data_type: DataType,
    /// The fields of a `ROW`, or the item of an `ARRAY`.
    pub parts: Option<&'static Layout>,
}

impl Layout {
    /// Describes some columns, each with its place in a row. It is never freed, because serde needs static names.
    pub fn new(
        fields: &[(FieldRef, Option<usize>)],
        width: usize,
        rules: &Rules,
    ) -> &'static Layout {
        let names = fields.iter().map(|(field, _)| &*field.name().clone().leak());
        let columns = fields.iter().map(|(field, index)| Column {
            index: *index,
            data_type: field.data_type().clone(),
            parts: match field.data_type() {
                DataType::Struct(fields) => Some(Layout::whole(fields, rules)),
                DataType::List(item) => Some(Layout::whole(std::slice::from_ref(item), rules)),
                _ => None,
            },
        });

        Box::leak(Box::new(Layout {
            names: Vec::from_iter(names).leak(),
            columns: columns.collect(),
            width,
            rules: rules.clone(),
        }))
    }

    /// Describes rows that have exactly these columns.
    pub fn whole(fields: &[FieldRef], rules: &Rules) -> &'static Layout {
        Layout::new(
            &Vec::from_iter(fields.iter().cloned().zip((0..).map(Some))),
            fields.len(),
            rules,
        )
    }

    /// Gives these columns to the rows that `code` reads.
    pub fn during<R>(&'static self, code: impl FnOnce() -> R) -> R {
        LateType(self).during(code)
    }

    pub fn row(&'static self, values: Row) -> TableRow {
        TableRow { layout: self, values }
    }
}

pub struct TableRow {
    pub layout: &'static Layout,
    pub values: Row,
}

impl TableRow {
    /// Returns the value of its first column.
    pub fn first(&self) -> &Value {
        self.layout.columns[0].index.map_or(Value::NULL, |index| &self.values[index])
    }
}

/// Returns `true` for the words with which programs mark a missing number or time in CSV.
pub fn is_null_word(text: &str) -> bool {
    matches!(text, "NA" | "N/A" | "NULL" | "null" | "\\N")
}
