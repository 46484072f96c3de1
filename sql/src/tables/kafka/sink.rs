//! Turns rows into messages.

use super::{
    ALLOW_REEMIT, GUARANTEE, ID_PREFIX, Kafka, PARTITIONER, SPILL_DIR, TOPIC, TRANSACTION_SIZE,
    UNACKNOWLEDGED,
};
use crate::problem::PlanResult;
use crate::row::{Row, maps, zones};
use crate::tables::Table;
use crate::tables::connector::{OUTAGE_TIMEOUT, Writing};
use crate::tables::format::Kind;
use crate::tables::messages::Codec;
use crate::tables::metadata::{Metadata, MetadataColumn};
use std::num::NonZeroU32;
use tidegate::operator::Clock;
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::kafka::DeliveryGuarantee;
use tidegate_connectors::kafka::sink::KafkaSinkBuilder;

/// A row on its way into a topic.
#[derive(Clone)]
struct Outgoing {
    row: Row,
    is_deletion: bool,
}

impl AsRef<Row> for Outgoing {
    fn as_ref(&self) -> &Row {
        &self.row
    }
}

impl Kafka {
    pub(super) fn sink(
        &self,
        Writing { table, rows, skipped, .. }: Writing<'_>,
    ) -> PlanResult<SinkHandle> {
        for format in self.key.iter().map(|(format, _)| format).chain([&self.value]) {
            format.check_writable(&[
                "csv.allow-comments",
                "key.csv.allow-comments",
                "value.csv.allow-comments",
            ])?;
        }

        let (layout, rows) = match self.value.kind {
            Kind::DebeziumJson => table.envelopes(rows, &self.value, skipped),
            _ => (table.written_layout(&self.value_columns, skipped, &self.value.rules), rows),
        };
        let value = Codec::new(&self.value, &table.fields(&self.value_columns), layout)?;
        let is_null = value.is_null();
        let mut sink = KafkaSink::encoder(value)
            .topic(&self.options.required(TOPIC)?.value)
            .tombstone_if(move |message: &Outgoing| message.is_deletion || is_null(&message.row));

        if let Some(key) =
            self.key_codec(table, 0, |column| Some(skipped + table.written_index(column)?))?
        {
            let layout = key.layout;
            let is_null = key.is_null();
            sink = sink.optional_encoded_key(key, move |message: &Outgoing| {
                (!is_null(&message.row))
                    .then(|| Outgoing { row: layout.copy_of(&message.row), ..*message })
            });
        }
        sink = with_metadata(sink, table, skipped);

        let messages = rows.map(|change| Outgoing {
            is_deletion: change.after.is_none(),
            row: change.after.or(change.before).unwrap_or_default(),
        });
        Ok(messages.hidden().sink("sink", self.configured(sink)?))
    }

    fn configured(&self, mut sink: KafkaSinkBuilder<Outgoing>) -> PlanResult<KafkaSink<Outgoing>> {
        for option in &self.options.0 {
            sink = match option.name.as_str() {
                ALLOW_REEMIT => sink.allow_reemit(option.flag()?),
                OUTAGE_TIMEOUT => sink.outage_timeout(option.duration()?),
                PARTITIONER
                    if option.choice(&[
                        ("default", false),
                        ("round-robin", false),
                        ("fixed", true),
                    ])? =>
                {
                    sink.headers(|_, record| record.partition(0))
                }
                SPILL_DIR => sink.spill_dir(&option.value),
                TRANSACTION_SIZE => sink.max_epoch_bytes(option.bytes()?),
                UNACKNOWLEDGED => sink.max_unacknowledged(option.number::<NonZeroU32>()?.get()),
                _ => sink,
            };
        }
        for (name, option) in self.properties() {
            sink = match name {
                "bootstrap.servers" => sink.bootstrap_servers(&option.value),
                "transaction.timeout.ms" => sink.transaction_timeout(option.duration()?),
                "group.id" | "auto.offset.reset" | "isolation.level" | "max.poll.records" => sink,
                _ => sink.property(name, &option.value),
            };
        }

        let guarantees = [
            ("at-least-once", DeliveryGuarantee::AtLeastOnce),
            ("exactly-once", DeliveryGuarantee::ExactlyOnce),
            ("none", DeliveryGuarantee::None),
        ];
        sink = match self
            .options
            .read(GUARANTEE, |option| option.choice(&guarantees))?
            .unwrap_or_default()
        {
            DeliveryGuarantee::ExactlyOnce => {
                sink.exactly_once(&self.options.required(ID_PREFIX)?.value)
            }
            other => sink.delivery_guarantee(other),
        };
        Ok(sink.build().map_err(Error::from)?)
    }
}

fn with_metadata(
    mut sink: KafkaSinkBuilder<Outgoing>,
    table: &Table,
    skipped: usize,
) -> KafkaSinkBuilder<Outgoing> {
    let mut time = None;
    for MetadataColumn { column, content, zone, .. } in &table.metadata {
        let Some(index) = table.written_index(*column).map(|index| skipped + index) else {
            continue;
        };
        if *content == Metadata::Time {
            time = time.or(Some((index, *zone)));
            continue;
        }
        sink = sink.headers(move |message, record| {
            for (name, value) in
                maps::pairs(&message.row[index]).filter(|(name, _)| !name.is_null())
            {
                record.header(name.text(), (!value.is_null()).then(|| value.bytes()));
            }
        });
    }

    // With the event time of old data, the topic's retention would remove a message at once.
    sink.timestamp(move |message| match time {
        Some((index, zone)) if !message.row[index].is_missing() => {
            zones::to_instant(&message.row[index], zone).int()
        }
        _ => Clock::System.now().0,
    })
}
