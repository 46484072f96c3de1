//! CSV files as people and spreadsheets save them.

use super::{file, gzip};
use crate::OnError;
use crate::files::{Csv, FileSource};
use crate::kit::testing::{Attempt, Reading, read_all, read_in_attempts};
use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize};
use std::fmt;
use tidegate_engine::source::SourceReader;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Member {
    name: String,
    town: Option<String>,
    joined: u32,
}

fn member(name: &str, town: &str, joined: u32) -> Member {
    let (name, town) = (name.to_owned(), Some(town.to_owned()));
    Member { name, town, joined }
}

fn ann_and_bob() -> Vec<Member> {
    vec![member("Ann", "Kiel", 2013), member("Bob", "Oslo", 2020)]
}

/// Returns the error of a file, also for a source that skips bad records.
fn error_of(text: &str) -> String {
    let (_folder, path) = file("members.csv", text.as_bytes());
    let got = read_all(&FileSource::csv::<Member>(&path), 1);
    let fault = got.fault.expect("the file is rejected").to_string();
    assert_eq!(got.values, [], "{fault}");
    fault
}

#[test]
fn the_header_decides_on_the_separator() {
    for separator in [",", ";", "\t", "|"] {
        let text = "name,town,joined\nAnn,Kiel,2013\n\n   \nBob,\"Oslo\",2020\n";
        let text = text.replace(',', separator);
        for bytes in [text.clone().into_bytes(), gzip(text.as_bytes())] {
            let (_folder, path) = file("members.csv", &bytes);
            let got = read_all(&FileSource::csv::<Member>(&path), 1);
            assert_eq!((got.values, got.fault), (ann_and_bob(), None), "{text}");
            let tuples = read_all(&FileSource::csv::<(String, String, u32)>(&path), 1);
            assert_eq!((tuples.values.len(), tuples.fault), (2, None), "{text}");
        }
    }
    let commas = "town, country;name;joined\nKiel, DE;Ann, \"A\";2013\n";
    let (_folder, path) = file("members.csv", commas.as_bytes());
    let got = read_all(&FileSource::csv::<Member>(&path), 1);
    assert_eq!(got.fault, None);
    assert_eq!((&*got.values[0].name, got.values[0].joined), ("Ann, \"A\"", 2013));
}

#[test]
fn other_separators_work_in_ranges_and_after_a_restore() {
    let rows: String = (0..500).map(|id| format!("Ann, {id};Kiel;{id}\n")).collect();
    let text = format!("Name;town;joined\n{rows}");
    let want: Vec<Member> = (0..500).map(|id| member(&format!("Ann, {id}"), "Kiel", id)).collect();
    let (_folder, path) = file("members.csv", text.as_bytes());
    let ranges = FileSource::csv::<Member>(&path).splittable(true).range_bytes(300);
    let mut got = read_all(&ranges, 3);
    got.values.sort_by_key(|member| member.joined);
    assert_eq!((got.values, got.fault), (want.clone(), None));

    let source = FileSource::csv::<Member>(&path).block_bytes(64);
    let read = read_in_attempts(&source, &[(1, 200, 50), (2, 90, 5)], 10, 1);
    assert_eq!(read.unwrap(), want);
    let source = source.follow();
    let mut reading = Reading::begin(&source, 0, 1, &Attempt::first()).unwrap();
    reading.some(200, 10).unwrap();
    let mut read = reading.take_records();
    let attempt = Attempt::after(1, vec![reading.reader.splits().unwrap()]);
    let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
    reading.some(want.len() - read.len(), 10).unwrap();
    read.append(&mut reading.take_records());
    assert!(read.into_iter().map(|(_, member)| member).eq(want));
}

#[test]
fn a_comma_before_a_quote_holds_no_rows_back() {
    let text = "name;town;joined\nAnn;\"Kiel,\";2013\nBob;Oslo;2020\n";
    let (_folder, path) = file("members.csv", text.as_bytes());
    let source = FileSource::csv::<Member>(&path).follow();
    let mut reading = Reading::begin(&source, 0, 1, &Attempt::first()).unwrap();
    reading.some(2, 10).unwrap();
    let read = reading.take_records().into_iter().map(|(_, member)| member);
    assert!(read.eq([member("Ann", "Kiel,", 2013), member("Bob", "Oslo", 2020)]));
}

#[test]
fn a_named_separator_is_kept_whatever_the_header_has() {
    let (_folder, path) = file("notes.csv", b"first;last\n\"one\ntwo\"\n");
    let source = FileSource::csv::<(String,)>(&path).delimiter(b',');
    let got = read_all(&source, 1);
    assert_eq!((got.values, got.fault), (vec![("one\ntwo".to_owned(),)], None));
}

