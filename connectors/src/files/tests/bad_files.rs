//! Files with skipped records, and those without a good one.

use super::{Row, file, folder, gzip, row};
use crate::files::FileSource;
use crate::kit::testing::{Attempt, Reading, read_all};
use crate::{DeadLetters, OnError};
use std::fmt::{Debug, Write};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::source::SourceReader;
use tidegate_engine::sync::Mutex;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Keeps the messages that a thread logs.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl Visit for Log {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            writeln!(self.0.lock(), "{value:?}").unwrap();
        }
    }
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("tidegate")
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &Event<'_>) {
        event.record(&mut self.clone());
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Returns the lines that `work` logs, without the folder's name.
fn logged(folder: &std::path::Path, work: impl FnOnce()) -> Vec<String> {
    let log = Log::default();
    // With a single subscriber, a thread without one could switch the messages off for all threads.
    let _second = tracing::Dispatch::new(Log::default());
    tracing::subscriber::with_default(log.clone(), work);
    let text = log.0.lock().clone();
    let text = text.replace(&format!("{}/", folder.display()), "");
    text.lines().map(str::to_owned).collect()
}

#[test]
fn skipped_records_are_logged_once_for_each_file() {
    let folder = folder(&[
        ("a.csv", b"id,name\n1,a\nx,b\n2,c\n3\n"),
        ("b.csv", b"id,name\n4\n5,d\n"),
        ("c.csv", b"id,name\n6,e\n"),
    ]);
    let source = FileSource::csv::<Row>(folder.path()).on_error(OnError::Skip);
    let want = [
        "skipping a bad record of a.csv: column 'id': 'x': invalid digit found in string (on a.csv:3)",
        "skipped 2 bad records of a.csv",
        "skipping a bad record of b.csv: the row has 1 column and the header 2 (on b.csv:2)",
        "skipped 1 bad record of b.csv",
    ];
    let read = || assert_eq!(read_all(&source, 1).values.len(), 4);
    assert_eq!(logged(folder.path(), read), want);
}

#[test]
fn skipped_records_in_ranges_are_logged_together() {
    let text = "1\n2\nx\n".repeat(100);
    let folder = folder(&[("numbers", text.as_bytes())]);
    let source = FileSource::json_lines::<u32>(folder.path()).range_bytes(50);
    let source = source.on_error(OnError::Skip);
    let read = || assert_eq!(read_all(&source, 1).values.len(), 200);
    let log = logged(folder.path(), read);
    let want = "skipping a bad record of numbers: expected value (column 1) (on numbers:3)";
    assert_eq!(log, [want, "skipped 100 bad records of numbers"]);
}

#[test]
fn a_file_without_a_good_record_fails_the_job_with_any_policy() {
    let text = b"id,name\nNA,a\n2\n";
    for bytes in [text.to_vec(), gzip(text)] {
        let (folder, path) = file("rows.csv", &bytes);
        let letters = DeadLetters::file(folder.path().join("new/letters.jsonl"));
        for policy in [OnError::Skip, letters.into()] {
            let got = read_all(&FileSource::csv::<Row>(&path).on_error(policy), 1);
            let error = got.fault.expect("no record is good").to_string();
            let path = path.display();
            let want = format!(
                "could not read any of the 2 records of {path}: column 'id': 'NA': invalid digit found in \
                 string (on {path}:2); check"
            );
            assert!(error.starts_with(&want), "{error}");
            assert_eq!(got.position, "", "the error names its own position");
        }
        let letters = std::fs::read_to_string(folder.path().join("new/letters.jsonl"));
        assert_eq!(letters.unwrap().lines().count(), 2);
    }
}

#[test]
fn a_range_without_a_good_record_is_fine_if_another_has_one() {
    let bad = "x\n".repeat(300);
    for (text, good) in [
        (format!("{bad}1\n"), 1),
        (format!("1\n{bad}"), 1),
        (format!("{bad}1\n{bad}2\n{bad}"), 2),
        ("\n".repeat(300), 0),
    ] {
        let (_folder, path) = file("numbers", text.as_bytes());
        let source = FileSource::json_lines::<u32>(&path).range_bytes(100);
        let got = read_all(&source.on_error(OnError::Skip), 3);
        assert_eq!((got.values.len(), got.fault), (good, None));
    }
    let (_folder, path) = file("numbers", bad.as_bytes());
    let source = FileSource::json_lines::<u32>(&path).range_bytes(100);
    let got = read_all(&source.on_error(OnError::Skip), 3);
    let error = got.fault.expect("no record is good").to_string();
    assert!(error.contains("could not read any of the 300 records"), "{error}");
    assert!(error.contains("numbers:1)"), "{error}");
}

#[test]
fn a_file_without_a_good_record_is_read_again_after_a_recovery() {
    let text = "1,a\n".repeat(20) + "5,b\n";
    let (_folder, path) = file("rows", text.as_bytes());
    let numbers = FileSource::json_lines::<u32>(&path).on_error(OnError::Skip);
    let mut reading = Reading::begin(&numbers, 0, 1, &Attempt::first()).unwrap();
    reading.once(7).unwrap();
    while reading.reader.dead_letters() < 7 {
        reading.once(7).unwrap();
    }
    let attempt = Attempt::after(1, vec![reading.reader.splits().unwrap()]);
    // The corrected program gets all rows.
    let lines = FileSource::lines(&path);
    let mut reading = Reading::begin(&lines, 0, 1, &attempt).unwrap();
    assert!(reading.until(|_| false).unwrap());
    assert_eq!(reading.kept(), 21);
}

#[test]
fn a_followed_file_may_still_get_a_good_record() {
    let folder = folder(&[("a.gz", &gzip(b"x\ny\n")), ("b", b"z\n"), ("c", b"17\n")]);
    let source = FileSource::json_lines::<u32>(folder.path()).on_error(OnError::Skip);
    let source = source.poll_interval(Duration::from_millis(5));
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    while reading.kept() < 1 || reading.reader.dead_letters() < 3 {
        reading.once(10).unwrap();
    }
    assert_eq!(reading.take_records()[0].1, 17);
}

#[test]
fn the_line_of_a_bad_row_is_named_in_ranges_too() {
    let mut text = String::from("id,name\n");
    text.extend((0..500).map(|id| format!("{id},name {id}\n")));
    let (_folder, path) = file("rows.csv", (text + "x,y\n").as_bytes());
    let source = FileSource::csv::<Row>(&path).splittable(true).range_bytes(100);
    let got = read_all(&source, 1);
    assert_eq!(got.values.last(), Some(&row(499, "name 499")));
    assert_eq!(got.position, format!("{}:502", path.display()));
}
