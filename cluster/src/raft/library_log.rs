//! Forwards the log of the `raft` library to `tracing`. `RUST_LOG=debug` shows each step of an election.

use slog::{Drain, KV, Key, Level, OwnedKVList, Record, Serializer};
use std::convert::Infallible;
use std::fmt::{self, Write};

/// The target of all forwarded messages.
const TARGET: &str = "tidegate_cluster::raft";

/// Returns the logger for the library.
pub(super) fn logger() -> slog::Logger {
    slog::Logger::root(TracingDrain, slog::o!())
}

/// Hands log messages to `tracing`, with the member and the term as fields.
struct TracingDrain;

/// Emits an event if `tracing` wants this level. Only then is the message formatted.
macro_rules! forward {
    ($level:ident, $record:expr, $logger:expr) => {
        if tracing::enabled!(target: TARGET, tracing::Level::$level) {
            let Pairs { member, term, others } = Pairs::read($record, $logger);
            tracing::event!(
                target: TARGET, tracing::Level::$level, member, term, "{}{others}", $record.msg()
            );
        }
    };
}

impl Drain for TracingDrain {
    type Ok = ();
    type Err = Infallible;

    fn log(&self, record: &Record<'_>, logger: &OwnedKVList) -> Result<(), Infallible> {
        match record.level() {
            Level::Critical | Level::Error => forward!(ERROR, record, logger),
            // Elections and the loss of a quorum are normal events, and the library's messages are for developers.
            Level::Warning | Level::Info => forward!(DEBUG, record, logger),
            // These contain whole messages, and so the secrets of jobs. A release build doesn't even have them.
            Level::Debug | Level::Trace => {}
        }
        Ok(())
    }
}

/// The key-value pairs of a log message.
#[derive(Default)]
struct Pairs {
    member: Option<u64>,
    term: Option<u64>,
    /// All other pairs as text: the fields of a `tracing` event are fixed when the program is compiled.
    others: String,
}

impl Pairs {
    fn read(record: &Record<'_>, logger: &OwnedKVList) -> Self {
        let mut pairs = Pairs::default();
        // Writing to a `String` can't fail.
        let _ = record.kv().serialize(record, &mut pairs);
        let _ = logger.serialize(record, &mut pairs);
        pairs
    }
}

impl Serializer for Pairs {
    fn emit_u64(&mut self, key: Key, value: u64) -> slog::Result {
        match key {
            "raft_id" => self.member = Some(value),
            "term" => self.term = Some(value),
            _ => return self.emit_arguments(key, &format_args!("{value}")),
        }
        Ok(())
    }

    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        write!(self.others, " {key}={value}")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::captured_log::capture;

    fn library() -> slog::Logger {
        logger().new(slog::o!("raft_id" => 2_u64))
    }

    #[test]
    fn a_record_arrives_with_its_fields() {
        let messages = capture(tracing::Level::TRACE, || {
            slog::info!(library(), "received votes"; "term" => 7_u64, "from" => 3_u64, "type" => ?"vote");
            slog::error!(library(), "invalid entry");
            slog::debug!(library(), "sending"; "message" => "the secret of a job");
        });
        let expected = [
            "DEBUG received votes type=\"vote\" from=3 member=2 term=7",
            "ERROR invalid entry member=2",
        ];
        assert_eq!(messages, expected);
    }

    #[test]
    fn an_election_is_neither_logged_nor_formatted_at_the_info_level() {
        struct Unformatted;
        impl fmt::Debug for Unformatted {
            fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
                panic!("the record was formatted")
            }
        }
        let messages = capture(tracing::Level::INFO, || {
            slog::warn!(library(), "stepped down"; "progress" => ?Unformatted);
            slog::info!(library(), "became leader"; "progress" => ?Unformatted);
        });
        assert!(messages.is_empty(), "{messages:?}");
    }
}
