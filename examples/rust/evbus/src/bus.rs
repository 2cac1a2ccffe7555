//! The bus.
use crate::error::{c, check, long_ms, made, ms, taken, Result};
use crate::event::{Draft, Event};
use crate::queue::Queue;
use crate::reason::Responder;
use crate::subscription::{free, handle, with_identity, Kept, Outcome, Subscription};
use evbus_sys as sys;
use std::ptr::{self, NonNull};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// A bus. Clones are the same bus; dropping the last one blocks for up to `close.timeout` while it
/// sends the outbox. Call [`close`](Bus::close) before, so that handlers finish their backlog.
#[derive(Clone)]
pub struct Bus(Arc<Handle>);

pub(crate) struct Handle(NonNull<sys::evbus>);

// SAFETY: any function of C may be called from any thread.
unsafe impl Send for Handle {}
unsafe impl Sync for Handle {}

impl Drop for Handle {
    fn drop(&mut self) {
        unsafe { sys::evbus_free(self.0.as_ptr()) }
    }
}

impl Handle {
    /// A panic of the main thread ends the program, but its unwinding first ends the subscriptions.
    pub(crate) fn note_crash_if_dying(&self) {
        if thread::panicking() && thread::current().name() == Some("main") {
            unsafe { sys::evbus_note_crash(self.0.as_ptr()) };
        }
    }
}

struct Config(NonNull<sys::evbus_config>);

impl Config {
    fn new() -> Result<Config> {
        made(unsafe { sys::evbus_config_new() }).map(Config)
    }

    fn open(&self) -> Result<Bus> {
        check(unsafe { sys::evbus_config_inherit_env(self.0.as_ptr(), ptr::null()) })?;
        let raw = made(unsafe { sys::evbus_open(self.0.as_ptr()) })?;
        Ok(Bus(Arc::new(Handle(raw))))
    }
}

impl Drop for Config {
    fn drop(&mut self) {
        unsafe { sys::evbus_config_free(self.0.as_ptr()) }
    }
}

impl Bus {
    /// With the settings of the environment, such as `EVBUS_REDIS_URL`.
    pub fn from_env() -> Result<Bus> {
        Config::new()?.open()
    }

    /// With these settings above the environment's. If they name a server, or ask for none, aliases
    /// such as `REDIS_URL` are ignored.
    pub fn open<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Bus> {
        let config = Config::new()?;
        for (key, value) in settings {
            let (key, value) = (c(key.as_ref())?, c(value.as_ref())?);
            check(unsafe {
                sys::evbus_config_set(config.0.as_ptr(), key.as_ptr(), value.as_ptr())
            })?;
        }
        config.open()
    }

    pub fn raw(&self) -> *mut sys::evbus {
        self.0 .0.as_ptr()
    }

