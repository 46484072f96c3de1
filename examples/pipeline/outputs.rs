//! The outputs of a pipeline: charged payments, invalid ones, and those that were given up.

use super::{Options, Payment};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tidegate::println;

/// A payment that was not charged, with the reason.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failed {
    pub payment: Payment,
    pub reason: String,
}

impl Failed {
    /// Creates a failed payment.
    pub fn new(payment: Payment, reason: String) -> Self {
        Failed { payment, reason }
    }
}

/// The folders that a pipeline writes to. Their files contain a line of JSON for each payment.
pub struct Outputs {
    pub charged: PathBuf,
    pub invalid: PathBuf,
    pub given_up: PathBuf,
    _temporary: Option<TempDir>,
}

impl Outputs {
    /// Names the folders.
    pub fn new(options: &Options) -> Result<Self> {
        let temporary = match options.output {
            Some(_) => None,
            None => Some(tempfile::tempdir().context("could not create a folder for the outputs")?),
        };
        let folder = temporary.as_ref().map(TempDir::path);
        let folder = folder.or(options.output.as_deref()).unwrap_or(Path::new("."));
        Ok(Outputs {
            charged: folder.join("charged"),
            invalid: folder.join("invalid"),
            given_up: folder.join("given-up"),
            _temporary: temporary,
        })
    }

    /// Prints the number of payments in each output. Fails if a payment is missing or was written twice.
    pub fn account(&self, records: u64) -> Result<()> {
        let [charged, invalid, given_up] =
            [&self.charged, &self.invalid, &self.given_up].map(|folder| payments(folder));
        let (charged, invalid, given_up) = (charged?, invalid?, given_up?);
        println!(
            "{records} payments: {} charged, {} invalid, {} given up",
            charged.len(),
            invalid.len(),
            given_up.len()
        );
        let mut all = [charged, invalid, given_up].concat();
        all.sort_unstable();
        let differs = all.iter().copied().zip(0..).find(|(id, want)| id != want);
        ensure!(
            differs.is_none() && all.len() as u64 == records,
            "{} payments were written, and one is missing or duplicated: {differs:?}",
            all.len()
        );
        println!("None is missing, and none is there twice.");
        Ok(())
    }
}

/// Reads the numbers of the payments in the files of a folder.
fn payments(folder: &Path) -> Result<Vec<u64>> {
    #[derive(Deserialize)]
    struct Line {
        payment: Payment,
    }
    let mut found = Vec::new();
    for entry in
        fs::read_dir(folder).with_context(|| format!("could not read {}", folder.display()))?
    {
        let entry = entry?;
        // The sink keeps its lock in a hidden file.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        for line in fs::read_to_string(entry.path())?.lines() {
            found.push(serde_json::from_str::<Line>(line)?.payment.id);
        }
    }
    Ok(found)
}
