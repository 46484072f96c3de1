//! The thread that receives the log, and connects again after an outage.

use super::catalog::{Catalog, gap};
use super::database::Database;
use super::position::{History, Place, Position, TablePosition};
use super::slot::{Slot, Trouble};
use super::{link, publication};
use crate::kit::client::retry_delay;
use crate::kit::outage::Outage;
use crate::postgres::kinds::TEXT_SETTINGS;
use crate::postgres::statements::quote;
use pgwire_replication::{Lsn, ReplicationClient, ReplicationConfig, ReplicationEvent};
use postgres::config::ChannelBinding;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::hash::random;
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
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which the job waits for a slot that somebody else has.
const IN_USE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum Event {
    /// The first event, with the position from which the log follows.
    Started(Position, Arc<Catalog>),
    /// The log repeats the transaction in which the connection has ended.
    Reconnected(History),
    Log(Vec<ReplicationEvent>),
    Failed(Error),
}

/// The connection of the threads to their reader.
#[derive(Clone)]
pub(super) struct Outlet {
    pub events: Sender<Event>,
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
        // This fails only if the reader is gone.
        let _ = self.events.blocking_send(Event::Failed(error));
        self.waker.wake();
    }
}

pub(super) fn start(database: &Database, position: Position, outlet: Outlet) -> Result {
    database.spawn("tidegate-log", move |database| {
        outlet.report(|| Feed::new(database, position, outlet.clone())?.run())
    })
}

struct Feed {
    database: Database,
    catalog: Arc<Catalog>,
    config: ReplicationConfig,
    /// Its place is that of the last transaction that was sent to the reader.
    position: Position,
    outlet: Outlet,
    has_started: bool,
    /// The failed tries since the log has flowed.
    tries: u32,
    /// The start of the names of connections from which this one may take the slot.
    predecessor: String,
}

impl Feed {
    fn new(database: Database, mut position: Position, outlet: Outlet) -> Result<Self> {
        let settings = &database.settings;
        if database.server.config.get_channel_binding() == ChannelBinding::Require {
            return Err(
                settings.refuse("channel_binding is not supported; use sslmode=verify-full")
            );
        }

        // The feed needs no ordinary connection after this.
        let mut setup = database.clone();
        let catalog = setup.run(publication::publish)?;
        let (user, name): (String, String) = setup.run(|session, _| {
            let login =
                session.client()?.query_one("SELECT session_user, current_database()", &[])?;
            Ok((login.try_get(0)?, login.try_get(1)?))
        })?;
        position.tables = continued_tables(&position, &catalog, &database)?;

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
        // By default, the library would confirm the start, which no checkpoint may have.
        .with_ack_lsn(Lsn::ZERO);
        config.options = database.server.config.get_options().map(str::to_owned);

        Ok(Feed {
            database,
            catalog: catalog.into(),
            config,
            position,
            outlet,
            has_started: false,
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
                    && self.has_started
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
                Trouble::Gap(reason) if settings.may_restart_snapshot && !self.has_started => {
                    tracing::warn!(
                        "{reason}; reads all rows again, and misses the deletions in the gap"
                    );
                    self.position =
                        Position { lineage: self.position.lineage, ..Position::default() };
                    self.position.tables =
                        continued_tables(&self.position, &self.catalog, &self.database)?;
                }
                Trouble::Gap(reason) => return Err(gap(&settings, &reason)),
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

        let event = match std::mem::replace(&mut self.has_started, true) {
            false => Event::Started(self.position.clone(), self.catalog.clone()),
            true => Event::Reconnected(history),
        };
        // This fails only if the reader is gone.
        let _ = self.outlet.events.send(event).await;
        self.outlet.waker.wake();
        Ok(client)
    }

    /// Logs in. Returns the client, the server's history, and the position of the slot.
    async fn find_slot(
        &self,
        relays: &Runtime,
    ) -> Result<(ReplicationClient, History, Option<Lsn>), Trouble> {
        let lsn = Lsn(self.position.place.lsn);
        let connected = link::connect(
            &self.database.server,
            self.config.clone().with_start_lsn(lsn),
            self.tries as usize,
            relays,
        )
        .await;
        let mut client = connected.map_err(|error| Trouble::Outage(error.to_string()))?;
        client.simple_query(TEXT_SETTINGS).await?;

        let mut slot = Slot { client: &mut client, name: &self.database.settings.slot };
        let confirmed = slot.find(&self.predecessor).await?;
        let history = slot.continued_history(self.position.history.as_ref(), lsn).await?;
        Ok((client, history, confirmed))
    }

    async fn forward(&mut self, mut client: ReplicationClient) -> Result<Infallible, Trouble> {
        loop {
            client.update_applied_lsn(Lsn(self.outlet.confirmed.load(Relaxed)));
            let Ok(room) = timeout(CONFIRM_INTERVAL, self.outlet.events.reserve()).await else {
                continue;
            };
            let room = room.map_err(|_| Trouble::Refused("the subtask has ended".to_owned()))?;
            let Ok(first) = timeout(CONFIRM_INTERVAL, next(&mut client)).await else {
                self.outlet.outage.answered();
                continue;
            };

            let mut batch = vec![first?];
            timeout(BATCH_TIME, fill(&mut batch, &mut client)).await.unwrap_or(Ok(()))?;
            if let Some(place) =
                batch.iter().filter_map(place_of).max().filter(|place| *place > self.position.place)
            {
                // A server that accepts each connection, and then fails at the same place, is still down.
                self.outlet.outage.answered();
                self.position.place = place;
                self.tries = 0;
            }

            room.send(Event::Log(batch));
            self.outlet.waker.wake();
        }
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

/// Returns the position of each table. A new one starts with a snapshot.
fn continued_tables(
    position: &Position,
    catalog: &Catalog,
    database: &Database,
) -> Result<Vec<TablePosition>> {
    let mut tables = Vec::new();
    for table in &catalog.tables {
        let mut saved = position.tables.iter().find(|saved| saved.name == table.name);
        if let Some(difference) =
            saved.and_then(|saved| saved.identity.difference(&table.identity, &table.name))
        {
            if !database.settings.may_restart_snapshot {
                return Err(gap(&database.settings, &difference));
            }
            tracing::warn!(
                "{difference}; reads its rows again, and misses the deletions in the gap"
            );
            saved = None;
        }

        let unread_after = saved.map_or(Some(Vec::new()), |saved| saved.unread_after.clone());
        tables.push(TablePosition {
            name: table.name.clone(),
            identity: table.identity.clone(),
            unread_after,
        });
    }
    Ok(tables)
}
