//! Reads the definitions of the tables, and checks that the log will have all that the job needs of them.

use super::Settings;
use super::replica_identity::{
    GENERATED_VERSION, Generated, UNLESS_SUBSCRIBED, prepare_full_identity,
};
use super::server::check_server;
use super::table::Table;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::kinds::Kinds;
use crate::postgres::shape::RowType;
use crate::postgres::statements::quote_table;
use std::sync::Arc;

/// The definitions at some time.
pub(super) struct Catalog {
    pub tables: Vec<Table>,
    pub kinds: Arc<Kinds>,
    /// `true` if the server counts generated columns as a part of a full identity.
    pub counts_generated: bool,
}

impl Catalog {
    pub fn load(session: &mut Session, settings: &Settings) -> Result<Self, Failure> {
        let counts_generated = check_server(session, settings)? >= GENERATED_VERSION;
        let kinds = Kinds::load(session.client()?)?.into();

        let mut catalog = Catalog { tables: Vec::new(), kinds, counts_generated };
        for (number, (name, row_type)) in settings.tables.iter().enumerate() {
            let table = Table::load(session, settings, number)?;
            if catalog.number_of(table.identity.oid).is_some() {
                return Err(settings
                    .refuse(format_args!("the table '{name}' is named twice"))
                    .into());
            }

            table.check(row_type, &catalog.kinds).map_err(|reason| settings.refuse(reason))?;
            if let Some(reason) = catalog.identity_problem(session, &table, row_type)? {
                return Err(settings.refuse(reason).into());
            }
            catalog.tables.push(table);
        }
        Ok(catalog)
    }

    /// Returns the generated columns that a publication of a table with a full identity must have.
    pub fn generated(&self, table: &Table) -> Generated {
        if !self.counts_generated {
            return Generated::default();
        }
        let virtual_column = table.columns.iter().find(|column| column.is_virtual);
        Generated {
            has_stored: table.columns.iter().any(|column| column.is_generated),
            virtual_column: virtual_column.map(|column| column.name.clone()),
        }
    }

    /// Returns a reason if a table needs `REPLICA IDENTITY FULL` and lacks it, or has it and can't be published with it.
    pub fn identity_problem(
        &self,
        session: &mut Session,
        table: &Table,
        row_type: &RowType,
    ) -> Result<Option<String>, Failure> {
        let name = &table.name;
        let generated = self.generated(table);
        let alter = format!("ALTER TABLE {} REPLICA IDENTITY", quote_table(name));
        let partitions = if table.is_partitioned { ", also for each partition" } else { "" };

        if let Some(column) = generated.virtual_column.as_ref().filter(|_| table.has_full_identity)
        {
            return Ok(Some(format!(
                "the table '{name}' has REPLICA IDENTITY FULL and the virtual column '{column}', so a publication would make \
                 its updates fail; create that column again as STORED, or run {alter} DEFAULT{partitions}"
            )));
        }
        let Some(column) = table.column_with_unlogged_values(row_type) else {
            return Ok(None);
        };

        let advice = match prepare_full_identity(session, name, &generated)? {
            Ok(statements) if statements.is_empty() => format!(", or run {alter} FULL{partitions}"),
            Ok(statements) => {
                let statements = statements.join("; ");
                format!(", or, {UNLESS_SUBSCRIBED} run {statements}; {alter} FULL{partitions}")
            }
            Err(obstacle) => {
                format!(": a full identity would make all updates fail, as {obstacle}")
            }
        };
        Ok(Some(format!(
            "updates don't log long values that they leave unchanged in the column '{column}' of '{name}'; remove its field{advice}"
        )))
    }

    /// Returns the present definitions, unchecked: a running job fails only when a row doesn't fit.
    pub fn reload(&self, session: &mut Session, settings: &Settings) -> Result<Self, Failure> {
        let tables = (0..self.tables.len()).map(|number| Table::load(session, settings, number));
        let tables: Vec<_> = tables.collect::<Result<_, _>>()?;

        let has_same_types =
            tables.iter().zip(&self.tables).all(|(new, old)| new.columns == old.columns);
        let kinds = if has_same_types {
            self.kinds.clone()
        } else {
            Kinds::load(session.client()?)?.into()
        };
        Ok(Catalog { tables, kinds, ..*self })
    }

    pub fn number_of(&self, oid: u32) -> Option<usize> {
        self.tables.iter().position(|table| table.identity.oid == oid)
    }
}
