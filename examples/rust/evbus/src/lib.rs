//! An event bus for the subscribers of this process and, through Redis, of others: libevbus.
//!
//! ```
//! let bus = evbus::Bus::open([("bus.name", "shop")])?;
//! let _orders = bus.subscribe("order.*", "", |event| {
//!     println!("{} {}", event.kind(), event.field("id").unwrap_or("?"));
//! })?;
//! bus.publish("order.new", r#"{"id":7}"#)?;
//! bus.close(std::time::Duration::from_secs(5))?;
//! # Ok::<(), evbus::Error>(())
//! ```
//!
//! A function does what its namesake in C does, and takes the same options: see `man 3 evbus`. Settings are in
//! `man 5 evbus_config`. What has no function here is in [`sys`], for the handles that `raw()` returns.
mod bus;
mod error;
mod event;
mod queue;
mod reason;
mod scope;
pub mod service;
mod subscription;

pub use bus::{quote, Bus};
pub use error::{Error, Result};
pub use evbus_sys as sys;
pub use event::{Draft, Event};
pub use queue::{Events, Queue};
pub use scope::Scope;
pub use subscription::{Handled, Outcome, Subscription};
