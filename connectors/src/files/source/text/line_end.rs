//! Recognizes files whose lines end with a carriage return alone. Excel for Mac saves such files.
//!
//! In a file with newlines, a carriage return inside a line is data: programs write progress in this way. So lines end
//! with a carriage return only if the file has no newline outside quotes.

use super::cutter::{Cutter, Rules};
use memchr::{memchr, memchr_iter, memchr2, memchr2_iter, memchr3, memrchr, memrchr2};
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// The bytes that are searched for a newline, if the longest record isn't longer.
const MIN_SEARCHED: usize = 1 << 20;
/// The time after which a pipe or a device without a newline counts as one with carriage returns. Instruments send such
/// lines for ever, so neither an end nor a pause can be waited for.
pub(crate) const STREAM_TIMEOUT: Duration = Duration::from_secs(5);

/// The bytes that end a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LineEnd {
    /// A newline. A carriage return before it belongs to the end, any other one to the line.
    #[default]
    Newline,
    /// A carriage return. A newline ends a line too, as another program may append to the file.
    CarriageReturn,
}

impl LineEnd {
    /// Returns the position of the first byte that ends a line.
    #[inline]
    pub(crate) fn find(self, bytes: &[u8]) -> Option<usize> {
        match self {
            LineEnd::Newline => memchr(b'\n', bytes),
            LineEnd::CarriageReturn => memchr2(b'\n', b'\r', bytes),
        }
    }

    /// Returns the position of the first quote or byte that ends a line.
    #[inline]
    pub(crate) fn find_or_quote(self, bytes: &[u8]) -> Option<usize> {
        match self {
            LineEnd::Newline => memchr2(b'"', b'\n', bytes),
            LineEnd::CarriageReturn => memchr3(b'"', b'\n', b'\r', bytes),
        }
    }

    /// Returns the position of the last byte that ends a line.
    pub(crate) fn find_last(self, bytes: &[u8]) -> Option<usize> {
        match self {
            LineEnd::Newline => memrchr(b'\n', bytes),
            LineEnd::CarriageReturn => memrchr2(b'\n', b'\r', bytes),
        }
    }

    /// Returns the number of ends of lines.
    pub(crate) fn count(self, bytes: &[u8]) -> u64 {
        let count = match self {
            LineEnd::Newline => memchr_iter(b'\n', bytes).count(),
            LineEnd::CarriageReturn => memchr2_iter(b'\n', b'\r', bytes).count(),
        };
        count as u64
    }

    /// Returns `true` for the rest of `\r\n` in a file whose lines end with `\r`. It is not a blank line.
    #[inline]
    pub(crate) fn is_rest(self, record: &[u8]) -> bool {
        self == LineEnd::CarriageReturn && record == b"\n"
    }

    /// Reads the beginning of a file until it is clear how its lines end.
    pub(crate) fn read(mut file: impl Read, rules: Rules, has_header: bool) -> io::Result<Self> {
        let mut bytes = Vec::new();
        let mut search = LineEndSearch::new(rules, has_header);
        loop {
            let wanted = bytes.len().max(4096);
            let read = file.by_ref().take(wanted as u64).read_to_end(&mut bytes)?;
            if let Some(found) = search.decide(&bytes, read < wanted) {
                return Ok(found);
            }
        }
    }
}

/// The search for the first newline outside quotes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineEndSearch {
    /// The rules of a file whose lines end with carriage returns.
    rules: Rules,
    cutter: Cutter,
    has_header: bool,
    /// The beginning of the first record that has no end yet.
    begin: usize,
    /// `true` once a line follows a carriage return.
    has_returns: bool,
    /// The time of the first byte.
    began: Option<Instant>,
}

impl LineEndSearch {
    pub(crate) fn new(rules: Rules, has_header: bool) -> Self {
        let rules = Rules { line_end: LineEnd::CarriageReturn, ..rules };
        LineEndSearch {
            rules,
            cutter: Cutter::new(rules),
            has_header,
            begin: 0,
            has_returns: false,
            began: None,
        }
    }

    /// Returns `true` if a pipe or a device has sent no newline for too long.
    pub(crate) fn is_overdue(&self) -> bool {
        self.began.is_some_and(|began| began.elapsed() >= STREAM_TIMEOUT)
    }

