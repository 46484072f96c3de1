//! Splits a row into its fields.

use wide::u8x16;

/// The characters that separate and quote the fields of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dialect {
    pub(crate) delimiter: u8,
    /// The character that makes a quote inside quotes an ordinary one; a doubled quote always is.
    pub(crate) escape: Option<u8>,
    /// `true` if the spaces after each delimiter belong to no field.
    pub(crate) is_spaced: bool,
    /// `false` if quotes are ordinary characters.
    pub(crate) has_quoting: bool,
}

/// The reason why a quoted field can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Misquoted {
    /// The row ends before its closing quote.
    Open,
    /// Text follows the closing quote.
    TextBehind,
}

impl Dialect {
    pub(crate) fn new(delimiter: u8) -> Self {
        Dialect { delimiter, escape: None, is_spaced: false, has_quoting: true }
    }

    /// Finds the beginning and end of each field. Returns the text that contains them, in which a quote precedes only
    /// the quoted fields.
    #[inline]
    pub(super) fn split<'a>(
        self,
        record: &'a str,
        unquoted: &'a mut Vec<u8>,
        fields: &mut Vec<(u32, u32)>,
    ) -> Result<&'a str, Misquoted> {
        fields.clear();
        if self.has_quoting && memchr::memchr(b'"', record.as_bytes()).is_some() {
            return self.split_quoted(record, unquoted, fields);
        }

        let mut begin = 0;
        for_each_position(self.delimiter, record.as_bytes(), |at| {
            fields.push((begin, at));
            begin = at + 1;
        });
        fields.push((begin, record.len() as u32));

        if self.is_spaced {
            for (begin, end) in fields.iter_mut().skip(1) {
                let field = &record.as_bytes()[*begin as usize..*end as usize];
                *begin += count_spaces(field) as u32;
            }
        }
        Ok(record)
    }

    /// Returns the fields of one row, such as the header.
    pub(crate) fn fields_of(self, record: &str) -> Result<Vec<String>, Misquoted> {
        let mut unquoted = Vec::new();
        let mut fields = Vec::new();
        let text = self.split(record, &mut unquoted, &mut fields)?;

        Ok(fields
            .iter()
            .map(|(begin, end)| text.get(*begin as usize..*end as usize).unwrap_or_default())
            .map(str::to_owned)
            .collect())
    }

    /// Splits a row with quotes. A quote at the beginning of a field opens a quoted field, in which a doubled quote
    /// means one. Other quotes are ordinary characters.
    fn split_quoted<'a>(
        self,
        record: &str,
        text: &'a mut Vec<u8>,
        fields: &mut Vec<(u32, u32)>,
    ) -> Result<&'a str, Misquoted> {
        text.clear();
        let mut rest = record.as_bytes();
        loop {
            let mut begin = text.len() as u32;
            if self.is_spaced && !fields.is_empty() {
                rest = &rest[count_spaces(rest)..];
            }

            if let Some(quoted) = rest.strip_prefix(b"\"") {
                text.push(b'"');
                begin += 1;
                rest = self.unquote(quoted, text).ok_or(Misquoted::Open)?;
                if rest.first().is_some_and(|next| *next != self.delimiter) {
                    return Err(Misquoted::TextBehind);
                }
            }

            let end = memchr::memchr(self.delimiter, rest).unwrap_or(rest.len());
            text.extend_from_slice(&rest[..end]);
            fields.push((begin, text.len() as u32));
            text.push(b',');

            match rest.get(end + 1..) {
                Some(more) => rest = more,
                None => return Ok(str::from_utf8(text).unwrap_or_default()),
            }
        }
    }

    /// Appends the text before the closing quote and returns the rest after it; `None` if there is no closing quote.
    fn unquote<'a>(self, mut rest: &'a [u8], field: &mut Vec<u8>) -> Option<&'a [u8]> {
        loop {
            // Without an escape character, both searched bytes are quotes.
            let escape = self.escape.unwrap_or(b'"');
            let at = memchr::memchr2(b'"', escape, rest)?;
            field.extend_from_slice(&rest[..at]);

            let found = rest[at];
            let next = rest.get(at + 1).copied();
            rest = &rest[at + 1..];
            match next {
                Some(next) if next == b'"' || (next == found && found == escape) => {
                    field.push(next);
                    rest = &rest[1..];
                }
                // Before any other character, the escape character is an ordinary one.
                _ if found != b'"' => field.push(found),
                _ => return Some(rest),
            }
        }
    }
}

/// Calls `found` with each position of a byte. Fields are too short for `memchr`. Their ends can't be predicted, so this
/// finds all within 64 bytes before it branches.
#[inline(always)]
fn for_each_position(wanted: u8, bytes: &[u8], mut found: impl FnMut(u32)) {
    for (start, piece) in (0..).step_by(64).zip(bytes.chunks(64)) {
        let mut matches = positions_in(piece, wanted);
        while matches != 0 {
            found(start + matches.trailing_zeros());
            matches &= matches - 1;
        }
    }
}

/// Returns a bit for each of at most 64 bytes, which is set if it is the wanted one.
#[inline(always)]
pub(super) fn positions_in(piece: &[u8], wanted: u8) -> u64 {
    let of_block = |block: &[u8; 16]| {
        u64::from(u8x16::from_array(*block).simd_eq(u8x16::splat(wanted)).to_bitmask())
    };
    let (blocks, rest) = piece.as_chunks();

    let of_rest = match piece.last_chunk() {
        Some(overlapping) => of_block(overlapping) >> (16 - rest.len()),
        None => rest.iter().rfold(0, |bits, byte| (bits << 1) | u64::from(*byte == wanted)),
    };
    blocks.iter().rfold(of_rest, |bits, block| (bits << 16) | of_block(block))
}

fn count_spaces(field: &[u8]) -> usize {
    field.iter().take_while(|byte| **byte == b' ').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_row_without_quotes_is_split_at_each_delimiter(row in "[-,¬a]{0,150}") {
            assert_eq!(Dialect::new(b',').fields_of(&row).unwrap(), row.split(',').collect::<Vec<_>>());
        }
    }
}
