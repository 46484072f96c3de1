//! Shows a job's progress on stderr, from a separate thread for which the job never waits.
//!
//! On a terminal, one line is rewritten. Other outputs, such as a log file, get a new line every few seconds.

use crate::monitoring::telemetry::Telemetry;
use crate::system::stderr;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tidegate_engine::flow::PressureLevel;
use tidegate_engine::job::Job;
use tidegate_engine::observe::SubtaskSnapshot;
use tidegate_engine::time::Timestamp;

const TERMINAL_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Period over which the present rate is measured.
const RATE_PERIOD: Duration = Duration::from_secs(1);

/// Shortest time without an answer of an external system that is shown.
const MIN_SILENCE: Duration = Duration::from_secs(3);

/// The jobs whose progress is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProgressMode {
    /// Jobs with bounded input.
    Auto,
    /// All jobs.
    On,
    /// No jobs.
    #[default]
    Off,
}

impl ProgressMode {
    /// Returns `true` if the progress of `job` is shown.
    pub fn applies_to(self, job: &Job) -> bool {
        match self {
            ProgressMode::Auto => job.bounded,
            ProgressMode::On => true,
            ProgressMode::Off => false,
        }
    }
}

/// The numbers in one line of progress.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Figures {
    /// Time since the job started.
    pub elapsed: Duration,
    /// Records that sources read.
    pub read: u64,
    /// Share of a bounded input that was read, 0 to 1. With several sources, the smallest share counts.
    pub done: Option<f64>,
    /// Records that sinks wrote.
    pub written: u64,
    /// Late records.
    pub late: u64,
    /// Records that could not be parsed.
    pub dead_letters: u64,
    /// Lowest watermark of all vertices that have one.
    pub watermark: Option<Timestamp>,
    /// Vertex with the highest pressure, unless that is healthy.
    pub pressed: Option<(String, f64)>,
    /// Vertex whose external system has not answered for the longest time, with that time. `None` if it is short.
    pub silent: Option<(String, Duration)>,
}

/// Formats lines of progress. Earlier lines are kept to calculate the rate.
#[derive(Debug, Default)]
pub struct Progress {
    before: Vec<(Duration, u64)>,
}

impl Progress {
    /// Returns the next line, without a line break.
    pub fn line(&mut self, now: &Figures) -> String {
        let rate = self.rate(now);
        let mut line = format!("{:.1} s", now.elapsed.as_secs_f64());
        // Writing into a string cannot fail.
        if let Some(done) = now.done {
            let _ = write!(line, "  {:.0} % done", (done * 100.0).floor());
        }
        let _ = write!(line, "  read {} ({}/s)", grouped(now.read), grouped(rate));
        let _ = write!(line, "  written {}", grouped(now.written));

        for (name, count) in [("late", now.late), ("dead letters", now.dead_letters)] {
            if count > 0 {
                let _ = write!(line, "  {name} {}", grouped(count));
            }
        }
        if let Some(at) = now.watermark {
            let _ = write!(line, "  watermark {at}");
        }

        if let Some((vertex, pressure)) = &now.pressed {
            let level = PressureLevel::of(*pressure).to_string().to_lowercase();
            let _ = write!(line, "  {level} at '{vertex}'");
        }
        if let Some((vertex, lasts)) = &now.silent {
            let seconds = lasts.as_secs();
            let _ = write!(line, "  no answer to '{vertex}' for {seconds} s");
        }
        line
    }

    fn rate(&mut self, now: &Figures) -> u64 {
        // Keeps the newest line that is old enough: the next rate is measured from it.
        let outdated = self
            .before
            .iter()
            .take_while(|(at, _)| now.elapsed.saturating_sub(*at) >= RATE_PERIOD)
            .count();
        self.before.drain(..outdated.saturating_sub(1));

        let (at, read) = self.before.first().copied().unwrap_or_default();
        self.before.push((now.elapsed, now.read));
        let seconds = now.elapsed.saturating_sub(at).as_secs_f64();
        if seconds > 0.0 { (now.read.saturating_sub(read) as f64 / seconds) as u64 } else { 0 }
    }
}

/// Formats a number with commas, such as `1,234,567`.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

impl Figures {
    /// Returns the present numbers of a job.
    pub fn of(telemetry: &Telemetry) -> Self {
        let job = &telemetry.job;
        let subtasks = telemetry.stats.snapshot();
        let has_operator = |s: &&SubtaskSnapshot, kind: &str| {
            job.vertices[s.vertex_id as usize]
                .operators
                .iter()
                .map(|operator| &job.operators[operator.0 as usize])
                .any(|operator| operator.kind == kind && !operator.is_hidden)
        };
        let sources = subtasks.iter().filter(|s| has_operator(s, "source"));
        let sinks = subtasks.iter().filter(|s| has_operator(s, "sink"));
        let done = share_read(sources.clone());
        let rejected_by_sinks = (0..)
            .zip(&job.operators)
            .filter(|(_, operator)| operator.kind == "sink")
            .map(|(id, _)| telemetry.stats.probes.read(id, |found| found.rejections.count))
            .sum();

        // `MAX` marks the end of the input.
        let is_time = |at: &i64| *at != Timestamp::MAX.0;
        let silent = subtasks
            .iter()
            .max_by_key(|s| s.silence_ms)
            .filter(|s| s.silence_ms >= MIN_SILENCE.as_millis() as u64);
        let pressed = telemetry
            .pressure
            .highest()
            .filter(|report| PressureLevel::of(report.pressure) > PressureLevel::Healthy);

        Figures {
            elapsed: telemetry.began.elapsed(),
            read: sources.map(|s| s.records_in).sum(),
            done,
            written: sinks.map(|s| s.records_out).sum::<u64>().saturating_sub(rejected_by_sinks),
            late: subtasks.iter().map(|s| s.late).sum(),
            dead_letters: subtasks.iter().map(|s| s.dead_letters).sum(),
            watermark: subtasks
                .iter()
                .filter_map(|s| s.watermark)
                .filter(is_time)
                .min()
                .map(Timestamp),
            pressed: pressed.map(|report| (report.vertex, report.pressure)),
            silent: silent.map(|s| (s.vertex.clone(), Duration::from_millis(s.silence_ms))),
        }
    }
}

