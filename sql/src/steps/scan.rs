//! Tables as the first steps. All queries of a job share one source for each, which reads the columns that any of them needs.

use super::columns::{Id, Role, id_of, ids_in, reference, references, substitute};
use super::flow::{Compiled, Demand, position_or_push};
use super::reader::Use;
use super::{Lasting, Planner, Relation, Step, Traits};
use crate::catalog::CatalogTable;
use crate::operators::aggregate::Groups;
use crate::operators::calc::EventTime;
use crate::operators::summaries::Summarizer;
use crate::plan::{Flow, Node, Plan, Scan};
use crate::problem::{PlanResult, refuse};
use crate::row::zones;
use crate::settings::REPEATED_CHANGES;
use crate::settings::{Edition, PARTITION_FOLDERS};
use crate::tables::columns::Pushdown;
use datafusion_common::Column;
use datafusion_expr::Expr;
use std::sync::Arc;
use tidegate::operator::StateParameters;

/// A table that the job reads.
pub struct Reading {
    pub table: Arc<CatalogTable>,
    /// The columns of its first reader.
    ids: Vec<Id>,
    /// The positions in `ids` of what its rows contain. Later readers only append to them.
    columns: Vec<usize>,
    readers: usize,
    /// Describes those that get its changes as they come. Checkpoints contain these texts.
    readers_of_changes: Vec<String>,
    /// A join waits until the table has been read as far as it was there at the start.
    pub is_awaited: bool,
    /// The work that it may do for its latest reader.
    pushdown: Pushdown,
}

