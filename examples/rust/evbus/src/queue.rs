//! Queues: the program takes events when it is ready.
use crate::bus::Handle;
use crate::error::{c, check, made, ms, view, Result};
use crate::event::Event;
use crate::subscription::Subscription;
use evbus_sys as sys;
use std::os::raw::c_int;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Weak;
use std::time::Duration;

/// Only one loop takes a final answer. The others check `Queue::ends` at this interval.
const END_CHECK_MS: c_int = 500;

/// Collects the events of its subscriptions. Several threads may take events from it.
///
/// Subscribe to groups with `ack=call`: a job has then failed unless its [`Event::ack`] was called.
/// Otherwise it is handled when its thread takes the next event.
///
/// ```
/// # let bus = evbus::Bus::open([("bus.name", "shop")])?;
/// let queue = bus.queue("")?;
/// let _orders = queue.subscribe("order.*", "")?;
/// # bus.publish("order.new", None)?;
/// # bus.close(std::time::Duration::from_secs(5))?;
/// for event in &queue { // until the bus is closed
///     println!("{}", event.kind());
/// }
/// # Ok::<(), evbus::Error>(())
/// ```
pub struct Queue {
    raw: NonNull<sys::evbus_queue>,
    bus: Weak<Handle>,
    /// How often a loop has seen the last subscription end.
    ends: AtomicUsize,
}

// SAFETY: any function of C may be called from any thread; only the last owner frees the queue.
unsafe impl Send for Queue {}
unsafe impl Sync for Queue {}

impl Queue {
    pub(crate) fn new(raw: NonNull<sys::evbus_queue>, bus: Weak<Handle>) -> Queue {
        Queue { raw, bus, ends: AtomicUsize::new(0) }
    }

    pub fn raw(&self) -> *mut sys::evbus_queue {
        self.raw.as_ptr()
    }

    pub fn subscribe(&self, pattern: &str, options: &str) -> Result<Subscription> {
        let (pattern, options) = (c(pattern)?, c(options)?);
        made(unsafe {
            sys::evbus_queue_subscribe(self.raw(), pattern.as_ptr(), options.as_ptr(), 0)
        })
        .map(|sub| Subscription::new(sub, self.bus.clone()))
    }

    /// `None` if there was no event in time. [`Duration::MAX`] has no limit.
    pub fn next(&self, timeout: Duration) -> Result<Option<Event>> {
        self.take(ms(timeout))
    }

    fn take(&self, timeout_ms: c_int) -> Result<Option<Event>> {
        let mut event = ptr::null_mut();
        check(unsafe {
            sys::evbus_queue_next(self.raw(), timeout_ms, &mut event, ptr::null_mut())
        })?;
        // SAFETY: an event that was taken is ours.
        Ok(NonNull::new(event).map(|event| unsafe { Event::from_raw(event) }))
    }

    fn has_subscriptions(&self) -> bool {
        unsafe { sys::evbus_queue_stat(self.raw(), b"subscriptions\0".as_ptr().cast()) > 0 }
    }

    /// A descriptor that can be polled and belongs to the queue.
    pub fn fd(&self) -> Result<c_int> {
        check(unsafe { sys::evbus_queue_fd(self.raw()) })
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        if let Some(bus) = self.bus.upgrade() {
            bus.note_crash_if_dying();
        }
        unsafe { sys::evbus_queue_free(self.raw()) }
    }
}

impl<'a> IntoIterator for &'a Queue {
    type Item = Event;
    type IntoIter = Events<'a>;

    fn into_iter(self) -> Events<'a> {
        Events { queue: self, ends_before: self.ends.load(Ordering::SeqCst) }
    }
}

/// The events of a queue, until the bus is closed and the queue is empty.
///
/// It skips the final answer of a subscription with `ack=explicit`, and ends there if no
/// subscription or event remains.
///
/// # Panics
/// If it would wait for ever: in a handler on the bus's loop, or in a child of `fork()`.
pub struct Events<'a> {
    queue: &'a Queue,
    ends_before: usize,
}

fn is_final_answer(event: &Event) -> bool {
    // SAFETY: the text lives as long as the event.
    event.kind() == "evbus.answer"
        && unsafe { view(sys::evbus_answer_text(event.raw())) } == Some("ended")
}

impl Iterator for Events<'_> {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        let queue = self.queue;
        loop {
            let is_ending =
                queue.ends.load(Ordering::SeqCst) != self.ends_before && !queue.has_subscriptions();
            match queue.take(if is_ending { 0 } else { END_CHECK_MS }) {
                Ok(Some(event)) if !is_final_answer(&event) => {
                    unsafe { sys::evbus_queue_set_cause(queue.raw(), event.raw()) };
                    return Some(event);
                }
                Ok(Some(_)) if !queue.has_subscriptions() => {
                    queue.ends.fetch_add(1, Ordering::SeqCst);
                }
                Ok(None) if is_ending => return None,
                Ok(_) => {}
                Err(error) if error.code() == sys::EVBUS_ECLOSED => return None,
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// Events published after the loop inherit no ids from an event that the program keeps.
impl Drop for Events<'_> {
    fn drop(&mut self) {
        unsafe { sys::evbus_queue_set_cause(self.queue.raw(), ptr::null_mut()) };
    }
}
