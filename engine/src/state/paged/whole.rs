//! Puts the tails of a key into its stored entry, for people who read it. This needs only the shapes of the types.

use super::hashed::Hashed;
use super::page::{DIRECTORY, Page, missing_page};
use crate::checkpoint::codec::{decode_from, encode};
use crate::checkpoint::schema::{Input, Nested, Shape};
use crate::error::{Error, Result};
use std::collections::HashSet;

/// The stored pages of one key.
pub(crate) struct Tails<'a> {
    pub page_shape: &'a Shape,
    /// Returns the page with a number.
    pub read: &'a mut dyn FnMut(u64) -> Result<Option<Vec<u8>>>,
    /// The size after which no further page is read. The entry is incomplete then.
    pub max_bytes: usize,
}

/// A page up to its first `S` or `V`.
type Outline = Page<(), ()>;

impl Tails<'_> {
    /// Appends each tail to its head in a stored value.
    pub fn append_to(&mut self, value: &mut Vec<u8>, shape: &Shape) -> Result {
        let Some(directory) = (self.read)(DIRECTORY)? else { return Ok(()) };
        let (Outline::Directory(directory), _) = decode_from(&directory)? else {
            return Err(missing_page());
        };

        for (name, header) in directory.trees {
            let mut input = Input(value);
            let Head { bytes, is_map } = take_head(&mut input, shape.into(), &name)?;
            let mut whole = value[..value.len() - input.0.len() - bytes.len()].to_vec();

            let mut head = Input(bytes);
            whole.extend(encode(&head.length()?.saturating_add(header.root.len))?);
            whole.extend(head.0);
            self.append_items(header.root.page, is_map, &mut whole)?;
            whole.extend(input.0);

            *value = whole;
            if value.len() > self.max_bytes {
                break;
            }
        }
        Ok(())
    }

    /// Appends the items of a tree. Only a sorted map keeps the part that sorts them.
    fn append_items(&mut self, root: u64, is_map: bool, into: &mut Vec<u8>) -> Result {
        let [sorting, value] = item_shapes(self.page_shape).ok_or_else(misfit)?;
        let keeps_sorting = is_map && sorting.field_names() != Hashed::FIELDS;
        let mut left = vec![root];
        let mut visited = HashSet::new();

        while let Some(number) = left.pop().filter(|_| into.len() <= self.max_bytes) {
            let page =
                (self.read)(number)?.filter(|_| visited.insert(number)).ok_or_else(missing_page)?;
            match decode_from(&page)? {
                (Outline::Branch(branch), _) => {
                    left.extend(branch.children.iter().rev().map(|child| child.page))
                }
                (Outline::Leaf(_), start) if keeps_sorting => into.extend(&page[start..]),
                (Outline::Leaf(items), start) => {
                    let mut input = Input(&page[start..]);
                    for _ in items {
                        input.value(sorting)?;
                        into.extend(input.value(value)?);
                    }
                }
                (Outline::Directory(_), _) => return Err(missing_page()),
            }
        }
        Ok(())
    }
}

/// Returns the shapes of `S` and `V` in that of a page.
fn item_shapes(page: &Shape) -> Option<&[Shape; 2]> {
    let Shape::Enum(variants) = page else { return None };
    let (_, Shape::List(item)) = variants.last()? else { return None };
    let Shape::Tuple(parts) = &**item else { return None };
    parts.first_chunk()
}

/// A stored list or map.
struct Head<'a> {
    bytes: &'a [u8],
    is_map: bool,
}

/// Reads a value up to the end of the head to which `way` leads.
fn take_head<'a>(input: &mut Input<'a>, at: Nested<'_>, way: &[u32]) -> Result<Head<'a>> {
    let (position, rest) = way.split_first().unwrap_or((&0, &[]));
    let mut parts: Box<dyn Iterator<Item = &Shape>> = match at.shape {
        Shape::List(_) | Shape::Map(..) if way.is_empty() => {
            let bytes = input.span(|input| input.skip(at))?;
            return Ok(Head { bytes, is_map: matches!(at.shape, Shape::Map(..)) });
        }
        Shape::Optional(content) if input.flag()? => {
            return take_head(input, at.enter(content)?, way);
        }
        Shape::Enum(variants) => {
            let (_, content) = input.variant(variants)?;
            return take_head(input, at.enter(content)?, way);
        }
        Shape::List(element) => Box::new(std::iter::repeat_n(&**element, input.length()?)),
        Shape::Tuple(parts) => Box::new(parts.iter()),
        Shape::Struct(fields) => Box::new(fields.iter().map(|(_, field)| field)),
        _ => return Err(misfit()),
    };

    for part in parts.by_ref().take(*position as usize) {
        input.skip(at.enter(part)?)?;
    }
    take_head(input, at.enter(parts.next().ok_or_else(misfit)?)?, rest)
}

fn misfit() -> Error {
    Error::user("the pages of a large key don't fit its entry; use another checkpoint")
}
