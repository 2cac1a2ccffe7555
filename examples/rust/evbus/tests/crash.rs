//! A panic of the main thread counts as a crash, although its unwinding ends the subscriptions.
#[allow(dead_code)]
mod server;

use evbus::{Bus, Error, Event, Queue};
use server::Server;
use std::process::Command;
use std::thread;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(30);

/// Tests do not run on the main thread, so another one gets its name.
fn panic_on(name: &str, work: impl FnOnce() -> Result<(), Error> + Send) {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(name.into()).spawn_scoped(scope, work);
        assert!(thread.unwrap().join().is_err());
    });
}

fn with_event(server: &Server) -> Result<Bus, Error> {
    let bus = Bus::open([("redis.url", server.url().as_str()), ("lease.ttl", "1h")])?;
    bus.publish("job", None)?;
    bus.flush(LONG)?;
    Ok(bus)
}

fn take(queue: &Queue) -> Result<Event, Error> {
    Ok(queue.next(LONG)?.expect("no event"))
}

/// The next holder counts a crash if the name still has an owner.
fn counts_crash(server: &Server) -> bool {
    let socket = server.url().replace("unix://", "");
    let words = ["-s", &socket, "HEXISTS", "evbus:durable:{0}:totals", "owner"];
    Command::new("redis-cli").args(words).output().unwrap().stdout == b"1\n"
}

#[test]
fn only_a_panic_of_the_main_thread_counts() -> Result<(), Error> {
    for (name, options) in [("main", ""), ("main", "ack=explicit"), ("worker", "ack=explicit")] {
        let server = Server::start();
        let bus = with_event(&server)?;
        let queue = bus.queue("")?;
        panic_on(name, || {
            let _totals = queue.subscribe("job", &format!("durable=totals from=all {options}"))?;
            let _event = take(&queue)?;
            panic!("a mistake");
        });

        bus.close(LONG)?;
        assert_eq!(counts_crash(&server), name == "main", "{name} {options}");
    }
    Ok(())
}

#[test]
fn closing_in_a_panic_counts() -> Result<(), Error> {
    struct Closer<'a>(&'a Bus);
    impl Drop for Closer<'_> {
        fn drop(&mut self) {
            self.0.close(LONG).unwrap();
        }
    }

    let server = Server::start();
    let bus = with_event(&server)?;
    let queue = bus.queue("")?;
    let _totals = queue.subscribe("job", "durable=totals from=all")?;
    panic_on("main", || {
        let _closer = Closer(&bus);
        let _event = take(&queue)?;
        panic!("a mistake");
    });
    assert!(counts_crash(&server));
    Ok(())
}
