//! The crate against a real redis-server, which each test starts for itself.
mod server;

use evbus::{sys, Bus, Draft, Error, Event, Handled};
use server::Server;
use std::sync::{mpsc, Arc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant, UNIX_EPOCH};

const LONG: Duration = Duration::from_secs(10);

fn connected(server: &Server, name: &str) -> Bus {
    let url = server.url();
    let settings = [("redis.url", url.as_str()), ("bus.name", name), ("group.retry.delay", "10ms")];
    let bus = Bus::open(settings).unwrap();
    bus.wait_connected(LONG).unwrap();
    bus
}

fn local() -> Bus {
    Bus::open([("bus.mode", "local-only")]).unwrap()
}

fn soon(mut condition: impl FnMut() -> bool) -> bool {
    let begin = Instant::now();
    while !condition() && begin.elapsed() < LONG {
        sleep(Duration::from_millis(5));
    }
    condition()
}

#[test]
fn an_event_has_all_its_fields() -> Result<(), Error> {
    let bus = local();
    let (seen, events) = mpsc::sync_channel(9);
    let sub = bus.subscribe("task.*", "", move |event| seen.send(event.clone()))?;
    let time = UNIX_EPOCH + Duration::from_micros(1_234_567);
    let draft = Draft::new("task.new").json(r#"{"id":7}"#).attr("tenant", "it's");
    bus.send(draft.correlation("c1").time(time), 0)?;
    let event = events.recv_timeout(LONG).unwrap();
    assert_eq!((event.kind(), event.correlation()), ("task.new", "c1"));
    assert_eq!((event.field("id"), event.field("none")), (Some("7"), None));
    assert_eq!((event.attr("tenant"), event.attr("none")), (Some("it's"), None));
    assert_eq!(event.json(), Some(r#"{"id":7}"#));
    assert_eq!(event.time(), time);
    assert!(!event.is_request());
    assert_eq!(sub.pattern(), "task.*");
    Ok(())
}

#[test]
fn no_data_empty_data_and_data_with_a_nul_differ() -> Result<(), Error> {
    let bus = local();
    let queue = bus.queue("")?;
    let _sub = queue.subscribe("t", "")?;
    bus.publish("t", None)?;
    bus.send(Draft::new("t").bytes(b""), 0)?;
    bus.send(Draft::new("t").bytes(b"a\0b"), 0)?;
    for wanted in [None, Some(&b""[..]), Some(&b"a\0b"[..])] {
        let event = queue.next(LONG)?.unwrap();
        assert_eq!((event.data(), event.json()), (wanted, None));
    }
    assert!(queue.next(Duration::ZERO)?.is_none());
    Ok(())
}

#[test]
fn an_error_has_the_code_and_the_sentence() {
    let bus = local();
    let error = bus.publish("task created", None).unwrap_err();
    assert_eq!(error.code(), sys::EVBUS_EINVAL);
    assert!(error.to_string().contains("0x20 at offset 4"), "{error}");
    let code = |result: Result<i32, Error>| result.unwrap_err().code();
    assert_eq!(code(bus.publish("a\0b", None)), sys::EVBUS_EINVAL);
    assert_eq!(code(bus.send(Draft::new("a").attr("", "1").json("1"), 0)), sys::EVBUS_EINVAL);
    assert_eq!(code(Bus::open([("redis.prot", "1")]).map(|_| 0)), sys::EVBUS_EINVAL);
    assert_eq!(code(bus.subscribe("a", "sope=local", |_| ()).map(|_| 0)), sys::EVBUS_EINVAL);
    assert_eq!(code(bus.claim("key", LONG, LONG).map(i32::from)), sys::EVBUS_EAWAY);
}

#[test]
fn a_handler_is_freed_with_its_subscription() -> Result<(), Error> {
    let kept = Arc::new(());
    let handler = |kept: &Arc<()>| {
        let kept = kept.clone();
        move |_: &Event| drop(kept.clone())
    };
    let bus = local();
    let sub = bus.subscribe("t", "", handler(&kept))?;
    assert_eq!(Arc::strong_count(&kept), 2);
    drop(sub);
    assert_eq!(Arc::strong_count(&kept), 1);
    assert!(bus.subscribe("a b", "", handler(&kept)).is_err());
    assert_eq!(Arc::strong_count(&kept), 1);
    Ok(())
}

#[test]
fn a_handler_may_have_the_last_handle_of_its_bus() -> Result<(), Error> {
    let bus = local();
    let inner = bus.clone();
    let sub = bus.subscribe("t", "", move |_| inner.publish("u", None).map(drop))?;
    bus.publish("t", None)?;
    drop(bus);
    drop(sub);
    Ok(())
}

#[test]
fn events_cross_processes_and_an_outage() -> Result<(), Error> {
    let mut server = Server::start();
    let (here, there) = (connected(&server, "here"), connected(&server, "there"));
    let queue = there.queue("")?;
    let sub = queue.subscribe("task.*", "scope=redis")?;
    sub.wait(LONG)?;
    here.publish("task.one", "1")?;
    let one = queue.next(LONG)?.unwrap();
    assert_eq!((one.source(), one.origin()), ("here", sys::EVBUS_ORIGIN_REDIS));
    server.stop();
    assert!(soon(|| unsafe { sys::evbus_mode(here.raw()) } == sys::EVBUS_MODE_DEGRADED));
    assert_ne!(here.publish("task.two", "2")? & sys::EVBUS_SENT_OUTBOX, 0);
    server.run();
    here.flush(2 * LONG)?;
    assert_eq!(queue.next(2 * LONG)?.unwrap().kind(), "task.two");
    Ok(())
}

#[test]
fn a_group_refuses_a_second_handler() -> Result<(), Error> {
    let server = Server::start();
    let bus = connected(&server, "test");
    let closure = |_: &evbus::Event| ();
    let _first = bus.subscribe("job", "group=a", closure)?;
    let _same = bus.subscribe("job", "group=a", closure)?;
    assert!(bus.subscribe("job", "group=a", |_| ()).is_err());

    let pointers: [fn(&evbus::Event); 2] = [|_| (), |job| println!("{}", job.kind())];
    let _first = bus.subscribe("job", "group=b", pointers[0])?;
    let _same = bus.subscribe("job", "group=b", pointers[0])?;
    assert!(bus.subscribe("job", "group=b", pointers[1]).is_err());
    Ok(())
}

#[test]
fn a_job_whose_handler_panics_or_fails_comes_again() -> Result<(), Error> {
    let server = Server::start();
    let bus = connected(&server, "test");
    let sub = bus.subscribe("job", "group=workers", |job| match job.attempt() {
        1 => panic!("as the test wants it"),
        2 => Err("not yet"),
        _ => Ok(()),
    })?;
    sub.wait(LONG)?;
    bus.publish("job", None)?;
    assert!(soon(|| sub.stat("delivered") == 1));
    assert_eq!(sub.stat("failed"), 2);
    Ok(())
}

#[test]
fn a_dead_letter_has_the_text_of_the_error_or_panic() -> Result<(), Error> {
    struct Opaque;
    let server = Server::start();
    let bus = connected(&server, "test");
    let queue = bus.queue("")?;
    let options = "group=workers retries=0";
    let boxed = |_: &Event| Err::<(), Box<dyn std::error::Error>>("boxed".into());
    let _subs = [
        queue.subscribe("*.dead", "")?,
        bus.subscribe("text", options, |_| Err::<(), _>("db is down"))?,
        bus.subscribe("boxed", options, boxed)?,
        bus.subscribe("opaque", options, |_| Err::<(), _>(Opaque))?,
        bus.subscribe("panic", options, |job| assert!(job.attempt() > 1, "too early"))?,
    ];
    bus.wait_connected(LONG)?;
    for (kind, reason) in
        [("text", "db is down"), ("boxed", "boxed"), ("opaque", "Opaque"), ("panic", "too early")]
    {
        bus.publish(kind, None)?;
        let letter = queue.next(LONG)?.unwrap();
        let found = letter.attr("dead.reason").unwrap();
        assert!(found.ends_with(reason), "{found}");
    }
    Ok(())
}

#[test]
fn a_job_comes_again_when_an_error_leaves_the_loop_over_its_queue() -> Result<(), Error> {
    let server = Server::start();
    let bus = connected(&server, "test");
    let queue = bus.queue("")?;
    let sub = queue.subscribe("job", "group=workers ack=call")?;
    sub.wait(LONG)?;
    bus.publish("job", None)?;
    let work = || {
        let job = queue.into_iter().next().ok_or("closed")?;
        if job.attempt() == 1 {
            return Err("not yet");
        }
        job.ack().map_err(|_| "not settled")?;
        Ok(job.attempt())
    };
    assert_eq!((work(), work()), (Err("not yet"), Ok(2)));
    Ok(())
}

#[test]
fn a_job_can_be_settled_later() -> Result<(), Error> {
    let server = Server::start();
    let bus = connected(&server, "test");
    let (keep, kept) = mpsc::sync_channel(9);
    let sub = bus.subscribe("job", "group=workers", move |job| {
        keep.send(job.clone()).unwrap();
        Handled::Later
    })?;
    sub.wait(LONG)?;
    bus.publish("job", None)?;
    let (job, month) = (kept.recv_timeout(LONG).unwrap(), Duration::from_secs(30 * 86400));
    assert_eq!(job.postpone(month).unwrap_err().code(), sys::EVBUS_EINVAL);
    assert_eq!(job.nack(Some(month)).unwrap_err().code(), sys::EVBUS_EINVAL);
    job.nack(Some(Duration::ZERO))?;
    let again = kept.recv_timeout(LONG).unwrap();
    assert_eq!(again.attempt(), 2);
    again.ack()?;
    assert_eq!(again.ack().unwrap_err().code(), sys::EVBUS_ENOENT);
    Ok(())
}

#[test]
fn a_request_ends_with_a_reply_or_an_error() -> Result<(), Error> {
    let server = Server::start();
    let (here, there) = (connected(&server, "here"), connected(&server, "there"));
    let responder = there.clone();
    let sub = there.subscribe("price.get", "", move |request| match request.json() {
        Some(r#""tea""#) => responder.reply(request, Draft::new("price.is").json("3")),
        _ => responder.refuse(request, "we have no such thing"),
    })?;
    sub.wait(LONG)?;
    let ask = |json| here.request(Draft::new("price.get").json(json), LONG);
    assert_eq!(ask(r#""tea""#)?.json(), Some("3"));
    let refused = ask("1").unwrap_err();
    assert_eq!(refused.code(), sys::EVBUS_EREMOTE);
    assert_eq!(refused.to_string(), "we have no such thing");
    let nobody = here.request(Draft::new("nobody"), LONG).unwrap_err();
    assert_eq!(nobody.code(), sys::EVBUS_ENORESPONDER);
    Ok(())
}

#[test]
fn the_history_outlives_its_bus() -> Result<(), Error> {
    let server = Server::start();
    let bus = connected(&server, "test");
    for json in ["1", "2", "3"] {
        bus.publish("order.new", json)?;
    }
    bus.flush(LONG)?;
    let events = bus.history("type=order.* limit=2", LONG)?;
    assert!(bus.history("type=none", LONG)?.is_empty());
    assert!(bus.history("typ=order", LONG).is_err());
    drop(bus);
    let data: Vec<_> = events.iter().map(|event| event.json().unwrap()).collect();
    assert_eq!(data, ["3", "2"]);
    Ok(())
}

#[test]
fn an_event_waits_for_its_time_unless_it_is_taken_back() -> Result<(), Error> {
    let server = Server::start();
    let (here, there) = (connected(&server, "here"), connected(&server, "there"));
    let queue = there.queue("")?;
    let sub = queue.subscribe("reminder", "")?;
    sub.wait(LONG)?;
    here.send(Draft::new("reminder").id("one").delay(Duration::from_secs(60)), 0)?;
    here.send(Draft::new("reminder").json("2").delay(Duration::from_millis(200)), 0)?;
    here.flush(LONG)?;
    assert!(there.cancel("reminder", "one", LONG)?);
    assert!(!here.cancel("reminder", "one", LONG)?);
    assert_eq!(queue.next(LONG)?.unwrap().json(), Some("2"));
    Ok(())
}

#[test]
fn one_bus_holds_a_claim() -> Result<(), Error> {
    let server = Server::start();
    let (here, there) = (connected(&server, "here"), connected(&server, "there"));
    let year = Duration::from_secs(360 * 86400);
    assert!(here.claim("report", year, LONG)?);
    assert!(!there.claim("report", year, LONG)?);
    assert!(!here.claim("report", year, LONG)?);
    assert!(here.renew("report", year, LONG)?);
    assert!(!there.renew("report", year, LONG)?);
    here.release("report")?;
    assert!(soon(|| {
        there.claim("report", year, LONG).unwrap();
        there.renew("report", year, LONG).unwrap()
    }));
    Ok(())
}

#[test]
fn a_loop_over_a_queue_ends_with_the_bus() -> Result<(), Error> {
    let bus = local();
    let queue = bus.queue("")?;
    let _sub = queue.subscribe("t", "")?;
    for number in 0..100 {
        bus.publish("t", number.to_string().as_str())?;
    }
    let closer = spawn(move || drop(bus));
    let numbers: Vec<_> =
        queue.into_iter().map(|event| event.json().unwrap().parse::<i32>().unwrap()).collect();
    closer.join().unwrap();
    assert_eq!(numbers, (0..100).collect::<Vec<_>>());
    assert_eq!(queue.next(LONG).unwrap_err().code(), sys::EVBUS_ECLOSED);
    Ok(())
}

#[test]
fn a_bus_with_work_outstanding_ends_at_once() -> Result<(), Error> {
    let mut server = Server::start();
    let bus = connected(&server, "test");
    server.stop();
    for _ in 0..1000 {
        bus.publish("task", "1")?;
    }
    let late = bus.close(Duration::from_millis(10)).unwrap_err();
    assert_eq!(late.code(), sys::EVBUS_ETIMEDOUT);
    let begin = Instant::now();
    drop(bus);
    assert!(begin.elapsed() < LONG);
    Ok(())
}

#[test]
fn texts_for_operators() -> Result<(), Error> {
    let bus = local();
    assert!(bus.is_ready());
    assert!(bus.health_json()?.starts_with('{'));
    assert!(bus.stats_json()?.starts_with('{'));
    assert_eq!(evbus::quote("it's")?, "'it''s'");
    Ok(())
}

#[test]
fn messages_name_the_functions_of_the_crate() -> Result<(), Error> {
    let mut server = Server::start();
    let bus = connected(&server, "test");
    server.stop();
    let invalid = bus.request(Draft::new("ask"), Duration::ZERO).unwrap_err().to_string();
    assert!(invalid.starts_with("request: "), "{invalid}");
    bus.publish("task", "1")?;
    let late = bus.close(Duration::from_millis(10)).unwrap_err().to_string();
    assert!(late.contains("call again, or drop the bus"), "{late}");
    Ok(())
}

#[test]
fn interleaved_tasks_keep_their_causes() -> Result<(), Error> {
    use std::future::Future;
    use std::pin::Pin;
    use std::task::{Context, Poll, Wake, Waker};

    struct Yield(bool);
    impl Future for Yield {
        type Output = ();
        fn poll(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
            if std::mem::replace(&mut self.0, true) {
                return Poll::Ready(());
            }
            Poll::Pending
        }
    }
    impl Wake for Yield {
        fn wake(self: Arc<Self>) {}
    }

    let bus = Bus::open([("bus.mode", "local-only")])?;
    let (inputs, outputs) = (bus.queue("")?, bus.queue("")?);
    let _in = inputs.subscribe("in", "ack=explicit concurrency=2 key=none")?;
    let _out = outputs.subscribe("out", "")?;
    let mut tasks = Vec::new();
    for id in ["a", "b"] {
        bus.send(Draft::new("in").id(id), 0)?;
        tasks.push(inputs.next(LONG)?.unwrap().scope(async {
            Yield(false).await;
            bus.publish("out", None).unwrap();
        }));
    }
    let waker = Waker::from(Arc::new(Yield(false)));
    for i in [0, 1, 0, 1] {
        let _ = Pin::new(&mut tasks[i]).poll(&mut Context::from_waker(&waker));
    }
    bus.send(Draft::new("out").id("outside"), 0)?;
    for id in ["a", "b", "outside"] {
        let event = outputs.next(LONG)?.unwrap();
        assert_eq!(event.correlation(), id);
        assert_eq!(event.cause_id(), (id != "outside").then_some(id));
    }
    Ok(())
}

#[test]
fn a_loop_skips_final_answers_and_ends_with_the_last_subscription() -> Result<(), Error> {
    let bus = local();
    let queue = bus.queue("")?;
    drop(queue.subscribe("gone", "ack=explicit")?);
    assert_eq!(queue.next(LONG)?.unwrap().kind(), "evbus.answer");
    drop(queue.subscribe("gone", "ack=explicit")?);
    let _jobs = queue.subscribe("job", "ack=explicit limit=1")?;
    assert_eq!(unsafe { sys::evbus_queue_flush(queue.raw(), 0) }, 0);
    let mut kinds = vec![];
    for event in &queue {
        kinds.push(event.kind().to_owned());
        match event.kind() {
            "job" => event.ack()?,
            _ => bus.publish("job", None).map(drop)?,
        }
    }
    assert_eq!(kinds, ["evbus.answer", "job"]);
    Ok(())
}

#[test]
fn no_error_shows_a_password() {
    for url in [
        "redis://user:canary@127.0.0.1:1",
        "rediss://:canary@127.0.0.1:1",
        "redis://127.0.0.1:1?password=canary",
        "user:canary@127.0.0.1:1",
        "\"redis://user:canary@127.0.0.1:1\"",
    ] {
        for value in [url, &format!("{url}\0")] {
            for key in ["redis.url", "redis.host", "redis.username", "tls.ca.file", url] {
                let message =
                    format!("{:?}", Bus::open([(key, value), ("bus.mode", "local-only")]).err());
                assert!(!message.contains("canary"), "{message}");
            }
        }
    }
}

#[test]
fn a_loop_passes_on_its_correlation_id_and_a_kept_event_does_not() -> Result<(), Error> {
    let bus = Bus::open([("bus.mode", "local-only")])?;
    let (inputs, outputs) = (bus.queue("")?, bus.queue("")?);
    let _subscriptions = (inputs.subscribe("in", "")?, outputs.subscribe("out", "")?);
    for id in ["once", "loop"] {
        bus.send(Draft::new("in").id(id), 0)?;
    }

    let _once = inputs.next(LONG)?;
    bus.send(Draft::new("out").id("after next"), 0)?;
    let mut kept = Vec::new();
    for event in inputs.into_iter().take(1) {
        bus.publish("out", None)?;
        kept.push(event);
    }
    bus.send(Draft::new("out").id("after the loop"), 0)?;
    for id in ["after next", "loop", "after the loop"] {
        assert_eq!(outputs.next(LONG)?.unwrap().correlation(), id);
    }
    Ok(())
}
