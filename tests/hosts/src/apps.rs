//! Detects running containers by whether their application accepts a connection. It queries neither
//! the engine nor the orchestrator, so it does not slow them down or rely on their reports.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};

use crate::host::Host;
use crate::http::get;
use crate::namespace::inside;

/// The containers of some hosts, observed through their cgroups and sockets.
#[derive(Debug)]
pub struct Apps<'a> {
    hosts: Vec<&'a Host>,
    port: u16,
    /// The cgroup directory of each container, and whether its application has ever accepted a
    /// connection.
    seen: BTreeMap<PathBuf, bool>,
}

impl<'a> Apps<'a> {
    /// Observes the containers on `hosts` whose application listens on `port`.
    pub fn new(hosts: impl IntoIterator<Item = &'a Host>, port: u16) -> Self {
        Self {
            hosts: hosts.into_iter().collect(),
            port,
            seen: BTreeMap::new(),
        }
    }

    /// Counts the existing containers whose application has accepted a connection, checking each
    /// host in turn.
    pub fn accepting(&mut self) -> usize {
        let mut now = BTreeMap::new();
        for host in &self.hosts {
            let own_network = host.pid().ok().and_then(network_of);
            for container in containers(host) {
                let accepted = self.seen.get(&container).copied().unwrap_or(false)
                    || accepts(&container, own_network.as_deref(), self.port);
                now.insert(container, accepted);
            }
        }
        self.seen = now;
        self.seen.values().filter(|accepted| **accepted).count()
    }

    /// Runs `work` while sampling [`accepting`](Self::accepting) at this interval. Returns the lowest
    /// count and the result of `work`.
    pub fn fewest_during<T>(
        &mut self,
        interval: Duration,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<(usize, T)> {
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            let sampler = scope.spawn(|| {
                let mut fewest = self.accepting();
                while !is_done.load(Ordering::SeqCst) {
                    fewest = fewest.min(self.accepting());
                    thread::sleep(interval);
                }
                fewest
            });
            let result = work();
            is_done.store(true, Ordering::SeqCst);
            let fewest = sampler.join().map_err(|_| anyhow!("sampling panicked"))?;
            Ok((fewest, result?))
        })
    }

    /// Returns whether every host has a container whose application responds to `GET /` with `body`.
    /// Containers that [`accepting`](Self::accepting) has seen are not asked, which would cost CPU time.
    #[must_use]
    pub fn all_serve(&self, body: &str) -> bool {
        let to = SocketAddr::from((Ipv4Addr::LOCALHOST, self.port));
        let is_serving = |host: &Host| {
            let own_network = host.pid().ok().and_then(network_of);
            let mut unseen = containers(host);
            unseen.retain(|container| !self.seen.contains_key(container));
            unseen.iter().any(|container| {
                let pid = process_in_own_network(container, own_network.as_deref());
                let request = |pid| inside(pid, || get(to, "/", Duration::from_secs(1))).ok();
                pid.and_then(request).is_some_and(|it| it.text() == body)
            })
        };
        self.hosts.iter().copied().all(is_serving)
    }

    /// Polls until exactly `count` containers exist and all accept connections, and returns that time.
    ///
    /// Each poll starts a thread for every container that is starting, and so slows the starts down.
    /// The interval is therefore 0.5 % of the time so far, and at least 2 ms.
    pub fn wait(&mut self, count: usize, deadline: Duration) -> Result<Instant> {
        let begin = Instant::now();
        loop {
            let accepting = self.accepting();
            let now = Instant::now();
            if accepting == count && self.seen.len() == count {
                return Ok(now);
            }
            if now - begin > deadline {
                bail!(
                    "{accepting} of {} containers accept connections after {deadline:?}, not {count}",
                    self.seen.len()
                );
            }
            thread::sleep(Duration::from_millis(2).max(begin.elapsed() / 200));
        }
    }
}

/// Returns the cgroup directories of the host's containers. Each is created when its container
/// starts and removed when it exits.
fn containers(host: &Host) -> Vec<PathBuf> {
    let v1 = Path::new("/sys/fs/cgroup/pids");
    let root = if v1.is_dir() {
        v1
    } else {
        Path::new("/sys/fs/cgroup")
    };
    let entries = fs::read_dir(root.join(&host.label));
    let folders = entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    folders.filter(|path| path.is_dir()).collect()
}

/// Returns whether the container accepts a connection on its loopback interface.
fn accepts(container: &Path, host_network: Option<&Path>, port: u16) -> bool {
    let Some(pid) = process_in_own_network(container, host_network) else {
        return false;
    };
    let to = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    inside(pid, || {
        Ok(TcpStream::connect_timeout(&to, Duration::from_millis(100))?)
    })
    .is_ok()
}

/// Returns a process of the container, once that has its own network namespace. The first steps of a
/// container's start still run in the host's.
fn process_in_own_network(container: &Path, host_network: Option<&Path>) -> Option<i32> {
    let processes = fs::read_to_string(container.join("cgroup.procs")).unwrap_or_default();
    let pid = processes.lines().find_map(|line| line.parse().ok())?;
    (network_of(pid).as_deref() != host_network).then_some(pid)
}

fn network_of(pid: i32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/net")).ok()
}
