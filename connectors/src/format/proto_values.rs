//! Converts Protobuf messages of any type to and from the values that serde types read and write.

use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

/// Returns the fields of a message. Optional ones that are not set are missing.
pub(super) fn from_message(message: &DynamicMessage) -> Json {
    let descriptor = message.descriptor();
    let fields = descriptor
        .fields()
        .filter(|field| !field.supports_presence() || message.has_field(field));
    fields
        .map(|field| {
            (
                field.name().to_owned(),
                from_value(&message.get_field(&field), &field.kind()),
            )
        })
        .collect()
}

fn from_value(value: &Value, kind: &Kind) -> Json {
    // JSON would turn NaN into null, and an `Option` would hide the loss.
    let float = |number: f64| {
        if number.is_finite() {
            json!(number)
        } else {
            json!(number.to_string())
        }
    };
    match value {
        Value::Bool(value) => json!(value),
        Value::I32(number) => json!(number),
        Value::I64(number) => json!(number),
        Value::U32(number) => json!(number),
        Value::U64(number) => json!(number),
        Value::F32(number) => float((*number).into()),
        Value::F64(number) => float(*number),
        Value::String(text) => json!(text),
        Value::Bytes(bytes) => json!(bytes[..]),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|values| values.get_value(*number));
            json!(known.map_or_else(|| number.to_string(), |known| known.name().to_owned()))
        }
        Value::Message(message) => from_message(message),
        Value::List(items) => items.iter().map(|item| from_value(item, kind)).collect(),
        Value::Map(entries) => {
            let kind = kind
                .as_message()
                .expect("entries are messages")
                .map_entry_value_field()
                .kind();
            let name = |key: &MapKey| {
                key.as_str().map_or_else(
                    || from_value(&key.clone().into(), &kind).to_string(),
                    str::to_owned,
                )
            };
            entries
                .iter()
                .map(|(key, value)| (name(key), from_value(value, &kind)))
                .collect()
        }
    }
}

fn convert<T: DeserializeOwned>(json: Json) -> Result<T, String> {
    serde_json::from_value(json).map_err(|error| error.to_string())
}

/// Returns the message with these fields.
pub(super) fn to_message(
    fields: Json,
    descriptor: &MessageDescriptor,
) -> Result<DynamicMessage, String> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, value) in convert::<serde_json::Map<_, _>>(fields)?
        .into_iter()
        .filter(|(_, value)| !value.is_null())
    {
        let field = descriptor
            .get_field_by_name(&name)
            .ok_or_else(|| format!("{} has no field '{name}'", descriptor.full_name()))?;
        if field
            .containing_oneof()
            .is_some_and(|oneof| oneof.fields().any(|other| message.has_field(&other)))
        {
            return Err(format!(
                "field '{name}': another field of its oneof is set, too"
            ));
        }
        let value =
            to_field(value, &field).map_err(|reason| format!("field '{name}': {reason}"))?;
        message
            .try_set_field(&field, value)
            .map_err(|error| error.to_string())?;
    }
    Ok(message)
}

fn to_field(json: Json, field: &FieldDescriptor) -> Result<Value, String> {
    match (json, field.kind()) {
        (Json::Array(items), kind) if field.is_list() => items
            .into_iter()
            .map(|item| to_value(item, &kind))
            .collect::<Result<_, _>>()
            .map(Value::List),
        (Json::Object(entries), Kind::Message(entry)) if field.is_map() => {
            let (keys, values) = (
                entry.map_entry_key_field().kind(),
                entry.map_entry_value_field().kind(),
            );
            let entries = entries.into_iter().map(|(key, value)| {
                let key = key
                    .parse()
                    .ok()
                    .filter(|_| keys != Kind::String)
                    .unwrap_or(Json::String(key));
                Ok((
                    to_value(key, &keys)?.into_map_key().ok_or("invalid key")?,
                    to_value(value, &values)?,
                ))
            });
            entries.collect::<Result<_, _>>().map(Value::Map)
        }
        (json, kind) => to_value(json, &kind),
    }
}

fn to_value(json: Json, kind: &Kind) -> Result<Value, String> {
    Ok(match kind {
        Kind::Bool => Value::Bool(convert(json)?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(convert(json)?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(convert(json)?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(convert(json)?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(convert(json)?),
        Kind::Float => Value::F32(convert(json)?),
        Kind::Double => Value::F64(convert(json)?),
        Kind::String => Value::String(convert(json)?),
        Kind::Bytes => Value::Bytes(convert::<Vec<u8>>(json)?.into()),
        Kind::Message(descriptor) => Value::Message(to_message(json, descriptor)?),
        Kind::Enum(values) => {
            let name: String = convert(json)?;
            let number = values
                .get_value_by_name(&name)
                .map(|known| known.number())
                .or(name.parse().ok());
            Value::EnumNumber(
                number.ok_or_else(|| format!("{} has no value '{name}'", values.full_name()))?,
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_lists_enums_and_oneofs_keep_their_values() {
        let descriptor = prost_reflect::DescriptorPool::global()
            .get_message_by_name("google.protobuf.Struct")
            .unwrap();
        let list = json!({ "values": [{ "null_value": "NULL_VALUE" }, { "null_value": "7" }, { "number_value": 0.1 }] });
        let fields =
            json!({ "fields": { "1": { "list_value": list }, "b": { "bool_value": false } } });
        assert_eq!(
            from_message(&to_message(fields.clone(), &descriptor).unwrap()),
            fields
        );
        let both = json!({ "fields": { "a": { "bool_value": true, "string_value": "" } } });
        assert!(to_message(both, &descriptor).unwrap_err().contains("oneof"));
    }
}
