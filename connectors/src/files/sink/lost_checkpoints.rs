//! Recognizes from committed parts that a job has lost checkpoints. Resuming would repeat or replace those parts.

use crate::files::staged::Committable;
use crate::kit::lost_checkpoints::later_checkpoint;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use tidegate_engine::error::Result;
use tidegate_engine::sink::RecoveryContext;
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
    let later = parts.iter().find(is_later);
    later.map_or(Ok(()), |part| Err(later_checkpoint(context, &part.to_string_lossy())))
}

fn is_newer(file: &Path, time: Timestamp) -> bool {
    let modified = file.metadata().and_then(|metadata| metadata.modified()).ok();
    let since_epoch = modified.and_then(|modified| modified.duration_since(UNIX_EPOCH).ok());
    since_epoch.is_some_and(|since_epoch| since_epoch.as_millis() as i64 >= time.0)
}
