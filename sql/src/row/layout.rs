//! The columns of a table as a format sees them. To the connectors, a [`TableRow`] is a struct like any other.

use super::types::DeclaredTime;
use super::{Row, Value};
use arrow::datatypes::{DataType, FieldRef, TimeUnit};
use std::any::Any;
use std::sync::Once;
use tidegate::prelude::OnError;
use tidegate_connectors::format::text::Numbers;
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
    /// Like `Typed`, but a timestamp is written as a number in the unit of its column.
    Arrow,
}

/// The origin of a table's types.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Typing {
    #[default]
    Declared,
    /// They come from the first rows of a file. A later value must look like those, or it would lose a part.
    Inferred,
    /// They are inferred, and the query reads all columns, so it would miss one that comes later.
    InferredAndWhole,
}

/// The treatment of a value with more digits than its column.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Exactness {
    /// It is rounded, as in Flink.
    #[default]
    Rounding,
    /// Files have types of their own. A decimal or a date must fit, while `FLOAT` and `TIMESTAMP(3)` ask for fewer digits.
    Declared,
    /// The types are those of some files. Nobody has asked for fewer digits, so all values of the other files must fit.
    Sampled,
}

/// The treatment of an entry of a map whose key is `NULL`, when it is written.
#[derive(Clone, Default, PartialEq)]
pub enum NullKeys {
    #[default]
    Fail,
    Drop,
    Literal(String),
}

/// The way in which the values of a table are read and written.
#[derive(Clone, Default)]
pub struct Rules {
    pub notation: Notation,
    /// Times are written with a `T` instead of a space.
    pub has_iso_times: bool,
    /// The text of an instant ends with `Z`. Keys never have it, because their bytes identify rows that are written already.
    pub marks_instants: bool,
    /// A value that can't be read is `NULL`.
    pub ignores_errors: bool,
    /// A record that lacks a column is a bad one.
    pub requires_fields: bool,
    /// Fields with `NULL` are not written.
    pub omits_nulls: bool,
    pub null_keys: NullKeys,
    pub null_text: Option<String>,
    /// CSV has this text between the items of a row or an array, and no brackets around them.
    pub item_delimiter: Option<String>,
    /// The decimal sign and the separator of thousands in CSV.
    pub numbers: Numbers,
    pub typing: Typing,
    pub exactness: Exactness,
    /// A schema tells the unit of the numbers that stand for times in JSON.
    pub has_schema: bool,
    /// Such numbers have the precision of their column in a database.
    pub is_from_debezium: bool,
    /// Their unit in columns with microseconds, if the script names it.
    pub debezium_unit: Option<TimeUnit>,
    pub declared_times: Vec<DeclaredTime>,
    /// The columns of the primary key, if the table is read as changes.
    pub key: Vec<String>,
    /// The rows of those changes may lack it, so that only their messages have it.
    pub has_key_apart: bool,
    /// Its values are those of a table in a database, so two that are rounded alike would merge two rows.
    pub has_exact_key: bool,
}

impl Rules {
    /// Returns the policy for records that can't be read.
    pub fn on_error(&self, of_script: &OnError) -> OnError {
        if self.ignores_errors && matches!(of_script, OnError::Fail) {
            OnError::Skip
        } else {
            of_script.clone()
        }
    }

    /// Returns the rules for the parts of a column.
    fn within(&self, column: &str) -> Rules {
        Rules { declared_times: DeclaredTime::within(&self.declared_times, column), ..self.clone() }
    }
}

/// The names, types and places of the columns in a record.
pub struct Layout {
    pub names: &'static [&'static str],
    pub(super) columns: Vec<Column>,
    /// The number of values in a row that is read.
    pub(super) width: usize,
    pub(super) rules: Rules,
    /// Used up by the warning that records have other fields.
    pub(super) warning: Once,
}

