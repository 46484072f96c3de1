//! Shares a range of numbers among subtasks in stripes. After a recovery, any number of subtasks can share the rest.

use serde::{Deserialize, Serialize};
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};

/// Every n-th block of a range of numbers, from `next` up to `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Stripe {
    next: u64,
    /// The end of the block that `next` is in.
    stripe_end: u64,
    /// The distance from the end of a block to the beginning of the next one.
    jump: u64,
    end: u64,
}

impl Stripe {
    /// Returns the number of subtasks for which the stripe was made: it jumps over one block of each other one.
    fn stride(&self, block: u64) -> u64 {
        self.jump / block + 1
    }
}

/// The numbers that one subtask emits, each once.
#[derive(Clone, Debug)]
pub(crate) struct Stripes {
    stripes: Vec<Stripe>,
    /// Numbers per block.
    block: u64,
    /// The end of the whole range.
    count: u64,
    /// The least number that this attempt can emit in any subtask.
    base: u64,
}

impl Stripes {
    /// Returns the share of one subtask: of all numbers below `count`, or of those that a checkpoint doesn't cover.
    pub(crate) fn open(context: &OpenContext<'_>, block: u64, count: u64) -> Result<Self> {
        let share = (context.subtask().into(), context.parallelism().into());
        match context.all_restored_splits() {
            None => Ok(Stripes::fresh(share, block, count)),
            Some(saved) => Stripes::restored(&saved, share, block, count),
        }
    }

    fn fresh(share: (u64, u64), block: u64, count: u64) -> Self {
        let stripes = Vec::from_iter(new_stripe(0, share, block, count));
        Stripes { stripes, block, count, base: 0 }
    }

    /// Restores the saved stripes as they are if the parallelism is the same. Otherwise, cuts all of them at the
    /// farthest one, and shares the numbers after that among the present subtasks.
    fn restored(saved: &[Vec<u8>], share: (u64, u64), block: u64, count: u64) -> Result<Self> {
        let decoded = saved
            .iter()
            .map(|bytes| codec::decode::<(u64, u64, Stripe)>(bytes))
            .collect::<Result<Vec<_>>>()?;
        if decoded
            .iter()
            .any(|(old_block, old_count, _)| (*old_block, *old_count) != (block, count))
        {
            return Err(Error::user(format_args!(
                "the checkpoint was taken when the source had another number of records, and it has \
                 {count} now; give it as many as it had, or start without the checkpoint"
            )));
        }

        let mut all: Vec<Stripe> = decoded.into_iter().map(|(_, _, stripe)| stripe).collect();
        let base = all.iter().map(|stripe| stripe.next).min().unwrap_or(0);
        // Uncut stripes have the most numbers left: they come first, so that subtasks get equal shares.
        all.sort_by_key(|stripe| (stripe.end != count, stripe.next));
        let uncut = all.iter().filter(|stripe| stripe.end == count);
        let stride = all.first().map_or(0, |stripe| stripe.stride(block));
        // A stripe that is missing was finished: new stripes after the farthest one would repeat its numbers.
        let is_complete = stride > 0 && uncut.count() as u64 == stride;

        let (subtask, parallelism) = share;
        let mut new = None;
        if is_complete && stride != parallelism {
            let farthest = all.iter().map(|stripe| stripe.stripe_end).max().unwrap_or(0);
            // New stripes can't begin before all old ones end, or both would emit the same numbers.
            for stripe in &mut all {
                stripe.end = stripe.end.min(farthest);
            }
            new = new_stripe(farthest, share, block, count);
        }

        // A subtask keeps its stripe while the parallelism stays. Idempotency keys depend on the subtask of a record.
        let owner = |number: u64, stripe: &Stripe| {
            if stripe.stride(block) == parallelism && stripe.end == count {
                stripe.next / block % parallelism
            } else {
                number % parallelism
            }
        };
        let stripes = (0..)
            .zip(all)
            .filter(|(number, stripe)| owner(*number, stripe) == subtask)
            .map(|(_, stripe)| stripe)
            .chain(new)
            .filter(|stripe| stripe.next < stripe.end)
            .collect();
        Ok(Stripes { stripes, block, count, base })
    }

    /// Returns the next number and the end of its run of at most `most` numbers; `None` at the end.
    pub(crate) fn run(&self, most: u64) -> Option<(u64, u64)> {
        let stripe = self.stripes.iter().min_by_key(|stripe| stripe.next)?;
        let end = stripe.stripe_end.min(stripe.end);
        Some((stripe.next, end.min(stripe.next.saturating_add(most))))
    }

