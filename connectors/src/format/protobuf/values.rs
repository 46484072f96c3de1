//! Converts Protobuf messages of any type to and from serde types.

use super::known::Known;
use crate::mapping::budget::Budget;
use crate::mapping::misfit::{Cause, Misfit, Result};
use crate::mapping::names::find_similar;
use crate::mapping::numbers::{narrow, parse_non_finite};
use crate::mapping::tree::Tree;
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Syntax,
    Value,
};
use serde::de::DeserializeOwned;

/// Returns the record in a message.
pub(super) fn from_message<T: DeserializeOwned>(message: &DynamicMessage) -> Result<T> {
    let read =
        |with_zeros| Builder { with_zeros, budget: Budget::default() }.message(message)?.read(true);

    // A default of the Rust type comes before the zero that Protobuf implies.
    match read(false) {
        Err(misfit) if misfit.cause() == Cause::MissingField => read(true),
        record => record,
    }
}

struct Builder {
    /// `true` if optional fields of proto2 have a default even if their file names none.
    with_zeros: bool,
    budget: Budget,
}

impl Builder {
    fn message(&self, message: &DynamicMessage) -> Result<Tree<'static>> {
        let descriptor = message.descriptor();
        let mut entries = Vec::new();
        for field in descriptor.fields() {
            let is_set = !field.supports_presence() || message.has_field(&field);
            if !is_set && !self.has_default(&field) {
                continue;
            }

            let value = self
                .value(&message.get_field(&field), &field.kind())
                .map_err(|misfit| misfit.within(field.name()))?;
            let value = if is_set { value } else { Tree::Unset(Box::new(value)) };
            entries.push((Tree::Text(field.name().to_owned().into()), value));
        }

        let fields = Tree::Map(entries);
        let Some(known) = Known::of(&descriptor) else {
            return Ok(fields);
        };
        let value = known.value(&fields).unwrap_or_else(|misfit| Tree::Invalid(misfit.to_string()));
        Ok(Tree::Wrapped { value: Box::new(value), fields: Box::new(fields) })
    }

    /// Returns `true` if a field that is not set has a value. In proto3, an optional field stands for null.
    fn has_default(&self, field: &FieldDescriptor) -> bool {
        let is_optional = field.parent_file().syntax() == Syntax::Proto2
            && field.cardinality() == Cardinality::Optional
            && field.containing_oneof().is_none();
        let has_zero = self.with_zeros && field.kind().as_message().is_none();
        is_optional && (has_zero || field.field_descriptor_proto().default_value.is_some())
    }

    fn value(&self, value: &Value, kind: &Kind) -> Result<Tree<'static>> {
        self.budget.spend::<Misfit>(Tree::BYTES)?;

        Ok(match value {
            Value::Bool(value) => Tree::Bool(*value),
            Value::I32(number) => Tree::Integer((*number).into()),
            Value::I64(number) => Tree::Integer((*number).into()),
            Value::U32(number) => Tree::Integer((*number).into()),
            Value::U64(number) => Tree::Integer((*number).into()),
            Value::F32(number) => Tree::Float(*number),
            Value::F64(number) => Tree::Double(*number),
            Value::String(text) => Tree::Text(text.clone().into()),
            Value::Bytes(bytes) => Tree::Bytes(bytes.to_vec().into()),
            Value::EnumNumber(number) => {
                let name = kind
                    .as_enum()
                    .and_then(|values| values.get_value(*number))
                    .map_or_else(|| number.to_string(), |known| known.name().to_owned());
                Tree::Text(name.into())
            }
            Value::Message(message) => self.message(message)?,
            Value::List(items) => {
                Tree::List(items.iter().map(|item| self.value(item, kind)).collect::<Result<_>>()?)
            }
            Value::Map(map) => {
                let kind =
                    kind.as_message().expect("entries are messages").map_entry_value_field().kind();
                let mut entries = Vec::new();
                for (key, value) in map {
                    let key = self.value(&key.clone().into(), &kind)?;
                    entries.push((
                        key.as_key().unwrap_or_default().into_owned(),
                        self.value(value, &kind)?,
                    ));
                }

                // The order of a hash map would differ in each run.
                entries.sort_by(|entry, other| entry.0.cmp(&other.0));
                Tree::Map(
                    entries
                        .into_iter()
                        .map(|(key, value)| (Tree::Text(key.into()), value))
                        .collect(),
                )
            }
        })
    }
}

/// Returns the message for a record.
pub(super) fn to_message(
    record: &Tree<'_>,
    descriptor: &MessageDescriptor,
) -> Result<DynamicMessage> {
    let Tree::Map(entries) = record else {
        let known = Known::of(descriptor).ok_or_else(|| {
            Misfit::mismatch(format_args!("expected the fields of {}", descriptor.full_name()))
        })?;
        return to_message(&known.fields(record)?, descriptor);
    };

    let mut message = DynamicMessage::new(descriptor.clone());
    for (key, value) in entries.iter().filter(|(_, value)| *value != Tree::Null) {
        let name = key.as_key().unwrap_or_default();
        let field = find_field(descriptor, &name).ok_or_else(|| {
            Misfit::mismatch(format_args!("{} has no field '{name}'", descriptor.full_name()))
        })?;
        set_field(&mut message, &field, value).map_err(|misfit| misfit.within(&name))?;
    }

    let is_missing = |field: &FieldDescriptor| {
        field.cardinality() == Cardinality::Required && !message.has_field(field)
    };
    match descriptor.fields().find(is_missing) {
        Some(field) => {
            Err(Misfit::mismatch("it is required, but the record lacks it").within(field.name()))
        }
        None => Ok(message),
    }
}

