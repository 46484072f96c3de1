//! Errors of requests. Their text says if a retry may help, because retries of asynchronous calls see only the text.

use super::address::LocalAddress;
use std::time::Duration;
use std::{fmt, io};
use tidegate_engine::error::Error;

/// Longest retry delay that a service can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// The end of temporary errors. No text of a service follows it.
const RETRY_LATER: &str = "; try again later";
const RETRY_AFTER: &str = "; try again after ";

/// The error of a request that wasn't delivered or answered.
///
/// Its text names the URL without passwords and parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpError {
    text: String,
    status: Option<u16>,
}

impl HttpError {
    /// Creates an error that a retry would cause again.
    pub(super) fn permanent(text: impl fmt::Display) -> Self {
        HttpError { text: text.to_string(), status: None }
    }

    /// Creates a temporary error. `after` is the retry delay that the service asks for.
    pub(super) fn transient(text: impl fmt::Display, after: Option<Duration>) -> Self {
        let text = match after {
            Some(after) => format!("{text}{RETRY_AFTER}{} s", after.min(MAX_RETRY_AFTER).as_secs()),
            None => format!("{text}{RETRY_LATER}"),
        };
        HttpError { text, status: None }
    }

    /// Creates the error of a connection to `url`.
    pub(super) fn connection(url: &str, error: &reqwest::Error) -> Self {
        let mut cause: &dyn std::error::Error = error;
        // The last cause has the system's message; the others only say that a request failed.
        while let Some(next) = cause.source() {
            cause = next;
        }
        let text = format_args!("could not reach {url}: {cause}");

        // An I/O error shows the text of the error that it holds, and doesn't call it its source.
        let held = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let tls = held.and_then(|held| held.downcast_ref::<rustls::Error>());
        if let Some(rustls::Error::InvalidCertificate(_)) = tls {
            return HttpError::permanent(format_args!(
                "{text}; if you trust it, name a file with the certificate of its issuer in SSL_CERT_FILE"
            ));
        }

        // A wrong address stays wrong, but a name may be unknown during an outage.
        if cause.is::<LocalAddress>() || error.is_builder() {
            return HttpError::permanent(text);
        }
        HttpError::transient(text, None)
    }

    pub(super) fn with_status(mut self, status: u16) -> Self {
        self.status = Some(status);
        self
    }

    /// Returns the status of the answer; `None` if there was no answer.
    ///
    /// ```
    /// use tidegate::connectors::http::HttpAnswer;
    ///
    /// let answer = HttpAnswer { status: 200, body: b"<html>".to_vec() };
    /// let error = answer.json::<u64>().unwrap_err();
    /// assert_eq!(error.status(), Some(200));
    /// ```
    pub fn status(&self) -> Option<u16> {
        self.status
    }

    /// Returns `true` if the service is down: it doesn't answer, or only with its own temporary failure.
    pub(super) fn is_outage(&self) -> bool {
        self.is_transient() && self.status.is_none_or(|status| status >= 500)
    }

    /// Returns `true` if a retry may succeed.
    ///
    /// ```
    /// use tidegate::connectors::http::HttpAnswer;
    ///
    /// let answer = HttpAnswer { status: 200, body: b"<html>".to_vec() };
    /// let error = answer.json::<u64>().unwrap_err();
    /// assert!(!error.is_transient(), "the answer stays the same");
    /// ```
    pub fn is_transient(&self) -> bool {
        is_transient(&self.text)
    }
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for HttpError {}

impl From<HttpError> for Error {
    fn from(error: HttpError) -> Self {
        if error.is_transient() { Error::external(error) } else { Error::user(error) }
    }
}

/// Returns `true` if the text is that of a temporary error or a timeout.
pub(super) fn is_transient(text: &str) -> bool {
    text.ends_with(RETRY_LATER) || retry_after(text).is_some() || text.starts_with("timeout")
}

/// Returns the pause that the service asked for.
pub(super) fn retry_after(text: &str) -> Option<Duration> {
    let (_, seconds) = text.strip_suffix(" s")?.rsplit_once(RETRY_AFTER)?;
    seconds.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_tells_whether_and_when_to_try_again() {
        let (soon, far) = (Duration::from_secs(7), Duration::from_secs(86_400));
        let error = HttpError::transient("busy", Some(soon));
        assert_eq!(error.to_string(), "busy; try again after 7 s");
        assert_eq!(retry_after(&error.to_string()), Some(soon));
        let error = HttpError::transient("busy", Some(far));
        assert_eq!(
            retry_after(&error.to_string()),
            Some(MAX_RETRY_AFTER),
            "a service can't stop a job for a day"
        );
        let error = HttpError::transient("busy", None);
        assert!(error.is_transient() && retry_after(&error.to_string()).is_none());
        // The text of a service is quoted, so it can't end an error.
        let error = HttpError::permanent("answered 400 \"x; try again later\"");
        assert!(!error.is_transient());
    }
}
