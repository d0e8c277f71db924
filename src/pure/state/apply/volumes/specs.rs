//! Checks new service specs against volume bindings, and updates the bindings when a spec changes.

use std::collections::BTreeSet;

use swarmr_spec::{NodeId, ServiceId, ServiceSpec, Timestamp};

use super::volume_error;
use crate::objects::node::Node;
use crate::objects::rejected::Rejected;
use crate::objects::volume::{Affinity, BindCause, BindProgress, VolumeUse};
use crate::{Feature, State};

impl State {
    /// Rejects a spec whose tasks could not run on the node that has their volumes' data. An update
    /// that changes neither the named volumes nor the constraints is accepted, so that a service
    /// whose tasks are already pending can still be scaled.
    pub(in crate::apply) fn check_volumes(
        &self,
        id: ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Rejected> {
        let is_unchanged = self.service(id).is_some_and(|service| {
            let old = &service.spec;
            old.named_volumes().eq(spec.named_volumes())
                && old.task_template.constraints() == spec.task_template.constraints()
        });
        if is_unchanged || !self.supports(Feature::VolumeBindings) {
            return Ok(());
        }
        for uses in self.slot_volumes(id, spec) {
            let mut located: Option<(&str, Vec<NodeId>)> = None;
            for used in &uses {
                self.check_may_mount(spec.stack(), &used.name)?;
                let mut nodes = self.nodes_with_data(used);
                let Some(first) = nodes.first().copied() else {
                    continue;
                };
                self.check_constraints(spec, &used.name, &nodes)?;
                if let Some((other, shared)) = &located {
                    nodes.retain(|node| shared.contains(node));
                    if let Some(there) = shared.first().filter(|_| nodes.is_empty()) {
                        return Err(self.split_volumes_error(
                            spec,
                            (&used.name, first),
                            (other, *there),
                        ));
                    }
                }
                located = Some((&used.name, nodes));
            }
        }
        Ok(())
    }

    /// Returns the nodes to which this volume restricts a task, because they have its data. Empty
    /// if the volume has no data yet or does not restrict placement.
    fn nodes_with_data(&self, used: &VolumeUse) -> Vec<NodeId> {
        match used.affinity {
            // As in Kubernetes, the pod waits if its PersistentVolume is on a node that it excludes.
            _ if used.nodes.is_some() => Vec::new(),
            Affinity::Bound(node) if !self.is_only_reserved(&used.name, node) => vec![node],
            Affinity::Binds => self.volume_holders(&used.name),
            Affinity::Bound(_) | Affinity::None | Affinity::Preferred => Vec::new(),
        }
    }

    fn is_only_reserved(&self, name: &str, node: NodeId) -> bool {
        let binding = self.volume_binding(name);
        binding.is_some_and(|it| it.node == node && it.progress == BindProgress::Reserved)
    }

    fn check_constraints(
        &self,
        spec: &ServiceSpec,
        name: &str,
        nodes: &[NodeId],
    ) -> Result<(), Rejected> {
        let mut excluded = Vec::new();
        for node in nodes {
            match self
                .node(*node)
                .and_then(|node| Some((node, node.unmet_constraint(spec)?)))
            {
                Some(found) => excluded.push(found),
                None => return Ok(()),
            }
        }
        let Some((node, constraint)) = excluded.first() else {
            return Ok(());
        };
        Err(volume_error(
            name,
            format!(
                "its data is on node {}, which the constraint {constraint} of service {} excludes. Run \
                 `swarmr volume move {name} NODE` first, or mount it with pin=false to use another copy",
                node.description.hostname, spec.name
            ),
        ))
    }

    fn split_volumes_error(
        &self,
        spec: &ServiceSpec,
        one: (&str, NodeId),
        other: (&str, NodeId),
    ) -> Rejected {
        let here = self.volume_host(one.0, one.1);
        let there = self.volume_host(other.0, other.1);
        volume_error(
            one.0,
            format!(
                "its data is on node {here}, but service {} also mounts volume {} of node {there}. Run \
                 `swarmr volume move {} {there}` first",
                spec.name, other.0, one.0
            ),
        )
    }

    /// Rejects `node` as the location of a volume if a service whose tasks follow that volume
    /// cannot run there.
    pub(super) fn check_users_fit(&self, name: &str, node: &Node) -> Result<(), Rejected> {
        let hostname = &node.description.hostname;
        for spec in self.specs_following_volume(name) {
            let service = &spec.name;
            if let Some(constraint) = node.unmet_constraint(spec) {
                return Err(volume_error(
                    name,
                    format!(
                        "service {service} mounts it, and its constraint {constraint} excludes node {hostname}. \
                         Remove the constraint first with `swarmr service update --constraint-rm`; the \
                         volume keeps the task on its node"
                    ),
                ));
            }
            if let Some(taint) = node.repelling_taint(spec) {
                let problem = format!(
                    "service {service} mounts it, and does not tolerate the taint {taint} of node \
                     {hostname}. Add a toleration, or choose another node"
                );
                return Err(volume_error(name, problem));
            }
            if !node.runs_platform_of(spec) {
                let problem = format!(
                    "service {service} mounts it, and its image does not support the platform of node {hostname}"
                );
                return Err(volume_error(name, problem));
            }
        }
        Ok(())
    }

    /// Returns the specs of the services whose tasks follow the volume, meaning that they must run
    /// on the node to which it is bound.
    pub(super) fn specs_following_volume(&self, name: &str) -> Vec<&ServiceSpec> {
        let separate = self.volume(name).map(|volume| &volume.separate);
        let users = self.volume_users(name).into_iter();
        users
            .filter(|(_, used)| used.is_local())
            .filter(|(service, _)| separate.is_none_or(|it| !it.contains_key(service.name())))
            .map(|(service, _)| service.spec.as_ref())
            .collect()
    }

    /// Adjusts bindings to a service's new spec.
    pub(in crate::apply) fn reconcile_bindings(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        previous: Option<&ServiceSpec>,
    ) {
        let Some(service) = self
            .service(id)
            .filter(|_| !self.volumes.is_empty())
            .cloned()
        else {
            return;
        };
        let uses = self.slot_volumes(id, &service.spec).into_iter().flatten();
        let before = previous
            .into_iter()
            .flat_map(|it| self.slot_volumes(id, it))
            .flatten();
        let followed: BTreeSet<String> = before
            .filter(VolumeUse::is_local)
            .map(|it| it.name)
            .collect();
        let mut seen = BTreeSet::new();
        for used in uses.filter(|used| seen.insert(used.name.clone())) {
            let name = used.name.as_str();
            match used.affinity {
                Affinity::None
                    if followed.contains(name)
                        && self.volume(name).is_some()
                        && self.volume_move(name).is_none() =>
                {
                    let is_needed = !self.specs_following_volume(name).is_empty();
                    self.edit_volume(index, at, name, |volume| {
                        volume.separate.remove(service.name());
                        volume.binding.take_if(|_| !is_needed);
                    });
                }
                Affinity::Bound(node) if self.is_only_reserved(name, node) => {
                    self.reserve_on_other_node(index, at, name, node);
                }
                _ => {}
            }
        }
    }

    /// Moves a reserved binding, whose volume has no data yet, to a node that suits all services
    /// that mount the volume. This is needed because a stack's services are created one by one, so
    /// a later service's constraints may exclude the node that was reserved for the first.
    fn reserve_on_other_node(&mut self, index: u64, at: Timestamp, name: &str, reserved: NodeId) {
        let is_eligible = |node: &Node| self.check_users_fit(name, node).is_ok();
        if self.node(reserved).is_some_and(|node| is_eligible(node)) {
            return;
        }
        let candidates = self
            .nodes()
            .filter(|node| node.takes_tasks() && is_eligible(node));
        let best = candidates.min_by_key(|node| self.usage(node.id).active);
        if let Some(node) = best.map(|node| node.id) {
            self.bind(
                index,
                at,
                name,
                node,
                BindCause::Task,
                BindProgress::Reserved,
            );
        }
    }
}
