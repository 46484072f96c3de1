//! Parses records from the blocks that the reading thread hands over.

use super::fetch::{Block, Event, Extent, Fetcher, FileMark, Oversized};
use super::good_rows::{Rows, Search};
use super::line_numbers::{LineNumbers, describe_quickly};
use super::read_options::ReadOptions;
use super::text::cutter::{Cutter, Rules, trimmed};
use super::text::form::Form;
use super::text::header;
use super::text::line_end::LineEnd;
use crate::files::read_positions::ReadPositions;
use crate::format::text::{Bad, Format, Framing, Together};
use crate::kit::advice::{MAX_RECORD_BYTES, WESTERN_ENCODING};
use crate::kit::dead_letters::BadRecords;
use crate::kit::reader_thread::Received;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;
use tidegate_engine::origin::RecordOrigin;
use tidegate_engine::source::SourceReader;
use tidegate_engine::splits;
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;

/// Longest wait of a reader. Usually its waker ends it earlier.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(60);

/// Reads the files, or ranges of files, of one subtask.
pub struct FileReader<F> {
    format: F,
    /// The rules that separate the records of this block.
    rules: Rules,
    /// The framing of the current file. A block without quotes has a record on every line.
    framing: Framing,
    fetcher: Option<Fetcher>,
    bad: BadRecords,
    tap: RecordTap,
    /// The mean length of the lines in the latest block of followed files, and the size of all such blocks.
    line_bytes: u64,
    received_bytes: u64,
    progress: ReadPositions,
    extent: Extent,
    block: Option<Block>,
    /// The file of the last block, whose header the format knows.
    mark: Option<Arc<FileMark>>,
    /// The format has seen no record since that header.
    is_after_header: bool,
    /// The origin of the current record: its line and offset in the file of `mark`.
    origin: RecordOrigin,
    lines: Arc<LineNumbers>,
    rows: Rows,
    /// The splits of which an earlier attempt has read a good row.
    resumed: HashSet<usize>,
    search: Option<Search<F>>,
    options: ReadOptions,
    /// Wakes the subtask. The reader of a [`Search`] gets a clone.
    waker: Waker,
    /// The result of the latest search that has found nothing new.
    caught_up: Option<splits::Backlog>,
}

impl<F: Format> FileReader<F> {
    pub(crate) fn new(
        format: F,
        options: ReadOptions,
        waker: Waker,
        fetcher: Fetcher,
        progress: ReadPositions,
        bad: BadRecords,
        origin: RecordOrigin,
    ) -> Self {
        let extent = fetcher.extent().clone();
        FileReader {
            format,
            rules: options.rules,
            framing: options.rules.framing,
            fetcher: Some(fetcher),
            bad,
            tap: RecordTap::default(),
            resumed: progress.resumed(),
            progress,
            extent,
            line_bytes: 0,
            received_bytes: 0,
            block: None,
            mark: None,
            is_after_header: false,
            origin,
            lines: Arc::default(),
            rows: Rows::default(),
            search: None,
            options,
            waker,
            caught_up: None,
        }
    }

    pub(crate) fn with_tap(mut self, tap: RecordTap) -> Self {
        self.tap = tap;
        self
    }

