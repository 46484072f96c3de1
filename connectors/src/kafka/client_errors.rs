//! Remembers the errors that librdkafka reports in the background, so that a call that times out can say why.

use super::config::Config;
use super::tokens::renewal::Tokens;
use rdkafka::client::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use std::sync::Arc;
use tidegate_engine::error::{Error, ErrorKind};
use tidegate_engine::sync::Mutex;

/// Context of a client: it remembers the last error. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientErrors(Arc<Mutex<ErrorState>>);

#[derive(Debug, Default)]
struct ErrorState {
    /// The last error, in librdkafka's words.
    last_error: Option<String>,
    /// `true` if waiting can't help, as with wrong credentials.
    is_permanent: bool,
    /// `true` after a fatal error of the client. Calls may still succeed, but the client is of no use any more.
    is_fatal: bool,
    tokens: Option<Tokens>,
}

impl ClientErrors {
    /// Also reports why the client's login has no token.
    pub(crate) fn watch_login(&self, config: &Config) {
        self.0.lock().tokens.clone_from(&config.tokens);
    }

    fn token_failure(&self) -> Option<Error> {
        let tokens = self.0.lock().tokens.clone();
        Some(tokens?.failure()?.within("could not get a token: ", ""))
    }

    /// Returns the last error as the end of a message: `: ` and its text, or nothing.
    pub(crate) fn error_suffix(&self) -> String {
        if let Some(failure) = self.token_failure() {
            return format!(": {failure}");
        }
        self.0.lock().last_error.as_ref().map(|error| format!(": {error}")).unwrap_or_default()
    }

    /// Returns the last error if waiting can't help: wrong credentials, or a fatal error of the client.
    pub(crate) fn permanent_error(&self) -> Option<String> {
        if let Some(failure) =
            self.token_failure().filter(|error| error.kind() != ErrorKind::External)
        {
            return Some(failure.to_string());
        }
        let state = self.0.lock();
        if state.is_permanent { state.last_error.clone() } else { None }
    }

    /// Forgets the last error after a successful call, unless it is fatal.
    pub(crate) fn record_success(&self) {
        let mut state = self.0.lock();
        // A broker may refuse the right credentials too, for example while it starts.
        if !state.is_fatal {
            *state = ErrorState { tokens: state.tokens.take(), ..ErrorState::default() };
        }
    }

    fn record_error(&self, error: &KafkaError, reason: &str) {
        let code = error.rdkafka_error_code();
        // librdkafka reports the end of a partition as an error, too.
        if code == Some(RDKafkaErrorCode::PartitionEOF) {
            return;
        }

        let mut state = self.0.lock();
        let is_permanent = match code {
            // Unlike a password, a token may just have expired, or need a new connection because it names another principal.
            Some(RDKafkaErrorCode::Authentication | RDKafkaErrorCode::SaslAuthenticationFailed) => {
                state.tokens.as_ref().inspect(|tokens| tokens.reject()).is_none()
            }
            _ => code == Some(RDKafkaErrorCode::Fatal),
        };
        // librdkafka reports "all brokers down" after the reason for it; keep the reason.
        let is_vaguer =
            code == Some(RDKafkaErrorCode::AllBrokersDown) && state.last_error.is_some();
        if (is_permanent || !state.is_permanent) && !is_vaguer {
            state.last_error = Some(first_line(reason).to_owned());
            state.is_permanent |= is_permanent;
            state.is_fatal |= code == Some(RDKafkaErrorCode::Fatal);
        }
    }
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or(text).trim()
}

impl ClientContext for ClientErrors {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        // Errors that concern the job are also returned by a call, so this log is only for debugging.
        match level {
            RDKafkaLogLevel::Debug => tracing::trace!(target: "librdkafka", facility, "{message}"),
            _ => tracing::debug!(target: "librdkafka", facility, "{message}"),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!(target: "librdkafka", %error, "{reason}");
        self.record_error(&error, reason);
    }
}

impl ConsumerContext for ClientErrors {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_kept_when_all_brokers_are_down() {
        let errors = ClientErrors::default();
        assert_eq!(errors.error_suffix(), "");
        errors.record_error(
            &KafkaError::Global(RDKafkaErrorCode::BrokerTransportFailure),
            "localhost:1/bootstrap: Connect failed: Connection refused\nmore",
        );
        errors.record_error(
            &KafkaError::Global(RDKafkaErrorCode::AllBrokersDown),
            "1/1 brokers are down",
        );
        assert_eq!(
            errors.error_suffix(),
            ": localhost:1/bootstrap: Connect failed: Connection refused"
        );
        assert_eq!(errors.permanent_error(), None);
        errors.record_success();
        assert_eq!(errors.error_suffix(), "");
    }

    #[test]
    fn wrong_credentials_stay_the_reported_error_until_a_call_succeeds() {
        let errors = ClientErrors::default();
        errors
            .record_error(&KafkaError::Global(RDKafkaErrorCode::Authentication), "wrong password");
        errors.record_error(&KafkaError::Global(RDKafkaErrorCode::AllBrokersDown), "all down");
        assert_eq!(errors.permanent_error().as_deref(), Some("wrong password"));
        errors.record_success();
        errors.record_error(
            &KafkaError::Global(RDKafkaErrorCode::BrokerTransportFailure),
            "disconnected",
        );
        assert_eq!(errors.permanent_error(), None);
        assert_eq!(errors.error_suffix(), ": disconnected");
    }

    #[test]
    fn a_fatal_error_is_never_forgotten() {
        let errors = ClientErrors::default();
        errors.record_error(&KafkaError::Global(RDKafkaErrorCode::Fatal), "fenced");
        errors.record_success();
        assert_eq!(errors.permanent_error().as_deref(), Some("fenced"));
    }
}
