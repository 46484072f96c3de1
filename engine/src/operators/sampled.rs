//! Shows some records on the dashboard, and emits all of them unchanged.

use crate::build::OpenContext;
use crate::checkpoint::StateVisitor;
use crate::error::Result;
use crate::observe::RecordTap;
use crate::operator::Operator;
use crate::stage::Collector;
use crate::time::Timestamp;
use serde::Serialize;

/// Offers each record to the dashboard.
#[derive(Clone, Debug, Default)]
pub struct Sampled(RecordTap);

impl<T: Serialize + 'static> Operator<T> for Sampled {
    type Out = T;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.0 = context.record_tap();
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<T>>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result {
        self.0.offer(&value);
        out.collect(at, value)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
