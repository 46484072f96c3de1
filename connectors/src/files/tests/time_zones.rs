//! Times without a zone, in files and in the types of both versions of `jiff`.

use super::file;
use crate::files::{Csv, FileSource};
use crate::kit::testing::{ReadAll, read_all, read_in_attempts};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Display;
use tidegate_engine::source::Source;

#[derive(Clone, Deserialize)]
struct Call<T> {
    id: u32,
    noted: String,
    at: T,
}

/// The clocks go forward, then back.
const CALLS: &[u8] = b"id,noted,at\n\
    1,2024-03-31 01:59:59,2024-03-31 01:59:59\n\
    2,x,2024-03-31 02:30:00\n\
    3,x,2024-03-31 03:00:00\n\
    4,x,2024-07-05T12:00:00Z\n\
    5,x,2024-10-27 02:30:00\n\
    6,x,2024-10-27 03:00\n";

const INSTANTS: [&str; 6] = [
    "2024-03-31T00:59:59Z",
    "2024-03-31T01:30:00Z",
    "2024-03-31T01:00:00Z",
    "2024-07-05T12:00:00Z",
    "2024-10-27T00:30:00Z",
    "2024-10-27T02:00:00Z",
];

fn instants<T: DeserializeOwned + Display + 'static>() -> Vec<String> {
    let (_folder, path) = file("calls.csv", CALLS);
    let calls = FileSource::csv::<Call<T>>(&path).time_zone("Europe/Berlin");
    let got = read_all(&calls, 1);
    assert_eq!(got.fault, None);
    assert_eq!(got.values[0].noted, "2024-03-31 01:59:59", "text needs no zone");
    got.values.iter().map(|call| call.at.to_string()).collect()
}

#[test]
fn a_region_gives_each_time_its_offset_in_both_versions_of_jiff() {
    assert_eq!(instants::<jiff::Timestamp>(), INSTANTS);
    assert_eq!(instants::<jiff_0_2::Timestamp>(), INSTANTS);
}

#[test]
fn each_attempt_reads_the_same_times() {
    let (_folder, path) = file("calls.csv", CALLS);
    let calls = FileSource::csv::<Call<jiff::Timestamp>>(&path).time_zone("Europe/Berlin");
    for checkpoint_after in 1..INSTANTS.len() {
        let read = read_in_attempts(&calls, &[(1, checkpoint_after, 1)], 1, 1).expect("it is read");
        let read = read.iter().map(|call| (call.id, call.at.to_string()));
        let want = INSTANTS.iter().map(|at| (*at).to_owned());
        assert!(read.eq((1..).zip(want)), "{checkpoint_after}");
    }
}

#[test]
fn an_unknown_zone_is_an_error_before_the_job_starts() {
    let (_folder, path) = file("calls.csv", CALLS);
    let calls = FileSource::csv::<Call<String>>(&path).time_zone("Europe/Berlim");
    let error = Source::check(&calls).expect_err("it is unknown").to_string();
    let want = "unknown time zone 'Europe/Berlim' in .time_zone(..); did you mean 'Europe/Berlin'?";
    assert!(error.contains(want), "{error}");
}

#[test]
fn a_date_that_does_not_exist_names_its_row() {
    let (_folder, path) =
        file("calls.csv", b"id,at\n1,2024-03-30 12:00:00\n2,2024-02-30 12:00:00\n");
    let calls = FileSource::with_format(
        Csv::<(u32, jiff::Timestamp)>::new().time_zone("Asia/Tokyo"),
        &path,
    );
    let got = read_all(&calls, 1);
    let error = got.fault.expect("February has 29 days").to_string();
    assert!(error.contains("column 'at': '2024-02-30 12:00:00'"), "{error}");
    assert_eq!(got.position, format!("{}:3", path.display()));
}

#[derive(Debug, PartialEq, Deserialize)]
struct Trip {
    note: String,
    stops: Vec<jiff::Timestamp>,
    #[serde(default)]
    by_name: BTreeMap<String, jiff::Timestamp>,
}

/// Writes each trip on a line, and reads them.
fn trips(lines: &[&str], zone: Option<&str>) -> ReadAll<Trip> {
    let (_folder, path) = file("trips.jsonl", lines.join("\n").as_bytes());
    let mut trips = FileSource::json_lines::<Trip>(&path);
    if let Some(zone) = zone {
        trips = trips.time_zone(zone);
    }
    read_all(&trips, 1)
}

#[test]
fn local_times_in_json_get_their_zone() {
    let lines = [
        r#"{"note":"2024-07-05 12:00:00","stops":["2024-07-05 12:00:00","2024-01-05T12:00Z"]}"#,
        r#"{"note":"\\\"2024","stops":["2024-07-05 12:00","2024-01-05 12:00:00.5"]}"#,
        r#"{"note":"","stops":[],"by_name":{"a \"b\"":"2024-07-05 12:00","c":"2024-10-27 02:30:00"}}"#,
    ];
    let got = trips(&lines, Some("Europe/Berlin"));
    assert_eq!(got.fault, None);
    let times = |times: &mut dyn Iterator<Item = &jiff::Timestamp>| -> Vec<String> {
        times.map(ToString::to_string).collect()
    };
    assert_eq!(got.values[0].note, "2024-07-05 12:00:00", "text needs no zone");
    assert_eq!(got.values[1].note, "\\\"2024");
    let (summer, winter) = ("2024-07-05T10:00:00Z", "2024-01-05T11:00:00.5Z");
    assert_eq!(times(&mut got.values[0].stops.iter()), [summer, "2024-01-05T12:00:00Z"]);
    assert_eq!(times(&mut got.values[1].stops.iter()), [summer, winter]);
    assert_eq!(times(&mut got.values[2].by_name.values()), [summer, "2024-10-27T00:30:00Z"]);
}

#[test]
fn objects_may_have_many_other_keys() {
    let line =
        |n: u32| format!(r#"{{"note":"","stops":[],"by_name":{{"{n}":"2024-07-05 12:00"}}}}"#);
    let lines: Vec<String> = (0..300).map(line).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let got = trips(&lines, Some("+02:00"));
    assert_eq!((got.values.len(), got.fault), (300, None));
}

#[test]
fn errors_of_json_name_the_option_or_the_other_fault() {
    let local = r#"{"note":"","stops":["2024-07-05 12:00:00"]}"#;
    let error = trips(&[local], None).fault.expect("it has no zone").to_string();
    let want = "'2024-07-05 12:00:00' has no time zone; set .time_zone(\"Europe/Berlin\")";
    assert!(error.contains(want), "{error}");
    let wrong = r#"{"stops":["2024-07-05 12:00:00"],"note":7}"#;
    for lines in [&[wrong][..], &[local, wrong]] {
        let error = trips(lines, Some("Asia/Tokyo")).fault.expect("7 is no text").to_string();
        assert!(error.contains("invalid type: integer `7`"), "{error}");
    }
    let unknown = trips(&[local], Some("Tokio")).fault.expect("it is unknown").to_string();
    assert!(unknown.contains("did you mean 'Asia/Tokyo'?"), "{unknown}");
}
