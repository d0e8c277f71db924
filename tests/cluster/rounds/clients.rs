//! Clients that write and read continuously, and the consistency checks on their results.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use history::{Action, Operation};
use serde_json::{Value, json};
use testhosts::eventually;
use testhosts::http::{Api, Reply};

use super::test_cluster::{MANAGERS, TestCluster};
use crate::cluster::helpers::{WAIT_LIMIT, config, list, text};

/// A request without a response after this long has hung. A manager that was paused for ten seconds
/// may need ten more to find that it cannot serve it.
const HANG_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between a client's requests, which leaves CPU time for other work.
const PAUSE: Duration = Duration::from_millis(20);
/// Every this many writes, a writer creates its own object instead of changing the shared one.
const CREATE_EVERY: u64 = 4;
/// Name prefix of the shared objects.
const SHARED_PREFIX: &str = "common-";

/// A writer and a reader for each manager, and their observations.
#[derive(Debug)]
pub(super) struct Clients {
    begin: Instant,
    managers: Vec<Api>,
    /// Read-locked during every request, so the write lock guarantees that none is in flight.
    shared: RwLock<SharedObject>,
    own: Mutex<CreatedObjects>,
    last_fault: Mutex<InjectedFault>,
    hung_requests: Mutex<Vec<String>>,
    /// A counter that makes every written value unique.
    values: AtomicU64,
    stopped: AtomicBool,
}

/// A config that all writers change. Its label acts as a register.
#[derive(Debug)]
struct SharedObject {
    id: String,
    name: String,
    history: Mutex<Vec<Operation>>,
}

/// Names of the configs that are created once and never changed.
#[derive(Debug, Default)]
struct CreatedObjects {
    tried: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
}

#[derive(Debug)]
struct InjectedFault {
    at: Instant,
    /// Time from `at` to the end of the first acknowledged write that started after it.
    next_write: Option<Duration>,
}

impl Clients {
    pub(super) fn new(cluster: &TestCluster) -> Result<Self> {
        let managers =
            (0..MANAGERS).map(|index| cluster.api(index).map(|api| api.within(HANG_TIMEOUT)));
        let managers = managers.collect::<Result<Vec<Api>>>()?;
        let begin = Instant::now();
        let values = AtomicU64::new(0);
        let shared = create_shared(&managers[0], begin, &values)?;
        Ok(Self {
            begin,
            managers,
            shared: RwLock::new(shared),
            own: Mutex::default(),
            last_fault: Mutex::new(InjectedFault {
                at: begin,
                next_write: None,
            }),
            hung_requests: Mutex::default(),
            values,
            stopped: AtomicBool::new(false),
        })
    }

    /// Writes through one manager until `stop` is called.
    pub(super) fn write(&self, manager: usize) {
        for number in 0.. {
            if self.stopped.load(Ordering::Relaxed) {
                return;
            }
            let shared = self.shared.read().unwrap_or_else(PoisonError::into_inner);
            if number % CREATE_EVERY == 0 {
                self.create_own(manager, format!("w{manager}-{number}"));
            } else {
                self.update_shared(manager, &shared);
            }
            drop(shared);
            thread::sleep(PAUSE);
        }
    }

    /// Reads through one manager until `stop` is called.
    pub(super) fn read(&self, manager: usize) {
        while !self.stopped.load(Ordering::Relaxed) {
            let shared = self.shared.read().unwrap_or_else(PoisonError::into_inner);
            self.read_shared(manager, &shared);
            drop(shared);
            thread::sleep(PAUSE);
        }
    }

    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Records that a fault was just injected.
    pub(super) fn record_fault(&self) {
        *lock(&self.last_fault) = InjectedFault {
            at: Instant::now(),
            next_write: None,
        };
    }

    /// Waits for the first accepted write since the fault, and returns how long it took.
    pub(super) fn next_write(&self) -> Result<Duration> {
        eventually("a write is accepted", WAIT_LIMIT, || {
            lock(&self.last_fault).next_write.context("none")
        })
    }

    /// Pauses the clients and checks their results. They then continue with a new shared object.
    pub(super) fn verify(&self, cluster: &TestCluster) -> Result<()> {
        let mut shared = self.shared.write().unwrap_or_else(PoisonError::into_inner);
        let hung_requests = std::mem::take(&mut *lock(&self.hung_requests));
        ensure!(hung_requests.is_empty(), "no answer: {hung_requests:?}");
        cluster.wait_for_same_state()?;
        for manager in 0..MANAGERS {
            let seen = self.read_shared(manager, &shared);
            seen.with_context(|| format!("manager {manager} does not show {}", shared.name))?;
            self.verify_own(&list(&self.managers[manager], "/configs")?)?;
        }
        history::check(&lock(&shared.history)).context(shared.name.clone())?;
        *shared = create_shared(&self.managers[0], self.begin, &self.values)?;
        Ok(())
    }

