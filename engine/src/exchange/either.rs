//! Records of two connected streams, and the partitioner by their common key.

use super::channel_state::Repartition;
use super::{ByKey, EdgeParallelism, KeySelector, Keyed, StreamPartitioner, Target};
use crate::channel::EdgeKind;
use serde::{Deserialize, Serialize};
use std::hash::Hash;

/// A record of one of two connected streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Either<A, B> {
    /// A record of the first stream.
    First(A),
    /// A record of the second stream.
    Second(B),
}

/// Partitions two streams by key: equal keys of both streams go to the same subtask.
pub struct ByEitherKey<F, G, K> {
    first: ByKey<F, K>,
    second: ByKey<G, K>,
}

impl<F: Clone, G: Clone, K> Clone for ByEitherKey<F, G, K> {
    fn clone(&self) -> Self {
        ByEitherKey { first: self.first.clone(), second: self.second.clone() }
    }
}

impl<F, G, K> ByEitherKey<F, G, K> {
    /// Creates a partitioner from the key selectors of both streams.
    pub fn new(first: F, second: G) -> Self {
        ByEitherKey { first: ByKey::new(first), second: ByKey::new(second) }
    }
}

#[inline(always)]
fn wrap<K, T, W>(keyed: Keyed<K, T>, wrap: impl FnOnce(T) -> W) -> Keyed<K, W> {
    Keyed { hash: keyed.hash, key: keyed.key, value: wrap(keyed.value) }
}

impl<A, B, F, G, K> StreamPartitioner<Either<A, B>> for ByEitherKey<F, G, K>
where
    A: 'static,
    B: 'static,
    F: KeySelector<A, K>,
    G: KeySelector<B, K>,
    K: Hash + 'static,
{
    type Local = Keyed<K, Either<A, B>>;
    const KIND: EdgeKind = EdgeKind::Hash;
    const REPARTITION: Option<Repartition> = Some(Repartition::ByKeyGroup);

    fn setup(&mut self, at: EdgeParallelism) {
        StreamPartitioner::<A>::setup(&mut self.first, at);
        StreamPartitioner::<B>::setup(&mut self.second, at);
    }

    #[inline(always)]
    fn route(&mut self, value: Either<A, B>) -> (Target, u64, Self::Local) {
        match value {
            Either::First(value) => {
                let (target, hash, local) = self.first.route(value);
                (target, hash, wrap(local, Either::First))
            }
            Either::Second(value) => {
                let (target, hash, local) = self.second.route(value);
                (target, hash, wrap(local, Either::Second))
            }
        }
    }

    fn hash_of(&self, value: &Either<A, B>) -> u64 {
        match value {
            Either::First(value) => self.first.hash_of(value),
            Either::Second(value) => self.second.hash_of(value),
        }
    }

    #[inline(always)]
    fn drop_key(local: Self::Local) -> Either<A, B> {
        local.value
    }

    #[inline(always)]
    fn restore_key(&self, hash: u64, value: Either<A, B>) -> Self::Local {
        match value {
            Either::First(value) => wrap(self.first.restore_key(hash, value), Either::First),
            Either::Second(value) => wrap(self.second.restore_key(hash, value), Either::Second),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_keys_of_both_streams_go_to_the_same_subtask() {
        let mut by_key = ByEitherKey::new(|n: &u64| *n, |text: &String| text.len() as u64);
        let parallelism =
            EdgeParallelism { me: 0, producers: 2, consumers: 7, max_parallelism: 128 };
        by_key.setup(parallelism);
        for n in 0..50 {
            let (target, hash, local) = by_key.route(Either::First(n));
            let text = "x".repeat(n as usize);
            let (other, other_hash, _) = by_key.route(Either::Second(text));
            assert_eq!((target, hash), (other, other_hash));
            assert_eq!(by_key.restore_key(hash, Either::First(n)), local);
        }
    }
}
