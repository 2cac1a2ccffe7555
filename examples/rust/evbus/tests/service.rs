//! Delivery reports and the logger. The conformance suite covers metrics and passwords.
mod server;

use evbus::service::{set_log, DeliveryError, Report, Service};
use evbus::{sys, Bus, Draft, Error};
use server::Server;
use std::sync::{mpsc, Arc, Mutex};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(30);

fn send(bus: &Bus) -> Result<mpsc::Receiver<Result<Report, DeliveryError>>, Error> {
    let (sender, report) = mpsc::channel();
    bus.send_report(Draft::new("task").id("a"), 0, move |result| sender.send(result).unwrap())?;
    Ok(report)
}

#[test]
fn an_acknowledged_event_has_its_position() -> Result<(), Error> {
    let server = Server::start();
    let bus = Bus::open([("redis.url", server.url())])?;

    let report = send(&bus)?.recv_timeout(LONG).unwrap().unwrap();
    assert_eq!((report.outcome, report.receivers), (sys::EVBUS_ACKED, 0));
    assert!(report.event.position().is_some());
    Ok(())
}

/// An event in the outbox file may still be published by the next process.
#[test]
fn a_report_tells_a_failure_from_an_unknown_outcome() -> Result<(), Error> {
    let mut server = Server::start();
    server.stop();
    let url = server.url();
    let outbox = url.replace("unix://", "") + ".outbox";

    for (file, outcome) in [("", sys::EVBUS_FAILED), (&outbox, sys::EVBUS_UNKNOWN)] {
        let bus = Bus::open([
            ("outbox.file", file),
            ("outbox.bytes", "1MiB"),
            ("close.timeout", "50ms"),
            ("redis.url", &url),
        ])?;
        let report = send(&bus)?;
        drop(bus);

        let failure = report.recv_timeout(LONG).unwrap().unwrap_err();
        assert_eq!((failure.outcome, failure.error.code()), (outcome, sys::EVBUS_ECLOSED));
        assert_eq!(failure.event.id(), "a");
    }
    Ok(())
}

#[test]
fn a_refused_event_drops_its_callback() -> Result<(), Error> {
    let bus = Bus::open([("bus.name", "closed")])?;
    bus.close(LONG)?;
    let token = Arc::new(());
    let captured = token.clone();

    let error = bus.send_report(Draft::new("task"), 0, move |_| drop(captured)).unwrap_err();
    assert_eq!((error.code(), Arc::strong_count(&token)), (sys::EVBUS_ECLOSED, 1));
    Ok(())
}

#[test]
fn the_bus_survives_panics_of_a_logger_and_a_report() -> Result<(), Error> {
    static LEVELS: Mutex<Vec<i32>> = Mutex::new(Vec::new());
    assert_eq!(set_log(99, |_, _| ()).unwrap_err().code(), sys::EVBUS_EINVAL);
    set_log(sys::EVBUS_LOG_INFO, |level, line| {
        if line == "logged: closed" {
            LEVELS.lock().unwrap().push(level);
            panic!("an expected panic of the logger");
        }
    })?;

    let bus = Bus::open([("bus.name", "logged"), ("bus.mode", "local-only")])?;
    bus.send_report(Draft::new("task"), 0, |_| panic!("an expected panic of a report"))?;
    assert_eq!(send(&bus)?.recv_timeout(LONG).unwrap().unwrap().outcome, sys::EVBUS_LOCAL_DONE);
    bus.close(LONG)?;
    drop(bus);
    assert_eq!(*LEVELS.lock().unwrap(), [sys::EVBUS_LOG_INFO]);
    Ok(())
}
