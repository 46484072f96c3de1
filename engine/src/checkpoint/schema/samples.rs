//! Decides if saved values can be read into a new type, without reading any: it tries a made-up one for each variant.

use super::by_name::{ByName, LostFields};
use super::input::{Input, Nested, unknown_shape};
use super::mismatch::{Matched, Mismatch};
use super::shape::Shape;
use super::values::{BYTES, FLAGS, FRACTIONS, LETTERS, NUMBERS, Offer, TEXTS};
use crate::checkpoint::codec::encode_into;
use serde::Serialize;
use serde::de::Error as _;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr;
use std::rc::Rc;

/// Reads a value by name, and appends it in the encoding of the new type.
pub(crate) type Convert = fn(ByName<'_, '_>, &mut Vec<u8>) -> Matched;

/// Fails if `convert` can't read values of the shape `saved`.
pub(crate) fn check_conversion(saved: &Shape, lost: LostFields, convert: Convert) -> Matched {
    let enums = saved.descendants().into_iter().filter(|shape| matches!(shape, Shape::Enum(_)));
    let mut sample = Sample::default();
    let mut origins = HashMap::new();

    for target in std::iter::once(saved).chain(enums.flat_map(Shape::parts)) {
        let Some(converted) = sample.convert(saved, target, lost, convert)? else {
            continue;
        };

        let other = origins.insert(converted, sample.bytes.clone());
        if lost == LostFields::OfKey && other.is_some_and(|other| other != sample.bytes) {
            return Err(Mismatch::new(
                "two saved keys would become one; keep a variant for each saved one",
            ));
        }
    }
    Ok(())
}

/// A made-up value in its stored form.
#[derive(Default)]
struct Sample {
    bytes: Vec<u8>,
    /// The values that the parts of the shape get, by their address.
    offers: HashMap<*const Shape, Rc<Offer>>,
    /// The end of each offered value in `bytes`.
    ends: Vec<(usize, Rc<Offer>)>,
}

impl Sample {
    /// Converts a value that contains `target`. Returns `None` if the type rejects all made-up values: then only real
    /// ones can tell.
    fn convert(
        &mut self,
        saved: &Shape,
        target: &Shape,
        lost: LostFields,
        convert: Convert,
    ) -> Matched<Option<Vec<u8>>> {
        loop {
            self.bytes.clear();
            self.ends.clear();
            self.write(saved.into(), Some(target))?;

            let mut input = Input(&self.bytes);
            let mut converted = Vec::new();
            let attempt =
                AssertUnwindSafe(|| convert(ByName::new(&mut input, saved, lost), &mut converted));
            match catch_unwind(attempt).unwrap_or_else(|_| Err(Mismatch::custom("a panic"))) {
                Ok(()) => return Ok(Some(converted)),
                Err(mismatch) if !mismatch.is_about_value() => return Err(mismatch),
                Err(_) => {}
            }

            // The value that was read last is to blame.
            let read = self.bytes.len() - input.0.len();
            let blamed = self.ends.iter().rfind(|(end, _)| *end <= read).map(|(_, offer)| offer);
            if !blamed.inspect(|offer| offer.reject()).is_some_and(|offer| offer.retries()) {
                return Ok(None);
            }
        }
    }

    /// Appends a value that contains `target`. Without a target, it is as small as possible, so that a recursive one ends.
    fn write(&mut self, at: Nested<'_>, target: Option<&Shape>) -> Matched {
        let shape = at.shape;
        let parts = match shape {
            Shape::Unknown | Shape::Outer(_) => return Err(unknown_shape()),
            Shape::Bool => return self.offer(shape, &FLAGS),
            Shape::Unsigned(_) | Shape::Signed(8) => return self.offer(shape, &NUMBERS),
            Shape::Signed(_) | Shape::Time => return self.offer(shape, &NUMBERS.map(i64::from)),
            Shape::Float(32) => return self.offer(shape, &FRACTIONS),
            Shape::Float(_) => return self.offer(shape, &FRACTIONS.map(f64::from)),
            Shape::Char => return self.offer(shape, &LETTERS),
            Shape::Text => return self.offer(shape, &TEXTS),
            Shape::Bytes => return self.offer(shape, &BYTES),
            Shape::Unit | Shape::Tuple(_) | Shape::Struct(_) => shape.parts(),
            Shape::Optional(_) | Shape::List(_) | Shape::Map(..) => {
                self.bytes.push(target.is_some().into());
                if target.is_some() { shape.parts() } else { Vec::new() }
            }
            Shape::Enum(_) => {
                let variants = shape.parts();
                let index = choose(&variants, target).ok_or_else(unknown_shape)?;
                encode_into(&index, &mut self.bytes).map_err(Mismatch::new)?;
                vec![variants[index]]
            }
        };

        for part in parts {
            let target = if matches!(part, Shape::Outer(_)) { None } else { target };
            self.write(at.enter(part)?, target)?;
        }
        Ok(())
    }

    fn offer<T: Copy + Serialize>(&mut self, shape: &Shape, values: &[T]) -> Matched {
        let offer = self.offers.entry(shape).or_default();
        encode_into(&offer.next(values).unwrap_or(values[0]), &mut self.bytes)
            .map_err(Mismatch::new)?;
        self.ends.push((self.bytes.len(), offer.clone()));
        Ok(())
    }
}

/// Returns the variant that contains `target`, or else one that doesn't force a recursion.
fn choose(variants: &[&Shape], target: Option<&Shape>) -> Option<usize> {
    let is_target = |shape: &Shape| target.is_some_and(|target| ptr::eq(shape, target));
    (0..variants.len()).min_by_key(|index| {
        let has_target = variants[*index].descendants().into_iter().any(is_target);
        (!has_target, must_recurse(variants[*index]))
    })
}

fn must_recurse(shape: &Shape) -> bool {
    match shape {
        Shape::Outer(_) => true,
        Shape::Tuple(_) | Shape::Struct(_) => shape.parts().into_iter().any(must_recurse),
        Shape::Enum(_) => shape.parts().into_iter().all(must_recurse),
        _ => false,
    }
}
