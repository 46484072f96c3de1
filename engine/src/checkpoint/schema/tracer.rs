//! A deserializer that offers made-up values to a type and writes down what the type asks for.

use super::node::{Node, Variant};
use super::trace::{Budget, DEPTH, NODES, Rules, Untraceable};
use super::values::{BYTES, FLAGS, FRACTIONS, LETTERS, NUMBERS, TEXTS};
use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use std::any::type_name;
use std::convert::identity;
use std::rc::Rc;

/// The longest tuple that is written in full. Longer ones are arrays.
const TUPLE: usize = 16;

/// Chooses the variant to try next.
fn choose(variants: &[Variant], rules: Rules) -> usize {
    let find = |predicate: &dyn Fn(&Variant) -> bool| variants.iter().position(predicate);
    if rules == Rules::Present {
        let next = (0..variants.len())
            .filter(|index| variants[*index].is_open())
            .min_by_key(|index| variants[*index].tries);
        return next.or_else(|| find(&|variant| variant.good)).unwrap_or(0);
    }

    find(&|variant| variant.tries == 0)
        .or_else(|| find(&|variant| variant.good && variant.is_open()))
        // Failed variants get their second try late, because more is known of their types by then.
        .or_else(|| find(&|variant| variant.is_open() && variant.tries < 2))
        .or_else(|| find(&|variant| variant.good))
        .unwrap_or(0)
}

pub(super) struct Tracer<'n, 'b> {
    pub node: &'n mut Node,
    pub budget: &'b mut Budget,
}

impl Tracer<'_, '_> {
    fn set_if_unseen(&mut self, new: impl FnOnce() -> Node) {
        if matches!(self.node, Node::Unseen) {
            self.budget.nodes += 1;
            *self.node = new();
        }
    }

    /// Returns the value that a field without parts gets in this pass.
    fn offer<V: Copy>(
        &mut self,
        name: &'static str,
        values: &[V],
        receiver: &'static str,
    ) -> Result<V, Untraceable> {
        self.set_if_unseen(|| Node::Plain(name, Rc::default()));
        let offered = match &*self.node {
            Node::Plain(_, offer) if self.budget.rules == Rules::Present => {
                self.budget.last = Some(offer.clone());
                offer.receiver.set(receiver);
                offer.next(values)
            }
            _ => values.first().copied(),
        };
        offered.ok_or(Untraceable)
    }

    /// Ends the pass, as bincode can't read a type that asks for this either.
    fn unreadable<V>(&mut self) -> Result<V, Untraceable> {
        self.budget.last = None;
        if self.budget.rules == Rules::Present {
            self.set_if_unseen(|| Node::Unreadable);
        }
        Err(Untraceable)
    }

    /// Enters a type with a name and fields, or variants.
    fn enter<R>(
        mut self,
        name: &'static str,
        names: &'static [&'static str],
        new: impl FnOnce() -> Node,
        inside: impl FnOnce(&mut Node, &mut Budget) -> Result<R, Untraceable>,
    ) -> Result<R, Untraceable> {
        if self.budget.within.len() > DEPTH || self.budget.nodes > NODES {
            // No other value would help.
            self.budget.last = None;
            return Err(Untraceable);
        }

        // `Pair<Pair<u8>>` is not recursive, and only the full name tells its two types apart.
        let full_name = match self.budget.rules {
            Rules::EarlierByName => name,
            Rules::Present | Rules::Earlier => type_name::<R>(),
        };
        let outer = self
            .budget
            .within
            .iter()
            .position(|(known, other, _)| *known == full_name && *other == names);
        // Tuples and containers have no name, so one inside of another doesn't count as recursion.
        let known =
            if name.is_empty() { None } else { outer.map(|level| self.budget.within[level]) };
        let levels = self.budget.within.len() - outer.unwrap_or_default();
        let entered = known.unwrap_or((full_name, names, None));
        self.budget.within.push(entered);

        let cut = known.is_some() || self.budget.cut > 0;
        let done = if cut {
            self.set_if_unseen(|| Node::Itself(levels, Box::new(Node::Unseen)));
            // The value must still be made, but its schema is known already and is not shown.
            let mut fresh = Node::Unseen;
            let scratch = match self.node {
                // The kept node knows which values the type has rejected.
                Node::Itself(_, kept) if self.budget.rules == Rules::Present => &mut **kept,
                _ => &mut fresh,
            };
            if matches!(scratch, Node::Unseen) {
                *scratch = new();
            }

            self.budget.cut += 1;
            let done = inside(scratch, self.budget);
            self.budget.cut -= 1;
            done
        } else {
            self.set_if_unseen(new);
            inside(self.node, self.budget)
        };

        self.budget.within.pop();
        done
    }

    fn tuple<'de, V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        let new = || {
            if length > TUPLE {
                Node::Many(format!("tuple{length}"), Node::unseen(1))
            } else {
                Node::Tuple(Node::unseen(length))
            }
        };
        self.enter(name, &[], new, |node, budget| match node {
            Node::Many(_, children) | Node::Tuple(children) => {
                visitor.visit_seq(Children { children, position: 0, length, budget })
            }
            _ => Err(Untraceable),
        })
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        let new = || Node::Struct(fields, Node::unseen(fields.len()));
        // Fields come in order and without names, as bincode stores them.
        self.enter(name, fields, new, |node, budget| match node {
            Node::Struct(_, children) => {
                visitor.visit_seq(Children { children, position: 0, length: fields.len(), budget })
            }
            _ => Err(Untraceable),
        })
    }

    /// Enters an option, a sequence or a map. It gets an element, except in a recursive type, which
    /// would never end.
    fn container<R>(
        self,
        what: &str,
        count: usize,
        inside: impl FnOnce(&mut Vec<Node>, &mut Budget, bool) -> Result<R, Untraceable>,
    ) -> Result<R, Untraceable> {
        let new = || Node::Many(what.to_owned(), Node::unseen(count));
        self.enter("", &[], new, |node, budget| {
            let empty = budget.cut > 0;
            match node {
                Node::Many(_, children) => inside(children, budget, empty),
                _ => Err(Untraceable),
            }
        })
    }
}

