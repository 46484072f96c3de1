//! An open file whose bytes are decompressed and split into blocks of whole records.

use super::compression::check_readable;
use super::fetch::{Block, FileMark, Oversized};
use super::input::Input;
use super::plan::{Split, is_access_error, missing, shorter, unreadable};
use super::range;
use super::read_options::ReadOptions;
use super::source_file::SourceFile;
use super::text::cutter::{BOM, Cutter, trimmed};
use super::text::form::Form;
use super::text::header;
use super::text::line_end::{LineEnd, LineEndSearch};
use crate::files::identity::{Head, Identity, Stamp};
use crate::files::read_positions::ReadPosition;
use crate::kit::advice::SKIP_FILE;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

/// The bytes of a too long record that are kept for the dead letter.
const SAMPLE_BYTES: usize = 64 * 1024;
/// The bytes that are skipped between two checks that the subtask still exists.
const SKIP_STEP_BYTES: u64 = 1 << 20;

/// The next piece of a file.
pub(crate) enum Piece {
    Block(Block),
    Oversized(Oversized),
    /// No bytes now. A file that doesn't grow has ended.
    Dry,
}

/// A file, or a range of it, that is being read.
pub(crate) struct OpenFile {
    path: Arc<Path>,
    number: usize,
    /// The bytes to skip before the first record: compressed data can only be read from the beginning.
    to_skip: u64,
    input: Input,
    form: Form,
    /// `true` for a pipe or a device, from which a read may block for long.
    is_stream: bool,
    options: ReadOptions,
    mark: Option<Arc<FileMark>>,
    /// The separator that the first line names, until the header is found.
    declaration: Vec<u8>,
    /// The position of the buffer's first byte in the file.
    offset: u64,
    line: u64,
    /// The end of the split. Records that begin at this offset or later belong to another split.
    limit: u64,
    buffer: Vec<u8>,
    filled: usize,
    /// The end of the last whole record in the buffer.
    whole: usize,
    cutter: Cutter,
    /// Set until the first bytes have shown how the lines end.
    line_end_search: Option<LineEndSearch>,
    /// A too long record whose end has not been found yet.
    oversized: Option<Oversized>,
    ended: bool,
    broken: Option<Error>,
    /// The file as it was opened.
    pub(crate) stamp: Stamp,
    /// `true` if compressed data are incomplete: the file may still be being written.
    pub(crate) is_cut: bool,
}

impl OpenFile {
    /// Opens split number `number` at its beginning, or at the position that an earlier attempt reached.
    pub(crate) fn open(split: &Split, number: usize, mut options: ReadOptions) -> Result<Self> {
        let path = &split.path;
        let failed = |error: io::Error| unreadable(path, &error);
        let mut file = SourceFile::open(split).map_err(|error| missing(split, &error))?;
        let meta = file.local().map(File::metadata).transpose().map_err(failed)?;
        let size = file.size().map_err(failed)?;
        check_readable(&mut file, path, options)?;

        let ranged = split.range.is_some();
        let known = match split.line_end {
            None if ranged => Some(range::find_line_end(split, options).map_err(failed)?),
            known => known,
        };
        let line_end = known.unwrap_or_default();
        options.rules.line_end = line_end;

        let (header, mut offset) = range::seek_begin(split, &mut file, options).map_err(failed)?;
        let form = split.form(options)?;
        let mark = header.map(|header| {
            options.rules.framing = header::framing(&header, options);
            let mark = FileMark::new(path, header, ranged, number);
            Arc::new(mark.with_line_end(line_end).with_form(form))
        });

        let mut input = match split.range {
            None => form.convert(Input::new(file).map_err(failed)?, options.is_followed),
            // Only plain files have ranges, and `Input::new` would move the file back to its beginning.
            Some(_) => Input::Plain(file),
        };

        let mut line = 1;
        let mut to_skip = 0;
        // A pipe or a device can't be rewound: it continues with its next bytes.
        if let Some(size) = size
            && let Some(at) = &split.at
        {
            offset = at.offset;
            line = at.line;
            if at.form != form && offset > 0 {
                // The program names another encoding now, in which only the lines are the same.
                offset = form.offset_of_line(split, line, line_end).map_err(failed)?;
            }
            match &mut input {
                Input::Plain(file) => range::seek_position(file, split, offset, size)?,
                _ => to_skip = offset,
            }
        }

        Ok(OpenFile {
            path: path.clone(),
            number,
            to_skip,
            input,
            form,
            is_stream: size.is_none(),
            options,
            mark,
            declaration: Vec::new(),
            offset,
            line,
            limit: split.range.map_or(u64::MAX, |(_, end)| end),
            buffer: Vec::new(),
            filled: 0,
            whole: 0,
            cutter: Cutter::new(options.rules),
            line_end_search: match known {
                Some(_) => None,
                None => Some(LineEndSearch::new(options.rules, options.has_header)),
            },
            oversized: None,
            ended: false,
            broken: None,
            stamp: meta.as_ref().map(Stamp::new).unwrap_or_default(),
            is_cut: false,
        })
    }

