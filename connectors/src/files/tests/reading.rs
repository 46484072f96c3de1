//! Valid files, read in any ranges and blocks.

use super::{Row, file, folder, gzip, row};
use crate::files::FileSource;
use crate::kit::testing::{Reading, read_all};
use proptest::prelude::*;
use std::collections::HashSet;
use std::io::Write;
use std::time::{Duration, SystemTime};
use tidegate_engine::source::SourceReader;

#[test]
fn csv_is_read_by_the_names_in_its_header() {
    let text = "\u{feff}name,more,id\r\na,x,1\r\n\r\n\"b, \"\"c\"\"\nd\",,2\r\ne\"f,x,3";
    let (_folder, path) = file("rows.csv", text.as_bytes());
    let got = read_all(&FileSource::csv::<Row>(&path), 2);
    assert_eq!(got.fault, None);
    assert_eq!(got.values, [row(1, "a"), row(2, "b, \"c\"\nd"), row(3, "e\"f")]);
}

#[test]
fn a_position_names_file_and_line() {
    let (_folder, path) = file("rows.csv", b"id,name\n1,\"a\nb\"\n\n2,c\n");
    let source = FileSource::csv::<Row>(&path);
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    reading.until(|records| records.len() == 2).unwrap();
    assert_eq!(reading.position(), format!("{}:5", path.display()));
}

#[test]
fn progress_counts_the_bytes_of_plain_and_of_compressed_files() {
    let text = b"some line\n".repeat(100_000);
    for (bytes, read_at_once) in [(text.clone(), false), (gzip(&text), true)] {
        let (_folder, path) = file("log", &bytes);
        let source = FileSource::lines(&path).block_bytes(1 << 10);
        let mut reading = Reading::open(&source, 0, 1).unwrap();
        let size = bytes.len() as u64;
        // A block is counted once the next one is read.
        reading.some(300, 10).unwrap();
        let (read, of) = reading.reader.progress().unwrap();
        assert_eq!((read == size, of), (read_at_once, size), "{read} of {of}");
        reading.until(|_| false).unwrap();
        assert_eq!(reading.reader.progress(), Some((size, size)));
    }
}

#[test]
fn gzip_is_recognized_by_its_first_bytes_and_may_have_several_members() {
    let mut bytes = gzip(b"{\"id\":1,\"name\":\"a\"}\n{\"id\":2,");
    bytes.extend(gzip(b"\"name\":\"b\"}\n"));
    let (_folder, path) = file("rows", &bytes);
    let got = read_all(&FileSource::json_lines::<Row>(&path), 1);
    assert_eq!(got.fault, None);
    assert_eq!(got.values, [row(1, "a"), row(2, "b")]);
}

#[test]
fn zeros_after_gzip_data_are_padding_and_other_bytes_are_damage() {
    let (one, two) = (gzip(b"1\n"), gzip(b"2\n"));
    let zeros = vec![0; 100_000];
    for padded in [[&one[..], &two, &zeros].concat(), [&one[..], &zeros, &two, &[0]].concat()] {
        let (_folder, path) = file("padded.gz", &padded);
        let got = read_all(&FileSource::lines(&path), 1);
        assert_eq!((got.values, got.fault), (vec!["1".to_owned(), "2".to_owned()], None));
    }
    let (_folder, path) = file("more.gz", &[&one[..], b"\0more"].concat());
    let got = read_all(&FileSource::lines(&path), 1);
    assert_eq!(got.values, ["1"]);
    let error = got.fault.expect("it is not all gzip").to_string();
    assert!(error.contains("something else than gzip follows the end of its data"), "{error}");
}

/// Creates a folder like those of Spark, with a nested folder for each day and with metadata.
fn spark_folder() -> tempfile::TempDir {
    let folder = folder(&[
        ("_SUCCESS", b""),
        ("_committed_7", b"{}\n"),
        (".part-0.csv.crc", b"crc\n"),
        ("a-0.csv", b"1\n"),
    ]);
    for (day, line) in
        [("date=2024-01-02", "2\n"), ("date=2024-01-03", "3\n"), ("_temporary", "no\n")]
    {
        let day = folder.path().join(day);
        std::fs::create_dir_all(day.join("deep")).unwrap();
        std::fs::write(day.join("deep/part.csv"), line).unwrap();
        std::fs::write(day.join("_started_7"), "no\n").unwrap();
    }
    folder
}

