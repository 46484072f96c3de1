//! Decides how a state reads entries that were saved with other types.

use super::RestoredOperator;
use crate::checkpoint::conversion::{Conversion, EntryCodec, Step};
use crate::checkpoint::entry_type::EntryType;
use crate::checkpoint::schema::{LostFields, Shape, abbreviated, is_compatible, paths_only};
use crate::checkpoint::snapshot::{IN_FLIGHT, StateKind, StateSnapshot};
use crate::error::{Error, Result};
use std::fmt::Display;

/// The words of a stored name that tell the kind of a state. Reading by name can't change them.
const KIND_WORDS: [&str; 3] = ["list of ", "map of ", "expiring "];

/// A state of the running program.
pub(in crate::checkpoint) struct PresentState<'a> {
    pub kind: StateKind,
    /// The stored names of its keys and values.
    pub types: (&'a str, &'a str),
    pub codec: Option<EntryCodec>,
    /// `true` if it converts the saved values itself.
    pub migrates: bool,
}

impl<'a> RestoredOperator<'a> {
    /// Returns the names under which the keys and values of a state were saved.
    pub(in crate::checkpoint) fn saved_types(&self, name: &str) -> Option<(&'a str, &'a str)> {
        self.states(name).first().map(|state| (state.key_type.as_str(), state.value_type.as_str()))
    }

    /// Returns the conversion that the saved entries need, if any. Fails if the state can't read them.
    pub(in crate::checkpoint) fn conversion(
        &self,
        name: &str,
        present: &PresentState<'_>,
    ) -> Result<Option<Conversion>> {
        let Some(&state) = self.states(name).first() else {
            return Ok(None);
        };
        let (key_type, value_type) = present.types;
        let accepted = (key_type, if present.migrates { &state.value_type } else { value_type });
        let Err(refusal) = self.check_types(state, present.kind, accepted) else {
            return Ok(None);
        };

        let is_same_kind = state.kind == present.kind
            && KIND_WORDS
                .iter()
                .all(|word| state.value_type.contains(word) == accepted.1.contains(word));
        let saved = present.codec.and_then(|now| self.saved_entry_type(state, now));
        let (true, Some(now), Some(saved)) = (is_same_kind, present.codec, saved) else {
            return Err(refusal);
        };

        // The name of a broadcast state's values includes its keys.
        let has_keys = state.kind == StateKind::Keyed;
        let key = if has_keys && is_compatible(&state.key_type, key_type) {
            Step::Keep
        } else {
            Step::ByName(LostFields::OfKey)
        };
        let value = if present.migrates {
            Step::Migrate
        } else if is_compatible(&state.value_type, value_type) {
            Step::Keep
        } else {
            Step::ByName(if self.allows_non_restored {
                LostFields::Dropped
            } else {
                LostFields::Rejected
            })
        };

        let value_error =
            |reason| self.type_error(state, "value", (&state.value_type, value_type), reason);
        key.check(&saved.key, now.key).map_err(|reason| {
            if has_keys {
                self.type_error(state, "key", (&state.key_type, key_type), reason)
            } else {
                value_error(reason)
            }
        })?;
        value.check(&saved.value, now.value).map_err(value_error)?;
        Ok(Some(Conversion { saved, now, key, value }))
    }

    fn saved_entry_type(&self, state: &StateSnapshot, now: EntryCodec) -> Option<EntryType> {
        let operator = self
            .images
            .iter()
            .find(|image| image.states.iter().any(|other| other.name == state.name))?;
        let mut candidates = EntryType::candidates(operator, state);
        let plain = candidates.pop();

        // The same kind of operator has saved the state, so it had the wrapper that it has now.
        let has_same_wrapper =
            |saved: &Shape| saved.field_names() == (now.value.shape)().field_names();
        let wrapped = candidates.pop().filter(|saved| has_same_wrapper(&saved.value));
        wrapped.or(plain).filter(|saved| saved.layout == now.layout)
    }

    /// Fails unless the saved entries can be read as they are.
    pub(super) fn check_types(
        &self,
        state: &StateSnapshot,
        kind: StateKind,
        types: (&str, &str),
    ) -> Result {
        if state.kind != kind {
            return Err(self.kind_error(state, kind));
        }

        if !is_compatible(&state.key_type, types.0) {
            let advice = "go back to the old type, or give the state a new name";
            return Err(self.type_error(state, "key", (&state.key_type, types.0), advice));
        }

        if !is_compatible(&state.value_type, types.1) {
            let advice = if self.images.iter().any(|image| image.name == IN_FLIGHT) {
                "restart with the program that sent these records; a savepoint contains none of them, so after one their \
                 type may change"
            } else {
                "go back to the old type, declare a migration from a type with its fields, whatever that is called, \
                 or give the state a new name"
            };
            return Err(self.type_error(state, "value", (&state.value_type, types.1), advice));
        }
        Ok(())
    }

    fn type_error(
        &self,
        state: &StateSnapshot,
        what: &str,
        (old, new): (&str, &str),
        advice: impl Display,
    ) -> Error {
        // The schemas matter only if the paths are equal. Otherwise they would make the message hard to read.
        let paths = (paths_only(old), paths_only(new));
        let (old, new) = if paths.0 == paths.1 {
            (abbreviated(old).into_owned(), abbreviated(new).into_owned())
        } else {
            paths
        };

        Error::user(format_args!(
            "operator '{}', state '{}': its {what} was saved as {old} and is {new} now; {advice}",
            self.uid, state.name
        ))
    }
}
