//! A script as a tree of operators, ready to become a job.

use crate::operators::aggregate::{Aggregates, Groups};
use crate::operators::as_of::AsOf;
use crate::operators::calc::Calc;
use crate::operators::join::Join;
use crate::operators::latest::Latest;
use crate::operators::lookup::Lookup;
use crate::operators::stateful::Stateful;
use crate::operators::top::Top;
use crate::operators::windows::Window;
use crate::row::Row;
use crate::tables::Table;
use arrow::datatypes::Fields;
use std::sync::Arc;

/// A step, and the filters and expressions after it.
pub struct Flow {
    pub uid: String,
    /// The name of the step, for people.
    pub clause: String,
    pub node: Box<Node>,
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
    Lookup(Flow, Lookup),
}

/// A table, which is read once for all that use it.
pub struct Scan {
    pub table: Arc<Table>,
    pub columns: Vec<usize>,
    /// Computes the event time, if the table has one.
    pub calc: Option<Calc>,
    pub readers: usize,
    /// One of them is an [`Node::AwaitedScan`].
    pub is_awaited: bool,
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
    /// Its joins differ from those as written.
    pub has_found_keys: bool,
    pub warnings: Vec<String>,
}

/// Returns the uid of the source that reads a table, without the script's prefix.
pub fn source_uid(table: &str) -> String {
    format!("from {table}")
}
