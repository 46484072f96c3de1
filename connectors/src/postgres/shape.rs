//! Turns rows of the log, of snapshots and of lookups into records. Fields are found by name.

use super::kinds::{Field, Kind, Kinds};
use crate::kit::advice::READ_AGAIN;
use crate::kit::late_type::LateType;
use crate::mapping::key::Key;
use crate::mapping::misfit::{Cause, Misfit};
use crate::mapping::names::FieldNames;
use crate::mapping::tree::Tree;
use pg_walstream::ColumnData;
use postgres::SimpleQueryRow;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tidegate_engine::change::Change;

const OMITTED: &str = "the log lacks this long value, because it has not changed; set the table's REPLICA IDENTITY to FULL";

/// Makes a record of the columns of a key, and those of its new row.
pub(super) type Decode<R> =
    Arc<dyn Fn(&Tree<'_>, Option<&Tree<'_>>) -> Result<R, Misfit> + Send + Sync>;

pub(super) fn decoder<K: DeserializeOwned, T: DeserializeOwned, R>(
    wrap: impl Fn(Change<K, T>) -> R + Send + Sync + 'static,
) -> Decode<R> {
    Arc::new(move |key, row| {
        let Key(key) = key.read_key()?;
        let after = row.map(|row| row.read(true)).transpose()?;
        Ok(wrap(Change { key, before: None, after }))
    })
}

/// The questions about the types of a table's keys and rows, for code that isn't generic.
#[derive(Clone)]
pub(super) struct RowType {
    /// Returns the field for each of these columns; `None` if the type omits it.
    fields: fn(&[&str]) -> Vec<Option<Field>>,
    /// Fails if no row of this shape would fit. The error follows the name of the table.
    check: fn(&Shape) -> Result<(), String>,
    late_type: LateType,
}

impl RowType {
    pub fn of<K: DeserializeOwned, T: DeserializeOwned>() -> Self {
        RowType { fields: fields::<T>, check: check::<K, T>, late_type: LateType::current() }
    }

    /// Describes rows whose key is not read.
    pub fn without_key<T: DeserializeOwned>() -> Self {
        RowType { fields: fields::<T>, check: check_row::<T>, late_type: LateType::current() }
    }

    pub fn fields(&self, columns: &[&str]) -> Vec<Option<Field>> {
        self.late_type.during(|| (self.fields)(columns))
    }

    pub fn check(&self, shape: &Shape) -> Result<(), String> {
        self.late_type.during(|| (self.check)(shape))
    }
}

fn fields<T: DeserializeOwned>(columns: &[&str]) -> Vec<Option<Field>> {
    let Some(names) = FieldNames::of::<T>() else {
        return vec![Some(Field::default()); columns.len()];
    };

    let exact = |column| names.0.iter().flatten().find(|name| *name == column).copied();
    let mut found = Vec::from_iter(columns.iter().map(exact));
    for (position, name) in names.match_names(columns).renamed {
        found[position] = Some(name);
    }
    found.into_iter().map(|name| Some(Field::of::<T>(name?))).collect()
}

fn check_row<T: DeserializeOwned>(shape: &Shape) -> Result<(), String> {
    let example = |positions: &[usize]| shape.tree(positions, |_, kind| kind.example());

    // A made-up value may be invalid, which would hide the columns after it. So each one is also tried alone.
    let alone = shape
        .read
        .chunks(1)
        .filter_map(|column| example(column).read::<T>(true).err())
        .find(|misfit| misfit.cause() == Cause::Type);
    if let Some(misfit) =
        alone.or_else(|| example(&shape.read).read::<T>(true).err().filter(Misfit::concerns_type))
    {
        return Err(misfit.explain::<T>());
    }
    Ok(())
}

fn check<K: DeserializeOwned, T: DeserializeOwned>(shape: &Shape) -> Result<(), String> {
    check_row::<T>(shape)?;

    let key = Vec::from_iter(shape.key.iter().map(|position| &*shape.columns[*position].0));
    let reason = match shape.tree(&shape.key, |_, kind| kind.example()).read::<Key<K>>(true) {
        Err(misfit) if misfit.concerns_type() || misfit.path().is_empty() => misfit.explain::<K>(),
        _ if fields::<K>(&key).iter().any(Option::is_none) => {
            "has more columns than the type of the keys".to_owned()
        }
        _ => return Ok(()),
    };
    Err(format!("has the primary key ({}), which {reason}", key.join(", ")))
}

/// A row, as the server has sent it.
#[derive(Clone, Copy)]
pub(super) enum Row<'a> {
    Queried(&'a SimpleQueryRow),
    /// A version in the log. The previous one is empty unless the log has it, and may have only the key.
    Logged {
        version: &'a [ColumnData],
        previous: &'a [ColumnData],
    },
}

