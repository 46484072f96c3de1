//! Fetches the latest chunks of a job from its master, and stores them.

use super::now;
use crate::actor::Mailbox;
use crate::jobmanager::relay::{MasterAddress, Masters};
use crate::jobmanager::scheduler::{GetTimeline, Scheduler};
use crate::jobmanager::state::SeriesStore;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_actors::series::{CHUNKS_PATH, Chunk, FINE, SCRIPT_STEP};
use tidegate_engine::sync::Mutex;

/// The longest wait for the chunks of a master.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The seconds before a visit that the next one covers again.
const OVERLAP_SECONDS: i64 = 2;

pub(crate) struct Collector {
    pub store: SeriesStore,
    pub masters: Arc<Masters>,
    pub scheduler: Mailbox<Scheduler>,
    visits: Mutex<HashMap<String, Visit>>,
    /// `true` while chunks can't be written, which is logged once.
    is_failing: AtomicBool,
}

/// The latest time at which the series of a job were collected.
#[derive(Clone, Copy)]
struct Visit {
    at: Instant,
    /// The run whose master has last answered, and the second from which on it is asked next.
    cursor: Option<(u64, i64)>,
}

impl Collector {
    pub fn new(masters: Arc<Masters>, scheduler: Mailbox<Scheduler>) -> Self {
        let settings = &masters.cluster.settings;
        let store = SeriesStore::open(&settings.folder, settings.max_series_bytes);
        Collector {
            store,
            masters,
            scheduler,
            visits: Mutex::default(),
            is_failing: AtomicBool::new(false),
        }
    }

    /// Brings the series of a job up to date, unless that was done within `max_age`.
    pub async fn collect(self: &Arc<Self>, job: &str, max_age: Duration) {
        let last = {
            let mut visits = self.visits.lock();
            let last = visits.get(job).copied();
            if last.is_some_and(|last| last.at.elapsed() < max_age) {
                return;
            }
            visits.insert(
                job.to_owned(),
                Visit { at: Instant::now(), cursor: last.and_then(|last| last.cursor) },
            );
            last
        };

        let mut chunks = self.of_heartbeats(job, last).await;
        for chunk in
            self.of_master(job, last.and_then(|last| last.cursor)).await.unwrap_or_default()
        {
            // The master has the same as its heartbeats, but not the end of the run before it.
            match chunks.get_mut(&(chunk.step, chunk.start)) {
                Some(known) => known.absorb(&chunk),
                None => drop(chunks.insert((chunk.step, chunk.start), chunk)),
            }
        }

        let job = job.to_owned();
        self.with_store(move |collector| {
            let is_known = |chunk: &Chunk| {
                let text = chunk.events.first().map(|script| script.text.clone());
                chunk.step == SCRIPT_STEP
                    && collector.store.scripts(&job).pop().map(|latest| latest.text) == text
            };
            chunks
                .values()
                .filter(|chunk| !is_known(chunk))
                .for_each(|chunk| collector.add(&job, chunk));
        })
        .await;
    }

    /// Returns the pace that the masters of a job have reported since a visit, by step and start. Programs of earlier versions
    /// have nothing else.
    async fn of_heartbeats(&self, job: &str, last: Option<Visit>) -> BTreeMap<(u32, i64), Chunk> {
        let age =
            last.map_or(FINE.seconds, |last| last.at.elapsed().as_secs() as i64 + OVERLAP_SECONDS);
        let timeline = self.scheduler.ask(GetTimeline(job.to_owned())).await.unwrap_or_default();

        let mut chunks = BTreeMap::new();
        for pace in
            timeline.iter().map(|point| point.pace).filter(|pace| pace.at / 1000 >= now() - age)
        {
            let second = pace.at / 1000;
            let empty = Chunk::around(second, FINE.step);
            pace.add_to(
                chunks.entry((empty.step, empty.start)).or_insert(empty),
                &(second..=second),
            );
        }
        chunks
    }

    async fn of_master(&self, job: &str, cursor: Option<(u64, i64)>) -> Option<Vec<Chunk>> {
        let (master, run) = self.masters.cluster.replica.read(|state| {
            let record = state.jobs.get(job).filter(|record| record.end.is_none())?;
            Some((MasterAddress::of(state, job)?, record.run))
        })?;
        let path = match cursor {
            Some((known, since)) if known == run => format!("{CHUNKS_PATH}?since={since}"),
            _ => CHUNKS_PATH.to_owned(),
        };

        let bytes = async {
            master.request(&self.masters, &path, None).await?.error_for_status()?.bytes().await
        };
        let bytes = tokio::time::timeout(TIMEOUT, bytes).await.ok()?.ok()?;
        let chunks = tokio::task::spawn_blocking(move || Chunk::decode(&bytes)).await.ok()?.ok()?;

        // The master's own clock decides, as it may differ from this one.
        let newest = chunks.iter().rfind(|chunk| chunk.step == FINE.step)?;
        let since =
            newest.start + i64::from(u64::BITS - newest.filled.leading_zeros()) - OVERLAP_SECONDS;
        self.visits.lock().get_mut(job)?.cursor = Some((run, since));
        Some(chunks)
    }

    /// Forgets the visits to all jobs but these.
    pub fn keep_only(&self, jobs: &[String]) {
        self.visits.lock().retain(|job, _| jobs.contains(job));
    }

    /// Stores a chunk. Without series, the cluster still works.
    pub fn add(&self, owner: &str, chunk: &Chunk) {
        let added = self.store.add(owner, chunk);
        let was_failing = self.is_failing.swap(added.is_err(), Relaxed);
        if let (Err(error), false) = (added, was_failing) {
            let folder = self.masters.cluster.settings.folder.display();
            tracing::warn!(
                "could not store series in {folder}: {error}; charts will have a gap until that works again"
            );
        }
    }

    /// Runs work with files on another thread. It has no result while the process ends.
    pub async fn with_store<R: Default + Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> R + Send + 'static,
    ) -> R {
        let collector = self.clone();
        tokio::task::spawn_blocking(move || work(&collector)).await.unwrap_or_default()
    }
}
