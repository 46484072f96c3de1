//! Combines the watermarks of inputs that are known by name.
//!
//! Subtasks number their channels, while people and configurations use names such as `input-1`. The manager maps names
//! to the channels of a [`WatermarkFrontier`], which has all the rules.

use crate::frontier::{FrontierChange, WatermarkFrontier};
use crate::time::Timestamp;
use std::collections::HashMap;

/// The combined watermark of named inputs.
///
/// ```
/// use tidegate::prelude::Timestamp;
/// use tidegate::engine::watermark_manager::WatermarkManager;
///
/// let mut manager = WatermarkManager::new();
/// manager.register_input("input-1");
/// manager.register_input("input-2");
/// assert_eq!(manager.update_watermark("input-1", Timestamp(500)), None);
/// assert_eq!(manager.update_watermark("input-2", Timestamp(300)), Some(Timestamp(300)));
/// ```
#[derive(Debug, Clone)]
pub struct WatermarkManager {
    inputs: HashMap<String, usize>,
    frontier: WatermarkFrontier,
}

impl Default for WatermarkManager {
    fn default() -> Self {
        Self::new()
    }
}

impl WatermarkManager {
    /// Creates a manager without inputs, at [`Timestamp::MIN`].
    pub fn new() -> Self {
        Self { inputs: HashMap::new(), frontier: WatermarkFrontier::new(0) }
    }

    /// Registers an input, so that the others wait for its first watermark. Returns `false` if it was known already.
    /// Register every input before the first watermark arrives.
    pub fn register_input(&mut self, name: &str) -> bool {
        let known = self.inputs.len();
        self.index_or_register(name);
        self.inputs.len() > known
    }

    /// Sets the watermark of one input. Returns the combined one if it advanced. An unknown input is registered, an
    /// idle one becomes active, and an ended one stays ended.
    pub fn update_watermark(&mut self, name: &str, watermark: Timestamp) -> Option<Timestamp> {
        let index = self.index_or_register(name);
        advanced(self.frontier.update(index, watermark))
    }

    /// Marks an input as idle until its next watermark. Returns the combined watermark if it advanced. Once all inputs
    /// are idle, it is the highest of theirs. An unknown input changes nothing.
    pub fn mark_idle(&mut self, name: &str) -> Option<Timestamp> {
        let index = *self.inputs.get(name)?;
        advanced(self.frontier.idle(index))
    }

    /// Marks an idle input as active again, with the watermark that it had.
    pub fn mark_active(&mut self, name: &str) -> Option<Timestamp> {
        let index = *self.inputs.get(name)?;
        advanced(self.frontier.active(index))
    }

    /// Marks an input as ended. After the last one the combined watermark is [`Timestamp::MAX`]. An unknown input
    /// changes nothing.
    pub fn mark_ended(&mut self, name: &str) -> Option<Timestamp> {
        let index = *self.inputs.get(name)?;
        advanced(self.frontier.end(index))
    }

    /// Returns the combined watermark; it never goes back.
    pub fn current(&self) -> Timestamp {
        self.frontier.current()
    }

    /// Returns `true` if every input that has not ended is idle.
    pub fn is_idle(&self) -> bool {
        self.frontier.is_idle()
    }

    /// Returns the number of inputs ever registered.
    pub fn inputs(&self) -> usize {
        self.inputs.len()
    }

    fn index_or_register(&mut self, name: &str) -> usize {
        if let Some(&index) = self.inputs.get(name) {
            return index;
        }
        let index = self.frontier.add_channel();
        self.inputs.insert(name.to_owned(), index);
        index
    }
}

fn advanced(change: Option<FrontierChange>) -> Option<Timestamp> {
    match change {
        Some(FrontierChange::Advanced(to)) => Some(to),
        Some(FrontierChange::Idle(to)) => to,
        Some(FrontierChange::Active) | None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_for_every_registered_input() {
        let mut m = WatermarkManager::new();
        assert!(m.register_input("input-1"));
        assert!(m.register_input("input-2"));
        assert!(!m.register_input("input-2"));
        assert_eq!(m.update_watermark("input-1", Timestamp(9)), None);
        assert_eq!(m.current(), Timestamp::MIN);
        assert_eq!(m.update_watermark("input-2", Timestamp(4)), Some(Timestamp(4)));
    }

    #[test]
    fn idleness_releases_and_return_does_not_pull_back() {
        let mut m = WatermarkManager::new();
        m.register_input("a");
        m.register_input("b");
        m.update_watermark("a", Timestamp(100));
        assert_eq!(m.mark_idle("b"), Some(Timestamp(100)));
        assert_eq!(m.update_watermark("b", Timestamp(1)), None);
        assert_eq!(m.current(), Timestamp(100));
        assert_eq!(m.mark_idle("a"), None);
        assert_eq!(m.mark_idle("b"), None);
        assert!(m.is_idle());
        assert_eq!(m.mark_active("a"), None);
        assert!(!m.is_idle());
    }

    #[test]
    fn ends_with_the_last_input() {
        let mut m = WatermarkManager::default();
        assert_eq!(m.update_watermark("a", Timestamp(1)), Some(Timestamp(1)));
        assert_eq!(m.mark_idle("never-seen"), None);
        assert_eq!(m.mark_ended("never-seen"), None);
        assert_eq!(m.mark_ended("a"), Some(Timestamp::MAX));
        assert_eq!(m.update_watermark("a", Timestamp(2)), None);
        assert_eq!(m.inputs(), 1);
    }
}
