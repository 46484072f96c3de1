//! The mutex of all crates of Tidegate. A panic in user code fails one job, and must poison no lock.

pub use parking_lot::MutexGuard;

use std::ops::{Deref, DerefMut};
use std::panic::{RefUnwindSafe, UnwindSafe};

/// The mutex of `parking_lot`, but unwind-safe like that of `std`.
///
/// Public types inherit this from their fields, and programs may pass them to `catch_unwind`.
///
/// ```
/// let count = tidegate::engine::sync::Mutex::new(0);
/// assert!(std::panic::catch_unwind(|| *count.lock() += 1).is_ok());
/// ```
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(parking_lot::Mutex<T>);

impl<T: ?Sized> UnwindSafe for Mutex<T> {}
impl<T: ?Sized> RefUnwindSafe for Mutex<T> {}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Mutex(parking_lot::Mutex::new(value))
    }

    /// Returns the value.
    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

impl<T: ?Sized> Deref for Mutex<T> {
    type Target = parking_lot::Mutex<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T: ?Sized> DerefMut for Mutex<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
