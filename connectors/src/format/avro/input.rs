//! The bytes of one Avro record, with the limits that keep a forged one from using much memory or time.

use super::schema::{Kind, Node, Schema};
use crate::format::varint::{self, unzigzag};
use crate::mapping::budget::Budget;
use crate::mapping::misfit::{Misfit, Result};

pub(super) const MAX_DEPTH: u32 = 64;

/// The number of values that need no bytes. Nulls and empty records have none, so ten bytes could claim 2^62 of them.
pub(super) const MAX_EMPTY_VALUES: usize = 1 << 16;

/// The most types of a schema that add to the values that each record of a block may have.
const MAX_COUNTED_TYPES: usize = 1024;

pub(super) struct Input<'a> {
    pub nodes: &'a [Node],
    pub rest: &'a [u8],
    depth: u32,
    /// The number of fields and items that may still follow.
    budget: usize,
    pub memory: Budget,
}

#[cold]
fn truncated() -> Misfit {
    Misfit::damage("the record ends too early, or a length is wrong")
}

impl<'a> Input<'a> {
    #[inline(always)]
    pub fn new(schema: &'a Schema, bytes: &'a [u8]) -> Self {
        Input {
            nodes: &schema.nodes,
            rest: bytes,
            depth: 0,
            budget: MAX_EMPTY_VALUES + 4 * bytes.len(),
            memory: Budget::default(),
        }
    }

    /// Fails if a block of records has far more values than bytes. The limit of each record would let that pass.
    pub fn check_block(schema: &'a Schema, bytes: &'a [u8], records: usize) -> Result<()> {
        let limit = 16 * (MAX_EMPTY_VALUES + bytes.len())
            + records.min(bytes.len()) * schema.nodes.len().min(MAX_COUNTED_TYPES);
        let mut input = Input { budget: limit, ..Input::new(schema, bytes) };

        // Other damage is reported after the records before it.
        let skipped = (0..records).try_for_each(|_| input.skip(schema.root()));
        if skipped.is_err() && input.budget == 0 {
            return Err(Misfit::damage(format_args!(
                "a block of {} bytes claims more than {limit} values",
                bytes.len()
            )));
        }
        Ok(())
    }

    #[inline(always)]
    pub fn long(&mut self) -> Result<i64> {
        varint::take(&mut self.rest).map(unzigzag).ok_or_else(truncated)
    }

    #[inline(always)]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Reads the content of a fixed, of bytes or of a string.
    #[inline(always)]
    pub fn bytes(&mut self, kind: &Kind) -> Result<&'a [u8]> {
        let length = match kind {
            Kind::Fixed(size) => *size,
            _ => self.long()? as usize,
        };
        self.rest.split_off(..length).ok_or_else(truncated)
    }

    #[inline(always)]
    pub fn text(&mut self) -> Result<&'a str> {
        str::from_utf8(self.bytes(&Kind::String)?)
            .map_err(|_| Misfit::damage("a string is not UTF-8"))
    }

    /// Reads an index, and returns that symbol or branch.
    #[inline(always)]
    pub fn choice<T>(&mut self, all: &'a [T]) -> Result<&'a T> {
        all.get(self.long()? as usize)
            .ok_or_else(|| Misfit::damage("an index is beyond the end of its enum or union"))
    }

    /// Returns the type of the next value, which a union names by its index.
    #[inline(always)]
    pub fn resolve(&mut self, node: &'a Node) -> Result<&'a Node> {
        match &node.kind {
            Kind::Union(branches) => Ok(&self.nodes[*self.choice(branches)?]),
            _ => Ok(node),
        }
    }

    #[inline(always)]
    fn spend(&mut self, values: usize) -> Result<()> {
        self.budget = self.budget.saturating_sub(values);
        if self.budget == 0 {
            return Err(truncated());
        }
        Ok(())
    }

    /// Enters an array, a map, or a record with this many fields.
    #[inline(always)]
    pub fn enter(&mut self, fields: usize) -> Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(Misfit::damage("the record has more than 64 levels"));
        }
        self.spend(fields)
    }

    #[inline(always)]
    pub fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Returns the number of items in the next block of an array or map; 0 at its end.
    pub fn block(&mut self) -> Result<usize> {
        let count = self.long()?;
        if count < 0 {
            // The block's size in bytes follows.
            self.long()?;
        }

        let count = count.unsigned_abs() as usize;
        self.spend(count)?;
        Ok(count)
    }

    pub fn skip(&mut self, node: &'a Node) -> Result<()> {
        let nodes = self.nodes;
        match &self.resolve(node)?.kind {
            Kind::Null | Kind::Union(_) => {}
            Kind::Boolean | Kind::Int | Kind::Long | Kind::Enum(_) => _ = self.long()?,
            Kind::Float => _ = self.array::<4>()?,
            Kind::Double => _ = self.array::<8>()?,
            kind @ (Kind::Bytes | Kind::String | Kind::Fixed(_)) => _ = self.bytes(kind)?,
            Kind::Record(fields) => {
                self.enter(fields.len())?;
                fields.iter().try_for_each(|field| self.skip(&nodes[field.node]))?;
                self.leave();
            }
            kind @ (Kind::Array(item) | Kind::Map(item)) => {
                self.enter(0)?;
                while let count @ 1.. = self.block()? {
                    for _ in 0..count {
                        if matches!(kind, Kind::Map(_)) {
                            self.bytes(&Kind::String)?;
                        }
                        self.skip(&nodes[*item])?;
                    }
                }
                self.leave();
            }
        }
        Ok(())
    }
}