impl Planner<'_> {
    pub(super) fn scan(&mut self, source: Arc<CatalogTable>) -> PlanResult<Relation> {
        let table = &source.table;
        let name = table.name.as_str();
        table.check_readable().map_err(|problem| problem.near(name))?;
        self.tables.push(table.clone());

        let mut ids: Vec<_> = table
            .query_columns
            .iter()
            .map(|field| self.add_column(field.name(), field.data_type().clone(), Role::Plain))
            .collect();
        let mut outputs = source
            .values
            .iter()
            .map(|value| bind(value, &source, &ids))
            .collect::<PlanResult<Vec<_>>>()?;
        if let Some((time, stored)) = source.time.zip(time_position(&source)) {
            if stored == ids.len() {
                let field = source.schema.field(time);
                ids.push(self.add_column(field.name(), field.data_type().clone(), Role::Plain));
            }
            self.columns[ids[stored]].role = Role::EventTime { lag: 0 };
            outputs[time] = reference(ids[stored]);

            let is_local = self.settings.zone.is_some()
                && zones::of(&self.columns[ids[stored]].data_type).is_none();
            if is_local && table.clock_delay.is_some() {
                refuse!(near: name, "the event time of '{name}' is a local time, so it can't follow the clock; declare it as TIMESTAMP_LTZ");
            }
        }

        let traits = Traits {
            is_bounded: table.is_bounded(),
            changes: table.reads_versions(),
            has_halves: table.reads_versions(),
            lasting: if table.reads_versions() { Lasting::AsTable } else { Lasting::No },
            tables: format!("'{name}'"),
            sources: vec![name.to_owned()],
            ..Traits::default()
        };
        let mut relation =
            Relation::new(name.to_owned(), Step::Scan(source.clone(), ids.clone()), &ids, traits);
        if table.reads_changes() {
            let key: Vec<_> = table.key.iter().map(|column| ids[*column]).collect();
            relation.traits.lasting = Lasting::AsTable;
            relation = self.latest(relation, &references(&key))?;
            let above = |column: &Column| Ok(relation.outputs[id_of(column) - ids[0]].clone());
            outputs = outputs
                .iter()
                .map(|output| substitute(output, &above))
                .collect::<PlanResult<_>>()?;
        }
        Ok(Relation { outputs, ..relation })
    }

    pub(super) fn compile_scan(
        &mut self,
        table: &Arc<CatalogTable>,
        ids: &[Id],
        filters: &[Expr],
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        self.check_versions(table, ids, demand)?;

        let known = self.readings.iter().position(|reading| Arc::ptr_eq(&reading.table, table));
        let index = known.unwrap_or_else(|| {
            let columns = time_position(table).into_iter().collect();
            self.readings.push(Reading {
                table: table.clone(),
                ids: ids.to_vec(),
                columns,
                readers: 0,
                readers_of_changes: Vec::new(),
                is_awaited: false,
                pushdown: Pushdown::default(),
            });
            self.readings.len() - 1
        });

        let reading = &mut self.readings[index];
        reading.readers += 1;
        if let Some(reader) = &demand.reader {
            reading.readers_of_changes.push(format!(
                "{} {}",
                reader.description,
                reader.result.as_deref().unwrap_or_default()
            ));
            reading.readers_of_changes.sort();
        }
        for position in (0..ids.len()).filter(|position| demand.needed.contains(&ids[*position])) {
            position_or_push(&mut reading.columns, position);
        }

        let layout: Vec<_> = reading.columns.iter().map(|position| ids[*position]).collect();
        self.readings[index].pushdown.may_match = self.may_match(filters, &layout).map(Arc::new);
        Ok((Node::Scan(index), layout))
    }

    /// Lets a table sum up the rows that it would send straight to a `GROUP BY`.
    pub(super) fn allow_summaries(&mut self, input: &mut Flow, groups: &mut Groups) {
        if let Node::Scan(index) = *input.node
            && !input.changes
            && let Some(empty) = Summarizer::new(&input.calc, &groups.aggregates.calls)
        {
            let pushdown = &mut self.readings[index].pushdown;
            pushdown.key_column = empty.key_column();
            pushdown.summarizer = Some(Arc::new(move || Box::new(empty.clone())));
            input.calc.view.has_summaries = true;
            groups.gets_summaries = true;
        }
    }

    /// Refuses a query that would not recognise the old rows of a table without a key.
    fn check_versions(&self, source: &CatalogTable, ids: &[Id], demand: &Demand) -> PlanResult {
        let Some(reader) = &demand.reader else { return Ok(()) };
        if self.settings.may_repeat_changes && source.table.key.is_empty() {
            refuse!(
                "'{REPEATED_CHANGES}' needs a PRIMARY KEY to recognise a repeated change; give '{}' one",
                source.table.name
            );
        }
        let compared = if reader.usage == Use::Stores { &demand.needed } else { &demand.filtered };

        if let Some(column) =
            source.table.columns_of_messages().find(|column| compared.contains(&ids[*column]))
        {
            let name = &self.columns[ids[column]].name;
            refuse!(near: name, "the old version of a row lacks its '{name}', so it can't be stored or filtered; give '{}' a PRIMARY KEY", source.table.name);
        }
        Ok(())
    }

    /// Completes a plan once all of its queries are compiled.
    pub fn finish(self, plan: &mut Plan) -> PlanResult {
        plan.scans = self
            .readings
            .iter()
            .map(|reading| self.source_of(reading))
            .collect::<PlanResult<_>>()?;

        for scan in &plan.scans {
            plan.warnings.extend(scan.table.doubts_about(&scan.columns));
        }
        self.note_edition(plan);
        plan.warnings.extend(self.warnings);
        Ok(())
    }

    fn note_edition(&self, plan: &mut Plan) {
        let chosen = self.settings.has_partition_folders;
        let by_default = plan
            .inserts
            .iter()
            .find(|(table, _)| !table.partitions().is_empty() && chosen.is_none());
        plan.has_partition_folders = chosen.unwrap_or(self.edition == Edition::Present);
        plan.differs_from_first_edition =
            by_default.is_some() || self.has_found_keys && self.settings.join_plan.is_none();

        if let Some((table, _)) = by_default.filter(|_| !plan.has_partition_folders) {
            plan.warnings.push(format!("'{}' gets no folders for PARTITIONED BY; for a new job, SET '{PARTITION_FOLDERS}' = 'true'", table.name));
        }
    }

    fn source_of(&self, reading: &Reading) -> PlanResult<Scan> {
        let Reading {
            table: source,
            ids,
            columns,
            readers,
            readers_of_changes,
            is_awaited,
            pushdown,
        } = reading;
        let mut parameters = StateParameters::default();
        if !readers_of_changes.is_empty() {
            parameters = parameters.fixed("next step", readers_of_changes.join("; ").trim_end());
        }

        // Other readers need all rows, and so do watermarks.
        let has_one_use = *readers == 1 && source.time.is_none();
        let mut scan = Scan {
            pushdown: if has_one_use { pushdown.clone() } else { Pushdown::default() },
            table: source.table.clone(),
            columns: columns.clone(),
            calc: None,
            readers: *readers,
            is_awaited: *is_awaited,
            parameters,
        };
        let Some(time) = source.time else { return Ok(scan) };

        let mut outputs: Vec<_> =
            columns.iter().map(|position| reference(ids[*position])).collect();
        outputs[0] = bind(&source.values[time], source, ids)?;
        scan.columns.retain(|position| *position < source.table.columns.len());
        for id in ids_in(&outputs[..1]) {
            position_or_push(&mut scan.columns, id - ids[0]);
        }

        let layout: Vec<_> = scan.columns.iter().map(|position| ids[*position]).collect();
        let time = EventTime {
            column: 0,
            offset: 0,
            zone: None,
            lag: 0,
            name: source.schema.field(time).name().clone(),
        };
        scan.calc = Some(self.calc(&layout, &[], &outputs, 0, Some(time))?);
        Ok(scan)
    }
}

/// Rewrites an expression over the names of stored columns into one over their ids, which are consecutive.
pub fn bind(value: &Expr, source: &CatalogTable, ids: &[Id]) -> PlanResult<Expr> {
    substitute(value, &|column| Ok(reference(ids[source.table.column(&column.name)?])))
}

/// Returns the position of the event time among the stored columns. A computed one follows them.
pub fn time_position(source: &CatalogTable) -> Option<usize> {
    let name = source.schema.field(source.time?).name();
    Some(source.table.column(name).unwrap_or(source.table.columns.len()))
}
