//! `TIMESTAMP_LTZ`. Its values are instants, and its type has the script's time zone. In UTC, it is simply `TIMESTAMP`.
//!
//! Only expressions and steps see the zone. Connectors and DataFusion's planner get the types without it.

use super::{Value, types};
use arrow::datatypes::{DataType, Field, Fields};
use std::cell::Cell;
use tidegate::prelude::Timestamp;
pub use tidegate_engine::zone::Zone;

/// The time zone of a script; `None` for UTC.
pub type LocalZone = Option<Zone>;

/// Tells our zones from those in the types of files.
const MARK: &str = "local ";

/// The zone with which formats mark a timestamp as an instant.
pub const UTC: &str = "+00:00";

/// Returns `true` for a timestamp that is written with a `Z`.
pub fn is_marked(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, Some(zone)) if &**zone == UTC)
}

/// Returns a timestamp's type with another zone. Other types stay as they are.
pub fn with(data_type: &DataType, zone: LocalZone) -> DataType {
    match data_type {
        DataType::Timestamp(unit, _) => {
            DataType::Timestamp(*unit, zone.map(|zone| format!("{MARK}{}", zone.name()).into()))
        }
        other => other.clone(),
    }
}

#[inline]
pub fn of(data_type: &DataType) -> LocalZone {
    let DataType::Timestamp(_, Some(name)) = data_type else { return None };
    named(name.strip_prefix(MARK)?)
}

/// Finds a zone, and needs no lock for the same one again.
fn named(name: &str) -> Option<Zone> {
    thread_local!(static LATEST: Cell<LocalZone> = const { Cell::new(None) });

    let zone = LATEST.get().filter(|zone| zone.name() == name).or_else(|| Zone::named(name));
    LATEST.set(zone);
    zone
}

/// Removes all zones in a type.
pub fn strip(data_type: &DataType) -> DataType {
    match data_type {
        DataType::List(item) => types::list_like(item, strip(item.data_type())),
        DataType::Struct(fields) => DataType::Struct(strip_all(fields)),
        other => with(other, None),
    }
}

pub fn strip_all(fields: &Fields) -> Fields {
    fields
        .iter()
        .map(|field| Field::clone(field).with_data_type(strip(field.data_type())))
        .collect()
}

/// Returns the time that the clocks of a zone show at an instant.
pub fn to_local(instant: &Value, zone: LocalZone) -> Value {
    shifted(instant, zone.map_or(0, |zone| zone.offset_at(Timestamp(instant.int()))))
}

/// Returns the instant of a local time. As in Java, one that is skipped or repeated has the offset from before the change.
pub fn to_instant(local: &Value, zone: LocalZone) -> Value {
    shifted(local, zone.map_or(0, |zone| -zone.offsets_of(local.int())[0]))
}

/// Does the same with the offset after the change for a repeated time, as Java's older classes do. That is standard time.
pub fn to_standard_instant(local: &Value, zone: LocalZone) -> Value {
    let [before, after] = zone.map_or([0; 2], |zone| zone.offsets_of(local.int()));
    shifted(local, -before.min(after))
}

/// Returns the local time that the clocks have skipped, and that [`to_instant`] turns into this instant, if there is one.
pub fn skipped_local(instant: &Value, zone: Zone) -> Option<Value> {
    const DAY_MILLIS: i64 = 86_400_000;

    let offset_before = zone.offset_at(Timestamp(instant.int().saturating_sub(DAY_MILLIS)));
    let local = shifted(instant, offset_before);
    let is_skipped = local != to_local(instant, Some(zone));
    (is_skipped && to_instant(&local, Some(zone)) == *instant).then_some(local)
}

fn shifted(time: &Value, millis: i64) -> Value {
    if millis == 0 {
        time.clone()
    } else {
        Value::time(time.micros().saturating_add(millis * 1000))
    }
}
