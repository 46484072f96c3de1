//! The connectors `print` and `blackhole`, which take any change.

use super::connector::{Abilities, Listed, TableConnector, Writing};
use super::declared::declare_options;
use super::{Accepts, Table};
use crate::problem::PlanResult;
use crate::row::text::{self, Style};
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;

declare_options! { OPTIONS:
    /// The word with which `print` begins each line.
    IDENTIFIER = "print-identifier": Text;
}

pub const PRINT: Listed = Listed {
    name: "print",
    options: &[OPTIONS],
    open: &|declared| {
        declared.check_options(&[])?;
        let prefix = declared.options.text(IDENTIFIER).map(|identifier| identifier + "> ");
        Ok(Box::new(Printed { prefix: prefix.unwrap_or_default() }))
    },
};

pub const BLACKHOLE: Listed = Listed {
    name: "blackhole",
    options: &[OPTIONS],
    open: &|declared| {
        declared.check_options(&[])?;
        Ok(Box::new(BlackHole))
    },
};

pub struct Printed {
    prefix: String,
}

impl TableConnector for Printed {
    fn abilities(&self, table: &Table) -> Abilities {
        BlackHole.abilities(table)
    }

    fn write(&self, Writing { table, rows, .. }: Writing<'_>) -> PlanResult<SinkHandle> {
        let columns = table.query_columns.clone();
        let prefix = self.prefix.clone();
        let lines = rows.flat_map(move |change| {
            let show = |row| {
                text::show_all(row, columns.iter().map(|column| column.data_type()), Style::Output)
            };
            change
                .versions()
                .map(|(kind, row)| format!("{prefix}{kind}[{}]", text::printable(&show(row))))
                .collect::<Vec<_>>()
        });
        Ok(lines.hidden().sink("sink", Print::new()))
    }
}

impl TableConnector for BlackHole {
    fn abilities(&self, _: &Table) -> Abilities {
        Abilities { accepts: Some(Accepts::Changes), ..Abilities::default() }
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        Ok(writing.rows.sink("sink", BlackHole))
    }
}
