//! The thread that receives the log, and connects again after an outage.

use super::database::Database;
use super::login::log_in;
use super::look::Look;
use super::position::{History, Place, Position};
use super::slot::{Slot, Trouble};
use super::start::{Start, gap, skip_gap};
use crate::kit::client::retry_delay;
use crate::kit::outage::Outage;
use crate::postgres::statements::quote;
use pgwire_replication::{Lsn, ReplicationClient, ReplicationConfig, ReplicationEvent};
use postgres::config::ChannelBinding;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::hash::random;
use tidegate_engine::sync::Mutex;
use tidegate_engine::waker::Waker;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::sync::mpsc::Sender;
use tokio::time::timeout;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

const BATCH_EVENTS: usize = 2048;
const BATCH_BYTES: usize = 512 << 10;
const BATCH_TIME: Duration = Duration::from_millis(2);
/// The library counts its buffer in events, of any size.
const BUFFERED_EVENTS: usize = 64;

const CONFIRM_INTERVAL: Duration = Duration::from_millis(250);
/// The server answers each report of the position, so a log that is silent for longer has a fault.
const PING_INTERVAL: Duration = Duration::from_secs(1);
const MIN_SILENCE: Duration = Duration::from_secs(5);
const MAX_SILENCE: Duration = Duration::from_secs(3600);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which the job waits for a slot that somebody else has.
const IN_USE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum Event {
    /// The first event, with the position from which the log follows.
    Started(Position, Box<Look>),
    /// The log repeats the transaction in which the connection has ended.
    Reconnected(History),
    Log(Vec<ReplicationEvent>),
}

/// The connection of the threads to their reader.
#[derive(Clone)]
pub(super) struct Outlet {
    pub events: Sender<Event>,
    /// The first error of a thread. It doesn't queue behind the log, which may wait for that thread.
    pub failure: Arc<Mutex<Option<Error>>>,
    pub waker: Waker,
    /// The position before which the job needs no log.
    pub confirmed: Arc<AtomicU64>,
    pub outage: Outage,
    /// Ends the connection to a server that shuts down. That would wait until the job has confirmed all its log, while a sink may
    /// hold up the job's checkpoint until the server is back.
    pub shutdown: Arc<Notify>,
}

impl Outlet {
    /// Runs the work of a thread, and reports the error that ends it.
    pub fn report(&self, work: impl FnOnce() -> Result<Infallible>) {
        let Err(error) = catch(work);
        self.failure.lock().get_or_insert(error);
        self.waker.wake();
    }
}

pub(super) fn start(database: &Database, start: Start, outlet: Outlet) -> Result {
    database.spawn("tidegate-log", move |database| {
        outlet.report(|| Feed::new(database, start, outlet.clone())?.run())
    })
}

struct Feed {
    database: Database,
    /// `None` once the log has flowed.
    first_look: Option<Look>,
    config: ReplicationConfig,
    /// Its place is that of the last transaction that was sent to the reader.
    position: Position,
    outlet: Outlet,
    /// The end of the server's log when the present connection was made.
    end_at_login: u64,
    /// The failed tries since the log has flowed.
    tries: u32,
    /// The start of the names of connections from which this one may take the slot.
    predecessor: String,
}

impl Feed {
    fn new(database: Database, start: Start, outlet: Outlet) -> Result<Self> {
        let settings = &database.settings;
        if database.server.config.get_channel_binding() == ChannelBinding::Require {
            return Err(
                settings.refuse("channel_binding is not supported; use sslmode=verify-full")
            );
        }

        // The feed needs no ordinary connection after this.
        let mut setup = database.clone();
        let (position, look) =
            setup.run(move |session, settings| start.prepare(session, settings))?;
        let (user, name): (String, String) = setup.run(|session, _| {
            let login =
                session.client()?.query_one("SELECT session_user, current_database()", &[])?;
            Ok((login.try_get(0)?, login.try_get(1)?))
        })?;

        let predecessor = format!("tidegate {:016x}", position.lineage);
        let password =
            String::from_utf8_lossy(database.server.config.get_password().unwrap_or_default());
        let mut config = ReplicationConfig::new(
            "",
            user,
            password,
            name,
            quote(&settings.slot),
            quote(settings.publication()),
        )
        .with_application_name(format!("{predecessor} {:016x}", random()))
        .with_buffer_size(BUFFERED_EVENTS)
        .with_status_interval(CONFIRM_INTERVAL)
        .with_wakeup_interval(PING_INTERVAL)
        // By default, the library would confirm the start, which no checkpoint may have.
        .with_ack_lsn(Lsn::ZERO);
        config.options = database.server.config.get_options().map(str::to_owned);

        Ok(Feed {
            database,
            first_look: Some(look),
            config,
            position,
            outlet,
            end_at_login: 0,
            tries: 0,
            predecessor,
        })
    }