#[test]
fn nested_folders_are_read_and_metadata_is_skipped() {
    let folder = spark_folder();
    let got = read_all(&FileSource::lines(folder.path()), 1);
    assert_eq!((got.values, got.fault), (vec!["1".into(), "2".into(), "3".into()], None));
    let flat = read_all(&FileSource::lines(folder.path()).recursive(false), 1);
    assert_eq!(flat.values, ["1"]);
    // The names of the inputs themselves don't matter.
    let named = read_all(&FileSource::lines(folder.path().join("_temporary")), 1);
    assert_eq!(named.values, ["no"]);
}

#[test]
fn links_to_folders_are_followed_once() {
    use std::os::unix::fs::symlink;
    let (folder, other) = (spark_folder(), folder(&[("z", b"4\n")]));
    symlink(folder.path(), folder.path().join("circle")).unwrap();
    symlink("date=2024-01-03", folder.path().join("a-latest")).unwrap();
    symlink(other.path(), folder.path().join("other")).unwrap();
    let got = read_all(&FileSource::lines(folder.path()), 1);
    assert_eq!(got.fault, None);
    assert_eq!(got.values, ["1", "2", "3", "4"]);
}

#[test]
fn nested_folders_are_followed() {
    let folder = spark_folder();
    let source = FileSource::lines(folder.path()).poll_interval(Duration::from_millis(5));
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    reading.until(|records| records.len() == 3).unwrap();
    let day = folder.path().join("date=2024-01-04");
    std::fs::create_dir(&day).unwrap();
    std::fs::write(day.join("_started_8"), "no\n").unwrap();
    std::fs::write(day.join("part.csv"), "4\n").unwrap();
    reading.until(|records| records.len() == 4).unwrap();
    let mut lines: Vec<_> = reading.take_records().into_iter().map(|(_, line)| line).collect();
    lines.sort();
    assert_eq!(lines, ["1", "2", "3", "4"]);
}

#[test]
fn folders_files_and_lists_are_read_in_order() {
    let folder = folder(&[("b", b"3\n4"), ("a", b"1\n2\n"), (".hidden", b"no\n"), ("c", b"")]);
    std::fs::create_dir(folder.path().join("folder")).unwrap();
    let (_other, path) = file("z", b"5\n");
    let got = read_all(&FileSource::lines(folder.path()).and(&path), 1);
    assert_eq!(got.fault, None);
    assert_eq!(got.values, ["1", "2", "3", "4", "5"]);
}

