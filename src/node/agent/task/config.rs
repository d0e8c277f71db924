//! The self-contained part of an assignment that one task's worker receives.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use swarmr_spec::engine_network::engine_name;
use swarmr_spec::extension::Autoscale;
use swarmr_spec::extension::init::InitContainer;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::service::{LogDriver, PortConfig, Protocol, PublishMode};
use swarmr_spec::{ClusterId, ContainerSpec, NetworkId, NodeId, ServiceSpec, TaskId, image};
use swarmr_state::assignment::{
    AssignedDevice, AssignedFile, AssignedLogin, AssignedNetwork, AssignedSpec, Assignment,
    DesiredPhase, NamedFile, Stamp,
};
use swarmr_state::objects::task::{PreparationDelay, Slot};
use swarmr_state::{ClusterVersion, LocalNetwork};

use super::workload::PodIdentity;

/// Separates the task name from the number in an init container's name.
const INIT: &str = ".init-";
/// Follows the task name in the name of its sandbox container.
pub(crate) const SANDBOX: &str = ".sandbox";

/// Returns how many init containers precede the container with this name, or `u32::MAX` for the
/// task's main container.
pub(crate) fn stage_of(name: &str) -> u32 {
    name.rsplit_once(INIT)
        .and_then(|(_, position)| position.parse::<u32>().ok())
        .and_then(|position| position.checked_sub(1))
        .unwrap_or(u32::MAX)
}

/// The desired state of a task's container.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum DesiredTask {
    Assigned(Arc<TaskConfig>),
    /// The task is no longer in the assignment, so everything that belongs to it must be removed.
    Gone,
}

impl DesiredTask {
    pub(crate) fn is_strict(&self) -> bool {
        match self {
            Self::Assigned(config) => config.is_strict(),
            Self::Gone => false,
        }
    }

    pub(crate) fn is_delayed(&self) -> bool {
        matches!(self, Self::Assigned(config) if config.delay.is_some())
    }

    pub(crate) fn want(&self) -> Option<DesiredPhase> {
        match self {
            Self::Assigned(config) => Some(config.want),
            Self::Gone => None,
        }
    }
}

/// The configuration of one task on this node.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TaskConfig {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) hostname: String,
    pub(crate) task: TaskId,
    pub(crate) service: swarmr_spec::ServiceId,
    pub(crate) slot: Slot,
    /// Its namespace, or empty for `default`.
    pub(crate) namespace: String,
    /// The service's revision, or 0 if it is unknown.
    pub(crate) revision: u64,
    pub(crate) default_log_driver: Option<LogDriver>,
    pub(crate) want: DesiredPhase,
    /// Set while a restart delay prevents the task from being prepared.
    pub(crate) delay: Option<PreparationDelay>,
    pub(crate) spec: Arc<ServiceSpec>,
    /// Set while the task is paused when it is idle.
    pub(crate) pause_policy: Option<Box<Autoscale>>,
    /// Whether other services wait for it to complete.
    pub(crate) is_awaited: bool,
    /// Whether a container that has never been healthy keeps running when its health check fails.
    pub(crate) may_recover: bool,
    pub(crate) host_ports: Vec<PortConfig>,
    /// The ports on which routes ask it to authenticate their requests.
    pub(crate) auth_ports: Vec<u16>,
    pub(crate) networks: Vec<TaskNetwork>,
    /// Its node-local networks, in the order of the spec.
    pub(crate) local_networks: Vec<Arc<LocalNetwork>>,
    /// The cluster version, which determines the formats that this node may send.
    pub(crate) level: ClusterVersion,
    pub(crate) resources: Vec<GenericResource>,
    pub(crate) devices: Vec<AssignedDevice>,
    /// Its secrets and configs, for as long as a container may have to be created or a directory
    /// updated.
    pub(crate) files: Vec<AssignedFile>,
    /// The newest versions of the secrets and configs that it refers to by name.
    pub(crate) named_files: Vec<NamedFile>,
    /// Credentials for the registries of its images.
    pub(crate) logins: Vec<AssignedLogin>,
    /// The stamp of the assignment that introduced the task. The task does not start until the
    /// node's load balancing and DNS reflect that assignment or a newer one.
    pub(crate) since: Stamp,
    /// Set for a task of a Kubernetes workload.
    pub(crate) pod: Option<PodIdentity>,
}