    /// Returns `true` if the file may get more records.
    pub(crate) fn can_grow(&self) -> bool {
        !self.input.is_compressed() && self.limit == u64::MAX
    }

    /// Skips some of the bytes that an earlier attempt has read. Returns `false` once all are skipped.
    pub(crate) fn skip_some(&mut self) -> Result<bool> {
        if self.to_skip == 0 {
            return Ok(false);
        }

        let piece = self.to_skip.min(SKIP_STEP_BYTES);
        let skipped = io::copy(&mut (&mut self.input).take(piece), &mut io::sink())
            .map_err(|error| self.damaged(&error))?;
        self.to_skip -= skipped;
        if skipped < piece {
            return Err(shorter(&self.path, self.offset, self.offset - self.to_skip));
        }
        Ok(true)
    }

    /// Returns the position after the last whole record that was handed over. Another reader of the same bytes
    /// continues from it.
    pub(crate) fn read_position(&self) -> ReadPosition {
        // A too long record is handed over once its end is found. Until then, readers must begin with it.
        let (offset, line) = match &self.oversized {
            Some(oversized) => (oversized.offset, oversized.line),
            None => (self.offset, self.line),
        };
        ReadPosition {
            offset,
            line,
            header: self.mark.as_ref().map(|mark| mark.header.clone()),
            form: self.form,
        }
    }

    /// Returns the read position in the stored, possibly compressed, bytes.
    pub(crate) fn position(&mut self) -> u64 {
        self.input.position()
    }

    /// Returns the number of bytes that have been read of a plain file; 0 if it is converted.
    pub(crate) fn bytes_read(&self) -> u64 {
        if self.form.is_plain() { self.offset + self.filled as u64 } else { 0 }
    }

    /// Returns `true` while a plain file has a name in some folder.
    pub(crate) fn is_linked(&self) -> bool {
        self.input
            .plain_file()
            .is_some_and(|file| file.metadata().is_ok_and(|meta| meta.nlink() > 0))
    }

    /// Returns `false` if the file was truncated and written anew since it had this identity and this stamp.
    pub(crate) fn is_still(&self, identity: Option<Identity>, seen: Option<Stamp>) -> bool {
        if self.is_stream {
            return true;
        }
        let (Some(file), Some(identity)) = (self.input.plain_file(), identity) else {
            return true;
        };

        let now = file.metadata().ok().map(|meta| Stamp::new(&meta));
        (now.is_some() && now == seen)
            || Head::read_again(file).is_ok_and(|head| head.has(&identity))
    }

    /// Returns the next piece. With `complete`, bytes after the last newline are a record too. `spare` returns empty
    /// buffers.
    pub(crate) fn next(
        &mut self,
        complete: bool,
        spare: &mut dyn FnMut() -> Vec<u8>,
    ) -> Result<Piece> {
        loop {
            let oversized = self.fill(spare);
            if complete || self.broken.is_some() {
                self.find_line_end(true);
            }

            // The too long record comes before the records in the buffer.
            if let Some(mut oversized) = oversized {
                oversized.behind = (self.line, self.offset);
                return Ok(Piece::Oversized(oversized));
            }
            if self.drop_lines_above_header() {
                continue;
            }
            if let Some(block) = self.take_block(spare) {
                return Ok(Piece::Block(block));
            }

            // The error comes after the last block, because the records before the damage are good.
            if let Some(error) = self.broken.take() {
                self.ended = true;
                return Err(error);
            }

            if !complete && !self.ended {
                return Ok(Piece::Dry);
            }
            if let Some(mut oversized) = self.oversized.take() {
                oversized.behind = (self.line, self.offset);
                return Ok(Piece::Oversized(oversized));
            }
            if self.filled == 0 {
                return Ok(Piece::Dry);
            }

            // The last record has no newline.
            self.ended = true;
            self.whole = self.filled;
        }
    }

