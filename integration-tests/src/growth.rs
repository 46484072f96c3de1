//! Helpers for `make growth` and `make growth-cluster`, which count the costs of the example `accounts`.

use crate::processes::example;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fmt, fs};

/// Names the optimised example in the long form.
const VARIABLE: &str = "TIDEGATE_GROWTH";

/// Returns `true` if the long form runs.
pub fn is_long() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// Returns the example `accounts`.
pub fn accounts() -> PathBuf {
    env::var_os(VARIABLE).map_or_else(|| example("accounts"), PathBuf::from)
}

/// The resources of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Usage {
    /// The most resident memory so far.
    pub peak_megabytes: u64,
    /// The resident memory now, without mapped files.
    pub own_kilobytes: u64,
    /// The threads now.
    pub threads: u64,
    /// The processor time so far.
    pub cpu: Duration,
    /// The bytes that it has written so far, which include the frames between workers. Linux doesn't count those of `send`.
    pub written_bytes: u64,
}

impl Usage {
    /// Returns the resources of a process; zero if it has ended.
    pub fn of(process: u32) -> Self {
        let read = |file: &str| fs::read_to_string(format!("/proc/{process}/{file}"));
        let status = read("status").unwrap_or_default() + &read("io").unwrap_or_default();
        let number = |name: &str| {
            let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
            rest.split_whitespace().next()?.parse::<u64>().ok()
        };

        // The times in user and kernel mode are the 12th and 13th field after the name, in hundredths of a second.
        let stat = read("stat").unwrap_or_default();
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 =
            fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();

        Usage {
            peak_megabytes: number("VmHWM:").unwrap_or(0) / 1_000,
            own_kilobytes: number("RssAnon:").unwrap_or(0),
            threads: number("Threads:").unwrap_or(0),
            cpu: Duration::from_millis(10 * ticks),
            written_bytes: number("wchar:").unwrap_or(0),
        }
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} MB, {} threads", self.peak_megabytes, self.threads)
    }
}
