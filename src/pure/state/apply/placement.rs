//! Allocates node resources and addresses to tasks when they are placed.

use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId, Timestamp};

use crate::State;
use crate::objects::claims::{Claims, ResourceRequest};
use crate::objects::service::Service;
use crate::objects::task::{Attachment, Slot, Task, TaskState, Waiting};
use crate::objects::usage::Reserved;

/// The allocation requirements of one spec version, cached across the tasks of a plan.
#[derive(Debug)]
pub(super) struct TaskRequirements {
    pub(super) service: Arc<Service>,
    pub(super) spec_version: u64,
    reserved: Reserved,
    networks: Vec<NetworkId>,
    /// Whether the tasks request generic resources or devices.
    has_claims: bool,
    pub(super) has_volumes: bool,
}

impl TaskRequirements {
    pub(super) fn is_for_spec(&self, service: ServiceId, spec_version: u64) -> bool {
        (self.service.id, self.spec_version) == (service, spec_version)
    }

    /// Returns whether placing a task reads the task table, so that earlier ones must be in it.
    pub(super) const fn reads_task_table(&self) -> bool {
        self.has_claims || self.has_volumes
    }
}

/// The allocation that a task received on its node.
#[derive(Debug)]
pub(super) struct Allocation {
    node: NodeId,
    attachments: Box<[Attachment]>,
    reserved: Reserved,
    claims: Option<Box<Claims>>,
}

/// The reason why a placement was refused.
#[derive(Debug)]
pub(super) enum PlacementError {
    /// The node accepts no tasks, or lacks what this task requires.
    NotEligible,
    /// No node can take the task until this changes.
    Waiting(Waiting),
}

impl State {
    /// Computes the requirements of a service's spec version, unless `requirements` already holds them.
    pub(super) fn load_requirements(
        &self,
        requirements: &mut Option<TaskRequirements>,
        service: ServiceId,
        spec_version: u64,
    ) {
        if (requirements.as_ref()).is_some_and(|it| it.is_for_spec(service, spec_version)) {
            return;
        }
        *requirements = self.services.get(&service).and_then(|service| {
            let spec = service.specs.get(&spec_version)?;
            Some(TaskRequirements {
                service: service.clone(),
                spec_version,
                reserved: Reserved::of(spec),
                networks: self.networks_of(spec),
                has_claims: !ResourceRequest::of(spec).is_empty(),
                has_volumes: spec.has_named_volumes(),
            })
        });
    }

    /// Allocates resources and addresses for a task on `node`. The task holds them from then on.
    pub(super) fn allocate_on_node(
        &mut self,
        id: TaskId,
        slot: Slot,
        node: NodeId,
        requirements: &TaskRequirements,
    ) -> Result<Allocation, PlacementError> {
        let spec = requirements.service.specs.get(&requirements.spec_version);
        let tolerates_pause = spec.is_some_and(|spec| self.tolerates_pause(spec));
        let on = self.nodes.get(&node);
        let on = on.filter(|node| node.takes_tasks_with(tolerates_pause));
        let on = on.ok_or(PlacementError::NotEligible)?;
        if self.has_namespaces()
            && let Some(wait) = spec.and_then(|spec| self.quota_wait(spec))
        {
            return Err(PlacementError::Waiting(Waiting::Quota(Box::new(wait))));
        }
        // Check the volumes again, because a task of another service, placed earlier in the same
        // plan, may have bound one of them to a different node.
        if let Some(spec) = spec.filter(|_| requirements.has_volumes) {
            let service = &requirements.service;
            let uses = self.volume_uses(service.id, &service.spec, spec, slot);
            if !self.volumes_allow(&uses, node)
                || (spec.is_workload() && self.awaits_binding(&uses))
            {
                return Err(PlacementError::NotEligible);
            }
        }
        let claims = match spec.filter(|_| requirements.has_claims) {
            Some(spec) => {
                let claims =
                    ResourceRequest::of(spec).claim(&on.description, &self.usage(node).taken);
                Some(Box::new(claims.map_err(|_| PlacementError::NotEligible)?))
            }
            None => None,
        };
        let attachments = self
            .allocate_task(id, node, &requirements.networks)
            .map_err(|network| PlacementError::Waiting(Waiting::AddressesExhausted(network)))?
            .into();
        Ok(Allocation {
            node,
            attachments,
            reserved: requirements.reserved.clone(),
            claims,
        })
    }
}

/// Assigns a task to its node with the given allocation.
pub(super) fn assign_to_node(task: &mut Task, at: Timestamp, allocation: Allocation) {
    task.node = Some(allocation.node);
    task.attachments = allocation.attachments;
    task.reserved = allocation.reserved;
    task.claims = allocation.claims;
    task.waiting = None;
    task.status.state = TaskState::Assigned;
    task.status.at = at;
    task.status.applied_at = at;
    task.status.message = "scheduler assigned task to node".into();
}
