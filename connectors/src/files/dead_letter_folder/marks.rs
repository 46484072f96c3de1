//! Marked letters: numbered files with copies of their lines. The command writes them, and operators read them in
//! order.

use super::MARKS;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use tidegate_engine::durable::{self, Access};

/// The state of a letter that was marked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// No operator has taken it yet.
    Marked,
    /// An operator has taken it again.
    Taken,
    /// Its record could not be read back, for this reason.
    Refused(String),
}

/// A letter that could not be read back.
#[derive(Serialize, Deserialize)]
pub(super) struct Refused {
    pub(super) id: String,
    pub(super) reason: String,
}

/// The id in a line.
#[derive(Deserialize)]
struct Id {
    id: String,
}

/// Returns the id of a letter; empty if the line is damaged.
pub(super) fn id_of(line: &[u8]) -> String {
    serde_json::from_slice(line).map_or_else(|_| String::new(), |Id { id }| id)
}

/// The marks in a folder of letters.
#[derive(Clone, Debug)]
pub struct Marks {
    folder: PathBuf,
}

impl Marks {
    /// Returns the marks in a folder of letters. The folder may be missing.
    ///
    /// ```
    /// use std::path::Path;
    /// use tidegate::connectors::dead_letter_folder::Marks;
    ///
    /// let marks = Marks::of(Path::new("letters"));
    /// ```
    pub fn of(letters: &Path) -> Self {
        Marks { folder: letters.join(MARKS) }
    }

    fn path(&self, number: u64, kind: &str) -> PathBuf {
        self.folder.join(format!("{number:06}.{kind}"))
    }

    /// Returns the numbers of all files of a kind, in order.
    fn numbers(&self, kind: &str) -> io::Result<Vec<u64>> {
        let entries = match fs::read_dir(&self.folder) {
            // The letters of a source are in a file, and can't be marked.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                return Ok(Vec::new());
            }
            other => other?,
        };

        let mut numbers = Vec::new();
        for entry in entries {
            let name = entry?.file_name();
            let name = name.to_string_lossy();
            let number = name.strip_suffix(kind).and_then(|n| n.strip_suffix('.'));
            numbers.extend(number.and_then(|n| n.parse::<u64>().ok()));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Marks letters for a retry, given as their lines. If this fails, none of them is marked.
    ///
    /// ```
    /// use tidegate::connectors::dead_letter_folder::{Marks, State};
    ///
    /// let letters = tidegate::testing::TempDir::new()?;
    /// let marks = Marks::of(letters.path());
    /// marks.add(b"{\"id\":\"7f3a\",\"record\":4}\n")?;
    /// assert_eq!(marks.states()?["7f3a"], State::Marked);
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn add(&self, lines: &[u8]) -> io::Result<()> {
        durable::write_file(&self.folder, lines, Access::Shared, |hidden| self.publish(hidden))
    }

    fn publish(&self, hidden: &Path) -> io::Result<()> {
        loop {
            // Operators read the files in order, so a number must never appear after a larger one. A link, unlike a
            // rename, fails if another command was faster.
            let number = self.next()?;
            match fs::hard_link(hidden, self.path(number, "jsonl")) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                other => return other,
            }
        }
    }

    /// Returns the number of the next file of marks.
    fn next(&self) -> io::Result<u64> {
        let last = self.numbers("jsonl")?.last().copied();
        Ok(last.max(self.first_untaken()?.checked_sub(1)).unwrap_or(0) + 1)
    }

    /// Returns the number after the last file that was taken.
    pub(super) fn first_untaken(&self) -> io::Result<u64> {
        Ok(self.numbers("taken")?.last().map_or(1, |last| last + 1))
    }

    /// Opens a file of marks, whether it was taken or not; `None` if there is none with this number.
    pub(super) fn open(&self, number: u64) -> io::Result<Option<BufReader<File>>> {
        for kind in ["jsonl", "taken"] {
            match File::open(self.path(number, kind)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => return other.map(|file| Some(BufReader::new(file))),
            }
        }
        Ok(None)
    }

    /// Notes that all files before a number were taken.
    pub(super) fn take_until(&self, number: u64) -> io::Result<()> {
        for taken in self.numbers("jsonl")? {
            if taken < number {
                fs::rename(self.path(taken, "jsonl"), self.path(taken, "taken"))?;
            }
        }
        Ok(())
    }

    /// Notes which letters of a file could not be read back.
    pub(super) fn refuse(&self, number: u64, refused: &[Refused]) -> io::Result<()> {
        let mut lines = Vec::new();
        for letter in refused {
            serde_json::to_writer(&mut lines, letter)?;
            lines.push(b'\n');
        }
        // An attempt that begins again writes the same.
        fs::write(self.path(number, "refused"), lines)
    }

    /// Returns the states of all letters that were marked, by their ids. The last mark counts.
    ///
    /// ```
    /// use tidegate::connectors::dead_letter_folder::Marks;
    ///
    /// let letters = tidegate::testing::TempDir::new()?;
    /// let states = Marks::of(letters.path()).states()?;
    /// assert!(states.is_empty(), "no letter was marked");
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn states(&self) -> io::Result<HashMap<String, State>> {
        let mut states = HashMap::new();
        let taken = self.numbers("taken")?.into_iter().map(|n| (n, "taken"));
        let marked = self.numbers("jsonl")?.into_iter().map(|n| (n, "jsonl"));
        for (number, kind) in taken.chain(marked) {
            for line in BufReader::new(File::open(self.path(number, kind))?).split(b'\n') {
                let state = if kind == "taken" { State::Taken } else { State::Marked };
                states.insert(id_of(&line?), state);
            }

            if !self.path(number, "refused").exists() {
                continue;
            }
            for line in BufReader::new(File::open(self.path(number, "refused"))?).lines() {
                let Refused { id, reason } = serde_json::from_str(&line?)?;
                states.insert(id, State::Refused(reason));
            }
        }
        Ok(states)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_numbered_in_order_and_keep_their_numbers_when_they_are_taken() {
        let folder = tempfile::tempdir().expect("a folder");
        let marks = Marks::of(folder.path());
        assert_eq!(marks.first_untaken().expect("nothing is there"), 1);
        marks.add(b"{\"id\":\"a\"}\n").expect("it is marked");
        marks.add(b"{\"id\":\"b\"}\n").expect("it is marked");
        marks.take_until(2).expect("one is taken");
        marks.take_until(3).expect("the other is taken");
        marks.add(b"{\"id\":\"a\"}\n").expect("it is marked again");
        assert_eq!(marks.first_untaken().expect("two were taken"), 3);
        let states = marks.states().expect("they are there");
        assert_eq!((&states["a"], &states["b"]), (&State::Marked, &State::Taken));
        let left = fs::read_dir(&marks.folder).expect("it is there").count();
        assert_eq!(left, 3, "no hidden file stays behind");
    }
}
