//! Lists and retries the letters of a folder for the dashboard of their job.

use super::marks::{Marks, State};
use super::stored::{StoredLetter, StoredLetters};
use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::job::{LetterChoice, LetterStore};
use tidegate_engine::observe::{RejectedRecord, Rejections, pattern_of, text_of, text_of_bytes};
use tidegate_engine::sync::Mutex;

/// The size at which the letters of a retry continue in another file of marks.
const MAX_MARKED_BYTES: usize = 4 << 20;

/// The letters of a folder that no operator has taken again, or is about to.
pub(super) struct WaitingLetters {
    folder: PathBuf,
    /// Two retries at the same time would both mark a letter, and its operator would get it twice.
    retrying: Mutex<()>,
}

impl WaitingLetters {
    pub(super) fn new(folder: PathBuf) -> Self {
        WaitingLetters { folder, retrying: Mutex::default() }
    }

    /// Visits the letters, each with its line.
    fn each(
        &self,
        mut visit: impl FnMut(StoredLetter, &[u8]) -> io::Result<ControlFlow<()>>,
    ) -> io::Result<()> {
        if !self.folder.exists() {
            return Ok(());
        }
        let states = Marks::of(&self.folder).states()?;

        let mut letters = StoredLetters::open(&self.folder)?;
        while let Some((letter, line)) = letters.next().transpose()? {
            let waits = matches!(states.get(&letter.id), None | Some(State::Refused(_)));
            if waits && visit(letter, line)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn mark(&self, choice: &LetterChoice) -> io::Result<u64> {
        let marks = Marks::of(&self.folder);
        let mut lines = Vec::new();
        let mut count = 0;

        self.each(|letter, line| {
            if is_chosen(&letter, choice) {
                count += 1;
                lines.extend_from_slice(line.trim_ascii_end());
                lines.push(b'\n');
            }
            if lines.len() >= MAX_MARKED_BYTES {
                marks.add(&std::mem::take(&mut lines))?;
            }
            Ok(ControlFlow::Continue(()))
        })?;

        if !lines.is_empty() {
            marks.add(&lines)?;
        }
        Ok(count)
    }

    fn failed(&self, action: &str, error: &io::Error) -> Error {
        Error::external(format_args!(
            "could not {action} the dead letters in {}: {error}",
            self.folder()
        ))
    }
}

fn is_chosen(letter: &StoredLetter, choice: &LetterChoice) -> bool {
    choice.id.as_ref().is_none_or(|id| *id == letter.id)
        && choice.operator.as_ref().is_none_or(|name| *name == letter.operator)
        && choice.pattern.as_ref().is_none_or(|pattern| *pattern == pattern_of(&letter.reason))
}

impl LetterStore for WaitingLetters {
    fn folder(&self) -> String {
        self.folder.display().to_string()
    }

    fn waiting(&self, limit: u64) -> Result<BTreeMap<String, Rejections>> {
        let mut found = BTreeMap::<String, Rejections>::new();
        let mut count = 0;

        let read = self.each(|letter, _| {
            let at = letter.failed_at.map_or(0, |at| at.0);
            let reason =
                found.entry(letter.operator).or_default().add(pattern_of(&letter.reason), 1, at);
            if reason.wants_example(at) {
                reason.add_example(RejectedRecord {
                    id: Some(letter.id),
                    at,
                    reason: text_of_bytes(letter.reason.as_bytes()),
                    origin: letter.origin,
                    record: Some(text_of(&letter.record)),
                });
            }

            count += 1;
            Ok(if count < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        });
        read.map(|()| found).map_err(|error| self.failed("read", &error))
    }

    fn retry(&self, choice: &LetterChoice) -> Result<u64> {
        let _alone = self.retrying.lock();
        self.mark(choice).map_err(|error| self.failed("retry", &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_is_retried_once() {
        let folder = tempfile::tempdir().unwrap();
        let line =
            |(id, reason)| format!(r#"{{"id":"{id}","operator":"prices","reason":"{reason}"}}"#);
        let lines = [("a", "no item 1"), ("b", "no item 2"), ("c", "timeout"), ("d", "timeout")];
        std::fs::write(folder.path().join("part-0-0"), lines.map(line).join("\n")).unwrap();

        let letters = WaitingLetters::new(folder.path().to_owned());
        let waiting = |limit| letters.waiting(limit).unwrap()["prices"].count;
        assert_eq!((waiting(3), waiting(9)), (3, 4));

        let by_reason =
            LetterChoice { pattern: Some("no item …".into()), ..LetterChoice::default() };
        let by_id = LetterChoice { id: Some("c".into()), ..LetterChoice::default() };
        let retried =
            [&by_reason, &by_reason, &by_id, &by_id].map(|choice| letters.retry(choice).unwrap());
        assert_eq!((retried, waiting(9)), ([2, 0, 1, 0], 1));
    }
}
