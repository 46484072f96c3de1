//! Shows a job on its dashboard in the terms of its script. No result depends on this.

pub mod explanation;
pub mod state;

/// The dashboard's advice for programs in Rust, and that for a script.
pub const ADVICE: &[(&str, &str)] = &[
    (
        "set `idle_after` in the watermark strategy",
        "SET 'table.exec.source.idle-timeout' = '1 min'",
    ),
    ("Allow more disorder in the watermark strategy", "Raise the delay of the table's WATERMARK"),
    (", or put `rebalance()` before the expensive operators", ""),
];
