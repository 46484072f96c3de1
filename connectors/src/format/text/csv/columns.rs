//! Lets SQL read many lines at once, column by column. Lines with anything unusual are left to the reader of single rows, which
//! has all errors.

use super::super::Together;
use super::super::split::positions_in;
use super::Csv;

/// The bytes whose separators are found together, with one bit for each.
const PIECE_BYTES: usize = 64;

/// Reads lines without serde.
pub struct CsvColumns<T> {
    /// Returns one record that stands for all lines. After `None`, they are read one by one.
    pub read: fn(&CsvLines<'_>) -> Option<T>,
    /// The most lines that it takes at once.
    pub max_lines: usize,
}

impl<T> Clone for CsvColumns<T> {
    fn clone(&self) -> Self {
        CsvColumns { ..*self }
    }
}

/// Some lines without quotes, each with as many fields as the header.
pub struct CsvLines<'a> {
    /// The number of lines.
    pub count: usize,
    /// A point in a number may separate thousands, of which the reader of single rows warns.
    pub doubts_points: bool,
    text: &'a str,
    /// The start of each field, and then the end of the text.
    starts: &'a [u32],
    names: &'a [String],
}

impl<'a> CsvLines<'a> {
    /// Iterates over the fields of a column, if the file has it.
    pub fn column(&self, name: &str) -> Option<impl ExactSizeIterator<Item = &'a str> + use<'a>> {
        let position = self.names.iter().position(|known| known == name)?;
        let CsvLines { count, text, starts, .. } = *self;
        let width = self.names.len();

        Some((0..count).map(move |line| {
            let index = line * width + position;
            let field = &text[starts[index] as usize..starts[index + 1] as usize - 1];
            if position + 1 == width { field.strip_suffix('\r').unwrap_or(field) } else { field }
        }))
    }

    /// Iterates over the distances of all lines from the first, in bytes.
    pub fn offsets(&self) -> impl Iterator<Item = u32> {
        self.starts.iter().step_by(self.names.len()).take(self.count).copied()
    }

    /// Returns `true` if each line ends with its last field, and no earlier.
    fn are_regular(&self) -> bool {
        let bytes = self.text.as_bytes();
        let mut ends = self.starts.iter().step_by(self.names.len()).skip(1);
        ends.all(|end| bytes[*end as usize - 1] == b'\n')
            && memchr::memchr_iter(b'\n', bytes).count() == self.count
    }

    /// Returns `true` if a blank line has passed for a row with one empty field.
    fn has_blank(&self) -> bool {
        let [only] = self.names else { return false };
        self.column(only).is_some_and(|mut fields| fields.any(str::is_empty))
    }
}

impl<T> Csv<T> {
    /// Reads plain lines together. `T` must accept all rows that the reader accepts, with the same values.
    #[doc(hidden)]
    pub fn read_columns(mut self, reader: CsvColumns<T>) -> Self {
        self.column_reader = Some(reader);
        self
    }

    /// Returns `true` if a good row has shown that the header fits, and fields need nothing but a split.
    fn has_plain_fields(&self) -> bool {
        self.learned
            && !self.names.is_empty()
            && !self.repeats_names
            && !self.dialect.is_spaced
            && self.dialect.delimiter.is_ascii()
            && self.dialect.delimiter != b'\r'
            && self.local_times.columns.is_empty()
    }

    pub(super) fn read_together(&mut self, bytes: &[u8], limit: usize) -> Option<Together<T>> {
        let reader = self.column_reader.clone().filter(|_| self.has_plain_fields())?;
        let limit = limit.min(reader.max_lines);

        let width = self.names.len();
        let fields = find_starts(bytes, self.dialect.delimiter, limit * width, &mut self.starts);
        let count = limit.min(fields / width);
        if count == 0 {
            return None;
        }

        let starts = &self.starts[..=count * width];
        let bytes = &bytes[..starts[count * width] as usize];

        let lines = CsvLines {
            count,
            doubts_points: self.options.notation.doubts_points,
            text: simdutf8::basic::from_utf8(bytes).ok()?,
            starts,
            names: &self.names,
        };
        let may_have_comment = self.options.has_comments && bytes.contains(&b'#');
        if may_have_comment || !lines.are_regular() || lines.has_blank() {
            return None;
        }
        Some(Together { record: (reader.read)(&lines)?, lines: count, bytes: bytes.len() })
    }
}

