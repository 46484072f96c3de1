//! Turns a record into the values of a row: one for each column.

use super::value::{Value, is_json};
use crate::mapping::json_out;
use serde::Serialize;
use serde::ser::{Error as _, Impossible, SerializeMap, SerializeStruct, Serializer};
use serde_json::Value as JsonValue;
use std::fmt;
use tidegate_engine::window::TimeWindow;

/// The columns that take the fields of a record.
#[derive(Clone, Copy, Default)]
pub(super) struct Columns<'a> {
    pub(super) names: &'a [String],
    /// Columns whose fields are JSON values. Their strings are JSON strings, even if they contain JSON again.
    pub(super) json: &'a [String],
    /// `true` if the user has chosen the columns. Otherwise a field without one is an error.
    pub(super) selected: bool,
}

/// Appends a value for each column to `row`. A record may leave out some of them, which are `NULL` then.
pub(super) fn encode<T: Serialize>(
    record: &T,
    columns: Columns<'_>,
    row: &mut Vec<Value>,
) -> Result<(), String> {
    let begin = row.len();
    row.resize(begin + columns.names.len(), Value::Null);
    let fields = Fields { columns, row: &mut row[begin..], next: 0, key: None };
    record.serialize(fields).map_err(|stop| stop.to_string())
}

#[derive(Debug)]
enum Stop {
    /// The value consists of several ones and becomes JSON.
    Nested,
    Failed(String),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stop::Nested => f.write_str("a nested value"),
            Stop::Failed(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for Stop {}

impl serde::ser::Error for Stop {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Stop::Failed(message.to_string())
    }
}

/// Serializes the record itself.
struct Fields<'a> {
    columns: Columns<'a>,
    row: &'a mut [Value],
    /// The index of the column after the last one: fields mostly come in the order of the columns.
    next: usize,
    /// The key of a map whose value follows.
    key: Option<String>,
}

impl Fields<'_> {
    fn set(&mut self, name: &str, value: Value) -> Result<(), Stop> {
        let names = self.columns.names;
        let in_order = names.get(self.next).is_some_and(|column| column == name);
        let index =
            if in_order { Some(self.next) } else { names.iter().position(|column| column == name) };

        match index {
            Some(index) => {
                self.row[index] = value;
                self.next = index + 1;
            }
            // Windows over all records have the key `()`, which has no column.
            None if self.columns.selected || value == Value::Null => {}
            None => {
                return Err(Stop::Failed(format!(
                    "the field '{name}' has no column; name the columns with .columns([..])"
                )));
            }
        }
        Ok(())
    }

    fn add<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Stop> {
        let field = match value.serialize(Field) {
            // `Field` stops at the first nested value, so the field begins again as JSON.
            Err(Stop::Nested) => {
                let mut text = Vec::new();
                json_out::write(value, &mut text).map_err(Stop::Failed)?;
                let text = String::from_utf8(text).map_err(Stop::custom)?;
                FieldValue::Single(Value::Json(text))
            }
            other => other?,
        };

        match field {
            FieldValue::Single(Value::Text(text))
                if self.columns.json.iter().any(|json| json == name) && is_json(&text) =>
            {
                self.set(name, Value::Json(JsonValue::from(text).to_string()))
            }
            FieldValue::Single(value) => self.set(name, value),
            FieldValue::Window([start, end]) => {
                self.set(&format!("{name}_start"), start)?;
                self.set(&format!("{name}_end"), end)
            }
        }
    }
}

macro_rules! refuse {
    ($($method:ident($($type:ty),*) -> $out:ty;)*) => {$(
        fn $method(self, $(_: $type),*) -> Result<$out, Stop> {
            Err(Stop::Failed("a record must be a struct with named fields; map the records to one".to_owned()))
        }
    )*};
}

type No = Impossible<(), Stop>;

impl<'a> Serializer for Fields<'a> {
    type Ok = ();
    type Error = Stop;
    type SerializeSeq = No;
    type SerializeTuple = No;
    type SerializeTupleStruct = No;
    type SerializeTupleVariant = No;
    type SerializeMap = Fields<'a>;
    type SerializeStruct = Fields<'a>;
    type SerializeStructVariant = No;

