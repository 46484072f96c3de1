//! Files as databases, pandas, R and spreadsheets export them.

use super::file;
use crate::files::{Csv, FileSource, Format, JsonLines};
use crate::kit::testing::{read_all, read_in_attempts};
use crate::mapping::names::has_warned;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt::Debug;
use tidegate_engine::source::Source;
use tidegate_engine::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    count: u64,
    price: Option<f64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    item: Item,
}

fn item(count: u64, price: Option<f64>) -> Item {
    Item { count, price }
}

fn values<S: Source>(source: &S) -> Result<Vec<S::Item>, String> {
    let read = read_all(source, 1);
    read.fault.map_or(Ok(read.values), |fault| Err(fault.to_string()))
}

/// Reads a file whole, in ranges, and through a recovery.
#[track_caller]
fn read<F: Format<Item: Clone + Debug + PartialEq>>(
    format: F,
    text: impl AsRef<[u8]>,
) -> Result<Vec<F::Item>, String> {
    let (_folder, path) = file("export", text.as_ref());
    let source = || FileSource::with_format(format.clone(), &path).block_bytes(16);

    let whole = values(&source())?;
    assert_eq!(values(&source().splittable(true).range_bytes(3))?, whole);
    assert_eq!(read_in_attempts(&source(), &[(1, 1, 0)], 1, 1).unwrap(), whole);
    Ok(whole)
}

#[track_caller]
fn csv<T: Clone + Debug + PartialEq + DeserializeOwned + 'static>(
    text: impl AsRef<[u8]>,
) -> Result<Vec<T>, String> {
    read(Csv::new(), text)
}

fn json_lines<T: DeserializeOwned + 'static>(text: &str) -> Result<Vec<T>, String> {
    let (_folder, path) = file("export", text.as_bytes());
    values(&FileSource::json_lines::<T>(&path))
}

#[track_caller]
fn names<T: Debug>(result: Result<T, String>, expected: &str) {
    let reason = result.unwrap_err();
    assert!(reason.contains(expected), "{reason}");
}

#[test]
fn maps_get_the_columns_of_any_separator() {
    for separator in [";", "\t", "|"] {
        let text = "id;\"name, first\"\n1;Ann\n".replace(';', separator);
        assert_eq!(
            csv(format!("id{separator}name\n1{separator}Ann")),
            Ok(vec![json!({ "id": 1, "name": "Ann" })])
        );
        assert_eq!(csv(text), Ok(vec![json!({ "id": 1, "name, first": "Ann" })]));
    }

    for first in ["sep=:\n", "\u{feff}\"SEP=:\"\r\n\r\n"] {
        let rows = csv(format!("{first}id;nr:name, first\n1:A, B\n2:C\n"));
        assert_eq!(
            rows,
            Ok(vec![
                json!({ "id;nr": 1, "name, first": "A, B" }),
                json!({ "id;nr": 2, "name, first": "C" })
            ])
        );
    }

    csv::<Value>("a;b|c\n1;2|3\n").unwrap();
    assert!(has_warned("'a;b|c' has several possible separators"));
}

#[test]
fn a_header_that_looks_like_a_row_is_reported() {
    let rows = csv::<(String, u32)>("tea,1\nrice,2\n");
    assert!(
        has_warned("'tea,1' looks like a row; if the file has no header, set .header(false)"),
        "{rows:?}"
    );

    csv::<(String, String)>("town,2020\nKiel,2\n").unwrap();
    assert!(!has_warned("town,2020"));
    names(csv::<Item>("1,2\n3,4\n"), ".header(false)");
}

#[test]
fn a_file_needs_no_header() {
    fn bare<T>() -> Csv<T> {
        Csv::new().header(false)
    }

    assert_eq!(read(bare(), "\u{feff}1,2\n3,4"), Ok(vec![(1, 2), (3, 4)]));
    assert_eq!(
        read(bare().skip_lines(2), "sep=;\nReport\n1;2\n3;\n"),
        Ok(vec![item(1, Some(2.0)), item(3, None)])
    );
    assert_eq!(read(bare(), "1\n2,3\n"), Ok(vec![vec![1], vec![2, 3]]));
    names(read(bare::<Item>(), "1;2\n"), ".delimiter(b';')");
    names(read(bare::<(u8, f64)>(), "1,2,5\n"), "the row has 3 columns and the type 2");

    let parameters =
        |has_header| FileSource::csv::<Item>("items.csv").header(has_header).state_parameters();
    assert_eq!(
        parameters(true).differences(&parameters(false).to_saved()),
        ["its header was false and is true now"]
    );
}

