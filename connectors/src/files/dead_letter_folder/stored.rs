//! Letters as lines of JSON: how the job writes them, and how the command and the operators read them.

use super::EARLIER;
use crate::format::text::Encode;
use crate::mapping::json_out;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use tidegate_engine::channel::Record;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::hash::random;
use tidegate_engine::operators::DeadLetter;
use tidegate_engine::time::Timestamp;

/// A dead letter in a folder, with its record as JSON.
#[non_exhaustive]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredLetter {
    /// The id by which the command calls the letter. Letters that sources of earlier versions wrote have none.
    #[serde(default)]
    pub id: String,
    /// The operator or source that gave the record up.
    #[serde(alias = "source")]
    pub operator: String,
    /// The reason.
    pub reason: String,
    /// The number of attempts.
    #[serde(default = "one")]
    pub attempts: u32,
    /// The origin of the record, if known.
    #[serde(default, alias = "position")]
    pub origin: Option<String>,
    /// The record's event time, if it has one.
    #[serde(default)]
    pub timestamp: Option<Timestamp>,
    /// The processing time of the last attempt.
    #[serde(default)]
    pub failed_at: Option<Timestamp>,
    /// The record, or the text that a source could not read.
    #[serde(default, alias = "raw")]
    pub record: Value,
    /// The unchanged bytes in Base64, if a source could not read them and they aren't UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raw_base64: Option<String>,
    /// `true` for a Kafka record with a null value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_null: bool,
    /// The key of a Kafka record as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The unchanged key in Base64, if it isn't UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The headers of a Kafka record, each with its `name`, its `value` and, if that isn't UTF-8, its `value_base64`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<Value>,
}

fn one() -> u32 {
    1
}

/// The part of a line that an operator needs to take the record again.
#[derive(Deserialize)]
struct RecordLine<T> {
    record: Option<T>,
    encoded: Option<Vec<u8>>,
    timestamp: Option<Timestamp>,
    origin: Option<String>,
}

/// A record that is processed again, with its event time and its origin.
pub(super) type Again<T> = (Timestamp, T, Option<String>);

/// Reads the record of a line back.
pub(super) fn take_again<T: DeserializeOwned>(line: &[u8]) -> Result<Again<T>, String> {
    let line: RecordLine<T> = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    let record = match (line.encoded, line.record) {
        (Some(encoded), _) => codec::decode(&encoded).map_err(|error| error.to_string())?,
        (None, Some(record)) => record,
        (None, None) => return Err("the record is missing".to_owned()),
    };
    let at = line.timestamp.unwrap_or(Timestamp::MIN);
    Ok((at, record, line.origin))
}

/// Encodes dead letters as lines of JSON.
#[derive(Clone, Copy, Debug)]
pub struct LetterOut;

#[derive(Serialize)]
struct Line<'a, T> {
    id: String,
    operator: &'a str,
    reason: &'a str,
    attempts: u32,
    origin: Option<&'a str>,
    timestamp: Option<Timestamp>,
    failed_at: Timestamp,
    record: Option<&'a T>,
    /// The record in the encoding of checkpoints, if JSON can't hold it exactly.
    #[serde(skip_serializing_if = "Option::is_none")]
    encoded: Option<Vec<u8>>,
}

impl<T: Record> Encode<DeadLetter<T>> for LetterOut {
    fn encode(&mut self, letter: &DeadLetter<T>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut line = Line {
            id: format!("{:012x}", random() >> 16),
            operator: &letter.operator,
            reason: &letter.reason,
            attempts: letter.attempts,
            origin: letter.origin.as_deref(),
            timestamp: Some(letter.timestamp).filter(|at| *at != Timestamp::MIN),
            failed_at: letter.failed_at,
            record: Some(&letter.record),
            encoded: None,
        };

        let begin = out.len();
        let exact = codec::encode(&letter.record).map_err(|error| error.to_string())?;
        // JSON has no NaN and only texts as keys, and may round the last digit of a number.
        let is_exact = json_out::write(&line, out).is_ok()
            && take_again::<T>(&out[begin..]).is_ok_and(|(_, record, _)| {
                codec::encode(&record).is_ok_and(|again| again == exact)
            });
        if !is_exact {
            out.truncate(begin);
            line.encoded = Some(exact);
            // People still see the record, if JSON can hold it at all.
            if serde_json::to_writer(&mut *out, &line).is_err() {
                out.truncate(begin);
                line.record = None;
                serde_json::to_writer(&mut *out, &line).map_err(|error| error.to_string())?;
            }
        }

        out.push(b'\n');
        Ok(())
    }
}

/// Reads the letters of a folder, or of a file to which sources append. Letters of earlier runs come first.
pub struct StoredLetters {
    files: std::vec::IntoIter<PathBuf>,
    open: Option<(PathBuf, BufReader<File>)>,
    line: Vec<u8>,
}

impl StoredLetters {
    /// Finds the files. Fails if there is nothing at `path`.
    ///
    /// ```no_run
    /// use std::path::Path;
    /// use tidegate::connectors::dead_letter_folder::StoredLetters;
    ///
    /// let letters = StoredLetters::open(Path::new("letters"))?;
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut files = Vec::new();
        if fs::metadata(path)?.is_dir() {
            let earlier = match fs::read_dir(path.join(EARLIER)) {
                Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect(),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
                Err(error) => Err(error),
            };
            let mut runs: Vec<PathBuf> = earlier?;
            runs.sort_by_key(|run| run.file_name()?.to_str()?.parse::<u64>().ok());

            for run in runs.iter().map(PathBuf::as_path).chain([path]) {
                let mut of_run = Vec::new();
                for entry in fs::read_dir(run)? {
                    let entry = entry?;
                    if entry.file_name().to_string_lossy().starts_with("part-") {
                        of_run.push(entry.path());
                    }
                }
                of_run.sort();
                files.extend(of_run);
            }
        } else {
            files.push(path.to_owned());
        }

