//! The connectors `print` and `blackhole`, which take any change.

use super::connector::{Abilities, Listed, TableConnector, Writing};
use super::declared::declare_options;
use super::{Accepts, Table};
use crate::problem::PlanResult;
use crate::row::RowChange;
use crate::row::text::{self, Style};
use tidegate::operator::{Sink, SinkWriter};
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
        Ok(Box::new(Dropped))
    },
};

pub struct Printed {
    prefix: String,
}

impl TableConnector for Printed {
    fn abilities(&self, _: &Table) -> Abilities {
        Abilities { accepts: Some(Accepts::Changes), ..Abilities::default() }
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

/// Drops all rows, and counts those of a batch, too.
#[derive(Clone, Copy)]
pub(super) struct Dropped;

impl TableConnector for Dropped {
    fn abilities(&self, _: &Table) -> Abilities {
        Abilities { accepts: Some(Accepts::Changes), takes_batches: true, ..Abilities::default() }
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        Ok(writing.rows.sink("sink", Dropped))
    }
}

impl Sink<RowChange> for Dropped {
    type Writer = Dropped;

    fn open(&self, _: &mut OpenContext<'_>) -> Result<Dropped> {
        Ok(Dropped)
    }
}

impl SinkWriter<RowChange> for Dropped {
    #[inline]
    fn write(&mut self, at: Timestamp, change: RowChange) -> Result {
        BlackHole.write(at, change)
    }

    #[inline]
    fn weight_of(&self, change: &RowChange) -> u64 {
        change.batch.as_ref().map_or(1, |rows| rows.batch.rows as u64)
    }
}
