//! Text files that aren't UTF-8.

use super::{Row, file, gzip, row};
use crate::files::{Csv, FileSource};
use crate::kit::testing::{Attempt, Reading, read_all, read_in_attempts};
use std::fs::File;
use std::io::Write;
use std::time::Duration;
use tidegate_engine::source::SourceReader;

/// Returns the text in UTF-16 with a byte order mark.
fn utf16(text: &str, little: bool) -> Vec<u8> {
    let units = std::iter::once(0xfeff).chain(text.encode_utf16());
    let bytes = |unit: u16| {
        if little { unit.to_le_bytes() } else { unit.to_be_bytes() }
    };
    units.flat_map(bytes).collect()
}

#[test]
fn unicode_text_of_spreadsheets_is_read() {
    let text = "id\tname\r\n1\tKöln\r\n2\t\"a\r\nb\"\r\n3\t東京 🗼\r\n";
    let want = [row(1, "Köln"), row(2, "a\r\nb"), row(3, "東京 🗼")];
    for little in [true, false] {
        let bytes = utf16(text, little);
        for bytes in [gzip(&bytes), bytes] {
            let (_folder, path) = file("rows.txt", &bytes);
            let tabs = Csv::<Row>::new().delimiter(b'\t');
            let source = FileSource::with_format(tabs, &path).block_bytes(16);
            let got = read_all(&source, 2);
            assert_eq!((&got.values[..], got.fault), (&want[..], None));
        }
    }
}

#[test]
fn the_option_for_the_encoding_is_named_and_works() {
    let (_folder, path) = file("rows.csv", b"id,name\n1,Ann\n2,K\xf6ln\n");
    let got = read_all(&FileSource::csv::<Row>(&path), 1);
    let error = got.fault.expect("it is not UTF-8").to_string();
    assert!(error.contains(".encoding(\"windows-1252\")"), "{error}");
    assert!(got.position.ends_with("rows.csv:3"), "{}", got.position);
    let source = FileSource::csv::<Row>(&path).encoding("windows-1252");
    assert_eq!(read_all(&source, 1).values, [row(1, "Ann"), row(2, "Köln")]);
    let error = read_all(&source.encoding("ansi"), 1).fault.unwrap();
    assert!(error.to_string().contains("unknown encoding 'ansi'"));
}

#[test]
fn bytes_that_the_encoding_does_not_have_are_a_bad_record() {
    let (_folder, path) = file("lines", b"a\n\x82\xff\nb\n");
    let got = read_all(&FileSource::lines(&path).encoding("shift_jis"), 1);
    let error = got.fault.expect("the second line is bad").to_string();
    assert!(error.contains("it is not Shift_JIS text"), "{error}");
}

#[test]
fn each_line_is_read_once_in_several_attempts_and_ranges() {
    let lines: Vec<_> = (0..200).map(|n| format!("{n} é東")).collect();
    let (_folder, path) = file("lines", &utf16(&lines.join("\n"), true));
    let source = FileSource::lines(&path).range_bytes(100).block_bytes(32);
    let cuts = [(2, 30, 5), (3, 20, 9), (1, 50, 0)];
    let mut read = read_in_attempts(&source, &cuts, 7, 2).unwrap();
    read.sort_by_key(|line| line.split(' ').next().unwrap().parse::<u32>().unwrap());
    assert_eq!(read, lines);
}

#[test]
fn a_program_that_names_the_encoding_later_continues_at_the_same_line() {
    let (_folder, path) = file("lines", b"1\n2 K\xc3\xb6ln\n3 K\xf6ln\n4\n");
    let source = FileSource::lines(&path);
    let mut reading = Reading::begin(&source, 0, 1, &Attempt::first()).unwrap();
    reading.some(2, 1).unwrap();
    let attempt = Attempt::after(1, vec![reading.reader.splits().unwrap()]);
    let source = source.encoding("latin1");
    let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
    reading.until(|_| false).unwrap();
    let lines = reading.take_records().into_iter().map(|(_, line)| line);
    assert_eq!(lines.collect::<Vec<_>>(), ["3 Köln", "4"]);
}

#[test]
fn a_followed_file_in_another_encoding_is_read_as_it_grows() {
    let bytes = utf16("東京東京東京\nb\nc\n", true);
    let (_folder, path) = file("log", &bytes[..bytes.len() - 3]);
    let source = FileSource::lines(&path).poll_interval(Duration::from_millis(5));
    let mut reading = Reading::begin(&source, 0, 1, &Attempt::first()).unwrap();
    reading.until(|lines| lines.len() == 2).unwrap();
    let mut log = File::options().append(true).open(&path).unwrap();
    log.write_all(&bytes[bytes.len() - 3..]).unwrap();
    reading.until(|lines| lines.len() == 3).unwrap();
    let attempt = Attempt::after(1, vec![reading.reader.splits().unwrap()]);
    let last = reading.take_records().pop().unwrap().1;
    drop(reading);
    log.write_all(&utf16("d\n", true)[2..]).unwrap();
    let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
    reading.until(|lines| !lines.is_empty()).unwrap();
    assert_eq!((&*last, &*reading.take_records()[0].1), ("c", "d"));
}
