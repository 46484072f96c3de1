//! Logs a replication connection in wherever the job's other connections get in.

use super::link;
use super::slot::{Trouble, code_of};
use crate::postgres::kinds::{RAW_BYTES, TEXT_SETTINGS};
use crate::postgres::server::Server;
use pgwire_replication::{ReplicationClient, ReplicationConfig};
use postgres::config::SslMode;
use postgres::error::SqlState;
use std::io::ErrorKind;
use tokio::runtime::Runtime;

/// A new slot waits for open transactions, and a slow job keeps the server inside of one. Older versions lack some settings.
const NO_TIMEOUTS: &str = "
    SELECT set_config(name, '0', false) FROM pg_settings
    WHERE name IN ('lock_timeout', 'statement_timeout', 'transaction_timeout', 'idle_session_timeout')";

pub(super) async fn log_in(
    mut server: Server,
    mut config: ReplicationConfig,
    tries: usize,
    relays: &Runtime,
) -> Result<ReplicationClient, Trouble> {
    // SCRAM needs the normal form of a password, which the library doesn't compute. Other methods need it as it is.
    let given = config.password.clone();
    config.password = stringprep::saslprep(&given).map_or(given.clone(), Into::into);

    loop {
        let prefers_tls = server.config.get_ssl_mode() == SslMode::Prefer;
        let mut client = match link::connect(&server, config.clone(), tries, relays).await {
            Err(error) if prefers_tls && error.kind() == ErrorKind::InvalidData => {
                server.config.ssl_mode(SslMode::Disable);
                continue;
            }
            connected => connected.map_err(|error| Trouble::Outage(error.to_string()))?,
        };

        let Err(error) =
            client.simple_query(&format!("{TEXT_SETTINGS}; {RAW_BYTES}; {NO_TIMEOUTS}")).await
        else {
            return Ok(client);
        };
        match SqlState::from_code(code_of(&error.to_string())) {
            SqlState::INVALID_PASSWORD if config.password != given => {
                config.password.clone_from(&given)
            }
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION if prefers_tls => {
                server.config.ssl_mode(SslMode::Disable);
            }
            _ => return Err(error.into()),
        }
    }
}
