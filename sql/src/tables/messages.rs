//! The formats of Kafka's keys and values, as one type.

use super::avro_schema::{self, ReadWith};
use super::format::{Format, Kind};
use super::raw::RawNumber;
use crate::problem::{PlanResult, refuse};
use crate::row::Row;
use crate::row::layout::{Layout, TableRow};
use arrow::datatypes::{DataType, Fields};
use serde::Deserialize;
use serde::de::value::{self, MapDeserializer};
use tidegate::prelude::*;
use tidegate_connectors::format::{
    Avro, ConnectJson, CsvRow, Decoded, Decoder, Described, Encoder, FormatContext, JsonSchema,
    Message, MessagePack, Protobuf, Subject,
};

/// Reads and writes one part of messages.
#[derive(Clone)]
pub struct Codec {
    pub layout: &'static Layout,
    inner: Inner,
}

/// The connector's format that does the work.
#[derive(Clone)]
enum Inner {
    Raw,
    RawNumber(RawNumber),
    Json(ConnectJson<TableRow>),
    Csv(Box<CsvRow<TableRow>>),
    Avro(Box<Avro<TableRow>>),
    JsonSchema(Box<JsonSchema<TableRow>>),
    Protobuf(Box<Protobuf<TableRow, Described>>),
    MessagePack(Box<MessagePack<TableRow>>),
}

/// Evaluates `call` for the formats that both read and write. Arms for the others follow it.
macro_rules! dispatch {
    ($inner:expr, $format:ident => $call:expr, $($others:tt)*) => {
        match $inner {
            Inner::Csv($format) => $call,
            Inner::Avro($format) => $call,
            Inner::JsonSchema($format) => $call,
            Inner::Protobuf($format) => $call,
            Inner::MessagePack($format) => $call,
            $($others)*
        }
    };
}

impl Codec {
    /// Prepares a format for messages with `columns`, of which `layout` may have only some.
    pub fn new(format: &Format, columns: &Fields, layout: &'static Layout) -> PlanResult<Self> {
        let avro_schema =
            |read_with| format.text("schema").unwrap_or(avro_schema::of(columns, read_with));
        let subject = format.text("subject").map_or(Subject::Topic, Subject::Named);
        let inner = match format.kind {
            Kind::Raw => raw(format, columns)?,
            Kind::Csv => {
                let mut rows = CsvRow::new(columns.iter().map(|column| column.name()))
                    .delimiter(format.delimiter.unwrap_or(b','));
                if let Some(dialect) = format.csv_dialect()? {
                    rows = rows.read_with(|_| dialect);
                }
                Inner::Csv(rows.into())
            }
            Kind::Avro => {
                Inner::Avro(Avro::plain(&avro_schema(ReadWith::OwnSchema)).skip_type_check().into())
            }
            Kind::RegistryAvro | Kind::DebeziumAvro => Inner::Avro(
                Avro::new(&format.registry()?)
                    .subject(subject)
                    .register(avro_schema(ReadWith::WritersSchema))
                    .skip_type_check()
                    .into(),
            ),
            Kind::RegistryJson => {
                let json = JsonSchema::new(&format.registry()?).subject(subject).skip_type_check();
                Inner::JsonSchema(
                    format.text("schema").into_iter().fold(json, JsonSchema::register).into(),
                )
            }
            Kind::Protobuf => Inner::Protobuf(protobuf(format)?.into()),
            Kind::MessagePack => Inner::MessagePack(Box::default()),
            _ => Inner::Json(ConnectJson::default()),
        };
        Ok(Codec { layout, inner })
    }

    pub fn is_raw(&self) -> bool {
        matches!(self.inner, Inner::Raw | Inner::RawNumber(_))
    }

    /// Returns a function that tells for a row whether this part of its message is null.
    pub fn is_null(&self) -> impl Fn(&Row) -> bool + Copy + use<> {
        let is_raw = self.is_raw();
        let layout = self.layout;
        move |row| is_raw && layout.first(row).is_null()
    }
}

fn raw(format: &Format, columns: &Fields) -> PlanResult<Inner> {
    let is_little_endian = format.read("endianness", |option| {
        option.choice(&[("big-endian", false), ("little-endian", true)])
    })?;
    match &columns[..] {
        [only] if matches!(only.data_type(), DataType::Utf8 | DataType::Binary) => Ok(Inner::Raw),
        [only]
            if let Some(number) =
                RawNumber::of(only.data_type(), is_little_endian == Some(true)) =>
        {
            Ok(Inner::RawNumber(number))
        }
        _ => refuse!(
            "the format 'raw' needs a single column of the type STRING or BYTES, or an integer, a float or a BOOLEAN"
        ),
    }
}

fn protobuf(format: &Format) -> PlanResult<Protobuf<TableRow, Described>> {
    let path = format.required("descriptor-set")?;
    let set = std::fs::read(path).map_err(|error| {
        format!("could not read {path}: {error}; make it with protoc --descriptor_set_out")
    })?;

    let protobuf = Protobuf::from_descriptors(set, format.required("message")?).skip_type_check();
    Ok(if format.text("url").is_some() { protobuf.registry(&format.registry()?) } else { protobuf })
}

impl Decoder for Codec {
    type Item = Row;

    fn check(&self) -> Result {
        self.layout.during(|| dispatch!(&self.inner, format => format.check(), _ => Ok(())))
    }

    fn open(&mut self, place: &FormatContext<'_>, subtask: &OpenContext<'_>) -> Result {
        self.layout.during(|| dispatch!(&mut self.inner, format => Decoder::open(&mut **format, place, subtask), _ => Ok(())))
    }

    fn decode(&mut self, message: &Message<'_>) -> Decoded<Row> {
        let layout = self.layout;
        let decoded = layout.during(|| {
            dispatch! { &mut self.inner, format => format.decode(message),
                Inner::Json(json) => json.decode(message),
                Inner::Raw => read_raw(layout, message.bytes()).into(),
                Inner::RawNumber(number) => number.read(message.bytes()).map(|value| layout.row(layout.with_first(value))).into(),
            }
        });
        decoded.map(|row| row.values)
    }
}

fn read_raw(layout: &Layout, bytes: &[u8]) -> Result<TableRow, String> {
    TableRow::deserialize(MapDeserializer::<_, value::Error>::new(
        [(layout.names[0], bytes)].into_iter(),
    ))
    .map_err(|error| error.to_string())
}

impl<T: AsRef<Row>> Encoder<T> for Codec {
    fn begin(&self, place: &FormatContext<'_>) -> Result<Vec<u8>> {
        dispatch!(&self.inner, format => format.begin(place), _ => Ok(Vec::new()))
    }

    fn open(&mut self, begun: &[u8]) -> Result {
        dispatch!(&mut self.inner, format => Encoder::open(&mut **format, begun), _ => Ok(()))
    }

    fn encode(&mut self, values: &T, out: &mut Vec<u8>) -> Result<(), String> {
        let row = values.as_ref();
        dispatch! { &mut self.inner, format => format.encode(&self.layout.row(row.clone()), out),
            Inner::Json(_) => self.layout.write_json(row, out).map_err(|error| error.to_string()),
            Inner::RawNumber(number) => {
                number.write(self.layout.first(row), out);
                Ok(())
            },
            Inner::Raw => {
                out.extend_from_slice(self.layout.first(row).bytes());
                Ok(())
            }
        }
    }
}
