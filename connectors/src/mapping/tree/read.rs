//! Reads a Rust type from a tree.

mod parts;

use super::renames::{self, Renames};
use super::{JSON_MARK, Tree};
use crate::kit::late_type::TIME_NAME;
use crate::mapping::budget::{Budget, MAP_BYTES};
use crate::mapping::forward;
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::names::{FieldNames, are_positions, warn_once, warning};
use crate::mapping::numbers::{self, Scale, visit_float, visit_integer, without_zero_fraction};
use crate::mapping::times::{check_millis, fitted_to, is_timestamp, parse_millis};
use parts::{Entries, Items, Variant};
use serde::de::value::SeqDeserializer;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Visitor};
use std::cell::{LazyCell, RefCell};
use tidegate_engine::time::buffered::{BufferedNumbers, is_buffer};

impl Tree<'_> {
    /// Returns the record. Types such as UUIDs and IP addresses expect text only if the format `is_human_readable`.
    pub fn read<T: DeserializeOwned>(&self, is_human_readable: bool) -> Result<T> {
        self.read_in(Context::new::<T>(is_human_readable))
    }

    /// Returns the key of a row. Fails if its type would round a time.
    #[cfg(feature = "postgres")]
    pub fn read_key<T: DeserializeOwned>(&self) -> Result<T> {
        self.read_in(Context { identifies_row: true, ..Context::new::<T>(true) })
    }

    fn read_in<T: DeserializeOwned>(&self, context: Context) -> Result<T> {
        T::deserialize(Reader {
            tree: self,
            context: &context,
            scale: Scale::Plain,
            is_key: false,
            prefers_text: false,
        })
    }
}

/// The state of reading one record.
struct Context {
    is_human_readable: bool,
    record_fields: LazyCell<Option<FieldNames>>,
    budget: Budget,
    buffered: RefCell<BufferedNumbers>,
    identifies_row: bool,
}

impl Context {
    fn new<T: DeserializeOwned>(is_human_readable: bool) -> Self {
        Context {
            is_human_readable,
            record_fields: LazyCell::new(FieldNames::of::<T>),
            budget: Budget::default(),
            buffered: RefCell::default(),
            identifies_row: false,
        }
    }
}

#[derive(Clone, Copy)]
struct Reader<'t> {
    tree: &'t Tree<'t>,
    context: &'t Context,
    scale: Scale,
    /// `true` for the key of a map, which converts between text and numbers.
    is_key: bool,
    /// `true` inside of a value that becomes text. A bare number would lose the unit of a time there, and JSON has no `NaN`.
    prefers_text: bool,
}

impl<'t> Reader<'t> {
    fn at(self, tree: &'t Tree<'t>) -> Self {
        Reader { tree, ..self }
    }

    /// Returns the reader for a type that is neither a struct nor a map.
    fn single(self) -> Self {
        match self.tree {
            Tree::Wrapped { value, .. } | Tree::Unset(value) => self.at(value),
            _ => self,
        }
    }

