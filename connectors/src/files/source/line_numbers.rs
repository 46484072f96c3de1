//! Line numbers in ranges of a file. Only messages need them, so lines are counted on request.

use super::fetch::FileMark;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::Arc;
use tidegate_engine::sync::Mutex;

/// The most bytes that are searched for one message. A turn of the subtask waits for them.
const MAX_COUNTED_BYTES: u64 = 1 << 30;

/// Finds the lines of positions in files. Remembers the latest one, as the next one usually follows it.
#[derive(Debug, Default)]
pub(super) struct LineNumbers(Mutex<Counted>);

/// The number of lines before an offset.
#[derive(Debug, Default)]
struct Counted {
    path: Option<Arc<Path>>,
    offset: u64,
    lines: u64,
}

impl LineNumbers {
    /// Describes a position: its line, or its offset if the line is too far away to be counted.
    pub(super) fn describe(&self, mark: &FileMark, line: u64, offset: u64) -> String {
        let line = if mark.ranged { self.line_at(mark, offset) } else { Some(line) };
        describe(mark, line, offset)
    }

    fn line_at(&self, mark: &FileMark, offset: u64) -> Option<u64> {
        let mut counted = self.0.lock();
        if counted.path.as_ref() != Some(&mark.path) || counted.offset > offset {
            *counted = Counted { path: Some(mark.path.clone()), ..Counted::default() };
        }
        if offset - counted.offset > MAX_COUNTED_BYTES {
            return None;
        }

        counted.lines += count_lines(mark, counted.offset, offset).ok()?;
        counted.offset = offset;
        Some(counted.lines + 1)
    }
}

/// Describes a position without reading the file. In a range, that gives the offset instead of the line.
#[cold]
pub(super) fn describe_quickly(mark: &FileMark, line: u64, offset: u64) -> String {
    describe(mark, (!mark.ranged).then_some(line), offset)
}

fn describe(mark: &FileMark, line: Option<u64>, offset: u64) -> String {
    match line {
        Some(line) if mark.form.is_array => format!("record {line} of {}", mark.name),
        Some(line) => format!("{}:{line}", mark.name),
        None => format!("{}@{offset}", mark.name),
    }
}

/// Returns the number of lines that end between two offsets.
fn count_lines(mark: &FileMark, begin: u64, end: u64) -> io::Result<u64> {
    let mut file = File::open(&mark.path)?;
    file.seek(SeekFrom::Start(begin))?;
    let mut file = file.take(end - begin);

    let mut piece = vec![0; 256 << 10];
    let mut lines = 0;
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(lines),
            count => lines += mark.line_end.count(&piece[..count]),
        }
    }
}
