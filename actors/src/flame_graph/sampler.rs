//! Samples the stacks of working threads with the signal SIGPROF.

use super::{IN_USE, Stack};
use crate::system::pause::pause;
use nix::sys::signal::{Signal, raise};
use pprof::{Frames, ProfilerGuard, ProfilerGuardBuilder};
use std::time::{Duration, Instant};
use tidegate_engine::sync::Mutex;

/// Samples per second of processor time.
const SAMPLING_FREQUENCY: i32 = 199;

/// Held while a flame graph is recorded, as the process has only one timer for the signal.
static PROFILER: Mutex<()> = Mutex::new(());

/// Samples the stacks of a thread for some time.
pub(super) fn sample(thread: &str, time: Duration) -> Result<Vec<Stack>, String> {
    let Some(_profiler) = PROFILER.try_lock() else {
        return Err(IN_USE.to_owned());
    };

    warm_up()?;
    let profiler = start(SAMPLING_FREQUENCY)?;
    let end = Instant::now() + time;
    while let Some(rest) = end.checked_duration_since(Instant::now()) {
        pause(rest);
    }

    let report = profiler.report().build_unresolved();
    // Stop the signals before the names are looked up, which takes long.
    drop(profiler);
    let report = report.map_err(|error| format!("could not read the stacks: {error}"))?;

    let stacks: Vec<Stack> = report
        .data
        .into_iter()
        .filter(|(frames, _)| frames.thread_name[..frames.thread_name_length] == *thread.as_bytes())
        .map(|(frames, count)| (names(&Frames::from(frames)), count.max(0) as u64))
        .collect();
    if !stacks.is_empty() && stacks.iter().all(|(names, _)| names.is_empty()) {
        return Err(
            "could not name any function: the program has no symbols; build it without `strip`"
                .to_owned(),
        );
    }
    Ok(stacks)
}

fn start(frequency: i32) -> Result<ProfilerGuard<'static>, String> {
    ProfilerGuardBuilder::default()
        .frequency(frequency)
        .build()
        .map_err(|error| format!("could not sample stacks: {error}"))
}

/// Handles the first signal on this thread.
///
/// The first signal reads the tables for unwinding and allocates memory for them. It must not interrupt a thread that is
/// allocating, so it is sent before the timer starts.
fn warm_up() -> Result<(), String> {
    let _slow = start(1)?;
    raise(Signal::SIGPROF).map_err(|error| format!("could not send a signal: {error}"))
}

/// Returns the names of a stack's functions, from the thread's start on.
fn names(frames: &Frames) -> Vec<String> {
    frames
        .frames
        .iter()
        .rev()
        .flat_map(|inlined| inlined.iter().rev())
        .filter(|symbol| symbol.name.is_some())
        .map(pprof::Symbol::name)
        .collect()
}