#[test]
fn csv_is_read_in_ranges_if_it_is_declared_splittable() {
    let mut text = String::from("id,name\n");
    for id in 0..500 {
        text.push_str(&format!("{id},name {id}\n"));
    }
    let (_folder, path) = file("rows.csv", text.as_bytes());
    let source = FileSource::csv::<Row>(&path).splittable(true).range_bytes(100).block_bytes(64);
    let mut got = read_all(&source, 3).values;
    got.sort_by_key(|row| row.id);
    let want: Vec<_> = (0..500).map(|id| row(id, &format!("name {id}"))).collect();
    assert_eq!(got, want);
    let last = read_all(&source, 1).position;
    assert_eq!(last, format!("{}:501", path.display()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn every_line_is_read_once_with_any_ranges_and_blocks(
        lines in prop::collection::vec("[a-z]{0,12}", 0..60),
        newline_at_end: bool,
        returns: bool,
        range in 1u64..40,
        block in 16usize..64,
        parallelism in 1u32..4,
    ) {
        let mut text = lines.join("\n");
        if newline_at_end {
            text.push('\n');
        }
        let want = text.clone();
        if returns {
            text = text.replace('\n', "\r");
        }
        let (_folder, path) = file("lines", text.as_bytes());
        let source = FileSource::lines(&path).range_bytes(range).block_bytes(block);
        let got = read_all(&source, parallelism);
        prop_assert_eq!(got.fault, None);
        let (mut got, mut want) = (got.values, want.lines().map(str::to_owned).collect::<Vec<_>>());
        got.sort();
        want.sort();
        prop_assert_eq!(got, want);
    }
}

#[test]
fn following_sees_appended_lines_new_files_and_truncation() {
    let folder = folder(&[("a", b"1\n2")]);
    let (a, b) = (folder.path().join("a"), folder.path().join("b"));
    let source = FileSource::lines(folder.path()).poll_interval(Duration::from_millis(5));
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    let mut next = |count: usize| {
        assert!(!reading.until(|records| records.len() == count).unwrap());
        reading.take_records().into_iter().map(|(_, line)| line).collect::<Vec<_>>()
    };
    assert_eq!(next(1), ["1"], "half a line is not read");
    let mut growing = std::fs::File::options().append(true).open(&a).unwrap();
    growing.write_all(b"2\n3\n").unwrap();
    assert_eq!(next(2), ["22", "3"]);
    std::fs::write(b, "4\n").unwrap();
    assert_eq!(next(1), ["4"]);
    std::fs::write(&a, "5\n").unwrap();
    assert_eq!(next(1), ["5"]);
}

#[test]
fn files_that_grow_while_they_are_read_are_not_all_open() {
    let folder = folder(&[]);
    let path = |name: &str| folder.path().join(name);
    for name in (0..100).map(|n| format!("log{n}")) {
        let line = format!("{name} {}\n", "x".repeat(50));
        std::fs::write(path(&name), line.repeat(100)).unwrap();
    }
    // Each line is a block, and after each block the next scan is due.
    let source = FileSource::lines(folder.path()).block_bytes(64);
    let source = source.poll_interval(Duration::ZERO);
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    let (mut now, mut begun) = (SystemTime::now(), HashSet::new());
    while begun.len() < 100 {
        reading.some(1, 1).unwrap();
        for (_, line) in reading.take_records() {
            // The file that has changed last is read last.
            now += Duration::from_secs(1);
            let name = line.split(' ').next().unwrap();
            let log = std::fs::File::options().append(true).open(path(name));
            log.unwrap().set_modified(now).unwrap();
            begun.insert(name.to_owned());
        }
    }
    let links = std::fs::read_dir("/proc/self/fd").unwrap();
    let links = links.filter_map(|link| std::fs::read_link(link.ok()?.path()).ok());
    let open = links.filter(|file| file.starts_with(folder.path())).count();
    assert!(open < 80, "{open} files are open");
}

#[test]
fn a_reader_that_is_dropped_leaves_no_thread_behind() {
    let threads = || std::fs::read_dir("/proc/self/task").map_or(0, Iterator::count);
    let (_folder, path) = file("lines", &b"line\n".repeat(1_000_000));
    let source = FileSource::lines(&path).follow();
    let before = threads();
    for _ in 0..50 {
        let mut reading = Reading::open(&source, 0, 1).unwrap();
        reading.until(|records| !records.is_empty()).unwrap();
    }
    // Other tests may start a few threads meanwhile, but not forty.
    assert!(threads() < before + 40);
}

/// Measures the speed of CSV: `cargo test --release -p tidegate-connectors csv_throughput -- --ignored --nocapture`
#[test]
#[ignore = "a measurement"]
fn csv_throughput() {
    #[derive(serde::Deserialize)]
    #[allow(dead_code)]
    struct Flight {
        departed_at: String,
        carrier: String,
        dep_delay_min: i32,
        distance_miles: u32,
        flight: u32,
    }
    let path = std::env::var("FLIGHTS").expect("FLIGHTS names the CSV file");
    let source = FileSource::csv::<Flight>(path).on_error(crate::OnError::Skip);
    // CPU time of this thread, which other processes don't change.
    let cpu_ns = || -> f64 {
        let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        times.split(' ').next().unwrap().parse().unwrap()
    };
    for _ in 0..5 {
        let mut reading = Reading::open(&source, 0, 1).unwrap();
        let (began, cpu, mut rows) = (std::time::Instant::now(), cpu_ns(), 0);
        while !reading.until(|records| records.len() >= 1000).unwrap() {
            rows += reading.take_records().len();
        }
        let (wall, cpu) = (began.elapsed().as_secs_f64(), (cpu_ns() - cpu) / 1e9);
        let rate = |seconds| rows as f64 / seconds / 1e6;
        eprintln!("{:.2} M rows/s of CPU time, {:.2} of wall time", rate(cpu), rate(wall));
    }
}
