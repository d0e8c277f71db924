//! The loop that reconciles the proxy processes and their ports with the desired configuration.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};

use super::instance::Instance;
use super::ports::Ports;
use super::{Launch, Status, folder};
use crate::{Config, Stats};

/// Interval between attempts to bind a port or to start the process.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The delay of a start grows by `RETRY_INTERVAL` with each consecutive failure, up to this many times.
const RETRY_STEPS_MAX: u32 = 10;
/// A process that ends sooner counts as a failed start.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Number of consecutive failed starts from which they are reported even while a process runs.
const CRASH_LOOP_THRESHOLD: u32 = 3;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Desired {
    /// The daemon does not know its routes yet.
    Unknown,
    Serving(Arc<Config>),
    /// There are no routes and no readiness port.
    Idle,
    /// The node has left its cluster.
    Stopped,
}

pub(super) type StatsQuery = oneshot::Sender<BTreeMap<String, Stats>>;

pub(super) struct Supervisor {
    launch: Launch,
    /// The identity of the processes that this daemon starts.
    identity: String,
    /// Whether the processes of earlier daemons have been looked for.
    has_adopted: bool,
    instances: Vec<Instance>,
    ports: Ports,
    /// The configuration of processes that have no routes left.
    empty: Arc<Config>,
    /// Notified when a process has news or has ended.
    changed: Arc<Notify>,
    /// Number of consecutive failed starts.
    failures: u32,
    start_error: Option<String>,
    start_at: Instant,
}

