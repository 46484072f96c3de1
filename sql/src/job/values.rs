//! Keeps the rows of `INSERT .. VALUES` in the order of the script, on which upserts and watermarks depend.
//!
//! All such rows reach the first subtask of the next operator. Each list remains a separate source, whose position checkpoints have.

use super::Builder;
use crate::plan::{Flow, Node};
use crate::row::{Row, RowChange};
use crate::tables::Rows;
use tidegate::operator::{Operator, StateVisitor};
use tidegate::prelude::*;

/// The order in which the rows of a `VALUES` must arrive.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    Any,
    AsWritten,
}

/// A row, after the number of its list.
type NumberedRow = (u32, Row);

fn is_list(flow: &Flow) -> bool {
    matches!(*flow.node, Node::Values(_))
}

/// Returns `true` if the text of the script has all rows of a flow.
pub(super) fn is_written_out(flow: &Flow) -> bool {
    is_list(flow) || matches!(&*flow.node, Node::Union(branches) if branches.iter().all(is_list))
}

impl Builder<'_> {
    /// Merges the branches of the union with this uid.
    pub(super) fn union(&mut self, branches: Vec<Flow>, uid: &str, order: Order) -> Rows {
        let is_sorted =
            order == Order::AsWritten && branches.iter().filter(|flow| is_list(flow)).count() > 1;

        let mut lists = Vec::new();
        let mut streams = Vec::new();
        for (number, branch) in (0..).zip(branches) {
            if is_sorted && is_list(&branch) {
                let rows = self.flow_in(branch, order);
                let numbered = rows.filter_map(move |change| Some((number, change.after?)));
                lists.push(numbered.hidden().boxed());
            } else {
                streams.push(self.flow_in(branch, order));
            }
        }

        if let Some(all) = lists.into_iter().reduce(|one, other| one.union(other).boxed()) {
            let sorted = all.global().operate("order", InOrder::default()).parallelism(1);
            let sorted = self.named(sorted.boxed(), &format!("order of {uid}"));
            streams.push(sorted.global().map(RowChange::insert).boxed());
        }
        streams.into_iter().reduce(|one, other| one.union(other).boxed()).expect("it has branches")
    }
}

/// Holds the rows of several lists until all have ended. The size of a script limits their number.
#[derive(Clone, Default)]
struct InOrder {
    rows: Vec<NumberedRow>,
}

impl Operator<NumberedRow> for InOrder {
    type Out = Row;

    fn process<C: Collector<Row>>(&mut self, _: Timestamp, row: NumberedRow, _: &mut C) -> Result {
        self.rows.push(row);
        Ok(())
    }

    fn finish<C: Collector<Row>>(&mut self, out: &mut C) -> Result {
        self.rows.sort_by_key(|(list, _)| *list);
        self.rows.drain(..).try_for_each(|(_, row)| out.collect(Timestamp::MIN, row))
    }

    fn state(&mut self, visitor: &mut StateVisitor<'_>) -> Result {
        visitor.list("rows", &mut self.rows)
    }
}