/// A task's attachment to one overlay on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TaskNetwork {
    pub(crate) id: NetworkId,
    pub(crate) engine_name: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) address6: Option<Ipv6Addr>,
    pub(crate) gateway: Ipv4Addr,
    pub(crate) internal: bool,
}

impl TaskConfig {
    /// Returns Docker's name for the task, which is also its container's name.
    pub(crate) fn task_name(&self) -> String {
        format!("{}.{}.{}", self.spec.name, self.slot, self.task)
    }

    /// Returns whether the task must never run alongside another task of its slot, even during
    /// failures.
    pub(crate) fn is_strict(&self) -> bool {
        self.spec.is_strict_single()
    }

    /// Returns the init container that runs after `stage` others, or `None` if the main container
    /// is next.
    pub(crate) fn init_at(&self, stage: u32) -> Option<&InitContainer> {
        self.spec
            .inheriting_init_containers()
            .get(usize::try_from(stage).ok()?)
    }

    /// Returns the spec of the container that runs after `stage` init containers, with placeholders
    /// unexpanded.
    pub(crate) fn container_at(&self, stage: u32) -> ContainerSpec {
        let own = &self.spec.task_template.container_spec;
        let mut container = self
            .init_at(stage)
            .map_or_else(|| own.clone(), |init| init.container(own));
        if (self.spec.mode.is_job() || self.is_awaited) && container.healthcheck.is_none() {
            // An image's check is meant for its server, and would kill a long job or migration.
            container.healthcheck.get_or_insert_default().test = vec!["NONE".to_owned()];
        }
        container
    }

    /// Returns the credentials for an image's registry, in the order in which they are tried.
    pub(crate) fn logins_for(&self, image: &str) -> Vec<&AssignedLogin> {
        let registry = image::registry(image);
        let logins = self.logins.iter();
        logins.filter(|login| login.registry == registry).collect()
    }

    /// Returns the name of the container that runs after `stage` init containers.
    pub(crate) fn container_name(&self, stage: u32) -> String {
        let name = self.task_name();
        match self.init_at(stage) {
            None => name,
            Some(_) => format!("{name}{INIT}{}", stage + 1),
        }
    }

    /// Returns the container ports that are published on every node, in ingress mode.
    pub(crate) fn published_ports(&self) -> impl Iterator<Item = (Protocol, u16)> + '_ {
        let ports = self.spec.ports().iter();
        let ports = ports.filter(|port| port.publish_mode == PublishMode::Ingress);
        ports.map(|port| (port.protocol, port.target_port))
    }

    /// Returns the overlay through which a pod reaches the API, Services and its name server. A pod
    /// on the host network is not attached to it.
    pub(crate) fn cluster_network(&self) -> Option<NetworkId> {
        self.pod.as_ref()?.cluster_network
    }

    /// Returns the overlays and node-local networks that must exist before the task's container is
    /// created.
    pub(crate) fn network_ids(&self) -> impl Iterator<Item = NetworkId> + '_ {
        let overlays = self.networks.iter().map(|network| network.id);
        overlays.chain(self.local_networks.iter().map(|network| network.id))
    }
}

