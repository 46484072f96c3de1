//! Operator state: lists that belong to subtasks and not to keys. They are redistributed when the parallelism changes.

use crate::checkpoint::{StateValue, StateVisitor};
use crate::error::{Error, Result};
use std::cell::RefCell;
use std::rc::Rc;

/// The way in which elements are distributed over the subtasks of a later attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ListMode {
    RoundRobin,
    Union,
}

/// The operator states of an operator, which declares them when it opens; see
/// [`crate::build::OpenContext::operator_states`].
///
/// ```
/// use tidegate::prelude::*;
///
/// /// Sends records on in batches of a hundred.
/// #[derive(Clone)]
/// struct InBatches;
///
/// impl ProcessFunction<u64> for InBatches {
///     type Out = Vec<u64>;
///     type State = ElementsState<u64>;
///
///     fn open(&mut self, context: &mut OpenContext<'_>) -> Result<Self::State> {
///         context.operator_states().list("waiting")
///     }
///
///     fn process<C: Collector<Vec<u64>>>(
///         &mut self,
///         waiting: &mut Self::State,
///         cx: &RecordContext<'_>,
///         value: u64,
///         out: &mut C,
///     ) -> Result {
///         waiting.add(value);
///         match waiting.len() {
///             100 => out.collect(cx.timestamp(), waiting.take()),
///             _ => Ok(()),
///         }
///     }
/// }
/// ```
#[derive(Default)]
pub struct OperatorStates(Vec<Rc<dyn Declared>>);

/// A declared state without its type.
trait Declared {
    fn name(&self) -> &str;

    fn state(&self, visitor: &mut StateVisitor<'_>) -> Result;
}

struct Elements<T> {
    name: String,
    mode: ListMode,
    elements: RefCell<Vec<T>>,
}

impl<T: StateValue> Declared for Elements<T> {
    fn name(&self) -> &str {
        &self.name
    }

    fn state(&self, visitor: &mut StateVisitor<'_>) -> Result {
        let elements = &mut *self.elements.borrow_mut();
        if visitor.has_saved(&self.name) {
            // `open` may have added elements for a start without state. They must not mix with restored ones.
            elements.clear();
        }

        match self.mode {
            ListMode::RoundRobin => visitor.list(&self.name, elements),
            ListMode::Union => visitor.union(&self.name, elements),
        }
    }
}

impl OperatorStates {
    /// Declares a list whose elements are distributed round-robin over the subtasks of a later attempt.
    pub fn list<T: StateValue>(&mut self, name: &str) -> Result<ElementsState<T>> {
        self.declare(name, ListMode::RoundRobin)
    }

    /// Declares a union list: each subtask of a later attempt gets the elements of all subtasks. It must drop those
    /// that it does not need, because elements that all subtasks keep multiply with every restart.
    pub fn union<T: StateValue>(&mut self, name: &str) -> Result<ElementsState<T>> {
        self.declare(name, ListMode::Union)
    }

    fn declare<T: StateValue>(&mut self, name: &str, mode: ListMode) -> Result<ElementsState<T>> {
        if self.0.iter().any(|state| state.name() == name) {
            return Err(Error::user(format_args!(
                "two states without keys are named '{name}'; give each state its own name"
            )));
        }

        let elements =
            Rc::new(Elements { name: name.to_owned(), mode, elements: RefCell::default() });
        self.0.push(elements.clone());
        Ok(ElementsState(elements))
    }

    /// Returns `true` if no state was declared.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names of all states.
    pub fn names(&self) -> Vec<&str> {
        self.0.iter().map(|state| state.name()).collect()
    }

    /// Saves or loads all states; see [`crate::operator::Operator::state`].
    pub fn state(&mut self, visitor: &mut StateVisitor<'_>) -> Result {
        self.0.iter().try_for_each(|state| state.state(visitor))
    }
}

/// Elements that belong to a subtask and not to a key. Clones are handles of the same state.
pub struct ElementsState<T>(Rc<Elements<T>>);

impl<T> Clone for ElementsState<T> {
    fn clone(&self) -> Self {
        ElementsState(self.0.clone())
    }
}

impl<T: StateValue> ElementsState<T> {
    /// Calls `look` with the elements. `look` must not use the same state again.
    pub fn with<R>(&self, look: impl FnOnce(&[T]) -> R) -> R {
        look(&self.0.elements.borrow())
    }

    /// Returns a copy of the elements.
    pub fn get(&self) -> Vec<T>
    where
        T: Clone,
    {
        self.with(<[T]>::to_vec)
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.with(<[T]>::len)
    }

    /// Returns `true` if there are no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends an element.
    #[inline(always)]
    pub fn add(&self, element: T) {
        self.0.elements.borrow_mut().push(element);
    }

    /// Changes the elements and returns the result of `change`. `change` must not use the same state again.
    pub fn update<R>(&self, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
        change(&mut self.0.elements.borrow_mut())
    }

    /// Replaces the elements.
    pub fn set(&self, elements: Vec<T>) {
        self.update(|all| *all = elements);
    }

    /// Removes and returns all elements.
    pub fn take(&self) -> Vec<T> {
        self.update(std::mem::take)
    }

    /// Removes all elements.
    pub fn clear(&self) {
        self.update(Vec::clear);
    }
}
