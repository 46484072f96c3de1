//! Translates the header of a manifest for the library, and back. The entries behind it have the same bytes for both.

use super::dialect;
use crate::format::varint;
use iceberg::spec::{NestedField, Schema};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const MAGIC: &[u8] = b"Obj\x01";

const AVRO_SCHEMA: &[u8] = b"avro.schema";
const SCHEMA: &[u8] = b"schema";
const PARTITION_FIELDS: &[u8] = b"partition-spec";

/// Returns the name of a partition in Avro, which allows only letters, digits and underscores. Java escapes others alike.
pub(super) fn avro_name(name: &str) -> String {
    let escape = |(position, character): (usize, char)| match character {
        '0'..='9' if position == 0 => format!("_{character}"),
        'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => character.to_string(),
        _ => format!("_x{:X}", u32::from(character)),
    };
    name.char_indices().map(escape).collect()
}

/// Returns a manifest as the library can read it; `None` if its header is damaged. `schema` replaces the one in there.
pub(super) fn for_library(manifest: &[u8], schema: Option<Value>) -> Option<Vec<u8>> {
    let mut container = Container::parse(manifest)?;
    let mut avro = container.get(AVRO_SCHEMA)?;
    let mut fields = container.get(PARTITION_FIELDS)?;

    // The library finds values by these names, and refuses some that columns have too.
    for (stored, field) in partition_of(&mut avro)?.iter_mut().zip(fields.as_array_mut()?) {
        field["name"] = format!("_partition_{}", avro_name(field["name"].as_str()?)).into();
        *stored.get_mut("name")? = field["name"].clone();
        if let Some(Value::Object(value_type)) = stored.pointer_mut("/type/1") {
            value_type.retain(|key, value| key != "logicalType" || value != "uuid");
        }
    }

    let mut schema = dialect::for_library(schema.or_else(|| container.get(SCHEMA))?);
    separate_sources(&mut schema, fields.as_array_mut()?)?;

    container.set(SCHEMA, &schema);
    container.set(AVRO_SCHEMA, &avro);
    container.set(PARTITION_FIELDS, &fields);
    Some(container.encode())
}

/// Gives each partition a column of its own. The library refuses a day and an hour of the same one, which Java allows.
fn separate_sources(schema: &mut Value, fields: &mut [Value]) -> Option<()> {
    /// Far above the ids of a table, and below the reserved ones.
    const FIRST_FREE_ID: i32 = 2_000_000_000;

    let parsed: Schema = serde_json::from_value(schema.clone()).ok()?;
    for (id, field) in (FIRST_FREE_ID..).zip(fields) {
        let source = parsed.field_by_id(field["source-id"].as_i64()?.try_into().ok()?)?;
        let copy = NestedField::optional(id, format!("_source_{id}"), *source.field_type.clone());
        schema.get_mut("fields")?.as_array_mut()?.push(json!(copy));
        field["source-id"] = id.into();
    }
    Some(())
}

/// Gives a manifest of the library the table's true schema, and the true fields of its partitioning.
pub(super) fn for_table(manifest: &[u8], schema: &Value, fields: &Value) -> Option<Vec<u8>> {
    let mut container = Container::parse(manifest)?;
    let mut avro = container.get(AVRO_SCHEMA)?;

    let uuids = dialect::uuid_ids(schema);
    for (stored, field) in partition_of(&mut avro)?.iter_mut().zip(fields.as_array()?) {
        if stored["name"] != field["name"] {
            stored["iceberg-field-name"] = field["name"].clone();
        }
        // Java refuses two types with the same name, which the library gives to equal decimals.
        if let Some(Value::String(name)) = stored.pointer_mut("/type/1/name") {
            *name += &format!("_{}", field["field-id"]);
        }
        if uuids.contains(&field["source-id"].as_i64()?) && stored["type"][1]["type"] == "fixed" {
            stored["type"][1]["logicalType"] = "uuid".into();
        }
    }

    container.set(SCHEMA, schema);
    container.set(AVRO_SCHEMA, &avro);
    container.set(PARTITION_FIELDS, fields);
    Some(container.encode())
}

/// Returns the fields of the partition in the schema of an entry.
fn partition_of(entry: &mut Value) -> Option<&mut Vec<Value>> {
    let mut fields = entry.get_mut("fields")?.as_array_mut()?;
    for name in ["data_file", "partition"] {
        let record = fields.iter_mut().find(|field| field["name"] == name)?;
        fields = record.pointer_mut("/type/fields")?.as_array_mut()?;
    }
    Some(fields)
}

/// A file of Avro.
struct Container<'a> {
    header: BTreeMap<&'a [u8], Vec<u8>>,
    rest: &'a [u8],
}

impl<'a> Container<'a> {
    fn parse(file: &'a [u8]) -> Option<Self> {
        let mut container = Container { header: BTreeMap::new(), rest: file.strip_prefix(MAGIC)? };
        loop {
            let count = container.take_number()?;
            if count == 0 {
                return Some(container);
            }
            // The size of the block follows a negative count.
            if count < 0 {
                container.take_number()?;
            }

            for _ in 0..count.unsigned_abs() {
                let key = container.take_bytes()?;
                let value = container.take_bytes()?;
                container.header.insert(key, value.to_vec());
            }
        }
    }

    fn take_number(&mut self) -> Option<i64> {
        varint::take(&mut self.rest).map(varint::unzigzag)
    }

    fn take_bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.take_number()?).ok()?;
        self.rest.split_off(..length)
    }

    fn get(&self, key: &[u8]) -> Option<Value> {
        serde_json::from_slice(self.header.get(key)?).ok()
    }

    fn set(&mut self, key: &'a [u8], value: &Value) {
        self.header.insert(key, value.to_string().into());
    }

    fn encode(&self) -> Vec<u8> {
        let mut file = MAGIC.to_vec();
        varint::append(varint::zigzag(self.header.len() as i64), &mut file);
        for bytes in self.header.iter().flat_map(|(key, value)| [*key, value]) {
            varint::append(varint::zigzag(bytes.len() as i64), &mut file);
            file.extend(bytes);
        }

        file.push(0);
        file.extend(self.rest);
        file
    }
}
