//! The Avro schema of a table's columns. It is the one that Flink derives, so that both can share a subject.

use crate::row::maps;
use crate::row::types::{self, FINE_TIMESTAMP};
use arrow::datatypes::{DataType, Field, Fields};
use serde_json::{Value, json};

/// The schema with which a reader takes a record apart.
#[derive(Clone, Copy, PartialEq)]
pub enum ReadWith {
    /// A file or a registry tells it the writer's.
    WritersSchema,
    /// Messages don't tell theirs, so those of all versions must fit one schema.
    OwnSchema,
}

pub fn of(columns: &Fields, read_with: ReadWith) -> String {
    record("org.apache.flink.avro.generated.record", columns, read_with).to_string()
}

fn record(name: &str, columns: &Fields, read_with: ReadWith) -> Value {
    let mut fields = Vec::new();
    for column in columns {
        let schema = of_field(&format!("{name}_{}", column.name()), column, read_with);
        let mut field = json!({ "name": column.name(), "type": schema });
        if column.is_nullable() {
            field["default"] = Value::Null;
        }
        fields.push(field);
    }
    json!({ "type": "record", "name": name, "fields": fields })
}

fn of_field(name: &str, field: &Field, read_with: ReadWith) -> Value {
    let has_micros = *field.data_type() == FINE_TIMESTAMP;
    let schema = match field.data_type() {
        DataType::Boolean => json!("boolean"),
        DataType::Int8 | DataType::Int16 | DataType::Int32 => json!("int"),
        DataType::Int64 => json!("long"),
        DataType::Float32 => json!("float"),
        DataType::Float64 => json!("double"),
        DataType::Binary => json!("bytes"),
        DataType::Decimal128(precision, scale) => {
            json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
        }
        DataType::Date32 => json!({ "type": "int", "logicalType": "date" }),
        DataType::Time32(_) => json!({ "type": "int", "logicalType": "time-millis" }),
        _ if has_micros && read_with == ReadWith::WritersSchema => {
            json!({ "type": "long", "logicalType": "timestamp-micros" })
        }
        DataType::Timestamp(..) => json!({ "type": "long", "logicalType": "timestamp-millis" }),
        map if let Some([_, value]) = maps::parts(map) => {
            let value =
                types::column(maps::VALUE, value.clone()).with_nullable(!maps::is_multiset(map));
            json!({ "type": "map", "values": of_field(name, &value, read_with) })
        }
        DataType::List(item) => {
            json!({ "type": "array", "items": of_field(name, item, read_with) })
        }
        DataType::Struct(fields) => record(name, fields, read_with),
        _ => json!("string"),
    };

    match (field.is_nullable(), read_with) {
        (false, _) => schema,
        // Earlier messages count milliseconds, and a union has room for only one long. So finer times are text.
        (true, ReadWith::OwnSchema) if has_micros => json!(["null", schema, "string"]),
        (true, _) => json!(["null", schema]),
    }
}
