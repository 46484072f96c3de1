//! Finds the character between the columns of a file. Spreadsheets write `;` where a comma is the decimal sign, and
//! databases write tabs or `|`.

use super::notation::Notation;
use super::row::{Asked, Row};
use super::split::Dialect;
use crate::mapping::names::is_similar;
use crate::mapping::type_fields::fields_of;
use serde::de::DeserializeOwned;

/// The separators of files without commas between their columns.
const SEPARATORS: &[u8] = b";\t|";

/// Returns the separator in a line such as `sep=;`.
pub fn declared_separator(line: &[u8]) -> Option<u8> {
    match line {
        [b'"', start @ .., separator, b'"'] | [start @ .., separator]
            if start.eq_ignore_ascii_case(b"sep=") =>
        {
            Some(*separator).filter(u8::is_ascii)
        }
        _ => None,
    }
}

/// Returns the separator of such a line before a header, and the header.
pub(crate) fn split_declaration(header: &[u8]) -> (Option<u8>, &[u8]) {
    match header.strip_prefix(b"sep=") {
        Some([separator, b'\n', rest @ ..]) => (Some(*separator), rest),
        _ => (None, header),
    }
}

/// The columns that a type needs, as far as serde tells.
#[derive(Clone, Debug)]
pub(super) struct NeededColumns {
    /// The names of all fields, and the number of each field; `None` for types other than structs.
    fields: Option<Vec<(&'static str, u64)>>,
    /// The first field without a default.
    required: Option<&'static str>,
    /// The length of a tuple; 0 for other types.
    pub(super) length: usize,
}

impl NeededColumns {
    pub(super) fn of<T: DeserializeOwned>() -> Self {
        let asked = Asked::default();
        let empty = Row {
            names: &[],
            text: "",
            fields: &[],
            columns: &[],
            inferred: &[],
            notation: &Notation::default(),
            asked: &asked,
        };
        // Without any column, serde reports the first field that has no default.
        let required = T::deserialize(empty).err().and_then(|error| error.missing);

        let fields = fields_of::<T>().map(|found| {
            found.names.into_iter().filter_map(|name| Some((name.name, name.field?))).collect()
        });
        NeededColumns { fields, required, length: asked.length.get() }
    }

    /// Returns `true` for types that take any columns, such as maps.
    pub(super) fn are_any(&self) -> bool {
        self.fields.is_none() && self.required.is_none() && self.length == 0
    }

    /// Returns `true` if a header with these names has the needed columns; `false` if the type needs none.
    pub(super) fn are_in(&self, header: &[String]) -> bool {
        let is_in = |name: &str| header.iter().any(|column| is_similar(column, name));
        let Some(fields) = &self.fields else {
            return match self.required {
                Some(required) => is_in(required),
                None => self.length > 0 && header.len() >= self.length,
            };
        };
        let Some(required) = self.required else {
            return fields.iter().any(|(name, _)| is_in(name));
        };

        // Any alias of the required field counts.
        let number = fields.iter().find(|(name, _)| *name == required);
        fields
            .iter()
            .filter(|(_, field)| number.is_some_and(|(_, number)| number == field))
            .any(|(name, _)| is_in(name))
    }

    /// Returns the separator of a file with this header. A comma is the default: another one must be the only one that
    /// gives the needed columns, or the only one in the header if the type takes any.
    pub(super) fn find_separator(&self, header: &str, dialect: Dialect) -> u8 {
        if self.are_any() {
            return match unquoted_separators(header)[..] {
                [separator] => separator,
                _ => b',',
            };
        }

        let fits = |delimiter: &u8| {
            let dialect = Dialect { delimiter: *delimiter, ..dialect };
            dialect.fields_of(header).is_ok_and(|columns| self.are_in(&columns))
        };
        if fits(&b',') {
            return b',';
        }

        let fitting: Vec<u8> =
            SEPARATORS.iter().copied().filter(|separator| fits(separator)).collect();
        match fitting[..] {
            [separator] => separator,
            _ => b',',
        }
    }
}

/// Returns the separator of a file with this header, for records of type `T`.
pub(super) fn separator_of<T: DeserializeOwned>(header: &[u8]) -> u8 {
    if let (Some(declared), _) = split_declaration(header) {
        return declared;
    }

    let header = str::from_utf8(header).unwrap_or_default();
    if find_candidate(header).is_none() {
        return b',';
    }
    NeededColumns::of::<T>().find_separator(header, Dialect::new(b','))
}

/// Returns the first character in a header that may separate its columns, besides a comma.
pub(super) fn find_candidate(header: &str) -> Option<u8> {
    header.bytes().find(|byte| SEPARATORS.contains(byte))
}

/// Returns the commas and other separators that a header has outside of quotes, each once.
pub(super) fn unquoted_separators(header: &str) -> Vec<u8> {
    let is_used = |separator: &u8| {
        header.split('"').step_by(2).any(|part| part.as_bytes().contains(separator))
    };
    b",".iter().chain(SEPARATORS).copied().filter(is_used).collect()
}

/// Returns the likeliest separator of a file whose columns are unknown. Of two that are equally frequent, the more usual one wins.
pub fn most_used_separator(header: &str) -> u8 {
    let count = |separator: &u8| {
        header.split('"').step_by(2).flat_map(str::bytes).filter(|byte| byte == separator).count()
    };
    b",".iter().chain(SEPARATORS).copied().rev().max_by_key(count).unwrap_or(b',')
}