/// Writes 0 into `starts`, and then the position after each delimiter and newline, until it has passed `wanted` fields. Returns
/// their number.
fn find_starts(bytes: &[u8], delimiter: u8, wanted: usize, starts: &mut Vec<u32>) -> usize {
    let bytes = &bytes[..bytes.len().min(u32::MAX as usize - 2 * PIECE_BYTES)];
    let room = 1 + wanted.min(bytes.len()) + PIECE_BYTES;
    starts.resize(room.max(starts.len()), 0);

    let mut fields = 0;
    for (offset, piece) in (1..).step_by(PIECE_BYTES).zip(bytes.chunks(PIECE_BYTES)) {
        let mut separators = positions_in(piece, delimiter) | positions_in(piece, b'\n');
        let count = separators.count_ones() as usize;

        // The number of fields can't be predicted. Writing too many saves a branch for each, and the next piece replaces them.
        for places in starts[1 + fields..].as_chunks_mut::<8>().0.iter_mut().take(count.div_ceil(8))
        {
            for place in places {
                *place = offset + separators.trailing_zeros();
                separators &= separators.wrapping_sub(1);
            }
        }

        fields += count;
        if fields >= wanted {
            break;
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::text::Format;

    type Table = Vec<String>;

    /// Returns all fields, line after line.
    fn all_fields(lines: &CsvLines<'_>) -> Option<Table> {
        let columns = lines.names.iter().map(|name| Some(Vec::from_iter(lines.column(name)?)));
        let columns = columns.collect::<Option<Vec<_>>>()?;
        let line = |number: usize| columns.iter().map(move |fields| fields[number].to_owned());
        Some((0..lines.count).flat_map(line).collect())
    }

    /// Returns a format that has read a header and a first row.
    fn after(header: &str) -> Csv<Table> {
        let reader = CsvColumns { read: all_fields, max_lines: 1000 };
        let mut csv = Csv::new().delimiter(b',').read_columns(reader);
        csv.begin(header.as_bytes()).unwrap();
        assert!(csv.decode_together(b"1\n", 1).is_none(), "no row has fitted the header yet");
        csv.decode(header.as_bytes()).unwrap();
        csv
    }

    #[test]
    fn whole_lines_are_read_up_to_the_limit() {
        let mut csv = after("a,b");
        let read = csv.decode_together(b"1,\r\n,2\n3,4\n", 2).unwrap();
        assert_eq!(
            (read.record, read.lines, read.bytes),
            (["1", "", "", "2"].map(String::from).into(), 2, 7)
        );
        assert_eq!(csv.decode_together(b"1,2\n3,4", 5).unwrap().lines, 1);
    }

    proptest::proptest! {
        #[test]
        fn lines_have_the_fields_that_they_have_alone(
            header in "a|a,b",
            text in "(([x¬]{0,70},)?[y\r]{0,2}\n){0,9}[x,]{0,3}",
            limit in 1..10_usize,
        ) {
            let mut csv = after(&header);
            if let Some(read) = csv.decode_together(text.as_bytes(), limit) {
                let lines = Vec::from_iter(text[..read.bytes].lines());
                let alone = lines.iter().map(|line| csv.decode(line.as_bytes()).unwrap().unwrap());
                assert_eq!(Vec::from_iter(alone.flatten()), read.record);
                assert!(lines.len() == read.lines && read.lines <= limit);
            }
        }
    }
}
