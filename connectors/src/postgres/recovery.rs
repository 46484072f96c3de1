//! The beginning of an attempt: its identity, and the commits of the restored checkpoint.

use super::epoch::Epoch;
use super::rules::Rules;
use super::transactions::Rows;
use serde::{Deserialize, Serialize};
use tidegate_engine::checkpoint::codec;
use tidegate_engine::copies::Mirror;
use tidegate_engine::error::Result;
use tidegate_engine::hash::random;
use tidegate_engine::sink::{JobRun, RecoveryContext};

/// The identity of an attempt, in the markers of its commits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Attempt {
    /// Random, because the transactions of another attempt may have the same names. It ends with the number of its table.
    pub(super) id: String,
    /// The sink of this job, the same in all its runs.
    pub(super) sink: String,
}

impl Attempt {
    /// Creates the identity of a new attempt.
    pub(super) fn new(context: &RecoveryContext<'_>, run: Option<&JobRun>) -> Self {
        let mut sink = sink_name(context.job(), &context.uid());
        // Not the location, which may be that of another job's checkpoints on another machine.
        let job = run.and_then(|run| run.job_id.as_ref().or(run.checkpoints.as_ref()));
        if let Some(job) = job {
            sink = format!("{sink} of {job}");
        }

        let id = format!("{:016x}{:016x}", random(), random());
        Attempt { id, sink }
    }
}

/// Returns the start of a sink's name in the markers.
pub(super) fn sink_name(job: &str, uid: &str) -> String {
    format!("{job}/{uid}")
}

/// The result of a recovery, for the subtasks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Begun {
    pub(super) attempt: Attempt,
    /// The tables that other sinks and subtasks of the job write.
    pub(super) others: Vec<String>,
    /// Only for a sink of changes.
    pub(super) rules: Option<Rules>,
    pub(super) mirror: Mirror,
}

/// Decodes the epochs of a checkpoint.
pub(super) fn decode(committables: &[Vec<u8>]) -> Result<Vec<Epoch>> {
    // Earlier versions end before the last field, and a zero is `None` for it.
    let decode = |bytes: &Vec<u8>| {
        codec::decode(bytes).or_else(|_| codec::decode(&[&bytes[..], &[0]].concat()))
    };
    committables.iter().map(decode).collect()
}

/// Commits the restored epochs of several sinks. An epoch waits for that of another sink to which its rows refer.
pub(super) fn commit_restored<T: Serialize>(mut all: Vec<(Rows<T>, Vec<Epoch>)>) -> Result {
    loop {
        let count = |all: &[(Rows<T>, Vec<Epoch>)]| {
            all.iter().map(|(_, epochs)| epochs.len()).sum::<usize>()
        };
        let before = count(&all);
        let mut first_error = None;
        for (rows, epochs) in &mut all {
            if let Some(blocked) = rows.commit_restored(std::mem::take(epochs))? {
                *epochs = blocked.epochs;
                first_error.get_or_insert(blocked.error);
            }
        }

        // Another round only helps if this one has committed an epoch.
        match first_error {
            None => return Ok(()),
            Some(error) if count(&all) == before => return Err(error),
            Some(_) => {}
        }
    }
}
