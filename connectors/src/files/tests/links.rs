//! Files with several names: each is read once.

use super::folder;
use crate::files::FileSource;
use crate::kit::testing::{Reading, read_all};
use std::fs::hard_link;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

/// Returns the lines that a source reads at once, and those that it reads while it follows its files.
fn lines(source: impl Fn() -> FileSource) -> [Vec<String>; 2] {
    let got = read_all(&source(), 2);
    assert_eq!(got.fault, None);
    let source = source().poll_interval(Duration::from_millis(2));
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    let count = got.values.len();
    reading.until(|records| records.len() >= count).unwrap();
    for _ in 0..20 {
        reading.once(10).unwrap();
    }
    let mut followed: Vec<_> = reading.take_records().into_iter().map(|(_, line)| line).collect();
    followed.sort();
    let mut read = got.values;
    read.sort();
    [read, followed]
}

#[test]
fn a_file_is_read_once_whatever_links_name_it() {
    let (logs, outside) = (
        folder(&[("2024-01-01.log", b"1\n"), ("2024-01-02.log", b"2\n")]),
        folder(&[("a.log", b"3\n"), ("b.log", b"4\n")]),
    );
    let (logs, outside) = (logs.path(), outside.path());
    symlink("2024-01-02.log", logs.join("latest.log")).unwrap();
    symlink("latest.log", logs.join("0-first.log")).unwrap();
    hard_link(logs.join("2024-01-01.log"), logs.join("hard.log")).unwrap();
    symlink(logs, logs.join("circle")).unwrap();
    symlink("nowhere", logs.join("dangling.log")).unwrap();
    symlink(outside.join("a.log"), logs.join("outside.log")).unwrap();
    assert_eq!(lines(|| FileSource::lines(logs)), [["1", "2", "3"], ["1", "2", "3"]]);

    let with_target = || FileSource::lines(logs).and(outside.join("a.log"));
    assert_eq!(lines(with_target), [["1", "2", "3"], ["1", "2", "3"]]);
    let with_folder = || FileSource::lines(outside.join("a.log")).and(logs).and(outside);
    assert_eq!(lines(with_folder), [["1", "2", "3", "4"], ["1", "2", "3", "4"]]);
    let twice = || FileSource::lines(outside.join("b.log")).and(outside.join("./b.log"));
    assert_eq!(lines(twice), [["4"], ["4"]]);
}

#[test]
fn positions_name_the_file_and_not_its_link() {
    let logs = folder(&[("z.log", b"1\n")]);
    symlink("z.log", logs.path().join("a.log")).unwrap();
    let position = |path: &Path| read_all(&FileSource::lines(path), 1).position;
    assert!(position(logs.path()).ends_with("z.log:1"));
    let link = logs.path().join("a.log");
    assert!(position(&link).ends_with("a.log:1"), "a single link is read by its name");
}

#[test]
fn a_further_path_may_be_a_file_url() {
    let logs = folder(&[("a.log", b"1\n"), ("b.log", b"2\n")]);
    let url = |name| format!("file://{}/{name}", logs.path().display());
    assert_eq!(
        lines(|| FileSource::lines(url("a.log")).and(url("b.log"))),
        [["1", "2"], ["1", "2"]]
    );
}
