//! The files that a sink writes.

use super::{Row, folder, names, row};
use crate::files::FileSink;
use crate::kit::testing::{Attempt, Writing, recover, write_all};
use serde::Serialize;
use std::collections::HashMap;
use std::fs;
use std::time::Duration;
use tidegate_engine::clock::Clock;
use tidegate_engine::sink::SinkWriter;
use tidegate_engine::window::{TimeWindow, Windowed};

#[test]
fn each_encoding_writes_its_format() {
    let folder = folder(&[]);
    let path = |name: &str| folder.path().join(name);
    let rows = [row(1, "a"), row(2, "b, \"c\"")];
    write_all(&FileSink::csv(path("csv")).single_file(), 1, rows.clone()).unwrap();
    write_all(&FileSink::csv(path("bare")).header(false).single_file(), 1, rows.clone()).unwrap();
    write_all(&FileSink::json_lines(path("json")).single_file(), 1, rows.clone()).unwrap();
    write_all(&FileSink::lines(path("lines")).single_file(), 1, [1, 2]).unwrap();
    let ids = FileSink::lines_with(path("with"), |row: &Row, out| write!(out, "<{}>", row.id));
    write_all(&ids.single_file(), 1, rows).unwrap();
    let text = |name| fs::read_to_string(path(name)).unwrap();
    assert_eq!(text("csv"), "id,name\n1,a\n2,\"b, \"\"c\"\"\"\n");
    assert_eq!(text("bare"), "1,a\n2,\"b, \"\"c\"\"\"\n");
    assert_eq!(text("json"), "{\"id\":1,\"name\":\"a\"}\n{\"id\":2,\"name\":\"b, \\\"c\\\"\"}\n");
    assert_eq!(text("lines"), "1\n2\n");
    assert_eq!(text("with"), "<1>\n<2>\n");
}

#[derive(Clone, Serialize)]
struct Reading {
    sensor: (u32, char),
    place: Option<f64>,
    window: TimeWindow,
    range: Range,
}

#[derive(Clone, Serialize)]
struct Range {
    least: i64,
    #[serde(rename = "most")]
    greatest: i64,
}

/// Returns the CSV file of these records, or the error.
fn csv<T: Serialize + 'static>(records: impl IntoIterator<Item = T>) -> Result<String, String> {
    let folder = folder(&[]);
    let path = folder.path().join("csv");
    let sink = FileSink::csv(&path).single_file();
    write_all(&sink, 1, records).map_err(|error| error.to_string())?;
    Ok(fs::read_to_string(path).unwrap())
}

#[test]
fn nested_records_become_columns() {
    let window = TimeWindow::new(0, 60_000);
    let count = |key: &str, value: u64| Windowed { key: key.to_owned(), window, value };
    let want = "window_start,window_end,key,value\n\
                1970-01-01T00:00:00Z,1970-01-01T00:01:00Z,a,1\n\
                1970-01-01T00:00:00Z,1970-01-01T00:01:00Z,b,2\n";
    assert_eq!(csv([count("a", 1), count("b", 2)]).as_deref(), Ok(want));
    let of_all = Windowed { key: (), window, value: (1, 2.5) };
    let want = "window_start,window_end,value_0,value_1\n\
                1970-01-01T00:00:00Z,1970-01-01T00:01:00Z,1,2.5\n";
    assert_eq!(csv([of_all]).as_deref(), Ok(want));
    let reading =
        Reading { sensor: (7, 'x'), place: None, window, range: Range { least: -1, greatest: 3 } };
    let want = "sensor_0,sensor_1,place,window_start,window_end,range_least,range_most\n\
                7,x,,1970-01-01T00:00:00Z,1970-01-01T00:01:00Z,-1,3\n";
    assert_eq!(csv([reading]).as_deref(), Ok(want));
    // Both sides of a join.
    assert_eq!(csv([(row(1, "a"), 2.0)]).as_deref(), Ok("id,name,1\n1,a,2.0\n"));
    assert_eq!(csv([("a", 2.0)]).as_deref(), Ok("a,2.0\n"));
}

