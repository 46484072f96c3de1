//! Finds the ends of records in bytes that arrive in pieces. Inside quotes, a newline doesn't end a record.

use super::line_end::LineEnd;
use crate::format::text::Framing;
use memchr::memchr;

/// The mark that some programs write in front of UTF-8 text.
pub(crate) const BOM: &[u8] = b"\xef\xbb\xbf";

/// The rules that separate the records of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) framing: Framing,
    pub(crate) line_end: LineEnd,
    /// The length of the longest good record.
    pub(crate) max_record_bytes: usize,
}

/// Finds the ends of records in a file whose bytes arrive in pieces.
///
/// A quoted field may contain newlines. The field is broken if text follows its closing quote, or if it isn't closed
/// within the longest record or the file.
///
/// A broken field must not swallow the good rows after it. So its record ends with the line on which the field begins.
///
/// The end of a record only depends on the bytes after its beginning. So the records are the same in each attempt and
/// for each size of blocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cutter {
    framing: Framing,
    line_end: LineEnd,
    /// The distance from the record's beginning after which quotes are ignored.
    reach: usize,
    /// The number of bytes of the current record that were searched.
    seen: usize,
    /// The position of the open quote in the record.
    opened: Option<usize>,
}

/// The result of one step of the search for a record's end.
enum Scan {
    /// The record ends before this position.
    End(usize),
    /// The search has advanced, and needs another step.
    Continue,
    NeedsMoreBytes,
}

impl Cutter {
    /// Creates a cutter for the beginning of a record.
    pub(crate) fn new(rules: Rules) -> Self {
        Cutter {
            framing: rules.framing,
            line_end: rules.line_end,
            // The line's end doesn't count as part of the record.
            reach: rules.max_record_bytes.saturating_add(2),
            seen: 0,
            opened: None,
        }
    }

    /// Returns `true` if a record is too long that has no end after `length` bytes.
    pub(crate) fn is_too_long(&self, length: usize) -> bool {
        length > self.reach
    }

    /// Returns the end of the last whole record in `bytes`, after its newline.
    ///
    /// `bytes` must begin with the current record. Bytes that were searched before are not searched again.
    pub(crate) fn last_end(&mut self, bytes: &[u8]) -> Option<usize> {
        if self.framing == Framing::Lines {
            return self.last_line_end(bytes, bytes.len());
        }

        let mut end = None;
        if self.opened.is_none() {
            // Up to the first quote every newline ends a record.
            let quote = memchr(b'"', &bytes[self.seen..]).map(|at| self.seen + at);
            end = self.last_line_end(bytes, quote.unwrap_or(bytes.len()));
            if quote.is_none() {
                return end;
            }
        }

        let mut begin = end.unwrap_or(0);
        while let Some(next) = self.next_end(&bytes[begin..]) {
            begin += next;
            end = Some(begin);
        }
        end
    }

    /// Returns the end of the last line before `until`. The record after it becomes the current one.
    fn last_line_end(&mut self, bytes: &[u8], until: usize) -> Option<usize> {
        let end = self.line_end.find_last(&bytes[self.seen..until]).map(|at| self.seen + at + 1);
        self.seen = until - end.unwrap_or(0);
        end
    }

    /// Returns the end of the first record in `bytes`, which consist of whole records.
    #[inline]
    pub(crate) fn first_end(rules: Rules, bytes: &[u8]) -> usize {
        let line = rules.line_end.find(bytes).map_or(bytes.len(), |at| at + 1);
        if rules.framing == Framing::Lines || memchr(b'"', &bytes[..line]).is_none() {
            return line;
        }

        let mut cutter = Cutter::new(rules);
        if let Some(end) = cutter.next_end(bytes) {
            return end;
        }
        match cutter.opened {
            // A quote that is the file's last byte closes its field.
            Some(opened) if cutter.seen == bytes.len() => {
                cutter.end_of_line(bytes, opened).unwrap_or(bytes.len())
            }
            _ => bytes.len(),
        }
    }

