//! Copies Parquet files for `make chaos-formats`. To serde, its record is a struct with the optional fields that `--fields` names.

use clap::Parser;
use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::OnceLock;
use tidegate::prelude::*;

#[derive(Parser)]
struct Arguments {
    from: String,
    to: String,
    /// The type as JSON, such as {"Struct": [["id", "I64"], ["tags", {"List": "Text"}]]}
    #[arg(long)]
    fields: String,
    /// Up to two fields that become folders
    #[arg(long)]
    by: Vec<String>,
    #[command(flatten)]
    env: EnvArgs,
}

static RECORD: OnceLock<Type> = OnceLock::new();

macro_rules! types {
    ($($name:ident: $type:ty),*) => {
        #[derive(Deserialize)]
        enum Type {
            $($name,)*
            List(Box<Type>),
            Map(Box<Type>, Box<Type>),
            Struct(Fields),
        }

        enum Value {
            $($name($type),)*
            List(Vec<Option<Value>>),
            Map(Vec<(Value, Option<Value>)>),
            Struct(&'static [&'static str], Vec<Option<Value>>),
        }

        impl<'de> DeserializeSeed<'de> for &Type {
            type Value = Value;

            fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
                match self {
                    $(Type::$name => Deserialize::deserialize(input).map(Value::$name),)*
                    Type::List(_) => input.deserialize_seq(self),
                    Type::Map(..) => input.deserialize_map(self),
                    Type::Struct(fields) => input.deserialize_struct("", fields.names, self),
                }
            }
        }

        impl Serialize for Value {
            fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
                match self {
                    $(Value::$name(value) => value.serialize(output),)*
                    Value::List(items) => items.serialize(output),
                    Value::Map(entries) => output.collect_map(entries.iter().map(|(key, value)| (key, value))),
                    Value::Struct(names, values) => {
                        let mut fields = output.serialize_struct("", names.len())?;
                        names.iter().zip(values).try_for_each(|(name, value)| fields.serialize_field(name, value))?;
                        fields.end()
                    }
                }
            }
        }
    };
}

types! {
    Bool: bool, I8: i8, I16: i16, I32: i32, I64: i64, U8: u8, U16: u16, U32: u32, U64: u64, F32: f32, F64: f64,
    Text: String, Bytes: Vec<u8>, Millis: Timestamp, Instant: jiff::Timestamp, Local: jiff::civil::DateTime,
    Date: jiff::civil::Date, Time: jiff::civil::Time
}

#[derive(Deserialize)]
#[serde(from = "Vec<(String, Type)>")]
struct Fields {
    names: &'static [&'static str],
    types: Vec<Type>,
}

impl From<Vec<(String, Type)>> for Fields {
    fn from(fields: Vec<(String, Type)>) -> Self {
        let (names, types): (Vec<_>, _) =
            fields.into_iter().map(|(name, part)| (&*name.leak(), part)).unzip();
        Fields { names: names.leak(), types }
    }
}

impl<'de> Visitor<'de> for &Type {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list, a map or a struct")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Value, A::Error> {
        let mut next = |part| input.next_element_seed(Optional(part)).transpose();
        match self {
            Type::List(item) => {
                std::iter::from_fn(|| next(item)).collect::<Result<_, _>>().map(Value::List)
            }
            Type::Struct(Fields { names, types }) => {
                Ok(Value::Struct(names, types.iter().map_while(next).collect::<Result<_, _>>()?))
            }
            _ => Err(A::Error::custom("expected a map")),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<Value, A::Error> {
        match self {
            Type::Map(key, value) => {
                let next = || input.next_entry_seed(&**key, Optional(value)).transpose();
                std::iter::from_fn(next).collect::<Result<_, _>>().map(Value::Map)
            }
            Type::Struct(Fields { names, types }) => {
                let mut values = Vec::from_iter(types.iter().map(|_| None));
                while let Some(key) = input.next_key::<String>()? {
                    let at = names
                        .iter()
                        .position(|name| *name == key)
                        .ok_or_else(|| A::Error::unknown_field(&key, names))?;
                    values[at] = input.next_value_seed(Optional(&types[at]))?;
                }
                Ok(Value::Struct(names, values))
            }
            _ => Err(A::Error::custom("expected a list")),
        }
    }
}

struct Optional<'a>(&'a Type);

impl<'de> DeserializeSeed<'de> for Optional<'_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Option<Value>, D::Error> {
        input.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Optional<'_> {
    type Value = Option<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an option")
    }

    fn visit_none<E>(self) -> Result<Option<Value>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, input: D) -> Result<Option<Value>, D::Error> {
        self.0.deserialize(input).map(Some)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        RECORD.wait().deserialize(input)
    }
}

fn folder_of(field: &str) -> impl Fn(&Value) -> String + Clone + use<> {
    let field = field.to_owned();
    move |record| match &serde_json::json!(record)[&field] {
        serde_json::Value::Null => format!("{field}="),
        serde_json::Value::String(text) => format!("{field}={text}"),
        other => format!("{field}={other}"),
    }
}

fn main() -> Result<()> {
    let Arguments { from, to, fields, by, env } = Arguments::parse();
    RECORD.get_or_init(|| serde_json::from_str(&fields).expect("--fields has a type"));

    let env = StreamEnv::new(env);
    let records = env.source("in", FileSource::parquet::<Value>(from));
    let sink = FileSink::parquet(to).without_columns(&by);
    match &by[..] {
        [] => records.sink("out", sink),
        [only] => records.sink("out", sink.partition_by(folder_of(only))),
        [outer, inner, ..] => {
            records.sink("out", sink.partition_by(folder_of(outer)).partition_by(folder_of(inner)))
        }
    };
    env.execute("columns")?;
    Ok(())
}
