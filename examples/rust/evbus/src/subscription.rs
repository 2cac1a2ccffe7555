//! Subscriptions and their handlers.
use crate::bus::Handle;
use crate::error::{c, check, ms, view, Result};
use crate::event::Event;
use crate::reason::{self, Responder};
use evbus_sys as sys;
use std::any::{type_name, TypeId};
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::mem::size_of;
use std::mem::ManuallyDrop;
use std::os::raw::{c_int, c_void};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::ptr::NonNull;
use std::slice;
use std::sync::Weak;
use std::time::Duration;

/// What became of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handled {
    Done,
    /// The program has kept the event of a group and will call [`Event::ack`] or [`Event::nack`].
    Later,
    /// A group delivers it again. The same is true after an `Err` or a panic.
    Failed,
}

/// What a handler may return: nothing, [`Handled`], or a `Result` with one of them.
///
/// The text of an `Err` is written to standard error and becomes the reason of a dead letter. The
/// error must be a string, a `Box<dyn Error>`, an `io::Error` or an [`Error`](crate::Error) for that;
/// of other types, only the name is known. An `Err` or a panic may also refuse a request: see
/// `man 7 evbus_languages`.
pub trait Outcome {
    fn outcome(self) -> Handled;

    /// Why the handler has failed, if it has.
    fn failure_reason(&self) -> Option<String> {
        None
    }
}

impl Outcome for () {
    fn outcome(self) -> Handled {
        Handled::Done
    }
}

impl Outcome for Handled {
    fn outcome(self) -> Handled {
        self
    }
}

impl<T: Outcome, E> Outcome for std::result::Result<T, E> {
    fn outcome(self) -> Handled {
        self.map_or(Handled::Failed, Outcome::outcome)
    }

    fn failure_reason(&self) -> Option<String> {
        self.as_ref().map_or_else(|error| Some(reason::of_error(error)), Outcome::failure_reason)
    }
}

/// Ends when it is dropped. Dropping it waits for its handler, except inside handlers.
#[must_use = "a subscription ends when it is dropped"]
pub struct Subscription {
    raw: NonNull<sys::evbus_sub>,
    bus: Weak<Handle>,
}

// SAFETY: any function of C may be called from any thread.
unsafe impl Send for Subscription {}
unsafe impl Sync for Subscription {}

impl Subscription {
    pub(crate) fn new(raw: NonNull<sys::evbus_sub>, bus: Weak<Handle>) -> Subscription {
        Subscription { raw, bus }
    }

    pub fn raw(&self) -> *mut sys::evbus_sub {
        self.raw.as_ptr()
    }

    /// Until Redis has confirmed it.
    pub fn wait(&self, timeout: Duration) -> Result<()> {
        check(unsafe { sys::evbus_sub_wait(self.raw(), ms(timeout)) }).map(drop)
    }

    pub fn pattern(&self) -> &str {
        unsafe { view(sys::evbus_sub_pattern(self.raw())) }.unwrap_or_default()
    }

    /// Such as "delivered" or "failed"; -1 for unknown names.
    pub fn stat(&self, name: &str) -> i64 {
        c(name).map_or(-1, |name| unsafe { sys::evbus_sub_stat(self.raw(), name.as_ptr()) })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        // The handler may own the last clone of the bus. The library drops the handler in a
        // callback, where freeing the bus would discard the results of its last jobs.
        let bus = self.bus.upgrade();
        if let Some(bus) = &bus {
            bus.note_crash_if_dying();
        }
        unsafe { sys::evbus_unsubscribe(self.raw()) };
    }
}

/// What the library keeps for a subscription.
pub(crate) type Kept<F> = (Responder, F);

/// Calls the handler that `user` points to.
pub(crate) unsafe extern "C" fn handle<F, O>(
    _: *mut sys::evbus_sub,
    event: *mut sys::evbus_event,
    user: *mut c_void,
) -> c_int
where
    F: Fn(&Event) -> O,
    O: Outcome,
{
    let event = ManuallyDrop::new(Event::from_raw(NonNull::new_unchecked(event))); // borrowed
    let (responder, handler) = &*user.cast::<Kept<F>>();
    let call = || {
        let result = handler(&event);
        match result.failure_reason().map(|text| responder.fail(&event, &text)) {
            Some(Handled::Done) => Handled::Done,
            _ => result.outcome(),
        }
    };
    let handled = catch_unwind(AssertUnwindSafe(call))
        .unwrap_or_else(|panic| responder.fail(&event, &reason::of_panic(&*panic)));
    match handled {
        Handled::Done => sys::EVBUS_OK,
        Handled::Later => sys::EVBUS_LATER,
        Handled::Failed => -1,
    }
}

/// Frees the handler that `user` points to.
pub(crate) unsafe extern "C" fn free<F>(user: *mut c_void) {
    let _ = catch_unwind(AssertUnwindSafe(|| drop(Box::from_raw(user.cast::<Kept<F>>()))));
}

/// Adds the option `handler`, by which the library refuses a second handler in one group. The
/// address of `handle` would not do, because the compiler may merge or duplicate its instances.
pub(crate) fn with_identity<F: 'static>(options: &str, handler: &F) -> String {
    if !options.contains("group") || options.contains("handler=") {
        return options.to_owned();
    }
    let mut hasher = DefaultHasher::new();
    TypeId::of::<F>().hash(&mut hasher);
    if !type_name::<F>().contains("{closure") {
        // SAFETY: any other `Fn` is a function, which has no bytes, or a pointer without padding.
        let bytes = unsafe { slice::from_raw_parts((handler as *const F).cast(), size_of::<F>()) };
        hasher.write(bytes);
    }
    format!("handler={:x} {options}", hasher.finish())
}
