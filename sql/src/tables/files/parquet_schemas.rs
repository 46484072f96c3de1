//! Keeps the schema of a job's Parquet files for its whole life, because other programs read a folder as one table.
//!
//! Version 0.1.2 wrote some instants as local times, and some local times as instants.

use crate::row::layout::TableRow;
use crate::row::types::{self, DeclaredTime};
use crate::tables::Table;
use arrow::datatypes::Fields;
use tidegate::operator::{LockContext, OutputLock, RecoveryContext, Sink, StateParameters};
use tidegate::prelude::*;

const PARAMETER: &str = "instants";
const PRESENT: &str = "as declared";
const EARLIER: &str = "as in 0.1.2";

/// Two sinks that differ only in their schemas. The saved state chooses one.
pub struct ParquetSchemas<S> {
    present: S,
    earlier: S,
    uid: String,
}

impl<S> ParquetSchemas<S> {
    pub fn new(table: &Table, uid: &str, columns: &Fields, sink_of: impl Fn(Fields) -> S) -> Self {
        let sink_with = |times: &[DeclaredTime]| {
            sink_of(columns.iter().map(|column| types::for_parquet(column, times)).collect())
        };
        let as_earlier =
            |time: &DeclaredTime| DeclaredTime { is_instant: time.was_instant, ..time.clone() };

        ParquetSchemas {
            present: sink_with(&table.declared_times),
            earlier: sink_with(&Vec::from_iter(table.declared_times.iter().map(as_earlier))),
            uid: uid.to_owned(),
        }
    }
}

impl<S: Sink<TableRow>> Sink<TableRow> for ParquetSchemas<S> {
    type Writer = S::Writer;

    fn check(&self) -> Result {
        self.present.check()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        self.present.lock(context)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.present.recover_in(context, committables)
    }

    fn state_parameters(&self) -> StateParameters {
        self.present.state_parameters().inherited(PARAMETER, PRESENT, EARLIER)
    }

    fn is_region_bound(&self) -> bool {
        self.present.is_region_bound()
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<S::Writer> {
        let saved = context.restored_parameters_of(&self.uid);
        let is_earlier =
            saved.is_some_and(|saved| saved.get(PARAMETER).is_none_or(|form| form != PRESENT));
        if is_earlier { &self.earlier } else { &self.present }.open(context)
    }
}
