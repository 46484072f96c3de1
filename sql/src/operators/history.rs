//! The state of one key in a temporal join.

use super::stateful::{CONTENT, ENTRIES, LIMITS, Timed};
use crate::row::{Row, Value};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use tidegate::operator::StateVisitor;
use tidegate::prelude::*;
use tidegate_engine::state::paged::{
    ByTime, Edit, MAX_SCANNED_ITEMS, PagedMap, Pages, Place, TailIndex, Timeline, TimelinePages,
    TimelineTail, Tree,
};

/// The ways to the two heads in an entry.
const WAITING: &[u32] = &[CONTENT];
const VERSIONS: &[u32] = &[CONTENT, 1];

/// A right row with its time. A deletion has no row.
type Version = (Timestamp, Option<Row>);
type Versions<'a> = Timeline<'a, Value, Option<Row>, Deletions<'a>>;

/// The entry of a key.
#[derive(Default, Serialize, Deserialize)]
pub struct History {
    /// Left rows by their event time, until the watermark says that their version has come.
    pub waiting: BTreeMap<Timestamp, Vec<Row>>,
    /// In the order of their times.
    pub versions: VecDeque<Version>,
}

/// The further rows of large keys.
pub struct Tails {
    waiting: Pages<Value, Timestamp, Vec<Row>>,
    versions: TimelinePages<Value, Option<Row>>,
    deletions: Pages<Value, Place<Timestamp>, ()>,
}

impl Default for Tails {
    fn default() -> Self {
        Tails {
            waiting: Pages::at(WAITING, ENTRIES, LIMITS),
            versions: Pages::at(VERSIONS, ENTRIES, LIMITS),
            deletions: Pages::index_of(ENTRIES, LIMITS),
        }
    }
}

impl Tails {
    pub fn of_versions<'a>(&'a mut self, key: &'a Value) -> TimelineTail<'a, Value, Option<Row>> {
        self.versions.tree(key, VERSIONS)
    }

    pub fn state(&mut self, has_versions: bool, state: &mut StateVisitor<'_>) -> Result {
        self.waiting.state::<Timed<History>>(true, state)?;
        self.versions.state::<Timed<History>>(has_versions, state)?;
        self.deletions.state::<Timed<History>>(has_versions, state)
    }
}

/// The places of the deletions in a tail.
struct Deletions<'a>(Tree<'a, Value, Place<Timestamp>, ()>);

impl TailIndex<Timestamp, Version> for Deletions<'_> {
    fn add(&mut self, place: &Place<Timestamp>, (_, row): &Version, _: usize) -> Result {
        if row.is_none() { self.0.insert_new(*place, ()) } else { Ok(()) }
    }

    fn remove(&mut self, place: Place<Timestamp>, (_, row): &Version, _: usize) -> Result {
        if row.is_none() {
            self.0.seek(|known| *known < place)?.remove()?;
        }
        Ok(())
    }
}

/// Returns the number of versions from `start` on, up to and including the last deletion.
fn count_deleted(versions: &mut Versions<'_>, start: usize) -> Result<usize> {
    if versions.head().len() > start + MAX_SCANNED_ITEMS {
        versions.cut_head()?;
    }

    if versions.len() > versions.head().len()
        && let count @ 1.. = versions.index.0.count()?
    {
        let (place, ()) = *versions.index.0.item(count - 1)?;
        let (last, _) = versions.at_place(&place)?;
        return Ok((last + 1).saturating_sub(start));
    }
    let last = versions.head().iter().skip(start).rposition(|(_, row)| row.is_none());
    Ok(last.map_or(0, |last| last + 1))
}

impl History {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.versions.is_empty()
    }

    /// Returns the time of the first row that waits.
    pub fn earliest(&self) -> Option<Timestamp> {
        self.waiting.keys().next().copied()
    }

    /// Returns the time from which nobody can ask for the oldest version.
    pub fn end_of_oldest(&self) -> Option<Timestamp> {
        match self.versions.front()? {
            (end, None) => Some(*end),
            _ => self.versions.get(1).map(|(end, _)| *end),
        }
    }

    pub fn add_waiting(
        &mut self,
        key: &Value,
        tails: &mut Tails,
        time: Timestamp,
        row: Row,
    ) -> Result {
        let mut waiting = PagedMap::new(&mut self.waiting, tails.waiting.tree(key, WAITING));
        waiting.update(time, |rows| {
            // Most times never get a second row.
            if rows.is_empty() {
                rows.reserve_exact(1);
            }
            rows.push(row);
        })
    }

    /// Removes one waiting row. Returns `false` if none of this time is the wanted one.
    pub fn remove_waiting(
        &mut self,
        key: &Value,
        tails: &mut Tails,
        time: Timestamp,
        is_wanted: impl Fn(&Row) -> bool,
    ) -> Result<bool> {
        let mut waiting = PagedMap::new(&mut self.waiting, tails.waiting.tree(key, WAITING));
        waiting.edit(time, |rows| {
            let Some(rows) = rows else { return (Edit::Keep, false) };
            let removed = rows.iter().rposition(is_wanted).map(|index| rows.remove(index));
            (if rows.is_empty() { Edit::Remove } else { Edit::Keep }, removed.is_some())
        })
    }

    pub fn take_waiting(
        &mut self,
        key: &Value,
        tails: &mut Tails,
        time: Timestamp,
    ) -> Result<Vec<Row>> {
        let mut waiting = PagedMap::new(&mut self.waiting, tails.waiting.tree(key, WAITING));
        Ok(waiting.remove(&time)?.unwrap_or_default())
    }

    fn all_versions<'a>(
        &'a mut self,
        key: &'a Value,
        tails: &'a mut Tails,
    ) -> Result<Versions<'a>> {
        let deletions = Deletions(tails.deletions.tree(key, &[]));
        Timeline::new(&mut self.versions, tails.versions.tree(key, VERSIONS), ByTime, deletions)
    }

    /// Adds a version. A deletion has the time of its message, which says little about the times in rows. So it ends exactly
    /// those versions that have arrived before it.
    pub fn add_version(
        &mut self,
        key: &Value,
        tails: &mut Tails,
        mut time: Timestamp,
        row: Option<Row>,
    ) -> Result {
        let mut versions = self.all_versions(key, tails)?;
        if row.is_some() {
            let place = versions.partition_point(|since| *since <= time)?;
            for _ in 0..count_deleted(&mut versions, place)? {
                versions.remove(place)?;
            }
        } else if let Some(last) = versions.len().checked_sub(1) {
            time = time.max(versions.item(last)?.0);
        }
        versions.insert((time, row), Ordering::Greater).map(drop)
    }

    pub fn remove_oldest(&mut self, key: &Value, tails: &mut Tails) -> Result {
        self.all_versions(key, tails)?.remove(0).map(drop)
    }
}
