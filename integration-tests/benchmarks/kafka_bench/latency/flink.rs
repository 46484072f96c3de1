//! Runs the job that writes exactly once on Flink: `integration-tests/flink/latency/Latency.java`.

use crate::{Bench, INPUT, OUTPUT};
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// A JVM that is killed when this is dropped.
pub struct FlinkRelay {
    process: Child,
    _folder: TempDir,
}

impl FlinkRelay {
    /// Starts the job, and waits until it has created its values.
    pub fn start(bench: &Bench, classpath: &str, keys: u64, interval_ms: u64) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let opens = ["lang", "util", "util.concurrent"];
        let process = Command::new("java")
            .args(opens.map(|name| format!("--add-opens=java.base/java.{name}=ALL-UNNAMED")))
            .args(["-Xms2g", "-Xmx2g", "-Dlog4j2.level=OFF", "-cp", classpath, "Latency"])
            .args(["--broker", &bench.options.bootstrap, "--input", INPUT, "--output", OUTPUT])
            .args(["--keys", &keys.to_string(), "--interval", &interval_ms.to_string()])
            .arg("--folder")
            .arg(folder.path())
            .env_remove("LD_PRELOAD")
            .stdout(Stdio::piped())
            .spawn()
            .context("could not start java")?;

        let mut relay = FlinkRelay { process, _folder: folder };
        let output = BufReader::new(relay.process.stdout.take().expect("it is piped"));
        let is_ready = output.lines().map_while(Result::ok).any(|line| line == "ready");
        ensure!(is_ready, "Flink's job has ended; its error is above");
        Ok(relay)
    }
}

impl Drop for FlinkRelay {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}
