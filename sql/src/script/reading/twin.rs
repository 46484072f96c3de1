//! Finds the instants among the columns of a `CREATE TABLE .. AS` in UTC.
//!
//! There, a `TIMESTAMP_LTZ` has the type of a `TIMESTAMP`, and saved state depends on that. So the script's declarations are read a
//! second time, as if UTC were any other zone.

use crate::catalog::{Catalog, CatalogTable};
use crate::functions::Functions;
use crate::parse::{Purpose, Statement};
use crate::row::zones::Zone;
use crate::script::{Extensions, Script, Target};
use crate::settings::Settings;
use arrow::datatypes::Fields;

pub struct Twin(Script);

impl Twin {
    /// Returns `None` for a script that needs no twin.
    pub fn new(
        statements: &[Statement],
        settings: &Settings,
        extensions: &Extensions,
    ) -> Option<Self> {
        let derives_columns = |statement: &Statement| {
            statement.purpose() == Purpose::DeclaresAndInserts && !statement.has_run
        };
        if settings.zone.is_some() || !statements.iter().any(derives_columns) {
            return None;
        }

        let zone = Zone::named("UTC");
        let functions = Functions::built_in(zone).and(extensions.functions.clone());
        let mut script =
            Script::new(Catalog::new(functions, extensions.connectors.clone())).ok()?;
        script.settings = Settings { zone, ..Settings::new(settings.options.clone()).ok()? };

        for CatalogTable { table, schema, values, time } in &extensions.tables {
            let (table, schema, values) = (table.clone(), schema.clone(), values.clone());
            script.catalog.add(CatalogTable { table, schema, values, time: *time }).ok()?;
        }
        Some(Twin(script))
    }

    /// Takes the next statement. Returns the columns of the table, if the statement derives them from a query.
    pub fn read(&mut self, statement: &Statement) -> Option<Fields> {
        if !matches!(statement.purpose(), Purpose::Declares | Purpose::DeclaresAndInserts) {
            return None;
        }

        // The script itself reports any mistake.
        self.0.read_statement(statement, None).ok()?;
        match self.0.queries.pop()?.target {
            Target::Table(table, _) => Some(table.query_columns.clone()),
            Target::Reader(_) => None,
        }
    }
}
