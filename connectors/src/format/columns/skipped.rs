//! Turns records into columns, also if `skip_serializing_if` leaves out a field that is no `Option`.
//!
//! Such a field is converted as a null. Arrow keeps an empty value beneath each null, which shows once the nulls are removed.

use super::meaning::Meaning;
use super::schema::{parts_of, with_parts};
use super::trees::entries_at;
use crate::mapping::tree::Tree;
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch, StructArray, make_array};
use arrow_schema::{ArrowError, DataType, Field, Fields};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

/// The number of skipped values, by the path of their field.
type Skipped = BTreeMap<String, usize>;

pub(crate) struct Converter {
    /// A struct of all columns.
    record: Field,
    /// That struct with optional fields, once a record has skipped one.
    optional: Option<Field>,
    /// The fields that are known to skip their empty value.
    checked: BTreeSet<String>,
}

impl Converter {
    pub fn new(columns: Fields) -> Self {
        Converter {
            record: Field::new_struct("", columns, false),
            optional: None,
            checked: BTreeSet::new(),
        }
    }

    pub fn convert<T: Serialize + DeserializeOwned>(
        &mut self,
        records: &[T],
    ) -> Result<RecordBatch, String> {
        if self.optional.is_none() {
            match serde_arrow::to_record_batch(parts_of(self.record.data_type()), &records) {
                Err(error)
                    if matches!(error.kind(), serde_arrow::ErrorKind::MissingField { .. }) => {}
                converted => return converted.map_err(|error| error.to_string()),
            }
        }

        let (rows, skipped) = self.with_empty_values(records)?;
        if skipped.keys().any(|field| !self.checked.contains(field)) {
            self.check::<T>(&rows, skipped)?;
        }
        Ok(rows.into())
    }

    fn with_empty_values(
        &mut self,
        records: &[impl Serialize],
    ) -> Result<(StructArray, Skipped), String> {
        let optional = self.optional.get_or_insert_with(|| with_optional_fields(&self.record));
        let batch = serde_arrow::to_record_batch(parts_of(optional.data_type()), &records)
            .map_err(|error| error.to_string())?;

        let mut skipped = Skipped::new();
        let rows = without_nulls(&StructArray::from(batch), &self.record, "", &mut skipped)
            .map_err(|error| error.to_string())?;
        Ok((rows.as_struct().clone(), skipped))
    }

    /// Serde doesn't tell which value it has skipped. It was the empty one if records with that value skip the same fields.
    #[cold]
    fn check<T: Serialize + DeserializeOwned>(
        &mut self,
        rows: &StructArray,
        skipped: Skipped,
    ) -> Result<(), String> {
        let trees =
            (0..rows.len()).map(|row| Tree::Map(entries_at(rows, &Meaning::Plain, row).collect()));
        let records: Vec<T> = trees.filter_map(|tree| tree.read(true).ok()).collect();
        let (_, again) = self.with_empty_values(&records)?;

        let wrong = skipped.iter().find(|(field, count)| {
            !self.checked.contains(*field) && again.get(*field) != Some(count)
        });
        if let Some((field, _)) = wrong {
            return Err(format!(
                "its field '{field}' is skipped with another value than the empty one, zero or false, so remove its \
                 skip_serializing_if"
            ));
        }
        self.checked.extend(skipped.into_keys());
        Ok(())
    }
}

fn with_optional_fields(column: &Field) -> Field {
    with_parts(column, |part| match column.data_type() {
        DataType::Struct(_) => with_optional_fields(part).with_nullable(true),
        // Its entry is a struct, too, but never lacks the key or the value.
        DataType::Map(..) => with_parts(part, with_optional_fields),
        _ => with_optional_fields(part),
    })
}

/// Gives values the type of their column back, and counts the nulls that this removes.
fn without_nulls(
    values: &dyn Array,
    column: &Field,
    path: &str,
    skipped: &mut Skipped,
) -> Result<ArrayRef, ArrowError> {
    let data = values.to_data();
    let mut parts = Vec::new();

    for (part, field) in data.child_data().iter().zip(parts_of(column.data_type())) {
        let path = format!("{path}{}", field.name());
        // All fields of an absent struct are null.
        let count = part.null_count().saturating_sub(values.null_count());
        if count > 0 && !field.is_nullable() {
            skipped.insert(path.clone(), count);
        }
        parts.push(
            without_nulls(&make_array(part.clone()), field, &(path + "."), skipped)?.to_data(),
        );
    }

    let nulls = values.nulls().filter(|_| column.is_nullable()).cloned();
    let rebuilt =
        data.into_builder().data_type(column.data_type().clone()).child_data(parts).nulls(nulls);
    rebuilt.build().map(make_array)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::columns::schema::columns_of;
    use serde::Deserialize;
    use serde_json::{Value, json};

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Item {
        #[serde(skip_serializing_if = "String::is_empty")]
        note: String,
        #[serde(skip_serializing_if = "Clone::clone")]
        is_taxed: bool,
    }

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Order {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        items: Vec<Item>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        extras: BTreeMap<String, Item>,
        gift: Option<Item>,
    }

    #[test]
    fn a_skipped_field_gets_its_empty_value_and_no_other() {
        let columns = columns_of::<Order>().unwrap();
        let mut converter = Converter::new(columns.clone());
        let mut convert = |order: &Value| {
            let rows = StructArray::from(converter.convert(&[Order::deserialize(order).unwrap()])?);
            assert_eq!(*rows.fields(), columns);
            Ok::<Value, String>(
                Tree::Map(entries_at(&rows, &Meaning::Plain, 0).collect()).read(true).unwrap(),
            )
        };

        let item = json!({ "note": "", "is_taxed": false });
        for order in [
            json!({ "items": [], "extras": {}, "gift": null }),
            json!({ "items": [item], "extras": { "a": item }, "gift": item }),
        ] {
            assert_eq!(convert(&order), Ok(order));
        }
        let error = convert(&json!({ "gift": { "is_taxed": true } })).unwrap_err();
        assert!(error.contains("'gift.is_taxed' is skipped with another value"), "{error}");
    }
}
