//! Bad files lead to one clear line or the policy, and never to a panic, a hang or unbounded memory.

use super::{Row, file, folder, gzip, row};
use crate::files::FileSource;
use crate::kit::testing::{Reading, read_all};
use crate::{DeadLetters, OnError};
use proptest::prelude::*;
use tidegate_engine::source::SourceReader;

fn error_of(source: FileSource<impl crate::files::Format>) -> String {
    let error = read_all(&source, 1).fault.expect("the source fails").to_string();
    assert!(!error.contains('\n'), "one line: {error}");
    error
}

#[test]
fn a_missing_file_is_named_before_the_job_starts() {
    let error = error_of(FileSource::lines("/no/such/file"));
    assert!(error.starts_with("can't read /no/such/file: No such file"), "{error}");
    assert!(error.ends_with("; check the path"), "{error}");
    let error = error_of(FileSource::lines("no-such-file"));
    let folder = std::env::current_dir().unwrap();
    let folder = format!("which is relative to {}", folder.display());
    assert!(error.ends_with(&folder), "{error}");
}

#[test]
fn a_folder_without_files_is_named() {
    let folder = folder(&[]);
    let error = error_of(FileSource::lines(folder.path()));
    assert!(error.starts_with("no files found in /"), "{error}");
}

#[test]
fn a_path_that_can_not_be_read_is_named() {
    // Root may read everything, but a socket can't be read as a file.
    let folder = folder(&[]);
    let path = folder.path().join("socket");
    let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
    let error = error_of(FileSource::lines(&path));
    assert!(error.starts_with(&format!("can't read {}: ", path.display())), "{error}");
}

#[test]
fn an_empty_file_holds_no_records() {
    for bytes in [&b""[..], b"\n\n", b"id,name\n", b"id,name"] {
        let (_folder, path) = file("empty", bytes);
        let got = read_all(&FileSource::csv::<Row>(&path), 2);
        assert_eq!((got.values.len(), got.fault), (0, None));
    }
}

#[test]
fn truncated_gzip_yields_the_lines_before_the_damage() {
    let text: String = (0..100_000).map(|n| format!("line {n} {}\n", n * 7919 % 10_007)).collect();
    let whole = gzip(text.as_bytes());
    let (_folder, path) = file("cut.gz", &whole[..whole.len() / 2]);
    let got = read_all(&FileSource::lines(&path), 1);
    assert!(got.values.len() > 10_000, "{} lines", got.values.len());
    assert!(text.lines().zip(&got.values).all(|(want, got)| want == got));
    let error = got.fault.expect("the damage is reported").to_string();
    assert!(error.contains("cut.gz is damaged: "), "{error}");
}

#[test]
fn corrupt_gzip_is_reported() {
    let mut bytes = gzip("some text\n".repeat(10_000).as_bytes());
    let middle = bytes.len() / 2;
    bytes[middle..middle + 8].fill(0xff);
    let (_folder, path) = file("corrupt.gz", &bytes);
    let error = error_of(FileSource::lines(&path));
    assert!(error.contains("corrupt.gz is damaged: "), "{error}");
}

