//! Jobs of the example `rush`, for tests of the autoscaler.

use crate::cluster::Cluster;
use crate::processes::example;
use serde_json::Value;
use std::process::Command;
use tidegate::engine::clock::Clock;

/// Settings with which the autoscaler decides within seconds.
pub const HASTY: &[(&str, &str)] = &[
    ("TIDEGATE__JOB__AUTOSCALER__ENABLED", "true"),
    ("TIDEGATE__JOB__AUTOSCALER__METRICS__WINDOW", "6 s"),
    ("TIDEGATE__JOB__AUTOSCALER__STABILIZATION__INTERVAL", "1 s"),
    ("TIDEGATE__JOB__AUTOSCALER__SCALE_DOWN__INTERVAL", "4 s"),
];

/// Submits a job with these options and environment variables. Its first order is due now.
pub fn submit(cluster: &Cluster, options: &str, variables: &[(&str, &str)]) -> String {
    let mut command = Command::new(example("rush"));
    command.args(options.split_whitespace()).envs(variables.iter().copied());
    command.args(["--start", &Clock::System.now().0.to_string()]);
    cluster.submit(command.arg("--checkpoint-dir").arg(cluster.folder().join("checkpoints")))
}

/// Returns a job's entry in the status of the autoscaler.
pub fn scaling_of(cluster: &Cluster, job: &str) -> Value {
    let status = cluster.get("/tidegate/v1/scaling");
    let mut jobs = status["jobs"].as_array().into_iter().flatten();
    jobs.find(|one| one["id"] == job).cloned().unwrap_or_default()
}

/// Returns the sentences of the decisions about a job.
pub fn decisions(cluster: &Cluster, job: &str) -> Vec<String> {
    let scaling = scaling_of(cluster, job);
    let decisions = scaling["decisions"].as_array().into_iter().flatten();
    decisions.filter_map(|decision| Some(decision["text"].as_str()?.to_owned())).collect()
}