#[test]
fn values_without_fixed_columns_are_refused_by_name() {
    #[derive(Serialize)]
    struct Tagged<T> {
        id: u64,
        tags: T,
    }
    let refused = |written: Result<String, String>, why: &str| {
        let error = written.unwrap_err();
        assert!(error.contains(why), "{error}");
    };
    let tags = vec!["a", "b"];
    refused(csv([Tagged { id: 1, tags }]), "'tags' is a list");
    let tags = HashMap::from([("a", 1)]);
    refused(csv([Tagged { id: 1, tags }]), "'tags' is a map");
    let optional = [None, Some(row(1, "a"))].map(|tags| Tagged { id: 1, tags });
    refused(csv(optional), "it has 3 columns and the record before it 2");
    refused(csv([(row(1, "a"), row(2, "b"))]), "two of its columns are called 'id'");
}

#[test]
fn json_refuses_nan_and_infinity_by_default() {
    #[derive(Clone, Serialize)]
    struct Ratio {
        id: u64,
        ratio: f64,
    }
    let folder = folder(&[]);
    let path = folder.path().join("json");
    let sink = || FileSink::json_lines(&path).single_file();
    let ratios = [(1, 0.5), (2, f64::INFINITY)].map(|(id, ratio)| Ratio { id, ratio });
    let error = write_all(&sink(), 1, ratios.clone()).unwrap_err().to_string();
    let want = r#"'ratio' is Infinity, which JSON doesn't have, in {"id":2,"ratio":null}"#;
    assert!(error.contains(want), "{error}");
    write_all(&sink().non_finite_as_null(true), 1, ratios).unwrap();
    let want = "{\"id\":1,\"ratio\":0.5}\n{\"id\":2,\"ratio\":null}\n";
    assert_eq!(fs::read_to_string(&path).unwrap(), want);
}

/// The working directory belongs to the whole process, so the test below runs in a separate process.
#[test]
fn a_relative_folder_is_created() {
    let folder = folder(&[]);
    let alone = concat!(module_path!(), "::writes_into_relative_folders");
    let (_, alone) = alone.split_once("::").unwrap();
    let ended = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", alone, "--ignored", "--nocapture"])
        .current_dir(folder.path())
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&ended.stdout);
    assert!(told.contains("1 passed"), "{told}");
    assert_eq!(names(&folder.path().join("out")), ["part-0-0"]);
    assert_eq!(names(&folder.path().join("a/b")), ["part-0-0"]);
}

#[test]
#[ignore = "it is started by the test beside it"]
fn writes_into_relative_folders() {
    for path in ["out", "a/b"] {
        write_all(&FileSink::lines(path), 1, [1]).unwrap();
    }
}

#[test]
fn parts_roll_and_each_begins_with_a_header() {
    let folder = folder(&[]);
    let out = folder.path().join("out");
    let sink = FileSink::csv(&out).roll_records(2);
    write_all(&sink, 2, (0..7).map(|id| row(id, "x"))).unwrap();
    assert_eq!(names(&out), ["part-0-0", "part-0-1", "part-1-0", "part-1-1"]);
    assert_eq!(fs::read_to_string(out.join("part-1-1")).unwrap(), "id,name\n5,x\n");
    write_all(&sink, 1, [row(9, "y")]).unwrap();
    assert_eq!(names(&out), ["part-0-0"], "the earlier run's parts are gone");
    let by_size = FileSink::lines(&out).roll_bytes(4);
    write_all(&by_size, 1, [10, 11, 12]).unwrap();
    assert_eq!(names(&out), ["part-0-0", "part-0-1"]);
}

