//! The clock of the engine. It is passed in, so that a test can move it by hand.

use crate::time::{Timestamp, millis};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime};

/// The source of processing time. Clones of a manual clock move together.
#[derive(Clone, Debug)]
pub enum Clock {
    /// The machine's wall clock.
    System,
    /// A clock that only [`Clock::advance`] moves.
    Manual(Arc<AtomicI64>),
}

impl Clock {
    /// Creates a clock that shows `start` until it is moved.
    pub fn manual(start: Timestamp) -> Self {
        Clock::Manual(Arc::new(AtomicI64::new(start.0)))
    }

    /// Returns the current time.
    pub fn now(&self) -> Timestamp {
        match self {
            Clock::System => {
                Timestamp(millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO)))
            }
            Clock::Manual(at) => Timestamp(at.load(Ordering::Acquire)),
        }
    }

    /// Returns a time for intervals and timeouts. It starts at [`Clock::now`], and doesn't follow when the wall clock is set.
    pub fn monotonic(&self) -> Timestamp {
        static START: LazyLock<(Duration, Instant)> = LazyLock::new(|| {
            (SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(), Instant::now())
        });

        match self {
            Clock::System => {
                let (since_1970, start) = *START;
                Timestamp(millis(since_1970 + start.elapsed()))
            }
            Clock::Manual(_) => self.now(),
        }
    }

    /// Moves a manual clock forward. The system clock ignores this.
    pub fn advance(&self, by: Duration) {
        if let Clock::Manual(at) = self {
            at.fetch_add(millis(by), Ordering::AcqRel);
        }
    }
}

/// Returns the nanoseconds since its first call. It only measures the cost of code, so no result may depend on it.
pub(crate) fn precise_nanos() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_nanos() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manual_clock_moves_only_by_hand_and_for_all_clones() {
        let clock = Clock::manual(Timestamp(100));
        let other = clock.clone();
        assert_eq!(other.now(), Timestamp(100));
        clock.advance(Duration::from_millis(20));
        assert_eq!(other.now(), Timestamp(120));
    }
}
