//! The rules by which values become Rust types and back. They are the same in all formats.
//!
//! Avro and CSV apply them while they parse. JSON and MessagePack first let their library read a record, with a `watch`
//! on it. If that fails, the record becomes a `tree`, which is slower and knows all rules. So does each Protobuf message
//! that has no generated type.

pub(crate) mod budget;
pub(crate) mod calendar;
#[cfg(any(
    feature = "kafka",
    feature = "parquet",
    feature = "postgres",
    feature = "schema-registry"
))]
pub(crate) mod decimal;
pub(crate) mod json;
pub(crate) mod json_out;
pub(crate) mod key;
pub(crate) mod leaves;
pub(crate) mod misfit;
pub(crate) mod names;
pub(crate) mod numbers;
pub(crate) mod short_text;
pub(crate) mod times;
pub(crate) mod tree;
pub(crate) mod type_fields;
pub(crate) mod watch;

use std::any::type_name;

/// Returns `true` if two types are the same. Unlike `TypeId`, this accepts types that borrow. The compiler decides it.
#[inline(always)]
pub(crate) fn is_type<T: ?Sized, U: ?Sized>() -> bool {
    type_name::<T>() == type_name::<U>()
}

/// Returns the name of a type for messages, without its module.
pub(crate) fn short_name<T>() -> &'static str {
    let name = type_name::<T>();
    let path = name.split(['<', '(', '[']).next().unwrap_or(name);
    &name[path.rfind("::").map_or(0, |at| at + 2)..]
}

/// Implements methods of a `Deserializer` that only take a visitor, by calling another method.
macro_rules! forward {
    ($life:lifetime, $target:ident: $($method:ident)*) => { $(
        #[inline(always)]
        fn $method<V: Visitor<$life>>(self, visitor: V) -> std::result::Result<V::Value, Self::Error> {
            self.$target(visitor)
        }
    )* };
}
pub(crate) use forward;
