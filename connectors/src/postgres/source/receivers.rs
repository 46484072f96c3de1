//! Tells what it would do to the job's state and sinks to read tables again.

use super::Settings;
use super::position::{Members, Purpose, Reading};
use crate::kit::advice::{KEEP_ROWS, OWNS_TABLE};
use std::collections::BTreeSet;
use tidegate_engine::copies::{Keeping, Mirror, MirrorKind, Ownership, Receiver, Through, Way};
use tidegate_engine::error::Result;

pub(super) type Tables = BTreeSet<String>;

pub(super) struct Receivers {
    all: Vec<Receiver>,
    pub tables: Tables,
}

impl Receivers {
    pub fn new(all: Vec<Receiver>, settings: &Settings) -> Result<Self> {
        let tables: Tables = settings.tables.iter().map(|(name, _)| name.clone()).collect();
        let mut named =
            all.iter().flat_map(|receiver| &receiver.ways).filter_map(|way| way.table.as_ref());
        if let Some(unknown) = named.find(|table| !tables.contains(*table)) {
            return Err(settings.refuse(format_args!(
                "'{unknown}' is not among its tables; correct .rows_of(..)"
            )));
        }
        Ok(Receivers { all, tables })
    }

    pub fn mirrors(&self) -> impl Iterator<Item = (&Receiver, Mirror)> {
        self.all.iter().filter_map(|receiver| match receiver.keeping {
            Keeping::Mirror(mirror) => Some((receiver, mirror)),
            _ => None,
        })
    }

    /// Returns `true` if a sink may care about each version of a row.
    pub fn has_other_sinks(&self) -> bool {
        self.all.iter().any(|receiver| matches!(receiver.keeping, Keeping::Output))
    }

    /// Returns each way that the rows of some tables may take, with its end.
    fn ways_of(&self, tables: &Tables) -> impl Iterator<Item = (&Receiver, &Way)> {
        let ways = self
            .all
            .iter()
            .flat_map(|receiver| receiver.ways.iter().map(move |way| (receiver, way)));
        ways.filter(|(_, way)| way.table.as_ref().is_none_or(|table| tables.contains(table)))
    }

    pub fn tables_of(&self, receiver: &Receiver) -> Tables {
        let named: Option<Tables> = receiver.ways.iter().map(|way| way.table.clone()).collect();
        named.unwrap_or_else(|| self.tables.clone())
    }

    /// Adds the tables that share a copy with these. A sweep would delete their rows unless they are read too.
    pub fn with_companions(&self, mut tables: Tables) -> Tables {
        loop {
            let sweeping = self.ways_of(&tables).filter(|(receiver, _)| can_sweep(receiver));
            let shared: Tables =
                sweeping.flat_map(|(receiver, _)| self.tables_of(receiver)).collect();
            if shared.is_subset(&tables) {
                return tables;
            }
            tables.extend(shared);
        }
    }

    /// Returns the reason why the job can't take the rows of these tables a second time.
    pub fn against_repeating(&self, tables: &Tables) -> Option<String> {
        self.ways_of(tables).find_map(|(receiver, way)| match (&way.through, receiver.keeping) {
            (Through::Other(name), _) => Some(format!("'{name}' would take its rows for new ones")),
            (Through::Nothing, Keeping::Output) => {
                Some(format!("the sink '{}' would get its rows twice", receiver.name))
            }
            _ => None,
        })
    }

    /// Returns the advice for the first sink of these tables whose own table the job doesn't own.
    pub fn unowned(&self, tables: &Tables) -> Option<String> {
        let (sink, _) = self.ways_of(tables).find(|(receiver, way)| lacks_owner(receiver, way))?;
        Some(format!(
            "the sink '{}' may not delete rows by itself; set {OWNS_TABLE} on it if its table has no rows of others",
            sink.name
        ))
    }

    /// Returns the reason why a sweep would not reach all copies of these tables, with advice.
    pub fn against_sweeping(&self, tables: &Tables) -> Option<String> {
        self.unowned(tables).or_else(|| {
            let (receiver, way) = self.ways_of(tables).find(|(receiver, way)| way.through != Through::KeptRows && !can_sweep(receiver))?;
            let name = if let Through::Other(name) = &way.through { name } else { &receiver.name };
            Some(format!("'{name}' doesn't know which rows it has of this table; {KEEP_ROWS}, and start from scratch"))
        })
    }

    /// Returns the copies that would take part in a reading if it began now.
    pub fn of_reading(&self, reading: &Reading) -> Members {
        let members = self.all.iter().filter(|receiver| match reading.purpose {
            Purpose::Leftovers => replaces_leftovers(receiver),
            _ => can_sweep(receiver) && self.tables_of(receiver).is_subset(&reading.tables),
        });
        members.map(|receiver| (receiver.uid.clone(), identity_of(receiver))).collect()
    }

    /// Returns the uids of all who understand marks.
    pub fn everyone(&self) -> Vec<String> {
        let copies =
            self.all.iter().filter(|receiver| !matches!(receiver.keeping, Keeping::Output));
        copies.map(|receiver| receiver.uid.clone()).collect()
    }
}

fn lacks_owner(receiver: &Receiver, way: &Way) -> bool {
    let Keeping::Mirror(Mirror { ownership: None, kind, .. }) = receiver.keeping else {
        return false;
    };
    match kind {
        MirrorKind::Transactional => true,
        // Behind state, it gets ordinary deletions or none at all, like any other output.
        MirrorKind::Store => way.through == Through::Nothing,
        MirrorKind::StoreWithoutSweeps => false,
    }
}

fn identity_of(receiver: &Receiver) -> u64 {
    match receiver.keeping {
        Keeping::Mirror(mirror) => mirror.identity,
        Keeping::State | Keeping::Output => 0,
    }
}

fn can_sweep(receiver: &Receiver) -> bool {
    let is_own = matches!(
        receiver.keeping,
        Keeping::State | Keeping::Mirror(Mirror { ownership: Some(_), .. })
    );
    is_own
        && !receiver.has_other_sources
        && receiver.ways.iter().all(|way| way.through == Through::Nothing)
}

/// A job from scratch has no state, so all rows reach its sinks, on any way.
pub(super) fn replaces_leftovers(receiver: &Receiver) -> bool {
    !receiver.has_other_sources
        && matches!(
            receiver.keeping,
            Keeping::Mirror(Mirror { ownership: Some(Ownership::Declared), .. })
        )
}