    /// Returns the end of the current record if `bytes` contain it. The next record becomes the current one.
    pub(crate) fn next_end(&mut self, bytes: &[u8]) -> Option<usize> {
        let Framing::Quoted { delimiter } = self.framing else {
            let end = self.line_end.find(&bytes[self.seen..]).map(|at| self.seen + at + 1);
            self.seen = if end.is_some() { 0 } else { bytes.len() };
            return end;
        };

        loop {
            let scan = match self.opened {
                None => self.next_line_or_quote(bytes, delimiter),
                Some(opened) => self.leave_quotes(bytes, opened, delimiter),
            };
            match scan {
                Scan::End(end) => {
                    self.seen = 0;
                    self.opened = None;
                    return Some(end);
                }
                Scan::Continue => {}
                Scan::NeedsMoreBytes => return None,
            }
        }
    }

    /// Outside quotes: moves to the line end that ends the record, or to a quote that opens a field.
    fn next_line_or_quote(&mut self, bytes: &[u8], delimiter: u8) -> Scan {
        let Some(at) = self.line_end.find_or_quote(&bytes[self.seen..]) else {
            self.seen = bytes.len();
            return Scan::NeedsMoreBytes;
        };

        let at = self.seen + at;
        self.seen = at + 1;
        if bytes[at] != b'"' {
            return Scan::End(at + 1);
        }

        // Any other quote is ordinary text, as in `5" pipe`.
        let begins_field = at == 0 || bytes[at - 1] == delimiter || &bytes[..at] == BOM;
        if at < self.reach && begins_field {
            self.opened = Some(at);
        }
        Scan::Continue
    }

    /// Inside quotes: moves past the closing quote, or returns the record's end if the field is broken.
    fn leave_quotes(&mut self, bytes: &[u8], opened: usize, delimiter: u8) -> Scan {
        let until = bytes.len().min(self.reach);
        let rest = bytes.get(self.seen..until).unwrap_or_default();
        if let Some(quote) = memchr(b'"', rest).map(|at| self.seen + at) {
            // Only the next byte tells if this quote closes the field. Until it arrives, `seen` stays here.
            self.seen = quote;
            let Some(&next) = bytes.get(quote + 1) else {
                return Scan::NeedsMoreBytes;
            };
            if next == b'"' {
                self.seen = quote + 2;
                return Scan::Continue;
            }
            self.seen = quote + 1;
            if next == delimiter || matches!(next, b'\n' | b'\r') {
                self.opened = None;
                return Scan::Continue;
            }
        } else {
            self.seen = self.seen.max(until);
            if bytes.len() < self.reach {
                return Scan::NeedsMoreBytes;
            }
        }

        // The field is broken, so the record ends with the line on which the field starts.
        self.opened = None;
        self.end_of_line(&bytes[..self.seen], opened).map_or(Scan::Continue, Scan::End)
    }

    /// Returns the end of the line that contains byte `at`.
    fn end_of_line(&self, bytes: &[u8], at: usize) -> Option<usize> {
        self.line_end.find(&bytes[at..]).map(|end| at + end + 1)
    }
}