    fn run(mut self) -> Result<Infallible> {
        let settings = self.database.settings.clone();
        let mut in_use_since = None;

        loop {
            let trouble = self.run_connection()?;
            if self.tries == 0 {
                in_use_since = None;
                if let Trouble::Outage(reason) = &trouble
                    && self.first_look.is_none()
                {
                    tracing::warn!(
                        "lost the log of slot '{}', and connects again: {reason}",
                        settings.slot
                    );
                }
            }

            match trouble {
                Trouble::Outage(reason) => self.outlet.outage.silent(&format!(": {reason}")),
                Trouble::InUse(_)
                    if in_use_since.get_or_insert_with(Instant::now).elapsed()
                        < IN_USE_TIMEOUT.min(settings.timeout) => {}
                Trouble::InUse(reason) => {
                    return Err(
                        settings.refuse(format_args!("{reason}; give each job its own slot"))
                    );
                }
                Trouble::Gap(reason) => {
                    if !self
                        .first_look
                        .as_mut()
                        .is_some_and(|look| skip_gap(&mut self.position, look, &settings))
                    {
                        return Err(gap(&settings, &self.position, &reason));
                    }
                    tracing::warn!(
                        "{reason}; reads all rows again, as the deletions in the gap are unknown"
                    );
                }
                Trouble::Refused(reason) => return Err(settings.refuse(reason)),
            }

            self.outlet.outage.check(settings.action())?;
            self.database.pause(retry_delay(self.tries))?;
            self.tries += 1;
        }
    }

    /// Passes on the log until the connection fails. It has its own runtimes, so that none of its tasks outlives it.
    fn run_connection(&mut self) -> Result<Trouble> {
        let runtime =
            Builder::new_current_thread().enable_all().build().map_err(Error::external)?;
        let relays = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("tidegate-relay")
            .enable_io()
            .build()
            .map_err(Error::external)?;

        let Outlet { events, shutdown, .. } = self.outlet.clone();
        let work = async {
            let client = self.connect(&relays).await?;
            self.forward(client).await
        };

        // The library's task would log each failed try as an error. `Outage` reports those that matter.
        let work = work.with_current_subscriber();
        let _quiet = tracing::subscriber::set_default(NoSubscriber::new());
        runtime.block_on(async {
            tokio::select! {
                Err(trouble) = work => Ok(trouble),
                () = shutdown.notified() => Ok(Trouble::Outage("it shuts down".to_owned())),
                () = events.closed() => Err(Error::cancelled("the subtask has ended")),
            }
        })
    }

    async fn connect(&mut self, relays: &Runtime) -> Result<ReplicationClient, Trouble> {
        let found = timeout(CONNECT_TIMEOUT, self.find_slot(relays)).await;
        let (mut client, history, confirmed) =
            found.map_err(|_| Trouble::Outage("it doesn't answer".to_owned()))??;

        let lsn = Lsn(self.position.place.lsn);
        let start = match (confirmed, &self.position.history) {
            (None, None) => {
                Slot { client: &mut client, name: &self.database.settings.slot }.create().await?
            }
            (None, Some(_)) => return Err(Trouble::Gap("the slot no longer exists".to_owned())),
            (Some(confirmed), Some(_)) if confirmed > lsn => {
                return Err(Trouble::Gap(format!(
                    "the slot has moved on to {confirmed}, and the checkpoint is at {lsn}"
                )));
            }
            (Some(confirmed), _) => confirmed,
        };
        client.update_applied_lsn(start);
        client.start().await?;
        client.wait_started().await?;

        self.position.place = self.position.place.max(Place::before(start));
        self.position.history = Some(history.clone());
        // From now on, another connection of this lineage is a successor.
        self.predecessor = self.config.application_name.clone().unwrap_or_default();

        let event = match self.first_look.take() {
            Some(look) => Event::Started(self.position.clone(), look.into()),
            None => Event::Reconnected(history),
        };
        // This fails only if the reader is gone.
        let _ = self.outlet.events.send(event).await;
        self.outlet.waker.wake();
        Ok(client)
    }

