//! Columns and keys whose names differ from those of their fields.

use super::file;
use crate::files::FileSource;
use crate::kit::testing::read_all;
use serde::Deserialize;

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Person {
    #[serde(rename = "Id")]
    id: u32,
    name: Option<String>,
    #[serde(default)]
    age: u8,
}

fn person(id: u32, name: Option<&str>, age: u8) -> Person {
    let name = name.map(str::to_owned);
    Person { id, name, age }
}

#[test]
fn columns_may_differ_in_case_and_spaces() {
    for (header, want) in [
        ("Id,Name,AGE", person(1, Some("Ann"), 41)),
        ("ID, name , Age", person(1, Some("Ann"), 41)),
        ("Id,name,Name", person(1, Some("Ann"), 0)),
        ("Id,Name,NAME", person(1, None, 0)),
        ("Id,full name,age", person(1, None, 41)),
    ] {
        let (_folder, path) =
            file("people.csv", format!("{header}\n1,Ann,41\n1,Ann,41\n").as_bytes());
        let got = read_all(&FileSource::csv::<Person>(&path), 1);
        assert_eq!((got.values, got.fault), (vec![want.clone(), want], None), "{header}");
    }
    let (_folder, path) = file("people.csv", b"id ,ID\n1,2\n");
    let error = read_all(&FileSource::csv::<Person>(&path), 1).fault;
    let error = error.expect("either could be the one").to_string();
    assert!(error.contains("column 'Id' not found: its header names id , ID"), "{error}");
}

#[test]
fn a_value_that_does_not_fit_names_its_column_as_in_the_file() {
    let (_folder, path) = file("people.csv", b"Id,Name,AGE\n1,Ann,old\n");
    let error = read_all(&FileSource::csv::<Person>(&path), 1).fault;
    let error = error.expect("it is not a number").to_string();
    assert!(error.contains("column 'AGE': 'old': "), "{error}");
}

#[test]
fn keys_of_json_lines_may_differ_in_case() {
    let text = "{\"Id\":1,\"Name\":\"Ann\"}\n{\"id\":2,\"name\":\"Bob\",\"Age\":7}\n";
    let (_folder, path) = file("people.jsonl", text.as_bytes());
    let got = read_all(&FileSource::json_lines::<Person>(&path), 1);
    assert_eq!(got.values, [person(1, Some("Ann"), 0), person(2, Some("Bob"), 7)]);
}
