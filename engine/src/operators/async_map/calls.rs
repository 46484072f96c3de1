//! The calls in flight of one subtask, and how they wake it.

use crate::error::catch;
use crate::sync::Mutex;
use crate::waker::Waker as SubtaskWaker;
use std::collections::HashMap;
use std::fmt::Display;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};

/// Stands for the record's number in the first poll of a call, when the record may not have one yet.
const FIRST_POLL: u64 = u64::MAX;

/// The numbers of calls that can make progress. Their wakers add them, from any thread.
struct Ready {
    numbers: Mutex<Vec<u64>>,
    /// `true` if there are numbers; read without the lock.
    any: AtomicBool,
    subtask: SubtaskWaker,
}

impl Ready {
    fn add(&self, number: u64) {
        self.numbers.lock().push(number);
        self.any.store(true, SeqCst);
    }
}

/// The waker of one call.
struct CallWaker {
    number: u64,
    ready: Arc<Ready>,
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        // The call is polled again in any case, then with a waker that has its number.
        if self.number != FIRST_POLL {
            self.ready.add(self.number);
            self.ready.subtask.wake();
        }
    }
}

/// A pinned call. Its allocation is reused once the call has its result.
pub(super) type Pinned<Fut> = Pin<Box<Option<Fut>>>;

/// The result of a call after its first poll, or the call if it has none yet.
pub(super) type FirstPoll<O, Fut> = Result<Result<O, String>, Pinned<Fut>>;

struct Call<Fut> {
    future: Pinned<Fut>,
    waker: Waker,
}

/// The calls in flight, by the numbers of their records.
pub(super) struct Calls<Fut> {
    running: HashMap<u64, Call<Fut>>,
    ready: Arc<Ready>,
    first: Waker,
    /// Allocation for the next call, so that calls which finish at their first poll allocate nothing.
    spare: Pinned<Fut>,
    /// Numbers that were taken from `ready`.
    next: Vec<u64>,
    /// `true` if `next` was filled from `ready` in this turn.
    refilled: bool,
}

/// Polls a call, after `make` has created it if necessary. A panic becomes the call's error and doesn't affect the others.
#[inline(always)]
fn poll<O, E: Display, Fut: Future<Output = Result<O, E>>>(
    future: &mut Pinned<Fut>,
    waker: &Waker,
    make: impl FnOnce(&mut Pinned<Fut>),
) -> Option<Result<O, String>> {
    let mut context = Context::from_waker(waker);
    let polled = catch(|| {
        make(future);
        let future = future.as_mut().as_pin_mut();
        Ok(future.map_or(Poll::Pending, |future| future.poll(&mut context)))
    });

    match polled {
        Ok(Poll::Pending) => None,
        Ok(Poll::Ready(result)) => Some(result.map_err(|error| error.to_string())),
        Err(panic) => Some(Err(panic.message().to_owned())),
    }
}

impl<Fut> Calls<Fut> {
    /// Creates an empty set, whose calls wake `subtask`.
    pub fn new(subtask: SubtaskWaker) -> Self {
        let ready =
            Arc::new(Ready { numbers: Mutex::default(), any: AtomicBool::new(false), subtask });
        let first = CallWaker { number: FIRST_POLL, ready: ready.clone() };

        Calls {
            running: HashMap::new(),
            ready,
            first: Waker::from(Arc::new(first)),
            spare: Box::pin(None),
            next: Vec::new(),
            refilled: false,
        }
    }

    /// Allows calls that were woken to be polled again.
    pub fn begin_turn(&mut self) {
        self.refilled = false;
    }

    /// Returns `true` if a call can make progress in this turn.
    pub fn are_ready(&self) -> bool {
        !self.next.is_empty() || !self.refilled && self.ready.any.load(SeqCst)
    }

    /// Returns the number of calls.
    pub fn count(&self) -> usize {
        self.running.len()
    }

    /// Stops the call for a record and drops its future. Returns `false` if there is none.
    pub fn stop(&mut self, number: u64) -> bool {
        self.running.remove(&number).is_some()
    }
}

impl<O, E: Display, Fut: Future<Output = Result<O, E>>> Calls<Fut> {
    /// Makes a call and polls it once.
    #[inline(always)]
    pub fn try_now(&mut self, make: impl FnOnce() -> Fut) -> FirstPoll<O, Fut> {
        let Some(result) = poll(&mut self.spare, &self.first, |slot| slot.set(Some(make()))) else {
            return Err(std::mem::replace(&mut self.spare, Box::pin(None)));
        };

        // The finished call is dropped immediately, and only its memory is kept.
        self.spare.set(None);
        Ok(result)
    }

    /// Adds a call for a record. It is polled with the next ones that are ready.
    pub fn add(&mut self, number: u64, future: Pinned<Fut>) {
        let waker = CallWaker { number, ready: self.ready.clone() };
        let call = Call { future, waker: Waker::from(Arc::new(waker)) };
        self.running.insert(number, call);
        // The waker of the first poll is ignored, so the call must be polled again.
        self.next.push(number);
    }

    /// Polls the calls that can make progress in this turn. Returns the number and the result of one that has finished.
    pub fn next(&mut self) -> Option<(u64, Result<O, String>)> {
        loop {
            let Some(number) = self.next.pop() else {
                // Only once in a turn: a call that wakes itself again and again must not hold up barriers and its own
                // timeout. Its waker has asked for the next turn.
                if self.refilled {
                    return None;
                }
                // The flag is cleared before the list is taken, so no number that comes in between is missed.
                if !self.ready.any.swap(false, SeqCst) {
                    return None;
                }

                self.refilled = true;
                std::mem::swap(&mut self.next, &mut self.ready.numbers.lock());
                continue;
            };

            // A call may be woken more than once, and after it was stopped.
            let Some(call) = self.running.get_mut(&number) else {
                continue;
            };
            if let Some(result) = poll(&mut call.future, &call.waker, |_| ()) {
                self.running.remove(&number);
                return Some((number, result));
            }
        }
    }
}
