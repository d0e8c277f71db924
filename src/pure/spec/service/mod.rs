//! Service specs.

mod containers;
mod endpoint;
mod mode;
mod scheduling;
mod task;
mod update_defaults;

use std::collections::BTreeMap;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::extension::{
    Backoff, Connections, Extension, PortBinding, PortExtension, ReplaceAfter, RollingExtension,
    Step, StepSize, StepUnit,
};
use crate::network::{DEFAULT_BRIDGE, is_nodes_own};
use crate::nullable::{is_default, nullable};
use crate::policy::{RestartPolicy, UpdateConfig, UpdatePolicy};
use crate::schedule::Schedule;
use crate::time::Nanos;

pub use containers::{ContainerFields, ContainerSummary};
pub use endpoint::{EndpointMode, EndpointSpec, PortConfig, Protocol, PublishMode};
pub use mode::{GlobalMode, Mode, Replicated, ReplicatedJob};
pub use task::{
    LogDriver, NetworkAttachmentConfig, Placement, PlacementPreference, Platform,
    ResourceRequirements, Resources, SpreadOver, TaskSpec,
};
pub use update_defaults::{StopFirstCause, UpdateDefaults};

/// The label that names the stack of an object.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Labels: names and values, in a fixed order.
pub type Labels = BTreeMap<String, String>;

/// `ServiceSpec` of the Engine API.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable")]
    pub task_template: TaskSpec,
    #[serde(deserialize_with = "nullable")]
    pub mode: Mode,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_config: Option<UpdateConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_config: Option<UpdateConfig>,
    /// Network attachments from clients of API 1.24. Used only if the task template lists no
    /// networks.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub networks: Vec<NetworkAttachmentConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_spec: Option<EndpointSpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swarmr: Option<Extension>,
}

impl ServiceSpec {
    /// Returns the desired number of replicas, or `None` for global services and jobs.
    pub const fn replicas(&self) -> Option<u64> {
        match &self.mode {
            Mode::Replicated(replicated) => match replicated.replicas {
                Some(replicas) => Some(replicas),
                None => Some(1),
            },
            Mode::ReplicatedJob(_) | Mode::Global(_) | Mode::GlobalJob(_) => None,
        }
    }

    /// Returns the schedule, if the service is a scheduled job.
    pub fn schedule(&self) -> Option<&Schedule> {
        self.swarmr.as_ref()?.schedule.as_ref()
    }

    /// Returns the load-balancing policy, if one is set.
    pub fn connections(&self) -> Option<&Connections> {
        self.swarmr.as_ref()?.connections.as_ref()
    }

    /// Returns swarmr's additional settings, or their defaults if none are set.
    pub fn extension(&self) -> Extension {
        self.swarmr.clone().unwrap_or_default()
    }

    /// Returns whether two tasks of a slot must never run at once.
    pub fn is_strict_single(&self) -> bool {
        self.swarmr.as_ref().is_some_and(|it| it.strict_single)
    }

    /// Returns whether the service has at most one replica or, for a job, at most one completion.
    pub fn is_single(&self) -> bool {
        match &self.mode {
            Mode::Replicated(_) => self.replicas().is_some_and(|replicas| replicas <= 1),
            Mode::ReplicatedJob(job) => job.total_completions() <= 1,
            Mode::Global(_) | Mode::GlobalJob(_) => false,
        }
    }

    /// Returns whether the service runs a task on every eligible node.
    pub const fn is_global(&self) -> bool {
        matches!(self.mode, Mode::Global(_) | Mode::GlobalJob(_))
    }

    /// The `--replace-after` setting, if the default was overridden.
    pub fn replace_after(&self) -> Option<ReplaceAfter> {
        self.swarmr.as_ref()?.replace_after
    }

    /// Returns whether the extensions of both specs produce identical tasks.
    pub fn extends_same_tasks(&self, other: &Self) -> bool {
        self.swarmr == other.swarmr || self.extension().makes_same_tasks(&other.extension())
    }

    /// Returns the networks that the service's tasks attach to, each identified by ID or name as
    /// the user gave it.
    pub fn networks(&self) -> &[NetworkAttachmentConfig] {
        if self.task_template.networks.is_empty() {
            &self.networks
        } else {
            &self.task_template.networks
        }
    }

    /// Returns whether the service attaches to `host`, `bridge` or `none`, the predefined networks
    /// of every engine.
    pub fn uses_nodes_network(&self) -> bool {
        let mut networks = self.networks().iter();
        networks.any(|network| is_nodes_own(&network.target))
    }

    /// Returns whether the service's tasks attach to both the engine's default bridge and a cluster
    /// network.
    pub fn combines_default_bridge(&self) -> bool {
        let networks = self.networks();
        networks.iter().any(|it| it.target == DEFAULT_BRIDGE)
            && (networks.len() > 1 || self.publishes_in_mesh() || self.has_routes())
    }