/// Returns a record without its line ending.
pub(crate) fn trimmed(record: &[u8]) -> &[u8] {
    let record = record.strip_suffix(b"\n").unwrap_or(record);
    record.strip_suffix(b"\r").unwrap_or(record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CSV: Rules = Rules {
        framing: Framing::Quoted { delimiter: b',' },
        line_end: LineEnd::Newline,
        max_record_bytes: 30,
    };

    /// Returns the ends of all records of a file.
    fn ends(text: &str, rules: Rules) -> Vec<usize> {
        let (mut ends, mut at) = (Vec::new(), 0);
        while at < text.len() {
            at += Cutter::first_end(rules, &text.as_bytes()[at..]);
            ends.push(at);
        }
        ends
    }

    fn records_of(text: &str, rules: Rules) -> Vec<&str> {
        let mut begin = 0;
        let record = |end| &text[std::mem::replace(&mut begin, end)..end];
        ends(text, rules).into_iter().map(record).collect()
    }

    fn records(text: &str) -> Vec<&str> {
        records_of(text, CSV)
    }

    #[test]
    fn only_a_quote_at_the_beginning_of_a_field_hides_newlines() {
        assert_eq!(records("a,\"b\nc\"\nd\n"), ["a,\"b\nc\"\n", "d\n"]);
        assert_eq!(records("a,\"b\r\nc\"\r\nd"), ["a,\"b\r\nc\"\r\n", "d"]);
        assert_eq!(records("5\" pipe,3\nd\n"), ["5\" pipe,3\n", "d\n"]);
        assert_eq!(records("\"a\"\"\n\"\nb\n"), ["\"a\"\"\n\"\n", "b\n"]);
        assert_eq!(records("a\n\"b\nc\""), ["a\n", "\"b\nc\""]);
        assert_eq!(records("\u{feff}\"a\nb\"\nc"), ["\u{feff}\"a\nb\"\n", "c"]);
        let framing = Framing::Lines;
        let lines = Cutter::first_end(Rules { framing, ..CSV }, b"\"a\nb\"\n");
        assert_eq!(lines, 3);
    }

    #[test]
    fn carriage_returns_end_the_records_of_files_that_have_no_others() {
        let line_end = LineEnd::CarriageReturn;
        let records = |text| records_of(text, Rules { line_end, ..CSV });
        assert_eq!(records("a,b\rc\r"), ["a,b\r", "c\r"]);
        assert_eq!(records("\"a\r\",b\r\"c\r\nd\""), ["\"a\r\",b\r", "\"c\r\nd\""]);
        assert_eq!(records("1,\"a\r2,b\r"), ["1,\"a\r", "2,b\r"]);
    }

    #[test]
    fn the_record_of_a_broken_field_ends_with_its_line() {
        let until_the_end = records("1,\"a\n2,b\n3,c\n");
        assert_eq!(until_the_end, ["1,\"a\n", "2,b\n", "3,c\n"]);
        let two_that_pair = records("1,\"a\n2,b\n3,\"c\n4,d\n");
        assert_eq!(two_that_pair, ["1,\"a\n", "2,b\n", "3,\"c\n", "4,d\n"]);
        let behind_a_good_one = records("\"x\ny\",\"a\n2,b\n");
        assert_eq!(behind_a_good_one, ["\"x\ny\",\"a\n", "2,b\n"]);
        let text_behind_quotes = records("1,\"a\" b,\"c\nd\"\n2,b\n");
        assert_eq!(text_behind_quotes, ["1,\"a\" b,\"c\nd\"\n", "2,b\n"]);
        let too_long = records("1,\"a\n2,b\n3,cccccccccccccccccccccccc\",\n");
        assert_eq!(too_long.len(), 3);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]
        #[test]
        fn records_are_the_same_however_the_bytes_arrive(
            text in "[a,,\"\"\"\n\n\r]{0,80}",
            piece in 1usize..20,
            max_record_bytes in 1usize..40,
            returns: bool,
        ) {
            let line_end = if returns { LineEnd::CarriageReturn } else { LineEnd::Newline };
            let rules = Rules { line_end, max_record_bytes, ..CSV };
            let whole = ends(&text, rules);
            let (mut cutter, mut begin) = (Cutter::new(rules), 0);
            for filled in (0..text.len()).step_by(piece).skip(1).chain([text.len()]) {
                let Some(end) = cutter.last_end(&text.as_bytes()[begin..filled]) else {
                    continue;
                };
                // The records of the block that ends here must be those of the whole file.
                let block = ends(&text[begin..begin + end], rules);
                let in_file: Vec<_> = block.iter().map(|end| begin + end).collect();
                begin += end;
                let want = whole.iter().filter(|e| **e <= begin && **e > begin - end);
                prop_assert_eq!(in_file, want.copied().collect::<Vec<_>>());
            }
        }
    }
}
