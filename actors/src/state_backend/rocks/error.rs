//! The error of a failed operation on the files of a state.

use std::path::Path;
use tidegate_engine::error::Error;

pub(super) fn failed(action: &str, path: &Path, error: impl std::fmt::Display) -> Error {
    let path = path.display();
    let error = error.to_string();
    let advice = if error.contains("No space left on device") {
        "; make room on that disk, or name a folder on another one with --state-dir"
    } else {
        ""
    };
    Error::internal(format_args!("state in {path}: can't {action}: {error}{advice}"))
}