/// One column of a [`Layout`].
pub(super) struct Column {
    pub name: String,
    /// Its place in a row; `None` if it is skipped.
    pub index: Option<usize>,
    pub data_type: DataType,
    /// The precision of a time, if the script names it.
    pub digits: Option<u64>,
    /// Used up by the warning that the unit of a time was guessed, or that it has lost digits.
    pub warning: Once,
    /// The fields of a `ROW`, or the item of an `ARRAY`.
    pub parts: Option<&'static Layout>,
}

impl Column {
    /// Returns the key and the value of a map's entries.
    pub fn of_map(&self) -> Option<&'static [Column; 2]> {
        let entry = &self.parts.filter(|_| super::maps::is_map(&self.data_type))?.columns[0];
        entry.parts?.columns.first_chunk()
    }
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
            name: field.name().clone(),
            index: *index,
            data_type: field.data_type().clone(),
            digits: DeclaredTime::of(&rules.declared_times, field.name())
                .and_then(|time| time.digits),
            warning: Once::new(),
            parts: match field.data_type() {
                DataType::Struct(fields) => {
                    Some(Layout::whole(fields, &rules.within(field.name())))
                }
                DataType::List(item) => {
                    Some(Layout::whole(std::slice::from_ref(item), &rules.within(field.name())))
                }
                _ => None,
            },
        });

        Box::leak(Box::new(Layout {
            names: names.collect::<Vec<_>>().leak(),
            columns: columns.collect(),
            width,
            rules: rules.clone(),
            warning: Once::new(),
        }))
    }

    /// Returns the name of the column that has this place in a row.
    pub fn name_at(&self, index: usize) -> Option<&str> {
        let column = self.columns.iter().find(|column| column.index == Some(index))?;
        Some(&column.name)
    }

    /// Describes rows that have exactly these columns.
    pub fn whole(fields: &[FieldRef], rules: &Rules) -> &'static Layout {
        Layout::new(
            &fields.iter().cloned().zip((0..).map(Some)).collect::<Vec<_>>(),
            fields.len(),
            rules,
        )
    }

    /// Gives these columns to the rows that `code` reads.
    pub fn during<R>(&'static self, code: impl FnOnce() -> R) -> R {
        LateType(self).during(code)
    }

    /// Returns the layout that is [in force](Layout::during).
    #[inline]
    pub fn current() -> Option<&'static Layout> {
        let description: &'static dyn Any = LateType::current().0;
        description.downcast_ref()
    }

    pub fn row(&'static self, values: Row) -> TableRow {
        TableRow { layout: self, values }
    }

    /// Returns a row as it is read from a record without values.
    #[inline]
    pub fn nulls(&self) -> Row {
        (0..self.width).map(|_| Value::Null).collect()
    }

    /// Returns a row as it is read from a record that has only the first column.
    pub fn with_first(&self, value: Value) -> Row {
        let mut row = self.nulls();
        if let Some(index) = self.columns[0].index {
            row[index] = value;
        }
        row
    }

    /// Copies the values of its own columns to the same places in a new row.
    pub fn copy_of(&self, row: &[Value]) -> Row {
        let places = || self.columns.iter().filter_map(|column| column.index);
        let mut copy: Row =
            (0..places().max().map_or(0, |last| last + 1)).map(|_| Value::Null).collect();
        places().for_each(|index| copy[index] = row[index].clone());
        copy
    }

    /// Returns the value that the first column has in a row.
    pub fn first<'a>(&self, row: &'a [Value]) -> &'a Value {
        self.columns[0].index.map_or(Value::NULL, |index| &row[index])
    }
}

/// A row as a record of a format. To serde, it is a struct with the columns of its table.
#[derive(Clone)]
pub struct TableRow {
    pub(crate) layout: &'static Layout,
    pub(crate) values: Row,
}

/// The key of a change, as a row whose other values are `NULL`.
pub struct KeyRow {
    pub values: Row,
    /// Describes both keys, if that of the record lacks a column of the declared one.
    pub mismatch: Option<String>,
}

/// Returns `true` for the words with which programs mark a missing number or time in CSV.
pub fn is_null_word(text: &str) -> bool {
    matches!(text, "NA" | "N/A" | "NULL" | "null" | "\\N")
}
