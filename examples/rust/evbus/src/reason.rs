//! Why a handler has failed.
use crate::event::Event;
use crate::subscription::Handled;
use evbus_sys as sys;
use std::any::{type_name, Any, TypeId};
use std::error::Error;
use std::ffi::CString;
use std::fmt::Display;
use std::io::{self, Write};
use std::marker::PhantomData;
use std::mem::transmute;

/// What a failed handler needs to refuse a request.
pub(crate) struct Responder {
    bus: *mut sys::evbus, // the library keeps it alive during each call
    is_observer: bool,
    has_claim: bool,
}

impl Responder {
    pub(crate) fn new(bus: *mut sys::evbus, pattern: &str, options: &str) -> Responder {
        let is_observer = pattern.contains(['*', '>']) || pattern.starts_with("glob:");
        Responder { bus, is_observer, has_claim: options.contains("claim=") }
    }

    /// Writes the reason to standard error and fails a group's event. Refuses a request, unless the
    /// handler only observes it or a group runs it again.
    pub(crate) fn fail(&self, event: &Event, reason: &str) -> Handled {
        let (kind, id) = (event.kind(), event.id());
        let _ = writeln!(io::stderr(), "evbus: the handler of {kind} {id} failed: {reason}");
        let reason = CString::new(reason.replace('\0', " ")).unwrap_or_default();
        unsafe { sys::evbus_event_fail(event.raw(), -1, reason.as_ptr()) };
        let is_last = unsafe { sys::evbus_event_is_last_attempt(event.raw()) } == 1;
        if event.is_request() && is_last && !self.is_observer {
            unsafe { sys::evbus_reply_error(self.bus, event.raw(), reason.as_ptr()) };
            if self.has_claim {
                return Handled::Done; // only success ends its retries
            }
        }
        Handled::Failed
    }
}

pub(crate) fn of_panic(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    format!("panic: {}", text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message"))
}

/// Handlers may return errors of any type, so `E` cannot be required to implement `Display`.
pub(crate) fn of_error<E>(error: &E) -> String {
    text_if::<&str, E>(error)
        .or_else(|| text_if::<String, E>(error))
        .or_else(|| text_if::<Box<dyn Error>, E>(error))
        .or_else(|| text_if::<Box<dyn Error + Send + Sync>, E>(error))
        .or_else(|| text_if::<io::Error, E>(error))
        .or_else(|| text_if::<crate::Error, E>(error))
        .unwrap_or_else(|| format!("an error of type {}", type_name::<E>()))
}

fn text_if<T: Display + 'static, E>(error: &E) -> Option<String> {
    // SAFETY: the types differ at most in lifetimes, and nothing borrowed outlives this call.
    (type_id::<E>() == TypeId::of::<T>())
        .then(|| unsafe { &*(error as *const E).cast::<T>() }.to_string())
}

/// `TypeId::of()` for a type that need not be `'static`.
fn type_id<T>() -> TypeId {
    trait Identified {
        fn id(&self) -> TypeId
        where
            Self: 'static;
    }
    impl<T> Identified for PhantomData<T> {
        fn id(&self) -> TypeId
        where
            Self: 'static,
        {
            TypeId::of::<T>()
        }
    }
    // SAFETY: the marker holds no data that could be used beyond its lifetime.
    unsafe { transmute::<&dyn Identified, &(dyn Identified + 'static)>(&PhantomData::<T>) }.id()
}
