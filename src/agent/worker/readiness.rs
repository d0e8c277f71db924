//! Readiness check that waits for an application to listen on its published ports, and on the ports
//! of its routes, before it receives traffic.

use std::time::Duration;

use swarmr_runtime::{ListenedPorts, Runtime};
use swarmr_spec::service::Protocol;
use swarmr_state::ClusterVersion;
use tokio::time::Instant;

use super::Worker;
use crate::backoff::Backoff;
use crate::task::config::TaskConfig;
use crate::task::step::ObservedState;

/// Initial and maximum poll interval.
const POLL: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(200));

/// How long to wait when the agent cannot see the container's process, which has usually just
/// exited without the engine noticing yet. After this time, the agent assumes that it cannot see
/// this engine's processes at all, and skips the check.
const UNSEEN: Duration = Duration::from_millis(500);

/// The readiness of one task's application.
#[derive(Debug)]
pub(crate) struct ReadinessCheck {
    since: Option<Instant>,
    poll: Backoff,
    done: bool,
    takes_ipv6: bool,
    open_ports: Vec<(Protocol, u16)>,
}

/// The result of one readiness check.
pub(crate) enum Readiness {
    Open,
    /// The process is not visible, usually because it has just exited. Inspect the container again
    /// at `until`.
    Unseen {
        until: Instant,
    },
    /// Not ready yet, with the reason and the time of the next check.
    Closed {
        reason: String,
        until: Instant,
    },
}

impl ReadinessCheck {
    pub(crate) const fn new() -> Self {
        Self {
            since: None,
            poll: Backoff::new(POLL.0, POLL.1),
            done: false,
            takes_ipv6: false,
            open_ports: Vec::new(),
        }
    }

    /// Returns whether the wait is over: the application listens on every published or routed TCP
    /// port, its ports cannot be observed, or the wait timed out.
    pub(crate) const fn is_done(&self) -> bool {
        self.done
    }

    /// Returns the published ports that were open at the last check.
    pub(crate) fn open_ports(&self) -> &[(Protocol, u16)] {
        &self.open_ports
    }

    /// Returns whether the application was seen to listen over IPv6 on every open published TCP
    /// port.
    pub(crate) const fn takes_ipv6(&self) -> bool {
        self.takes_ipv6
    }

    /// Checks the listening ports of process `pid`.
    pub(crate) async fn check(
        &mut self,
        runtime: &dyn Runtime,
        config: &TaskConfig,
        pid: i64,
        within: Duration,
    ) -> Readiness {
        let since = *self.since.get_or_insert_with(Instant::now);
        let is_tcp = |(protocol, port)| (protocol == Protocol::Tcp).then_some(port);
        let published: Vec<u16> = config.published_ports().filter_map(is_tcp).collect();
        let routed: Vec<u16> = config.spec.routes().iter().map(|it| it.port).collect();
        let all = config.published_ports().map(|(_, port)| port);
        let all: Vec<u16> = all.chain(routed.iter().copied()).collect();
        let listened = if published.is_empty() && routed.is_empty() {
            Some(ListenedPorts::default())
        } else {
            runtime.listened_ports(pid, &all).await
        };
        let Some(listened) = listened else {
            if since.elapsed() < UNSEEN {
                let until = Instant::now() + self.poll.pause();
                return Readiness::Unseen { until };
            }
            self.done = true;
            return Readiness::Open;
        };
        let is_open = |(protocol, port): &(Protocol, u16)| match protocol {
            Protocol::Tcp => listened.all.contains(port),
            Protocol::Udp => listened.udp.contains(port),
            Protocol::Sctp => false,
        };
        self.open_ports = config.published_ports().filter(is_open).collect();
        let open_tcp: Vec<u16> = self.open_ports.iter().copied().filter_map(is_tcp).collect();
        self.takes_ipv6 = open_tcp.is_empty() == published.is_empty()
            && open_tcp.iter().all(|port| listened.ipv6.contains(port));
        let awaited = published.iter().map(|port| ("published", port));
        let mut awaited = awaited.chain(routed.iter().map(|port| ("route's", port)));
        let closed = awaited.find(|(_, port)| !listened.all.contains(*port));
        match closed.filter(|_| since.elapsed() < within) {
            Some((kind, port)) => Readiness::Closed {
                reason: format!("waiting for the application to listen on its {kind} port {port}"),
                until: Instant::now() + self.poll.pause(),
            },
            None => {
                self.done = true;
                Readiness::Open
            }
        }
    }
}

impl Worker {
    /// Checks the ports once, and pauses if the application may take longer than it has so far.
    pub(super) async fn listen(&mut self, config: &TaskConfig, within: Duration) {
        let pid = self.record.container.as_ref().map_or(0, |it| it.pid);
        let runtime = self.shared.runtime.clone();
        match self.readiness.check(&*runtime, config, pid, within).await {
            Readiness::Open => {
                if let Some(container) = &mut self.record.container {
                    container.takes_ipv6 = self.readiness.takes_ipv6();
                    container.open_ports.clear();
                }
            }
            Readiness::Unseen { until } => {
                self.changed(Some(until)).await;
                self.observed = ObservedState::Unknown;
            }
            Readiness::Closed { reason, until } => {
                self.report_open_ports(config);
                self.explain(reason);
                self.changed(Some(until)).await;
            }
        }
    }

    /// Reports the published ports that are open so far, so that each can receive traffic at once.
    /// The task itself stays `starting` until all of them are open, so that a rolling update does
    /// not stop its predecessor too early.
    fn report_open_ports(&mut self, config: &TaskConfig) {
        // Managers of older releases would drop the list of open ports, and their state would then
        // differ from that of newer managers.
        let container = self.record.container.as_mut();
        if let Some(container) = container.filter(|_| config.level >= ClusterVersion::THIRD)
            && container.open_ports != self.readiness.open_ports()
        {
            container.open_ports = self.readiness.open_ports().to_vec();
            container.takes_ipv6 = self.readiness.takes_ipv6();
            self.shared.statuses.put(self.task, &self.record);
        }
    }
}
