//! A stream of requests. Unless the number in flight is limited, it is open-loop: requests start at
//! a fixed rate whether or not earlier ones were answered, so an outage is measured at its full
//! length.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::bridge::Client;
use crate::http;
use crate::namespace::join_network;
use crate::wait::eventually;
use crate::window::{Sample, Window};

/// Nice value of the requesting threads (-20 to 19, lower is higher priority). A real external
/// client runs on another machine and does not compete for CPU with what it measures.
const NICE: i32 = -10;
/// The file that sets the priority of this process's session relative to others.
const AUTOGROUP_FILE: &str = "/proc/self/autogroup";
/// Default timeout for connecting, and then for the response.
const DEADLINE: Duration = Duration::from_secs(2);

/// A stream of requests from the external client, which runs until it is dropped.
#[derive(Debug)]
pub struct Probe {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    targets: Mutex<Vec<SocketAddr>>,
    requests: Mutex<Requests>,
    /// Requests per second.
    rate: AtomicU32,
    max_in_flight: AtomicUsize,
    deadline: Duration,
    stop: AtomicBool,
}

#[derive(Debug, Default)]
struct Requests {
    ended: Vec<Sample>,
    /// The scheduled start of each unanswered request, by its number.
    in_flight: BTreeMap<usize, Instant>,
}

impl Probe {
    /// Starts sending `per_second` requests per second, round robin to `targets`.
    pub fn start(client: &Client, targets: Vec<SocketAddr>, per_second: u32) -> Result<Self> {
        Self::start_within(client, targets, per_second, DEADLINE)
    }

    /// Like [`start`](Self::start), with `deadline` as the timeout for connecting and for the
    /// response.
    pub fn start_within(
        client: &Client,
        targets: Vec<SocketAddr>,
        per_second: u32,
        deadline: Duration,
    ) -> Result<Self> {
        ensure!(per_second > 0, "no rate");
        let shared = Arc::new(Shared {
            targets: Mutex::new(targets),
            requests: Mutex::default(),
            rate: AtomicU32::new(per_second),
            max_in_flight: AtomicUsize::new(usize::MAX),
            deadline,
            stop: AtomicBool::new(false),
        });
        // One thread waits for all responses, and another only keeps the pace. Thousands of threads
        // would load a small machine more than the system under test.
        let (sender, handoff) = sync_channel(1);
        let (shutdown_sender, ended) = oneshot::channel::<()>();
        let pid = client.network_pid();
        let request_thread = thread::spawn(move || run_requests_until(ended, pid, &sender));
        let runtime_handle = handoff.recv().context("the request thread exited")??;
        let pace = Arc::clone(&shared);
        let pacing = thread::spawn(move || {
            raise_priority();
            pace.pace(&runtime_handle);
            drop(shutdown_sender);
        });
        let threads = vec![pacing, request_thread];
        Ok(Self { shared, threads })
    }

    /// Limits the number of unanswered requests, so that a machine that is too slow for the rate
    /// gets fewer. Each request still has its timeout, but an outage is no longer measured at its
    /// full length.
    #[must_use]
    pub fn with_max_in_flight(self, requests: usize) -> Self {
        self.shared.max_in_flight.store(requests, Ordering::SeqCst);
        self
    }

    /// Replaces the targets.
    pub fn set_targets(&self, targets: Vec<SocketAddr>) {
        *lock(&self.shared.targets) = targets;
    }

    /// Sets the requests per second. 0 pauses the stream.
    pub fn set_rate(&self, per_second: u32) {
        self.shared.rate.store(per_second, Ordering::SeqCst);
    }

    /// Returns the results of all requests since the last call, waiting for those in flight.
    pub fn take(&self) -> Result<Window> {
        let until = Instant::now();
        let limit = self.shared.deadline * 5;
        eventually("requests in flight finish", limit, || {
            let requests = lock(&self.shared.requests);
            let pending = requests.in_flight.values().filter(|due| **due <= until);
            match pending.count() {
                0 => Ok(()),
                pending => Err(anyhow!("{pending} in flight")),
            }
        })?;
        let ended = &mut lock(&self.shared.requests).ended;
        let (now, later) = std::mem::take(ended)
            .into_iter()
            .partition(|s| s.due <= until);
        *ended = later;
        Ok(Window::of(now))
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        // Restore the priority, because the session is the developer's and outlives the test.
        let _ = std::fs::write(AUTOGROUP_FILE, "0");
    }
}

/// Runs requests in the network namespace of process `pid` until the sender of `ended` is dropped.
fn run_requests_until(ended: oneshot::Receiver<()>, pid: i32, sender: &SyncSender<Result<Handle>>) {
    raise_priority();
    let runtime =
        join_network(pid).and_then(|()| Ok(Builder::new_current_thread().enable_all().build()?));
    let _ = match runtime {
        Ok(runtime) => {
            let handoff = sender.send(Ok(runtime.handle().clone()));
            let _ = runtime.block_on(ended);
            handoff
        }
        Err(error) => sender.send(Err(error)),
    };
}

/// Raises the priority of the calling thread.
fn raise_priority() {
    // On Linux, priorities are per thread, and `None` is the calling one. They apply only within a
    // session, and each session has its own priority.
    let _ = rustix::process::setpriority_process(None, NICE);
    let _ = std::fs::write(AUTOGROUP_FILE, NICE.to_string());
}

impl Shared {
    /// Starts a request at each tick.
    fn pace(self: &Arc<Self>, runtime_handle: &Handle) {
        let mut due = Instant::now();
        for number in 0_usize.. {
            if self.stop.load(Ordering::SeqCst) {
                return;
            }
            let per_second = self.rate.load(Ordering::SeqCst);
            let in_flight = lock(&self.requests).in_flight.len();
            let has_capacity = in_flight < self.max_in_flight.load(Ordering::SeqCst);
            let target = {
                let targets = lock(&self.targets);
                let sends = per_second > 0 && has_capacity && !targets.is_empty();
                sends.then(|| targets[number % targets.len()])
            };
            if let Some(target) = target {
                lock(&self.requests).in_flight.insert(number, due);
                runtime_handle.spawn(Arc::clone(self).fetch(number, due, target));
            }
            due += Duration::from_secs(1) / per_second.max(1);
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
    }

    async fn fetch(self: Arc<Self>, number: usize, due: Instant, target: SocketAddr) {
        let response = http::fetch(target, "/", self.deadline)
            .await
            .and_then(|reply| match reply.status {
                200 => Ok(reply),
                status => Err(anyhow!("status {status}")),
            })
            .map_err(|error| format!("{target}: {error:#}"));
        let mut requests = lock(&self.requests);
        requests.in_flight.remove(&number);
        requests.ended.push(Sample {
            due,
            took: due.elapsed(),
            response,
        });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
