//! The Avro schema of a table's columns. It is the one that Flink derives, so that both can share a subject.

use arrow::datatypes::{DataType, Field, Fields};
use serde_json::{Value, json};

pub fn of(columns: &Fields) -> String {
    record("org.apache.flink.avro.generated.record", columns).to_string()
}

fn record(name: &str, columns: &Fields) -> Value {
    let fields = columns.iter().map(|column| {
        let mut field = json!({ "name": column.name(), "type": of_field(&format!("{name}_{}", column.name()), column) });
        if column.is_nullable() {
            field["default"] = Value::Null;
        }
        field
    });
    json!({ "type": "record", "name": name, "fields": Vec::from_iter(fields) })
}

fn of_field(name: &str, field: &Field) -> Value {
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
        DataType::Timestamp(..) => json!({ "type": "long", "logicalType": "timestamp-millis" }),
        DataType::List(item) => json!({ "type": "array", "items": of_field(name, item) }),
        DataType::Struct(fields) => record(name, fields),
        _ => json!("string"),
    };
    if field.is_nullable() { json!(["null", schema]) } else { schema }
}
