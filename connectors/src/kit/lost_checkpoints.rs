//! The errors of a sink whose target shows that the job has lost checkpoints. Resuming would repeat or replace that output.

use tidegate_engine::error::Error;
use tidegate_engine::sink::{LockContext, RecoveryContext};

/// Returns the error for a job that should resume, and whose committed `output` has outlived all of its checkpoints.
pub(crate) fn no_checkpoint(context: &LockContext<'_>, output: &str) -> Error {
    let checkpoints = context.run().checkpoints.as_deref().unwrap_or_default();
    Error::user(format_args!(
        "could not resume: {checkpoints} has no checkpoint, but an earlier run has committed output, such as {output}; bring \
         its checkpoints back, or begin again without --restore"
    ))
}

/// Returns the error for a job that resumes from an earlier checkpoint than the one that has committed `output`.
pub(crate) fn later_checkpoint(context: &RecoveryContext<'_>, output: &str) -> Error {
    let restored = context.restored_from().unwrap_or_default();
    Error::user(format_args!(
        "could not resume from checkpoint {restored}: a later one has committed {output}, and is gone; bring it back, or name a \
         checkpoint with --restore PATH, which repeats the output since then"
    ))
}