        Ok(StoredLetters { files: files.into_iter(), open: None, line: Vec::new() })
    }

    /// Returns the next letter and its line. A damaged line is an error that names the file; the next call continues
    /// after it.
    ///
    /// ```
    /// use tidegate::connectors::dead_letter_folder::StoredLetters;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("letters.jsonl");
    /// std::fs::write(&path, r#"{"id":"7f3a","operator":"prices","reason":"no answer","record":4}"#)?;
    /// let mut letters = StoredLetters::open(&path)?;
    /// while let Some(letter) = letters.next() {
    ///     let (letter, _line) = letter?;
    ///     assert_eq!(letter.reason, "no answer");
    /// }
    /// # Ok::<(), std::io::Error>(())
    /// ```
    #[expect(
        clippy::should_implement_trait,
        reason = "the line is borrowed, which an iterator can't do"
    )]
    pub fn next(&mut self) -> Option<io::Result<(StoredLetter, &[u8])>> {
        loop {
            let (path, reader) = match &mut self.open {
                Some(open) => open,
                None => {
                    let path = self.files.next()?;
                    match File::open(&path) {
                        Ok(file) => self.open.insert((path, BufReader::new(file))),
                        // The job moves letters when it starts anew.
                        Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                        Err(error) => return Some(Err(error)),
                    }
                }
            };

            self.line.clear();
            match reader.read_until(b'\n', &mut self.line) {
                Ok(0) => self.open = None,
                Ok(_) if self.line.trim_ascii().is_empty() => {}
                Ok(_) => {
                    let letter = serde_json::from_slice(&self.line).map_err(|error| {
                        let path = path.display();
                        io::Error::other(format!(
                            "{path} has a line that is not a dead letter: {error}"
                        ))
                    });
                    return Some(letter.map(|letter| (letter, self.line.as_slice())));
                }
                Err(error) => {
                    self.open = None;
                    return Some(Err(error));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn letter<T>(record: T) -> DeadLetter<T> {
        DeadLetter {
            record,
            reason: "no answer".to_owned(),
            attempts: 3,
            operator: "prices".to_owned(),
            origin: Some("orders.csv:7".to_owned()),
            timestamp: Timestamp(1000),
            failed_at: Timestamp(2000),
        }
    }

    fn again<T: Record + Clone>(record: T) -> (String, Vec<u8>) {
        let mut line = Vec::new();
        LetterOut.encode(&letter(record), &mut line).expect("every record can be a letter");
        let (at, record, origin) = take_again::<T>(&line).expect("it comes back");
        assert_eq!((at, origin.as_deref()), (Timestamp(1000), Some("orders.csv:7")));
        let text = String::from_utf8(line).expect("JSON is text");
        (text, codec::encode(&record).expect("it was encoded before"))
    }

    #[test]
    fn letters_of_sources_are_read_from_all_versions() {
        let earlier =
            r#"{"source":"rows","position":"a.csv:3","reason":"no","raw":"x\u0001","length":2}"#;
        let binary = r#"{"id":"0a","source":"rows","position":"t[0]@3","reason":"no","raw":"\ufffd",
            "raw_base64":"/w==","length":1,"key":"k","headers":[{"name":"n","value":null}]}"#;
        let file = tempfile::NamedTempFile::new().expect("a file");
        let lines = format!("{earlier}\n{}\n", binary.replace('\n', ""));
        fs::write(file.path(), lines).expect("it is there");
        let mut letters = StoredLetters::open(file.path()).expect("it is there");
        let mut next = || letters.next().expect("a letter").expect("it is JSON").0;
        let letter = next();
        assert_eq!((letter.record, letter.raw_base64), (Value::from("x\u{1}"), None));
        let letter = next();
        assert_eq!((letter.id.as_str(), letter.operator.as_str()), ("0a", "rows"));
        assert_eq!(letter.raw_base64.as_deref(), Some("/w=="));
        assert_eq!((letter.key.as_deref(), letter.headers.len()), (Some("k"), 1));
    }

    #[test]
    fn records_come_back_exactly_even_those_that_json_cannot_hold() {
        let (text, _) = again(("tide".to_owned(), 7));
        assert!(text.contains(r#""record":["tide",7]"#) && !text.contains("encoded"), "{text}");
        for number in [f64::NAN, f64::INFINITY, 0.1 + 0.2] {
            assert_eq!(again(number).1, codec::encode(&number).expect("a number"));
        }
        let by_pair = BTreeMap::from([((1, 2), 3)]);
        assert_eq!(again(by_pair.clone()).1, codec::encode(&by_pair).expect("a map"));
        let (bytes, _) = again(vec![0u8, 255, 128]);
        assert!(bytes.contains(r#""record":[0,255,128]"#), "{bytes}");
        let nothing: Option<Option<u8>> = Some(None);
        assert_eq!(again(nothing).1, codec::encode(&nothing).expect("an option"));
    }
}
