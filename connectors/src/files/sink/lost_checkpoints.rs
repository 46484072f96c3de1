//! Recognizes from committed parts that a job has lost checkpoints. Resuming would repeat or replace those parts.

use crate::files::staged::Committable;
use std::collections::HashMap;
use std::path::PathBuf;
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::LockContext;

/// The name of a part that a checkpoint has committed: `part-<subtask>-<restored checkpoint>-<number>-<writer>`.
struct PartName<'a> {
    restored: u64,
    number: u64,
    writer: &'a str,
}

impl<'a> PartName<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let ["part", _, restored, number, writer] = name.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(PartName { restored: restored.parse().ok()?, number: number.parse().ok()?, writer })
    }
}

/// Returns the error for a job that should resume, and whose committed `part` has outlived all of its checkpoints.
pub(crate) fn no_checkpoint(context: &LockContext<'_>, part: &str) -> Error {
    let checkpoints = context.run().checkpoints.as_deref().unwrap_or_default();
    Error::user(format_args!(
        "could not resume: {checkpoints} has no checkpoint, but an earlier run has committed output, such as {part}; bring \
         its checkpoints back, or empty the folder of the output to start from the beginning"
    ))
}

/// Fails if a later checkpoint than `restored` has committed one of these parts. `covered` are the committables of `restored`.
pub(super) fn expect_no_later_part(
    parts: &[PathBuf],
    restored: CheckpointId,
    covered: &[Vec<u8>],
) -> Result {
    let mut names = Vec::new();
    for committable in covered {
        if let Committable::PartFiles(files) = Committable::decode(committable)? {
            names.extend(files.into_iter().map(|(_, name)| name));
        }
    }
    // The newest part of a writer comes last.
    let covered = names.iter().filter_map(|name| PartName::parse(name));
    let last_numbers: HashMap<_, _> = covered.map(|name| (name.writer, name.number)).collect();

    let is_later = |part: &&PathBuf| {
        let name = part.file_name().and_then(|name| PartName::parse(name.to_str()?));
        name.is_some_and(|name| {
            let last = last_numbers.get(name.writer);
            name.restored == restored.0 || last.is_some_and(|last| name.number > *last)
        })
    };
    let Some(part) = parts.iter().find(is_later) else {
        return Ok(());
    };

    Err(Error::user(format_args!(
        "could not resume from checkpoint {restored}: a later one has committed {}, and is gone; bring it back, or name a \
         checkpoint with --restore PATH, which repeats the output since then",
        part.display()
    )))
}
