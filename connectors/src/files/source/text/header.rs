//! Finds the header of a file below the lines that people and spreadsheets write above it.

use super::cutter::{BOM, Cutter, trimmed};
use crate::files::source::read_options::ReadOptions;
use crate::format::text::{Dialect, Framing, declared_separator, split_declaration};
use std::ops::Range;

/// Returns the beginning and end of the header in `bytes`, which begin with line `line` of a file. Returns `None` if all
/// lines are above the header. A format without headers has an empty one. `declared` is the file's [`declaration`].
pub(crate) fn find(
    bytes: &[u8],
    options: ReadOptions,
    mut line: u64,
    declared: &[u8],
) -> Option<Range<usize>> {
    let mut begin = 0;
    while begin < bytes.len() {
        let rest = &bytes[begin..];
        let end = options.rules.line_end.find(rest).map_or(rest.len(), |at| at + 1);
        if !is_above(&rest[..end], options, line) {
            let has_header = is_header(&rest[..end], options, declared);
            let length = if has_header { Cutter::first_end(options.rules, rest) } else { 0 };
            return Some(begin..begin + length);
        }

        begin += end;
        line += 1;
    }
    None
}

/// Returns `true` if the first line that is not [above](is_above) the header is one.
pub(crate) fn is_header(line: &[u8], options: ReadOptions, declared: &[u8]) -> bool {
    let Some(columns) = options.optional_header else {
        return options.has_header;
    };

    let line = String::from_utf8_lossy(line.strip_prefix(BOM).unwrap_or(line));
    let delimiter = match options.rules.framing {
        Framing::Quoted { delimiter } => delimiter,
        _ => b',',
    };
    let line = line.trim_end_matches(['\r', '\n']);
    let (declared, _) = split_declaration(declared);
    let mut delimiters = declared.into_iter().chain([delimiter, b',', b';', b'\t', b'|']);
    delimiters.any(|delimiter| names_columns(line, delimiter, columns))
}

/// Returns `true` if the fields of a line name most of the columns, or nothing else.
fn names_columns(line: &str, delimiter: u8, columns: &[&str]) -> bool {
    // A name with a line end leaves its quote open, and the other names still count.
    let dialect = Dialect::new(delimiter);
    let without_quoting = |_| Dialect { has_quoting: false, ..dialect }.fields_of(line);
    let fields = dialect.fields_of(line).or_else(without_quoting).unwrap_or_default();

    // Quotes may be left after a space, or be part of the name.
    let names = |field: &str, column: &str| {
        let spellings = [field.trim(), field.trim().trim_matches('"').trim()];
        spellings.iter().any(|name| name.eq_ignore_ascii_case(column))
    };
    let is_named = |column: &&&str| fields.iter().any(|field| names(field, column));
    let named = columns.iter().filter(is_named).count();

    // Tabs around the only field are rather the delimiters of empty ones.
    let has_empty_fields = fields.len() == 1 && line.contains('\t');
    2 * named > columns.len() || named == fields.len() && !has_empty_fields
}

/// Returns how to cut the records of a file with this header.
pub(crate) fn framing(header: &[u8], options: ReadOptions) -> Framing {
    match (options.rules.framing, options.find_separator) {
        (Framing::Quoted { .. }, Some(find)) => Framing::Quoted { delimiter: find(header) },
        (framing, _) => framing,
    }
}

/// Returns `true` for a line that isn't the header: a blank one, the separator that Excel writes, or one of the lines that
/// the source skips.
pub(crate) fn is_above(text: &[u8], options: ReadOptions, line: u64) -> bool {
    let Some(skipped) = options.skip_lines else {
        return false;
    };

    let text = trimmed(text.strip_prefix(BOM).unwrap_or(text));
    let is_separator = line == 1 && declared_separator(text).is_some();
    line <= skipped || is_separator || text.trim_ascii().is_empty()
}

/// Returns the bytes that a format gets before the header of a file with this start: a line such as `sep=;`, or nothing.
/// So the separator is saved with the header.
pub(crate) fn declaration(start: &[u8], options: ReadOptions) -> Vec<u8> {
    let start = start.strip_prefix(BOM).unwrap_or(start);
    let end = options.rules.line_end.find(start).unwrap_or(start.len());
    match declared_separator(trimmed(&start[..end])) {
        Some(separator) if options.reads_separator_line => {
            [b"sep=", &[separator, b'\n'][..]].concat()
        }
        _ => Vec::new(),
    }
}