    /// Returns whether the service publishes a port through the routing mesh.
    pub fn publishes_in_mesh(&self) -> bool {
        let mut ports = self.ports().iter();
        ports.any(|port| port.publish_mode == PublishMode::Ingress)
    }

    /// Returns whether the service has a route, or a port in the routing mesh.
    pub fn is_exposed(&self) -> bool {
        self.has_routes() || self.publishes_in_mesh()
    }

    /// Returns the name of the stack that the service belongs to, if any.
    pub fn stack(&self) -> Option<&str> {
        self.labels.get(STACK_LABEL).map(String::as_str)
    }

    /// Returns the update policy, with Docker's defaults filled in. `State::update_policy` also
    /// knows those of services that serve routes.
    pub fn update_policy(&self) -> UpdatePolicy {
        UpdatePolicy::new(self.update_config.as_ref(), self.update_extension())
    }

    /// Returns the rollback policy, with Docker's defaults filled in.
    pub fn rollback_policy(&self) -> UpdatePolicy {
        let extension = self.swarmr.as_ref();
        UpdatePolicy::new(
            self.rollback_config.as_ref(),
            extension.and_then(|extension| extension.rollback.as_ref()),
        )
    }

    /// Returns the steps of a staged update, each with its effective delay. The update waits for
    /// promotion after each step, and updates all remaining slots after the last one.
    pub fn update_steps(&self) -> Vec<Step> {
        let Some(update) = self.update_extension() else {
            return Vec::new();
        };
        let steps = update.steps.iter();
        steps
            .filter(|step| step.size != StepSize::Percent(100))
            .map(|step| Step {
                delay: step.delay.or(update.step_delay),
                ..*step
            })
            .collect()
    }

    /// Returns what the percentages of the update's steps refer to.
    pub fn steps_by(&self) -> StepUnit {
        let update = self.update_extension();
        update.map(|it| it.steps_by).unwrap_or_default()
    }

    /// Returns the fraction of failed requests above which an update is rolled back, if one is set.
    pub fn max_error_rate(&self) -> Option<f64> {
        self.update_extension()?.max_error_rate
    }

    /// Returns how long an update, or one of its steps, is monitored after its last task has
    /// started. With a maximum error rate, that is long enough to measure the rate.
    pub fn update_monitor(&self) -> Nanos {
        let monitor = self.update_policy().monitor;
        if self.max_error_rate().is_some() && self.has_routes() {
            monitor.max(RollingExtension::ERROR_RATE_MONITOR)
        } else {
            monitor
        }
    }

    /// Returns how long a stopping task may finish its routed requests before it gets its stop signal.
    pub fn drain_timeout(&self) -> Nanos {
        let set = self.update_extension().and_then(|it| it.drain_timeout);
        set.unwrap_or(RollingExtension::DRAIN_TIMEOUT)
    }

    fn update_extension(&self) -> Option<&RollingExtension> {
        self.swarmr.as_ref()?.update.as_ref()
    }

    /// Returns the restart backoff of the service's tasks.
    pub fn backoff(&self) -> Backoff {
        let policy = self.task_template.restart_policy.as_ref();
        let extension = self.swarmr.as_ref().and_then(|it| it.restart.as_ref());
        Backoff::new(policy.unwrap_or(&RestartPolicy::default()), extension)
    }

    /// Whether the service has a virtual IP on its networks (not `dnsrr`, and no workload).
    pub fn wants_vip(&self) -> bool {
        !self.is_workload()
            && self
                .endpoint_spec
                .as_ref()
                .is_none_or(|endpoint| endpoint.mode.unwrap_or_default() == EndpointMode::Vip)
    }

    /// Returns the ports as the user requested them.
    pub fn ports(&self) -> &[PortConfig] {
        self.endpoint_spec
            .as_ref()
            .map_or(&[], |endpoint| endpoint.ports.as_slice())
    }

    /// Returns whether the service needs the ingress network: it has a route or publishes a port
    /// through the routing mesh, and has no network attachments of its own.
    pub fn needs_ingress(&self) -> bool {
        self.networks().is_empty() && self.is_exposed()
    }

    /// Returns swarmr's additional settings for `port`, if any.
    pub fn port_extension(&self, port: &PortConfig) -> Option<&PortExtension> {
        let mut entry = self.swarmr.iter().flat_map(|it| &it.ports);
        entry.find(|entry| entry.is_about(port))
    }

    /// Returns the node addresses on which `port` is published. An empty slice means all addresses.
    pub fn host_ips(&self, port: &PortConfig) -> &[IpAddr] {
        self.port_extension(port).map_or(&[], |it| &it.host_ips)
    }

    /// Returns the bindings on which nodes accept connections for `port`.
    pub fn bindings(&self, port: &PortConfig) -> Vec<PortBinding> {
        let at = |host_ip| PortBinding {
            protocol: port.protocol,
            port: port.published_port,
            host_ip,
        };
        match self.host_ips(port) {
            [] => vec![at(None)],
            ips => ips.iter().map(|ip| at(Some(*ip))).collect(),
        }
    }
}
