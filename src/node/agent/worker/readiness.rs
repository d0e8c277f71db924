//! Readiness check that waits for an application to listen on its published or exposed ports, and on
//! the ports of the routes that it serves or authenticates, before it receives traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_runtime::probe::{NetworkProbe, ProbeProtocol};
use swarmr_runtime::{ListenedPorts, Runtime};
use swarmr_spec::service::Protocol;
use swarmr_state::objects::task::{AWAITING_PORT, ContainerStatus};
use tokio::time::Instant;

use super::Worker;
use crate::backoff::Backoff;
use crate::task::config::TaskConfig;

/// Initial and maximum poll interval.
const POLL: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(200));

/// How long to wait when the agent cannot see the container's process, which has usually just
/// exited without the engine noticing yet. After this time, the agent assumes that it cannot see
/// this engine's processes at all, and skips the check.
const INVISIBLE_PROCESS_WAIT: Duration = Duration::from_millis(500);

/// How long to wait for an application that listens to accept a connection. The queues of all its
/// ports count, and one of them may never be empty.
const ACCEPT_WAIT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of awaited ports that a task's status names.
const PORTS_SHOWN: usize = 5;

/// The readiness of one task's application.
#[derive(Debug)]
pub(crate) struct ReadinessCheck {
    since: Option<Instant>,
    poll: Backoff,
    done: bool,
    takes_ipv6: bool,
    open_ports: Vec<(Protocol, u16)>,
    /// Whether the process has been visible.
    was_seen: bool,
    /// When the check connected to the ports of the routes.
    connected_at: Option<Instant>,
    /// The port that was closed at the last check.
    waiting_reason: Option<String>,
    warning: Option<String>,
}

/// How long a check waits for closed ports.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PortWait {
    /// A published port may be one that the application opens late or never.
    pub(crate) published: Duration,
    /// Without a route, one of the ports that the spec awaits must open, however long that takes.
    pub(crate) waits_for_one: bool,
    /// Requests to a route's closed port fail, so that wait has no limit of its own.
    pub(crate) waits_for_routes: bool,
}

