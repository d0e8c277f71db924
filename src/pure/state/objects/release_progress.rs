//! What the cluster stores in order to finish a release without its client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::nullable::is_default;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::{PortConfig, PublishMode};
use swarmr_spec::{ConfigId, Nanos, SecretId, ServiceId, ServiceSpec, TaskId, Timestamp};

use super::files::{Config, Secret};
use super::migration::can_complete;
use super::registry_auth::RegistryAuths;
use super::release::Release;
use super::service::{Previous, Service};
use crate::{Feature, State};

/// The remaining work of a release that is deploying, or is being rolled back after its failure.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReleaseProgress {
    pub stack: String,
    /// When the deployment or its rollback began.
    pub since: Timestamp,
    /// The log index of that beginning. An object that was written later is not removed.
    pub index: u64,
    /// Whether any failure rolls the release back, whatever its services' policies are.
    pub always_rolls_back: bool,
    /// How long the deployment may take before it fails.
    pub timeout: Option<Nanos>,
    /// The services that it has created, updated or retried.
    pub changed: BTreeSet<ServiceId>,
    /// The migrations that no service waits for any more, because they are in `removals`.
    pub obsolete_migrations: BTreeSet<ServiceId>,
    /// What is removed once all services have converged, in this order.
    pub removals: Vec<StackObject>,
    pub undo: UndoLog,
    #[serde(skip_serializing_if = "is_default")]
    pub baseline: Baseline,
    /// How the servers answered before this release and those that it has superseded. From format level 6.
    #[serde(skip_serializing_if = "is_default")]
    pub route_results: BTreeMap<ServiceId, RouteResults>,
}

/// Whether each route of a server has answered without a 5xx status, by its address.
pub type RouteResults = BTreeMap<String, bool>;

impl ReleaseProgress {
    /// Returns whether a task that this release has started may exit with 0 at once and stay finished.
    pub fn may_finish(&self, service: &Service) -> bool {
        can_complete(&service.spec)
            && !service.spec.has_clients()
            && !self.baseline.running.contains(&service.id)
    }
}

/// How a stack's services were doing when a release began.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// The servers that were running, and stay servers.
    pub running: BTreeSet<ServiceId>,
    /// The services that were failing, or could not start.
    pub broken: BTreeSet<ServiceId>,
}

/// An object that a release removes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StackObject {
    Service(ServiceId),
    SelectorService(String),
    NetworkPolicy(String),
    Secret(SecretId),
    Config(ConfigId),
}

/// The objects that a release has changed, as they were before it, by name. `None` stands for one that
/// it has created.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UndoLog {
    pub services: BTreeMap<String, Option<SavedService>>,
    pub selector_services: BTreeMap<String, Option<SelectorServiceSpec>>,
    pub network_policies: BTreeMap<String, Option<NetworkPolicySpec>>,
    /// The versions that it has replaced in place, by the ID of their replacement.
    pub secrets: BTreeMap<SecretId, Arc<Secret>>,
    pub configs: BTreeMap<ConfigId, Arc<Config>>,
}

/// What it takes to restore a service, even after its removal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SavedService {
    pub id: ServiceId,
    pub target: Previous,
    pub logins: RegistryAuths,
}

/// The cause of a release's failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ReleaseFailure {
    pub kind: ReleaseFailureKind,
    /// The name of the service.
    pub service: String,
    /// The task whose log is most likely to explain it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<TaskId>,
}

/// The way in which a service has failed its release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReleaseFailureKind {
    /// Its update was rolled back or paused.
    Update,
    /// A task has failed, and is not restarted.
    Task,
    CrashLoop,
    /// No node could run a task by the deadline.
    Unschedulable,
    Deadline,
}

/// The encoded parts of a commit that is too large for one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StagedCommit {
    pub since: Timestamp,
    pub parts: BTreeMap<u64, SecretPayload>,
}

/// A release that the cluster has not finished.
#[derive(Debug, Clone, Copy)]
pub struct ActiveRelease<'a> {
    pub stack: &'a str,
    pub release: &'a Release,
    pub progress: &'a ReleaseProgress,
}