    /// Receives the next event from the thread. Returns the result of the poll if there are no records to parse.
    fn receive(
        &mut self,
        budget: usize,
        out: &mut impl Collector<F::Item>,
    ) -> Result<Option<Poll>> {
        if let Some(poll) = self.search(budget)? {
            return Ok(Some(poll));
        }
        let Some(fetcher) = &self.fetcher else {
            return Ok(Some(Poll::End));
        };

        // An error names its own file; `position` must not blame the last record.
        match fetcher.poll().inspect_err(|_| self.origin.leave())? {
            Received::Pending => return Ok(Some(Poll::Wait(MAX_IDLE_WAIT))),
            Received::End => {
                self.fetcher = None;
                if let Some(mark) = &self.mark {
                    self.bad.leave(&mark.name);
                }
                return Ok(Some(Poll::End));
            }
            Received::Item(Event::Found(number, split)) => self.progress.add(number, split),
            Received::Item(Event::Identified(split, path, identity)) => {
                self.progress.identify(split, path, identity);
            }
            Received::Item(Event::Finished(split)) => {
                self.leave(split)?;
                self.progress.finish(split);
            }
            Received::Item(Event::Forgotten(split)) => {
                self.leave(split)?;
                if self.search.is_none() {
                    self.progress.forget(split);
                }
            }
            Received::Item(Event::CaughtUp(backlog)) => self.caught_up = Some(backlog),
            Received::Item(Event::Signal(signal)) => out.signal(signal)?,
            Received::Item(Event::Oversized(oversized)) => self.refuse(oversized)?,
            Received::Item(Event::Block(block)) => {
                if self.mark.as_ref().is_none_or(|mark| !Arc::ptr_eq(mark, &block.mark)) {
                    self.enter(&block.mark);
                    self.framing = header::framing(&block.mark.header, self.options);
                    // An unusable header is reported at the first line.
                    self.origin.set(1, 0);
                    self.format
                        .begin(&block.mark.header)
                        .map_err(|why| unusable(&why, block.mark.form))?;
                    self.is_after_header = true;
                }

                if self.options.is_followed {
                    let bytes = &block.bytes[block.start..block.end];
                    self.received_bytes += bytes.len() as u64;
                    self.line_bytes =
                        (bytes.len() / memchr::memchr_iter(b'\n', bytes).count().max(1)) as u64;
                }

                let has_quotes =
                    memchr::memchr(b'"', &block.bytes[block.start..block.end]).is_some();
                self.rules.framing = if has_quotes { self.framing } else { Framing::Lines };
                self.rules.line_end = block.mark.line_end;
                self.block = Some(block);
            }
        }
        Ok(None)
    }

    /// Estimates the records that wait in followed files; `None` if there are none.
    fn followed_backlog(&self) -> Option<u64> {
        let in_block = self.block.as_ref().map_or(0, |block| block.end - block.start);
        let bytes =
            (self.extent.arrived_bytes() + in_block as u64).checked_sub(self.received_bytes)?;
        bytes.checked_div(self.line_bytes).filter(|records| *records > 0)
    }

    /// Begins a file, or continues a followed one.
    fn enter(&mut self, mark: &Arc<FileMark>) {
        if let Some(last) = &self.mark
            && last.ranged
            && last.path != mark.path
        {
            self.bad.leave(&last.name);
        }
        self.bad.enter(&mark.name);

        if self.rows.split != Some(mark.split) {
            self.rows = Rows::new(mark.split, self.resumed.contains(&mark.split));
        }
        self.mark = Some(mark.clone());

        let mark = mark.clone();
        let lines = self.lines.clone();
        self.origin.set_file(mark.path.clone());
        self.origin.enter(move |line, offset| lines.describe(&mark, line, offset));
    }

    /// Ends a split. Fails if its file has bad rows only, or starts to search other ranges for a good one.
    fn leave(&mut self, number: usize) -> Result {
        let Some(split) = self.progress.split(number) else {
            return Ok(());
        };

        let file = split.path.display().to_string();
        if split.range.is_none() {
            self.bad.leave(&file);
        }

        // A followed file may still get good rows.
        if self.options.is_followed {
            return Ok(());
        }

        let rows = match self.rows.split {
            Some(current) if current == number => std::mem::take(&mut self.rows),
            _ => Rows::new(number, self.resumed.contains(&number)),
        };
        match split.range {
            None => rows.check(&file).inspect_err(|_| self.origin.leave()),
            Some((0, _)) if !rows.has_good => {
                let format = self.format.clone();
                let search =
                    Search::start(number, split, format, self.options, self.waker.clone())?;
                self.search = Some(search);
                Ok(())
            }
            Some(_) => Ok(()),
        }
    }

    /// Continues the search for a good row in a file whose first range has none.
    fn search(&mut self, budget: usize) -> Result<Option<Poll>> {
        let Some(search) = &mut self.search else {
            return Ok(None);
        };

        let poll = search.poll(budget).inspect_err(|_| self.origin.leave())?;
        if poll.is_none() {
            self.progress.forget(search.split);
            self.search = None;
        }
        Ok(poll)
    }

    fn position_in_block(&self) -> Option<(Arc<FileMark>, u64, u64)> {
        let block = self.block.as_ref()?;
        Some((block.mark.clone(), block.line, block.offset))
    }

