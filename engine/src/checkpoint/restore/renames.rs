//! Gives saved state the ids that its operators have in a changed job.

use super::RestoredJob;
use std::collections::{BTreeMap, BTreeSet};

/// The present id of an operator or edge, by its id in a checkpoint.
#[doc(hidden)]
pub type Renames = BTreeMap<String, String>;

impl RestoredJob {
    /// Iterates over the ids that have state or parameters.
    pub(crate) fn known_uids(&self) -> impl Iterator<Item = &str> {
        let with_parameters = self.parameters.iter().flat_map(BTreeMap::keys).map(String::as_str);
        self.uids().chain(with_parameters).collect::<BTreeSet<_>>().into_iter()
    }

    /// Moves state and parameters to other ids, all at once.
    #[doc(hidden)]
    #[must_use]
    pub fn renamed(self, renames: &Renames) -> Self {
        RestoredJob {
            operators: rename(self.operators, renames),
            memory: rename(self.memory, renames),
            parameters: self.parameters.map(|parameters| rename(parameters, renames)),
            ..self
        }
    }

    /// Returns the id under which the checkpoint has the state of an operator.
    #[doc(hidden)]
    pub fn saved_uid<'a>(&'a self, uid: &'a str) -> &'a str {
        let image = self.operators.get(uid).and_then(|images| images.first());
        image.map_or(uid, |image| &image.uid)
    }
}

fn rename<V, M>(by_uid: M, renames: &Renames) -> M
where
    M: IntoIterator<Item = (String, V)> + FromIterator<(String, V)>,
{
    let entries = by_uid.into_iter();
    entries.map(|(uid, value)| (renames.get(&uid).cloned().unwrap_or(uid), value)).collect()
}
