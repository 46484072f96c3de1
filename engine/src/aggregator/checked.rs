//! Sums that fail the job instead of wrapping around. `sum` takes any type with `+`, so integers are recognised by their type.

use crate::error::Error;
use std::any::{Any, type_name};
use std::ops::{Add, Sub};

/// Evaluates to `true` if a checked operation fails for two integers. The compiler keeps only the branch of their type.
macro_rules! overflows {
    ($left:expr, $operation:ident, $right:expr) => {
        overflows!($left, $operation, $right, i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize)
    };
    ($left:expr, $operation:ident, $right:expr, $($integer:ty)*) => {
        false $(|| both::<$integer>(&$left, &$right).is_some_and(|(left, right)| left.$operation(right).is_none()))*
    };
}

#[inline(always)]
fn both<I: Copy + 'static>(left: &dyn Any, right: &dyn Any) -> Option<(I, I)> {
    Some((*left.downcast_ref()?, *right.downcast_ref()?))
}

#[inline(always)]
pub(super) fn add<V: Add<Output = V> + 'static>(sum: V, value: V) -> V {
    if overflows!(sum, checked_add, value) {
        fail(type_name::<V>());
    }
    sum + value
}

#[inline(always)]
pub(super) fn subtract<V: Sub<Output = V> + 'static>(sum: V, value: V) -> V {
    if overflows!(sum, checked_sub, value) {
        fail(type_name::<V>());
    }
    sum - value
}

/// Adds two values. Integers wrap around, and then have a carry of 1 or -1.
#[inline(always)]
pub(super) fn add_with_carry<V: Add<Output = V> + 'static>(mut sum: V, value: V) -> (V, i64) {
    macro_rules! wrap {
        ($($integer:ty)*) => {$(
            if let Some((left, right)) = both::<$integer>(&sum, &value)
                && let (wrapped, true) = left.overflowing_add(right)
                && let Some(result) = (&mut sum as &mut dyn Any).downcast_mut::<$integer>()
            {
                *result = wrapped;
                return (sum, if wrapped < left { 1 } else { -1 });
            }
        )*};
    }
    wrap!(i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize);
    (sum + value, 0)
}

#[cold]
pub(super) fn fail(integer: &str) -> ! {
    let message = format_args!(
        "could not compute a sum: overflow of {integer}; convert the values to a larger type, such as i128"
    );
    Error::user(message).unwind()
}
