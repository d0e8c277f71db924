//! The tasks in an assignment, and the specs that they refer to.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::device::Device;
use swarmr_spec::extension::{AlertThresholds, Autoscale};
use swarmr_spec::generic::GenericResource;
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::{PortConfig, PublishMode};
use swarmr_spec::{ServiceId, ServiceSpec, TaskId};

use super::pods::{AssignedPod, PodContext};
use crate::objects::node::Node;
use crate::{Feature, State};

use crate::objects::task::{Attachment, DesiredState, PreparationDelay, Slot, Task};

/// A service and a version of its spec.
pub(super) type SpecKey = (ServiceId, u64);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AssignedSpec {
    pub service: ServiceId,
    pub spec_version: u64,
    pub spec: Arc<ServiceSpec>,
    /// Ports published on the task's own node only.
    pub host_ports: Vec<PortConfig>,
    /// Empty for `default`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub namespace: String,
    /// The newest revision of the service that has this spec version, or 0 if none is known. Set
    /// from format level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision: u64,
    /// Set while the node may pause the service's task when it is idle. These are the service's
    /// current settings, which can be newer than `spec`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_policy: Option<Box<Autoscale>>,
    /// The service's current thresholds, which can be newer than `spec`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerts: Option<Box<AlertThresholds>>,
    /// Whether the service is meant to complete, and other services wait for that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_awaited: bool,
}

/// Compares specs by pointer first, because they can be large and are compared on every change.
impl PartialEq for AssignedSpec {
    fn eq(&self, other: &Self) -> bool {
        (self.service, self.spec_version) == (other.service, other.spec_version)
            && self.namespace == other.namespace
            && self.revision == other.revision
            && self.pause_policy == other.pause_policy
            && self.alerts == other.alerts
            && self.is_awaited == other.is_awaited
            && (Arc::ptr_eq(&self.spec, &other.spec)
                || (self.spec == other.spec && self.host_ports == other.host_ports))
    }
}

/// One task of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedTask {
    pub id: TaskId,
    pub service: ServiceId,
    pub slot: Slot,
    pub spec_version: u64,
    pub want: DesiredPhase,
    pub attachments: Vec<Attachment>,
    /// The generic resources allocated to it.
    #[serde(default)]
    pub resources: Vec<GenericResource>,
    /// The devices allocated to it.
    #[serde(default)]
    pub devices: Vec<AssignedDevice>,
    /// Set while the agent must wait before it prepares the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<PreparationDelay>,
    /// Set for the tasks of Kubernetes workloads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<Arc<AssignedPod>>,
    /// Whether a container that has never been healthy keeps running when its health check fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub may_recover: bool,
}

/// A device for a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedDevice {
    pub device: Device,
    /// Index of the device request that it satisfies, or `None` for a device that the spec maps by
    /// path.
    pub request: Option<usize>,
}

/// The desired state of a task, as sent to the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DesiredPhase {
    Ready,
    Running,
    /// About to stop. The task is no longer a backend in this assignment, but the agent must not
    /// signal it until every node has confirmed that it has removed the task from load balancing.
    Draining,
    Stopped,
    Removed,
}

impl State {
    pub(super) fn assigned_spec(&self, key: SpecKey) -> Option<AssignedSpec> {
        let service = self.service_or_departed(key.0)?;
        let spec = service.spec_at(key.1)?;
        Some(AssignedSpec {
            revision: service
                .revision_of(key.1)
                .filter(|_| self.supports(Feature::AssignedRevisions))
                .unwrap_or(0),
            pause_policy: service.pause_policy().cloned().map(Box::new),
            alerts: service.spec.alert_thresholds().cloned().map(Box::new),
            is_awaited: !spec.mode.is_job()
                && self.supports(Feature::AtomicReleases)
                && self.service(key.0).is_some_and(|live| self.runs_once(live)),
            service: key.0,
            spec_version: key.1,
            spec: spec.clone(),
            namespace: self.assigned_namespace(&spec.name),
            host_ports: spec
                .ports()
                .iter()
                .filter(|port| port.publish_mode == PublishMode::Host)
                .cloned()
                .collect(),
        })
    }

    /// Returns a spec, even if its service has been removed.
    pub(super) fn spec_by_key(&self, (service, version): SpecKey) -> Option<&Arc<ServiceSpec>> {
        self.service_or_departed(service)?.spec_at(version)
    }
}

/// Returns whether the task can be left out of the assignment. An agent treats a missing task as
/// `DesiredPhase::Removed`. Other finished tasks stay listed, so that their containers and logs are kept.
pub(super) fn can_be_omitted(task: &Task) -> bool {
    task.desired == DesiredState::Remove && task.has_ended()
}

impl State {
    pub(super) fn assigned_task(
        &self,
        task: &Task,
        node: &Node,
        drained: &BTreeSet<TaskId>,
        pods: &PodContext,
    ) -> AssignedTask {
        let claims = task.claims.as_deref().cloned().unwrap_or_default();
        let devices = claims.devices.iter().filter_map(|claimed| {
            let is_claimed =
                |device: &&Device| device.kind == claimed.kind && device.id == claimed.id;
            Some(AssignedDevice {
                device: node.description.devices.iter().find(is_claimed)?.clone(),
                request: claimed.request,
            })
        });
        AssignedTask {
            devices: devices.collect(),
            resources: claims.generic,
            id: task.id,
            service: task.service,
            slot: task.slot,
            spec_version: task.spec_version,
            want: match task.desired {
                // A finished task never runs again, whatever its desired state.
                DesiredState::Ready | DesiredState::Running if task.has_ended() => {
                    DesiredPhase::Stopped
                }
                DesiredState::Ready => DesiredPhase::Ready,
                DesiredState::Running => DesiredPhase::Running,
                // The task was replaced while its node was down. If that node returns, it keeps the
                // task running until the planner has decided whether to reinstate it.
                DesiredState::Shutdown if task.may_be_reinstated() => DesiredPhase::Running,
                DesiredState::Shutdown | DesiredState::Remove
                    if !drained.contains(&task.id) && !task.has_ended() =>
                {
                    DesiredPhase::Draining
                }
                DesiredState::Shutdown => DesiredPhase::Stopped,
                DesiredState::Remove => DesiredPhase::Removed,
            },
            attachments: task.attachments.to_vec(),
            delay: task
                .preparation_delay()
                .filter(|_| node.description.supports(Feature::RejectionBackoff)),
            pod: self.assigned_pod(task, pods).map(Arc::new),
            may_recover: self.may_recover(task),
        }
    }
}
