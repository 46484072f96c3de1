//! Reads the elements of a JSON array as if each was on its own line. Many programs save records in this way.

use super::cutter::BOM;
use crate::files::source::input::Input;
use std::io::{self, Read};

/// The state after a byte of an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Before,
    Between,
    Element,
    Text,
    /// After a backslash in a text.
    Escape,
    After,
}

/// Separates the elements of an array that arrives in pieces.
struct Separator {
    state: State,
    /// The number of open objects and arrays in the element.
    depth: usize,
}

impl Separator {
    fn new() -> Self {
        Separator { state: State::Before, depth: 0 }
    }

    /// Replaces a piece by its elements, of which each ends with a newline. Returns their length.
    fn separate(&mut self, piece: &mut [u8]) -> usize {
        let mut kept = 0;
        for at in 0..piece.len() {
            if let Some(byte) = self.next(piece[at]) {
                piece[kept] = byte;
                kept += 1;
            }
        }
        kept
    }

    fn next(&mut self, byte: u8) -> Option<u8> {
        match self.state {
            State::Before => {
                if byte == b'[' {
                    self.state = State::Between;
                }
                return None;
            }
            State::Between if byte.is_ascii_whitespace() || byte == b',' => return None,
            State::Between if byte == b']' => {
                self.state = State::After;
                return None;
            }
            State::Between | State::Element => return Some(self.next_in_element(byte)),
            State::Text => match byte {
                b'"' => self.state = State::Element,
                b'\\' => self.state = State::Escape,
                _ => {}
            },
            State::Escape => self.state = State::Text,
            // Something else may follow by mistake, which is reported as a bad record.
            State::After => return Some(byte),
        }

        // A line break in a text is invalid JSON, and so is any other control character.
        Some(if byte == b'\n' { 1 } else { byte })
    }

    fn next_in_element(&mut self, byte: u8) -> u8 {
        self.state = State::Element;
        match byte {
            b'"' => self.state = State::Text,
            b'{' | b'[' => self.depth += 1,
            b',' if self.depth == 0 => {
                self.state = State::Between;
                return b'\n';
            }
            b']' if self.depth == 0 => {
                self.state = State::After;
                return b'\n';
            }
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            b'\n' | b'\r' => return b' ',
            _ => {}
        }
        byte
    }

    /// Returns an invalid record if the array ends too early and the last element doesn't show it.
    fn missing_end(&self) -> &'static [u8] {
        match self.state {
            State::After => b"",
            State::Element if self.depth == 0 => b"\n[",
            State::Before | State::Between => b"[",
            _ => b"",
        }
    }
}

/// The elements of a JSON array, one per line.
pub(crate) struct Elements {
    pub(crate) input: Input,
    separator: Separator,
    /// `true` if more elements may follow the present end.
    can_grow: bool,
    /// The bytes after the last element; `None` until the file has ended.
    rest: Option<&'static [u8]>,
}

impl Elements {
    pub(crate) fn new(input: Input, can_grow: bool) -> Self {
        Elements { input, separator: Separator::new(), can_grow, rest: None }
    }
}

impl Read for Elements {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.input.read(into)?;
            if count == 0 && (self.can_grow || into.is_empty()) {
                return Ok(0);
            }
            if count == 0 {
                let rest = self.rest.get_or_insert_with(|| self.separator.missing_end());
                return rest.read(into);
            }

            let kept = self.separator.separate(&mut into[..count]);
            if kept > 0 {
                return Ok(kept);
            }
        }
    }
}

/// Returns `true` if a file is an array of records. A file of JSON lines may also begin with an array, which is a record
/// then. `is_record` returns `true` for the JSON of a record.
pub(crate) fn is_array(
    mut text: impl Read,
    is_record: fn(&[u8]) -> bool,
    max_record_bytes: usize,
) -> bool {
    let mut bytes = Vec::new();
    // Most files begin with something else, which their first bytes show.
    for wanted in [4096, max_record_bytes as u64] {
        let _ = text.by_ref().take(wanted).read_to_end(&mut bytes);
        let begin = bytes.strip_prefix(BOM).unwrap_or(&bytes).trim_ascii_start();
        if begin.first().is_some_and(|first| *first != b'[') {
            return false;
        }
    }

    let array = bytes.strip_prefix(BOM).unwrap_or(&bytes).trim_ascii();
    let line = array.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    if line.is_empty() || is_record(line) {
        return false;
    }

    let mut elements = array.to_vec();
    let length = Separator::new().separate(&mut elements);
    let first = elements[..length].split(|byte| *byte == b'\n').next().unwrap_or_default();
    if is_record(first) {
        return true;
    }

    // The first record may be a bad one. Then only the form of the array decides.
    let mut separator = Separator::new();
    separator.separate(&mut line.to_vec());
    let is_whole_file = line.len() == array.len();
    let is_open = separator.state != State::After;
    // A list may be a record, of which a part is written so far.
    let may_be_record = is_record(b"[]");
    !may_be_record
        && (is_open || is_whole_file)
        && (first.is_empty() || first[0] == b'{' || line == b"[")
}