    /// Reads until a block is full, a too long record has ended, or there are no more bytes.
    fn fill(&mut self, spare: &mut dyn FnMut() -> Vec<u8>) -> Option<Oversized> {
        let mut stalls = false;
        while !self.ended && self.broken.is_none() && !(stalls && self.whole > 0) {
            // One long record may reach beyond the end of the range.
            if self.offset >= self.limit {
                self.end();
                break;
            }
            if self.filled == self.buffer.len() && !self.make_room(spare) {
                break;
            }

            let from = self.filled;
            match self.input.read(&mut self.buffer[from..]) {
                Ok(0) => break,
                Ok(count) => {
                    self.filled += count;
                    // The next read of a pipe may block for long, so its whole records are handed over first.
                    stalls = self.is_stream;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    self.is_cut = error.kind() == io::ErrorKind::UnexpectedEof;
                    self.broken = Some(self.damaged(&error));
                }
            }

            if self.line_end_search.is_some() {
                self.find_line_end(false);
            } else if self.oversized.is_some() {
                let found = self.skip();
                if found.is_some() {
                    return found;
                }
            } else {
                let behind = &self.buffer[self.whole..self.filled];
                self.whole += self.cutter.last_end(behind).unwrap_or(0);
            }
        }
        None
    }

    /// Checks if the bytes in the buffer show how the lines end. Until then, there are no whole records.
    fn find_line_end(&mut self, is_all: bool) {
        let Some(search) = &mut self.line_end_search else {
            return;
        };

        let bytes = &self.buffer[..self.filled];
        let found = search.decide(bytes, is_all).or_else(|| {
            let is_overdue = self.is_stream && search.is_overdue();
            if is_overdue { search.decide(bytes, true) } else { None }
        });
        let Some(line_end) = found else {
            return;
        };

        self.line_end_search = None;
        if line_end != self.options.rules.line_end {
            self.options.rules.line_end = line_end;
            self.mark = self
                .mark
                .take()
                .map(Arc::unwrap_or_clone)
                .map(|mark| Arc::new(mark.with_line_end(line_end)));
        }
        self.cutter = Cutter::new(self.options.rules);
        self.whole = self.cutter.last_end(bytes).unwrap_or(0);
    }

    /// Makes room in a full buffer. Returns `false` if a block must be taken first.
    fn make_room(&mut self, spare: &mut dyn FnMut() -> Vec<u8>) -> bool {
        if self.whole > 0 {
            return false;
        }

        if self.buffer.is_empty() {
            self.buffer = spare();
        } else if self.line_end_search.is_none() && self.cutter.is_too_long(self.filled) {
            self.begin_oversized();
        }

        // A recycled buffer is never truncated, because growing it again would fill it with zeros.
        let size = self.options.block_bytes.max(self.filled * 2).max(self.buffer.len());
        self.buffer.resize(size, 0);
        true
    }

    /// Keeps a sample of the too long record in the buffer, and starts to look for its newline.
    #[cold]
    fn begin_oversized(&mut self) {
        let raw = self.buffer[..self.filled.min(SAMPLE_BYTES)].to_vec();
        // Without a mark, this record takes the place of the header.
        let mark = self.mark.clone().unwrap_or_else(|| {
            let mark = FileMark::new(&self.path, Vec::new(), false, self.number)
                .with_line_end(self.line_end())
                .with_form(self.form)
                .provisional();
            Arc::new(mark)
        });

        self.oversized = Some(Oversized {
            mark,
            raw,
            length: self.filled as u64,
            line: self.line,
            offset: self.offset,
            behind: (self.line, self.offset),
        });

        self.line += self.line_end().count(&self.buffer[..self.filled]);
        self.offset += self.filled as u64;
        self.filled = 0;
    }

