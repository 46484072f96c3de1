//! One table of values, as Rust and SQL read them. Each difference between the two is wanted, and has its reason here.

use crate::row::layout::{Layout, Notation, Rules, TableRow};
use crate::row::text::{self, Style};
use crate::row::types;
use arrow::datatypes::DataType::{self, Boolean, Float32, Float64, Int32};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tidegate_connectors::format::{ConnectJson, CsvRow, Decoded, Decoder, Message};

const REFUSED: &str = "refused";

#[derive(Deserialize)]
struct Record<T> {
    x: T,
}

fn decode<T: DeserializeOwned + 'static>(field: &str, notation: Notation) -> Option<T> {
    let decoded = if notation == Notation::Csv {
        CsvRow::<T>::new(["x"]).decode(&Message::new(field.as_bytes()))
    } else {
        let json = format!(r#"{{"x": {field}}}"#);
        ConnectJson::<T>::default().decode(&Message::new(json.as_bytes()))
    };
    if let Decoded::Record(record) = decoded { Some(record) } else { None }
}

fn in_rust<T: DeserializeOwned + Debug + 'static>(
    field: &str,
    notation: Notation,
) -> Option<String> {
    let record: Record<T> = decode(field, notation)?;
    Some(format!("{:?}", record.x).replace("inf", "Infinity"))
}

fn in_sql(field: &str, data_type: &DataType, notation: Notation) -> Option<String> {
    let columns = [types::column("x", data_type.clone()).into()];
    let layout = Layout::whole(&columns, &Rules { notation, ..Rules::default() });
    let row: TableRow = layout.during(|| decode(field, notation))?;
    Some(text::show(&row.values[0], data_type, Style::Output))
}

/// Returns the value of a field in Rust, and that in SQL.
fn read(field: &str, data_type: &DataType, notation: Notation) -> [String; 2] {
    let of_rust = match data_type {
        Boolean => in_rust::<bool>(field, notation),
        Float32 => in_rust::<f32>(field, notation),
        Float64 => in_rust::<f64>(field, notation),
        _ => in_rust::<i32>(field, notation),
    };
    [of_rust, in_sql(field, data_type, notation)].map(|value| value.unwrap_or(REFUSED.to_owned()))
}

#[test]
fn rust_and_sql_read_the_same_numbers_in_csv_and_json() {
    let cases = [
        ("3.0", Int32, "3"),
        ("3.00", Int32, "3"),
        ("3.5", Int32, REFUSED),
        ("-2147483648", Int32, "-2147483648"),
        ("2147483648", Int32, REFUSED),
        ("3.4028235e38", Float32, "3.4028235e38"),
        ("1e39", Float32, REFUSED),
        ("1e39", Float64, "1e39"),
        ("-1e999", Float64, REFUSED),
        ("1e-999", Float64, "0.0"),
    ];
    for (field, data_type, value) in cases {
        assert_eq!(read(field, &data_type, Notation::Csv), [value; 2], "{field} in CSV");
        assert_eq!(read(field, &data_type, Notation::Json), [value; 2], "{field} in JSON");
    }
}

#[test]
fn rust_and_sql_differ_in_csv_only_on_purpose() {
    let cases = [
        (" 7 ", Int32, ["7"; 2]),
        ("1.000", Int32, [REFUSED; 2]),
        ("-Infinity", Float32, ["-Infinity"; 2]),
        ("NaN", Float64, ["NaN"; 2]),
        ("T", Boolean, ["true"; 2]),
        // Tables take all the words that `CAST` does.
        ("yes", Boolean, [REFUSED, "true"]),
        ("0", Boolean, [REFUSED, "false"]),
        // Each column of SQL may be `NULL`.
        ("N/A", Int32, [REFUSED, "NULL"]),
    ];
    for (field, data_type, values) in cases {
        assert_eq!(read(field, &data_type, Notation::Csv), values, "{field}");
    }
}
