//! A stream of requests. Unless those under way are bounded it is open-loop: one every so often, whether or not
//! the earlier ones were answered, so that a pause is seen at its full length.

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

/// Priority of the threads that ask (-20 to 19, lower is sooner). An outside client is another
/// machine: it does not wait for its turn behind what it measures.
const NICE: i32 = -10;
/// The priority of this process's session among others.
const SESSION: &str = "/proc/self/autogroup";
/// After this time without a connection, or without an answer then, a request has failed
/// unless the caller is more patient.
const DEADLINE: Duration = Duration::from_secs(2);

/// Requests from the outside client that go on until this is dropped.
#[derive(Debug)]
pub struct Probe {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    targets: Mutex<Vec<SocketAddr>>,
    requests: Mutex<Requests>,
    /// Requests a second.
    rate: AtomicU32,
    under_way_max: AtomicUsize,
    deadline: Duration,
    stop: AtomicBool,
}

#[derive(Debug, Default)]
struct Requests {
    ended: Vec<Sample>,
    /// When each unanswered request was due, by its number.
    under_way: BTreeMap<usize, Instant>,
}

impl Probe {
    /// Begins to send `per_second` requests, in turn to each of `targets`.
    pub fn start(client: &Client, targets: Vec<SocketAddr>, per_second: u32) -> Result<Self> {
        Self::start_within(client, targets, per_second, DEADLINE)
    }

    /// The same for servers that may take so long to accept, and so long to answer.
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
            under_way_max: AtomicUsize::new(usize::MAX),
            deadline,
            stop: AtomicBool::new(false),
        });
        // One thread waits for all answers, and another for the clock alone: hands by the thousand
        // took more of a small machine than what they measured.
        let (tell, told) = sync_channel(1);
        let (paces, ended) = oneshot::channel::<()>();
        let pid = client.network_pid();
        let asking = thread::spawn(move || ask_until(ended, pid, &tell));
        let asker = told.recv().context("the asking thread ended")??;
        let pace = Arc::clone(&shared);
        let pacing = thread::spawn(move || {
            ahead();
            pace.pace(&asker);
            drop(paces);
        });
        let threads = vec![pacing, asking];
        Ok(Self { shared, threads })
    }

    /// Begins no request while so many are unanswered, so that a machine that is too slow for the rate gets
    /// fewer. Each one that is sent still has its deadline, but a pause is no longer seen at its full length.
    #[must_use]
    pub fn at_most_under_way(self, requests: usize) -> Self {
        self.shared.under_way_max.store(requests, Ordering::SeqCst);
        self
    }

    /// Sends to these from now on.
    pub fn aim(&self, targets: Vec<SocketAddr>) {
        *lock(&self.shared.targets) = targets;
    }

    /// Sends so many a second from now on; with 0 none.
    pub fn set_rate(&self, per_second: u32) {
        self.shared.rate.store(per_second, Ordering::SeqCst);
    }

    /// What came of all requests since the last call; waits for those under way.
    pub fn take(&self) -> Result<Window> {
        let until = Instant::now();
        let limit = self.shared.deadline * 5;
        eventually("requests under way end", limit, || {
            let requests = lock(&self.shared.requests);
            let pending = requests.under_way.values().filter(|due| **due <= until);
            match pending.count() {
                0 => Ok(()),
                pending => Err(anyhow!("{pending} under way")),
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
        // The session is the developer's, and stays.
        let _ = std::fs::write(SESSION, "0");
    }
}

/// Runs requests from the network of process `pid` until the other end of `ended` is dropped.
fn ask_until(ended: oneshot::Receiver<()>, pid: i32, tell: &SyncSender<Result<Handle>>) {
    ahead();
    let runtime =
        join_network(pid).and_then(|()| Ok(Builder::new_current_thread().enable_all().build()?));
    let _ = match runtime {
        Ok(runtime) => {
            let told = tell.send(Ok(runtime.handle().clone()));
            let _ = runtime.block_on(ended);
            told
        }
        Err(error) => tell.send(Err(error)),
    };
}

/// Puts the calling thread ahead of the others.
fn ahead() {
    // On Linux a priority belongs to a thread: `None` is the calling one. It holds among the
    // threads of a session only; sessions have their own.
    let _ = rustix::process::setpriority_process(None, NICE);
    let _ = std::fs::write(SESSION, NICE.to_string());
}

impl Shared {
    /// Begins a request at each tick of the clock.
    fn pace(self: &Arc<Self>, asker: &Handle) {
        let mut due = Instant::now();
        for number in 0_usize.. {
            if self.stop.load(Ordering::SeqCst) {
                return;
            }
            let per_second = self.rate.load(Ordering::SeqCst);
            let under_way = lock(&self.requests).under_way.len();
            let has_room = under_way < self.under_way_max.load(Ordering::SeqCst);
            let target = {
                let targets = lock(&self.targets);
                let sends = per_second > 0 && has_room && !targets.is_empty();
                sends.then(|| targets[number % targets.len()])
            };
            if let Some(target) = target {
                lock(&self.requests).under_way.insert(number, due);
                asker.spawn(Arc::clone(self).ask(number, due, target));
            }
            due += Duration::from_secs(1) / per_second.max(1);
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
    }

    async fn ask(self: Arc<Self>, number: usize, due: Instant, target: SocketAddr) {
        let answer = http::ask(target, "/", self.deadline)
            .await
            .and_then(|reply| match reply.status {
                200 => Ok(reply),
                status => Err(anyhow!("status {status}")),
            })
            .map_err(|error| format!("{target}: {error:#}"));
        let mut requests = lock(&self.requests);
        requests.under_way.remove(&number);
        requests.ended.push(Sample {
            due,
            took: due.elapsed(),
            answer,
        });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
