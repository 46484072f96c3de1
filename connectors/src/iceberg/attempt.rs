//! Checks the table, prepares it for an attempt, and opens the writers.

use super::IcebergSink;
use super::catalog::Catalog;
use super::changes::ChangeLayout;
use super::commit::TableTarget;
use super::layout::Layout;
use super::marker::{self, Marker};
use super::rollback::{self, OnLoss};
use super::schema::Wanted;
use super::table::Table;
use crate::files::parquet::rows::{ArrowRows, TableLayout};
use crate::format::columns::schema::columns_of;
use crate::kit::advice::UPSERT_ON;
use crate::kit::bundle::{BundleWriter, Committable, Committer, Limits, Run};
use arrow_schema::{DataType, Field, Fields};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::copies::{Mirror, Ownership};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::RecoveryContext;

const APPEND_INTERVAL: Duration = Duration::from_secs(60);
const UPSERT_INTERVAL: Duration = Duration::from_secs(300);

/// The result of a recovery.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Begun {
    run: Run,
    layout: String,
    pub mirror: Mirror,
}

impl IcebergSink {
    pub(super) fn interval(&self) -> Duration {
        self.roll_every.unwrap_or(if self.key.is_empty() {
            APPEND_INTERVAL
        } else {
            UPSERT_INTERVAL
        })
    }

    pub(super) fn on_loss(&self) -> OnLoss {
        if self.allow_reemit || !self.key.is_empty() { OnLoss::Fail } else { OnLoss::Warn }
    }

    /// Returns the columns of the records that the sink takes: those of rows, or those of changes.
    pub(super) fn record_columns<R: Serialize + DeserializeOwned>(&self) -> Result<Fields> {
        let Some(columns) = &self.columns else { return columns_of::<R>() };
        if self.key.is_empty() {
            return Ok(columns.clone());
        }

        // The old row of a deletion may have nothing but its key.
        let optional = columns.iter().map(|column| Field::clone(column).with_nullable(true));
        let parts = [
            ("key", DataType::Null),
            ("before", DataType::Struct(optional.collect())),
            ("after", DataType::Struct(columns.clone())),
        ];
        Ok(parts.into_iter().map(|(name, part)| Field::new(name, part, true)).collect())
    }

    pub(super) fn wanted<T: Serialize + DeserializeOwned>(&self) -> Result<Wanted<'_>> {
        let columns = self.columns.clone().map_or_else(columns_of::<T>, Ok)?;
        Ok(Wanted {
            columns,
            partitioning: &self.partitioning,
            key: &self.key,
            is_primary_key: self.columns.is_some(),
            location: self.location.as_deref(),
            properties: &self.properties,
        })
    }

    pub(super) fn check_table(&self, wanted: &Wanted<'_>, takes_changes: bool) -> Result {
        if self.key.is_empty() == takes_changes {
            return Err(Error::user(format_args!(
                "could not upsert into the table {}: call both .upsert_on([..]) and .changes()",
                self.access.table
            )));
        }

        Catalog::new(&self.access)?
            .patiently(self.outage_timeout, |catalog| wanted.check(catalog))?;
        self.on_error.check()
    }

    pub(super) fn prepare_table(
        &self,
        wanted: &Wanted<'_>,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        let restored = Committable::decode_all(&committables.unwrap_or_default())?;
        let is_checkpointed = context.checkpoints().is_some();
        // Only the first checkpoint keeps new changes from overtaking those that another subtask has inherited.
        if !self.key.is_empty() && !is_checkpointed && !restored.is_empty() {
            return Err(Error::user(
                "upserts resume only in a job with checkpoints; add --checkpoint-dir",
            ));
        }

        Catalog::new(&self.access)?.patiently(self.outage_timeout, |catalog| {
            let table = self.find_table(wanted, &restored, catalog)?;
            if let Some(saved) = restored.first() {
                wanted.check_filled(&table, &saved.columns)?;
            }

            let may_reemit = self.allow_reemit || context.is_failover();
            let run = marker::next_run(&table, &restored, may_reemit, is_checkpointed)?;
            let table = wanted.add_columns(table, catalog)?;
            wanted.set_properties(&table, catalog)?;

            let mirror = self.describe(&table, run);
            self.warn_of_surprises(&table, mirror.has_rows && context.restored_from().is_none());
            codec::encode(&Begun {
                run,
                layout: Layout::of(&table)?.description().to_string(),
                mirror,
            })
        })
    }

    /// Warns where Flink would refuse the table, or would write to it in another way.
    fn warn_of_surprises(&self, table: &Table, has_earlier_rows: bool) {
        let name = &table.name;
        if self.expects_new_table && has_earlier_rows {
            tracing::warn!(
                "the table {name} exists already, and CREATE TABLE .. AS keeps its rows; to replace them, drop it in its catalog first"
            );
        }

        let schema = table.metadata.current_schema();
        let key: Vec<_> =
            schema.identifier_field_ids().filter_map(|id| schema.name_by_field_id(id)).collect();
        if self.key.is_empty()
            && !key.is_empty()
            && table.property("write.upsert.enabled") == Some(true)
        {
            tracing::warn!(
                "the table {name} is meant for upserts by ({}), but this job appends, so a key may get several rows; set {UPSERT_ON}",
                key.join(", ")
            );
        }
    }

    fn find_table(
        &self,
        wanted: &Wanted<'_>,
        restored: &[Committable],
        catalog: &mut Catalog,
    ) -> Result<Table> {
        let Some(committable) = restored.first() else { return wanted.find_or_create(catalog) };
        let table = catalog.load_same(committable.run.table)?;
        rollback::recover(catalog, table, restored, self.on_loss())
    }

    fn describe(&self, table: &Table, run: Run) -> Mirror {
        let totals = table
            .metadata
            .current_snapshot()
            .map(|current| &current.summary().additional_properties);

        Mirror {
            ownership: if self.is_declared_owner {
                Some(Ownership::Declared)
            } else {
                Marker::is_creator(run, table).then_some(Ownership::Created)
            },
            has_rows: totals
                .is_some_and(|totals| totals.get("total-records").is_none_or(|rows| rows != "0")),
            has_markers: Marker::has_others(run, table),
            delay: self.interval(),
            ..Mirror::default()
        }
    }

    pub(super) fn open_writer<R: Serialize + DeserializeOwned + 'static>(
        &self,
        wanted: &Wanted<'_>,
        context: &OpenContext<'_>,
    ) -> Result<BundleWriter<ArrowRows<R, ()>>> {
        let Begun { run, layout, .. } = codec::decode(context.begun().unwrap_or_default())?;
        let mut layout = Layout::parse(&layout)?;
        layout.filled = layout.columns_for(&wanted.columns);

        let target = TableTarget::new(self, run, layout.filled.clone(), context)?;
        let committer = Committer::start(target, &self.access.url, self.outage_timeout, context)?;

        let mut rows = ArrowRows::new(
            self.record_columns::<R>()?,
            (),
            &self.on_error,
            format!("table {}", self.access.table),
            context,
        )?;
        rows.table = Some(if self.key.is_empty() {
            Box::new(layout)
        } else {
            let has_old_rows = context.has_old_rows() || self.columns.is_some();
            let mut changes = ChangeLayout::new(layout, &self.key, has_old_rows)?;
            changes.closes_readings = context.subtask() == 0;
            Box::new(changes)
        });
        BundleWriter::new(
            rows,
            run,
            Limits { every: self.interval(), bytes: self.roll_bytes, ..Limits::default() },
            committer,
            context,
        )
    }
}