    fn integer<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        let number = match self.single().tree {
            Tree::Time(time) if is_timestamp::<V::Value>() && self.context.identifies_row => {
                time.millis_of_key()?.into()
            }
            Tree::Time(time) if is_timestamp::<V::Value>() => time.millis()?.into(),
            Tree::Count(time, number) if is_timestamp::<V::Value>() => {
                time.millis_of(*number)?.into()
            }
            Tree::Text(key) if self.is_key => return self.parse_integer(key, visitor),
            Tree::Text(text) if is_timestamp::<V::Value>() => parse_millis(text)?.into(),
            Tree::Literal(text) => return self.parse_integer(text, visitor),
            Tree::Float(number) => self.whole((*number).into())?,
            Tree::Double(number) => self.whole(*number)?,
            #[cfg(any(
                feature = "kafka",
                feature = "parquet",
                feature = "postgres",
                feature = "schema-registry"
            ))]
            Tree::Decimal(decimal) => decimal.clone().into_integer(self.scale, None)?,
            _ => return self.single().deserialize_any(visitor),
        };
        visit_integer(number, visitor)
    }

    fn whole(self, number: f64) -> Result<i128> {
        self.scale.expect_plain()?;
        numbers::whole(number)
    }

    fn parse_integer<V: Visitor<'t>>(self, text: &str, visitor: V) -> Result<V::Value> {
        let digits = without_zero_fraction(text);
        if digits != text {
            self.scale.expect_plain()?;
        }

        // The first parse is for an `i128`, the second for a `u128`.
        match (digits.parse(), digits.parse()) {
            (Ok(number), _) => self.plain_integer(number, visitor),
            (_, Ok(number)) => visitor.visit_u128(number),
            _ => Err(Misfit::value(format_args!("expected an integer, found {text:.40}"))),
        }
    }

    /// Visits an integer without a unit. Like JSON and MessagePack, it prefers `u64`.
    fn plain_integer<V: Visitor<'t>>(self, number: i128, visitor: V) -> Result<V::Value> {
        if let Ok(number) = i64::try_from(number) {
            check_millis::<V::Value>(number);
            self.context.buffered.borrow_mut().note::<V, Misfit>(number, || Some(number))?;
        }

        match u64::try_from(number) {
            Ok(number) => visitor.visit_u64(number),
            Err(_) => visit_integer(number, visitor),
        }
    }

    /// Returns the bytes as which MessagePack stores an integer of 128 bits.
    fn wide_integer(self) -> Option<[u8; 16]> {
        match self.tree {
            Tree::Bytes(bytes) if !self.context.is_human_readable => bytes[..].try_into().ok(),
            _ => None,
        }
    }

    fn float<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        let number = match self.single().tree {
            Tree::Literal(text) => numbers::parse_finite(text)?,
            #[cfg(any(
                feature = "kafka",
                feature = "parquet",
                feature = "postgres",
                feature = "schema-registry"
            ))]
            Tree::Decimal(decimal) => decimal.to_float()?,
            _ => return self.single().deserialize_any(visitor),
        };
        visit_float(number, visitor)
    }

    fn text<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.single().tree {
            Tree::Text(text) => visitor.visit_borrowed_str(fitted_to::<V::Value>(text)),
            Tree::Count(time, number) => visitor.visit_str(&time.text_of::<V::Value>(*number)?),
            Tree::List(_) | Tree::Map(_) => {
                Reader { prefers_text: true, ..self.single() }.deserialize_any(visitor)
            }
            Tree::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            key @ (Tree::Integer(_) | Tree::Bool(_)) if self.is_key => {
                visitor.visit_str(&key.as_key().unwrap_or_default())
            }
            _ => self.single().deserialize_any(visitor),
        }
    }

    fn bytes<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.tree {
            Tree::Spelled(_, bytes) => visitor.visit_borrowed_bytes(bytes),
            _ => self.text(visitor),
        }
    }

    fn sequence<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.single().tree {
            Tree::Map(entries) if is_tuple(entries) => {
                self.list(entries.iter().map(|(_, value)| value), visitor)
            }
            Tree::Bytes(bytes) | Tree::Spelled(_, bytes) => {
                SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor)
            }
            _ => self.single().deserialize_any(visitor),
        }
    }

    fn list<V: Visitor<'t>>(
        self,
        items: impl ExactSizeIterator<Item = &'t Tree<'t>>,
        visitor: V,
    ) -> Result<V::Value> {
        let mut items = Items { parent: self, rest: items };
        let value = visitor.visit_seq(&mut items)?;
        if items.rest.len() > 0 {
            return Err(Misfit::value("it has more items than the type"));
        }
        Ok(value)
    }

    /// Visits a struct with these fields.
    fn record<V: Visitor<'t>>(
        self,
        entries: &'t [(Tree<'t>, Tree<'t>)],
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let visit = |renamed: &Renames| {
            visitor.visit_map(Entries { parent: self, entries, fields, renamed, next: 0 })
        };

        let keys = entries.iter().map(|(key, _)| key.as_key().unwrap_or_default());
        if let Some(renamed) = renames::recall(fields, keys.clone()) {
            return visit(&renamed);
        }

        let keys: Vec<_> = keys.collect();
        let matches =
            FieldNames::within((*self.context.record_fields).clone(), fields).match_names(&keys);
        let renamed = matches.renamed.into();
        let record = visit(&renamed)?;

        // Records often lack optional fields and have other keys, so only similar names deserve a warning.
        warn_once(warning(&matches.ambiguous, "key", &keys));
        renames::remember(fields, keys, renamed);
        Ok(record)
    }

    fn literal<V: Visitor<'t>>(self, text: &str, visitor: V) -> Result<V::Value> {
        // In serde's buffer, an integer fits floats too, but not the other way round.
        let digits = if is_buffer::<V>() { without_zero_fraction(text) } else { text };
        let integer = digits
            .parse::<u64>()
            .map(i128::from)
            .or_else(|_| digits.parse::<i64>().map(i128::from));
        match integer {
            Ok(number) => self.plain_integer(number, visitor),
            Err(_) => visit_float(numbers::parse_finite(text)?, visitor),
        }
    }
}

fn is_tuple(entries: &[(Tree<'_>, Tree<'_>)]) -> bool {
    are_positions(entries.iter().map(|(key, _)| if let Tree::Text(name) = key { name } else { "" }))
}

