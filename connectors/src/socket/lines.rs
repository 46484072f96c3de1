//! Splits the bytes of a connection into whole lines.
//!
//! Lines end with a newline; a carriage return inside a line is data. Some instruments and scanners send carriage
//! returns alone. Their lines must not wait for a newline that never comes, so a connection that has sent none for a
//! while counts as one of these. Waiting for a pause or the end would not do: instruments may send for ever.

use super::read::{BLOCK, Event};
use memchr::{memchr, memrchr};
use std::time::{Duration, Instant};

/// The time after the first carriage return in which a newline may still come.
pub(super) const NEWLINE_TIMEOUT: Duration = Duration::from_secs(5);

/// The bytes that end the lines of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineEnd {
    /// No newline has come so far. The first carriage return came at this time.
    Unknown(Option<Instant>),
    Newline,
    /// Carriage returns, and newlines too. `true` if the last byte was a carriage return.
    CarriageReturn(bool),
}

/// Splits received bytes into whole lines.
pub(super) struct Lines {
    /// The beginning of a line that has no end yet.
    kept: Vec<u8>,
    /// The length so far of a line that is too long; 0 for other lines.
    skipped: u64,
    max: usize,
    line_end: LineEnd,
}

impl Lines {
    /// Creates the splitter of a new connection.
    pub(super) fn new(max: usize) -> Self {
        Lines { kept: Vec::new(), skipped: 0, max, line_end: LineEnd::Unknown(None) }
    }

    /// Returns the longest time to wait for more bytes; `None` for no limit. After it, call
    /// [`Lines::end_with_returns`].
    pub(super) fn timeout(&self) -> Option<Duration> {
        let LineEnd::Unknown(Some(since)) = self.line_end else {
            return None;
        };
        // A socket rejects a timeout of zero.
        let left = NEWLINE_TIMEOUT.saturating_sub(since.elapsed());
        Some(left.max(Duration::from_millis(1)))
    }

    /// Adds received bytes. Returns `false` if the receiver of the events is gone.
    pub(super) fn push_bytes(&mut self, bytes: &[u8], send: &mut dyn FnMut(Event) -> bool) -> bool {
        match &mut self.line_end {
            LineEnd::Newline => return self.push_lines(bytes, send),
            LineEnd::CarriageReturn(after_return) => {
                let bytes = with_newlines(bytes, after_return);
                return self.push_lines(&bytes, send);
            }
            LineEnd::Unknown(_) if memchr(b'\n', bytes).is_some() => {
                self.line_end = LineEnd::Newline;
                return self.push_lines(bytes, send);
            }
            LineEnd::Unknown(since) if memchr(b'\r', bytes).is_some() => {
                since.get_or_insert_with(Instant::now);
            }
            LineEnd::Unknown(_) => {}
        }

        let LineEnd::Unknown(Some(since)) = self.line_end else {
            return self.push_lines(bytes, send);
        };
        if self.skipped > 0 {
            // The current line was too long before its first carriage return.
            return self.end_with_returns(send) && self.push_bytes(bytes, send);
        }

        self.kept.extend_from_slice(bytes);
        let is_overdue = since.elapsed() >= NEWLINE_TIMEOUT;
        if is_overdue || self.kept.len() > self.max.max(BLOCK) {
            return self.end_with_returns(send);
        }
        true
    }

    /// Ends lines with carriage returns from now on, unless a newline has come.
    pub(super) fn end_with_returns(&mut self, send: &mut dyn FnMut(Event) -> bool) -> bool {
        if !matches!(self.line_end, LineEnd::Unknown(_)) {
            return true;
        }

        self.line_end = LineEnd::CarriageReturn(false);
        if self.skipped > 0 {
            return true;
        }
        let kept = std::mem::take(&mut self.kept);
        self.push_bytes(&kept, send)
    }

    /// Adds bytes whose lines end with newlines.
    fn push_lines(&mut self, mut bytes: &[u8], send: &mut dyn FnMut(Event) -> bool) -> bool {
        if self.skipped > 0 {
            let Some(newline) = memchr(b'\n', bytes) else {
                self.skipped += bytes.len() as u64;
                return true;
            };
            self.skipped += newline as u64;
            bytes = &bytes[newline + 1..];
            if !self.finish(send) {
                return false;
            }
        }

        let end = memrchr(b'\n', bytes).map_or(0, |at| at + 1);
        if end > 0 {
            let mut whole = std::mem::take(&mut self.kept);
            whole.extend_from_slice(&bytes[..end]);
            if !send(Event::Lines(whole)) {
                return false;
            }
        }

        self.kept.extend_from_slice(&bytes[end..]);
        if self.kept.len() > self.max {
            self.skipped = self.kept.len() as u64;
            // A dead letter holds only the beginning. The rest is counted, so memory stays bounded.
            self.kept.truncate(BLOCK);
        }
        true
    }

    /// Drops the current line, unless it is too long already.
    pub(super) fn drop_unfinished(&mut self) {
        if self.skipped == 0 && !self.kept.is_empty() {
            let bytes = self.kept.len();
            tracing::warn!(bytes, "dropped a line that the connection has cut off");
            self.kept.clear();
        }
    }

    /// Ends the current line.
    pub(super) fn finish(&mut self, send: &mut dyn FnMut(Event) -> bool) -> bool {
        let kept = std::mem::take(&mut self.kept);
        match std::mem::take(&mut self.skipped) {
            0 if kept.is_empty() => true,
            0 => send(Event::Lines(kept)),
            length => send(Event::TooLong(kept, length)),
        }
    }
}

/// Replaces `\r` and `\r\n` with newlines. `after_return` is `true` if the byte before `bytes` was a carriage return.
fn with_newlines(bytes: &[u8], after_return: &mut bool) -> Vec<u8> {
    let mut lines = Vec::with_capacity(bytes.len());
    for byte in bytes {
        let is_rest = *byte == b'\n' && *after_return;
        *after_return = *byte == b'\r';
        if !is_rest {
            lines.push(if *after_return { b'\n' } else { *byte });
        }
    }
    lines
}
