//! The cause of a failed request, which the HTTP client leaves out of its messages.

/// Returns the innermost cause of an error.
pub(crate) fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}
