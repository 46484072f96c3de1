//! Limits how many records an operator emits between two checks for room downstream.

use super::Collector;

/// Records that an operator emits before it checks for room again.
const RECORDS: u32 = 256;

/// Records that an operator may still emit before it must check for room downstream.
///
/// [`Collector::has_room`] asks all later stages, which costs too much for each record.
#[derive(Clone, Debug)]
pub struct EmitBudget {
    left: u32,
    full: u32,
}

impl Default for EmitBudget {
    fn default() -> Self {
        EmitBudget::new(RECORDS)
    }
}

impl EmitBudget {
    /// Creates a full budget of `records`.
    pub(crate) fn new(records: u32) -> Self {
        EmitBudget { left: records, full: records }
    }

    /// Returns `true` if another record may be emitted now, and counts it.
    #[inline]
    pub fn allows<T>(&mut self, out: &impl Collector<T>) -> bool {
        let allowed = self.renew(out);
        if allowed {
            self.spend();
        }
        allowed
    }

    /// Fills a spent budget again if there is room downstream. Returns `false` if further records
    /// must wait.
    #[inline]
    pub(crate) fn renew<T>(&mut self, out: &impl Collector<T>) -> bool {
        if self.is_spent() {
            if !out.has_room() {
                return false;
            }
            self.left = self.full;
        }
        true
    }

    /// Counts an emitted record.
    #[inline]
    pub(crate) fn spend(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    /// Returns `true` if no further record may be emitted before a check for room.
    #[inline]
    pub(crate) fn is_spent(&self) -> bool {
        self.left == 0
    }
}
