//! Finds the fields of a type among the columns of a file, and in the names of its folders.

use crate::mapping::names::{FieldNames, warn_once, warning};
use crate::mapping::tree::Tree;
use crate::mapping::type_fields::{FieldKind, kind_at};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::path::Path;

/// The value of a folder for null, as Hive and Spark write it.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

pub(super) struct Projection {
    /// The positions of the columns to read.
    pub columns: Vec<usize>,
    /// The names and the values that folders add to each row.
    pub constants: Vec<(Tree<'static>, Tree<'static>)>,
}

impl Projection {
    pub fn of<T: DeserializeOwned>(columns: &[&str], path: &Path) -> Self {
        // The innermost folder wins.
        let mut names: Vec<Cow<'_, str>> = columns.iter().map(|&name| name.into()).collect();
        let mut values = Vec::new();
        for (name, value) in
            path.iter().rev().skip(1).filter_map(|folder| folder.to_str()?.split_once('='))
        {
            let name = unescape(name);
            if !names.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
                names.push(name);
                values.push(unescape(value));
            }
        }

        let mut projection = Projection { columns: Vec::new(), constants: Vec::new() };
        for (position, kind) in wanted::<T>(&names) {
            match position.checked_sub(columns.len()) {
                None => projection.columns.push(position),
                Some(folder) => projection.constants.push((
                    Tree::Text(names[position].to_string().into()),
                    constant(&values[folder], kind),
                )),
            }
        }
        projection
    }
}

fn unescape(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8().unwrap_or(text.into())
}

/// Returns the positions of the names that `T` reads, with the kinds of their fields.
fn wanted<T: DeserializeOwned>(names: &[Cow<'_, str>]) -> Vec<(usize, FieldKind)> {
    let Some(fields) = FieldNames::of::<T>() else {
        return (0..names.len()).map(|position| (position, FieldKind::Any)).collect();
    };

    let matches = fields.match_names(names);
    warn_once(warning(&[matches.ambiguous, matches.missing].concat(), "column", names));

    let exact = fields
        .0
        .iter()
        .flatten()
        .filter_map(|&field| Some((names.iter().position(|name| name == field)?, field)));
    exact
        .chain(matches.renamed)
        .map(|(position, field)| (position, kind_at::<T>(&[field])))
        .collect()
}

fn constant(text: &str, kind: FieldKind) -> Tree<'static> {
    match kind {
        _ if text == NULL => Tree::Null,
        FieldKind::Bool if let Ok(value) = text.to_ascii_lowercase().parse() => Tree::Bool(value),
        FieldKind::Timestamp if let Ok(millis) = text.parse() => Tree::Integer(millis),
        FieldKind::Integer | FieldKind::Float => Tree::Literal(text.to_owned().into()),
        _ => Tree::Text(text.to_owned().into()),
    }
}