    /// Checks that every acknowledged config exists unchanged, and that none is duplicated or was
    /// never written.
    fn verify_own(&self, found: &[Value]) -> Result<()> {
        let own = lock(&self.own);
        let mut names = BTreeSet::new();
        for spec in found.iter().map(|config| &config["Spec"]) {
            let name = text(spec, "/Name");
            if name.starts_with(SHARED_PREFIX) {
                continue;
            }
            ensure!(own.tried.contains(&name), "no client wrote {name}");
            let is_intact = spec["Data"] == config(&name, &name)["Data"];
            ensure!(is_intact, "{name} is not as it was written: {spec}");
            ensure!(names.insert(name.clone()), "{name} is duplicated");
        }
        let lost: Vec<&String> = own.acknowledged.difference(&names).collect();
        let count = own.acknowledged.len();
        ensure!(
            lost.is_empty(),
            "{} of {count} acknowledged writes are lost: {lost:?}",
            lost.len()
        );
        Ok(())
    }

    /// Creates a config.
    fn create_own(&self, manager: usize, name: String) {
        lock(&self.own).tried.insert(name.clone());
        let sent_at = Instant::now();
        let body = config(&name, &name);
        let reply = self.send_request(manager, "POST", "/configs/create", &body);
        if reply.is_some_and(|reply| reply.status == 201) {
            lock(&self.own).acknowledged.insert(name);
            self.record_accepted_write(sent_at);
        }
    }

    /// Reads the shared object and updates it with the version that was read.
    fn update_shared(&self, manager: usize, shared: &SharedObject) {
        let Some((from, version)) = self.read_shared(manager, shared) else {
            return;
        };
        let to = self.values.fetch_add(1, Ordering::Relaxed);
        let path = format!("/configs/{}/update?version={version}", shared.id);
        let sent_at = Instant::now();
        let began = micros(self.begin);
        let reply = self.send_request(manager, "POST", &path, &register(&shared.name, to));
        let ended = micros(self.begin);
        let done = match reply.map(|reply| reply.status) {
            Some(200) => Some(true),
            Some(409) => Some(false),
            // The update may have been applied, or may still be.
            _ => None,
        };
        if done == Some(true) {
            self.record_accepted_write(sent_at);
        }
        lock(&shared.history).push(Operation {
            client: client(manager),
            began,
            ended: done.map(|_| ended),
            act: Action::Replace {
                from,
                to,
                done: done == Some(true),
            },
        });
    }

    /// Reads the shared object's value and version. Returns `None` if the read fails.
    fn read_shared(&self, manager: usize, shared: &SharedObject) -> Option<(u64, u64)> {
        let began = micros(self.begin);
        let path = format!("/configs/{}", shared.id);
        let reply = self.send_request(manager, "GET", &path, &Value::Null)?;
        let ended = Some(micros(self.begin));
        let config = match reply.status {
            404 => Value::Null,
            _ => reply.json().ok()?,
        };
        let value = text(&config, "/Spec/Labels/value").parse().ok();
        lock(&shared.history).push(Operation {
            client: client(manager),
            began,
            ended,
            act: Action::Read(value),
        });
        let version = config.pointer("/Version/Index").and_then(Value::as_u64);
        value.zip(version)
    }

    /// Sends one request. Returns `None` if the manager did not respond.
    fn send_request(
        &self,
        manager: usize,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Option<Reply> {
        let sent_at = Instant::now();
        let body = match body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let api = &self.managers[manager];
        let reply = api.send(method, path, "application/json", body.as_bytes());
        if sent_at.elapsed() >= HANG_TIMEOUT {
            let output = format!("{method} {path} at manager {manager}: {reply:?}");
            lock(&self.hung_requests).push(output);
        }
        reply.ok()
    }

    fn record_accepted_write(&self, sent_at: Instant) {
        let mut last_fault = lock(&self.last_fault);
        if sent_at >= last_fault.at && last_fault.next_write.is_none() {
            last_fault.next_write = Some(last_fault.at.elapsed());
        }
    }
}

/// Creates a shared object, whose history starts with that write.
fn create_shared(api: &Api, begin: Instant, values: &AtomicU64) -> Result<SharedObject> {
    eventually("an object is created", WAIT_LIMIT, || {
        let value = values.fetch_add(1, Ordering::Relaxed);
        let name = format!("{SHARED_PREFIX}{value}");
        let began = micros(begin);
        let created = api.post("/configs/create", &register(&name, value))?;
        let write = Operation {
            client: 0,
            began,
            ended: Some(micros(begin)),
            act: Action::Write(value),
        };
        Ok(SharedObject {
            id: text(&created, "/ID"),
            name,
            history: Mutex::new(vec![write]),
        })
    })
}

/// Returns a config that holds `value` in a mutable label.
fn register(name: &str, value: u64) -> Value {
    let mut spec = config(name, name);
    spec["Labels"] = json!({"value": value.to_string()});
    spec
}

/// Returns the microseconds since `begin`.
fn micros(begin: Instant) -> u64 {
    u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// Returns the number under which a manager's clients appear in histories, starting at 1.
fn client(manager: usize) -> u64 {
    u64::try_from(manager + 1).unwrap_or(u64::MAX)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