fn find_field(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    message.get_field_by_name(name).or_else(|| {
        let position = find_similar(message.fields().map(|field| field.name().to_owned()), name)?;
        message.fields().nth(position)
    })
}

fn set_field(message: &mut DynamicMessage, field: &FieldDescriptor, tree: &Tree<'_>) -> Result<()> {
    if message.has_field(field) {
        return Err(Misfit::mismatch("the record has two values for it"));
    }
    if field
        .containing_oneof()
        .is_some_and(|oneof| oneof.fields().any(|other| message.has_field(&other)))
    {
        return Err(Misfit::value("another field of its oneof is set, too"));
    }

    let value = match (tree, field.kind()) {
        (Tree::List(items), kind) if field.is_list() => {
            Value::List(items.iter().map(|item| to_value(item, &kind)).collect::<Result<_>>()?)
        }
        (Tree::Map(entries), Kind::Message(entry)) if field.is_map() => to_map(entries, &entry)?,
        (_, kind) => to_value(tree, &kind)?,
    };
    message.try_set_field(field, value).map_err(Misfit::mismatch)
}

fn to_map(entries: &[(Tree<'_>, Tree<'_>)], entry: &MessageDescriptor) -> Result<Value> {
    let key_kind = entry.map_entry_key_field().kind();
    let value_kind = entry.map_entry_value_field().kind();
    let invalid_key = || Misfit::mismatch("a key must be text, an integer or a bool");

    let entries = entries.iter().map(|(key, value)| {
        let text = key.as_key().ok_or_else(invalid_key)?;
        let key = match key_kind {
            Kind::String => Tree::Text(text),
            Kind::Bool => Tree::Bool(text.parse().map_err(Misfit::value)?),
            _ => Tree::Literal(text),
        };
        let key = to_value(&key, &key_kind)?.into_map_key().ok_or_else(invalid_key)?;
        Ok((key, to_value(value, &value_kind)?))
    });
    entries.collect::<Result<_>>().map(Value::Map)
}

fn to_value(tree: &Tree<'_>, kind: &Kind) -> Result<Value> {
    if let Tree::Time(time) = tree
        && !matches!(kind, Kind::String | Kind::Message(_))
    {
        return to_value(&Tree::Integer(time.millis()?.into()), kind);
    }
    if let (Tree::Text(text), Kind::Int64 | Kind::Uint64 | Kind::Sint64) = (tree, kind)
        && let Some(millis) = crate::mapping::times::millis_in(text)
    {
        return to_value(&Tree::Integer(millis.into()), kind);
    }

    Ok(match kind {
        Kind::Bool => Value::Bool(tree.read(true)?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(tree.read(true)?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(tree.read(true)?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(tree.read(true)?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(tree.read(true)?),
        Kind::Float => Value::F32(narrow::<Misfit>(to_float(tree)?)?),
        Kind::Double => Value::F64(to_float(tree)?),
        Kind::String => Value::String(tree.read(true)?),
        Kind::Bytes => Value::Bytes(tree.read::<Vec<u8>>(true)?.into()),
        Kind::Message(descriptor) => Value::Message(to_message(tree, descriptor)?),
        Kind::Enum(values) => {
            let name: String = tree.read(true)?;
            let number =
                values.get_value_by_name(&name).map(|known| known.number()).or(name.parse().ok());
            Value::EnumNumber(number.ok_or_else(|| {
                Misfit::value(format_args!("{} has no value '{name}'", values.full_name()))
            })?)
        }
    })
}

fn to_float(tree: &Tree<'_>) -> Result<f64> {
    match tree {
        Tree::Text(text) => parse_non_finite(text).map_or_else(|| tree.read(true), Ok),
        _ => tree.read(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn maps_lists_enums_and_oneofs_keep_their_values() {
        let descriptor = prost_reflect::DescriptorPool::global()
            .get_message_by_name("google.protobuf.Struct")
            .unwrap();
        let list = json!({ "values": [{ "null_value": "NULL_VALUE" }, { "null_value": "7" }, { "number_value": 0.1 }] });
        let fields =
            json!({ "fields": { "1": { "list_value": list }, "b": { "bool_value": false } } });
        assert_eq!(
            from_message::<serde_json::Value>(
                &to_message(&Tree::of(&fields).unwrap(), &descriptor).unwrap()
            )
            .unwrap(),
            fields
        );
        let both = json!({ "fields": { "a": { "bool_value": true, "string_value": "" } } });
        let error = to_message(&Tree::of(&both).unwrap(), &descriptor).unwrap_err();
        assert!(error.to_string().contains("oneof"));
    }
}