/// The result of one readiness check.
pub(crate) enum Readiness {
    Open,
    /// The process is not visible, usually because it has just exited. Inspect the container again
    /// at `until`.
    ProcessNotVisible {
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
            was_seen: false,
            connected_at: None,
            waiting_reason: None,
            warning: None,
        }
    }

    pub(crate) fn waiting_reason(&self) -> Option<&str> {
        self.waiting_reason.as_deref()
    }

    /// Returns a warning if the wait for a published port has timed out.
    pub(crate) fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// Returns whether the wait is over: the application listens on every published or routed TCP
    /// port, its ports cannot be observed, or the wait for a published port timed out.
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

    /// Checks the listening ports of a container.
    pub(crate) async fn check(
        &mut self,
        runtime: &dyn Runtime,
        config: &TaskConfig,
        container: Option<&ContainerStatus>,
        port_wait: PortWait,
    ) -> Readiness {
        let pid = container.map_or(0, |it| it.pid);
        let since = *self.since.get_or_insert_with(Instant::now);
        let is_tcp = |(protocol, port)| (protocol == Protocol::Tcp).then_some(port);
        let published: Vec<u16> = config.published_ports().filter_map(is_tcp).collect();
        let routes = config.spec.routes().into_iter();
        let forwarding = routes.filter(|it| it.redirect_to.is_none());
        let mut routed: Vec<u16> = forwarding.map(|it| it.port).collect();
        let own_routes = routed.len();
        routed.extend(&config.auth_ports);
        let declared = if port_wait.waits_for_one && routed.is_empty() {
            config.spec.awaited_ports()
        } else {
            Vec::new()
        };
        let mut all: Vec<u16> = config.published_ports().map(|(_, port)| port).collect();
        all.extend(routed.iter().chain(&declared));
        let listened = if published.is_empty() && routed.is_empty() && declared.is_empty() {
            Some(ListenedPorts::default())
        } else {
            runtime.listened_ports(pid, &all).await
        };
        let Some(listened) = listened else {
            // A loaded engine reports an exit late, and the task must not count as started meanwhile.
            let patience = match config.spec.readiness() {
                Some(_) => port_wait.published.max(INVISIBLE_PROCESS_WAIT),
                None => INVISIBLE_PROCESS_WAIT,
            };
            if self.was_seen || since.elapsed() < patience {
                let until = Instant::now() + self.poll.pause();
                return Readiness::ProcessNotVisible { until };
            }
            self.done = true;
            return Readiness::Open;
        };
        self.was_seen = true;
        let is_open = |(protocol, port): &(Protocol, u16)| match protocol {
            Protocol::Tcp => listened.all.contains(port),
            Protocol::Udp => listened.udp.contains(port),
            Protocol::Sctp => false,
        };
        self.open_ports = config.published_ports().filter(is_open).collect();
        let open_tcp: Vec<u16> = self.open_ports.iter().copied().filter_map(is_tcp).collect();
        self.takes_ipv6 = open_tcp.is_empty() == published.is_empty()
            && open_tcp.iter().all(|port| listened.ipv6.contains(port));
        let closed = |ports: &[u16]| {
            ports
                .iter()
                .copied()
                .find(|port| !listened.all.contains(port))
        };
        // Other services name these ports, and one that names a wrong port must not keep this one down.
        let mut auth_ports = config.auth_ports.iter();
        if auth_ports.any(|port| listened.all.contains(port)) {
            routed.truncate(own_routes);
        }
        let awaited_route = closed(&routed).filter(|_| port_wait.waits_for_routes);
        let awaited_published =
            closed(&published).filter(|_| since.elapsed() < port_wait.published);
        let awaits_declared =
            !declared.is_empty() && !declared.iter().any(|port| listened.all.contains(port));
        self.waiting_reason = match (awaited_route, awaited_published) {
            _ if awaits_declared => Some(describe_wait(&declared)),
            (Some(port), _) => Some(format!("{AWAITING_PORT} route's port {port}")),
            (None, Some(port)) => Some(format!("{AWAITING_PORT} published port {port}")),
            (None, None) => None,
        };
        let is_unchecked = port_wait.waits_for_routes && !port_wait.published.is_zero();
        if let Some(container) = container
            && is_unchecked
            && self.waiting_reason.is_none()
            && self.is_loading(runtime, container, &routed).await
        {
            let reason = "waiting for the application to accept connections";
            self.waiting_reason = Some(reason.to_owned());
        }
        if let Some(reason) = self.waiting_reason.clone() {
            let until = Instant::now() + self.poll.pause();
            return Readiness::Closed { reason, until };
        }
        let timed_out = closed(&published).filter(|_| !port_wait.published.is_zero());
        self.warning = timed_out.map(|port| {
            format!(
                "the application did not listen on its published port {port} within {} s of its start",
                port_wait.published.as_secs()
            )
        });
        self.done = true;
        Readiness::Open
    }

    /// Connects once to each of the open `ports`, and returns whether a connection still waits to be
    /// accepted. A server such as gunicorn listens before it loads the application, which may fail.
    async fn is_loading(
        &mut self,
        runtime: &dyn Runtime,
        container: &ContainerStatus,
        ports: &[u16],
    ) -> bool {
        if ports.is_empty() {
            return false;
        }
        if self.connected_at.is_none() {
            for port in ports.iter().copied().collect::<BTreeSet<u16>>() {
                let probe = NetworkProbe {
                    address: None,
                    port,
                    protocol: ProbeProtocol::Tcp,
                    user_agent: None,
                };
                // After a failure nothing is queued, so the open port alone decides.
                let _ = runtime.probe(container, &probe, CONNECT_TIMEOUT).await;
            }
        }
        let since = *self.connected_at.get_or_insert_with(Instant::now);
        if since.elapsed() >= ACCEPT_WAIT {
            return false;
        }
        // A server that gives up empties its queue by closing the port.
        let listened = runtime.listened_ports(container.pid, ports).await;
        listened
            .is_none_or(|it| it.unaccepted > 0 || !ports.iter().any(|port| it.all.contains(port)))
    }
}

fn describe_wait(ports: &[u16]) -> String {
    let mut shown = Vec::from_iter(ports.iter().take(PORTS_SHOWN).map(u16::to_string));
    if ports.len() > PORTS_SHOWN {
        shown.push("another".to_owned());
    }
    format!(
        "{AWAITING_PORT} port {} (loopback does not count; if it need not listen, set \
         x-swarmr.readiness: ignore-ports)",
        shown.join(" or ")
    )
}

impl Worker {
    /// Checks the ports once, and pauses if the application may take longer than it has so far.
    pub(super) async fn listen(&mut self, config: &TaskConfig, port_wait: PortWait) {
        let container = self.record.container.as_ref();
        let runtime = self.shared.runtime.clone();
        match self
            .readiness
            .check(&*runtime, config, container, port_wait)
            .await
        {
            Readiness::Open => {
                if let Some(container) = &mut self.record.container {
                    container.takes_ipv6 = self.readiness.takes_ipv6();
                    container.open_ports.clear();
                }
            }
            Readiness::ProcessNotVisible { until } => {
                self.changed(Some(until)).await;
                self.needs_inspection = true;
            }
            Readiness::Closed { reason, until } => {
                self.report_open_ports();
                self.report_reason(reason);
                self.changed(Some(until)).await;
            }
        }
    }

    /// Reports the published ports that are open so far, so that each can receive traffic at once.
    /// The task itself stays `starting` until all of them are open, so that a rolling update does
    /// not stop its predecessor too early.
    fn report_open_ports(&mut self) {
        if let Some(container) = self.record.container.as_mut()
            && container.open_ports != self.readiness.open_ports()
        {
            container.open_ports = self.readiness.open_ports().to_vec();
            container.takes_ipv6 = self.readiness.takes_ipv6();
            self.shared.statuses.put(self.task, &self.record);
        }
    }
}