#[test]
fn quoted_fields_may_have_line_breaks_whatever_separates_them() {
    for separator in [",", ";", "\t", "|"] {
        let text = "name;town;joined\nAnn;\"Kiel\nGaarden\";2013\nBob;\"a,\"\"b\n\";2020\n";
        let (_folder, path) = file("members.csv", text.replace(';', separator).as_bytes());
        let got = read_all(&FileSource::csv::<Member>(&path), 1);
        let expected = [member("Ann", "Kiel\nGaarden", 2013), member("Bob", "a,\"b\n", 2020)];
        assert_eq!(got.values, expected, "{:?}", got.fault);
    }
}

#[test]
fn a_header_that_can_not_decide_names_the_option() {
    #[derive(Debug, Deserialize)]
    #[expect(dead_code, reason = "it can't be read")]
    struct Any {
        #[serde(flatten)]
        all: std::collections::BTreeMap<String, String>,
    }
    let (_folder, path) = file("members.csv", b"name;town|land\nAnn;Kiel, DE\n");
    let got = read_all(&FileSource::csv::<Any>(&path).on_error(OnError::Skip), 1);
    let error = got.fault.expect("two readings are possible").to_string();
    assert!(error.contains("if ';' separates the columns, set .delimiter(b';')"), "{error}");
    let error = error_of("name|x;town;joined|y\nAnn;Kiel;2013\n");
    assert!(error.contains("set .delimiter(b';')"), "{error}");
}

#[test]
fn a_title_above_the_header_needs_an_option() {
    for (first, text) in [
        ("Members of 2024", "Members of 2024\n\nname,town,joined\nAnn,Kiel,2013\nBob,Oslo,2020\n"),
        ("Members, , ", "Members,,\nname,town,joined\nAnn,Kiel,2013\nBob,Oslo,2020\n"),
    ] {
        let error = error_of(text);
        let shown =
            format!("its first line '{first}' is not the header, but a later one is: 'name");
        assert!(error.contains(&shown), "{error}");
        assert!(error.contains("set .skip_lines(..)"), "{error}");
        let (_folder, path) = file("members.csv", text.as_bytes());
        let got = read_all(&FileSource::csv::<Member>(&path).skip_lines(1), 1);
        assert_eq!((got.values, got.fault), (ann_and_bob(), None));
    }
}

#[test]
fn blank_lines_and_the_separator_of_excel_are_no_header() {
    for above in ["\n", "\n  \n\r\n", "sep=;\n", "\u{feff}sep=;\r\n\n"] {
        let text = format!("{above}name;town;joined\nAnn;Kiel;2013\nBob;Oslo;2020\n");
        for bytes in [text.clone().into_bytes(), gzip(text.as_bytes())] {
            let (_folder, path) = file("members.csv", &bytes);
            // The lines above the header fill whole blocks, too.
            let source = FileSource::csv::<Member>(&path).block_bytes(4);
            let got = read_all(&source, 1);
            assert_eq!((got.values, got.fault), (ann_and_bob(), None), "{text:?}");
        }
        let (_folder, path) = file("members.csv", text.as_bytes());
        let ranges = FileSource::csv::<Member>(&path).splittable(true).range_bytes(8);
        let mut got = read_all(&ranges, 3);
        got.values.sort_by(|a, b| a.name.cmp(&b.name));
        assert_eq!((got.values, got.fault), (ann_and_bob(), None), "{text:?}");
    }
}

#[test]
fn a_space_after_each_comma_belongs_to_no_field() {
    let text = "name, town, joined\nAnn, Kiel, 2013\nBob, \"Oslo\", 2020\n";
    let (_folder, path) = file("members.csv", text.as_bytes());
    let got = read_all(&FileSource::csv::<Member>(&path), 1);
    assert_eq!((got.values, got.fault), (ann_and_bob(), None));
    for header in ["NAME;Town ; joined", " name |TOWN|Joined", "Name\ttown\tJOINED"] {
        let separator = header.matches([';', '|', '\t']).next().unwrap();
        let text = format!("{header}\nAnn,Kiel, 2013\nBob,Oslo,2020 \n").replace(',', separator);
        let (_folder, path) = file("members.csv", text.as_bytes());
        let got = read_all(&FileSource::csv::<Member>(&path), 1);
        assert_eq!((got.values, got.fault), (ann_and_bob(), None), "{text}");
    }
}

