//! Answers keys from the cache, and requests the others from their table.

use super::operator::{Answer, Find, Finder};
use super::{Found, Lookup, LookupSettings};
use crate::kit::connect::{Failure, Link};
use crate::kit::dead_letters::BlockingBadRecords;
use crate::kit::lookup_cache::{Clock, LookupCache};
use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::{Counter, Descriptions};

/// The cache counts keys, so this bounds its rows.
const MAX_CACHED_ROWS_OF_KEY: usize = 100;

pub(crate) const METRICS: Descriptions = &[
    ("lookup.cache.hits", "Records whose rows the cache of a lookup had."),
    ("lookup.requested.keys", "Keys that a lookup has requested from its table."),
    (
        "lookup.silence.seconds",
        "Seconds since the table of a lookup answered last; 0 while it does.",
    ),
];

/// A table, with the cache that the subtasks of a process share.
pub struct LookupClient<L: Lookup> {
    table: Arc<L>,
    settings: LookupSettings,
    cache: Option<Cache<L>>,
}

type Cache<L> = LookupCache<<L as Lookup>::Key, Arc<[<L as Lookup>::Row]>>;

impl<L: Lookup<Key: Hash + Eq + Clone>> LookupClient<L> {
    #[doc(hidden)]
    pub fn new(table: L, settings: LookupSettings) -> Self {
        let LookupSettings { cached_keys, time_to_live, .. } = settings;
        let cache =
            (cached_keys > 0).then(|| LookupCache::new(cached_keys).time_to_live(time_to_live));
        LookupClient { table: Arc::new(table), settings, cache }
    }
}

impl<L: Lookup<Key: Hash + Eq + Clone>> Finder<L::Key, L::Row> for LookupClient<L> {
    fn check(&self) -> Result {
        Link::new(&self.table, self.settings.outage_timeout).check()?;
        self.settings.on_error.check()
    }

    fn open(self: Arc<Self>, context: &OpenContext<'_>) -> Result<Find<L::Key, L::Row>> {
        let metrics = context.metrics().add_group("lookup");
        let silence = metrics.gauge("silence.seconds");
        let mut subtask = SubtaskClient {
            link: Link::shown_in(
                &self.table,
                self.settings.outage_timeout,
                silence,
                Some(context.stats()),
            ),
            bad: BlockingBadRecords::open(&self.settings.on_error, "read a row", context)?,
            hits: metrics.counter("cache.hits"),
            requested: metrics.counter("requested.keys"),
            shared: self,
        };

        Ok(Box::new(move |keys, outlet| {
            subtask.link.end_with(outlet.closed());
            subtask.find(keys)
        }))
    }
}

struct SubtaskClient<L: Lookup> {
    shared: Arc<LookupClient<L>>,
    link: Link<L>,
    bad: BlockingBadRecords,
    hits: Counter,
    requested: Counter,
}

impl<L: Lookup<Key: Hash + Eq + Clone>> SubtaskClient<L> {
    fn find(&mut self, keys: &[L::Key]) -> Result<Answer<L::Row>> {
        let cached: Vec<_> = keys.iter().map(|key| self.shared.cache.as_ref()?.find(key)).collect();
        self.hits.add(cached.iter().flatten().count() as u64);

        let missed = keys.iter().zip(&cached).filter(|(_, rows)| rows.is_none());
        let distinct: HashSet<_> = missed.map(|(key, _)| key).collect();
        let asked: Arc<[L::Key]> = distinct.into_iter().cloned().collect();
        let loaded: HashMap<_, _> = asked.iter().zip(self.load(&asked)?).collect();

        let all =
            keys.iter().zip(cached).map(|(key, rows)| rows.unwrap_or_else(|| loaded[key].clone()));
        Ok(all.collect())
    }

    /// Requests distinct keys, and puts their rows into the cache.
    fn load(&mut self, keys: &Arc<[L::Key]>) -> Result<Answer<L::Row>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }

        let asked_at = Clock::System.monotonic();
        let found = self.request(keys)?;
        let answer = self.group(found, keys.len())?;

        let LookupClient { cache: Some(cache), settings, .. } = &*self.shared else {
            return Ok(answer);
        };
        for (key, rows) in keys.iter().zip(&answer) {
            if rows.len() <= MAX_CACHED_ROWS_OF_KEY
                && (settings.caches_missing_keys || !rows.is_empty())
            {
                cache.insert(key.clone(), asked_at, rows.clone());
            }
        }
        Ok(answer)
    }

    fn request(&mut self, keys: &Arc<[L::Key]>) -> Result<Vec<Found<L::Row>>> {
        self.requested.add(keys.len() as u64);
        let mut retries_left = self.shared.settings.retries;

        self.link.retry("look up rows", |link| {
            let keys = keys.clone();
            let found = link.call(move |table, connection| table.find(connection, &keys));
            if retries_left == Some(0) {
                return found.map_err(|failure| Failure::Final(link.explain(failure)));
            }
            retries_left = retries_left.map(|left| left - 1);
            found
        })
    }

    /// Sorts rows by their keys, of which there are `count`, and puts the bad ones aside.
    fn group(&mut self, found: Vec<Found<L::Row>>, count: usize) -> Result<Answer<L::Row>> {
        let mut groups: Vec<Vec<L::Row>> = (0..count).map(|_| Vec::new()).collect();
        for found in found {
            match found {
                Found::Row(index, row) if index < count => groups[index].push(row),
                Found::Row(index, _) => {
                    return Err(Error::user(format_args!(
                        "could not look up {count} keys: `find` returns a row for the index {index}; count from 0"
                    )));
                }
                Found::Invalid { reason, raw } => {
                    self.bad.add(&reason, &raw, self.link.client.outage.servers())?
                }
            }
        }

        self.bad.flush(&self.link.client)?;
        Ok(groups.into_iter().map(Arc::from).collect())
    }
}
