//! Allocates node resources and addresses to tasks when they are placed.

use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId, Timestamp};

use crate::State;
use crate::objects::claims::{Claims, ResourceRequest};
use crate::objects::service::Service;
use crate::objects::task::{Attachment, Slot, Task, TaskState};
use crate::objects::usage::Reserved;

/// The allocation requirements of one spec version, cached across the tasks of a plan.
#[derive(Debug)]
pub(super) struct Outfit {
    pub(super) service: Arc<Service>,
    pub(super) spec_version: u64,
    reserved: Reserved,
    networks: Vec<NetworkId>,
    /// Whether the tasks request generic resources or devices.
    asks: bool,
    pub(super) has_volumes: bool,
}

/// The allocation that a task received on its node.
#[derive(Debug)]
pub(super) struct Given {
    node: NodeId,
    attachments: Box<[Attachment]>,
    reserved: Reserved,
    claims: Option<Box<Claims>>,
}

/// The reason why a placement was refused.
#[derive(Debug)]
pub(super) enum Refused {
    /// The node accepts no tasks, or lacks what this task requires.
    NoRoom,
    AddressesExhausted(NetworkId),
}

impl State {
    /// Computes the requirements of a service's spec version, unless `outfit` already holds them.
    pub(super) fn fit_out(
        &self,
        outfit: &mut Option<Outfit>,
        service: ServiceId,
        spec_version: u64,
    ) {
        let known = outfit.as_ref().is_some_and(|outfit| {
            (outfit.service.id, outfit.spec_version) == (service, spec_version)
        });
        if known {
            return;
        }
        *outfit = self.services.get(&service).and_then(|service| {
            let spec = service.specs.get(&spec_version)?;
            Some(Outfit {
                service: service.clone(),
                spec_version,
                reserved: Reserved::of(spec),
                networks: self.networks_of(spec),
                asks: !ResourceRequest::of(spec).is_empty(),
                has_volumes: spec.has_named_volumes(),
            })
        });
    }

    /// Allocates resources and addresses for a task on `node`. The task holds them from then on.
    pub(super) fn give(
        &mut self,
        (id, slot): (TaskId, Slot),
        node: NodeId,
        outfit: &Outfit,
    ) -> Result<Given, Refused> {
        let on = self.nodes.get(&node).filter(|node| node.takes_tasks());
        let on = on.ok_or(Refused::NoRoom)?;
        let spec = outfit.service.specs.get(&outfit.spec_version);
        // Another service of the same plan may have bound one of its volumes.
        if let Some(spec) = spec.filter(|_| outfit.has_volumes) {
            let service = &outfit.service;
            let uses = self.volume_uses(service.id, &service.spec, spec, slot);
            if !self.volumes_allow(&uses, node) {
                return Err(Refused::NoRoom);
            }
        }
        let claims = match spec.filter(|_| outfit.asks) {
            Some(spec) => {
                let claims =
                    ResourceRequest::of(spec).claim(&on.description, &self.usage(node).taken);
                Some(Box::new(claims.map_err(|_| Refused::NoRoom)?))
            }
            None => None,
        };
        let attachments = self
            .allocate_task(id, node, &outfit.networks)
            .map_err(Refused::AddressesExhausted)?
            .into();
        Ok(Given {
            node,
            attachments,
            reserved: outfit.reserved.clone(),
            claims,
        })
    }
}

/// Assigns a task to its node with the given allocation.
pub(super) fn put_on(task: &mut Task, at: Timestamp, given: Given) {
    task.node = Some(given.node);
    task.attachments = given.attachments;
    task.reserved = given.reserved;
    task.claims = given.claims;
    task.waiting = None;
    task.status.state = TaskState::Assigned;
    task.status.at = at;
    task.status.applied_at = at;
    task.status.message = "scheduler assigned task to node".into();
}
