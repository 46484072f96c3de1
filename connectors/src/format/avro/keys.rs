//! Matches the fields of a record with those of a struct.

use super::memo::Names;
use super::schema::Field;
use crate::mapping::names::{self, FieldNames};
use std::sync::Once;

/// The name that a struct sees for each field of a record.
#[derive(Debug, Default)]
pub(super) struct Keys {
    pub names: Vec<String>,
    warning: Option<(Once, String)>,
}

impl Keys {
    /// Matches the fields for a struct that lists the names `wanted`. `outermost` has the fields of the whole record's type.
    pub fn new(fields: &[Field], wanted: Names, outermost: Option<FieldNames>) -> Self {
        // A renamed field has its old names as aliases, and the program may still use one.
        let name_of = |field: &Field| {
            std::iter::once(&field.name)
                .chain(&field.aliases)
                .find(|name| wanted.contains(&name.as_str()))
                .unwrap_or(&field.name)
                .clone()
        };
        let mut keys: Vec<String> = fields.iter().map(name_of).collect();

        // In other structs, each unused alias would seem to be a missing field.
        let is_outermost = outermost.as_ref().is_some_and(|fields| fields.has_names(wanted));
        let mut matches = FieldNames::within(outermost, wanted).match_names(&keys);
        if is_outermost {
            matches.ambiguous.append(&mut matches.missing);
        }
        let warning = names::warning(&matches.ambiguous, "schema field", &keys);

        for (position, name) in matches.renamed {
            name.clone_into(&mut keys[position]);
        }
        Keys { names: keys, warning: warning.map(|text| (Once::new(), text)) }
    }

    /// Reports the fields that stay empty. Only a record that was read shows that they are optional.
    #[inline(always)]
    pub fn warn(&self) {
        if let Some((once, warning)) = &self.warning {
            once.call_once(|| names::warn_once(Some(warning.clone())));
        }
    }
}