    /// Notes that all numbers of the run below `end` have been emitted.
    pub(crate) fn emitted(&mut self, end: u64) {
        if let Some(stripe) = self.stripes.iter_mut().min_by_key(|stripe| stripe.next) {
            stripe.next = end;
            if end >= stripe.stripe_end {
                // An unbounded range ends at `u64::MAX`, and a wrapped number would begin it again.
                stripe.next = stripe.stripe_end.saturating_add(stripe.jump);
                stripe.stripe_end = stripe.next.saturating_add(self.block).min(self.count);
            }
        }
        self.stripes.retain(|stripe| stripe.next < stripe.end);
    }

    pub(crate) fn next(&self) -> Option<u64> {
        self.stripes.iter().map(|stripe| stripe.next).min()
    }

    /// Returns the next number and the end of the range; `None` if the range has no end.
    pub(crate) fn progress(&self) -> Option<(u64, u64)> {
        let bounded = self.count != u64::MAX;
        bounded.then(|| (self.next().unwrap_or(self.count), self.count))
    }

    pub(crate) fn base(&self) -> u64 {
        self.base
    }

    /// Returns the position in each stripe.
    pub(crate) fn positions(&self) -> Vec<String> {
        self.stripes
            .iter()
            .map(|stripe| match stripe.end {
                u64::MAX => format!("record {}", stripe.next),
                end => format!("record {} of those below {end}", stripe.next),
            })
            .collect()
    }

    pub(crate) fn save(&self) -> Result<Vec<Vec<u8>>> {
        self.stripes.iter().map(|stripe| codec::encode(&(self.block, self.count, stripe))).collect()
    }
}

/// Returns the stripe of one subtask from number `from` on. Block `n` belongs to subtask `n % parallelism`.
fn new_stripe(
    from: u64,
    (subtask, parallelism): (u64, u64),
    block: u64,
    count: u64,
) -> Option<Stripe> {
    let skipped = (subtask + parallelism - from / block % parallelism) % parallelism;
    let next = from.saturating_add(skipped.saturating_mul(block));
    (next < count).then(|| Stripe {
        next,
        stripe_end: next.saturating_add(block).min(count),
        jump: (parallelism - 1).saturating_mul(block),
        end: count,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_number_is_emitted_once_whatever_the_parallelism_of_each_attempt(
            count in prop_oneof![0u64..200, Just(u64::MAX)],
            block in 1u64..9,
            attempts in prop::collection::vec(
                (1u64..5, prop::collection::vec(prop::collection::vec(1u64..12, 0..6), 4)), 0..6),
            last in 1u64..5,
        ) {
            let mut saved: Option<Vec<Vec<u8>>> = None;
            let mut emitted = Vec::new();
            let open = |saved: &Option<Vec<Vec<u8>>>, share| match saved {
                None => Stripes::fresh(share, block, count),
                Some(saved) => Stripes::restored(saved, share, block, count).unwrap(),
            };
            for (parallelism, bites) in attempts {
                let mut splits = Vec::new();
                for me in 0..parallelism {
                    let mut stripes = open(&saved, (me, parallelism));
                    for bite in &bites[me as usize % 4] {
                        let Some((begin, end)) = stripes.run(*bite) else { break };
                        prop_assert!(begin >= stripes.base());
                        emitted.extend(begin..end);
                        stripes.emitted(end);
                    }
                    splits.extend(stripes.save().unwrap());
                }
                saved = Some(splits);
            }
            // An endless range is checked up to a little beyond the greatest number so far.
            let near = count.min(emitted.iter().max().unwrap_or(&0) + 100);
            for me in 0..last {
                let mut stripes = open(&saved, (me, last));
                while let Some((begin, end)) = stripes.run(u64::MAX) {
                    if begin >= near {
                        break;
                    }
                    emitted.extend(begin..end);
                    stripes.emitted(end);
                }
            }
            emitted.sort_unstable();
            emitted.retain(|n| *n < near);
            prop_assert_eq!(emitted, (0..near).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_subtask_keeps_its_stripe_while_another_one_is_ahead_or_finished() {
        let (mut first, second) = (Stripes::fresh((0, 2), 4, 16), Stripes::fresh((1, 2), 4, 16));
        for (emitted, next) in [(4, Some(8)), (12, None)] {
            first.emitted(emitted);
            let saved = [first.save().unwrap(), second.save().unwrap()].concat();
            let restored = |me| Stripes::restored(&saved, (me, 2), 4, 16).unwrap().next();
            assert_eq!((restored(0), restored(1)), (next, Some(4)));
        }
    }

    #[test]
    fn another_parallelism_shares_the_remaining_numbers() {
        let mut stripes = Stripes::fresh((0, 1), 4, 100);
        stripes.emitted(2);
        let saved = stripes.save().unwrap();
        let share = |me| Stripes::restored(&saved, (me, 2), 4, 100).unwrap();
        assert_eq!((share(0).run(9), share(1).run(9)), (Some((2, 4)), Some((4, 8))));
        assert!(Stripes::restored(&saved, (0, 1), 4, 99).is_err());
    }
}