#[derive(Debug, PartialEq, Deserialize)]
struct Flag {
    open: bool,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Flat<T> {
    id: u32,
    #[serde(flatten)]
    rest: T,
}

#[test]
fn a_bool_may_be_in_upper_case() {
    let (_folder, path) = file("flags.csv", b"id,open\n1,TRUE\n2,False\n3,true\n4,yes\n");
    let got = read_all(&FileSource::csv::<(u32, bool)>(&path), 1);
    assert_eq!(got.values, [(1, true), (2, false), (3, true)]);
    let error = got.fault.expect("'yes' could mean anything").to_string();
    let want = "column 'open': 'yes': expected 'true' or 'false', in upper or lower case";
    assert!(error.contains(want), "{error}");
    let flat = read_all(&FileSource::csv::<Flat<Flag>>(&path), 1);
    let open: Vec<bool> = flat.values.iter().map(|flag| flag.rest.open).collect();
    assert_eq!(open, [true, false, true]);
}

/// A point in time that needs a time zone, as `jiff::Timestamp` does.
#[derive(Clone, Debug, PartialEq)]
struct Instant(String);

impl<'de> Deserialize<'de> for Instant {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct InstantVisitor;
        impl Visitor<'_> for InstantVisitor {
            type Value = Instant;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a time with an offset")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Instant, E> {
                let has_offset = text.len() > 19 && text.starts_with("20");
                let instant = has_offset.then(|| Instant(text.to_owned()));
                instant.ok_or_else(|| E::custom("no offset found"))
            }
        }
        deserializer.deserialize_str(InstantVisitor)
    }
}

#[derive(Debug, PartialEq, Deserialize)]
struct Times {
    noted: String,
    left: Instant,
    arrived: Option<Instant>,
}

const TIMES: &[u8] = b"id,noted,left,arrived\n\
    1,2013-01-01 11:00:00,2013-01-01 11:00:00,2013-01-01T12:30\n\
    2,x,2013-01-01 11:00:00.5,\n\
    3,y,2013-01-01T11:00:00Z,2013-01-01 13:00:00\n";

#[test]
fn local_times_need_a_time_zone() {
    let (_folder, path) = file("times.csv", TIMES);
    let want =
        "column 'left': '2013-01-01 11:00:00' has no time zone; set .time_zone(\"Europe/Berlin\")";
    let plain = read_all(&FileSource::csv::<Times>(&path), 1).fault;
    let flat = read_all(&FileSource::csv::<Flat<Times>>(&path), 1).fault;
    for error in [plain, flat].map(|fault| fault.expect("never a guess").to_string()) {
        assert!(error.contains(want), "{error}");
    }
    let zoned = Csv::<Times>::new().time_zone("+01:00");
    let plain = read_all(&FileSource::with_format(zoned, &path), 1);
    let zoned = Csv::<Flat<Times>>::new().time_zone("+0100");
    let flat = read_all(&FileSource::with_format(zoned, &path), 1);
    assert_eq!((plain.fault, flat.fault), (None, None));
    let times = |times: &Times| {
        let arrived = times.arrived.as_ref().map_or("", |at| &*at.0);
        format!("{} {} {arrived}", times.noted, times.left.0)
    };
    let want = [
        "2013-01-01 11:00:00 2013-01-01T11:00:00+01:00 2013-01-01T12:30:00+01:00",
        "x 2013-01-01T11:00:00.5+01:00 ",
        "y 2013-01-01T11:00:00Z 2013-01-01T13:00:00+01:00",
    ];
    assert_eq!(plain.values.iter().map(times).collect::<Vec<_>>(), want);
    assert_eq!(flat.values.iter().map(|flat| times(&flat.rest)).collect::<Vec<_>>(), want);
}

#[test]
fn values_that_do_not_fit_are_named_with_their_column() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Sale {
        at: Instant,
        price: f64,
    }
    for (row, column, value) in [
        ("05.03.2024,1", "at", "05.03.2024"),
        (",1", "at", ""),
        ("2024-03-05T00:00:00Z,\"1,043\"", "price", "1,043"),
        ("2024-03-05T00:00:00Z,n/a", "price", "n/a"),
        ("2024-03-05T00:00:00Z,$24.90", "price", "$24.90"),
        ("2024-03-05T00:00:00Z,", "price", ""),
    ] {
        let (_folder, path) = file("sales.csv", format!("at,price\n{row}\n").as_bytes());
        let error = read_all(&FileSource::csv::<Sale>(&path), 1).fault;
        let error = error.expect("it doesn't fit").to_string();
        assert!(error.contains(&format!("column '{column}': '{value}': ")), "{error}");
    }
}

#[test]
fn a_backslash_before_a_quote_needs_an_option() {
    let text = "name,town,joined\n\"Ann \\\"A\\\" Lee\",\"C:\\\\x\",2013\n\"5\\\"\",\"\"\"\",1\n";
    let error = error_of(text);
    assert!(error.contains("set .escape(b'\\\\')"), "{error}");
    let (_folder, path) = file("members.csv", text.as_bytes());
    let csv = Csv::<Member>::new().escape(b'\\');
    let got = read_all(&FileSource::with_format(csv, &path), 1);
    let want = vec![member("Ann \"A\" Lee", "C:\\x", 2013), member("5\"", "\"", 1)];
    assert_eq!((got.values, got.fault), (want, None));
}
