//! Records whose columns are known only at run time, as those of SQL are.
//!
//! Formats ask a type for its fields in many places, and `Deserialize` takes no argument. So such a type finds its columns
//! here, where the caller of a connector has put them. A connector that asks on another thread takes them along.

use std::any::Any;
use std::cell::Cell;

/// The name under which such a type asks for a struct. Its fields have no aliases.
pub const STRUCT_NAME: &str = "the columns of a table";

/// The name under which it asks CSV for the text of a number that may have a fraction.
pub const FRACTION_NAME: &str = "a number with a fraction";

/// The name under which it asks for a time. One whose unit a schema tells arrives as text.
pub const TIME_NAME: &str = "a time";

/// The description of the columns, which only the type itself understands.
#[derive(Clone, Copy)]
pub struct LateType(pub &'static (dyn Any + Sync));

thread_local! {
    static CURRENT: Cell<LateType> = const { Cell::new(LateType(&())) };
}

impl LateType {
    /// Returns the description that is in force on this thread.
    #[inline]
    pub fn current() -> Self {
        CURRENT.get()
    }

    /// Returns `true` while records have such a type.
    pub(crate) fn is_in_force() -> bool {
        !(CURRENT.get().0 as &dyn Any).is::<()>()
    }

    /// Puts the description in force for the rest of this thread's life.
    #[cfg(feature = "async")]
    pub(crate) fn adopt(self) {
        CURRENT.set(self);
    }

    /// Puts the description in force while `code` runs.
    #[inline]
    pub fn during<R>(self, code: impl FnOnce() -> R) -> R {
        let outer = CURRENT.replace(self);
        let result = code();
        CURRENT.set(outer);
        result
    }
}
