//! JSON files as people and programs save them.

use super::{Row, file, gzip, row};
use crate::OnError;
use crate::files::FileSource;
use crate::kit::testing::{read_all, read_in_attempts};

#[test]
fn an_array_of_records_is_read_in_any_layout() {
    let want = [row(1, "a,]\"}"), row(2, "b")];
    let array = serde_json::to_string(&want).unwrap();
    let pretty = serde_json::to_string_pretty(&want).unwrap();
    let windows = pretty.replace('\n', "\r\n");
    let one_per_line = array.replace("},{", "},\n{");
    let marked = format!("\u{feff}\n {pretty}\n");
    for text in [array, pretty, windows, one_per_line, marked] {
        for bytes in [text.clone().into_bytes(), gzip(text.as_bytes())] {
            let (_folder, path) = file("rows.json", &bytes);
            let source = FileSource::json_lines::<Row>(&path);
            let got = read_all(&source.block_bytes(16).range_bytes(20), 2);
            assert_eq!((&got.values[..], got.fault), (&want[..], None), "{text}");
        }
    }
    let (_folder, path) = file("rows.json", b"[]\n");
    let got = read_all(&FileSource::json_lines::<Row>(&path), 1);
    assert_eq!((got.values.len(), got.fault), (0, None));
}

#[test]
fn arrays_on_lines_are_still_records() {
    let (_folder, path) = file("pairs", b"[1,2]\n[3,4]\n");
    let got = read_all(&FileSource::json_lines::<(u32, u32)>(&path), 1);
    assert_eq!(got.values, [(1, 2), (3, 4)]);
    let got = read_all(&FileSource::json_lines::<serde_json::Value>(&path), 1);
    assert_eq!(got.values.len(), 2);
    let (_folder, path) = file("numbers", b"[1,\n2,3]");
    let got = read_all(&FileSource::json_lines::<u32>(&path), 1);
    assert_eq!(got.values, [1, 2, 3]);
}

#[test]
fn a_bad_record_and_a_missing_end_of_an_array_are_reported() {
    let text = br#"[{"id":1,"name":"a"},{"id":"x","name":"b"},{"id":3,"name":"c"}"#;
    let (_folder, path) = file("rows.json", text);
    let got = read_all(&FileSource::json_lines::<Row>(&path), 1);
    assert_eq!(got.values, [row(1, "a")]);
    assert_eq!(got.position, format!("record 2 of {}", path.display()));
    let source = FileSource::json_lines::<Row>(&path).on_error(OnError::Skip);
    let got = read_all(&source, 1);
    assert_eq!(got.values, [row(1, "a"), row(3, "c")]);
    assert_eq!(got.dead_letters, 2, "the second record and the missing end");
}

#[test]
fn each_record_of_an_array_is_read_once_in_several_attempts() {
    let rows: Vec<_> = (0..100).map(|id| row(id, "name")).collect();
    let text = serde_json::to_string_pretty(&rows).unwrap();
    let (_folder, path) = file("rows.json", text.as_bytes());
    let source = FileSource::json_lines::<Row>(&path).block_bytes(40);
    let cuts = [(1, 30, 5), (2, 20, 9)];
    assert_eq!(read_in_attempts(&source, &cuts, 7, 1).unwrap(), rows);
}
