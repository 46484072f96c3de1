//! Takes stored values apart by their shapes. The encoding is bincode's, as `codec.rs` configures it.

use super::mismatch::{Matched, Mismatch};
use super::shape::Shape;

/// The deepest value of a recursive type that can be read without the type. It protects the stack.
const MAX_DEPTH: usize = 200;

/// The longest list of elements that take no bytes.
const MAX_EMPTY_ELEMENTS: usize = 1 << 24;

/// A shape together with those around it, to which a recursive type refers.
#[derive(Clone, Copy)]
pub struct Nested<'a> {
    /// The shape, which is never [`Shape::Outer`].
    pub shape: &'a Shape,
    outer: Option<&'a Nested<'a>>,
    depth: usize,
}

impl<'a> From<&'a Shape> for Nested<'a> {
    fn from(shape: &'a Shape) -> Self {
        Nested { shape, outer: None, depth: 0 }
    }
}

impl Nested<'_> {
    /// Enters a part of the shape.
    #[inline]
    pub fn enter<'b>(&'b self, part: &'b Shape) -> Matched<Nested<'b>> {
        let depth = self.depth + 1;
        let Shape::Outer(levels) = part else {
            return Ok(Nested { shape: part, outer: Some(self), depth });
        };
        if depth > MAX_DEPTH {
            return Err(Mismatch::new(format_args!("a value has more than {MAX_DEPTH} levels")));
        }

        let mut around = std::iter::successors(Some(self), |nested| nested.outer);
        let outer = around.nth(levels.saturating_sub(1)).ok_or_else(unknown_shape)?;
        Ok(Nested { depth, ..*outer })
    }
}

pub(super) fn unknown_shape() -> Mismatch {
    Mismatch::new("the checkpoint doesn't describe this type")
}

fn damaged() -> Mismatch {
    Mismatch::new("the stored bytes don't have the described type")
}

/// The stored bytes that have not been read yet.
#[derive(Clone, Copy)]
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(crate) fn take(&mut self, length: usize) -> Matched<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(damaged)
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Matched<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| damaged())
    }

    #[inline]
    pub(crate) fn unsigned(&mut self, bits: u32) -> Matched<u128> {
        let [first] = self.array()?;
        if bits == 8 {
            return Ok(first.into());
        }

        Ok(match first {
            ..=250 => first.into(),
            251 => u16::from_le_bytes(self.array()?).into(),
            252 if bits >= 32 => u32::from_le_bytes(self.array()?).into(),
            253 if bits >= 64 => u64::from_le_bytes(self.array()?).into(),
            254 if bits == 128 => u128::from_le_bytes(self.array()?),
            _ => return Err(damaged()),
        })
    }

    #[inline]
    pub(crate) fn signed(&mut self, bits: u32) -> Matched<i128> {
        if bits == 8 {
            return Ok(i8::from_le_bytes(self.array()?).into());
        }
        let zigzag = self.unsigned(bits)?;
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    pub(crate) fn flag(&mut self) -> Matched<bool> {
        match self.array()? {
            [flag @ 0..=1] => Ok(flag == 1),
            _ => Err(damaged()),
        }
    }

    /// Reads the length of a list or a map.
    #[inline]
    pub(crate) fn length(&mut self) -> Matched<usize> {
        let most = self.0.len().max(MAX_EMPTY_ELEMENTS);
        usize::try_from(self.unsigned(64)?)
            .ok()
            .filter(|length| *length <= most)
            .ok_or_else(damaged)
    }

    #[inline]
    pub(crate) fn bytes(&mut self) -> Matched<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    pub(super) fn text(&mut self) -> Matched<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| damaged())
    }

    pub(super) fn character(&mut self) -> Matched<char> {
        let width = self.0.first().map_or(1, |first| first.leading_ones().max(1));
        let text = str::from_utf8(self.take(width as usize)?).ok();
        text.and_then(|text| text.chars().next()).ok_or_else(damaged)
    }

    pub(crate) fn variant<'s>(
        &mut self,
        variants: &'s [(String, Shape)],
    ) -> Matched<&'s (String, Shape)> {
        variants.get(self.unsigned(32)? as usize).ok_or_else(damaged)
    }

    /// Returns the bytes that `read` takes.
    pub(crate) fn span(&mut self, read: impl FnOnce(&mut Self) -> Matched) -> Matched<&'a [u8]> {
        let all = self.0;
        read(self)?;
        Ok(&all[..all.len() - self.0.len()])
    }

    /// Returns the bytes of the next value.
    pub fn value(&mut self, shape: &Shape) -> Matched<&'a [u8]> {
        self.span(|input| input.skip(shape.into()))
    }

    pub(crate) fn skip(&mut self, at: Nested<'_>) -> Matched {
        match at.shape {
            Shape::Unknown | Shape::Outer(_) => Err(unknown_shape()),
            Shape::Unit => Ok(()),
            Shape::Bool => self.flag().map(drop),
            Shape::Unsigned(bits) | Shape::Signed(bits) => self.unsigned(*bits).map(drop),
            Shape::Time => self.unsigned(64).map(drop),
            Shape::Float(bits) => self.take(*bits as usize / 8).map(drop),
            Shape::Char => self.character().map(drop),
            Shape::Text | Shape::Bytes => self.bytes().map(drop),
            Shape::Optional(inner) => {
                if self.flag()? {
                    self.skip(at.enter(inner)?)
                } else {
                    Ok(())
                }
            }
            Shape::List(element) => {
                (0..self.length()?).try_for_each(|_| self.skip(at.enter(element)?))
            }
            Shape::Map(key, value) => (0..self.length()?).try_for_each(|_| {
                self.skip(at.enter(key)?)?;
                self.skip(at.enter(value)?)
            }),
            Shape::Tuple(parts) => parts.iter().try_for_each(|part| self.skip(at.enter(part)?)),
            Shape::Struct(fields) => {
                fields.iter().try_for_each(|(_, field)| self.skip(at.enter(field)?))
            }
            Shape::Enum(variants) => {
                let (_, content) = self.variant(variants)?;
                self.skip(at.enter(content)?)
            }
        }
    }
}
