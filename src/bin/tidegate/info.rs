//! `tidegate info`: this build and machine, and the defaults and ports of jobs.

use std::env::consts::{ARCH, OS};
use tidegate::actors::threads::available_cores;
use tidegate::engine::constants::{self, job_manager_web_ui};
use tidegate::engine::exchange::ChannelSettings;
use tidegate::engine::graph::JobSettings;

/// Returns a line for each fact.
pub(crate) fn text() -> String {
    let build = [
        ("tidegate", env!("CARGO_PKG_VERSION").to_owned()),
        ("built for", format!("{ARCH} on {OS}")),
        ("cores", available_cores().to_string()),
    ];
    build
        .into_iter()
        .chain(defaults())
        .chain(ports())
        .map(|(name, value)| format!("{name:<22}{value}\n"))
        .collect()
}

fn defaults() -> Vec<(&'static str, String)> {
    // All fields are named, so that the compiler asks for each new setting.
    let JobSettings {
        parallelism,
        rescaled: _,
        max_parallelism,
        channels,
        slice,
        slice_micros,
        checkpoints: _,
        state: _,
    } = JobSettings::default();
    let ChannelSettings {
        initial_credits,
        max_credits,
        credit_bytes,
        batch_records,
        flush_interval_ms,
        check_grammar: _,
        check_wire: _,
        mode: _,
    } = channels;

    vec![
        ("parallelism", parallelism.to_string()),
        ("max parallelism", max_parallelism.to_string()),
        ("source slice", format!("{slice} records in {slice_micros} µs")),
        ("channel credits", format!("{initial_credits} to {max_credits} records")),
        ("credit", format!("{credit_bytes} bytes")),
        ("batch", format!("{batch_records} records")),
        ("flush interval", format!("{flush_interval_ms} ms")),
        ("checkpoint interval", seconds(constants::DEFAULT_CHECKPOINT_INTERVAL)),
        ("checkpoint timeout", seconds(constants::DEFAULT_CHECKPOINT_TIMEOUT)),
        ("checkpoints kept", constants::DEFAULT_RETAINED_CHECKPOINTS.to_string()),
        ("state folder", constants::DEFAULT_STATE_DIR.to_owned()),
        ("operators' buffers", format!("{} bytes", constants::DEFAULT_MAX_MEMORY)),
        ("turn timeout", seconds(constants::DEFAULT_TURN_PATIENCE)),
        ("stop timeout", seconds(constants::DEFAULT_STOP_PATIENCE)),
        ("TaskManager timeout", seconds(constants::DEFAULT_TASK_MANAGER_TIMEOUT)),
    ]
}

fn ports() -> [(&'static str, String); 2] {
    [
        ("port", format!("{} for the dashboard and JobManagers", constants::JOB_MANAGER_HTTP_PORT)),
        ("dashboard", job_manager_web_ui(constants::DEFAULT_HOST)),
    ]
}

fn seconds(duration: std::time::Duration) -> String {
    format!("{} s", duration.as_secs())
}