    /// Publishes JSON data, or `None`. Returns `EVBUS_SENT_*` bits.
    ///
    /// It blocks while a full outbox or backlog drains. If one misses the event, the other receivers
    /// get it, and the error is `EVBUS_EPARTIAL`.
    pub fn publish<'a>(&self, kind: &str, json: impl Into<Option<&'a str>>) -> Result<i32> {
        let mut draft = Draft::new(kind);
        if let Some(json) = json.into() {
            draft = draft.json(json);
        }
        self.send(draft, 0)
    }

    /// Publishes an event with attributes or binary data. `flags` are `EVBUS_LOCAL_ONLY`,
    /// `EVBUS_REDIS_ONLY`, `EVBUS_NO_HISTORY`, `EVBUS_BATCH`, `EVBUS_FOLLOW_UP` and `EVBUS_NO_WAIT`
    /// in [`sys`], or 0. Returns `EVBUS_SENT_*` bits.
    pub fn send(&self, draft: Draft, flags: i32) -> Result<i32> {
        let event = draft.finish()?;
        check(unsafe { sys::evbus_publish_event(self.raw(), event.raw(), flags) })
    }

    /// Calls the handler with each event whose type matches the pattern. With `deliver=workers` and
    /// `deliver=inline`, several threads may call it at a time.
    pub fn subscribe<F, O>(&self, pattern: &str, options: &str, handler: F) -> Result<Subscription>
    where
        F: Fn(&Event) -> O + Send + Sync + 'static,
        O: Outcome,
    {
        let responder = Responder::new(self.raw(), pattern, options);
        let (pattern, options) = (c(pattern)?, c(&with_identity(options, &handler))?);
        let user: *mut Kept<F> = Box::into_raw(Box::new((responder, handler)));
        // SAFETY: the handler lives until C calls free(), or until here if there is no subscription.
        unsafe {
            let sub = sys::evbus_subscribe(
                self.raw(),
                pattern.as_ptr(),
                options.as_ptr(),
                Some(handle::<F, O>),
                user.cast(),
            );
            match made(sub) {
                Ok(sub) => {
                    sys::evbus_sub_on_free(sub.as_ptr(), Some(free::<F>));
                    Ok(Subscription::new(sub, Arc::downgrade(&self.0)))
                }
                Err(error) => {
                    drop(Box::from_raw(user));
                    Err(error)
                }
            }
        }
    }

    pub fn queue(&self, options: &str) -> Result<Queue> {
        let options = c(options)?;
        made(unsafe { sys::evbus_queue_open(self.raw(), options.as_ptr()) })
            .map(|raw| Queue::new(raw, Arc::downgrade(&self.0)))
    }

    /// Waits for the reply. Inside a handler, only with `deliver=workers`.
    pub fn request(&self, request: Draft, timeout: Duration) -> Result<Event> {
        let event = request.finish()?;
        let reply = made(unsafe { sys::evbus_request(self.raw(), event.raw(), ms(timeout)) })?;
        Ok(unsafe { Event::from_raw(reply) })
    }

    pub fn reply(&self, request: &Event, reply: Draft) -> Result<()> {
        let reply = reply.finish()?;
        check(unsafe { sys::evbus_reply(self.raw(), request.raw(), reply.raw()) }).map(drop)
    }

    /// Ends a request with an error.
    pub fn refuse(&self, request: &Event, message: &str) -> Result<()> {
        let message = c(message)?;
        check(unsafe { sys::evbus_reply_error(self.raw(), request.raw(), message.as_ptr()) })
            .map(drop)
    }

    /// Past events, newest first.
    pub fn history(&self, query: &str, timeout: Duration) -> Result<Vec<Event>> {
        let query = c(query)?;
        // SAFETY: each event gets a reference of its own before the list goes.
        unsafe {
            let list = made(sys::evbus_history(self.raw(), query.as_ptr(), ms(timeout)))?.as_ptr();
            let events = (0..sys::evbus_list_count(list))
                .filter_map(|index| {
                    NonNull::new(sys::evbus_event_ref(sys::evbus_list_at(list, index)))
                })
                .map(|event| Event::from_raw(event))
                .collect();
            sys::evbus_list_free(list);
            Ok(events)
        }
    }

    /// Takes back an event with a delay. Returns whether one waited under that id.
    pub fn cancel(&self, kind: &str, id: &str, timeout: Duration) -> Result<bool> {
        let (kind, id) = (c(kind)?, c(id)?);
        let rc = unsafe { sys::evbus_cancel(self.raw(), kind.as_ptr(), id.as_ptr(), ms(timeout)) };
        Ok(check(rc)? == 1)
    }

    /// Whether this call has won the key. False while it is held, even by this bus.
    pub fn claim(&self, key: &str, ttl: Duration, timeout: Duration) -> Result<bool> {
        let key = c(key)?;
        let held = unsafe { sys::evbus_claim(self.raw(), key.as_ptr(), long_ms(ttl), ms(timeout)) };
        Ok(check(held)? == 1)
    }

    /// Makes a claim last for `ttl` from now. False if this bus does not hold the key.
    pub fn renew(&self, key: &str, ttl: Duration, timeout: Duration) -> Result<bool> {
        let key = c(key)?;
        let held = unsafe { sys::evbus_renew(self.raw(), key.as_ptr(), long_ms(ttl), ms(timeout)) };
        Ok(check(held)? == 1)
    }

    pub fn release(&self, key: &str) -> Result<()> {
        let key = c(key)?;
        check(unsafe { sys::evbus_release(self.raw(), key.as_ptr()) }).map(drop)
    }

    pub fn wait_connected(&self, timeout: Duration) -> Result<()> {
        check(unsafe { sys::evbus_wait_connected(self.raw(), ms(timeout)) }).map(drop)
    }

    /// Waits until all events have their final outcome.
    pub fn flush(&self, timeout: Duration) -> Result<()> {
        check(unsafe { sys::evbus_flush(self.raw(), ms(timeout)) }).map(drop)
    }

    /// Drains the outbox and the backlogs, then ends the bus and its subscriptions. Also fails for
    /// dropped events that [`flush`](Bus::flush) has not reported.
    pub fn close(&self, timeout: Duration) -> Result<()> {
        self.0.note_crash_if_dying();
        check(unsafe { sys::evbus_close(self.raw(), ms(timeout)) }).map(drop)
    }

    pub fn is_ready(&self) -> bool {
        unsafe { sys::evbus_ready(self.raw()) > 0 }
    }

    pub fn health_json(&self) -> Result<String> {
        taken(unsafe { sys::evbus_health_json(self.raw()) })
    }

    pub fn stats_json(&self) -> Result<String> {
        taken(unsafe { sys::evbus_stats_json(self.raw()) })
    }
}

/// Text from outside as the value of an option.
pub fn quote(text: &str) -> Result<String> {
    let text = c(text)?;
    taken(unsafe { sys::evbus_quote(text.as_ptr()) })
}
