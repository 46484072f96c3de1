//! The partitioner of a stream that is connected to a broadcast stream.

use super::{EdgeParallelism, Either, StreamPartitioner, Target};

/// Partitions the first stream by `P`, and copies the second one to every subtask.
#[derive(Clone, Debug)]
pub struct WithBroadcast<P>(P);

impl<P> WithBroadcast<P> {
    /// Creates the partitioner from that of the first stream.
    pub fn new(first: P) -> Self {
        WithBroadcast(first)
    }
}

impl<A, B, P> StreamPartitioner<Either<A, B>> for WithBroadcast<P>
where
    A: 'static,
    B: Clone + 'static,
    P: StreamPartitioner<A>,
{
    type Local = Either<P::Local, B>;
    const KIND: crate::channel::EdgeKind = P::KIND;

    fn setup(&mut self, at: EdgeParallelism) {
        self.0.setup(at);
    }

    #[inline(always)]
    fn route(&mut self, value: Either<A, B>) -> (Target, u64, Self::Local) {
        match value {
            Either::First(value) => {
                let (target, hash, local) = self.0.route(value);
                (target, hash, Either::First(local))
            }
            Either::Second(value) => (Target::All, 0, Either::Second(value)),
        }
    }

    fn hash_of(&self, value: &Either<A, B>) -> u64 {
        match value {
            Either::First(value) => self.0.hash_of(value),
            Either::Second(_) => 0,
        }
    }

    #[inline(always)]
    fn drop_key(local: Self::Local) -> Either<A, B> {
        match local {
            Either::First(local) => Either::First(P::drop_key(local)),
            Either::Second(value) => Either::Second(value),
        }
    }

    #[inline(always)]
    fn restore_key(&self, hash: u64, value: Either<A, B>) -> Self::Local {
        match value {
            Either::First(value) => Either::First(self.0.restore_key(hash, value)),
            Either::Second(value) => Either::Second(value),
        }
    }

    fn copy(value: &Either<A, B>) -> Option<Either<A, B>> {
        match value {
            Either::First(value) => P::copy(value).map(Either::First),
            Either::Second(value) => Some(Either::Second(value.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exchange::ByKey;

    #[test]
    fn only_the_second_stream_goes_to_all() {
        let mut both = WithBroadcast::new(ByKey::<_, u64>::new(|n: &u64| *n));
        let parallelism =
            EdgeParallelism { me: 0, producers: 1, consumers: 5, max_parallelism: 128 };
        StreamPartitioner::<Either<u64, char>>::setup(&mut both, parallelism);
        let mut alone = ByKey::<_, u64>::new(|n: &u64| *n);
        StreamPartitioner::<u64>::setup(&mut alone, parallelism);
        let (target, hash, _) = both.route(Either::<u64, char>::First(9));
        assert_eq!((target, hash), (alone.route(9).0, alone.route(9).1));
        assert_eq!(both.route(Either::<u64, char>::Second('x')).0, Target::All);
        let copy =
            WithBroadcast::<ByKey<fn(&u64) -> u64, u64>>::copy(&Either::<u64, _>::Second('x'));
        assert_eq!(copy, Some(Either::Second('x')));
    }
}
