//! Keeps an aggregate for each group of a table's rows, while the rows change.

use crate::aggregator::Retract;
use crate::change::{Change, Repetitions};
use crate::checkpoint::{Key, StateParameters, StateVisitor};
use crate::error::{Error, Result};
use crate::exchange::Keyed;
use crate::operator::Operator;
use crate::stage::Collector;
use crate::state::BackedTable;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Returns a change for each group that the change of a row concerns. A row that stays in its group makes only one, so
/// that no result shows the group without it.
pub(crate) fn split_by_group<K, T, G: Eq>(
    change: Change<K, T>,
    group_of: impl Fn(&T) -> G,
) -> [Option<Change<G, T>>; 2] {
    let Change { before, after, .. } = change;

    match (before.as_ref().map(&group_of), after.as_ref().map(&group_of)) {
        (Some(old), Some(new)) if old == new => [Some(Change { key: new, before, after }), None],
        (old, new) => [
            old.map(|key| Change { key, before, after: None }),
            new.map(|key| Change { key, before: None, after }),
        ],
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Group<A> {
    rows: u64,
    acc: A,
}

/// Takes changes whose key is their group.
pub(crate) struct GroupAggregate<G, T, A: Retract<T>> {
    aggregator: A,
    groups: BackedTable<G, Group<A::Running>>,
    repetitions: Repetitions,
}

impl<G, T, A: Retract<T>> GroupAggregate<G, T, A> {
    pub fn new(aggregator: A) -> Self {
        GroupAggregate {
            aggregator,
            groups: BackedTable::default(),
            repetitions: Repetitions::default(),
        }
    }
}

impl<G, T, A: Retract<T>> Clone for GroupAggregate<G, T, A> {
    fn clone(&self) -> Self {
        GroupAggregate::new(self.aggregator.clone())
    }
}

impl<G: Key, T: 'static, A: Retract<T, Out: Serialize>> Operator<Keyed<G, Change<G, T>>>
    for GroupAggregate<G, T, A>
{
    type Out = Change<G, A::Out>;

    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<G, Change<G, T>>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value: change } = record;
        let result = |group: &Group<A::Running>| {
            (group.rows > 0).then(|| self.aggregator.current(&group.acc))
        };
        let group = self.groups.get_or_insert_with(hash, key, Group::default)?;
        let before = result(group);

        if let Some(old) = &change.before {
            if group.rows == 0 || !self.aggregator.retract(&mut group.acc, old) {
                return Err(never_added());
            }

            // A sum of floats keeps rounding errors of the rows that have left.
            group.rows -= 1;
            if group.rows == 0 {
                *group = Group::default();
            }
        }
        if let Some(new) = &change.after {
            self.aggregator.insert(&mut group.acc, new);
            group.rows += 1;
        }

        let after = result(group);
        if after.is_none() {
            self.groups.remove(hash, &change.key)?;
        }
        if self.repetitions.is_same(before.as_ref(), after.as_ref())? {
            return Ok(());
        }
        out.collect(at, Change { key: change.key, before, after })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed("groups", &mut self.groups)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("groups of rows").and(self.aggregator.state_parameters())
    }
}

#[cold]
fn never_added() -> Error {
    Error::user(
        "could not take a row out of its group, which never had it; the functions since .with_old_rows() must always give \
         the same result for a row, so after a change of one, start the job from scratch",
    )
}