    refuse! {
        serialize_bool(bool) -> ();
        serialize_i8(i8) -> ();
        serialize_i16(i16) -> ();
        serialize_i32(i32) -> ();
        serialize_i64(i64) -> ();
        serialize_u8(u8) -> ();
        serialize_u16(u16) -> ();
        serialize_u32(u32) -> ();
        serialize_u64(u64) -> ();
        serialize_f32(f32) -> ();
        serialize_f64(f64) -> ();
        serialize_char(char) -> ();
        serialize_str(&str) -> ();
        serialize_bytes(&[u8]) -> ();
        serialize_none() -> ();
        serialize_unit() -> ();
        serialize_unit_struct(&'static str) -> ();
        serialize_unit_variant(&'static str, u32, &'static str) -> ();
        serialize_seq(Option<usize>) -> No;
        serialize_tuple(usize) -> No;
        serialize_tuple_struct(&'static str, usize) -> No;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> No;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> No;
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Stop> {
        value.serialize(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Stop> {
        Ok(self)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, Stop> {
        Ok(self)
    }
}

impl SerializeStruct for Fields<'_> {
    type Ok = ();
    type Error = Stop;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Stop> {
        self.add(name, value)
    }

    fn end(self) -> Result<(), Stop> {
        Ok(())
    }
}

impl SerializeMap for Fields<'_> {
    type Ok = ();
    type Error = Stop;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Stop> {
        self.key = match key.serialize(Field)? {
            FieldValue::Single(Value::Text(name) | Value::Literal(name)) => Some(name),
            FieldValue::Single(Value::Integer(number)) => Some(number.to_string()),
            _ => {
                return Err(Stop::Failed("the name of a column must be a string".to_owned()));
            }
        };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
        let name = self.key.take().unwrap_or_default();
        self.add(&name, value)
    }

    fn end(self) -> Result<(), Stop> {
        Ok(())
    }
}

enum FieldValue {
    Single(Value),
    Window([Value; 2]),
}

/// Serializes the value of a field.
struct Field;

/// Collects the start and the end of a window.
struct WindowTimes(Vec<Value>);

macro_rules! singles {
    ($($method:ident($value:ident: $type:ty) => $single:expr;)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result<FieldValue, Stop> {
            Ok(FieldValue::Single($single))
        }
    )*};
}

macro_rules! nested {
    ($($method:ident($($type:ty),*);)*) => {$(
        fn $method(self, $(_: $type),*) -> Result<Impossible<FieldValue, Stop>, Stop> {
            Err(Stop::Nested)
        }
    )*};
}

fn float(value: impl Into<f64> + fmt::Debug + Copy) -> Value {
    let wide: f64 = value.into();
    Value::Literal(if wide == f64::INFINITY {
        "Infinity".to_owned()
    } else if wide == f64::NEG_INFINITY {
        "-Infinity".to_owned()
    } else {
        // Not `wide`: as an `f64`, the `f32` 0.1 has the text 0.10000000149011612.
        format!("{value:?}")
    })
}

impl Serializer for Field {
    type Ok = FieldValue;
    type Error = Stop;
    type SerializeSeq = Impossible<FieldValue, Stop>;
    type SerializeTuple = Impossible<FieldValue, Stop>;
    type SerializeTupleStruct = Impossible<FieldValue, Stop>;
    type SerializeTupleVariant = Impossible<FieldValue, Stop>;
    type SerializeMap = Impossible<FieldValue, Stop>;
    type SerializeStruct = WindowTimes;
    type SerializeStructVariant = Impossible<FieldValue, Stop>;

    singles! {
        serialize_bool(value: bool) => Value::Literal(value.to_string());
        serialize_i8(value: i8) => Value::Integer(value.into());
        serialize_i16(value: i16) => Value::Integer(value.into());
        serialize_i32(value: i32) => Value::Integer(value.into());
        serialize_i64(value: i64) => Value::Integer(value);
        serialize_i128(value: i128) => Value::Literal(value.to_string());
        serialize_u8(value: u8) => Value::Integer(value.into());
        serialize_u16(value: u16) => Value::Integer(value.into());
        serialize_u32(value: u32) => Value::Integer(value.into());
        serialize_u64(value: u64) => match i64::try_from(value) {
            Ok(value) => Value::Integer(value),
            Err(_) => Value::Literal(value.to_string()),
        };
        serialize_u128(value: u128) => Value::Literal(value.to_string());
        serialize_f32(value: f32) => float(value);
        serialize_f64(value: f64) => float(value);
        serialize_char(value: char) => Value::Text(value.to_string());
        serialize_str(value: &str) => Value::Text(value.to_owned());
        serialize_bytes(value: &[u8]) => Value::Bytes(value.to_owned());
        serialize_unit_struct(value: &'static str) => Value::Text(value.to_owned());
    }

    nested! {
        serialize_seq(Option<usize>);
        serialize_tuple(usize);
        serialize_tuple_struct(&'static str, usize);
        serialize_tuple_variant(&'static str, u32, &'static str, usize);
        serialize_map(Option<usize>);
        serialize_struct_variant(&'static str, u32, &'static str, usize);
    }

    fn serialize_none(self) -> Result<FieldValue, Stop> {
        Ok(FieldValue::Single(Value::Null))
    }

    fn serialize_unit(self) -> Result<FieldValue, Stop> {
        Ok(FieldValue::Single(Value::Null))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<FieldValue, Stop> {
        value.serialize(self)
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<FieldValue, Stop> {
        Ok(FieldValue::Single(Value::Text(variant.to_owned())))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<FieldValue, Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<FieldValue, Stop> {
        // The name of the variant is part of the value, and only JSON can hold both.
        Err(Stop::Nested)
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<WindowTimes, Stop> {
        if name == TimeWindow::SERIALIZED_NAME {
            Ok(WindowTimes(Vec::with_capacity(2)))
        } else {
            Err(Stop::Nested)
        }
    }
}

impl SerializeStruct for WindowTimes {
    type Ok = FieldValue;
    type Error = Stop;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Stop> {
        if let FieldValue::Single(value) = value.serialize(Field)? {
            self.0.push(value);
        }
        Ok(())
    }

    fn end(self) -> Result<FieldValue, Stop> {
        self.0.try_into().map(FieldValue::Window).map_err(|_| Stop::Nested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::window::Windowed;

    #[derive(Serialize)]
    struct Order {
        id: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<&'static str>,
        paid: bool,
        price: f32,
        lines: Vec<(u8, char)>,
    }

    const ORDER: Order = Order { id: 7, note: None, paid: true, price: 0.1, lines: Vec::new() };

    fn row(
        record: &impl Serialize,
        columns: &[&str],
        selected: bool,
    ) -> Result<Vec<Value>, String> {
        let names: Vec<String> = columns.iter().map(|name| (*name).to_owned()).collect();
        let columns = Columns { names: &names, selected, ..Columns::default() };
        let mut row = Vec::new();
        encode(record, columns, &mut row).map(|()| row)
    }

    #[test]
    fn each_field_goes_to_its_column() {
        let (paid, price) = (Value::Literal("true".into()), Value::Literal("0.1".into()));
        let lines = Value::Json("[]".into());
        assert_eq!(
            row(&ORDER, &["id", "note", "paid", "price", "lines"], false).unwrap(),
            [Value::Integer(7), Value::Null, paid.clone(), price, lines]
        );
        assert_eq!(row(&ORDER, &["paid", "id"], true).unwrap(), [paid, Value::Integer(7)]);
        let error = row(&ORDER, &["paid", "id"], false).unwrap_err();
        assert!(error.contains("'price' has no column"), "{error}");
        let error = row(&7, &["id"], false).unwrap_err();
        assert!(error.contains("must be a struct"), "{error}");
    }

    #[test]
    fn a_window_has_two_columns() {
        let window = TimeWindow::new(1000, 2000);
        let (key, value) = ("a".to_owned(), [1.5, f64::MAX]);
        let windowed = Windowed { key, window, value };
        let columns = ["key", "window_start", "window_end", "value"];
        let [key, start, end, value] = row(&windowed, &columns, false).unwrap().try_into().unwrap();
        assert_eq!((start, end), (Value::Integer(1000), Value::Integer(2000)));
        assert_eq!(key, Value::Text("a".into()));
        assert!(matches!(value, Value::Json(json) if json.starts_with("[1.5,")));
        let windowed = Windowed { key: (), window, value: f64::NAN };
        let row = row(&windowed, &["window_start", "value"], true).unwrap();
        assert_eq!(row, [Value::Integer(1000), Value::Literal("NaN".into())]);
    }
}
