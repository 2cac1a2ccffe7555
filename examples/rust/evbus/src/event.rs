//! Events: [`Draft`] before they are published, [`Event`] from then on.
use crate::error::{c, check, delay_ms, long_ms, made, taken, view, Result};
use evbus_sys as sys;
use std::ffi::CString;
use std::fmt;
use std::os::raw::{c_char, c_int};
use std::ptr::NonNull;
use std::slice;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A published event. Clones are the same event.
pub struct Event(NonNull<sys::evbus_event>);

// SAFETY: published events do not change, and C counts their references atomically.
unsafe impl Send for Event {}
unsafe impl Sync for Event {}

impl Event {
    /// # Safety
    /// `raw` is an event, and the caller gives its reference away.
    pub unsafe fn from_raw(raw: NonNull<sys::evbus_event>) -> Event {
        Event(raw)
    }

    pub fn raw(&self) -> *mut sys::evbus_event {
        self.0.as_ptr()
    }

    fn text(
        &self,
        get: unsafe extern "C" fn(*const sys::evbus_event) -> *const c_char,
    ) -> Option<&str> {
        // SAFETY: the text is valid as long as the event.
        unsafe { view(get(self.raw())) }
    }

    /// Its type, such as "order.new".
    pub fn kind(&self) -> &str {
        self.text(sys::evbus_event_type).unwrap_or_default()
    }

    pub fn id(&self) -> &str {
        self.text(sys::evbus_event_id).unwrap_or_default()
    }

    pub fn source(&self) -> &str {
        self.text(sys::evbus_event_source).unwrap_or_default()
    }

    pub fn version(&self) -> &str {
        self.text(sys::evbus_event_version).unwrap_or_default()
    }

    pub fn correlation(&self) -> &str {
        self.text(sys::evbus_event_correlation).unwrap_or_default()
    }

    /// The id of the event that caused it, if any.
    pub fn cause_id(&self) -> Option<&str> {
        self.text(sys::evbus_event_cause_id)
    }

    /// The id of the publishing bus.
    pub fn node(&self) -> Option<&str> {
        self.text(sys::evbus_event_node)
    }

    /// Its position in the history.
    pub fn position(&self) -> Option<&str> {
        self.text(sys::evbus_event_position)
    }

    pub fn attr(&self, name: &str) -> Option<&str> {
        let name = c(name).ok()?;
        unsafe { view(sys::evbus_event_attr(self.raw(), name.as_ptr())) }
    }

    /// Whether the attribute is a number, a boolean, an object or an array.
    pub fn attr_is_json(&self, name: &str) -> bool {
        let is_json =
            |name: CString| unsafe { sys::evbus_event_attr_is_json(self.raw(), name.as_ptr()) };
        c(name).map_or(0, is_json) > 0
    }

    /// The names and values of all attributes.
    pub fn attrs(&self) -> impl Iterator<Item = (&str, &str)> {
        (0..unsafe { sys::evbus_event_attr_count(self.raw()) }).filter_map(|index| {
            let name = unsafe { view(sys::evbus_event_attr_name(self.raw(), index)) }?;
            Some((name, self.attr(name)?))
        })
    }

    /// A field of JSON data, such as "items.0.name".
    pub fn field(&self, path: &str) -> Option<&str> {
        let path = c(path).ok()?;
        unsafe { view(sys::evbus_event_field(self.raw(), path.as_ptr())) }
    }

    /// JSON text or binary data.
    pub fn data(&self) -> Option<&[u8]> {
        let mut length = 0;
        // SAFETY: the data is valid as long as the event.
        unsafe {
            let data = sys::evbus_event_data(self.raw(), &mut length).cast::<u8>();
            (!data.is_null()).then(|| slice::from_raw_parts(data, length))
        }
    }

    /// The data, if it is JSON.
    pub fn json(&self) -> Option<&str> {
        let is_json = unsafe { sys::evbus_event_is_json(self.raw()) } > 0;
        self.data().filter(|_| is_json).and_then(|data| std::str::from_utf8(data).ok())
    }

    pub fn time(&self) -> SystemTime {
        let us = unsafe { sys::evbus_event_time_us(self.raw()) };
        let distance = Duration::from_micros(us.unsigned_abs());
        if us < 0 {
            UNIX_EPOCH - distance
        } else {
            UNIX_EPOCH + distance
        }
    }

    /// One of `EVBUS_ORIGIN_*` in [`sys`].
    pub fn origin(&self) -> i32 {
        unsafe { sys::evbus_event_origin(self.raw()) }
    }

    pub fn is_request(&self) -> bool {
        unsafe { sys::evbus_event_deadline_ms(self.raw()) > 0 }
    }

    /// How often a group has delivered it, this time included.
    pub fn attempt(&self) -> i32 {
        unsafe { sys::evbus_event_attempt(self.raw()) }
    }

    /// Tells the group that it was handled.
    pub fn ack(&self) -> Result<()> {
        check(unsafe { sys::evbus_event_ack(self.raw()) }).map(drop)
    }

    /// Tells the group that it failed: it comes again after the delay, or after the usual one.
    pub fn nack(&self, delay: Option<Duration>) -> Result<()> {
        let delay = delay.map_or(Ok(-1), delay_ms)?;
        check(unsafe { sys::evbus_event_nack(self.raw(), delay) }).map(drop)
    }

