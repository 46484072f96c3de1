//! Panics become errors. Marks on the stack note the operator and the record in which a panic began.

use super::{Error, Result, known_origin};
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::sync::Once;
use std::thread;

#[derive(Default)]
pub(super) struct Site {
    pub(super) operator: Option<String>,
    pub(super) origin: Option<String>,
    /// File, line and column of the panic.
    pub(super) location: Option<String>,
    /// `true` if the code processed no record.
    pub(super) is_no_record: bool,
}

thread_local! {
    pub(super) static SITE: RefCell<Site> =
        const { RefCell::new(Site { operator: None, origin: None, location: None, is_no_record: false }) };
    static CATCHING: Cell<bool> = const { Cell::new(false) };
}

/// Runs code and turns a panic into an error with operator, origin and message.
#[inline]
pub fn catch<R>(code: impl FnOnce() -> Result<R>) -> Result<R> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            // The process has only one hook, and other threads must report their panics as before.
            if !CATCHING.get() {
                return before(info);
            }

            // Only the hook learns the location. The payload doesn't have it.
            let location = info.location().map(ToString::to_string);
            SITE.with_borrow_mut(|site| site.location = location);
        }));
    });

    // Calls may be nested: operators catch panics of user code within a subtask's turn.
    let outer = CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(code));
    CATCHING.set(outer);

    result.unwrap_or_else(|payload| Err(Error::from_panic(payload.as_ref())))
}

/// Notes an operator's name if a panic unwinds through it. The innermost mark wins. The mark refers to the field that
/// holds the name, so nothing must be kept in a register without a panic.
pub struct PanicMark<'a>(&'a Rc<str>);

impl<'a> PanicMark<'a> {
    /// Marks the code until [`PanicMark::disarm`].
    #[inline(always)]
    pub fn new(operator: &'a Rc<str>) -> Self {
        PanicMark(operator)
    }

    /// Ends the marked code without noting anything.
    #[inline(always)]
    pub fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for PanicMark<'_> {
    #[inline(always)]
    fn drop(&mut self) {
        remember_operator(self.0);
    }
}

#[cold]
#[inline(never)]
fn remember_operator(name: &Rc<str>) {
    if !thread::panicking() {
        return;
    }
    SITE.with_borrow_mut(|site| {
        site.operator.get_or_insert_with(|| name.to_string());
    });
}

/// Notes an operator's name like [`PanicMark`], and that its code processes no record, such as a timer.
pub struct HookMark<'a>(&'a Rc<str>);

impl<'a> HookMark<'a> {
    /// Marks the code until [`HookMark::disarm`].
    #[inline(always)]
    pub fn new(operator: &'a Rc<str>) -> Self {
        HookMark(operator)
    }

    /// Ends the marked code without noting anything.
    #[inline(always)]
    pub fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for HookMark<'_> {
    #[cold]
    fn drop(&mut self) {
        remember_operator(self.0);
        if thread::panicking() {
            SITE.with_borrow_mut(|site| site.is_no_record = true);
        }
    }
}

/// Notes the position in a batch if a panic unwinds through it.
pub struct OriginMark<F: Fn() -> String>(pub F);

impl<F: Fn() -> String> OriginMark<F> {
    /// Ends the marked code without noting anything.
    #[inline(always)]
    pub fn disarm(self) {
        std::mem::forget(self);
    }
}

impl<F: Fn() -> String> Drop for OriginMark<F> {
    #[cold]
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }

        let origin = known_origin((self.0)());
        SITE.with_borrow_mut(|site| {
            site.origin = site.origin.take().or(origin);
        });
    }
}