impl ActiveRelease<'_> {
    pub const fn is_rolling_back(&self) -> bool {
        self.release.outcome.is_some()
    }
}

impl State {
    pub fn as_active(&self, release: &Release) -> Option<ActiveRelease<'_>> {
        self.active_release(&release.progress.as_ref()?.stack)
    }

    pub fn active_release(&self, stack: &str) -> Option<ActiveRelease<'_>> {
        let history = self.stack_history(stack)?;
        let release = history.releases.last()?;
        Some(ActiveRelease {
            stack: &history.stack,
            release,
            progress: release.progress.as_deref()?,
        })
    }

    /// Returns the running release of a service's stack.
    pub(crate) fn release_of(&self, service: &Service) -> Option<ActiveRelease<'_>> {
        self.active_release(service.spec.stack()?)
    }

    /// Returns whether the running release, or its rollback, ends by removing a service.
    pub(crate) fn awaits_pruning(&self, service: &Service) -> bool {
        let object = StackObject::Service(service.id);
        let release = self.release_of(service);
        release.is_some_and(|it| it.progress.removals.contains(&object))
    }

    /// Returns whether a service keeps what it shares with a successor until the running release has ended:
    /// the release is going to prune it, or is being rolled back to it.
    pub(crate) fn is_incumbent(&self, service: &Service) -> bool {
        let release = self.release_of(service);
        release.is_some_and(|it| self.awaits_pruning(service) != it.is_rolling_back())
    }

    /// Returns whether a rollback begins by removing a new service, because it may hold what an earlier one
    /// needs: a published port, a volume, a path or, at level 5, a route's host.
    pub(crate) fn obstructs_undo(&self, new: &ServiceSpec, undo: &UndoLog) -> bool {
        let hosts = |spec: &ServiceSpec| -> BTreeSet<_> {
            spec.routes().iter().map(|it| it.host()).collect()
        };
        let mut earlier = undo.services.values().flatten().map(|it| &*it.target.spec);
        earlier.any(|old| {
            self.service_named(&old.name).is_none()
                || common_ports(new, old).next().is_some()
                || cannot_overlap(new, old)
                || !(self.supports(Feature::RoutesOutlastRollback)
                    || hosts(new).is_disjoint(&hosts(old)))
        }) || undo.selector_services.values().any(Option::is_some)
    }
}

/// Returns each pair of the specs' ports that have the same fixed number.
fn common_ports<'a>(
    one: &'a ServiceSpec,
    other: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a PortConfig, &'a PortConfig)> {
    let fixed = one.ports().iter().filter(|port| port.published_port != 0);
    fixed.flat_map(move |ours| {
        let same = other.ports().iter().filter(move |theirs| {
            (theirs.protocol, theirs.published_port) == (ours.protocol, ours.published_port)
        });
        same.map(move |theirs| (ours, theirs))
    })
}

/// Returns whether both specs publish a port, and one of them binds it on its tasks' hosts. The routing mesh
/// cannot hand that over.
pub(crate) fn contend_for_host_port(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    common_ports(one, other).any(|(ours, theirs)| {
        ours.publish_mode != PublishMode::Ingress || theirs.publish_mode != PublishMode::Ingress
    })
}

/// Returns whether one service cannot run while it takes over from the other. They can have hosts and ports
/// of the routing mesh in common.
pub fn cannot_overlap(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let written = |spec: &ServiceSpec| -> BTreeSet<_> {
        let mounts = spec
            .mounts()
            .filter(|it| !it.read_only && !it.source.is_empty());
        mounts.map(|it| it.source.clone()).collect()
    };
    // Routes take the proxy's ports, which a stack's own reverse proxy may have published.
    let replaces_proxy = |routed: &ServiceSpec, proxy: &ServiceSpec| {
        let mut ports = proxy.ports().iter();
        routed.has_routes() && ports.any(|port| matches!(port.published_port, 80 | 443))
    };
    contend_for_host_port(one, other)
        || !written(one).is_disjoint(&written(other))
        || replaces_proxy(one, other)
        || replaces_proxy(other, one)
}
