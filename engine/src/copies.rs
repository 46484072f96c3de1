//! The copies that a job keeps of a source's tables: in its state, and in the targets of its sinks.
//!
//! If the log of a table lacks deletions, its source sends all rows again between [marks](crate::checkpoint::marks), and each
//! copy deletes the rows that haven't arrived. That is right only if all rows of the copy come from the tables that are read,
//! through operators that hold none back. So the source first asks how records reach each copy.

mod sender;

pub use sender::MarkSender;

use crate::graph::{
    ALIGNED_KIND, FOLLOWER_KIND, JobGraph, LEADER_KIND, OLD_ROWS_KIND, OperatorId, PASS_KIND,
    SOURCE_KIND, WATERMARKS_KIND,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// The kinds of operators whose output depends only on the record at hand.
const PASSING_KINDS: &[&str] = &[
    PASS_KIND,
    WATERMARKS_KIND,
    ALIGNED_KIND,
    LEADER_KIND,
    FOLLOWER_KIND,
    JobGraph::ROWS_KIND,
    "filter",
    "filter_map",
    "filter_rows",
    "flat_map",
    "inspect",
    "map",
    "map_rows",
    "sampled",
    "try_filter",
    "try_filter_map",
    "try_flat_map",
    "try_map",
    "union",
];

/// The reason why a job may delete any row of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ownership {
    /// It has created the table.
    Created,
    /// The user says so.
    Declared,
}

/// The table of a sink that applies changes, and that understands marks.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Mirror {
    /// `None` if others may have rows in it.
    pub ownership: Option<Ownership>,
    /// A checksum of its name and key, if an upgrade may change those.
    pub identity: u64,
    /// `true` if it had rows when this attempt began.
    pub has_rows: bool,
    /// `true` if this job may have written to it before.
    pub has_markers: bool,
    /// The time for which the sink gathers rows.
    pub delay: Duration,
    /// The way in which its sink writes.
    pub kind: MirrorKind,
}

/// The kind of a mirror's sink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorKind {
    /// It commits with checkpoints.
    #[default]
    Transactional,
    /// It sets and deletes keys, also without checkpoints.
    Store,
    /// It does so too, but can't find the keys that a source lacks.
    StoreWithoutSweeps,
}

impl Mirror {
    /// Returns `true` if its commits or its marks need checkpoints.
    pub fn needs_checkpoints(&self) -> bool {
        self.kind == MirrorKind::Transactional || self.ownership.is_some()
    }
}

/// Describes the table of a sink, from the result of its recovery.
pub type DescribeMirror = Arc<dyn Fn(&[u8]) -> Option<Mirror> + Send + Sync>;

/// The part of an operator, if its kind doesn't tell it.
#[derive(Clone)]
pub enum Role {
    /// A source that sends marks.
    FollowsTables,
    /// It passes on the rows of this table alone.
    RowsOf(String),
    /// It passes each record on before the next barrier.
    Passes,
    /// It stores each row, and turns marks into deletions.
    KeepsRows,
    /// A sink.
    Writes(DescribeMirror),
    /// It may hold records back, or drop repeated ones.
    Other,
}

/// The first operator with state on a way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Through {
    /// There is none.
    Nothing,
    /// One that turns marks into deletions.
    KeptRows,
    /// Another one, with this name.
    Other(String),
}

/// One way on which the records of a source reach an operator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Way {
    source: u32,
    /// `None` if the records may be of any table.
    pub table: Option<String>,
    /// The state that they pass.
    pub through: Through,
}

/// The place in which a receiver keeps rows.
#[derive(Clone, Copy, Debug)]
pub enum Keeping {
    /// The job's state.
    State,
    /// A table.
    Mirror(Mirror),
    /// Any other output.
    Output,
}

/// A sink that a source feeds, or an operator that keeps its rows.
#[derive(Clone, Debug)]
pub struct Receiver {
    /// Its name in messages.
    pub name: String,
    /// Its name in marks.
    pub uid: String,
    /// Its kind.
    pub keeping: Keeping,
    /// The ways from the source.
    pub ways: Vec<Way>,
    /// `true` if other sources feed it too.
    pub has_other_sources: bool,
}

/// The roles and the connections of a job's operators.
#[derive(Clone, Default)]
pub struct Copies {
    pub(crate) roles: HashMap<OperatorId, Role>,
    /// The ways to each operator; empty unless a source follows tables.
    ways: HashMap<OperatorId, BTreeSet<Way>>,
    /// `true` if the job's checkpoints end with its process.
    pub(crate) has_volatile_checkpoints: bool,
}

