//! Logs the output of a job's process line by line, with the names of the job and the process.

/// The target of these messages.
pub const TARGET: &str = "tidegate::output";

/// The longest line. Longer ones are split.
const MAX_LINE_BYTES: usize = 16 << 10;

/// The output of one process.
pub(super) struct LoggedLines {
    job: String,
    process: String,
    /// The beginning of a line whose end has not been printed yet.
    begun: Vec<u8>,
}

impl LoggedLines {
    /// Creates the output of the process with this key.
    pub fn new(key: &str) -> Self {
        let (job, process) = key.split_once('/').unwrap_or(("", key));
        LoggedLines { job: job.to_owned(), process: process.to_owned(), begun: Vec::new() }
    }

    /// Logs the lines that are complete.
    pub fn add(&mut self, output: &[u8]) {
        for piece in output.split_inclusive(|byte| *byte == b'\n') {
            self.begun.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.begun.len() > MAX_LINE_BYTES {
                self.log();
            }
        }
    }

    fn log(&mut self) {
        let line = String::from_utf8_lossy(&self.begun);
        let line = line.trim_end();
        let job = &self.job;
        let process = &self.process;
        tracing::info!(target: TARGET, job, process, "{line}");
        self.begun.clear();
    }
}

impl Drop for LoggedLines {
    fn drop(&mut self) {
        if !self.begun.is_empty() {
            self.log();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::captured_log::capture;

    #[test]
    fn each_line_is_logged_with_its_process() {
        let messages = capture(tracing::Level::INFO, || {
            let mut lines = LoggedLines::new("ab/1/master");
            lines.add(b"one\ntw");
            lines.add("o\n\u{fc}".as_bytes());
        });
        let expected = ["one", "two", "\u{fc}"]
            .map(|line| format!("INFO {line} job=\"ab\" process=\"1/master\""));
        assert_eq!(messages, expected);
    }
}
