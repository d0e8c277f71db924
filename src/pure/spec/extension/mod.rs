//! Service settings that swarmr adds to Docker's.

mod affinity;
mod alerts;
mod amount;
mod autoscale;
mod budget;
mod connections;
pub mod dependency;
mod host;
pub mod init;
mod life_cycle;
mod one_off;
mod ordered;
mod pod;
mod port;
mod readiness;
mod replace_after;
mod restart;
mod rolling;
mod step;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::dependency::Dependency;
use self::init::InitContainer;
use crate::device::{DeviceMapping, DeviceRequest};
use crate::drill::BackupTest;
use crate::kubernetes::Workload;
use crate::nullable::{is_default, nullable};
use crate::protection::SnapshotCommand;
use crate::routing::HttpRoute;
use crate::schedule::Schedule;
use crate::service::{PortConfig, PublishMode};

pub use crate::taint::Toleration;
pub use affinity::{AffinityRule, Strategy, Strength};
pub use alerts::AlertThresholds;
pub use amount::Amount;
pub use autoscale::{
    Autoscale, Bounds, IdleAction, Measure, MetricTarget, MetricsEndpoint, ScheduledBounds,
};
pub use budget::DisruptionBudget;
pub use connections::Connections;
pub use host::{DeviceRate, DeviceWeight, HostConfig};
pub use life_cycle::{OnRollback, ServiceKind};
pub use one_off::OneOff;
pub use ordered::{Ordered, SlotVolume};
pub use pod::{
    ConfigDirectory, ContainerOptions, ContainerRef, ContainerRole, EnvSource, EphemeralContainer,
    FieldFile, GrpcAction, Hook, HttpAction, NamedPort, PodField, PortRef, Probe, PullPolicy,
    ScratchMount, TaskContainer, TaskVolume, TaskVolumeMount, ValueRef, Variable, VariableValue,
    VolumeFile,
};
pub use port::{PortBinding, PortExtension, ProxyProtocol, overlap};
pub use readiness::Readiness;
pub use replace_after::ReplaceAfter;
pub use restart::{Backoff, RestartExtension};
pub use rolling::RollingExtension;
pub use step::{Step, StepSize, StepUnit};

/// `Swarmr` in a service spec: settings for which Docker's API has no field. An update that omits
/// this key keeps the existing settings, so clients that are unaware of them do not remove them.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Extension {
    /// Device files on the host that are mapped into each task's container.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub devices: Vec<DeviceMapping>,
    /// Devices that each task requests by capability.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub device_requests: Vec<DeviceRequest>,
    /// Settings that control how containers are isolated from their host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_config: Option<HostConfig>,
    /// Places this service's tasks near the tasks of the matching services.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub affinities: Vec<AffinityRule>,
    /// Keeps this service's tasks apart from the tasks of the matching services, which may include
    /// itself.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub anti_affinities: Vec<AffinityRule>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub strategy: Strategy,
    /// Update settings in addition to `UpdateConfig`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update: Option<RollingExtension>,
    /// Rollback settings in addition to `RollbackConfig`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollingExtension>,
    /// Backoff of the delay between restarts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<RestartExtension>,
    /// Number of revisions to keep.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revisions_limit: Option<u64>,
    /// Runs a job on a schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// Services that must reach a given state before this service's tasks start.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub depends_on: Vec<Dependency>,
    /// Whether a release waits for the service to exit with 0. That always holds for one that has a job
    /// mode, or whose completion others await.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<ServiceKind>,
    /// Whether a rollback runs the job. By default it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_rollback: Option<OnRollback>,
    /// Whether the job prepares a copy of another stack's data, before the other services start on it. Every
    /// other deployment leaves the job out.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub on_copy: bool,
    /// Containers that run in sequence before each task's main container.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub init_containers: Vec<InitContainer>,
    /// Whether existing tasks are moved to nodes that join the cluster or become available again.
    /// By default they are not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Rebalance>,
    /// Guarantees that two tasks of a slot never run at once, under any failure. Use it if
    /// concurrent access would corrupt shared data.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub strict_single: bool,
    /// Load-balancing policy. By default, connections are distributed evenly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<Connections>,
    /// Settings of published ports in addition to Docker's.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ports: Vec<PortExtension>,
    /// HTTP routes to the service. The labels `swarmr.route` and `swarmr.route.NAME` add more.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub routes: Vec<HttpRoute>,
    /// Scales the service automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// How long a node may be unreachable before its tasks are replaced. The default depends on the
    /// mode, the number of replicas and the volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replace_after: Option<ReplaceAfter>,
    /// When a task counts as ready. By default, Swarm's rules apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readiness: Option<Box<Readiness>>,
    /// Probes, hooks and other settings of the main container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<Box<ContainerOptions>>,
    /// Further containers of each task, in start order.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub containers: Vec<TaskContainer>,
    /// Volumes that each task's containers can share, and that are removed with the task.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub task_volumes: Vec<TaskVolume>,
    /// The group that owns task volumes and named volumes. It is added to every container's groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fs_group: Option<u32>,
    /// Gives slots stable host names, and starts, updates and removes them in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordered: Option<Ordered>,
    /// Limits how many tasks drains and preemption stop at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,
    /// The node taints that do not apply to this service.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub tolerations: Vec<Toleration>,
    /// Tasks of a higher priority are placed first, and may preempt those of a lower one.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub priority: i32,
    /// Whether tasks may stop tasks of a lower priority to make room. Defaults to true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preempt: Option<bool>,
    /// Runs in each task before a snapshot of its volumes is taken, for a replica or a backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_command: Option<Box<SnapshotCommand>>,
    /// How a drill tests the backups of the service's volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_test: Option<Box<BackupTest>>,
    /// When slow routes and exhausted limits raise alerts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alerts: Option<Box<AlertThresholds>>,
    /// Marks the job of a one-off command. Only the manager sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub one_off: Option<Box<OneOff>>,
    /// The Kubernetes object that owns the service. Only the Kubernetes API sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<Box<Workload>>,
    /// Fields that are unknown to this version. They are rejected in requests but preserved in
    /// stored specs, because a newer manager may have written them.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// When tasks are moved only to even out the number of tasks on each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Rebalance {
    /// Only on request.
    Off,
    /// Whenever the task counts of two nodes differ by at least two. A node receives tasks only
    /// after it has been available for a minute.
    Auto,
}

