//! Recognizes from committed parts that a job has lost checkpoints. Resuming would repeat or replace those parts.

use crate::files::staged::Committable;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{LockContext, RecoveryContext};
use tidegate_engine::time::Timestamp;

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
         its checkpoints back, or start once without --restore to replace that output"
    ))
}

/// Fails if the job resumes by itself, and a later checkpoint than its own has committed one of these parts. `covered` are the
/// restored committables.
pub(super) fn expect_no_later_part(
    context: &RecoveryContext<'_>,
    parts: &[PathBuf],
    covered: &[Vec<u8>],
) -> Result {
    let Some((restored, taken)) = context.restored_from().zip(context.presumed_newest()) else {
        return Ok(());
    };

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
            // A job that went back to a savepoint uses the numbers of checkpoints again.
            let follows_restore = name.restored == restored.0 && is_newer(part, taken);
            follows_restore || last.is_some_and(|last| name.number > *last)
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

fn is_newer(file: &Path, time: Timestamp) -> bool {
    let modified = file.metadata().and_then(|metadata| metadata.modified()).ok();
    let since_epoch = modified.and_then(|modified| modified.duration_since(UNIX_EPOCH).ok());
    since_epoch.is_some_and(|since_epoch| since_epoch.as_millis() as i64 >= time.0)
}
