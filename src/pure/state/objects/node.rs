//! Nodes: the operator's spec, the node's own description and its liveness.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::constraint::{Constraint, NodeFacts};
use swarmr_spec::device::Device;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Labels;
use swarmr_spec::taint::{Taint, TaintEffect};
use swarmr_spec::{
    Availability, Nanos, NetworkId, NodeId, NodeSpec, Role, ServiceId, ServiceSpec, TaskId,
    Timestamp,
};

use super::certificate::NodeCertificate;
use super::condition::Condition;
use super::host_network::{BlockedNetwork, HostNetwork};
use super::level::Release;
use super::meta::Meta;
use super::tunnel::TunnelEnd;
use super::volume::{DeletedVolumes, NodeVolume};

/// How long a reboot may take. Servers with a lot of memory need minutes before they load a kernel.
const RESTARTED_WITHIN: Nanos = Nanos::from_secs(10 * 60);

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    pub meta: Meta,
    pub spec: NodeSpec,
    /// The object version at which an operator last changed the spec. 0 if an older release wrote
    /// the node.
    #[serde(default)]
    pub spec_written: u64,
    pub description: NodeDescription,
    pub status: NodeStatus,
    /// `HOST:PORT` of its QUIC port, as other nodes dial it.
    pub addr: String,
    /// Where other nodes send its overlay traffic.
    pub data_path_addr: Ipv4Addr,
    /// Its unique address inside the encrypted tunnels.
    #[serde(default = "nowhere")]
    pub tunnel_addr: Ipv4Addr,
    /// Its Raft membership. Only managers have one.
    pub member: Option<RaftMember>,
    /// When the remaining tasks of a drain are stopped. `None` waits indefinitely.
    #[serde(default)]
    pub drain_deadline: Option<Timestamp>,
    /// Whether its drain was given a limit of zero. Set only at format level 3 or higher.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drain_forced: bool,
    /// When its availability last changed.
    #[serde(default)]
    pub availability_since: Timestamp,
    /// The last host shutdown that it reported; see [`Node::goes_down`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown: Option<Shutdown>,
    /// The networks that the node cannot run tasks on. Derived from the descriptions of all nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked_networks: BTreeMap<NetworkId, BlockedNetwork>,
    /// When the node reported the current outage of its engine. Set only at format level 4 or higher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_down_since: Option<Timestamp>,
    /// Whether it has yet to list its volumes after a restore or a recovery of the cluster. Set only
    /// at format level 5 or higher.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_unreported_volumes: bool,
}

/// A graceful shutdown or reboot of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shutdown {
    /// The `NodeDescription::start` of the daemon that reported the shutdown. Once the node reports
    /// a different value, the host has restarted.
    pub start: u64,
    /// When the node's remaining tasks are stopped.
    pub deadline: Timestamp,
}

impl Node {
    /// Returns the object versions since the spec last changed. An update that names any of them is
    /// accepted.
    pub fn current_versions(&self) -> RangeInclusive<u64> {
        let current = self.meta.version;
        match self.spec_written {
            0 => current..=current,
            written => written..=current,
        }
    }

    /// Returns whether the node accepts new tasks.
    pub fn takes_tasks(&self) -> bool {
        self.takes_tasks_with(false)
    }

    /// Like [`Self::takes_tasks`], given the answer of [`crate::State::tolerates_pause`] for them.
    pub fn takes_tasks_with(&self, tolerates_pause: bool) -> bool {
        self.status.state == NodeState::Ready
            && self.is_available(tolerates_pause)
            && !self.goes_down()
            && !self.is_engine_down()
    }

    /// Returns whether the node's availability admits a new task.
    pub const fn is_available(&self, tolerates_pause: bool) -> bool {
        match self.spec.availability {
            Availability::Active => true,
            Availability::Pause => tolerates_pause,
            Availability::Drain => false,
        }
    }

    /// Returns whether the node's engine is down or does not answer. Its daemon may still respond.
    pub const fn is_engine_down(&self) -> bool {
        self.engine_down_since.is_some()
    }

    /// Returns whether one of the node's tasks counts as not running, whatever its status is: the node
    /// is down, or its engine is and the task has no running container.
    pub fn has_lost(&self, task: TaskId) -> bool {
        self.lost_since(task).is_some()
    }

    /// Returns since when [`Self::has_lost`] holds.
    pub fn lost_since(&self, task: TaskId) -> Option<Timestamp> {
        if self.is_down() {
            return Some(self.status.since);
        }
        let since = self.engine_down_since?;
        let outage = self.description.condition.engine_outage.as_ref()?;
        (!outage.running_tasks.contains(&task)).then_some(since)
    }