    /// Logs in. Returns the client, the server's history, and the position of the slot.
    async fn find_slot(
        &mut self,
        relays: &Runtime,
    ) -> Result<(ReplicationClient, History, Option<Lsn>), Trouble> {
        let lsn = Lsn(self.position.place.lsn);
        let config = self.config.clone().with_start_lsn(lsn);
        let mut client =
            log_in(self.database.server.clone(), config, self.tries as usize, relays).await?;
        // While the server skips the changes of other tables, it answers only after half of this time.
        client
            .simple_query(&format!("SET wal_sender_timeout = {}", self.patience().as_millis()))
            .await?;
        self.end_at_login = client.identify_system().await?.xlogpos.0;

        let mut slot = Slot { client: &mut client, name: &self.database.settings.slot };
        let confirmed = slot.find(&self.predecessor).await?;
        let history = slot.continued_history(self.position.history.as_ref(), lsn).await?;
        Ok((client, history, confirmed))
    }

    /// Returns the time after which a silent log counts as lost.
    fn patience(&self) -> Duration {
        (self.database.settings.timeout / 2).clamp(MIN_SILENCE, MAX_SILENCE)
    }

    async fn forward(&mut self, mut client: ReplicationClient) -> Result<Infallible, Trouble> {
        let patience = self.patience();
        let mut silence = Duration::ZERO;

        while silence < patience {
            client.update_applied_lsn(Lsn(self.outlet.confirmed.load(Relaxed)));
            let Ok(room) = timeout(CONFIRM_INTERVAL, self.outlet.events.reserve()).await else {
                continue;
            };
            let room = room.map_err(|_| Trouble::Refused("the subtask has ended".to_owned()))?;
            let Ok(first) = timeout(CONFIRM_INTERVAL, next(&mut client)).await else {
                silence += CONFIRM_INTERVAL;
                continue;
            };
            silence = Duration::ZERO;

            let mut batch = vec![first?];
            timeout(BATCH_TIME, fill(&mut batch, &mut client)).await.unwrap_or(Ok(()))?;
            let place = batch.iter().filter_map(place_of).max().unwrap_or_default();
            // A server that accepts each connection, and then fails at the same place, is still down.
            if place > self.position.place || place.lsn >= self.end_at_login {
                self.outlet.outage.answered();
                self.position.place = self.position.place.max(place);
                self.tries = 0;
            }

            room.send(Event::Log(batch));
            self.outlet.waker.wake();
        }

        let reason = "its log is silent";
        self.outlet.outage.unanswered(silence, &format!(": {reason}"));
        Err(Trouble::Outage(reason.to_owned()))
    }
}

/// Returns the place before which the server has sent all transactions, if an event tells it.
pub(super) fn place_of(event: &ReplicationEvent) -> Option<Place> {
    use ReplicationEvent::{Begin, Commit, KeepAlive};

    match event {
        Begin { final_lsn: lsn, .. }
        | Commit { end_lsn: lsn, .. }
        | KeepAlive { wal_end: lsn, .. } => Some(Place::before(*lsn)),
        _ => None,
    }
}

async fn next(client: &mut ReplicationClient) -> Result<ReplicationEvent, Trouble> {
    client.recv().await?.ok_or_else(|| Trouble::Outage("it has ended the connection".to_owned()))
}

async fn fill(
    batch: &mut Vec<ReplicationEvent>,
    client: &mut ReplicationClient,
) -> Result<(), Trouble> {
    let mut bytes = 0;
    while batch.len() < BATCH_EVENTS && bytes < BATCH_BYTES {
        let event = next(client).await?;
        if let ReplicationEvent::XLogData { data, .. }
        | ReplicationEvent::Message { content: data, .. } = &event
        {
            bytes += data.len();
        }
        batch.push(event);
    }
    Ok(())
}