impl Copies {
    /// Finds the ways. `inputs` returns the operators right before one.
    pub(crate) fn connected(
        mut self,
        job: &JobGraph,
        inputs: &dyn Fn(OperatorId) -> Vec<OperatorId>,
    ) -> Self {
        if self.roles.values().any(|role| matches!(role, Role::FollowsTables)) {
            for operator in 0..job.operators.len() as u32 {
                self.trace(OperatorId(operator), job, inputs);
            }
        }
        self
    }

    fn role(&self, operator: OperatorId, job: &JobGraph) -> &Role {
        self.roles.get(&operator).unwrap_or(
            match job.operators[operator.0 as usize].kind.as_str() {
                OLD_ROWS_KIND => &Role::KeepsRows,
                kind if PASSING_KINDS.contains(&kind) => &Role::Passes,
                _ => &Role::Other,
            },
        )
    }

    fn trace(
        &mut self,
        operator: OperatorId,
        job: &JobGraph,
        inputs: &dyn Fn(OperatorId) -> Vec<OperatorId>,
    ) {
        if self.ways.contains_key(&operator) {
            return;
        }

        let mut ways = BTreeSet::new();
        for input in inputs(operator) {
            self.trace(input, job, inputs);
            ways.extend(self.ways_after(input, job));
        }
        self.ways.insert(operator, ways);
    }

    fn ways_after(&self, operator: OperatorId, job: &JobGraph) -> Vec<Way> {
        let info = &job.operators[operator.0 as usize];
        if info.kind == SOURCE_KIND {
            return vec![Way { source: operator.0, table: None, through: Through::Nothing }];
        }

        let mut ways: Vec<_> = self.ways[&operator].iter().cloned().collect();
        for way in &mut ways {
            match (self.role(operator, job), &way.through) {
                (Role::RowsOf(table), _) => way.table = Some(table.clone()),
                (Role::KeepsRows, Through::Nothing) => way.through = Through::KeptRows,
                (Role::Other, Through::Nothing) => way.through = Through::Other(info.name.clone()),
                _ => {}
            }
        }
        ways
    }

    /// Returns `true` if a source that follows tables feeds an operator.
    fn is_fed(&self, operator: OperatorId) -> bool {
        let mut ways = self.ways.get(&operator).into_iter().flatten();
        ways.any(|way| matches!(self.roles.get(&OperatorId(way.source)), Some(Role::FollowsTables)))
    }

    pub(crate) fn keeps_rows_of_table(&self, operator: OperatorId, job: &JobGraph) -> bool {
        matches!(self.role(operator, job), Role::KeepsRows) && self.is_fed(operator)
    }

    /// Returns `true` if a mirror needs checkpoints.
    pub(crate) fn has_mirror(&self) -> bool {
        let mut mirrors = self.roles.keys().filter_map(|operator| self.mirror(*operator));
        mirrors.any(|mirror| mirror.needs_checkpoints())
    }

    /// Describes a sink that a source of tables feeds, as far as that is known before its recovery.
    pub(crate) fn mirror(&self, operator: OperatorId) -> Option<Mirror> {
        match self.roles.get(&operator) {
            Some(Role::Writes(describe)) if self.is_fed(operator) => describe(&[]),
            _ => None,
        }
    }

    /// Returns the receivers of a source. `begun` has the results of the sinks' recoveries.
    pub(crate) fn receivers(
        &self,
        source: OperatorId,
        job: &JobGraph,
        begun: &HashMap<OperatorId, Vec<u8>>,
    ) -> Vec<Receiver> {
        let mut receivers = Vec::new();
        for (operator, info) in (0..).map(OperatorId).zip(&job.operators) {
            let keeping = match self.role(operator, job) {
                Role::KeepsRows => Keeping::State,
                Role::Writes(describe) if !info.is_hidden => {
                    describe(begun.get(&operator).map_or(&[], Vec::as_slice))
                        .map_or(Keeping::Output, Keeping::Mirror)
                }
                _ => continue,
            };

            let all = self.ways.get(&operator).into_iter().flatten().cloned();
            let (ways, others): (Vec<_>, Vec<_>) = all.partition(|way| way.source == source.0);
            if !ways.is_empty() {
                let has_other_sources = !others.is_empty();
                receivers.push(Receiver {
                    name: info.name.clone(),
                    uid: job.uid(operator),
                    keeping,
                    ways,
                    has_other_sources,
                });
            }
        }
        receivers
    }
}