    /// Skips the rest of a too long record. Returns the record once its newline is found.
    #[cold]
    fn skip(&mut self) -> Option<Oversized> {
        // So far into a record, quotes don't hide newlines: see `Cutter`.
        let newline = self.line_end().find(&self.buffer[..self.filled]);
        let skipped = newline.map_or(self.filled, |at| at + 1);
        if let Some(oversized) = &mut self.oversized {
            oversized.length += newline.unwrap_or(self.filled) as u64;
        }

        self.offset += skipped as u64;
        self.buffer.copy_within(skipped..self.filled, 0);
        self.filled -= skipped;

        // Without a newline, the record continues in the next read.
        newline?;
        self.line += 1;
        self.cutter = Cutter::new(self.options.rules);
        self.whole = self.cutter.last_end(&self.buffer[..self.filled]).unwrap_or(0);
        self.oversized.take()
    }

    /// Drops whole lines if all of them are above the header. Returns `false` if there are none to drop.
    fn drop_lines_above_header(&mut self) -> bool {
        if self.mark.is_some() || self.whole == 0 {
            return false;
        }

        let lines = &self.buffer[..self.whole];
        if self.line == 1 {
            self.declaration = header::declaration(lines, self.options);
        }
        if header::find(lines, self.options, self.line, &self.declaration).is_some() {
            return false;
        }

        self.line += self.line_end().count(lines);
        self.offset += self.whole as u64;
        self.buffer.copy_within(self.whole..self.filled, 0);
        self.filled -= self.whole;
        self.whole = 0;
        true
    }

    /// Takes the whole records of this split out of the buffer, without the header.
    fn take_block(&mut self, spare: &mut dyn FnMut() -> Vec<u8>) -> Option<Block> {
        if self.whole == 0 {
            return None;
        }

        let mut start = 0;
        let mut end = self.whole;
        let line_end = self.line_end();
        let left = self.limit - self.offset;
        if (end as u64) > left {
            // The last record of a range is the one that holds the byte before its end.
            let last = left.saturating_sub(1) as usize;
            end = line_end.find(&self.buffer[last..end]).map_or(end, |at| last + at + 1);
        }
        if self.offset == 0 && self.buffer[..end].starts_with(BOM) {
            start = BOM.len();
        }

        let header_line = self.line;
        let is_first = self.mark.is_none();
        if is_first {
            let framing = self.options.rules.framing;
            start = self.read_header(start, end);
            // The last whole record was found with another separator.
            if self.options.rules.framing != framing && !self.ended {
                self.cutter = Cutter::new(self.options.rules);
                let behind = &self.buffer[start..self.filled];
                end = start + self.cutter.last_end(behind).unwrap_or(0);
            }
        }

        let skipped = line_end.count(&self.buffer[..start]);
        let line = header_line + skipped;
        let offset = self.offset + start as u64;
        self.line = line + line_end.count(&self.buffer[start..end]);
        self.offset += end as u64;

        // The block gets the buffer, so the bytes after its last record move to the next one.
        let mut next = spare();
        let tail = self.filled - end;
        next.resize(self.options.block_bytes.max(tail).max(next.len()), 0);
        next[..tail].copy_from_slice(&self.buffer[end..self.filled]);
        let bytes = std::mem::replace(&mut self.buffer, next);
        self.filled = tail;
        self.whole = 0;
        if self.offset >= self.limit {
            self.end();
        }

        let mark = self.mark.clone().expect("the mark was made above");
        Some(Block { mark, bytes, start, end, line, offset })
    }

    /// Reads the header from the buffer, and returns its end.
    fn read_header(&mut self, start: usize, end: usize) -> usize {
        let header =
            header::find(&self.buffer[start..end], self.options, self.line, &self.declaration)
                .map_or(start..end, |found| start + found.start..start + found.end);
        let names = [&self.declaration, trimmed(&self.buffer[header.clone()])].concat();

        let mark = FileMark::new(&self.path, names, false, self.number)
            .with_line_end(self.line_end())
            .with_form(self.form);
        self.options.rules.framing = header::framing(&mark.header, self.options);
        self.mark = Some(Arc::new(mark));
        header.end
    }

    fn line_end(&self) -> LineEnd {
        self.options.rules.line_end
    }

    fn end(&mut self) {
        self.ended = true;
        self.filled = 0;
        self.whole = 0;
    }

    #[cold]
    fn damaged(&self, error: &io::Error) -> Error {
        if !self.input.is_compressed() || is_access_error(error) {
            return unreadable(&self.path, error);
        }
        Error::external(format_args!(
            "{} is damaged: {error}, after {} bytes of decompressed data; fetch it again, or {SKIP_FILE}",
            self.path.display(),
            self.offset + self.filled as u64
        ))
    }
}
