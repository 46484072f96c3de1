//! The versions of a subquery's totals, of which a turn sends only the latest.

use super::*;
use crate::calc::{Output, Program};
use crate::operators::calc::Calc;
use arrow::datatypes::{DataType, Field, Fields};
use tidegate::operator::{Operator, Signal};
use tidegate::prelude::{Collector, Timestamp};

/// The old and the new total of each change. A harness would end the turn after each record.
#[derive(Default)]
struct Sent(Vec<[Option<i64>; 2]>);

impl Collector<RowChange> for Sent {
    fn collect(&mut self, _: Timestamp, change: RowChange) -> tidegate::Result {
        self.0.push([change.before, change.after].map(|row| Some(row?[0].int())));
        Ok(())
    }

    fn signal(&mut self, _: Signal) -> tidegate::Result {
        Ok(())
    }
}

/// Returns the changes that leave in one turn, in which a total has these versions.
fn sent(versions: &[Option<i64>]) -> Vec<[Option<i64>; 2]> {
    let inputs = Fields::from(vec![Field::new("total", DataType::Int64, true)]);
    let outputs = vec![Output::Move(0)];
    let program = Program { inputs: inputs.clone(), outputs, ..Program::default() };
    let mut calc = Calc::new(program, inputs, 0, None);
    calc.merges_updates = true;

    let mut sent = Sent::default();
    for pair in versions.array_windows::<2>() {
        let [before, after] = pair.map(|total| total.map(|total| row(&[Some(total)])));
        calc.process(Timestamp::MIN, RowChange::new(before, after), &mut sent).unwrap();
    }
    calc.emit_gathered(&mut sent).unwrap();
    sent.0
}

#[test]
fn updates_become_one() {
    assert_eq!(sent(&[None, Some(1), Some(2), Some(3)]), [[None, Some(3)]]);
    assert_eq!(sent(&[Some(1), Some(2), None]), [[Some(1), None]]);
    assert!(sent(&[Some(1), Some(2), Some(1)]).is_empty());
}

#[test]
fn an_insertion_stays_apart_from_the_deletion_before_it() {
    assert_eq!(sent(&[Some(1), None, Some(2)]), [[Some(1), None], [None, Some(2)]]);
}
