//! The joins of Rust types that store both sides: of two tables, and outer ones within an interval.

use super::matching::Versions;
use super::side::Side;
use crate::change::Change;
use crate::checkpoint::StateValue;
use crate::exchange::Either;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The types of one join with keys `K`.
pub(crate) trait JoinKind<K>: Clone + Send + 'static {
    type In: 'static;
    /// Tells the changing rows of one key and side apart.
    type Id: StateValue + Clone + Ord;
    type Row: StateValue;
    type Joined;
    type Out: 'static;

    /// Returns the side and the id of a record, and its row unless it deletes one.
    fn read(record: Self::In) -> (Side, Self::Id, Option<Self::Row>);

    /// Returns the result of the left and the right row, of which one may be missing. `id` is that of the first.
    fn join(&self, key: &K, id: &Self::Id, rows: [Option<&Self::Row>; 2]) -> Option<Self::Joined>;

    fn output(versions: Versions<Self::Joined>) -> Option<Self::Out>;
}

/// A stored row of either side.
#[derive(Serialize, Deserialize)]
pub(crate) enum SideRow<A, B> {
    Left(A),
    Right(B),
}

fn both<A, B>([left, right]: [Option<&SideRow<A, B>>; 2]) -> (Option<&A>, Option<&B>) {
    let left = if let Some(SideRow::Left(row)) = left { Some(row) } else { None };
    let right = if let Some(SideRow::Right(row)) = right { Some(row) } else { None };
    (left, right)
}

/// A function of rows, for the records `In`.
pub(crate) struct JoinFunction<In, F>(F, PhantomData<fn(In)>);

impl<In, F> JoinFunction<In, F> {
    pub fn new(function: F) -> Self {
        JoinFunction(function, PhantomData)
    }
}

impl<In, F: Clone> Clone for JoinFunction<In, F> {
    fn clone(&self) -> Self {
        JoinFunction::new(self.0.clone())
    }
}

/// Marks a join of events, whose results are final.
pub(crate) struct Events<A, B>(PhantomData<(A, B)>);

impl<K, A: StateValue, B: StateValue, T: 'static, F> JoinKind<K> for JoinFunction<Events<A, B>, F>
where
    F: Fn(Option<&A>, Option<&B>) -> Option<T> + Clone + Send + 'static,
{
    type In = Either<A, B>;
    type Id = ();
    type Row = SideRow<A, B>;
    type Joined = T;
    type Out = T;

    fn read(record: Self::In) -> (Side, (), Option<Self::Row>) {
        match record {
            Either::First(row) => (Side::Left, (), Some(SideRow::Left(row))),
            Either::Second(row) => (Side::Right, (), Some(SideRow::Right(row))),
        }
    }

    fn join(&self, _: &K, (): &(), rows: [Option<&Self::Row>; 2]) -> Option<T> {
        let (left, right) = both(rows);
        self.0(left, right)
    }

    fn output((_, new): Versions<T>) -> Option<T> {
        new
    }
}

/// Marks a join of tables. A key has at most one right row, and left rows with different ids `I`.
pub(crate) struct Tables<I, A, B>(PhantomData<(I, A, B)>);

/// The function gets the key, the id and both rows, and returns the result with its own key `R`.
impl<K: 'static, I, A: StateValue, B: StateValue, R: 'static, T: 'static, F> JoinKind<K>
    for JoinFunction<Tables<I, A, B>, F>
where
    I: StateValue + Clone + Ord,
    F: Fn(&K, Option<&I>, Option<&A>, Option<&B>) -> Option<(R, T)> + Clone + Send + 'static,
{
    type In = Either<((K, I), Option<A>), (K, Option<B>)>;
    type Id = Option<I>;
    type Row = SideRow<A, B>;
    type Joined = (R, T);
    type Out = Change<R, T>;

    fn read(record: Self::In) -> (Side, Option<I>, Option<Self::Row>) {
        match record {
            Either::First(((_, id), row)) => (Side::Left, Some(id), row.map(SideRow::Left)),
            Either::Second((_, row)) => (Side::Right, None, row.map(SideRow::Right)),
        }
    }

    fn join(&self, key: &K, id: &Option<I>, rows: [Option<&Self::Row>; 2]) -> Option<Self::Joined> {
        let (left, right) = both(rows);
        self.0(key, id.as_ref(), left, right)
    }

    fn output((old, new): Versions<Self::Joined>) -> Option<Self::Out> {
        let (old_key, before) = old.unzip();
        let (new_key, after) = new.unzip();
        Some(Change { key: new_key.or(old_key)?, before, after })
    }
}
