//! Keeps an aggregate for each group of a table's rows, while the rows change.

use crate::aggregator::{GROUPS, Retract, Tails};
use crate::build::OpenContext;
use crate::change::{Change, Repetitions};
use crate::checkpoint::schema::Shape;
use crate::checkpoint::{Key, StateParameters, StateVisitor};
use crate::error::{Error, Result};
use crate::exchange::Keyed;
use crate::key_check::KeyCheck;
use crate::operator::{Operator, OperatorFactory};
use crate::stage::Collector;
use crate::state::BackedTable;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Turns the change of a row into changes whose key is their group.
pub(crate) struct SplitByGroup<K, T, F> {
    pub group_of: F,
    /// The keys of the table's rows, if user code may have dropped the old versions.
    pub rows: Option<KeyCheck<Change<K, T>>>,
}

impl<K, T, F: Clone> Clone for SplitByGroup<K, T, F> {
    fn clone(&self) -> Self {
        SplitByGroup { group_of: self.group_of.clone(), rows: self.rows.clone() }
    }
}

impl<K: 'static, T: 'static, G: Eq + 'static, F: Fn(&T) -> G + 'static> Operator<Change<K, T>>
    for SplitByGroup<K, T, F>
{
    type Out = Change<G, T>;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        if let Some(rows) = &mut self.rows {
            rows.open(context);
        }
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        change: Change<K, T>,
        out: &mut C,
    ) -> Result {
        if let Some(rows) = &mut self.rows {
            check_old_row(rows, &change)?;
        }

        let mut changes = split_by_group(change, &self.group_of).into_iter().flatten();
        changes.try_for_each(|change| out.collect(at, change))
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        KeyCheck::state(self.rows.as_mut(), state)
    }
}

/// Fails if a change replaces or deletes a row without its previous version.
fn check_old_row<K, T>(rows: &mut KeyCheck<Change<K, T>>, change: &Change<K, T>) -> Result {
    let hash = rows.hash(change, ());
    let existed = match change.after {
        Some(_) => !rows.insert(hash, Timestamp::MAX),
        None => rows.remove(hash, Timestamp::MAX),
    };

    if existed && change.before.is_none() {
        return Err(Error::user(
            "could not apply a change to its group: its key has a row already, but `before` is None, so that row would still \
             count; give each row a key of its own, and add .with_old_rows() after the function that makes these changes",
        ));
    }
    Ok(())
}

/// Returns a change for each group that the change of a row concerns. A row that stays in its group makes only one, so
/// that no result shows the group without it.
fn split_by_group<K, T, G: Eq>(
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

/// The way to the accumulator in a [`Group`].
const ACCUMULATOR: &[u32] = &[1];

/// Creates the [`GroupAggregate`] of each subtask from its aggregator.
#[derive(Clone)]
pub(crate) struct GroupsFactory<A>(pub A);

impl<G: Key, T: 'static, A: Retract<T, Out: Serialize>> OperatorFactory<Keyed<G, Change<G, T>>>
    for GroupsFactory<A>
{
    type Op = GroupAggregate<G, T, A>;

    fn operator(self) -> Self::Op {
        GroupAggregate::new(self.0)
    }

    fn operator_parameters(&self) -> StateParameters {
        parameters_of(&self.0)
    }
}

fn parameters_of<T>(aggregator: &impl Retract<T>) -> StateParameters {
    StateParameters::of_kind("groups of rows").and(aggregator.state_parameters())
}

/// Takes changes whose key is their group.
pub(crate) struct GroupAggregate<G, T, A: Retract<T>> {
    aggregator: A,
    groups: BackedTable<G, Group<A::Running>>,
    tails: Tails,
    repetitions: Repetitions,
}

impl<G: Key, T, A: Retract<T>> GroupAggregate<G, T, A> {
    fn new(aggregator: A) -> Self {
        GroupAggregate {
            tails: aggregator.tails::<G>(ACCUMULATOR),
            aggregator,
            groups: BackedTable::default(),
            repetitions: Repetitions::default(),
        }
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
        let GroupAggregate { aggregator, tails, .. } = self;
        let result = |group: &mut Group<A::Running>, tails: &mut Tails| {
            (group.rows > 0)
                .then(|| aggregator.current_paged(&mut group.acc, &change.key, tails))
                .transpose()
        };
        let group = self.groups.get_or_insert_with(hash, key, Group::default)?;
        let before = result(group, tails)?;

        if let Some(old) = &change.before {
            if group.rows == 0
                || !aggregator.retract_paged(&mut group.acc, old, &change.key, tails)?
            {
                return Err(never_added());
            }

            // A sum of floats keeps rounding errors of the rows that have left.
            group.rows -= 1;
            if group.rows == 0 {
                *group = Group::default();
                tails.clear(&change.key)?;
            }
        }
        if let Some(new) = &change.after {
            aggregator.insert_paged(&mut group.acc, new, &change.key, tails)?;
            group.rows += 1;
        }

        let after = result(group, tails)?;
        if after.is_none() {
            self.groups.remove(hash, &change.key)?;
        }
        if self.repetitions.is_same(before.as_ref(), after.as_ref())? {
            return Ok(());
        }
        out.collect(at, Change { key: change.key, before, after })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed(GROUPS, &mut self.groups)?;
        self.tails.state(Shape::of::<Group<A::Running>>, state)
    }

    fn state_parameters(&self) -> StateParameters {
        parameters_of(&self.aggregator)
    }
}

#[cold]
fn never_added() -> Error {
    Error::user(
        "could not take a row out of its group, which never had it; the functions since .with_old_rows() must always give \
         the same result for a row, so after a change of one, start the job from scratch",
    )
}

#[cfg(test)]
mod tests;
