//! The origin of the record that a chain is processing, as its source reports it.
//!
//! A source sets a position before it emits a record, which costs three stores. It becomes text only on request, such
//! as by an operator that gives a record up.

use crate::sync::Mutex;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The origin of the current record of one subtask. Clones share it.
///
/// ```
/// use tidegate::operator::RecordOrigin;
///
/// let source = RecordOrigin::default();
/// let operator = source.clone();
/// source.enter(|line, _| format!("flights.csv:{line}"));
/// source.set(1200, 0);
/// assert_eq!(operator.describe().as_deref(), Some("flights.csv:1200"));
/// ```
#[derive(Clone, Default)]
pub struct RecordOrigin(Arc<Current>);

type Describe = Arc<dyn Fn(u64, u64) -> String + Send + Sync>;

/// The origin of a record that an operator keeps while others follow it. It becomes text only on request.
#[derive(Clone, Default)]
pub enum KeptOrigin {
    /// The record has none, as after an exchange.
    #[default]
    Unknown,
    /// The text of an origin that was restored or came back.
    Text(String),
    /// The numbers that the source has set, and what turns them into text.
    Position(Describe, u64, u64),
}

impl KeptOrigin {
    /// Returns the origin as [`RecordOrigin::describe`] does.
    pub fn describe(&self) -> Option<String> {
        match self {
            KeptOrigin::Unknown => None,
            KeptOrigin::Text(text) => Some(text.clone()),
            KeptOrigin::Position(describe, first, second) => Some(describe(*first, *second)),
        }
    }
}

impl From<Option<String>> for KeptOrigin {
    fn from(text: Option<String>) -> Self {
        text.map_or(KeptOrigin::Unknown, KeptOrigin::Text)
    }
}

/// Only one actor uses it. Atomics and locks, which are never contended, let operators that have it be `Send`, as
/// prototypes must be.
#[derive(Default)]
struct Current {
    describe: Mutex<Option<Describe>>,
    file: Mutex<Option<Arc<Path>>>,
    /// The number of inputs that have begun.
    inputs: AtomicU64,
    /// `true` while a record is being processed.
    is_known: AtomicBool,
    first: AtomicU64,
    second: AtomicU64,
    /// The origin of a record that does not come from the source now.
    earlier: Mutex<Option<String>>,
}

impl RecordOrigin {
    /// Begins an input, such as a file. `describe` turns the positions that follow into text.
    pub fn enter(&self, describe: impl Fn(u64, u64) -> String + Send + Sync + 'static) {
        *self.0.describe.lock() = Some(Arc::new(describe));
        self.0.inputs.fetch_add(1, Relaxed);
    }

    /// Names the file of the input that begins.
    #[doc(hidden)]
    pub fn set_file(&self, file: Arc<Path>) {
        *self.0.file.lock() = Some(file);
    }

    /// Returns the file of the current input, whose folders may stand for columns.
    #[doc(hidden)]
    pub fn file(&self) -> Option<Arc<Path>> {
        self.0.file.lock().clone()
    }

    /// Returns a number for the current input, and the position in it. Unlike [`RecordOrigin::keep`], it takes no lock.
    #[doc(hidden)]
    #[inline(always)]
    pub fn position(&self) -> Option<(u64, [u64; 2])> {
        let Current { inputs, is_known, first, second, .. } = &*self.0;
        is_known
            .load(Relaxed)
            .then(|| (inputs.load(Relaxed), [first.load(Relaxed), second.load(Relaxed)]))
    }

    /// Sets the position of the next record. The meaning of the numbers is the source's: a line and an offset, for
    /// example.
    #[inline(always)]
    pub fn set(&self, first: u64, second: u64) {
        self.0.first.store(first, Relaxed);
        self.0.second.store(second, Relaxed);
        self.0.is_known.store(true, Relaxed);
    }

    /// Forgets the position, so that an error names no record.
    pub fn leave(&self) {
        self.0.is_known.store(false, Relaxed);
    }

    /// Returns the origin, such as `flights.csv:1200` or `orders[3]@17`; `None` if it is unknown, as after an exchange.
    pub fn describe(&self) -> Option<String> {
        self.keep().describe()
    }

    /// Returns the origin for an operator that keeps the record, without making text of it.
    ///
    /// ```
    /// use tidegate::operator::RecordOrigin;
    ///
    /// let source = RecordOrigin::default();
    /// source.enter(|line, _| format!("flights.csv:{line}"));
    /// source.set(3, 0);
    /// let third = source.keep();
    /// source.set(90, 0);
    /// assert_eq!(third.describe().as_deref(), Some("flights.csv:3"));
    /// ```
    pub fn keep(&self) -> KeptOrigin {
        if let Some(earlier) = &*self.0.earlier.lock() {
            return KeptOrigin::Text(earlier.clone());
        }
        if !self.0.is_known.load(Relaxed) {
            return KeptOrigin::Unknown;
        }

        let first = self.0.first.load(Relaxed);
        let second = self.0.second.load(Relaxed);
        let describe = self.0.describe.lock().clone();
        describe
            .map_or(KeptOrigin::Unknown, |describe| KeptOrigin::Position(describe, first, second))
    }

    /// Runs code that processes no record of the source, such as a timer.
    #[inline]
    pub fn without<R>(&self, code: impl FnOnce() -> R) -> R {
        let was_known = self.0.is_known.swap(false, Relaxed);
        let result = code();
        self.0.is_known.store(was_known, Relaxed);
        result
    }

    /// Runs code for a record that has come back, and has the origin that it had before.
    pub fn with<R>(&self, earlier: Option<String>, code: impl FnOnce() -> R) -> R {
        *self.0.earlier.lock() = earlier;
        let result = code();
        *self.0.earlier.lock() = None;
        result
    }
}

impl fmt::Debug for RecordOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RecordOrigin").field(&self.describe()).finish()
    }
}
