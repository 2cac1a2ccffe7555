//! The event that an asynchronous task is handling.
use crate::event::Event;
use evbus_sys as sys;
use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::ptr;
use std::task::{Context, Poll};

thread_local! {
    static CURRENT: Cell<*const sys::evbus_event> = const { Cell::new(ptr::null()) };
}

/// The event of the scope that this thread is polling, or null.
pub(crate) fn current() -> *const sys::evbus_event {
    CURRENT.with(Cell::get)
}

/// Restores the outer scope, also after a panic.
struct Outer(*const sys::evbus_event);

impl Drop for Outer {
    fn drop(&mut self) {
        CURRENT.with(|current| current.set(self.0));
    }
}

/// The future of [`Event::scope`].
#[must_use = "futures do nothing unless they are awaited"]
pub struct Scope<F> {
    event: Event,
    work: Pin<Box<F>>,
}

impl<F: Future> Future for Scope<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let _outer = Outer(CURRENT.with(|current| current.replace(self.event.raw())));
        self.work.as_mut().poll(context)
    }
}

impl Event {
    /// Runs a future as the handler of this event, on any executor. This event is the
    /// [`input`](crate::Draft::input) of what the future publishes, also after an `await`.
    ///
    /// ```
    /// async fn handle(bus: &evbus::Bus, job: evbus::Event) -> evbus::Result<()> {
    ///     job.scope(async { bus.publish("invoice.sent", None) }).await?;
    ///     job.ack()
    /// }
    /// ```
    pub fn scope<F: Future>(&self, work: F) -> Scope<F> {
        Scope { event: self.clone(), work: Box::pin(work) }
    }
}
