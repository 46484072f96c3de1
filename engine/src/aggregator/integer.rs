//! The integers of which a mean can be computed.

/// One of Rust's integer types, for [`avg_int`](super::avg_int).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an integer",
    note = "for the mean of floats, use `avg`"
)]
pub trait Integer {
    /// Returns the nearest `f64`.
    fn to_f64(self) -> f64;
}

macro_rules! integers {
    ($($integer:ty)*) => {
        $(impl Integer for $integer {
            #[inline(always)]
            fn to_f64(self) -> f64 {
                self as f64
            }
        })*
    };
}

integers!(i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize);
