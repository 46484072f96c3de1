//! Takes the replication slot, and compares it with the job's position. The server itself would skip a gap silently.

use super::position::History;
use crate::kit::advice::READ_ALL_AGAIN;
use pgwire_replication::{Lsn, PgWireError, ReplicationClient};

/// A reason why the log doesn't flow.
pub(super) enum Trouble {
    /// The server is down or out of reach.
    Outage(String),
    /// Another connection has the slot.
    InUse(String),
    /// The job would miss changes.
    Gap(String),
    /// Another try would fail again.
    Refused(String),
}

/// Returns the SQLSTATE in one of the library's messages.
pub(super) fn code_of(message: &str) -> &str {
    message.rsplit_once("(SQLSTATE ").unwrap_or_default().1.trim_end_matches(')')
}

impl From<PgWireError> for Trouble {
    fn from(error: PgWireError) -> Self {
        let message = match error {
            PgWireError::Server(message) => message,
            PgWireError::Io(_) | PgWireError::Internal(_) => {
                return Trouble::Outage(error.to_string());
            }
            _ => return Trouble::Refused(error.to_string()),
        };

        let code = code_of(&message);
        match code {
            "55006" => Trouble::InUse(message),
            "53400" => {
                Trouble::Refused(format!("{message}; drop a slot, or raise max_replication_slots"))
            }
            "42501" => Trouble::Refused(format!(
                "{message}; give the user of the URL the attribute REPLICATION"
            )),
            // The server looks the publication up as of each change, and converts each character.
            "42704" | "22P05" => Trouble::Refused(format!(
                "{message}; the server can't send this part of its log, so drop the slot with pg_drop_replication_slot, and set {READ_ALL_AGAIN}"
            )),
            // Connection, resources, and operator intervention.
            _ if ["08", "53", "57"].iter().any(|class| code.starts_with(class)) => {
                Trouble::Outage(message)
            }
            _ => Trouble::Refused(message),
        }
    }
}

/// A replication connection before the log flows.
pub(super) struct Slot<'a> {
    pub client: &'a mut ReplicationClient,
    pub name: &'a str,
}

impl Slot<'_> {
    /// Returns the first row of an answer, with empty text for null.
    async fn ask<const N: usize>(&mut self, query: &str) -> Result<Option<[String; N]>, Trouble> {
        let rows = self.client.simple_query(query).await?;
        Ok(rows.first().map(|row| {
            std::array::from_fn(|column| {
                let value = row.get(column).and_then(Option::as_deref);
                String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
            })
        }))
    }

    /// Returns the position up to which the slot has given up the log; `None` if it doesn't exist. Ends the connection that has
    /// it, if the name of its application begins with `predecessor`.
    pub async fn find(&mut self, predecessor: &str) -> Result<Option<Lsn>, Trouble> {
        if self.ask::<0>("SELECT WHERE pg_is_in_recovery()").await?.is_some() {
            return Err(Trouble::Outage("the server is a standby".to_owned()));
        }

        let name = self.name;
        let query = format!("SELECT plugin = 'pgoutput' AND database = current_database(), wal_status, confirmed_flush_lsn, active_pid, application_name,
                two_phase AND current_setting('max_prepared_transactions') <> '0'
             FROM pg_replication_slots LEFT JOIN pg_stat_activity ON pid = active_pid WHERE slot_name = '{name}'");
        let Some([fits, status, confirmed, holder, application, sends_prepared]) =
            self.ask(&query).await?
        else {
            return Ok(None);
        };

        if fits != "t" {
            return Err(Trouble::Refused(
                "the slot belongs to another database or plugin; choose another name".to_owned(),
            ));
        }
        if sends_prepared == "t" {
            return Err(Trouble::Refused(format!(
                "the slot has two_phase, so it sends prepared transactions before they commit; run SELECT pg_drop_replication_slot('{name}'), \
                 and set {READ_ALL_AGAIN} if the job resumes"
            )));
        }
        if status == "lost" {
            return Err(Trouble::Refused(format!(
                "the server has deleted the slot's log, as after max_slot_wal_keep_size; run SELECT pg_drop_replication_slot('{name}'), \
                 and set {READ_ALL_AGAIN}"
            )));
        }
        if let Ok(process) = holder.parse::<u32>() {
            if application.starts_with(predecessor) {
                self.client
                    .simple_query(&format!("SELECT pg_terminate_backend({process})"))
                    .await?;
            }
            if application == predecessor {
                return Err(Trouble::Outage(format!(
                    "process {process} hangs, and still has the slot"
                )));
            }
            return Err(Trouble::InUse(format!(
                "the slot is in use by process {process} ({application})"
            )));
        }
        parse(&confirmed).map(Some)
    }

    /// Creates the slot, and returns its position.
    pub async fn create(&mut self) -> Result<Lsn, Trouble> {
        tracing::info!(
            "creates the slot '{}', which waits for all open transactions that have written",
            self.name
        );

        // From version 17 on, standbys can keep a copy of the slot.
        let can_fail_over = self
            .ask::<0>("SELECT WHERE current_setting('server_version_num')::int >= 170000")
            .await?
            .is_some();
        let options =
            if can_fail_over { "(SNAPSHOT 'nothing', FAILOVER)" } else { "NOEXPORT_SNAPSHOT" };
        let command =
            format!(r#"CREATE_REPLICATION_SLOT "{}" LOGICAL pgoutput {options}"#, self.name);
        let [_, start] = self.ask(&command).await?.unwrap_or_default();
        parse(&start)
    }

    /// Returns the server's history. Fails unless it continues the `known` one at `lsn`.
    pub async fn continued_history(
        &mut self,
        known: Option<&History>,
        lsn: Lsn,
    ) -> Result<History, Trouble> {
        let server = self.client.identify_system().await?;
        let history = History { system: server.system_id, timeline: server.timeline };
        let Some(known) = known else { return Ok(history) };
        if known.system != history.system || known.timeline > history.timeline {
            return Err(Trouble::Gap(
                "this is not the server that the job has followed".to_owned(),
            ));
        }

        let mut end = server.xlogpos;
        if known.timeline < history.timeline {
            // Each line has an earlier timeline, and the position at which the server has left it.
            let file = self.client.timeline_history(history.timeline).await?.content;
            let start = format!("{}\t", known.timeline);
            let fork = String::from_utf8_lossy(&file)
                .lines()
                .find_map(|line| line.strip_prefix(&start)?.split('\t').next()?.parse().ok());
            end = fork.unwrap_or_default();
        }
        if end < lsn {
            return Err(Trouble::Gap(format!(
                "the job has read up to {lsn}, and after a failover or a restore the server has that log only up to {end}"
            )));
        }
        Ok(history)
    }
}

fn parse(lsn: &str) -> Result<Lsn, Trouble> {
    Lsn::parse(lsn).map_err(|error| Trouble::Refused(error.to_string()))
}
