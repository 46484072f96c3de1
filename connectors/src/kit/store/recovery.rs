//! The beginning of a store's attempt: its token, the rows of the restored checkpoint, and a look at its table.

use super::writer::write_restored;
use super::{Store, StoreSink, Version};
use crate::kit::connect::Link;
use serde::{Deserialize, Serialize};
use tidegate_engine::error::{ErrorKind, Result};

/// The subtask in the versions of restored rows.
const RECOVERY_SUBTASK: u32 = u32::MAX;

/// The part of a sink in the present run of its job.
#[derive(Clone, Default)]
pub(super) struct Run {
    /// Identifies the job in all of its runs.
    pub job: String,
    /// `true` if a source that follows tables feeds the sink.
    pub is_mirror: bool,
}

/// The result of a recovery, for the subtasks.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Begun {
    sink: String,
    token: u64,
    pub has_rows: bool,
}

impl Begun {
    /// Returns the version before the first batch of a subtask.
    pub fn version(&self, subtask: u32) -> Version {
        Version { sink: self.sink.clone(), token: self.token, subtask, number: 0 }
    }
}

pub(super) fn recover<T: 'static, S: Store<T>>(
    sink: &StoreSink<S>,
    uid: &str,
    committables: Vec<Vec<u8>>,
) -> Result<Begun> {
    let Run { job, is_mirror } = sink.run.lock().clone();
    let name = format!("{job}:{uid}");
    let mut link = Link::new(&sink.store, sink.outage_timeout);
    let token = link.retry("begin to write", |link| {
        let name = name.clone();
        link.call_alone(move |store, connection| store.take_over(connection, &name))
    })?;

    let mut begun = Begun { sink: name, token, has_rows: false };
    write_restored(sink, uid, begun.version(RECOVERY_SUBTASK), committables)?;

    if is_mirror {
        begun.has_rows = match link.retry("look for rows", |link| link.call_alone(S::has_rows)) {
            // The answer would only lead to a warning, which is worth no further right.
            Err(refusal) if !sink.is_owned && refusal.kind() == ErrorKind::User => false,
            answer => answer?,
        };
    }
    Ok(begun)
}