    /// Returns the attributes that constraints refer to.
    pub fn facts(&self) -> NodeFacts<'_> {
        NodeFacts {
            id: self.id,
            hostname: &self.description.hostname,
            ip: Some(self.ip()),
            role: self.spec.role,
            os: &self.description.os,
            architecture: &self.description.architecture,
            labels: &self.spec.labels,
            engine_labels: &self.description.engine_labels,
        }
    }

    /// Returns the IP address in `addr`, or `data_path_addr` if `addr` is a host name.
    fn ip(&self) -> IpAddr {
        let dialled: Option<SocketAddr> = self.addr.parse().ok();
        dialled.map_or(IpAddr::V4(self.data_path_addr), |dialled| dialled.ip())
    }

    /// The addresses at which other nodes reach its control port and its overlays.
    pub fn advertised_addresses(&self) -> [IpAddr; 2] {
        [self.ip(), self.data_path_addr.into()]
    }

    /// Returns the time at which the node last began to accept tasks. Meaningful only while it
    /// accepts them.
    pub fn takes_tasks_since(&self) -> Timestamp {
        self.status.since.max(self.availability_since)
    }

    /// Returns whether its tasks may keep running, at least until they have moved.
    pub fn keeps_tasks(&self, now: Timestamp) -> bool {
        !self.is_down() && (!self.is_drained() || self.is_draining(now))
    }

    /// Returns whether all tasks must leave, because the node is set to drain or its host is
    /// shutting down.
    pub fn is_drained(&self) -> bool {
        self.spec.availability == Availability::Drain || self.goes_down()
    }

    /// Returns whether its drain stops tasks regardless of their disruption budgets.
    pub const fn drain_is_forced(&self) -> bool {
        self.drain_forced
    }

    /// Returns when the remaining tasks of a drain are stopped. `None` waits indefinitely.
    pub fn drained_by(&self) -> Option<Timestamp> {
        let shutdown = self.last_shutdown().map(|it| it.deadline);
        self.drain_deadline.into_iter().chain(shutdown).min()
    }

    /// Returns whether the host is shutting down. Its tasks are moved to other nodes before it
    /// powers off.
    pub fn goes_down(&self) -> bool {
        !self.is_down() && self.last_shutdown().is_some()
    }

    /// Returns whether the node is down because its host was shut down.
    pub fn was_shut_down(&self) -> bool {
        self.is_down() && self.last_shutdown().is_some() && !self.status.has_left()
    }

    /// Returns whether the host was shut down deliberately, and could still be rebooting.
    pub fn is_expected_back(&self, now: Timestamp) -> bool {
        let back_by = self
            .last_shutdown()
            .map(|it| it.deadline + RESTARTED_WITHIN);
        !self.status.has_left() && back_by.is_some_and(|by| by > now)
    }

    /// Returns the current shutdown, or `None` once the host is back.
    fn last_shutdown(&self) -> Option<Shutdown> {
        self.shutdown
            .filter(|shutdown| shutdown.start == self.description.start)
    }

    /// Returns the reason for the node's state, which may be empty.
    pub fn reason(&self) -> &str {
        match (self.goes_down(), self.was_shut_down()) {
            (true, _) => "its host is shutting down",
            (_, true) => "its host was shut down",
            _ => &self.status.message,
        }
    }

    /// Returns whether a drain is in progress: the node is up, its tasks must leave, and the
    /// deadline has not passed.
    pub fn is_draining(&self, now: Timestamp) -> bool {
        !self.is_down()
            && self.is_drained()
            && self.drained_by().is_none_or(|deadline| deadline > now)
    }

    pub const fn is_down(&self) -> bool {
        matches!(self.status.state, NodeState::Down)
    }

    /// Returns whether the node's daemon has stopped responding although its host is up. The node
    /// keeps its tasks and their traffic, but accepts no new tasks.
    pub fn is_unreachable(&self) -> bool {
        self.status.state == NodeState::Unknown && self.status.message == NodeStatus::UNREACHABLE
    }

    /// Returns whether the node's daemon is expected to respond: the node is neither down nor
    /// unreachable.
    pub fn responds(&self) -> bool {
        !self.is_down() && !self.is_unreachable()
    }

    /// Returns when a node that is down or unreachable stopped responding, or else when its engine
    /// did. If the leader did not record that time, returns the time of the status change, which is
    /// an upper bound.
    pub fn silent_since(&self) -> Timestamp {
        let engine = self.engine_down_since.filter(|_| self.responds());
        let recorded = engine.or(self.status.silent_since);
        recorded.unwrap_or(self.status.since)
    }

    /// Returns the first of a spec's constraints that the node does not satisfy.
    pub fn unmet_constraint<'a>(&self, spec: &'a ServiceSpec) -> Option<&'a str> {
        let facts = self.facts();
        let mut constraints = spec.task_template.constraints().iter().map(String::as_str);
        constraints.find(|text| !text.parse::<Constraint>().is_ok_and(|it| it.holds(&facts)))
    }

    /// Returns the first taint that keeps new tasks of a spec away.
    pub fn repelling_taint(&self, spec: &ServiceSpec) -> Option<Taint> {
        self.spec.taints().find(|taint| {
            taint.effect != TaintEffect::PreferNoSchedule
                && !spec.tolerations().iter().any(|it| it.tolerates(taint))
        })
    }

    /// Returns whether the spec's image supports the node's architecture and operating system.
    pub fn runs_platform_of(&self, spec: &ServiceSpec) -> bool {
        let placement = spec.task_template.placement.as_ref();
        let platforms = placement.map_or(&[][..], |placement| &placement.platforms);
        let NodeDescription {
            architecture, os, ..
        } = &self.description;
        platforms.is_empty() || platforms.iter().any(|it| it.runs_on(architecture, os))
    }

    pub fn is_manager(&self) -> bool {
        self.spec.role == Role::Manager
    }
}

