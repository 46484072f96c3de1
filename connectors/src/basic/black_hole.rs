//! A sink that drops all records, to measure the cost of the operators before it.

use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::sink::{Sink, SinkWriter};
use tidegate_engine::time::Timestamp;

/// Drops every record. The job's metrics still count them.
///
/// ```
/// use tidegate::{connectors::BlackHole, prelude::*};
///
/// let env = StreamEnv::with_parallelism(1);
/// env.source("numbers", Generator::new(1_000, |n| n)).sink("nowhere", BlackHole);
/// assert_eq!(env.execute("benchmark")?.records_in("nowhere"), 1_000);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct BlackHole;

impl<T: 'static> Sink<T> for BlackHole {
    type Writer = BlackHole;

    fn open(&self, _context: &mut OpenContext<'_>) -> Result<BlackHole> {
        Ok(BlackHole)
    }
}

impl<T: 'static> SinkWriter<T> for BlackHole {
    #[inline(always)]
    fn write(&mut self, _at: Timestamp, value: T) -> Result {
        // Without this, the compiler could remove the operators whose results are unused.
        std::hint::black_box(&value);
        Ok(())
    }
}
