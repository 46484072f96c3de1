//! Finds the columns of a record's type without a record, so that a missing column is an error before the job starts.

use crate::mapping::type_fields::{FieldKind, fields_of, kind_at};
use serde::de::DeserializeOwned;

/// The fields of a window, which become separate columns.
const WINDOW_FIELDS: [&str; 2] = ["start", "end"];

/// Returns the columns of a struct; `None` if the type is not a struct or hides its fields.
pub(super) fn columns_of<T: DeserializeOwned>() -> Option<Vec<String>> {
    let mut columns = Vec::new();
    for field in fields_of::<T>()?.names {
        let name = field.name;
        match kind_at::<T>(&[field.name]) {
            // The key of windows over all records.
            FieldKind::Unit => {}
            // A user's type may have this name too.
            FieldKind::Struct("TimeWindow", fields) if fields == WINDOW_FIELDS => {
                columns.extend(fields.iter().map(|end| format!("{name}_{end}")));
            }
            _ => columns.push(name.to_owned()),
        }
    }
    Some(columns)
}

/// Returns the fields that can hold any JSON value, such as those of the type `serde_json::Value`.
pub(super) fn json_fields_of<T: DeserializeOwned>() -> Vec<String> {
    let fields = fields_of::<T>().map_or_else(Vec::new, |record| record.names);
    fields
        .iter()
        .filter(|field| matches!(kind_at::<T>(&[field.name]), FieldKind::Any))
        .map(|field| field.name.to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{columns_of, json_fields_of};
    use serde::{Deserialize, Serialize};
    use std::collections::BTreeMap;
    use tidegate_engine::time::Timestamp;
    use tidegate_engine::window::Windowed;

    #[derive(Serialize, Deserialize)]
    struct Inner {
        x: f64,
    }

    #[derive(Serialize, Deserialize)]
    struct Order {
        id: u64,
        #[serde(rename = "placedAt")]
        placed_at: Timestamp,
        note: Option<String>,
        inner: Inner,
        tags: Vec<u8>,
    }

    #[derive(Serialize, Deserialize)]
    struct Wrapped(Order);

    #[derive(Serialize, Deserialize)]
    struct Flat {
        id: u64,
        #[serde(flatten)]
        rest: BTreeMap<String, String>,
    }

    #[test]
    fn fields_are_columns_and_a_window_has_two() {
        let columns = ["id", "placedAt", "note", "inner", "tags"];
        assert_eq!(columns_of::<Order>().unwrap(), columns);
        assert_eq!(columns_of::<Wrapped>().unwrap(), columns);
        let mut windowed = columns_of::<Windowed<String, u64>>().unwrap();
        windowed.sort();
        assert_eq!(windowed, ["key", "value", "window_end", "window_start"]);
        let all = columns_of::<Windowed<(), u64>>().unwrap();
        assert!(!all.contains(&"key".to_owned()), "{all:?}");
    }

    #[test]
    fn json_values_are_known_by_their_type() {
        #[derive(Serialize, Deserialize)]
        struct Event {
            text: String,
            value: serde_json::Value,
            maybe: Option<serde_json::Value>,
            list: Vec<serde_json::Value>,
            order: Order,
        }
        assert_eq!(json_fields_of::<Event>(), ["value", "maybe"]);
        assert_eq!(json_fields_of::<Flat>(), [""; 0]);
    }

    #[test]
    fn other_types_have_no_columns() {
        assert_eq!(columns_of::<u64>(), None);
        assert_eq!(columns_of::<(u64, String)>(), None);
        assert_eq!(columns_of::<Flat>(), None);
    }
}