#[test]
fn a_title_names_the_option_that_skips_it() {
    for title in ["Report,\n,\n", "Report,\nMarch,2024\n", "Report,\n", "Report\nMarch\n"] {
        names(csv::<Item>(format!("{title}count,price\n1,2\n")), ".skip_lines(..)");
    }

    names(csv::<Value>("Report\ncount,price\n"), ".skip_lines(..)");
    csv::<Value>("Stock,\ncount,price\n").unwrap();
    assert!(has_warned("'Stock,' looks like a title"));
}

#[test]
fn rows_without_values_are_skipped_unless_they_are_records() {
    assert_eq!(csv("count;price\n1;\n;\n\"\";\"\"\n;;;\n"), Ok(vec![item(1, None)]));
    assert_eq!(csv("a,b\n,\n"), Ok(vec![(None::<u8>, None::<u8>)]));
}

#[test]
fn an_integer_may_have_a_fraction_of_zero() {
    let table = |count| format!("count,price\n{count},\n");
    let object = |count| format!(r#"{{"count":{count}}}"#);

    for (text, count) in [("3.0", 3), ("9007199254740993.00", (1 << 53) + 1)] {
        let flat = Ok(vec![Flat { item: item(count, None) }]);
        assert_eq!(csv(table(text)), Ok(vec![item(count, None)]));
        assert_eq!(json_lines(&object(text)), Ok(vec![item(count, None)]));
        assert_eq!(csv(table(text)), flat);
        assert_eq!(json_lines(&object(text)), flat);
    }

    for text in ["1.000", "1.400", "3.0000000000000001", "1.23457E+15", "-1.0"] {
        names(csv::<Item>(table(text)), "column 'count'");
        names(json_lines::<Item>(&object(text)), "key 'count'");
    }
}

#[test]
fn an_ambiguous_value_names_its_option() {
    for (price, option) in [
        ("NULL", r#".null_text("NULL")"#),
        (r"\N", r#".null_text("\\N")"#),
        ("NA", r#".null_text("NA")"#),
        ("2,5", "if it means 2.5, set .decimal_comma(true)"),
        (
            "1,234",
            "if it means 1234, set .thousands_separator(','); if it means 1.234, set .decimal_comma(true)",
        ),
        ("1.234,5", ".decimal_comma(true).thousands_separator('.')"),
        ("\"Weird\" Al", ".quoting(false)"),
    ] {
        let text = format!("count\tprice\n1\t{price}\n");
        names(csv::<Item>(&text), option);
        names(csv::<Flat>(&text), option);
    }
}

#[test]
fn options_settle_ambiguous_values() {
    fn german<T>() -> Csv<T> {
        Csv::new().decimal_comma(true).thousands_separator('.').null_text("NA").null_text(r"\N")
    }

    let text = "count;price\n1.000;-1.234,5\n2,0;NA\n3;\\N\n";
    let items = [item(1000, Some(-1234.5)), item(2, None), item(3, None)];
    assert_eq!(read(german::<Item>(), text).unwrap(), items);
    assert_eq!(read(german::<Flat>(), text).unwrap(), items.map(|item| Flat { item }));
    for price in ["2.5", "0.123", "1,234.5"] {
        names(
            read(german::<Item>(), format!("count;price\n1;{price}\n")),
            "does not fit .decimal_comma",
        );
    }
    names(read(german::<Item>().decimal_comma(false), text), "invalid .thousands_separator('.')");

    let quoted = read(german(), "a;b;c\n\"NA\";NA;\"NA\"\n");
    assert_eq!(quoted, Ok(vec![(Some("NA".to_owned()), None::<String>, None::<u8>)]));
    let unquoted = read(Csv::new().quoting(false), "id\tname\n1\t\"Weird\n2\tAl\"\n");
    assert_eq!(unquoted, Ok(vec![(1, "\"Weird".to_owned()), (2, "Al\"".to_owned())]));
}

#[test]
fn the_values_of_postgres_are_read() {
    assert_eq!(
        csv("a,b,c,d\nt,f,1970-01-01 01:00:01+01,Infinity\n"),
        Ok(vec![(true, false, Timestamp(1000), f64::INFINITY)])
    );
    names(csv::<(Timestamp,)>("at\n1970-01-01 01:00:01\n"), ".time_zone(");
    names(csv::<(f32,)>("weight\n1e300\n"), "too large for an f32");
}

#[test]
fn zstd_is_read_and_other_compressions_are_named() {
    let [first, second] = ["a,b\n1,2\n3", ",4\n"]
        .map(|text| compress_to_vec(text.as_bytes(), CompressionLevel::Fastest));
    let without_data = b"\x50\x2a\x4d\x18\x01\0\0\0x";
    let mut frames = [&first[..], without_data, &second].concat();
    assert_eq!(csv(&frames), Ok(vec![(1, 2), (3, 4)]));

    names(csv::<(u8, u8)>(&frames[..frames.len() - 6]), "is damaged");
    *frames.last_mut().unwrap() ^= 1;
    names(csv::<(u8, u8)>(&frames), "wrong checksum");

    for (start, name) in
        [(&b"BZh91AY&SY"[..], "bzip2"), (b"\xfd7zXZ\0", "xz"), (b"PK\x03\x04", "zip")]
    {
        names(csv::<Item>(start), &format!("it is compressed with {name}"));
    }
}

#[test]
fn an_error_in_json_names_the_key() {
    names(json_lines::<Item>(r#"{"count":null}"#), "key 'count'");
    names(json_lines::<Item>(r#"{"count":1,"price":NaN}"#), "key 'price'");
    names(json_lines::<Item>(r#"{"count":1.0,"price":"x"}"#), "key 'price'");
    names(json_lines::<Value>(r#"{"a":[{"b":NaN}]}"#), "key 'a.b'");
    names(
        json_lines::<std::collections::BTreeMap<String, jiff::civil::Date>>(
            r#"{"day":"2024-02-30"}"#,
        ),
        "key 'day'",
    );
}

#[test]
fn json_over_several_lines_names_the_rule() {
    names(json_lines::<Item>("{\n  \"count\": 1\n}\n"), "each record must be one line");
}

#[test]
fn a_point_that_may_separate_thousands_is_reported() {
    assert_eq!(csv("count;price\n1;12.000\n"), Ok(vec![item(1, Some(12.0))]));
    assert!(has_warned("is read with a decimal point"));
}

#[test]
fn the_dates_of_spreadsheets_need_their_format() {
    type Visit = (String, jiff::civil::Date, Timestamp);
    let table = "text,day,at\n1/2/2024,1/2/2024,1/1/1970 1:01 AM\n";
    let list = r#"["1/2/2024", "1/2/2024", "1/1/1970 1:01 AM"]"#;
    let visits =
        Ok(vec![("1/2/2024".to_owned(), jiff::civil::date(2024, 1, 2), Timestamp(60_000))]);

    let either = r#"set .date_format("%d/%m/%Y") or .date_format("%m/%d/%Y")"#;
    names(csv::<Visit>(table), either);
    names(json_lines::<Visit>(list), either);

    let (day, minute) = ("%m/%d/%Y", "%m/%d/%Y %I:%M %p");
    let days = Csv::<Visit>::new().date_format(day);
    names(read(days.clone(), table), minute);
    names(read(days.clone(), table.replace("2024", "24")), "%m/%d/%y");
    names(read(days.clone().date_format(minute), table), ".time_zone(");
    names(read(days.clone().date_format("dd.MM.yyyy"), table), "invalid .date_format");

    assert_eq!(read(days.date_format(minute).time_zone("+01:00"), table), visits);
    assert_eq!(
        read(JsonLines::default().date_format(day).date_format(minute).time_zone("+01:00"), list),
        visits
    );
}