#[test]
fn a_part_is_finished_at_its_age() {
    const ROLL_INTERVAL: Duration = Duration::from_secs(3600);
    for (rolls, expected) in [
        (true, vec![("part-0-0", "1\n2\n"), ("part-0-1", "3\n")]),
        (false, vec![("part-0-0", "1\n2\n3\n")]),
    ] {
        let folder = folder(&[]);
        let out = folder.path().join("out");
        let sink =
            FileSink::lines(&out).roll_every(if rolls { ROLL_INTERVAL } else { ROLL_INTERVAL * 3 });
        let clock = Clock::manual(Clock::System.now());
        let attempt = Attempt {
            begun: recover::<u64, _>(&sink, None).unwrap(),
            clock: Some(clock.clone()),
            ..Attempt::default()
        };
        let mut job = Writing::begin::<u64, _>(&sink, 0, 1, &attempt).unwrap();
        job.write(1u64).unwrap();
        job.write(2).unwrap();
        // It requests another turn when the part is due.
        let now = clock.now();
        let due = SinkWriter::<u64>::turn(&mut job.writer, now).unwrap();
        let in_an_hour = now + ROLL_INTERVAL;
        assert_eq!(due <= in_an_hour && due > now, rolls, "{due} after {now}");
        clock.advance(ROLL_INTERVAL);
        SinkWriter::<u64>::turn(&mut job.writer, in_an_hour).unwrap();
        job.write(3).unwrap();
        job.close::<u64>().unwrap();
        let text = |name: &String| fs::read_to_string(out.join(name)).unwrap();
        let got = names(&out).iter().map(|name| (name.clone(), text(name))).collect::<Vec<_>>();
        let want = expected.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned()));
        assert_eq!(got, want.collect::<Vec<_>>());
    }
}

#[test]
fn other_files_are_not_overwritten() {
    let folder = folder(&[("thesis.tex", b"years of work"), ("part-0-7", b"old\n")]);
    let error = write_all(&FileSink::lines(folder.path()), 1, [1]).unwrap_err().to_string();
    assert!(error.contains("contains 'thesis.tex', which is not a part file"), "{error}");
    assert_eq!(names(folder.path()), ["part-0-7", "thesis.tex"]);
    write_all(&FileSink::lines(folder.path()).overwrite(true), 1, [1]).unwrap();
    assert_eq!(names(folder.path()), ["part-0-0", "thesis.tex"]);
    let file = folder.path().join("thesis.tex");
    let error = write_all(&FileSink::lines(&file), 1, [1]).unwrap_err().to_string();
    assert!(error.contains("is a file and the sink writes a folder"), "{error}");
}

#[test]
fn one_file_is_for_one_subtask_and_exists_even_if_empty() {
    let folder = folder(&[]);
    let out = folder.path().join("out");
    let error = write_all(&FileSink::lines(&out).single_file(), 2, [1]).unwrap_err().to_string();
    assert!(error.starts_with("2 subtasks can't write the one file "), "{error}");
    write_all(&FileSink::lines(&out).single_file(), 1, [0; 0]).unwrap();
    assert_eq!(names(folder.path()), ["out"]);
    let error = write_all(&FileSink::lines(folder.path()).single_file(), 1, [1]).unwrap_err();
    assert!(error.to_string().contains("name a file"), "{error}");
    let nowhere = FileSink::lines("/no/such/folder/out").single_file();
    let error = write_all(&nowhere, 1, [1]).unwrap_err().to_string();
    assert!(error.starts_with("can't write into /no/such/folder: "), "{error}");
}

#[test]
fn a_full_disk_is_reported_with_the_path() {
    let folder = folder(&[]);
    let out = folder.path().join("out");
    // The second part's hidden name leads to a device that is always full.
    let sink = FileSink::lines_with(&out, {
        let link = out.join(".part-0-1.inprogress");
        move |n: &u64, to| {
            if *n == 0 {
                let _ = std::os::unix::fs::symlink("/dev/full", &link);
            }
            write!(to, "{n}")
        }
    });
    let sink = sink.roll_records(1000).sync(false);
    let error = write_all(&sink, 1, 0..5000).unwrap_err().to_string();
    assert!(error.contains("can't write to ") && error.contains("No space left"), "{error}");
    assert!(error.contains("make room"), "{error}");
}

#[test]
fn a_writer_that_is_dropped_early_leaves_no_unfinished_part() {
    let folder = folder(&[]);
    let out = folder.path().join("out");
    let sink = FileSink::lines_with(&out, |n: &u64, to| {
        if *n == 200_000 { Err(std::io::Error::other("enough")) } else { write!(to, "{n}") }
    });
    let error = write_all(&sink, 1, 0..300_000).unwrap_err().to_string();
    assert!(error.contains("a record can't be written: enough"), "{error}");
    assert_eq!(names(&out), [""; 0]);
}