/// Returns the lowest share of its input that any source has read; `None` if the size of an input is unknown.
fn share_read<'a>(sources: impl Iterator<Item = &'a SubtaskSnapshot>) -> Option<f64> {
    let mut inputs: BTreeMap<u32, (u64, u64)> = BTreeMap::new();
    for subtask in sources {
        let (read, size) = inputs.entry(subtask.vertex_id).or_default();
        *read += subtask.input_read;
        *size += subtask.input_size;
    }

    if inputs.values().any(|(_, size)| *size == 0) {
        return None;
    }
    Some(inputs.values().map(|(read, size)| *read as f64 / *size as f64).fold(1.0, f64::min))
}

/// A thread that shows progress until it is dropped.
#[derive(Debug)]
pub struct ProgressThread {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl ProgressThread {
    /// Shows a job's progress on stderr. Shows nothing if the thread can't be started.
    pub fn start(telemetry: Telemetry) -> Self {
        let (stop, stopped) = mpsc::channel::<()>();
        let terminal = io::stderr().is_terminal();
        let period = if terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };

        let show = move || {
            let mut progress = Progress::default();
            let mut shown = false;
            let finished = loop {
                match stopped.recv_timeout(period) {
                    Ok(()) => break true,
                    Err(RecvTimeoutError::Disconnected) => break false,
                    Err(RecvTimeoutError::Timeout) => {
                        print(terminal, &progress.line(&Figures::of(&telemetry)));
                        shown = true;
                    }
                }
            };

            if finished {
                // A new `Progress` has no earlier lines, so it shows the rate of the whole job.
                print(terminal, &Progress::default().line(&Figures::of(&telemetry)));
            } else if shown && terminal {
                print(terminal, &progress.line(&Figures::of(&telemetry)));
            }
            stderr::keep_line();
        };

        let thread = thread::Builder::new().name("tidegate-progress".into()).spawn(show).ok();
        ProgressThread { stop: Some(stop), thread }
    }

    /// Shows a last line with the totals of the job. Must only be called if the job has succeeded.
    pub fn finish(self) {
        if let Some(stop) = &self.stop {
            let _ = stop.send(());
        }
    }
}

impl Drop for ProgressThread {
    fn drop(&mut self) {
        // Closing the channel ends the thread, for which `join` waits.
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn print(terminal: bool, line: &str) {
    if terminal {
        stderr::rewrite_line(line);
    } else {
        stderr::print_line(format_args!("{line}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64, read: u64) -> Figures {
        Figures { elapsed: Duration::from_millis(ms), read, ..Figures::default() }
    }

    #[test]
    fn a_line_leaves_out_numbers_that_are_zero_or_unknown() {
        let quiet = Progress::default().line(&at(500, 1_000));
        assert_eq!(quiet, "0.5 s  read 1,000 (2,000/s)  written 0");
        let full = Figures {
            done: Some(0.429),
            written: 12,
            late: 3,
            dead_letters: 1_234_567,
            watermark: Some(Timestamp(0)),
            pressed: Some(("count -> out".into(), 0.7)),
            silent: Some(("orders".into(), Duration::from_millis(12_400))),
            ..at(2_000, 100)
        };
        assert_eq!(
            Progress::default().line(&full),
            "2.0 s  42 % done  read 100 (50/s)  written 12  late 3  dead letters 1,234,567  \
             watermark 1970-01-01T00:00:00Z  high pressure at 'count -> out'  no answer to 'orders' for 12 s"
        );
    }

    #[test]
    fn the_smallest_share_that_any_source_has_read_is_shown() {
        let subtask = |vertex_id, input_read, input_size| SubtaskSnapshot {
            vertex_id,
            input_read,
            input_size,
            ..SubtaskSnapshot::default()
        };
        let mut subtasks = vec![subtask(0, 10, 10), subtask(1, 0, 50), subtask(1, 30, 50)];
        assert_eq!(share_read(subtasks.iter()), Some(0.3));
        subtasks.push(subtask(2, 0, 0));
        assert_eq!(share_read(subtasks.iter()), None, "one size is unknown");
    }

    #[test]
    fn the_rate_is_that_of_the_last_second() {
        let mut progress = Progress::default();
        let mut rates = Vec::new();
        // A thousand per second for two seconds, then standstill.
        for (ms, read) in [(500, 500), (1_000, 1_000), (1_500, 1_500), (2_000, 2_000)] {
            rates.push(progress.rate(&at(ms, read)));
        }
        for ms in [2_500, 3_000, 3_500] {
            rates.push(progress.rate(&at(ms, 2_000)));
        }
        assert_eq!(rates, [1_000, 1_000, 1_000, 1_000, 500, 0, 0]);
        assert!(progress.before.len() < 5);
    }

    #[test]
    fn numbers_have_thousands_separators() {
        for (number, text) in [(0, "0"), (999, "999"), (1_000, "1,000"), (12_345_678, "12,345,678")]
        {
            assert_eq!(grouped(number), text);
        }
    }
}
