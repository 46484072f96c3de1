//! Infers the types of fields that serde doesn't name.
//!
//! For `#[serde(flatten)]` and for enums without variant names, serde first stores a field with the type that it seems
//! to have. Only later it checks the type: a number doesn't fit a `String`, nor text a `u64`. So a row that doesn't fit
//! is read again with other types, column by column, until it fits. The next rows start with the types that fitted.

use super::row::Row;
use super::row_error::RowError;
use crate::mapping::numbers::without_zero_fraction;
use serde::de::{DeserializeOwned, Unexpected};
use std::cell::RefCell;

/// The way in which a field of unknown type is shown to serde.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Shown {
    /// A number, a bool or null if JSON would write it in the same way, otherwise text: `7` is a number and `007` is
    /// text.
    #[default]
    AsInJson,
    Text,
    /// A number if it can be parsed as one: `007` is 7.
    Parsed,
}

/// The guessed type and value of a field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Guess {
    Null,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text,
}

impl Shown {
    #[inline]
    pub(super) fn guess(self, field: &str) -> Guess {
        match (self, field) {
            (Shown::Text, _) => Guess::Text,
            (_, "") => Guess::Null,
            (_, "true") => Guess::Bool(true),
            (_, "false") => Guess::Bool(false),
            (Shown::AsInJson, _) => json_number(field).unwrap_or(Guess::Text),
            (Shown::Parsed, _) => parsed(field.trim()).unwrap_or(Guess::Text),
        }
    }
}

fn parsed(field: &str) -> Option<Guess> {
    integer(without_zero_fraction(field))
        .or_else(|| float(field))
        .or_else(|| read_bool(field).map(Guess::Bool))
}

/// Reads a `bool` in upper or lower case, or its first letter.
pub(super) fn read_bool(field: &str) -> Option<bool> {
    let is =
        |word: &str| field.eq_ignore_ascii_case(word) || field.eq_ignore_ascii_case(&word[..1]);
    (is("true") || is("false")).then(|| is("true"))
}

fn integer(field: &str) -> Option<Guess> {
    field.parse().map(Guess::Unsigned).or_else(|_| field.parse().map(Guess::Signed)).ok()
}

fn float(field: &str) -> Option<Guess> {
    field.parse().map(Guess::Float).ok()
}

/// Parses a number in the form in which JSON writes it. Postal codes and article numbers such as `007` stay text, so
/// they don't lose their zeros.
fn json_number(field: &str) -> Option<Guess> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let positive = field.strip_prefix('-').unwrap_or(field);
    let (whole, fraction) = match positive.split_once('.') {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (positive, None),
    };

    if !is_digits(whole) || (whole.len() > 1 && whole.starts_with('0')) {
        return None;
    }
    match fraction {
        None => integer(field),
        Some(fraction) if is_digits(fraction) => float(field),
        Some(_) => None,
    }
}

/// The way in which the fields of one column are shown. Empty fields have their own: null or text.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Column {
    filled: Shown,
    empty: Shown,
}

impl Column {
    #[inline]
    pub(super) fn shown(self, field: &str) -> Shown {
        if field.is_empty() { self.empty } else { self.filled }
    }

    fn show(&mut self, field: &str, shown: Shown) {
        let case = if field.is_empty() { &mut self.empty } else { &mut self.filled };
        *case = shown;
    }
}

/// The values that serde refused in a row. Its own errors are lost for variants and optional structs that don't fit.
#[derive(Default)]
struct Refused {
    /// `true` if a number, a bool or null was refused.
    guessed: bool,
    /// The addresses of refused texts; `None` if they aren't needed.
    texts: Option<Vec<usize>>,
}

thread_local! {
    static REFUSED: RefCell<Refused> = const {
        RefCell::new(Refused { guessed: false, texts: None })
    };
}

/// Notes that a value doesn't have the expected type.
#[cold]
pub(super) fn refuse(value: &Unexpected<'_>) {
    REFUSED.with_borrow_mut(|refused| match (value, &mut refused.texts) {
        (Unexpected::Str(text), Some(texts)) => texts.push(text.as_ptr().addr()),
        (Unexpected::Str(_), None) => {}
        _ => refused.guessed = true,
    });
}

/// Returns `true` if serde refused a guess since the last call.
pub(super) fn take_refused() -> bool {
    REFUSED.with_borrow_mut(|refused| std::mem::take(&mut refused.guessed))
}

fn attempt<T: DeserializeOwned>(
    row: Row<'_>,
    inferred: &[Column],
) -> (Result<T, RowError>, Refused) {
    REFUSED.set(Refused { guessed: false, texts: Some(Vec::new()) });
    let read = T::deserialize(Row { inferred, ..row });
    (read, REFUSED.take())
}

/// Shows floats such as `3.0` as integers, which fit both types. Returns `false` if there are none.
fn show_as_integers(row: Row<'_>, inferred: &mut [Column]) -> bool {
    let mut changed = false;
    for column in row.columns {
        let shown = &mut inferred[*column as usize].filled;
        let guesses = (row.guess(*column, *shown), row.guess(*column, Shown::Parsed));
        if matches!(guesses, (Guess::Float(_), Guess::Unsigned(_) | Guess::Signed(_))) {
            *shown = Shown::Parsed;
            changed = true;
        }
    }
    changed
}

/// Reads a row again whose guessed types didn't fit. Returns the record and the types that fit.
#[cold]
pub(super) fn read_again<T: DeserializeOwned>(row: Row<'_>) -> Result<(T, Vec<Column>), RowError> {
    let mut inferred = row.inferred.to_vec();
    let ambiguous: Vec<u32> = row
        .columns
        .iter()
        .copied()
        .filter(|column| row.guess(*column, Shown::Parsed) != Guess::Text)
        .collect();

    // Text first: it fits most types. If serde refuses it, its address tells the column.
    for column in &ambiguous {
        inferred[*column as usize].show(row.content(*column), Shown::Text);
    }

    let mut item = loop {
        let (read, refused) = attempt::<T>(row, &inferred);
        let refused_texts = refused.texts.unwrap_or_default();

        let mut changed = false;
        for column in row.columns.iter().copied() {
            if !refused_texts.contains(&row.text_address(column)) {
                continue;
            }
            let field = row.content(column);
            let inferred = &mut inferred[column as usize];
            let next = match inferred.shown(field) {
                Shown::Text => Shown::AsInJson,
                // `007` becomes a number only if the row can't be read otherwise.
                Shown::AsInJson if read.is_err() => Shown::Parsed,
                _ => continue,
            };
            inferred.show(field, next);
            changed = true;
        }

        match read {
            _ if changed => {}
            Ok(item) => break item,
            Err(_) if refused.guessed && show_as_integers(row, &mut inferred) => {}
            Err(error) => return Err(error.explained(row, refused_texts.last().copied())),
        }
    };

    // If a column fits both as text and as a number, prefer the number: a later row can still turn it into text.
    for column in ambiguous {
        let field = row.content(column);
        let before = inferred[column as usize];
        if before.shown(field) == Shown::Text {
            inferred[column as usize].show(field, Shown::AsInJson);
            match attempt::<T>(row, &inferred) {
                (Ok(better), refused) if !refused.guessed => item = better,
                _ => inferred[column as usize] = before,
            }
        }
    }

    Ok((item, inferred))
}
