//! The columns that a table gets for the fields of a type.

use arrow_schema::{DataType, Field};
use iceberg::spec::{
    ListType, MapType, NestedField, NestedFieldRef, PrimitiveType, StructType, Type,
};

pub(super) fn new_column(field: &Field, last_id: &mut i32) -> NestedFieldRef {
    *last_id += 1;
    let id = *last_id;
    let mut part = |field| new_column(field, last_id);

    let column_type = match field.data_type() {
        DataType::Struct(fields) => {
            Type::Struct(StructType::new(fields.iter().map(|field| part(field)).collect()))
        }
        DataType::List(item) => Type::List(ListType::new(part(item))),
        DataType::Map(entry, _) if let DataType::Struct(pair) = entry.data_type() => {
            Type::Map(MapType::new(part(&pair[0]), part(&pair[1])))
        }
        plain => Type::Primitive(primitive_type(plain)),
    };
    NestedField::new(id, field.name(), column_type, !field.is_nullable()).into()
}

fn primitive_type(data_type: &DataType) -> PrimitiveType {
    match data_type {
        DataType::Boolean => PrimitiveType::Boolean,
        DataType::UInt32 | DataType::Int64 | DataType::UInt64 => PrimitiveType::Long,
        narrow if narrow.is_integer() => PrimitiveType::Int,
        DataType::Float32 => PrimitiveType::Float,
        DataType::Float64 => PrimitiveType::Double,
        DataType::Date32 => PrimitiveType::Date,
        DataType::Decimal128(precision, scale) => PrimitiveType::Decimal {
            precision: (*precision).into(),
            scale: scale.unsigned_abs().into(),
        },
        DataType::Time32(_) | DataType::Time64(_) => PrimitiveType::Time,
        DataType::Timestamp(_, None) => PrimitiveType::Timestamp,
        DataType::Timestamp(_, Some(_)) => PrimitiveType::Timestamptz,
        DataType::Binary => PrimitiveType::Binary,
        _ => PrimitiveType::String,
    }
}