    /// Redelivers a group's job after the delay. It has not failed, and this attempt does not count.
    pub fn postpone(&self, delay: Duration) -> Result<()> {
        check(unsafe { sys::evbus_event_postpone(self.raw(), delay_ms(delay)?) }).map(drop)
    }

    /// Makes a group's event a dead letter without a retry.
    pub fn reject(&self, reason: &str) -> Result<()> {
        check(unsafe { sys::evbus_event_reject(self.raw(), c(reason)?.as_ptr()) }).map(drop)
    }

    /// The whole event.
    pub fn to_json(&self) -> Result<String> {
        taken(unsafe { sys::evbus_event_to_json(self.raw()) })
    }
}

impl Clone for Event {
    fn clone(&self) -> Event {
        unsafe { sys::evbus_event_ref(self.raw()) };
        Event(self.0)
    }
}

impl Drop for Event {
    fn drop(&mut self) {
        unsafe { sys::evbus_event_unref(self.raw()) }
    }
}

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Event").field("kind", &self.kind()).field("id", &self.id()).finish()
    }
}

/// An event to be published. If something cannot be set, publishing returns that error.
///
/// ```
/// # let bus = evbus::Bus::open([("bus.name", "shop")])?;
/// use evbus::{sys, Draft};
/// bus.send(Draft::new("order.new").json(r#"{"id":7}"#).attr("tenant", "7"), sys::EVBUS_LOCAL_ONLY)?;
/// # Ok::<(), evbus::Error>(())
/// ```
#[must_use = "nothing is published yet"]
pub struct Draft {
    event: Result<Event>,
    has_input: bool,
}

impl Draft {
    pub fn new(kind: &str) -> Draft {
        let event = c(kind).and_then(|kind| made(unsafe { sys::evbus_event_new(kind.as_ptr()) }));
        Draft { event: event.map(Event), has_input: false }
    }

    /// The event to publish. Unless it has an input, it gets that of the current [`Event::scope`].
    pub(crate) fn finish(self) -> Result<Event> {
        let input = crate::scope::current();
        if self.has_input || input.is_null() {
            return self.event;
        }
        // SAFETY: the scope holds its event while it is polled.
        self.set(|event| Ok(unsafe { sys::evbus_event_set_input(event, input) })).event
    }

    fn set(self, set: impl FnOnce(*mut sys::evbus_event) -> Result<c_int>) -> Draft {
        let set = |event: Event| set(event.raw()).and_then(check).map(|_| event);
        Draft { event: self.event.and_then(set), ..self }
    }

    pub fn json(self, json: &str) -> Draft {
        self.set(|event| {
            Ok(unsafe { sys::evbus_event_set_json(event, json.as_ptr().cast(), json.len()) })
        })
    }

    pub fn bytes(self, bytes: &[u8]) -> Draft {
        self.set(|event| {
            Ok(unsafe { sys::evbus_event_set_bytes(event, bytes.as_ptr().cast(), bytes.len()) })
        })
    }

    pub fn attr(self, name: &str, value: &str) -> Draft {
        self.set(|event| {
            Ok(unsafe { sys::evbus_event_set_attr(event, c(name)?.as_ptr(), c(value)?.as_ptr()) })
        })
    }

    /// An attribute that is a number, a boolean, an object or an array.
    pub fn attr_json(self, name: &str, json: &str) -> Draft {
        self.set(|event| {
            Ok(unsafe {
                sys::evbus_event_set_attr_json(event, c(name)?.as_ptr(), c(json)?.as_ptr())
            })
        })
    }

    pub fn id(self, id: &str) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_id(event, c(id)?.as_ptr()) }))
    }

    pub fn source(self, source: &str) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_source(event, c(source)?.as_ptr()) }))
    }

    /// Of the data's schema.
    pub fn version(self, version: &str) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_version(event, c(version)?.as_ptr()) }))
    }

    pub fn correlation(self, id: &str) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_correlation(event, c(id)?.as_ptr()) }))
    }

    /// Records the id of a cause whose event the program no longer has. Set the correlation id first.
    pub fn cause_id(self, id: &str) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_cause_id(event, c(id)?.as_ptr()) }))
    }

    /// Takes over the correlation id and trace attributes of another event, and has the effect of
    /// [`input`](Draft::input).
    pub fn cause(mut self, cause: &Event) -> Draft {
        self.has_input = true;
        self.set(|event| Ok(unsafe { sys::evbus_event_set_cause(event, cause.raw()) }))
    }

    /// Makes it a follow-up of an event from a group, claim, durable subscription or leader, whose
    /// acknowledgement then waits until this event is safe. The handler's own thread need not call it.
    /// Unless `correlation.inherit` is off, the input is also the cause.
    pub fn input(mut self, input: &Event) -> Draft {
        self.has_input = true;
        self.set(|event| Ok(unsafe { sys::evbus_event_set_input(event, input.raw()) }))
    }

    pub fn time(self, time: SystemTime) -> Draft {
        let us = match time.duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_micros()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_micros()).map_or(i64::MIN, |us| -us),
        };
        self.set(|event| Ok(unsafe { sys::evbus_event_set_time_us(event, us) }))
    }

    /// How long it may wait for Redis.
    pub fn ttl(self, ttl: Duration) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_ttl(event, long_ms(ttl)) }))
    }

    /// Redis keeps it so long before it is published.
    pub fn delay(self, delay: Duration) -> Draft {
        self.set(|event| Ok(unsafe { sys::evbus_event_set_delay(event, long_ms(delay)) }))
    }
}
