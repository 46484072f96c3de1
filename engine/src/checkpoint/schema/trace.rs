//! Derives the schema of a type from its serde implementation. The type is deserialized several
//! times from made-up values, and its requests are written down.
//!
//! Each pass tries another variant of its enums until all have been seen, and another value for a
//! field that has rejected the last one. Recursive types are not followed. If a type rejects all
//! made-up values, the rest of it stays unknown.

use super::interior_mutability::CellSearch;
use super::node::Node;
use super::tracer::Tracer;
use super::values::Offer;
use serde::de::{DeserializeOwned, Error};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

/// Limits for the passes over a type, the nodes of its schema and its depth.
const PASSES: usize = 4_096;
const EARLIER_PASSES: usize = 256;
/// Panics of a type's own code after which it is not traced any further. Each one prints a message.
const PANICS: usize = 3;
pub(super) const NODES: usize = 2_000;
pub(super) const DEPTH: usize = 48;

/// The rules by which a type is traced. Checkpoints hold checksums of what the earlier rules found, so
/// these must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Rules {
    #[default]
    Present,
    /// Each field gets one made-up value. The fields after one that rejects it stay unknown.
    Earlier,
    /// Types with equal names and fields also count as one type, whatever their arguments are.
    EarlierByName,
}

/// Returns the schema of a type, as far as it is known.
pub(super) fn trace<T: DeserializeOwned>(rules: Rules) -> Node {
    trace_values::<T>(rules, &mut drop)
}

/// Traces a type, and calls `keep` with each value that was made.
pub(super) fn trace_values<T: DeserializeOwned>(rules: Rules, keep: &mut dyn FnMut(T)) -> Node {
    trace_with(Budget { rules, ..Budget::default() }, keep)
}

/// Traces a type like [`trace_values`], with the settings of a new budget.
pub(super) fn trace_with<T: DeserializeOwned>(mut budget: Budget, keep: &mut dyn FnMut(T)) -> Node {
    let mut root = Node::Unseen;
    let present = budget.rules == Rules::Present;
    let (passes, panics) = if present { (PASSES, PANICS) } else { (EARLIER_PASSES, 1) };

    let mut panicked = 0;
    for _ in 0..passes {
        // A panic in the previous pass may have left these fields set.
        budget.within = Vec::new();
        budget.cut = 0;
        budget.last = None;

        let from = Tracer { node: &mut root, budget: &mut budget };
        // User code may panic on made-up values.
        let result =
            catch_unwind(AssertUnwindSafe(|| T::deserialize(from).map(&mut *keep).is_ok()));
        panicked += usize::from(result.is_err());
        if panicked == panics {
            if present {
                break;
            }
            return Node::Unseen;
        }

        if let (Some(last), Ok(false) | Err(_)) = (&budget.last, result) {
            last.reject();
        }
        if !root.is_open() {
            break;
        }
    }

    root
}

#[derive(Default)]
pub(super) struct Budget {
    pub rules: Rules,
    /// Some types have another form for people. Stored names need that of bincode, which is `false`.
    pub is_human_readable: bool,
    pub nodes: usize,
    /// The types that are being deserialized: the name and the fields of each, and a variant that
    /// works.
    pub within: Vec<(&'static str, &'static [&'static str], Option<usize>)>,
    /// Greater than zero inside of a recursive type.
    pub cut: usize,
    /// The field that got the last made-up value, which is to blame if the type rejects what it got.
    pub last: Option<Rc<Offer>>,
    pub cells: Option<CellSearch>,
}

/// The type can't be traced any further.
#[derive(Debug)]
pub(super) struct Untraceable;

impl fmt::Display for Untraceable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the type can't be traced")
    }
}

impl std::error::Error for Untraceable {}

impl Error for Untraceable {
    fn custom<M: fmt::Display>(_: M) -> Self {
        Untraceable
    }
}
