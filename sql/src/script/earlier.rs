//! Reads the declarations of earlier jobs again. The files and topics that they sample may have changed since.

use super::Script;
use crate::parse::{Purpose, Query, QueryColumns, Statement};
use crate::problem::PlanResult;
use arrow::datatypes::{FieldRef, Fields};
use serde_arrow::schema::SerdeArrowSchema;
use std::collections::BTreeSet;

/// Returns the names that earlier statements declare and no new one uses, not even through a view. Such a view needs no plan.
pub(super) fn unused_names(statements: &[Statement]) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for statement in statements.iter().rev() {
        let is_used = match statement.created_name() {
            _ if !statement.has_run || statement.purpose() == Purpose::DeclaresAndInserts => true,
            Some(name) => used.contains(&name),
            // It may give a view another name.
            None => statement.words().any(|word| used.contains(word)),
        };
        if is_used {
            used.extend(statement.words().map(str::to_owned));
        }
    }
    statements
        .iter()
        .filter_map(Statement::created_name)
        .filter(|name| !used.contains(name))
        .collect()
}

impl Script {
    /// Adds the view of an earlier job. If that can't be planned any more, only its queries fail.
    pub(super) fn add_earlier_view(
        &mut self,
        name: &[String],
        columns: &[String],
        query: Box<Query>,
        statement: &Statement,
    ) -> PlanResult {
        if self.unused_names.contains(&name[name.len() - 1]) {
            return self.catalog.add_outdated_view(name, None, statement);
        }
        let added = self.catalog.add_view(name, columns, query, statement);
        added.or_else(|problem| self.catalog.add_outdated_view(name, Some(&problem), statement))
    }

    /// Returns the columns of a table that an earlier job has filled from a query.
    pub(super) fn earlier_columns(
        &mut self,
        query: Box<Query>,
        statement: &Statement,
    ) -> PlanResult<Fields> {
        let kept = statement.query_columns.as_ref().and_then(|kept| {
            let columns = Vec::<FieldRef>::try_from(&kept.columns).ok()?;
            Some((Fields::from(columns), kept.zone == self.zone_name()))
        });
        if let Some((columns, true)) = kept {
            return Ok(columns);
        }

        let planned = self.catalog.plan(query, None).and_then(|query| self.columns_of(&query));
        planned.or_else(|problem| kept.map(|(columns, _)| columns).ok_or(problem))
    }

    /// Notes the columns of a `CREATE TABLE .. AS` for later jobs.
    pub(super) fn keep_columns(&mut self, columns: &Fields) {
        let columns = SerdeArrowSchema::try_from(&columns[..]).ok();
        self.query_columns =
            columns.map(|columns| QueryColumns { zone: self.zone_name(), columns });
    }

    fn zone_name(&self) -> Option<String> {
        self.settings.zone.map(|zone| zone.name().to_owned())
    }
}