    /// Notes that all records before this position have been read. Without a good one, the file is read again after a
    /// recovery: it may have another format, which a corrected program knows.
    fn note(&mut self, mark: &Arc<FileMark>, line: u64, offset: u64) {
        if self.rows.has_good || !self.extent.is_known() {
            self.progress.note(mark, line, offset);
        }
    }

    #[cold]
    fn refuse(&mut self, oversized: Oversized) -> Result {
        let Oversized { mark, raw, length, line, offset, behind } = oversized;
        self.enter(&mark);
        self.origin.set(line, offset);
        self.note(&mark, behind.0, behind.1);

        // The next block may have the same mark, and then doesn't prepare the format.
        self.format.begin(&mark.header).map_err(|why| unusable(&why, mark.form))?;

        let reason = too_long(length, self.rules.max_record_bytes);
        let at = || self.lines.describe(&mark, line, offset);
        self.rows.add_bad(&reason, at);
        self.bad.add(&reason, &raw, length, at)
    }

    #[cold]
    fn reject(&mut self, why: Bad, record: &[u8], line: u64, offset: u64) -> Result {
        let (Bad::Record(reason), Some(mark)) = (&why, &self.mark) else {
            let form = self.mark.as_ref().map(|mark| mark.form);
            return Err(unusable(&why, form.unwrap_or_default()));
        };

        let reason = &name_encoding(reason, mark.form);
        let at = || self.lines.describe(mark, line, offset);
        self.rows.add_bad(reason, at);
        self.bad.add(reason, record, record.len() as u64, at)
    }

    /// Parses at most `budget` records of a block. Returns the numbers of parsed and of emitted records.
    fn parse<C: Collector<F::Item>>(
        &mut self,
        block: &mut Block,
        budget: usize,
        out: &mut C,
    ) -> Result<(usize, usize)> {
        // A format learns from its first record how to read others together.
        let is_first = std::mem::take(&mut self.is_after_header);
        let mut together = 0;
        while !is_first && let Some(lines) = self.parse_together(block, budget - together, out)? {
            together += lines;
        }

        let limit = if is_first { 1 } else { budget - together };
        let (parsed, emitted) = self.parse_each(block, limit, out)?;
        Ok((together + parsed, together + emitted))
    }

    /// Emits at most `budget` lines as one record, if the format can. Returns their number.
    fn parse_together<C: Collector<F::Item>>(
        &mut self,
        block: &mut Block,
        budget: usize,
        out: &mut C,
    ) -> Result<Option<usize>> {
        let Rules { framing, line_end, max_record_bytes } = self.rules;
        let are_plain = framing == Framing::Lines && line_end == LineEnd::Newline;
        if budget == 0 || !are_plain || self.tap.is_wanted() {
            return Ok(None);
        }

        // No line within these bytes can be too long.
        let end = block.end.min(block.start.saturating_add(max_record_bytes));
        let decoded = self.format.decode_together(&block.bytes[block.start..end], budget);
        let Some(Together { record, lines, bytes }) = decoded else { return Ok(None) };

        self.origin.set(block.line, block.offset);
        block.line += lines as u64;
        block.offset += bytes as u64;
        block.start += bytes;
        self.rows.has_good = true;
        self.progress.backlog.records += lines as u64;

        out.collect(Timestamp::MIN, record)?;
        Ok(Some(lines))
    }

    /// Does the same as [`FileReader::parse`], one record at a time.
    fn parse_each<C: Collector<F::Item>>(
        &mut self,
        block: &mut Block,
        budget: usize,
        out: &mut C,
    ) -> Result<(usize, usize)> {
        let mut parsed = 0;
        let mut emitted = 0;
        let Rules { framing, line_end, max_record_bytes } = self.rules;

        while parsed < budget {
            let rest = &block.bytes[block.start..block.end];
            if rest.is_empty() {
                break;
            }
            parsed += 1;

            let end = Cutter::first_end(self.rules, rest);
            let record = trimmed(&rest[..end]);
            let is_rest = line_end.is_rest(&rest[..end]);
            let (line, offset) = (block.line, block.offset);
            self.origin.set(line, offset);

            let lines = if framing == Framing::Lines { 1 } else { line_end.count(&rest[..end]) };
            block.line += lines;
            block.offset += end as u64;
            block.start += end;

            // The thread skips only those too long records that outgrow its buffer.
            let decoded = if record.len() > max_record_bytes {
                Err(Bad::Record(too_long(record.len() as u64, max_record_bytes)))
            } else if is_rest {
                Ok(None)
            } else {
                self.format.decode(record)
            };
            match decoded {
                Ok(Some(item)) => {
                    if self.tap.is_wanted() {
                        self.tap.show(record, Some(describe_quickly(&block.mark, line, offset)));
                    }
                    out.collect(Timestamp::MIN, item)?;
                    emitted += 1;
                }
                Ok(None) => {}
                Err(why) => {
                    self.reject(why, record, line, offset)?;
                    if !self.bad.has_room()? {
                        // The dead letters are written too slowly: the next poll waits for them.
                        break;
                    }
                }
            }
        }

        self.rows.has_good |= emitted > 0;
        self.progress.backlog.records += emitted as u64;
        Ok((parsed, emitted))
    }
}

