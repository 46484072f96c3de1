//! Reads the parts of a list, a map or an enum.

use super::{Reader, Tree};
use crate::mapping::misfit::{Misfit, Result};
use serde::de::value::StrDeserializer;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

pub(super) struct Items<'t, I> {
    pub parent: Reader<'t>,
    pub rest: I,
}

impl<'t, I: Iterator<Item = &'t Tree<'t>>> SeqAccess<'t> for Items<'t, I> {
    type Error = Misfit;

    fn next_element_seed<S: DeserializeSeed<'t>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.parent.context.budget.spend::<Misfit>(size_of::<S::Value>())?;
        self.rest.next().map(|item| seed.deserialize(self.parent.at(item))).transpose()
    }
}

pub(super) struct Entries<'r, 't> {
    pub parent: Reader<'t>,
    pub entries: &'t [(Tree<'t>, Tree<'t>)],
    pub fields: &'static [&'static str],
    pub renamed: &'r [(usize, &'static str)],
    pub next: usize,
}

impl<'t> MapAccess<'t> for Entries<'_, 't> {
    type Error = Misfit;

    fn next_key_seed<S: DeserializeSeed<'t>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        while let Some((key, value)) = self.entries.get(self.next) {
            if let Some((_, field)) =
                self.renamed.iter().find(|(position, _)| *position == self.next)
            {
                return seed.deserialize(StrDeserializer::new(field)).map(Some);
            }

            let is_field = || key.as_key().is_some_and(|key| self.fields.contains(&&*key));
            if !matches!(value, Tree::Unset(_)) || is_field() {
                return seed.deserialize(Reader { is_key: true, ..self.parent.at(key) }).map(Some);
            }
            self.next += 1;
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'t>>(&mut self, seed: S) -> Result<S::Value> {
        let (key, value) = self
            .entries
            .get(self.next)
            .ok_or_else(|| Misfit::custom("the type reads a value without a key"))?;
        self.next += 1;

        seed.deserialize(self.parent.at(value))
            .map_err(|misfit| misfit.within(&key.as_key().unwrap_or_default()))
    }
}

pub(super) struct Variant<'t> {
    pub name: Reader<'t>,
    pub content: Reader<'t>,
}

impl<'t> EnumAccess<'t> for Variant<'t> {
    type Error = Misfit;
    type Variant = Reader<'t>;

    fn variant_seed<S: DeserializeSeed<'t>>(self, seed: S) -> Result<(S::Value, Reader<'t>)> {
        Ok((seed.deserialize(self.name)?, self.content))
    }
}

impl<'t> VariantAccess<'t> for Reader<'t> {
    type Error = Misfit;

    fn unit_variant(self) -> Result<()> {
        Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'t>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'t>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn struct_variant<V: Visitor<'t>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_struct("", fields, visitor)
    }
}