/// A manager's membership in the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftMember {
    /// The manager's Raft ID. IDs are never reused, even if the same node becomes a manager again.
    pub raft_id: u64,
}

/// The description that a node reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeDescription {
    pub hostname: String,
    /// The CPU architecture, as the kernel names it: `x86_64`, `aarch64`.
    pub architecture: String,
    /// The operating system: `linux`.
    pub os: String,
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    pub engine_version: String,
    pub engine_labels: Labels,
    /// The engine's plugins, by kind and name, such as `("Network", "bridge")`.
    pub plugins: Vec<(String, String)>,
    /// The generic resources that the node advertises.
    #[serde(default)]
    pub generic_resources: Vec<GenericResource>,
    #[serde(default)]
    pub devices: Vec<Device>,
    /// Its endpoint of the encrypted tunnels. `None` until it has been reported.
    #[serde(default)]
    pub tunnel: Option<TunnelEnd>,
    /// `None` until it has been reported.
    #[serde(default)]
    pub certificate: Option<NodeCertificate>,
    /// `None` for releases that do not report it.
    #[serde(default)]
    pub release: Option<Release>,
    /// A random number generated at each daemon start. It distinguishes hosts that have the same
    /// node identity because a disk was cloned. 0 for older releases.
    #[serde(default)]
    pub start: u64,
    #[serde(default)]
    pub condition: Condition,
    /// Empty if the node's release does not report it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_network: HostNetwork,
    /// The name servers that its engine is configured to give containers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub engine_dns: Vec<IpAddr>,
    /// The named volumes of its engine, sorted by name. `None` if it has not reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Vec<NodeVolume>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub deleted_volumes: DeletedVolumes,
    /// The paths at which the tasks of services have anonymous volumes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub anonymous_volumes: Vec<(ServiceId, String)>,
}

/// The default tunnel address of nodes that were stored before tunnels existed.
const fn nowhere() -> Ipv4Addr {
    Ipv4Addr::UNSPECIFIED
}

impl NodeDescription {
    /// Returns the node's total amount of a counted generic resource.
    pub fn count_of(&self, kind: &str) -> i64 {
        let counts = self
            .generic_resources
            .iter()
            .map(|resource| match resource {
                GenericResource::Discrete(discrete) if discrete.kind == kind => discrete.value,
                _ => 0,
            });
        counts.sum()
    }
}

/// The liveness of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub state: NodeState,
    /// The reason for the state. May be empty.
    pub message: String,
    pub since: Timestamp,
    /// Whether it has been down long enough to have stopped its strict tasks itself.
    #[serde(default)]
    pub fenced: bool,
    /// When a node that is down last responded, if the leader recorded that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_since: Option<Timestamp>,
}

impl NodeStatus {
    /// The status message of a node that left the cluster. The node's ID is never reused: a host
    /// that joins again gets a new one.
    pub const LEFT: &'static str = "the node left";
    /// The message of a node in the state `Unknown` whose host responds although its daemon does not.
    pub const UNREACHABLE: &'static str =
        "its daemon does not respond; its containers keep running";
    /// The message of a node in the state `Down` whose host has never stopped responding.
    pub const DAEMON_DOWN: &'static str = "heartbeat failure; its host still responds";
    /// The message of a node in the state `Down` whose host has returned without its daemon.
    pub const HOST_RETURNED: &'static str = "heartbeat failure; its host responds again";

    pub fn is_only_daemon_down(&self) -> bool {
        self.state == NodeState::Down
            && (self.message == Self::DAEMON_DOWN || self.message == Self::HOST_RETURNED)
    }

    pub fn has_left(&self) -> bool {
        self.state == NodeState::Down && self.message == Self::LEFT
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The node has not connected yet, or its daemon does not respond although its host is up.
    Unknown,
    Ready,
    /// The node has been unresponsive for too long, and its tasks are replaced.
    Down,
}
