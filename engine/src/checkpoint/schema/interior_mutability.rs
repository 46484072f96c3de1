//! Finds the types whose saved fields can change behind a shared reference, so that no table sees their changes.
//!
//! Stable Rust has no trait for this, and serde saves a `Cell` like its content. But a deserializer is told the type of each field.

use super::shape::Shape;
use super::trace::{Budget, trace_with};
use crate::checkpoint::StateValue;
use crate::sync::Mutex;
use std::any::{TypeId, type_name};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Parts of the names of such types, in the standard library and in crates like `parking_lot`.
const NAMES: [&str; 5] = ["core::cell::", "::atomic::", "Mutex<", "RwLock<", "OnceCell<"];

/// A search among the fields that a trace visits.
#[derive(Clone, Default)]
pub(super) struct CellSearch {
    has_found: Rc<Cell<bool>>,
    /// A newtype tells the type in it only if it is offered as a tuple, which hand-written code may reject.
    pub opens_newtypes: bool,
}

impl CellSearch {
    pub fn visit(&self, type_name: &str) {
        if NAMES.iter().any(|name| type_name.contains(name)) {
            self.has_found.set(true);
        }
    }
}

/// Returns `true` if a type saves a cell, a lock or an atomic, or fields that no trace reaches. Hand-written serde code can
/// hide a cell.
pub(crate) fn has_interior_mutability<T: StateValue>() -> bool {
    static KNOWN: Mutex<BTreeMap<TypeId, bool>> = Mutex::new(BTreeMap::new());
    if let Some(known) = KNOWN.lock().get(&TypeId::of::<T>()) {
        return *known;
    }

    let name = type_name::<T>();
    let search = CellSearch::default();
    search.visit(name);
    for opens_newtypes in [false, true] {
        let cells = Some(CellSearch { opens_newtypes, ..search.clone() });
        trace_with::<T>(Budget { cells, ..Budget::default() }, &mut drop);
    }

    let reason = match search.has_found.get() {
        true => Some("it has a cell, a lock or an atomic; use plain fields"),
        false if !Shape::of::<T>().is_known() => {
            Some("a field that rejects made-up values hides the later ones; make it the last one")
        }
        false => None,
    };
    if let Some(reason) = reason {
        tracing::warn!(
            "each checkpoint saves all values of the type {name}, not only the changed ones: {reason}"
        );
    }
    KNOWN.lock().insert(TypeId::of::<T>(), reason.is_some());
    reason.is_some()
}

#[cfg(test)]
mod tests {
    use super::has_interior_mutability;
    use serde::{Deserialize, Serialize};
    use std::cell::{Cell, RefCell};
    use std::sync::atomic::AtomicU64;

    #[derive(Serialize, Deserialize)]
    struct Newtype(RefCell<String>);

    #[derive(Serialize, Deserialize)]
    enum Variants {
        Plain(u64),
        Counted(Option<AtomicU64>),
    }

    #[derive(Serialize, Deserialize)]
    struct Fields {
        name: String,
        counts: Vec<Cell<u64>>,
    }

    #[derive(Serialize, Deserialize)]
    struct Cached {
        children: Vec<Cached>,
        #[serde(skip)]
        _sum: Cell<u64>,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(try_from = "String")]
    struct Iban(String);

    impl TryFrom<String> for Iban {
        type Error = &'static str;

        fn try_from(text: String) -> Result<Self, Self::Error> {
            text.starts_with("DE89").then_some(Iban(text)).ok_or("it is no IBAN")
        }
    }

    #[test]
    fn a_cell_is_found_wherever_it_is_saved() {
        assert!(has_interior_mutability::<Cell<u8>>());
        assert!(has_interior_mutability::<(u8, Newtype)>());
        assert!(has_interior_mutability::<Variants>());
        assert!(has_interior_mutability::<Vec<Fields>>());
        assert!(has_interior_mutability::<(Iban, Fields)>());

        assert!(!has_interior_mutability::<(String, Vec<u64>)>());
        assert!(!has_interior_mutability::<Cached>());
        assert!(!has_interior_mutability::<(u64, Iban)>());
    }
}