#[test]
fn a_binary_file_is_refused_as_csv() {
    let bytes: Vec<u8> =
        (0..200_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let (_folder, path) = file("image.png", &bytes);
    let error = error_of(FileSource::csv::<Row>(&path));
    assert!(error.contains("the file can't be read: its header is not UTF-8"), "{error}");
    let got = read_all(&FileSource::json_lines::<Row>(&path).on_error(OnError::Skip), 1);
    let error = got.fault.expect("no record is good").to_string();
    assert!(error.starts_with("could not read any of the "), "{error}");
    assert!(got.dead_letters > 100);
}

#[test]
fn a_missing_column_fails_the_job_with_any_policy() {
    let (_folder, path) = file("rows.csv", b"id,title\n1,a\n");
    let error = error_of(FileSource::csv::<Row>(&path).on_error(OnError::Skip));
    assert!(error.contains("column 'name' not found: its header names id, title"), "{error}");
}

const BAD_ROWS: &[u8] = b"id,name\n1,a\n2\n3,c,d\nNA,e\n5,\xff\n\"6,g\n7,h\n";

#[test]
fn the_first_bad_record_ends_the_job_by_default() {
    let (_folder, path) = file("rows.csv", BAD_ROWS);
    let got = read_all(&FileSource::csv::<Row>(&path), 1);
    assert_eq!(got.values, [row(1, "a")]);
    assert!(got.position.ends_with("rows.csv:3"), "{}", got.position);
    let error = got.fault.expect("it fails").to_string();
    assert!(error.contains("the row has 1 column and the header 2"), "{error}");
    assert!(error.contains(".on_error(OnError::Skip)"), "{error}");
}

#[test]
fn lines_that_are_not_utf8_are_skipped_or_fail_the_job() {
    let (_folder, path) = file("lines", b"one\nbro\xffken\ntwo\n");
    let got = read_all(&FileSource::lines(&path).on_error(OnError::Skip), 1);
    assert_eq!((got.fault, got.dead_letters), (None, 1));
    assert_eq!(got.values, ["one", "two"]);
    let got = read_all(&FileSource::lines(&path), 1);
    let error = got.fault.expect("it ends the job").to_string();
    assert!(
        error.contains("it is not UTF-8 text; if it has another encoding, name that with"),
        "{error}"
    );
    assert_eq!(got.values, ["one"]);
}

#[test]
fn a_poll_parses_no_more_bad_records_than_its_budget() {
    const RECORDS: u64 = 10_000;
    let text = b"bad\n".repeat(RECORDS as usize);
    let (_folder, path) = file("lines", &[&b"1\n"[..], &text].concat());
    let source = FileSource::json_lines::<u64>(&path).on_error(OnError::Skip);
    // Each block has fewer records than the budget.
    let mut reading = Reading::open(&source.block_bytes(32), 0, 1).unwrap();
    let mut before = 0;
    while before < RECORDS {
        reading.once(10).unwrap();
        let now = reading.reader.dead_letters();
        assert!(now <= before + 10, "{now} after {before}");
        before = now;
    }
}

#[test]
fn dead_letters_have_the_position_and_the_reason() {
    let (folder, path) = file("rows.csv", BAD_ROWS);
    let letters = folder.path().join("bad.jsonl");
    let source = FileSource::csv::<Row>(&path).on_error(DeadLetters::file(&letters));
    let got = read_all(&source, 2);
    let good = vec![row(1, "a"), row(7, "h")];
    assert_eq!((got.values, got.fault), (good, None));
    assert_eq!(got.dead_letters, 5);
    let text = std::fs::read_to_string(letters).unwrap();
    let letters: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let want = [
        ("3", "the row has 1 column and the header 2", "2", 1),
        ("4", "the row has 3 columns and the header 2", "3,c,d", 5),
        ("5", "column 'id': 'NA': invalid digit found in string", "NA,e", 4),
        ("6", "it is not UTF-8 text; if it has another encoding", "5,\u{fffd}", 3),
        ("7", "it ends inside a quote: column 'id' is not closed", "\"6,g", 4),
    ];
    assert_eq!(letters.len(), want.len(), "{text}");
    for (letter, (line, reason, raw, length)) in letters.iter().zip(want) {
        assert_eq!(letter["position"], format!("{}:{line}", path.display()));
        assert!(letter["reason"].as_str().unwrap().starts_with(reason), "{letter}");
        assert_eq!((letter["raw"].as_str(), letter["length"].as_u64()), (Some(raw), Some(length)));
        let base64 = raw.contains('\u{fffd}').then_some("NSz/");
        assert_eq!(letter["raw_base64"].as_str(), base64, "5,\\xff in Base64");
        assert_eq!(letter["source"], "connector");
    }
}

/// Returns a thousand rows, of which those in `broken` have an open quote, and the records of the good ones.
fn rows_with_open_quotes(broken: &[u64]) -> (String, Vec<Row>) {
    let (mut text, mut good) = ("id,name\n".to_owned(), Vec::new());
    for id in 1..=1000 {
        let (quote, name) = match id {
            _ if broken.contains(&id) => ("\"", "Bob"),
            id if id % 5 == 0 => ("", "\"Cid,\n\"\"the\"\" one\""),
            _ => ("", "Cid"),
        };
        text.push_str(&format!("{id},{quote}{name}\n"));
        if quote.is_empty() {
            let read = if id % 5 == 0 { "Cid,\n\"the\" one" } else { name };
            good.push(row(id, read));
        }
    }
    (text, good)
}

#[test]
fn an_open_quote_costs_only_its_own_row() {
    for broken in [&[2][..], &[2, 7], &[1, 2, 3, 500, 999], &[1000]] {
        let (text, good) = rows_with_open_quotes(broken);
        for (zipped, block) in [(false, 64), (false, 128 << 10), (true, 1000)] {
            let bytes = if zipped { gzip(text.as_bytes()) } else { text.clone().into() };
            let (folder, path) = file("rows.csv", &bytes);
            let letters = folder.path().join("bad.jsonl");
            let source = FileSource::csv::<Row>(&path).block_bytes(block);
            let got = read_all(&source.on_error(DeadLetters::file(&letters)), 1);
            assert_eq!((got.values, got.fault), (good.clone(), None));
            let letters = std::fs::read_to_string(letters).unwrap();
            assert_eq!(letters.lines().count(), broken.len(), "{letters}");
            for (letter, id) in letters.lines().zip(broken) {
                let letter: serde_json::Value = serde_json::from_str(letter).unwrap();
                assert_eq!(letter["raw"], format!("{id},\"Bob"));
                let reason = letter["reason"].as_str().unwrap();
                assert!(reason.starts_with("it ends inside a quote"), "{reason}");
            }
        }
    }
}

#[test]
fn text_after_a_closing_quote_is_reported() {
    let (_folder, path) = file("rows.csv", b"id,name\n1,\"Ann\" Lee\n");
    let error = error_of(FileSource::csv::<Row>(&path));
    assert!(error.contains("column 'name': text follows its closing quote"), "{error}");
}

#[test]
fn a_followed_file_with_an_open_quote_goes_on() {
    let mut text = "id,name\n1,\"Bob\n".to_owned();
    text.extend((2..100).map(|id| format!("{id},Cid\n")));
    let (_folder, path) = file("rows.csv", text.as_bytes());
    let source = FileSource::csv::<Row>(&path).max_record_bytes(200);
    let source = source.on_error(OnError::Skip).follow();
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    reading.until(|records| records.len() == 98).unwrap();
}

#[test]
fn a_record_that_is_too_long_is_skipped_in_bounded_memory() {
    let mut bytes = b"id,name\n1,a\n2,\"".to_vec();
    bytes.resize(100_000_000, b'x');
    bytes.extend(b"\n3,c\n");
    let (folder, path) = file("rows.csv", &bytes);
    drop(bytes);
    let letters = folder.path().join("bad.jsonl");
    let source = FileSource::csv::<Row>(&path).on_error(DeadLetters::file(&letters));
    let got = read_all(&source, 1);
    assert_eq!((got.values, got.fault), (vec![row(1, "a"), row(3, "c")], None));
    assert!(got.position.ends_with("rows.csv:4"), "{}", got.position);
    let letter: serde_json::Value =
        serde_json::from_slice(&std::fs::read(letters).unwrap()).unwrap();
    assert_eq!(letter["length"], 100_000_000 - 12);
    assert_eq!(letter["raw"].as_str().unwrap().len(), 65_536);
    assert!(letter["reason"].as_str().unwrap().contains("more than the 1048576"), "{letter}");
}

#[test]
fn a_limit_below_the_block_size_holds_too() {
    let (_folder, path) = file("lines", b"12345\n123456\n1234\n");
    let source = FileSource::lines(&path).max_record_bytes(5).on_error(OnError::Skip);
    let got = read_all(&source, 1);
    assert_eq!(got.values, ["12345", "1234"]);
    assert_eq!(got.dead_letters, 1);
}

#[test]
fn dead_letters_that_can_not_be_written_are_reported_before_the_job_starts() {
    let (_folder, path) = file("lines", b"1\n");
    let letters = path.join("bad.jsonl");
    let error = error_of(FileSource::lines(&path).on_error(DeadLetters::file(&letters)));
    let want = format!("can't write dead letters to {}: ", letters.display());
    assert!(error.starts_with(&want), "{error}");
}

/// Returns random bytes with many delimiters, quotes and newlines.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let meaningful = prop::sample::select(&b"\"\"\n\n\r,,{}[]:\\0u7-e.\x1f\x8b\xc3\xff\0"[..]);
    let piece = prop_oneof![
        3 => meaningful.prop_map(|byte| vec![byte]),
        1 => any::<u8>().prop_map(|byte| vec![byte]),
        1 => Just(b"1,a\n".to_vec()),
        1 => Just(b"{\"id\":1,\"name\":\"a\"}\n".to_vec()),
    ];
    prop::collection::vec(piece, 0..80).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]
    #[test]
    fn no_bytes_panic_or_hang_a_reader(
        bytes in bytes(),
        headed: bool,
        zipped: bool,
        parallelism in 1u32..3,
        range in 1u64..64,
        block in 16usize..64,
    ) {
        let mut text = if headed { b"id,name\n".to_vec() } else { Vec::new() };
        text.extend(bytes);
        let lines = text.iter().filter(|byte| matches!(**byte, b'\n' | b'\r')).count() + 1;
        // A line may also be an array, whose elements are records.
        let elements = lines + text.iter().filter(|byte| b",[]".contains(byte)).count();
        let text = if zipped { gzip(&text) } else { text };
        let (_folder, path) = file("bytes", &text);
        let csv = FileSource::csv::<Row>(&path).on_error(OnError::Skip);
        let csv = csv.range_bytes(range).block_bytes(block).max_record_bytes(100);
        let json = FileSource::json_lines::<Row>(&path).on_error(OnError::Skip);
        let json = json.range_bytes(range).block_bytes(block).max_record_bytes(100);
        let plain = FileSource::lines(&path).on_error(OnError::Skip);
        let plain = plain.range_bytes(range).block_bytes(block).max_record_bytes(100);
        let (csv, json) = (read_all(&csv, parallelism), read_all(&json, parallelism));
        let plain = read_all(&plain, parallelism);
        prop_assert!(csv.values.len() + csv.dead_letters as usize <= lines);
        prop_assert!(json.values.len() + json.dead_letters as usize <= elements);
        prop_assert!(plain.values.len() + plain.dead_letters as usize <= lines);
        for error in [csv.fault, json.fault, plain.fault].into_iter().flatten() {
            let error = error.to_string();
            prop_assert!(!error.contains("panicked") && !error.contains("bug"), "{}", error);
        }
    }
}