impl Extension {
    /// Default number of revisions to keep.
    pub const REVISIONS: u64 = 10;

    pub fn revisions_limit(&self) -> u64 {
        self.revisions_limit.unwrap_or(Self::REVISIONS)
    }

    /// Returns whether `self` and `other` produce identical tasks. Settings that only affect the
    /// planner's decisions may differ.
    pub fn makes_same_tasks(&self, other: &Self) -> bool {
        self.devices == other.devices
            && self.device_requests == other.device_requests
            && self.host_config == other.host_config
            && self.init_containers == other.init_containers
            && self.host_ports().eq(other.host_ports())
            // A node enforces `strict_single` only for tasks that were created with it set.
            && self.strict_single == other.strict_single
            && self.container_options() == other.container_options()
            && (self.containers == other.containers
                || self.containers_without_pins().eq(other.containers_without_pins()))
            && self.task_volumes == other.task_volumes
            && self.fs_group == other.fs_group
            && self.restarts_in_place() == other.restarts_in_place()
            && self.ordered.is_some() == other.ordered.is_some()
&& match (&self.kubernetes, &other.kubernetes) {
(Some(own), Some(other)) => own.makes_same_tasks(other),
(own, other) => own.is_none() && other.is_none(),
}
    }

    /// Returns the main container's options.
    pub fn container_options(&self) -> &ContainerOptions {
        self.container
            .as_deref()
            .unwrap_or(ContainerOptions::none())
    }

    pub fn restarts_in_place(&self) -> bool {
        self.restart.as_ref().is_some_and(|it| it.in_place)
    }

    fn containers_without_pins(&self) -> impl Iterator<Item = TaskContainer> {
        self.containers.iter().cloned().map(|mut container| {
            container.container_spec.clear_volume_settings();
            container
        })
    }

    /// Removes the task volumes that no container mounts.
    pub fn remove_unused_task_volumes(&mut self) {
        let others = self.containers.iter().map(|it| &it.options);
        let options = self.container.as_deref().into_iter().chain(others);
        let mounts = options.flat_map(|it| &it.volume_mounts);
        self.task_volumes
            .retain(|volume| mounts.clone().any(|it| it.name == volume.name));
    }

    /// Removes the settings of ports that are not in `ports`.
    pub fn keep_ports_of(&mut self, ports: &[PortConfig]) {
        self.ports
            .retain(|entry| ports.iter().any(|port| entry.is_about(port)));
    }

    /// Returns the settings of host-mode ports. The engine publishes these ports, so their settings
    /// cannot change after a container is created.
    fn host_ports(&self) -> impl Iterator<Item = &PortExtension> {
        let ports = self.ports.iter();
        ports.filter(|port| port.publish_mode == PublishMode::Host)
    }
}