impl Supervisor {
    pub(super) fn new(launch: Launch) -> Self {
        Self {
            // A program that cannot be examined cannot be started either, which is reported then.
            identity: launch.identity().unwrap_or_default(),
            launch,
            has_adopted: false,
            instances: Vec::new(),
            ports: Ports::default(),
            empty: Arc::default(),
            changed: Arc::default(),
            failures: 0,
            start_error: None,
            start_at: Instant::now(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut desired_rx: watch::Receiver<(u64, Desired)>,
        status: watch::Sender<Status>,
        mut queries: mpsc::Receiver<StatsQuery>,
    ) {
        loop {
            let (version, desired) = desired_rx.borrow_and_update().clone();
            if desired != Desired::Unknown {
                self.reconcile(&desired).await;
                self.publish(&status, version, &desired);
            }
            let is_incomplete = matches!(desired, Desired::Serving(_))
                && (self.current().is_none() || !self.ports.problems().is_empty());
            tokio::select! {
                Ok(()) = desired_rx.changed() => {}
                () = self.changed.notified() => {}
                () = sleep(RETRY_INTERVAL), if is_incomplete => {}
                // Without an answer, the caller knows that the counters are unknown.
                Some(reply) = queries.recv() => if self.has_adopted {
                    drop(reply.send(self.stats().await));
                },
            }
        }
    }

    async fn reconcile(&mut self, desired: &Desired) {
        if !std::mem::replace(&mut self.has_adopted, true) {
            self.adopt().await;
        }
        self.reap_exited();
        if let Desired::Serving(config) = desired {
            self.serve(config).await;
        } else {
            (self.ports, self.failures, self.start_error) = Default::default();
            self.start_at = Instant::now();
            for instance in &mut self.instances {
                if *desired == Desired::Stopped {
                    instance.kill().await;
                } else {
                    instance.retire().await;
                    instance.configure(&self.empty, &self.ports).await;
                }
            }
        }
        self.reap_exited();
    }

    async fn adopt(&mut self) {
        for socket in folder::sockets(&self.launch.folder) {
            match Instance::connect(socket, &mut self.ports, self.changed.clone()).await {
                Ok(instance) => self.instances.push(instance),
                // The socket was left by a process that has exited.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {}
                Err(error) => tracing::warn!(%error, "cannot adopt a proxy process; replacing it"),
            }
        }
    }

    async fn serve(&mut self, config: &Arc<Config>) {
        let is_start_due = self.current().is_none() && Instant::now() >= self.start_at;
        if is_start_due || self.is_accepting() {
            self.ports.bind_all(config, &self.launch.addresses);
        }
        // Replaced processes too: their open connections need the current backends.
        for instance in &mut self.instances {
            instance.configure(config, &self.ports).await;
        }
        if is_start_due {
            self.start_error = self.start(config).await.err().map(|it| it.to_string());
            if self.start_error.is_some() {
                self.record_failure();
                if !self.is_accepting() {
                    // A client that is refused can try another node; one in the queue just waits.
                    self.ports = Ports::default();
                }
            }
        }
        // An outdated process keeps accepting until its successor does.
        let Some(current) = self.current() else {
            return;
        };
        if self.instances[current].since.elapsed() >= STABLE_AFTER {
            self.failures = 0;
        }
        for (position, instance) in self.instances.iter_mut().enumerate() {
            if position != current {
                instance.retire().await;
            }
        }
    }

    async fn start(&mut self, config: &Arc<Config>) -> io::Result<()> {
        let socket = self.launch.start(&self.identity).await?;
        let mut instance = Instance::connect(socket, &mut self.ports, self.changed.clone()).await?;
        instance.configure(config, &self.ports).await;
        if !instance.is_alive() {
            return Err(io::Error::other("it did not accept its configuration"));
        }
        tracing::info!(socket = %instance.socket.display(), "started the proxy process");
        self.instances.push(instance);
        Ok(())
    }

    fn reap_exited(&mut self) {
        let ended = self.instances.extract_if(.., |it| !it.is_alive());
        let lost: Vec<Instance> = ended.filter(|it| !it.is_retiring).collect();
        for instance in lost {
            tracing::warn!(socket = %instance.socket.display(), "lost the proxy process");
            if instance.since.elapsed() < STABLE_AFTER {
                self.record_failure();
            }
            self.changed.notify_one();
        }
    }

    /// Delays the next start, except after the first failure.
    fn record_failure(&mut self) {
        self.start_at = Instant::now() + RETRY_INTERVAL * self.failures.min(RETRY_STEPS_MAX);
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns the position of the process that runs this daemon's executable and accepts
    /// connections.
    fn current(&self) -> Option<usize> {
        let is_current = |it: &Instance| it.is_accepting() && it.identity == self.identity;
        self.instances.iter().position(is_current)
    }

    fn is_accepting(&self) -> bool {
        self.instances.iter().any(Instance::is_accepting)
    }

    async fn stats(&mut self) -> BTreeMap<String, Stats> {
        let mut all = BTreeMap::new();
        for instance in &mut self.instances {
            if let Some(stats) = instance.stats().await {
                all.insert(instance.socket.display().to_string(), stats);
            }
        }
        all
    }

    fn publish(&self, status: &watch::Sender<Status>, version: u64, desired: &Desired) {
        let before = status.borrow().clone();
        let is_configured = self.is_accepting() || !matches!(desired, Desired::Serving(_));
        let is_drained = self.instances.iter().all(Instance::is_drained);
        let is_listed = self
            .instances
            .iter()
            .all(Instance::is_draining_list_current);
        let next = Status {
            configured: if is_configured {
                version
            } else {
                before.configured
            },
            drained: if is_drained { version } else { before.drained },
            listed: if is_listed { version } else { before.listed },
            draining: self.instances.iter().flat_map(Instance::draining).collect(),
            problems: self.problems(),
            is_unbound: !is_configured || self.ports.lacks_route_port,
            taken_ports: self.ports.taken.clone(),
            waiting: self.instances.iter().flat_map(Instance::waiting).collect(),
        };
        for problem in next
            .problems
            .iter()
            .filter(|it| !before.problems.contains(it))
        {
            tracing::warn!(%problem, "cannot serve some or all routes");
        }
        if next != before {
            status.send_replace(next);
        }
    }

    fn problems(&self) -> Vec<String> {
        let failure = match &self.start_error {
            Some(error) => Some(format!("cannot start the proxy process ({error})")),
            None => (self.failures >= CRASH_LOOP_THRESHOLD)
                .then(|| "the proxy process keeps ending".into()),
        };
        let failure = failure.map(|what| format!("{what}: see the daemon's log on that node"));
        let accepting = self.instances.iter().filter(|it| it.is_accepting());
        let reported = accepting.flat_map(Instance::problems);
        let others = self.ports.problems().iter().chain(reported).cloned();
        failure.into_iter().chain(others).collect()
    }
}
