//! One table of values, as Rust and SQL read them. Each difference between the two is wanted, and has its reason here.

use crate::row::layout::{Layout, Notation, Rules, TableRow};
use crate::row::text::{self, Style};
use crate::row::types::{self, TIMESTAMP};
use arrow::datatypes::DataType::{self, Boolean, Float32, Float64, Int32};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;
use tidegate::prelude::Timestamp;
use tidegate_connectors::format::fields::FieldReader;
use tidegate_connectors::format::*;

const REFUSED: &str = "refused";

/// The descriptors of `message R { optional double x = 1; }`.
const DESCRIPTORS: &[u8] = b"\n\x13\n\x01r\"\x0e\n\x01R\x12\x09\n\x01x\x18\x01 \x01(\x01";
const AVRO_SCHEMA: &str =
    r#"{"type": "record", "name": "R", "fields": [{"name": "x", "type": "double"}]}"#;

#[derive(Serialize, Deserialize)]
struct Record<T> {
    x: T,
}

/// The last three have a number as a double.
#[derive(Clone, Copy, Debug)]
enum Format {
    Csv,
    Json,
    Hash,
    Avro,
    MessagePack,
    Protobuf,
}

fn decode<T: Serialize + DeserializeOwned + 'static>(field: &str, format: Format) -> Option<T> {
    let double = field.parse::<f64>().unwrap_or_default();
    let decoded = match format {
        Format::Csv => CsvRow::<T>::new(["x"]).decode(&Message::new(field.as_bytes())),
        Format::Json => {
            ConnectJson::default().decode(&Message::new(format!(r#"{{"x": {field}}}"#).as_bytes()))
        }
        Format::Hash => FieldReader::default().read_single(field.as_bytes()).into(),
        Format::Avro => {
            Avro::plain(AVRO_SCHEMA).skip_type_check().decode(&Message::new(&double.to_le_bytes()))
        }
        Format::MessagePack => MessagePack::default()
            .decode(&Message::new(&[&b"\x81\xa1x\xcb"[..], &double.to_be_bytes()].concat())),
        Format::Protobuf => {
            let mut protobuf = Protobuf::from_descriptors(DESCRIPTORS, "R").skip_type_check();
            protobuf.decode(&Message::new(&[&[9][..], &double.to_le_bytes()].concat()))
        }
    };
    if let Decoded::Record(record) = decoded { Some(record) } else { None }
}

fn in_rust<T: Serialize + DeserializeOwned + Debug + 'static>(
    field: &str,
    format: Format,
) -> Option<String> {
    let record: Record<T> = decode(field, format)?;
    Some(format!("{:?}", record.x).replace("inf", "Infinity"))
}

fn in_sql(field: &str, data_type: &DataType, format: Format) -> Option<String> {
    let notation = match format {
        Format::Csv => Notation::Csv,
        Format::Json | Format::Hash => Notation::Json,
        _ => Notation::Typed,
    };
    let columns = [types::column("x", data_type.clone()).into()];
    let layout = Layout::whole(&columns, &Rules { notation, ..Rules::default() });

    let row: TableRow = layout.during(|| decode(field, format))?;
    let value = &row.values[0];
    Some(if data_type.is_temporal() {
        value.int().to_string()
    } else {
        text::show(value, data_type, Style::Output)
    })
}

/// Returns the value of a field in Rust, and that in SQL. A time is shown in milliseconds.
fn read(field: &str, data_type: &DataType, format: Format) -> [String; 2] {
    let of_rust = match data_type {
        Boolean => in_rust::<bool>(field, format),
        Float32 => in_rust::<f32>(field, format),
        Float64 => in_rust::<f64>(field, format),
        Int32 => in_rust::<i32>(field, format),
        _ => decode(field, format).map(|record: Record<Timestamp>| record.x.0.to_string()),
    };
    [of_rust, in_sql(field, data_type, format)].map(|value| value.unwrap_or(REFUSED.to_owned()))
}

#[test]
fn rust_and_sql_read_the_same_numbers_in_each_format() {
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
        let is_double = field.parse().is_ok_and(f64::is_finite);
        let binary =
            [Format::Avro, Format::MessagePack, Format::Protobuf].into_iter().filter(|_| is_double);
        for format in [Format::Csv, Format::Json, Format::Hash].into_iter().chain(binary) {
            assert_eq!(read(field, &data_type, format), [value; 2], "{field} in {format:?}");
        }
    }
}

#[test]
fn rust_and_sql_read_the_same_times_but_sql_needs_no_offset() {
    let cases = [
        ("1970-01-01T01:00:01.5+01:00", ["1500"; 2]),
        ("1970-01-01 00:00:01Z", ["1000"; 2]),
        ("1969-12-31T23:59:59.9999Z", ["-1"; 2]),
        ("1970-02-30T00:00:00Z", [REFUSED; 2]),
        // A `TIMESTAMP` has no zone, and Flink takes single digits.
        ("1970-01-01 00:00:01", [REFUSED, "1000"]),
        ("1970-1-1 0:00:01", [REFUSED, "1000"]),
    ];
    for (field, values) in cases {
        assert_eq!(read(field, &TIMESTAMP, Format::Csv), values, "{field} in CSV");
        assert_eq!(read(field, &TIMESTAMP, Format::Hash), values, "{field} in a hash");
        assert_eq!(
            read(&format!("{field:?}"), &TIMESTAMP, Format::Json),
            values,
            "{field} in JSON"
        );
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
        assert_eq!(read(field, &data_type, Format::Csv), values, "{field}");
    }
}
