//! Records as short texts, for people who look into a running job.

use serde::Serialize;
use std::fmt::Write;

/// The bytes of a record's text that are kept.
const LONGEST_TEXT: usize = 1000;

/// Returns the start of a message as text. Bytes that are no text appear as `\xff`.
pub fn text_of_bytes(bytes: &[u8]) -> String {
    let mut text = String::new();
    // A character at the cut stays whole.
    let start = &bytes[..bytes.len().min(LONGEST_TEXT + size_of::<char>())];
    for chunk in start.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() && !character.is_ascii_whitespace() {
                let _ = write!(text, "\\x{:02x}", u32::from(character));
            } else {
                text.push(character);
            }
        }
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
    }

    if text.len() > LONGEST_TEXT {
        text.truncate(text.floor_char_boundary(LONGEST_TEXT));
        text.push_str("...");
    }
    text
}

/// Returns a value as JSON, cut off if it is long.
pub fn text_of<T: Serialize>(value: &T) -> String {
    let mut text = Bounded(Vec::new());
    let written = serde_json::to_writer(&mut text, value);
    let is_cut = text.0.len() >= LONGEST_TEXT;
    let shown = String::from_utf8_lossy(&text.0).into_owned();

    match written {
        Ok(()) => shown,
        // The cut may go through a character, which then appears as a replacement character.
        Err(_) if is_cut => shown.trim_end_matches('\u{fffd}').to_owned() + "...",
        Err(error) => format!("can't be shown as JSON: {error}"),
    }
}

/// Takes a limited number of bytes and refuses all others, so that a huge record costs no more than a small one.
struct Bounded(Vec<u8>);

impl std::io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        // Once this is 0, `write_all` fails, which stops the serializer.
        let taken = bytes.len().min(LONGEST_TEXT - self.0.len());
        self.0.extend(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn long_records_are_cut_and_impossible_ones_explained() {
        let long = "é".repeat(LONGEST_TEXT);
        for shown in [text_of(&long), text_of_bytes(long.as_bytes())] {
            assert!(shown.ends_with("é..."), "{shown}");
            assert!(shown.len() < LONGEST_TEXT + 4);
        }

        let keys = BTreeMap::from([((1, 2), 3)]);
        assert!(text_of(&keys).contains("can't be shown"), "{}", text_of(&keys));
    }

    #[test]
    fn bytes_that_are_no_text_are_escaped() {
        assert_eq!(text_of_bytes(b"\0a\tb\xff\x1b"), "\\x00a\tb\\xff\\x1b");
    }
}
