//! The Rust driver of the conformance suite; tests/bindings/conformance/README.md has its protocol.
use evbus::service::{set_log, Service};
use evbus::{sys, Bus, Draft, Event, Queue, Subscription};
use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::os::raw::c_int;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{mpsc, Arc, Condvar, Mutex};
use std::time::Duration;
use std::{env, io, thread};

const MISSING: &str = "cancel due dead groups trace settings reconnect";
const PATIENCE: Duration = Duration::from_secs(30);
const SIGINT: c_int = 2;
const SIGTERM: c_int = 15;

static STOP: AtomicBool = AtomicBool::new(false);

extern "C" {
    fn kill(pid: u32, number: c_int) -> c_int;
    fn signal(number: c_int, handler: extern "C" fn(c_int)) -> usize;
}

extern "C" fn stop(_: c_int) {
    STOP.store(true, Ordering::Relaxed);
}

struct Driver {
    bus: Bus,
    open: Mutex<HashSet<String>>,
    opened: Condvar,
    loops: Mutex<HashMap<String, (Arc<Queue>, Subscription)>>,
}

fn main() -> evbus::Result<()> {
    // SAFETY: the handler only stores to an atomic.
    unsafe { signal(SIGTERM, stop) };
    let args: Vec<String> = env::args().skip(1).collect();
    if args.iter().any(|arg| arg == "@log") {
        set_log(sys::EVBUS_LOG_WARNING, |_, line| println!("log\t{line}"))?;
    }
    let settings = args.iter().filter_map(|arg| arg.split_once('='));
    let bus = Bus::open(
        settings.map(|(key, value)| (key.replace("@password", "redis.password"), value)),
    )?;
    let driver: &Driver = Box::leak(Box::new(Driver {
        bus,
        open: Mutex::default(),
        opened: Condvar::new(),
        loops: Mutex::default(),
    }));
    println!("ready\t{}", MISSING.replace(' ', "\t"));
    thread::spawn(|| driver.serve());
    while !STOP.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(5));
    }
    println!("closing");
    driver.bus.close(PATIENCE)
}

impl Driver {
    fn serve(&'static self) {
        let mut subs = HashMap::new();
        for line in io::stdin().lines() {
            let line = line.unwrap();
            match self.run(&line.split('\t').collect::<Vec<_>>(), &mut subs) {
                Ok(results) => println!("{}", [vec!["ok".into()], results].concat().join("\t")),
                Err(error) => println!("error\t{}\t{error}", code_name(error.code())),
            }
        }
        std::mem::forget(subs); // they must last while the bus closes
        stop(SIGTERM);
    }

    fn run(
        &'static self,
        line: &[&str],
        subs: &mut HashMap<String, Subscription>,
    ) -> evbus::Result<Vec<String>> {
        match line {
            ["subscribe" | "respond", name, pattern, options @ ..] => {
                subs.insert(name.to_string(), self.subscribe(name, pattern, options)?);
            }
            ["loop", name, pattern, options @ ..] => self.start_loop(name, pattern, options)?,
            ["join", name] => self.join(name),
            ["unsubscribe", name] => self.unsubscribe(name),
            ["connected"] => self.bus.wait_connected(PATIENCE)?,
            ["open", id] => {
                self.open.lock().unwrap().insert(id.to_string());
                self.opened.notify_all();
            }
            ["publish", event @ ..] => self.bus.send(draft_of(event), 0).map(drop)?,
            ["password", password] => self.bus.set_password(password)?,
            ["flush"] => self.bus.flush(PATIENCE)?,
            ["unlock", key] => self.bus.release(key)?,
            ["stat", sub, name] => return Ok(vec![subs[*sub].stat(name).to_string()]),
            _ => return self.query(line),
        }
        Ok(vec![])
    }

    fn query(&self, line: &[&str]) -> evbus::Result<Vec<String>> {
        let flag = |value: bool| vec![u8::from(value).to_string()];
        Ok(match line {
            ["request", event @ ..] => vec![data_of(&self.bus.request(draft_of(event), PATIENCE)?)],
            ["report", event @ ..] => match self.confirm(draft_of(event))? {
                sys::EVBUS_DUPLICATE => vec!["duplicate".into()],
                _ => vec!["acked".into()],
            },
            ["metrics"] => self.bus.metrics_text()?.lines().map(String::from).collect(),
            ["unschedule", kind, id] => flag(self.bus.cancel(kind, id, PATIENCE)?),
            ["lock", key] => flag(self.bus.claim(key, Duration::ZERO, PATIENCE)?),
            ["history", query @ ..] => {
                let events = self.bus.history(&query.join(" "), PATIENCE)?;
                events.iter().map(|event| event.id().into()).collect()
            }
            _ => panic!("unknown command: {line:?}"),
        })
    }

    /// Waits for the delivery report, and returns its receivers.
    fn confirm(&self, draft: Draft) -> evbus::Result<i32> {
        let (sender, report) = mpsc::channel();
        self.bus.send_report(draft, 0, move |result| sender.send(result).unwrap())?;
        report
            .recv()
            .unwrap()
            .map(|report| report.receivers as i32)
            .map_err(|failure| failure.error)
    }

    fn start_loop(&'static self, name: &str, pattern: &str, options: &[&str]) -> evbus::Result<()> {
        let queue = Arc::new(self.bus.queue("")?);
        let sub = queue.subscribe(pattern, &format!("ack=explicit {}", options.join(" ")))?;
        self.loops.lock().unwrap().insert(name.to_string(), (queue, sub));
        self.join(name);
        Ok(())
    }

