//! Finds the fields of a type among the columns of a file, and in the names of its folders.

use super::folders::{partitions_of, value_for};
use super::footer::Footer;
use crate::format::columns::meaning::Meaning;
use crate::mapping::names::{FieldNames, warn_once, warning};
use crate::mapping::tree::Tree;
use crate::mapping::type_fields::{FieldKind, kind_at};
use serde::de::DeserializeOwned;
use std::path::Path;

pub(super) struct Projection {
    /// The positions of the columns to read, and their meanings.
    pub columns: Vec<usize>,
    pub meaning: Meaning,
    /// The fields of a struct, each with the position of its column among those.
    pub fields: Vec<(usize, &'static str)>,
    /// The names and the values that folders add to each row.
    pub constants: Vec<(Tree<'static>, Tree<'static>)>,
}

impl Projection {
    pub fn of<T: DeserializeOwned>(footer: &Footer, path: &Path) -> Self {
        let stored = footer.arrow.schema().fields();
        let is_tuple = matches!(kind_at::<T>(&[]), FieldKind::List | FieldKind::Other);
        let folders = if is_tuple { Vec::new() } else { partitions_of(path) };

        // The innermost folder wins.
        let mut names: Vec<_> = stored.iter().map(|column| column.name().clone()).collect();
        let mut values = Vec::new();
        for (name, value) in folders.into_iter().rev() {
            if !names.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
                names.push(name);
                values.push(value);
            }
        }

        let mut columns = Vec::new();
        let mut constants = Vec::new();
        for (position, field) in wanted::<T>(&names) {
            match position.checked_sub(stored.len()) {
                None => columns.push((position, field)),
                Some(folder) => constants.push((
                    Tree::Text(names[position].clone().into()),
                    value_for::<T>(field, values[folder].as_deref()),
                )),
            }
        }

        // Batches have their columns in the order of the file.
        columns.sort_unstable();
        columns.dedup_by_key(|(position, _)| *position);
        let meanings = columns.iter().map(|(position, _)| footer.meanings[*position].clone());
        let fields =
            columns.iter().enumerate().filter_map(|(nth, (_, field))| Some((nth, (*field)?)));
        Projection {
            meaning: Meaning::Parts(meanings.collect()),
            fields: fields.collect(),
            columns: columns.iter().map(|(position, _)| *position).collect(),
            constants,
        }
    }
}

/// Returns the positions of the names that `T` reads, with their fields if it is a struct.
fn wanted<T: DeserializeOwned>(names: &[String]) -> Vec<(usize, Option<&'static str>)> {
    let Some(fields) = FieldNames::of::<T>() else {
        return (0..names.len()).map(|position| (position, None)).collect();
    };

    let matches = fields.match_names(names);
    warn_once(warning(&[matches.ambiguous, matches.missing].concat(), "column", names));

    let exact = fields
        .0
        .iter()
        .flatten()
        .filter_map(|&field| Some((names.iter().position(|name| name == field)?, field)));
    exact.chain(matches.renamed).map(|(position, field)| (position, Some(field))).collect()
}