macro_rules! plain {
    ($($method:ident $visit:ident $values:ident $convert:expr, $name:literal;)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Untraceable> {
            visitor.$visit($convert(self.offer($name, &$values, type_name::<V::Value>())?))
        }
    )*};
}

impl<'de> Deserializer<'de> for Tracer<'_, '_> {
    type Error = Untraceable;

    plain! {
        deserialize_bool visit_bool FLAGS identity, "bool";
        deserialize_i8 visit_i8 NUMBERS u8::cast_signed, "i8";
        deserialize_i16 visit_i16 NUMBERS i16::from, "i16";
        deserialize_i32 visit_i32 NUMBERS i32::from, "i32";
        deserialize_i64 visit_i64 NUMBERS i64::from, "i64";
        deserialize_i128 visit_i128 NUMBERS i128::from, "i128";
        deserialize_u8 visit_u8 NUMBERS identity, "u8";
        deserialize_u16 visit_u16 NUMBERS u16::from, "u16";
        deserialize_u32 visit_u32 NUMBERS u32::from, "u32";
        deserialize_u64 visit_u64 NUMBERS u64::from, "u64";
        deserialize_u128 visit_u128 NUMBERS u128::from, "u128";
        deserialize_f32 visit_f32 FRACTIONS identity, "f32";
        deserialize_f64 visit_f64 FRACTIONS f64::from, "f64";
        deserialize_char visit_char LETTERS identity, "char";
        deserialize_str visit_borrowed_str TEXTS identity, "str";
        deserialize_string visit_string TEXTS str::to_owned, "str";
        deserialize_bytes visit_borrowed_bytes BYTES identity, "bytes";
        deserialize_byte_buf visit_byte_buf BYTES <[u8]>::to_vec, "bytes";
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Untraceable> {
        self.set_if_unseen(|| Node::Plain("unit", Rc::default()));
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Untraceable> {
        self.container("option", 1, |children, budget, empty| {
            if empty {
                visitor.visit_none()
            } else {
                visitor.visit_some(Tracer { node: &mut children[0], budget })
            }
        })
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        if self.budget.cells.as_ref().is_some_and(|cells| cells.opens_newtypes) {
            return self.tuple(name, 1, visitor);
        }
        // A newtype is stored like the value in it.
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Untraceable> {
        self.container("seq", 1, |children, budget, empty| {
            visitor.visit_seq(Children {
                children,
                position: 0,
                length: usize::from(!empty),
                budget,
            })
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Untraceable> {
        self.container("map", 2, |children, budget, empty| {
            visitor.visit_map(Children {
                children,
                position: 0,
                // One entry: a key and a value.
                length: if empty { 0 } else { 2 },
                budget,
            })
        })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        self.tuple("", length, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        self.tuple(name, length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        self.fields(name, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        let variant = |name: &&'static str| Variant {
            name,
            written: None,
            tries: 0,
            good: false,
            content: Node::Unseen,
        };
        let new = || Node::Enum(variants.iter().map(variant).collect());
        self.enter(name, variants, new, |node, budget| hand_out(node, budget, visitor))
    }

    fn deserialize_identifier<V: Visitor<'de>>(mut self, _: V) -> Result<V::Value, Untraceable> {
        self.unreadable()
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Untraceable> {
        // Libraries for decimals read numbers and text, and write text.
        if self.budget.is_human_readable && type_name::<V::Value>().ends_with("Decimal") {
            return self.deserialize_str(visitor);
        }
        self.unreadable()
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(mut self, _: V) -> Result<V::Value, Untraceable> {
        self.unreadable()
    }

    fn is_human_readable(&self) -> bool {
        self.budget.is_human_readable
    }
}

fn hand_out<'de, V: Visitor<'de>>(
    node: &mut Node,
    budget: &mut Budget,
    visitor: V,
) -> Result<V::Value, Untraceable> {
    let Node::Enum(variants) = node else {
        return Err(Untraceable);
    };

    let cut = budget.cut > 0;
    let known = budget.within.last().and_then(|(_, _, good)| *good);
    // Inside of a recursive type, another variant could contain the type again and never end.
    let index = if cut { known.unwrap_or(0) } else { choose(variants, budget.rules) };
    let first_good = variants.iter().position(|variant| variant.good);
    if !cut && let Some((_, _, good)) = budget.within.last_mut() {
        *good = first_good;
    }

    let chosen = variants.get_mut(index).ok_or(Untraceable)?;
    // The try counts before its outcome, otherwise a failing variant would be tried in every pass.
    chosen.tries += 1;
    // If the type rejects a variant, the values before it are not to blame.
    budget.last = None;
    let made =
        visitor.visit_enum(Choice { index: index as u32, content: &mut chosen.content, budget })?;
    chosen.good = true;
    Ok(made)
}

/// The elements of a tuple, struct, sequence or map. The last node stands for all further elements.
struct Children<'n, 'b> {
    children: &'n mut [Node],
    position: usize,
    length: usize,
    budget: &'b mut Budget,
}

impl Children<'_, '_> {
    fn next<'de, S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Untraceable> {
        if self.position >= self.length {
            return Ok(None);
        }

        let index = self.position.min(self.children.len().saturating_sub(1));
        self.position += 1;
        let node = self.children.get_mut(index).ok_or(Untraceable)?;
        if let Some(cells) = &self.budget.cells {
            cells.visit(type_name::<S::Value>());
        }
        seed.deserialize(Tracer { node, budget: self.budget }).map(Some)
    }
}

impl<'de> SeqAccess<'de> for Children<'_, '_> {
    type Error = Untraceable;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Untraceable> {
        self.next(seed)
    }
}

impl<'de> MapAccess<'de> for Children<'_, '_> {
    type Error = Untraceable;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Untraceable> {
        self.next(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<S::Value, Untraceable> {
        self.next(seed)?.ok_or(Untraceable)
    }
}

/// The variant that an enum is asked to deserialize.
struct Choice<'n, 'b> {
    index: u32,
    content: &'n mut Node,
    budget: &'b mut Budget,
}

impl<'de, 'n, 'b> EnumAccess<'de> for Choice<'n, 'b> {
    type Error = Untraceable;
    type Variant = Tracer<'n, 'b>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Untraceable> {
        let index: U32Deserializer<Untraceable> = self.index.into_deserializer();
        Ok((seed.deserialize(index)?, Tracer { node: self.content, budget: self.budget }))
    }
}

impl<'de> VariantAccess<'de> for Tracer<'_, '_> {
    type Error = Untraceable;

    fn unit_variant(mut self) -> Result<(), Untraceable> {
        self.set_if_unseen(|| Node::Plain("", Rc::default()));
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(
        mut self,
        seed: S,
    ) -> Result<S::Value, Untraceable> {
        self.set_if_unseen(|| Node::Tuple(Node::unseen(1)));
        let Node::Tuple(children) = self.node else {
            return Err(Untraceable);
        };
        let node = children.first_mut().ok_or(Untraceable)?;
        if let Some(cells) = &self.budget.cells {
            cells.visit(type_name::<S::Value>());
        }
        seed.deserialize(Tracer { node, budget: self.budget })
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        self.tuple("", length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Untraceable> {
        self.fields("", fields, visitor)
    }
}
