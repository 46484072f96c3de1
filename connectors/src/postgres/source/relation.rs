//! Reads the columns that a table had in the log with the names that they have today.

use super::table::{Column, Table};
use crate::postgres::kinds::Kinds;
use crate::postgres::shape::{RowType, Shape};
use pg_walstream::ColumnInfo;
use postgres::types::Type;
use std::collections::HashMap;

/// PostgreSQL's own types have lower ids.
const FIRST_OTHER_TYPE: u32 = 10_000;

/// The base types of the domains in the log. The catalog may no longer have those.
#[derive(Default)]
pub(super) struct Domains(HashMap<u32, u32>);

impl Domains {
    /// Takes the name that the log gives a type. For a domain it is that of the base type, without a schema if that is built in.
    pub fn add(&mut self, oid: u32, schema: &str, name: &str) {
        let mut built_in = (0..FIRST_OTHER_TYPE).filter_map(Type::from_oid);
        if schema.is_empty()
            && let Some(base) = built_in.find(|base| base.name() == name)
        {
            self.0.insert(oid, base.oid());
        }
    }
}

/// The columns of the following changes of a table.
pub(super) struct Relation {
    pub table: usize,
    /// `None` if a column of today's key is missing.
    pub shape: Option<Shape>,
    /// `false` if updates and deletions don't tell the old key.
    pub identifies_rows: bool,
    /// `true` if a column that the job needs is missing, or has another type than today.
    pub is_outdated: bool,
    /// The position in the log and the number of each needed column with enums.
    pub enums: Vec<(usize, i16)>,
}

/// The description of a table in the log, beside today's.
pub(super) struct Logged<'a> {
    pub columns: &'a [ColumnInfo],
    pub table: &'a Table,
}

impl Logged<'_> {
    /// Returns today's columns without the generated ones that the log leaves out.
    fn present_columns(&self) -> Vec<&Column> {
        let is_logged =
            |column: &Column| self.columns.iter().any(|logged| *logged.name == column.name);
        self.table
            .columns
            .iter()
            .filter(|column| !column.is_generated || is_logged(column))
            .collect()
    }

    pub fn is_current(&self) -> bool {
        let present =
            self.present_columns().into_iter().map(|column| (&*column.name, column.type_oid));
        present.eq(self.columns.iter().map(|column| (&*column.name, column.type_id)))
    }

    /// Returns the names of the log's columns. The log has no numbers, but while no column is dropped, each keeps its position.
    pub fn names(&self, has_lost_none: bool) -> Vec<&str> {
        let present = self.present_columns();
        let has_same_positions = has_lost_none && present.len() == self.table.columns.len();
        match present.get(..self.columns.len()).filter(|_| has_same_positions) {
            Some(same) => same.iter().map(|column| &*column.name).collect(),
            None => self.columns.iter().map(|column| &*column.name).collect(),
        }
    }

    pub fn relation(
        &self,
        table: usize,
        names: &[&str],
        row_type: &RowType,
        kinds: &Kinds,
        domains: &Domains,
    ) -> Relation {
        let find =
            |name: &str| Some(&self.columns[names.iter().position(|logged| *logged == name)?]);
        let is_same = |column: &Column| {
            find(&column.name).is_some_and(|logged| logged.type_id == column.type_oid)
        };
        let types = self
            .columns
            .iter()
            .map(|column| *domains.0.get(&column.type_id).unwrap_or(&column.type_id));

        Relation {
            table,
            enums: Vec::new(),
            shape: Shape::new(names.iter().copied().zip(types), &self.table.key, row_type, kinds)
                .ok(),
            identifies_rows: self
                .table
                .key
                .iter()
                .all(|name| find(name).is_some_and(ColumnInfo::is_key)),
            is_outdated: !self.table.needed_columns(row_type).into_iter().all(is_same),
        }
    }
}