impl<'a> Row<'a> {
    pub fn logged(version: &'a [ColumnData]) -> Self {
        Row::Logged { version, previous: &[] }
    }

    /// Returns the text of a column; `None` for null.
    fn text(self, position: usize) -> Result<Option<&'a str>, &'static str> {
        const SHORT: &str = "the row has too few columns";
        const NOT_UTF8: &str = "it is not UTF-8";

        let value = match self {
            Row::Queried(row) => return row.try_get(position).map_err(|_| NOT_UTF8),
            Row::Logged { version, previous } => match version.get(position).ok_or(SHORT)? {
                value if value.is_null() => return Ok(None),
                value if value.is_unchanged() => {
                    previous.get(position).filter(|old| old.is_text()).ok_or(OMITTED)?
                }
                value => value,
            },
        };
        str::from_utf8(value.as_bytes()).map(Some).map_err(|_| NOT_UTF8)
    }

    fn value(self, position: usize, kind: &Kind) -> Tree<'a> {
        match self.text(position) {
            Ok(text) => text.map_or(Tree::Null, |text| kind.parse(text)),
            Err(OMITTED) => Tree::Invalid(format!("{OMITTED}, and set {READ_AGAIN}")),
            Err(reason) => Tree::Invalid(reason.to_owned()),
        }
    }
}

/// The columns that a table has at some time.
pub(super) struct Shape {
    columns: Vec<(String, Kind)>,
    /// The positions of the primary key's columns, and of those that the type reads.
    key: Vec<usize>,
    read: Vec<usize>,
}

impl Shape {
    /// Creates the shape for columns with these names and types.
    pub fn new<'a>(
        columns: impl Iterator<Item = (&'a str, u32)>,
        key: &[String],
        row_type: &RowType,
        kinds: &Kinds,
    ) -> Result<Self, String> {
        let (names, types): (Vec<_>, Vec<_>) = columns.unzip();
        let fields = row_type.fields(&names);
        let kinds = names.iter().zip(types).zip(&fields).map(|((name, type_oid), field)| {
            let field = field.unwrap_or_default();
            let kind = kinds.of(type_oid).read_as(field);
            if key.iter().any(|column| column == name) { kind.in_key(field) } else { kind }
        });

        let position_of = |wanted| {
            names
                .iter()
                .position(|name| name == wanted)
                .ok_or_else(|| format!("the log lacks the column '{wanted}' of the primary key"))
        };
        Ok(Shape {
            key: key.iter().map(position_of).collect::<Result<_, _>>()?,
            read: (0..names.len()).filter(|position| fields[*position].is_some()).collect(),
            columns: names.iter().map(|name| (*name).to_owned()).zip(kinds).collect(),
        })
    }

    /// Returns the name of each column; `None` for those that nobody needs.
    pub fn needed_names(&self) -> impl Iterator<Item = Option<&str>> {
        let is_needed = |position| self.key.contains(&position) || self.read.contains(&position);
        self.columns
            .iter()
            .enumerate()
            .map(move |(position, (name, _))| is_needed(position).then_some(name.as_str()))
    }

    fn tree<'a>(
        &'a self,
        positions: &[usize],
        value: impl Fn(usize, &Kind) -> Tree<'a>,
    ) -> Tree<'a> {
        let entries = positions.iter().map(|&position| {
            let (name, kind) = &self.columns[position];
            (Tree::Text(name.into()), value(position, kind))
        });
        Tree::Map(entries.collect())
    }

    pub fn key_of<'a>(&'a self, row: Row<'a>) -> Tree<'a> {
        self.tree(&self.key, |position, kind| row.value(position, kind))
    }

    pub fn fields_of<'a>(&'a self, row: Row<'a>) -> Tree<'a> {
        self.tree(&self.read, |position, kind| row.value(position, kind))
    }

    /// Returns `true` if the log has left out a long value that the type reads.
    pub fn lacks_value(&self, row: Row<'_>) -> bool {
        self.read.iter().any(|position| row.text(*position) == Err(OMITTED))
    }

    pub fn has_readable_key(&self, row: Row<'_>) -> bool {
        self.key.iter().all(|position| row.text(*position).is_ok())
    }

    pub fn key_texts<'a>(&self, row: Row<'a>) -> impl Iterator<Item = &'a str> {
        self.key.iter().map(move |position| row.text(*position).ok().flatten().unwrap_or_default())
    }

    pub fn owned_key(&self, row: Row<'_>) -> Vec<String> {
        self.key_texts(row).map(str::to_owned).collect()
    }

    /// Returns a row for a dead letter: JSON with the text of each column that the job reads.
    pub fn json_of(&self, row: Row<'_>) -> String {
        let entries = self
            .needed_names()
            .enumerate()
            .filter_map(|(position, name)| Some((name?, row.text(position).ok()?)));
        serde_json::Value::from_iter(entries).to_string()
    }
}