#[cold]
fn too_long(length: u64, max: usize) -> String {
    format!("it has {length} bytes, more than the {max} of {MAX_RECORD_BYTES}")
}

#[cold]
fn unusable(why: &Bad, form: Form) -> Error {
    let (Bad::File(reason) | Bad::Record(reason)) = why;
    let reason = name_encoding(reason, form);
    Error::user(format_args!("the file can't be read: {reason}"))
}

/// Adds the option for the encoding to the reason why something is not text.
#[cold]
fn name_encoding(reason: &str, form: Form) -> String {
    const NOT_TEXT: &str = "not UTF-8 text";
    let Some((before, after)) = reason.split_once(NOT_TEXT) else {
        return reason.to_owned();
    };
    // The position names the line, in which a byte is hard to find.
    let after = after.split_once(" (byte ").map_or(after, |(after, _)| after);
    match form.encoding {
        Some(encoding) => format!("{before}not {} text{after}", encoding.name()),
        None => format!(
            "{before}{NOT_TEXT}{after}; if it has another encoding, name that with \
             {WESTERN_ENCODING}"
        ),
    }
}

impl<F: Format> SourceReader for FileReader<F> {
    type Item = F::Item;

    fn poll<C: Collector<F::Item>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if !self.bad.has_room()? {
            return Ok(Poll::Wait(Duration::from_millis(1)));
        }

        // Records that are not emitted count too: a long run of bad ones must not delay a barrier.
        let mut parsed = 0;
        let mut emitted = 0;
        while parsed < budget {
            let Some(mut block) = self.block.take() else {
                match self.receive(budget - parsed, out)? {
                    None => continue,
                    // Report the records first; the next poll returns the end or the pause again.
                    Some(_) if emitted > 0 => break,
                    Some(other) => return Ok(other),
                }
            };

            let before = block.start;
            let result = self.parse(&mut block, budget - parsed, out);
            let done = block.start == block.end;
            debug_assert!(done || block.start > before || budget == 0);

            if done {
                self.note(&block.mark, block.line, block.offset);
                if let Some(fetcher) = &self.fetcher {
                    fetcher.recycle(block.bytes);
                }
            } else {
                self.block = Some(block);
            }

            let (more, good) = result?;
            parsed += more;
            emitted += good;
            if !done && !self.bad.has_room()? {
                break;
            }
        }

        Ok(Poll::Read(emitted))
    }

    fn position(&self) -> String {
        self.origin.describe().unwrap_or_default()
    }

    fn pending(&self) -> Option<u64> {
        self.progress.pending().or_else(|| self.followed_backlog())
    }

    fn has_caught_up(&self) -> bool {
        self.caught_up.is_some()
    }

    fn known_backlog(&mut self) -> splits::Backlog {
        self.caught_up.unwrap_or(splits::Backlog::Unknown)
    }

    fn dead_letters(&self) -> u64 {
        self.bad.count()
    }

    fn progress(&self) -> Option<(u64, u64)> {
        self.extent.progress()
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        // `poll` notes a block only once all its records are parsed.
        if let Some((mark, line, offset)) = self.position_in_block() {
            self.note(&mark, line, offset);
        }

        self.bad.flush()?;
        self.progress.save()
    }

    fn positions(&self) -> Vec<String> {
        self.progress.positions()
    }

    fn close(&mut self) -> Result {
        self.fetcher = None;
        self.block = None;
        self.bad.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.bad.flushed()
    }
}
