//! Files whose lines end with carriage returns alone, and those in which carriage returns are data.

use super::{Row, file, folder, gzip, row};
use crate::files::FileSource;
use crate::kit::testing::{Attempt, Reading, read_all};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};
use tidegate_engine::source::SourceReader;

#[test]
fn carriage_returns_end_lines_in_all_formats() {
    let want = [row(1, "a"), row(2, "b")];
    let json = b"{\"id\":1,\"name\":\"a\"}\r{\"id\":2,\"name\":\"b\"}\r";
    for zipped in [false, true] {
        let write = |bytes: &[u8]| file("rows", &if zipped { gzip(bytes) } else { bytes.to_vec() });
        for text in ["id,name\r1,a\r2,b\r", "id,name\r\r1,a\r2,b", "id,name\r1,a\r2,b\n"] {
            let (_folder, path) = write(text.as_bytes());
            let got = read_all(&FileSource::csv::<Row>(&path), 3);
            assert_eq!((&got.values[..], got.fault), (&want[..], None), "{text:?}");
        }
        let (_folder, path) = write(json);
        let got = read_all(&FileSource::json_lines::<Row>(&path), 3);
        assert_eq!((&got.values[..], got.fault), (&want[..], None));
        let (_folder, path) = write(b"1\r\r2\r3");
        let got = read_all(&FileSource::lines(&path), 3);
        assert_eq!(got.values, ["1", "", "2", "3"]);
    }
}

#[test]
fn quoted_fields_keep_all_line_breaks() {
    let text = "name,id\r\"a\rb\",1\r\"a\nb\",2\r\"a\r\nb\",3\r";
    let (_folder, path) = file("rows.csv", text.as_bytes());
    let got = read_all(&FileSource::csv::<Row>(&path).block_bytes(16), 1);
    assert_eq!(got.values, [row(1, "a\rb"), row(2, "a\nb"), row(3, "a\r\nb")]);
    assert_eq!(got.fault, None);
}

#[test]
fn subtasks_share_the_ranges_of_a_table_with_carriage_returns() {
    let rows: Vec<_> = (0..300).map(|id| row(id, "name")).collect();
    let mut text = "id,name\r".to_owned();
    text.extend(rows.iter().map(|row| format!("{},name\r", row.id)));
    let (_folder, path) = file("rows.csv", text.as_bytes());
    let source = FileSource::csv::<Row>(&path).splittable(true);
    let mut got = read_all(&source.range_bytes(100).block_bytes(64), 3).values;
    got.sort_by_key(|row| row.id);
    assert_eq!(got, rows);
}

#[test]
fn carriage_returns_are_data_in_a_file_with_newlines() {
    let (_folder, path) = file("log", b"10%\r100%\nnext\r\n\rlast");
    let got = read_all(&FileSource::lines(&path).block_bytes(16), 1);
    assert_eq!(got.values, ["10%\r100%", "next", "\rlast"]);
    let long = "10%\r".repeat(20_000);
    let (_folder, path) = file("log", format!("{long}\nnext\n").as_bytes());
    let got = read_all(&FileSource::lines(&path).range_bytes(30_000), 3);
    assert_eq!(got.values, [long.trim_end(), "next"]);
}

#[test]
fn a_bad_row_between_carriage_returns_is_named_by_its_line() {
    let (_folder, path) = file("rows.csv", b"id,name\r1,\"a\nb\"\rx,c\r");
    let error = read_all(&FileSource::csv::<Row>(&path), 1);
    assert!(error.position.ends_with("rows.csv:4"), "{}", error.position);
    assert_eq!(error.values, [row(1, "a\nb")]);
}

fn append(path: &Path, text: &str) {
    let file = File::options().append(true).create(true).open(path);
    file.unwrap().write_all(text.as_bytes()).unwrap();
}

#[test]
fn followed_files_are_read_once_no_newline_follows() {
    let folder = folder(&[("rows.csv", b"id,name\r1,a\r2,b\r")]);
    let path = folder.path().join("rows.csv");
    let source = FileSource::csv::<Row>(folder.path()).poll_interval(Duration::from_millis(5));
    let mut reading = Reading::begin(&source, 0, 1, &Attempt::first()).unwrap();
    let rows = |reading: &mut Reading<_>, count| {
        reading.until(|records| records.len() == count).unwrap();
        let rows = reading.take_records().into_iter();
        rows.map(|(_, row): (_, Row)| row).collect::<Vec<_>>()
    };
    assert_eq!(rows(&mut reading, 2), [row(1, "a"), row(2, "b")]);
    append(&path, "3,c\r4,");
    assert_eq!(rows(&mut reading, 1), [row(3, "c")]);
    let splits = reading.reader.splits().unwrap();
    drop(reading);
    // Another program appends newlines, also after a carriage return.
    append(&path, "d\r\n5,e\n");
    fs::rename(&path, folder.path().join("renamed.csv")).unwrap();
    let attempt = Attempt::after(1, vec![splits]);
    let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
    assert_eq!(rows(&mut reading, 2), [row(4, "d"), row(5, "e")]);
}

#[test]
fn a_followed_log_may_begin_with_progress() {
    let folder = folder(&[("log", b"10%\r20%\r")]);
    let source = FileSource::lines(folder.path()).poll_interval(Duration::from_millis(5));
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    for _ in 0..100 {
        reading.once(10).unwrap();
    }
    assert_eq!(reading.kept(), 0, "the line may continue");
    append(&folder.path().join("log"), "100%\nnext\n");
    reading.until(|records| records.len() == 2).unwrap();
    let lines: Vec<_> = reading.take_records().into_iter().map(|(_, line)| line).collect();
    assert_eq!(lines, ["10%\r20%\r100%", "next"]);
}

#[test]
fn each_followed_row_is_read_once_even_if_newlines_are_appended() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let folder = folder(&[]);
    for name in names {
        append(&folder.path().join(name), &format!("{name}0\r{name}1\r"));
    }
    let source = FileSource::lines(folder.path()).poll_interval(Duration::from_millis(5));
    let (mut attempt, mut read, mut want) = (Attempt::first(), Vec::new(), Vec::new());
    for (id, parallelism, text) in [(1, 3, ""), (2, 2, "2\r\n"), (3, 3, "3\n")] {
        for name in names.iter().filter(|_| !text.is_empty()) {
            append(&folder.path().join(name), &format!("{name}{text}"));
        }
        let all = names.iter().flat_map(|name| match text.trim_end() {
            "" => vec![format!("{name}0"), format!("{name}1")],
            number => vec![format!("{name}{number}")],
        });
        want.extend(all);
        let begin = |n| Reading::begin(&source, n, parallelism, &attempt).unwrap();
        let mut readings: Vec<_> = (0..parallelism).map(begin).collect();
        let kept = |readings: &[Reading<_>]| readings.iter().map(Reading::kept).sum::<usize>();
        // Some more scans would find what is read twice.
        let (mut scans, began) = (0, Instant::now());
        while read.len() + kept(&readings) < want.len() || scans < 20 {
            scans += 1;
            assert!(began.elapsed() < Duration::from_secs(20), "{} lines", read.len());
            readings.iter_mut().for_each(|reading| reading.once(7).unwrap());
        }
        let splits = readings.iter_mut().map(|reading| {
            read.extend(reading.take_records().into_iter().map(|(_, line)| line));
            reading.reader.splits().unwrap()
        });
        attempt = Attempt::after(id, splits.collect());
    }
    read.sort();
    want.sort();
    assert_eq!(read, want);
}