    /// Returns the end of the lines; `None` asks for more bytes. `bytes` begin with the file, and contain all of it if
    /// `is_all` is `true`.
    pub(crate) fn decide(&mut self, bytes: &[u8], is_all: bool) -> Option<LineEnd> {
        // The same bytes always decide, for any size of the pieces.
        let searched = self.rules.max_record_bytes.max(MIN_SEARCHED);
        let (is_all, bytes) = match bytes.get(..searched) {
            Some(searched) => (true, searched),
            None => (is_all, bytes),
        };
        if !bytes.is_empty() {
            self.began.get_or_insert_with(Instant::now);
        }

        while let Some(rest) = bytes.get(self.begin..).filter(|rest| !rest.is_empty()) {
            // The rest of `\r\n` isn't a line after a carriage return.
            self.has_returns |= self.begin > 0 && rest[0] != b'\n';
            let end = match self.cutter.next_end(rest) {
                Some(end) => end,
                None if is_all => Cutter::first_end(self.rules, rest),
                None => return None,
            };
            self.begin += end;
            if !rest[..end].ends_with(b"\n") {
                continue;
            }

            // A single newline at the end of a table would turn all its rows into a header.
            let may_be_last = self.has_header && self.has_returns && self.begin == bytes.len();
            if !may_be_last {
                return Some(LineEnd::Newline);
            }
            if !is_all {
                self.begin -= end;
                self.cutter = Cutter::new(self.rules);
                return None;
            }
        }

        is_all.then_some(if self.has_returns { LineEnd::CarriageReturn } else { LineEnd::Newline })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::text::Framing;

    fn line_end(text: &str, framing: Framing, has_header: bool) -> LineEnd {
        let rules = Rules { framing, line_end: LineEnd::default(), max_record_bytes: 100 };
        let whole = LineEnd::read(text.as_bytes(), rules, has_header).unwrap();
        let mut search = LineEndSearch::new(rules, has_header);
        let pieces = (0..text.len()).map(|end| search.decide(&text.as_bytes()[..end], false));
        let early = pieces.flatten().next();
        let late = early.or_else(|| search.decide(text.as_bytes(), true));
        assert_eq!(late, Some(whole), "{text:?} in pieces of one byte");
        whole
    }

    #[test]
    fn any_newline_outside_quotes_makes_carriage_returns_data() {
        use LineEnd::{CarriageReturn, Newline};
        for (text, want) in [
            ("", Newline),
            ("a", Newline),
            ("a\r", Newline),
            ("a\r\n", Newline),
            ("a\r\nb\rc", Newline),
            ("10%\r20%\r\n", Newline),
            ("a\rb", CarriageReturn),
            ("\ra\r", CarriageReturn),
            ("a\r\"b\nc\"", Newline),
        ] {
            assert_eq!(line_end(text, Framing::Lines, false), want, "{text:?}");
        }
        let csv = Framing::Quoted { delimiter: b',' };
        for (text, want) in [
            ("a,b\r\n1,\"x\ry\"\r\n", Newline),
            ("a\r\n", Newline),
            ("a,b\r1,\"x\ny\"\r\"x\r\ny\",2", CarriageReturn),
            ("\"a\n\",b\r1,2\r", CarriageReturn),
            ("a,b\r1,\"x\n2,y\n", Newline),
            ("a,b\r1,2\r3,4\n", CarriageReturn),
            ("a,b\r1,2\r3,4\n5,6\n", Newline),
        ] {
            assert_eq!(line_end(text, csv, true), want, "{text:?}");
        }
    }

    #[test]
    fn a_newline_far_behind_many_carriage_returns_counts() {
        let text = "10%\r".repeat(200_000) + "\nnext\n";
        assert_eq!(line_end_of(&text), LineEnd::Newline);
        let text = "10%\r".repeat(300_000) + "\nnext\n";
        assert_eq!(line_end_of(&text), LineEnd::CarriageReturn);
    }

    fn line_end_of(text: &str) -> LineEnd {
        let rules =
            Rules { framing: Framing::Lines, line_end: LineEnd::default(), max_record_bytes: 100 };
        LineEnd::read(text.as_bytes(), rules, false).unwrap()
    }
}
