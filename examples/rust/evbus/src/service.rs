//! The log, metrics, delivery reports and password rotation.
//!
//! ```
//! use evbus::service::{set_log, Service};
//! use evbus::{sys, Bus, Draft};
//!
//! set_log(sys::EVBUS_LOG_WARNING, |_level, line| eprintln!("{line}"))?;
//! let bus = Bus::open([("bus.name", "shop"), ("bus.mode", "local-only")])?;
//! bus.send_report(Draft::new("order.paid"), 0, |result| match result {
//!     Ok(report) => println!("published {}", report.event.id()),
//!     Err(failure) if failure.outcome == sys::EVBUS_UNKNOWN => eprintln!("in doubt: {failure}"),
//!     Err(failure) => eprintln!("not published: {failure}"),
//! })?;
//! bus.close(std::time::Duration::from_secs(5))?;
//! # Ok::<(), evbus::Error>(())
//! ```
use crate::error::{c, check, taken};
use crate::{sys, Bus, Draft, Error, Event};
use std::ffi::CStr;
use std::fmt;
use std::os::raw::{c_char, c_int, c_void};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::ptr::{null_mut, NonNull};

/// Sets the logger of all buses that are opened later. `level` is one of `EVBUS_LOG_*` in [`sys`].
///
/// Several threads may call `log` at a time. It is never dropped, because a bus can still log after
/// its last clone has been dropped.
pub fn set_log<F>(level: i32, log: F) -> Result<(), Error>
where
    F: Fn(i32, &str) + Send + Sync + 'static,
{
    // SAFETY: on_log() gets a pointer to F, which stays valid.
    unsafe { hand_over(log, |user| sys::evbus_set_log(null_mut(), level, Some(on_log::<F>), user)) }
        .map(drop)
}

/// The delivery report of an event that was published.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    pub event: Event,
    /// `EVBUS_ACKED`, or `EVBUS_LOCAL_DONE` if the event did not need Redis.
    pub outcome: i32,
    /// The number of connections and groups that received it, -1 if unknown, or `EVBUS_DUPLICATE`.
    pub receivers: i64,
}

/// The delivery report of an event that Redis has not acknowledged.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeliveryError {
    pub event: Event,
    /// `EVBUS_UNKNOWN` if the event may have been published. Otherwise `EVBUS_FAILED`,
    /// `EVBUS_EXPIRED` or `EVBUS_EVICTED`.
    pub outcome: i32,
    pub error: Error,
}

impl fmt::Display for DeliveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl std::error::Error for DeliveryError {}

/// More methods of [`Bus`]. As a trait, they do not hide a program's own methods of the same names.
pub trait Service {
    /// The metrics in the text format of Prometheus.
    fn metrics_text(&self) -> Result<String, Error>;

    /// Sets the password for later connections. Open connections are not affected.
    fn set_password(&self, password: &str) -> Result<(), Error>;

    /// Publishes like [`Bus::send`]. Unless that fails, the bus's loop calls `done` with the delivery
    /// report, so `done` must not block. The call fails if the bus has no Redis, and the report if
    /// nothing has stored or received the event, unless flags or settings ask for a local or
    /// unstored event.
    fn send_report<F>(&self, draft: Draft, flags: i32, done: F) -> Result<i32, Error>
    where
        F: FnOnce(Result<Report, DeliveryError>) + Send + 'static;
}

impl Service for Bus {
    fn metrics_text(&self) -> Result<String, Error> {
        taken(unsafe { sys::evbus_metrics_text(self.raw()) })
    }

    fn set_password(&self, password: &str) -> Result<(), Error> {
        let password = c(password)?;
        check(unsafe { sys::evbus_set_password(self.raw(), password.as_ptr()) }).map(drop)
    }

    fn send_report<F>(&self, draft: Draft, flags: i32, done: F) -> Result<i32, Error>
    where
        F: FnOnce(Result<Report, DeliveryError>) + Send + 'static,
    {
        let event = draft.finish()?;
        // SAFETY: C calls on_report() once if it accepts the event, and otherwise never.
        unsafe {
            hand_over(done, |user| {
                sys::evbus_publish_report(
                    self.raw(),
                    event.raw(),
                    flags | sys::EVBUS_CONFIRM,
                    Some(on_report::<F>),
                    user,
                )
            })
        }
    }
}

/// Passes a boxed callback to a C function, and drops it if that fails.
///
/// # Safety
/// If `register` fails, it neither keeps nor frees the pointer.
unsafe fn hand_over<F>(
    callback: F,
    register: impl FnOnce(*mut c_void) -> c_int,
) -> Result<c_int, Error> {
    let user = Box::into_raw(Box::new(callback));
    let result = check(register(user.cast()));
    if result.is_err() {
        drop(Box::from_raw(user));
    }
    result
}

// A panic must not unwind through C. The panic hook has already reported it.
unsafe extern "C" fn on_log<F: Fn(i32, &str)>(
    level: c_int,
    line: *const c_char,
    user: *mut c_void,
) {
    let (log, line) = (&*user.cast::<F>(), CStr::from_ptr(line).to_string_lossy());
    let _ = catch_unwind(AssertUnwindSafe(|| log(level, &line)));
}

unsafe extern "C" fn on_report<F: FnOnce(Result<Report, DeliveryError>)>(
    event: *mut sys::evbus_event,
    outcome: c_int,
    code: c_int,
    receivers: i64,
    user: *mut c_void,
) {
    let done = Box::from_raw(user.cast::<F>());
    let event = Event::from_raw(NonNull::new_unchecked(sys::evbus_event_ref(event)));
    let result = match check(code) {
        Ok(_) => Ok(Report { event, outcome, receivers }),
        Err(error) => Err(DeliveryError { event, outcome, error }),
    };

    let _ = catch_unwind(AssertUnwindSafe(|| done(result)));
}