impl<'t> Deserializer<'t> for Reader<'t> {
    type Error = Misfit;

    fn deserialize_any<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.tree {
            Tree::Null => visitor.visit_unit(),
            Tree::Bool(value) => visitor.visit_bool(*value),
            Tree::Integer(number) | Tree::Unscaled(number, _) => {
                self.plain_integer(*number, visitor)
            }
            Tree::Float(number) => visit_float((*number).into(), visitor),
            Tree::Double(number) => visit_float(*number, visitor),
            Tree::Literal(text) => self.literal(text, visitor),
            Tree::Text(text) => visitor.visit_borrowed_str(text),
            Tree::Bytes(bytes) => self.context.budget.visit_bytes(bytes, visitor),
            Tree::Spelled(spelling, bytes) => visitor.visit_str(&spelling.text_of(bytes)?),
            Tree::List(items) => self.list(items.iter(), visitor),
            Tree::Map(entries) => {
                self.context.budget.spend::<Misfit>(MAP_BYTES)?;
                visitor.visit_map(Entries {
                    parent: self,
                    entries,
                    fields: &[],
                    renamed: &[],
                    next: 0,
                })
            }
            Tree::Time(time) => visitor.visit_str(&time.text_for::<V::Value>()?),
            Tree::Count(..) if self.prefers_text => self.text(visitor),
            Tree::Count(time, number) => {
                self.context
                    .buffered
                    .borrow_mut()
                    .note::<V, Misfit>(*number, || time.millis_of(*number).ok())?;
                visitor.visit_i64(*number)
            }
            #[cfg(any(
                feature = "kafka",
                feature = "parquet",
                feature = "postgres",
                feature = "schema-registry"
            ))]
            Tree::Decimal(decimal) => {
                let text = decimal.to_string();
                self.context.budget.spend::<Misfit>(text.len())?;
                visitor.visit_string(text)
            }
            Tree::Wrapped { fields: tree, .. } | Tree::Unset(tree) => {
                self.at(tree).deserialize_any(visitor)
            }
            Tree::Invalid(reason) => Err(Misfit::value(reason)),
        }
    }

    forward!('t, integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    forward!('t, integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    forward!('t, float: deserialize_f32 deserialize_f64);
    forward!('t, text: deserialize_char deserialize_str deserialize_string);
    forward!('t, bytes: deserialize_bytes deserialize_byte_buf);
    forward!('t, sequence: deserialize_seq);
    forward!('t, deserialize_any: deserialize_map deserialize_unit);

    fn deserialize_i128<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.wide_integer() {
            Some(bytes) => visitor.visit_i128(i128::from_be_bytes(bytes)),
            None => self.integer(visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.wide_integer() {
            Some(bytes) => visitor.visit_u128(u128::from_be_bytes(bytes)),
            None => self.integer(visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.tree {
            Tree::Text(key) if self.is_key => {
                visitor.visit_bool(key.parse().map_err(Misfit::value)?)
            }
            _ => self.single().deserialize_any(visitor),
        }
    }

    fn deserialize_identifier<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.tree {
            Tree::Text(name) => visitor.visit_borrowed_str(name),
            // MessagePack may name fields and variants by their position.
            _ => Reader { is_key: false, ..self }.text(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        match self.tree {
            Tree::Null | Tree::Unset(_) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'t>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        match self.tree {
            Tree::List(items) if items.is_empty() => visitor.visit_unit(),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'t>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        if name.starts_with(JSON_MARK) {
            // As a float, the number would lose digits.
            if let Tree::Literal(number) = self.tree {
                let mut json = serde_json::Deserializer::from_str(number);
                return json.deserialize_newtype_struct(name, visitor).map_err(Misfit::value);
            }
            let json = serde_json::Value::deserialize(self)?;
            return json.deserialize_newtype_struct(name, visitor).map_err(Misfit::value);
        }

        let scale = Scale::of_newtype(name).unwrap_or(self.scale);
        visitor.visit_newtype_struct(Reader { scale, prefers_text: name == TIME_NAME, ..self })
    }

    fn deserialize_tuple<V: Visitor<'t>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'t>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn deserialize_struct<V: Visitor<'t>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.tree {
            Tree::Map(entries) => self.record(entries, fields, visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'t>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let (name, content) = match self.single().tree {
            Tree::Map(entries) if entries.len() == 1 => (&entries[0].0, &entries[0].1),
            name @ (Tree::Text(_) | Tree::Spelled(..)) => (name, &Tree::Null),
            position @ Tree::Integer(_) if !self.context.is_human_readable => {
                (position, &Tree::Null)
            }
            _ => return self.deserialize_any(visitor),
        };
        visitor.visit_enum(Variant { name: self.at(name), content: self.at(content) })
    }

    fn deserialize_ignored_any<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn is_human_readable(&self) -> bool {
        self.context.is_human_readable
    }
}
