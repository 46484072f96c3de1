//! The thread that watches what the log doesn't tell: its size on the server's disk, and the definitions of the tables.

use super::Settings;
use super::catalog::Catalog;
use super::database::Database;
use super::feed::Outlet;
use super::look::{Look, present_position};
use super::position::TablePosition;
use super::server::check_server;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use postgres::error::SqlState;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_engine::build::OpenContext;
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;

const INTERVAL: Duration = Duration::from_secs(3);
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(500);
const WARNING_BYTES: u64 = 1_000_000_000;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

const SLOT: &str = "
    SELECT (pg_current_wal_lsn() - '0/0')::int8, current_setting('max_slot_wal_keep_size') <> '-1',
        coalesce((SELECT pg_current_wal_lsn() - restart_lsn FROM pg_replication_slots WHERE slot_name = $1), 0)::int8";

struct Sizes {
    end: u64,
    is_limited: bool,
    retained: u64,
}

#[derive(Clone)]
pub(super) struct Watch {
    /// The end of the server's log, and the time at which it was asked for.
    pub end: Arc<Mutex<Option<(u64, Timestamp)>>>,
    retained: Gauge,
    /// Looks don't queue behind the log, which may wait for one.
    latest: Arc<Mutex<Option<Look>>>,
    is_asked: Arc<AtomicBool>,
}

/// The result of the previous look.
#[derive(Clone)]
pub(super) struct Known {
    pub catalog: Arc<Catalog>,
    pub tables: Vec<TablePosition>,
}

impl Watch {
    pub fn new(context: &OpenContext<'_>) -> Self {
        let retained = context.metrics().add_group("postgres").gauge("retained.bytes");
        Watch { end: Arc::default(), retained, latest: Arc::default(), is_asked: Arc::default() }
    }

    pub fn start(self, database: &Database, known: Known, outlet: Outlet) -> Result {
        database.spawn("tidegate-slot", move |database| {
            outlet.report(|| self.run(database, known, &outlet))
        })
    }

    /// Asks for a look before the next one is due.
    pub fn ask(&self) {
        self.is_asked.store(true, Relaxed);
    }

    pub fn take_look(&self) -> Option<Look> {
        self.latest.lock().take()
    }

    fn hand_over(&self, mut look: Look, known: &mut Known) {
        known.catalog = look.catalog.clone();
        look.update(&mut known.tables);

        let mut latest = self.latest.lock();
        if let Some(earlier) = latest.take() {
            look.absorb(earlier);
        }
        *latest = Some(look);
        self.is_asked.store(false, Relaxed);
    }

    fn pause(&self, database: &Database) -> Result {
        let due = Instant::now() + INTERVAL;
        loop {
            database.pause(MIN_INTERVAL)?;
            if self.is_asked.load(Relaxed) || Instant::now() >= due {
                return Ok(());
            }
        }
    }

    fn run(&self, mut database: Database, mut known: Known, outlet: &Outlet) -> Result<Infallible> {
        let slot = database.settings.slot.clone();
        let mut was_limited = true;
        let mut next_warning = Instant::now();

        loop {
            let asked_at = Clock::System.now();
            let (look, sizes) = look_when_up(&mut database, &known, outlet, &self.is_asked)?;
            self.hand_over(look, &mut known);
            outlet.waker.wake();

            *self.end.lock() = Some((sizes.end, asked_at));
            self.retained.set(sizes.retained as f64);

            if std::mem::replace(&mut was_limited, sizes.is_limited) && !sizes.is_limited {
                tracing::warn!(
                    "while this job doesn't run, the slot '{slot}' can fill the database's disk; set max_slot_wal_keep_size"
                );
            }
            if sizes.retained >= WARNING_BYTES && Instant::now() >= next_warning {
                next_warning = Instant::now() + WARNING_INTERVAL;
                tracing::warn!(
                    "the slot '{slot}' keeps {} MB of log on the database's disk; look for back pressure, failed checkpoints, or a long \
                     transaction",
                    sizes.retained / 1_000_000
                );
            }
            self.pause(&database)?;
        }
    }
}

/// Tries until the server takes queries. The feed limits the wait for a server that is down, unless the log waits for this look.
fn look_when_up(
    database: &mut Database,
    known: &Known,
    outlet: &Outlet,
    is_asked: &AtomicBool,
) -> Result<(Look, Sizes)> {
    let began = Instant::now();
    let mut next_warning = began + WARNING_INTERVAL;
    loop {
        let known = known.clone();
        let is_asked = is_asked.load(Relaxed);
        let is_patient = !is_asked || began.elapsed() < database.settings.timeout;
        let failure = match database
            .run_once(move |session, settings| look(session, settings, &known, is_asked))
        {
            Err(failure)
                if is_patient
                    && (failure.is_outage() || failure.is_conflict())
                    && !matches!(failure, Failure::NoAnswer(_)) =>
            {
                failure
            }
            result => return result.map_err(|failure| database.explain(failure)),
        };

        if let Failure::Database(error) = &failure
            && error.code() == Some(&SqlState::CANNOT_CONNECT_NOW)
        {
            outlet.shutdown.notify_waiters();
        }
        if Instant::now() >= next_warning {
            next_warning = Instant::now() + WARNING_INTERVAL;
            tracing::warn!(
                "could not look at the slot '{}': {}",
                database.settings.slot,
                failure.cause()
            );
        }
        database.pause(RETRY_DELAY)?;
    }
}

fn look(
    session: &mut Session,
    settings: &Settings,
    known: &Known,
    needs_position: bool,
) -> Result<(Look, Sizes), Failure> {
    // A reload of its configuration can make the job a synchronous standby.
    check_server(session, settings)?;
    let mut look = Look::take(session, settings, &known.catalog, &known.tables)?;
    if needs_position {
        look.lsn = present_position(session)?;
    }

    // A new partition doesn't inherit the replica identity.
    for ((old, new), (_, row_type)) in
        known.catalog.tables.iter().zip(&look.catalog.tables).zip(&settings.tables)
    {
        if new.omits_long_values
            && !old.omits_long_values
            && let Some(problem) = look.catalog.identity_problem(session, new, row_type)?
        {
            tracing::warn!("{problem}");
        }
    }

    let row = session.client()?.query_one(SLOT, &[&settings.slot])?;
    let bytes = |column| row.try_get::<usize, i64>(column).map(i64::unsigned_abs);
    Ok((look, Sizes { end: bytes(0)?, is_limited: row.try_get(1)?, retained: bytes(2)? }))
}
