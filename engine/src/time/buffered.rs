//! Gives a [`Timestamp`](super::Timestamp) its unit inside `#[serde(flatten)]` and `#[serde(untagged)]`.
//!
//! There, serde copies each value into a buffer before it knows the type. An `i64` must get a number of microseconds
//! unchanged, but a timestamp needs milliseconds. So the format notes the milliseconds of each number that enters the
//! buffer, and a timestamp that leaves it looks them up.

use serde::de::Error;
use std::any::type_name;
use std::cell::RefCell;
use std::collections::BTreeMap;

thread_local! {
    /// The milliseconds of each number in the current record; `None` if they are uncertain.
    static MILLIS: RefCell<BTreeMap<i64, Option<i64>>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns `true` for the visitor that fills serde's buffer, and for the deserializers that read it. The compiler
/// decides this.
#[inline(always)]
pub fn is_buffer<T>() -> bool {
    type_name::<T>().starts_with("serde::private::de::content::")
}

/// The notes for one record. They are forgotten when this is dropped.
#[derive(Debug, Default)]
pub struct BufferedNumbers {
    has_notes: bool,
}

impl BufferedNumbers {
    /// Notes the milliseconds of a number, if the visitor `V` puts it into the buffer.
    #[inline(always)]
    pub fn note<V>(&mut self, number: i64, millis: impl FnOnce() -> Option<i64>) {
        if !is_buffer::<V>() {
            return;
        }

        self.has_notes = true;
        let millis = millis();
        MILLIS.with_borrow_mut(|known| {
            let known = known.entry(number).or_insert(millis);
            if *known != millis {
                *known = None;
            }
        });
    }
}

impl Drop for BufferedNumbers {
    #[inline(always)]
    fn drop(&mut self) {
        if self.has_notes {
            MILLIS.take();
        }
    }
}

pub(super) fn millis_of<E: Error>(number: i64) -> Result<i64, E> {
    let noted = MILLIS.with_borrow(|known| known.get(&number).copied());
    noted.unwrap_or(Some(number)).ok_or_else(|| {
        E::custom(format_args!(
            "could not find the unit of the Timestamp {number}: it is out of range, or another field has the same \
             number; move it out of #[serde(flatten)] or #[serde(untagged)]"
        ))
    })
}