/// Splits an assignment into one `TaskConfig` per task. Tasks whose spec is missing are skipped.
pub(crate) fn task_configs(
    assignment: &Assignment,
    since: impl Fn(TaskId) -> Stamp,
) -> BTreeMap<TaskId, TaskConfig> {
    let specs: BTreeMap<_, &AssignedSpec> = assignment
        .specs
        .iter()
        .map(|spec| ((spec.service, spec.spec_version), spec))
        .collect();
    let networks: BTreeMap<NetworkId, &AssignedNetwork> = assignment
        .networks
        .iter()
        .map(|network| (network.id, network))
        .collect();
    let auth_ports = assignment.auth_ports();
    assignment
        .tasks
        .iter()
        .filter_map(|task| {
            let spec = specs.get(&(task.service, task.spec_version))?;
            let networks = task
                .attachments
                .iter()
                .map(|attachment| {
                    let network = networks.get(&attachment.network);
                    TaskNetwork {
                        id: attachment.network,
                        engine_name: network.map_or_else(String::new, |network| {
                            engine_name(&network.name, network.id, network.internal)
                        }),
                        address: attachment.address,
                        address6: network.and_then(|network| network.twin(attachment.address)),
                        gateway: network.map_or(Ipv4Addr::UNSPECIFIED, |network| network.gateway),
                        internal: network.is_some_and(|network| network.internal),
                    }
                })
                .collect();
            let named_files = named_files_of(assignment, spec);
            let config = TaskConfig {
                cluster: assignment.cluster,
                node: assignment.node,
                hostname: assignment.hostname.clone(),
                task: task.id,
                service: task.service,
                slot: task.slot,
                namespace: spec.namespace.clone(),
                revision: spec.revision,
                default_log_driver: assignment.default_log_driver.clone(),
                want: task.want,
                delay: task.delay,
                spec: spec.spec.clone(),
                pause_policy: spec.pause_policy.clone(),
                is_awaited: spec.is_awaited,
                may_recover: task.may_recover,
                host_ports: spec.host_ports.clone(),
                auth_ports: auth_ports
                    .get(&task.service)
                    .into_iter()
                    .flatten()
                    .copied()
                    .collect(),
                networks,
                local_networks: local_networks_of(assignment, &spec.spec),
                level: assignment.level,
                resources: task.resources.clone(),
                devices: task.devices.clone(),
                files: files_of(assignment, &spec.spec, &named_files),
                named_files,
                logins: assignment
                    .logins
                    .iter()
                    .filter(|login| login.service == task.service)
                    .cloned()
                    .collect(),
                since: since(task.id),
                pod: PodIdentity::of(assignment, task),
            };
            Some((task.id, config))
        })
        .collect()
}

/// The node-local networks of the assignment that a spec names.
pub(crate) fn local_networks_of(
    assignment: &Assignment,
    spec: &ServiceSpec,
) -> Vec<Arc<LocalNetwork>> {
    let named = spec.networks().iter().filter_map(|named| {
        let mut networks = assignment.local_networks.iter();
        networks.find(|network| network.id.to_string() == named.target)
    });
    named.cloned().collect()
}

fn named_files_of(assignment: &Assignment, assigned: &AssignedSpec) -> Vec<NamedFile> {
    let references = assigned.spec.value_refs();
    let references = references.map(|it| (it.kind, it.assigned_name(&assigned.namespace)));
    let references: Vec<_> = references.collect();
    let is_used = |file: &&NamedFile| {
        let mut references = references.iter();
        references.any(|(kind, name)| *kind == file.kind && *name == file.name)
    };
    assignment
        .named_files
        .iter()
        .filter(is_used)
        .cloned()
        .collect()
}

fn files_of(assignment: &Assignment, spec: &ServiceSpec, named: &[NamedFile]) -> Vec<AssignedFile> {
    if assignment.files.is_empty() {
        return Vec::new();
    }
    let mounted = spec.files().map(|file| file.id);
    let ids: BTreeSet<_> = mounted.chain(named.iter().map(|file| file.id)).collect();
    let files = assignment.files.iter();
    files
        .filter(|file| ids.contains(&file.id))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_name_encodes_the_task_stage() {
        assert_eq!(stage_of("web.1.abc"), u32::MAX);
        assert_eq!(stage_of("web.1.abc.init-1"), 0);
        assert_eq!(stage_of("web.1.abc.init-12"), 11);
    }
}