    fn unsubscribe(&self, name: &str) {
        self.loops.lock().unwrap().remove(name);
    }

    fn join(&'static self, name: &str) {
        let (name, queue) = (name.to_string(), self.loops.lock().unwrap()[name].0.clone());
        thread::spawn(move || {
            for event in &*queue {
                // A step or the timeout may have completed the event.
                let _ = match self.handle(&name, &event) {
                    Ok(()) if event.attr("leave").is_some() => break,
                    Ok(()) => event.ack(),
                    Err(_) => event.nack(None),
                };
            }
            self.unsubscribe(&name);
            println!("left\t{name}");
        });
    }

    /// The setting `workers` is the limit that other languages set with concurrency=.
    fn subscribe(
        &'static self,
        name: &str,
        pattern: &str,
        options: &[&str],
    ) -> evbus::Result<Subscription> {
        let (limit, mut options): (Vec<&str>, Vec<&str>) =
            options.iter().partition(|option| option.starts_with("concurrency="));
        options.push(if limit.is_empty() { "deliver=workers key=all" } else { "deliver=workers" });
        let name = name.to_string();
        self.bus.subscribe(pattern, &options.join(" "), move |event| self.handle(&name, event))
    }

    fn handle(&self, sub: &str, event: &Event) -> Result<(), Box<dyn Error>> {
        let (id, kind, attempt) = (event.id(), event.kind(), event.attempt());
        let mut line = format!("start\t{sub}\t{id}\t{kind}\t{attempt}\t{}", data_of(event));
        for (name, value) in event.attrs() {
            let equals = if event.attr_is_json(name) { ":=" } else { "=" };
            line += &format!("\t@{name}{equals}{value}");
        }
        println!("{line}");
        for step in event.attr("do").unwrap_or_default().split(',') {
            match step {
                "hold" => {
                    let open = self.open.lock().unwrap();
                    drop(self.opened.wait_while(open, |open| !open.contains(id)));
                }
                "interrupt" if !self.open.lock().unwrap().contains(id) => {
                    // SAFETY: the call takes no pointer.
                    unsafe { kill(std::process::id(), SIGINT) };
                }
                "fail" => return Err(format!("broken {id}").into()),
                "reject" => return Ok(event.reject(&format!("rejected {id}"))?),
                "postpone" => return Ok(event.postpone(Duration::from_secs(3600))?),
                "confirm" => self.confirm(Draft::new("out").id(id)).map(drop)?,
                "gather" => {
                    for suffix in ["-0", "-1"] {
                        self.confirm(Draft::new("out").id(&format!("{id}{suffix}")))?;
                    }
                }
                "publish" | "await" => self.bus.send(Draft::new("out").id(id), 0).map(drop)?,
                "branch" => {
                    let out = Draft::new("out").id(id).cause(event);
                    self.bus.send(out.correlation("own").attr("traceparent", "own"), 0)?;
                }
                "correlate" => {
                    self.bus.send(Draft::new("out").id(id).correlation(event.correlation()), 0)?;
                }
                "batch" => self.bus.send(Draft::new("out"), sys::EVBUS_BATCH).map(drop)?,
                "ask" => {
                    self.bus.request(Draft::new("ask").attr("do", "reply"), PATIENCE).map(drop)?
                }
                "delegate" => {
                    let send = || self.bus.send(Draft::new("out").id(id).cause(event), 0);
                    thread::scope(|scope| scope.spawn(send).join().unwrap())?;
                }
                "reply" => self.bus.reply(event, draft_of(&["reply", &data_of(event)]))?,
                _ => {}
            }
        }
        println!("end\t{sub}\t{id}");
        Ok(())
    }
}

fn code_name(code: i32) -> String {
    match code {
        sys::EVBUS_EAWAY => "EAWAY".into(),
        sys::EVBUS_EPARTIAL => "EPARTIAL".into(),
        sys::EVBUS_ETOOBIG => "ETOOBIG".into(),
        sys::EVBUS_EREMOTE => "EREMOTE".into(),
        sys::EVBUS_ENORESPONDER => "ENORESPONDER".into(),
        _ => code.to_string(),
    }
}

fn data_of(event: &Event) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    match (event.json(), event.data()) {
        (Some(json), _) => format!("json:{json}"),
        (_, Some(bytes)) => {
            let hex = bytes.iter().flat_map(|byte| [digit(byte / 16), digit(byte % 16)]);
            "bytes:".chars().chain(hex).collect()
        }
        _ => "none".into(),
    }
}

/// The fields are TYPE DATA FIELD...
fn draft_of(fields: &[&str]) -> Draft {
    let draft = match fields[1].split_once(':') {
        Some(("json", json)) => Draft::new(fields[0]).json(json),
        Some((_, hex)) => {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            Draft::new(fields[0]).bytes(&(0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>())
        }
        None => Draft::new(fields[0]),
    };
    fields[2..].iter().fold(draft, |draft, field| match field.split_once('=').unwrap() {
        ("id", id) => draft.id(id),
        ("delay", ms) => draft.delay(Duration::from_millis(ms.parse().unwrap())),
        (key, json) if key.ends_with(':') => draft.attr_json(&key[1..key.len() - 1], json),
        (key, text) => draft.attr(&key[1..], text),
    })
}
