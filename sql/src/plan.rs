//! A script as a tree of operators, ready to become a job.

use crate::operators::aggregate::{Aggregates, Groups};
use crate::operators::as_of::AsOf;
use crate::operators::calc::Calc;
use crate::operators::found_pairs::FoundPairs;
use crate::operators::frames::Frames;
use crate::operators::join::Join;
use crate::operators::latest::Latest;
use crate::operators::lookup::Lookup;
use crate::operators::stateful::Stateful;
use crate::operators::top::Top;
use crate::operators::unnest::Unnest;
use crate::operators::windows::Window;
use crate::problem::{PlanResult, refuse};
use crate::row::Row;
use crate::tables::Table;
use crate::tables::columns::Pushdown;
use arrow::datatypes::Fields;
use std::sync::Arc;
use tidegate::operator::StateParameters;
use tidegate::window::Frame;

/// A step, and the filters and expressions after it.
pub struct Flow {
    pub uid: String,
    /// The name of the step, for people.
    pub clause: String,
    pub node: Box<Node>,
    pub changes: bool,
    pub calc: Calc,
}

/// The input of a step with state starts with its key.
pub enum Node {
    /// The rows of [`Plan::scans`] at this index.
    Scan(usize),
    /// A scan for a join that waits for what the table had at the start.
    AwaitedScan(usize),
    Values(Vec<Row>),
    Union(Vec<Flow>),
    /// Repeats each row for each of its windows.
    Windows(Flow, Window),
    WindowAggregate(Flow, Window, Aggregates),
    Groups(Flow, Stateful<Groups>),
    Top(Flow, Stateful<Top>),
    Latest(Flow, Stateful<Latest>),
    Join([Flow; 2], Stateful<Join>),
    AsOf([Flow; 2], Stateful<AsOf>),
    /// For rows that change, a second operator remembers the results.
    Lookup(Flow, Lookup, Option<Stateful<FoundPairs>>),
    Over(Flow, Frame, Frames),
    Unnest(Flow, Unnest),
}

impl Node {
    pub fn inputs(&self) -> &[Flow] {
        match self {
            Node::Scan(_) | Node::AwaitedScan(_) | Node::Values(_) => &[],
            Node::Union(inputs) => inputs,
            Node::Join(inputs, _) | Node::AsOf(inputs, _) => inputs,
            Node::Windows(input, _)
            | Node::WindowAggregate(input, ..)
            | Node::Groups(input, _)
            | Node::Top(input, _)
            | Node::Latest(input, _)
            | Node::Lookup(input, ..)
            | Node::Over(input, ..)
            | Node::Unnest(input, _) => std::slice::from_ref(input),
        }
    }
}

/// A table, which is read once for all that use it.
pub struct Scan {
    pub table: Arc<Table>,
    pub columns: Vec<usize>,
    /// Computes the event time, if the table has one.
    pub calc: Option<Calc>,
    pub readers: usize,
    pub pushdown: Pushdown,
    /// One of them is an [`Node::AwaitedScan`].
    pub is_awaited: bool,
    /// The parameters of its readers, if they get its changes without a step that has state.
    pub parameters: StateParameters,
}

/// The rows of one statement.
pub struct Answer {
    pub flow: Flow,
    pub columns: Fields,
    pub changes: bool,
    /// It has a key, and a deletion may be only the first half of an update.
    pub holds_deletions: bool,
    pub is_bounded: bool,
    /// The answer is complete once it has so many rows.
    pub limit: Option<usize>,
}

/// All that one job reads, computes and writes.
#[derive(Default)]
pub struct Plan {
    pub scans: Vec<Scan>,
    /// The rows for a table with a primary key start with an extra copy of that.
    pub inserts: Vec<(Arc<Table>, Answer)>,
    pub select: Option<Answer>,
    pub has_partition_folders: bool,
    pub differs_from_first_edition: bool,
    pub warnings: Vec<String>,
}

impl Plan {
    pub fn is_empty(&self) -> bool {
        self.inserts.is_empty() && self.select.is_none()
    }

    /// Returns the names of the tables that it writes, in the order of its statements.
    pub fn targets(&self) -> Vec<String> {
        self.inserts.iter().map(|(table, _)| table.name.clone()).collect()
    }

    pub fn ends(&self) -> bool {
        let mut answers = self.inserts.iter().map(|(_, answer)| answer).chain(&self.select);
        answers.all(|answer| answer.is_bounded || answer.limit.is_some())
    }

    /// Refuses a plan that can't be a job. `is_planned_again` if another process, or a later run, must get the same one.
    pub fn check_runs(&self, is_planned_again: bool) -> PlanResult {
        if self.is_empty() {
            refuse!("the script has nothing to run; add a SELECT or an INSERT INTO");
        }

        let sampled = self.scans.iter().find(|scan| scan.table.inferred_declaration.is_some());
        if let Some(Scan { table, .. }) =
            sampled.filter(|_| is_planned_again || !self.inserts.is_empty())
        {
            refuse!(
                "the types of '{0}' may be others next time, so it is only for a SELECT in one process without checkpoints; \
                 DESCRIBE '{0}' prints a CREATE TABLE for it",
                table.name
            );
        }
        Ok(())
    }
}

/// Returns the uid of the source that reads a table, without the script's prefix.
pub fn source_uid(table: &str) -> String {
    format!("from {table}")
}

/// Does the same for the sink that writes a table.
pub fn sink_uid(table: &str) -> String {
    format!("into {table}")
}

/// The parameter of a sink that has the [`Table::fingerprint`] of its target.
pub const TARGET_PARAMETER: &str = "target";
