//! Finds the header of a split, and the first record of a range.

use super::plan::{Split, shorter, unreadable};
use super::read_options::ReadOptions;
use super::source_file::SourceFile;
use super::text::cutter::{BOM, trimmed};
use super::text::header;
use super::text::line_end::LineEnd;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use tidegate_engine::error::Result;

/// Returns how the lines of a plain file end.
pub(super) fn find_line_end(split: &Split, options: ReadOptions) -> io::Result<LineEnd> {
    LineEnd::read(SourceFile::open(split)?, options.rules, options.has_header)
}

/// Seeks the first record of a range that was not read yet, and returns its offset. Also returns the split's header;
/// `None` if the first block has it.
pub(super) fn seek_begin(
    split: &Split,
    file: &mut SourceFile,
    options: ReadOptions,
) -> io::Result<(Option<Vec<u8>>, u64)> {
    let empty_header = (!options.has_header && !options.reads_separator_line).then(Vec::new);
    if let Some(at) = &split.at {
        return Ok((at.header.clone().or(empty_header), 0));
    }
    let Some((begin, limit)) = split.range else {
        return Ok((empty_header, 0));
    };

    let (header, end) = match empty_header {
        Some(empty_header) => (empty_header, 0),
        None => read_header(split, options)?,
    };
    // The first range begins with the header, which is not a record.
    let offset = seek_record(file, begin.max(end), limit, options.rules.line_end)?;
    Ok((Some(header), offset))
}

/// Moves a plain file of `length` bytes to a position.
pub(super) fn seek_position(
    file: &mut SourceFile,
    split: &Split,
    offset: u64,
    length: u64,
) -> Result {
    // A file that was cut within its range has lost records, even if the position exists.
    let least = split.range.map_or(0, |(_, end)| end).max(offset);
    if length < least {
        return Err(shorter(&split.path, offset, length));
    }

    file.seek(SeekFrom::Start(offset)).map_err(|error| unreadable(&split.path, &error))?;
    Ok(())
}

/// Returns the header of a file, and the header's end.
fn read_header(split: &Split, options: ReadOptions) -> io::Result<(Vec<u8>, u64)> {
    let mut bytes = Vec::new();
    let mut above = 0;
    let mut line = 1;
    let mut header = Vec::new();
    let mut file = BufReader::new(SourceFile::open(split)?);

    while bytes.len() < options.rules.max_record_bytes {
        let piece = file.fill_buf()?;
        let end = options.rules.line_end.find(piece);
        let count = end.map_or(piece.len(), |at| at + 1);
        bytes.extend_from_slice(&piece[..count]);
        file.consume(count);

        if count == 0 {
            break;
        }
        if end.is_some() {
            if !header::is_above(&bytes, options, line) {
                break;
            }
            if line == 1 {
                header = header::declaration(&bytes, options);
            }
            above += bytes.len() as u64;
            line += 1;
            bytes.clear();
        }
    }

    if !header::is_header(&bytes, options, &header) {
        return Ok((header, above));
    }
    header.extend(trimmed(bytes.strip_prefix(BOM).unwrap_or(&bytes)));
    Ok((header, above + bytes.len() as u64))
}

/// Seeks the first record that begins at `begin` or later, and returns its offset. The search ends after `limit`: otherwise
/// each range inside a long line would read the rest of it.
fn seek_record(
    file: &mut SourceFile,
    begin: u64,
    limit: u64,
    line_end: LineEnd,
) -> io::Result<u64> {
    if begin == 0 {
        return Ok(0);
    }

    // A record begins exactly at `begin` if the byte before ends a line.
    let mut at = begin - 1;
    file.seek(SeekFrom::Start(at))?;

    let mut piece = vec![0; 64 * 1024];
    loop {
        let count = file.read(&mut piece)?;
        if count == 0 || at >= limit {
            return Ok(at);
        }
        if let Some(end) = line_end.find(&piece[..count]) {
            let found = at + end as u64 + 1;
            return file.seek(SeekFrom::Start(found));
        }
        at += count as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_inside_a_long_line_is_not_read_far_beyond_its_end() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(10 << 20).unwrap();
        let mut file = SourceFile::from(file);

        let offset = seek_record(&mut file, 1000, 2000, LineEnd::Newline).unwrap();
        assert!(offset >= 2000);
        assert!(file.stream_position().unwrap() < 1 << 20);
    }
}
