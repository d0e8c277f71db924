//! Node operations: joining, removal, updates and the leader's observations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::constraint::Constraint;
use swarmr_spec::{Availability, Mode, Nanos, NodeId, NodeSpec, Role, ServiceId, Timestamp};

use super::{Applied, check_version, not_found};
use crate::command::{AddNode, NodeObservation, Reply};
use crate::objects::document::DocumentKey;
use crate::objects::meta::Meta;
use crate::objects::node::{Node, NodeState, NodeStatus, RaftMember, Shutdown};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::service::Service;
use crate::objects::task::{DesiredState, TaskState};
use crate::{Feature, State};

impl State {
    pub fn add_node(&mut self, index: u64, at: Timestamp, add: AddNode) -> Applied {
        if self.nodes.contains_key(&add.id) {
            return Err(Rejected::NameTaken {
                kind: Kind::Node,
                name: add.id.to_string(),
            });
        }
        let node = Node {
            id: add.id,
            meta: Meta::new(index, at),
            spec: NodeSpec {
                role: add.role,
                availability: add.availability,
                ..NodeSpec::default()
            },
            spec_written: index,
            description: add.description,
            status: NodeStatus {
                state: NodeState::Unknown,
                message: String::new(),
                since: at,
                fenced: false,
                silent_since: None,
            },
            addr: add.addr,
            data_path_addr: add.data_path_addr,
            tunnel_addr: self.free_tunnel_addr(),
            member: None,
            drain_deadline: None,
            drain_forced: false,
            availability_since: at,
            shutdown: None,
            blocked_networks: BTreeMap::new(),
            engine_down_since: None,
            has_unreported_volumes: false,
        };
        let mut advertised = node.advertised_addresses().into_iter();
        if let Some(address) = advertised.find(|it| self.floating_ips().contains(it)) {
            return Err(Rejected::Conflict {
                problem: format!(
                    "{address} is a floating IP address of the cluster, so no node can advertise \
                     it; choose another --advertise-addr and --data-path-addr"
                ),
            });
        }
        self.nodes.insert(add.id, Arc::new(node));
        self.nodes_changed(index, &[(add.id, None)]);
        self.host_networks_changed(index);
        Ok(Reply::Written { version: index })
    }

    /// Returns a free address for a new node's end of the encrypted tunnels. If all are taken,
    /// which needs more nodes than any cluster has, returns `0.0.0.0`, and the node is unreachable
    /// on encrypted networks.
    fn free_tunnel_addr(&self) -> Ipv4Addr {
        let free = self.tunnel_addrs.next_free();
        free.unwrap_or(Ipv4Addr::UNSPECIFIED)
    }

    pub(super) fn update_node(
        &mut self,
        index: u64,
        at: Timestamp,
        id: NodeId,
        version: u64,
        spec: NodeSpec,
        drain_limit: Option<Nanos>,
    ) -> Applied {
        let node = self.nodes.get(&id);
        let before = node.ok_or_else(|| not_found(Kind::Node, &id))?.clone();
        check_version(
            Kind::Node,
            &id.to_string(),
            before.current_versions(),
            version,
        )?;
        if spec.role == Role::Worker && self.is_last_manager(&before) {
            return Err(Rejected::LastManager {
                name: before.description.hostname.clone(),
            });
        }
        let mut node = Node::clone(&before);
        if node.spec.availability != spec.availability {
            node.availability_since = at;
        }
        node.spec = spec;
        node.spec_written = index;
        node.drain_deadline = match node.spec.availability {
            Availability::Drain => {
                drain_limit.map_or(node.drain_deadline, |limit| Some(at + limit))
            }
            Availability::Active | Availability::Pause => None,
        };
        node.drain_forced = node.drain_deadline.is_some()
            && self.supports(Feature::ForcedDrains)
            && drain_limit.map_or(node.drain_forced, |limit| limit == Nanos::ZERO);
        node.meta.write(index, at);
        self.nodes.insert(id, Arc::new(node));
        self.nodes_changed(index, &[(id, Some(before))]);
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_node(
        &mut self,
        index: u64,
        at: Timestamp,
        id: NodeId,
        force: bool,
    ) -> Applied {
        let node = self
            .nodes
            .get(&id)
            .ok_or_else(|| not_found(Kind::Node, &id))?;
        let name = node.description.hostname.clone();
        if self.is_last_manager(node) {
            return Err(Rejected::LastManager { name });
        }
        if node.is_manager() && !force {
            return Err(Rejected::StillManager { name });
        }
        if !node.is_down() && !force {
            return Err(Rejected::NodeNotDown { name });
        }
        if let Some(task) = self.tasks_on(id).find(|task| self.may_run_unseen(task)) {
            let service = self.services.get(&task.service);
            return Err(Rejected::NodeNotFenced {
                name,
                task: task.id,
                service: service.map_or_else(String::new, |service| service.name().to_owned()),
            });
        }
        let document = DocumentKey::new("nodes", "", &self.kubernetes_node_name(node));
        self.change_document(index, at, document, None);
        let lost: Vec<_> = self
            .tasks_on(id)
            .filter(|task| !task.has_ended())
            .map(|task| task.id)
            .collect();
        for task in lost {
            self.change_task(index, at, task, |task| {
                task.status.state = TaskState::Orphaned;
                task.status.applied_at = at;
                task.status.message = "node removed".into();
                task.desired = task.desired.max(DesiredState::Shutdown);
            });
        }
        self.drop_attachments(|node, _| node == id);
        let before = self.nodes.remove(&id);
        if let Some(node) = &before {
            self.tunnel_addrs.remove(node.tunnel_addr);
            self.revoke(at, node);
        }
        self.nodes_changed(index, &[(id, before)]);
        self.forget_gateways(id);
        self.host_networks_changed(index);
        Ok(Reply::Done)
    }

    pub(super) fn observe_nodes(
        &mut self,
        index: u64,
        at: Timestamp,
        observations: Vec<NodeObservation>,
    ) -> Applied {
        let mut changed = Vec::with_capacity(observations.len());
        let follows_addresses = self.supports(Feature::NodeAddressChanges);
        let follows_engines = self.supports(Feature::EngineOutages);
        for observation in observations {
            let Some(node) = self.nodes.get_mut(&observation.node) else {
                continue;
            };
            changed.push((observation.node, Some(node.clone())));
            let node = Arc::make_mut(node);
            if let Some((state, message)) = observation.state {
                let since = if node.status.state == state {
                    node.status.since
                } else {
                    at
                };
                node.status = NodeStatus {
                    state,
                    message,
                    since,
                    fenced: node.status.fenced && state == node.status.state,
                    silent_since: node
                        .status
                        .silent_since
                        .filter(|_| state == node.status.state),
                };
            }
            if let Some(mut description) = observation.description {
                node.has_unreported_volumes &= description.volumes.is_none();
                // A daemon that has not reached its engine yet reports no volume list. Keep the
                // previous list, because the node still has those volumes.
                if description.volumes.is_none() && follows_addresses {
                    description.volumes = node.description.volumes.take();
                }
                let has_outage = follows_engines && description.condition.engine_outage.is_some();
                node.engine_down_since = has_outage.then(|| node.engine_down_since.unwrap_or(at));
                node.description = description;
            }
            if let Some(addr) = observation.addr {
                node.addr = addr;
            }
            let reported = node.description.host_network.data_path_addr;
            if let Some(address) = reported.filter(|_| follows_addresses) {
                node.data_path_addr = address;
            }
            node.meta.write(index, at);
        }
        // A node that leaves the cluster disconnects its standalone containers, so drop their
        // attachments.
        for (id, _) in &changed {
            let has_left = self.node(*id).is_some_and(|node| node.status.has_left());
            if has_left && self.attachments.contains_key(id) {
                self.drop_attachments(|node, _| node == *id);
            }
        }
        self.nodes_changed(index, &changed);
        let mut pairs = changed
            .iter()
            .filter_map(|(id, before)| before.as_ref().zip(self.nodes.get(id)));
        if pairs.any(|(before, after)| differ_in_network(before, after)) {
            self.host_networks_changed(index);
        }
        Ok(Reply::Done)
    }

    /// Recomputes which cluster networks conflict with each host's own networks. Called after
    /// either has changed.
    pub(super) fn host_networks_changed(&mut self, index: u64) {
        let changed = self.refresh_blocked_networks();
        if !changed.is_empty() {
            self.nodes_changed(index, &changed);
        }
    }

    pub(super) fn node_fenced(&mut self, index: u64, id: NodeId, since: Timestamp) -> Applied {
        let fences_unreachable = self.supports(Feature::DaemonTimeout);
        let node = self
            .nodes
            .get_mut(&id)
            .ok_or_else(|| not_found(Kind::Node, &id))?;
        let is_silent = node.is_down() || (fences_unreachable && node.is_unreachable());
        if is_silent && node.status.since == since && !node.status.fenced {
            let before = node.clone();
            Arc::make_mut(node).status.fenced = true;
            self.nodes_changed(index, &[(id, Some(before))]);
        }
        Ok(Reply::Done)
    }

    pub fn note_silences(&mut self, index: u64, silences: Vec<(NodeId, Nanos)>) -> Reply {
        let mut changed = Vec::new();
        for (id, silence) in silences {
            if let Some(node) = self.nodes.get_mut(&id).filter(|node| node.is_down()) {
                changed.push((id, Some(node.clone())));
                let status = &mut Arc::make_mut(node).status;
                status.silent_since = Some(Timestamp(status.since.0.saturating_sub(silence.0)));
            }
        }
        self.nodes_changed(index, &changed);
        Reply::Done
    }

    /// Records that a node's host is shutting down, with a deadline of `limit` from now. A repeated
    /// report does not extend the deadline.
    pub(super) fn record_node_shutdown(
        &mut self,
        index: u64,
        at: Timestamp,
        id: NodeId,
        limit: Nanos,
    ) -> Applied {
        let node = self
            .nodes
            .get_mut(&id)
            .ok_or_else(|| not_found(Kind::Node, &id))?;
        let start = node.description.start;
        if node.shutdown.is_none_or(|known| known.start != start) {
            let before = node.clone();
            let node = Arc::make_mut(node);
            let deadline = at + limit;
            node.shutdown = Some(Shutdown { start, deadline });
            node.meta.write(index, at);
            self.nodes_changed(index, &[(id, Some(before))]);
        }
        Ok(Reply::Done)
    }

    pub(super) fn set_member(
        &mut self,
        index: u64,
        at: Timestamp,
        id: NodeId,
        raft_id: Option<u64>,
    ) -> Applied {
        let node = self
            .nodes
            .get_mut(&id)
            .ok_or_else(|| not_found(Kind::Node, &id))?;
        let node = Arc::make_mut(node);
        node.member = raft_id.map(|raft_id| RaftMember { raft_id });
        node.meta.write(index, at);
        if raft_id.is_some() {
            // After a recovery, a manager that has joined the new Raft group no longer needs to be
            // notified that the old group is gone.
            self.forget_former_manager(id);
        }
        self.touched.mark_all_assignments(index);
        Ok(Reply::Written { version: index })
    }

    /// Returns whether `node` is the cluster's only manager. The scan of all nodes is skipped for
    /// workers, which most changes concern.
    fn is_last_manager(&self, node: &Node) -> bool {
        let managers = || self.nodes.values().filter(|node| node.is_manager());
        node.is_manager() && managers().nth(1).is_none()
    }

    /// Marks for reconciliation the services that a change of nodes can affect: those with tasks on
    /// these nodes, those with tasks that wait for a node or must leave one, and global services.
    /// `nodes` lists the changed nodes with their previous values.
    pub(super) fn nodes_changed(&mut self, index: u64, nodes: &[(NodeId, Option<Arc<Node>>)]) {
        for (node, before) in nodes {
            self.index_node(*node);
            self.bind_copies_before_tasks_leave(*node, before.as_deref());
            self.track_node_volumes(index, *node, before.as_deref());
            self.track_suspensions(index, *node, before.as_deref());
        }
        let networks = self.mesh_networks();
        self.settle_gateways(&networks);
        let on_every_node =
            |service: &Service| matches!(service.spec.mode, Mode::Global(_) | Mode::GlobalJob(_));
        let affected: BTreeSet<ServiceId> = nodes
            .iter()
            .flat_map(|(node, before)| self.affected_services_on(*node, before.as_deref()))
            .chain(self.services_waiting_for_nodes())
            .chain(self.services_leaving_nodes())
            .chain(self.balanced.iter().copied())
            .chain(
                self.services
                    .values()
                    .filter(|service| on_every_node(service))
                    .map(|service| service.id),
            )
            .collect();
        for service in affected {
            self.touched.service(service, index);
        }
        for (node, _) in nodes {
            self.touched.node(*node, index);
        }
        self.touched.mark_all_assignments(index);
    }

    /// Returns the services with tasks on node `id` that must be reconciled after the node changed.
    /// If only the node's labels or volumes changed and its taints did not, omits the services whose
    /// constraints evaluate as before, and whose volumes are reported as before.
    fn affected_services_on(&self, id: NodeId, before: Option<&Node>) -> BTreeSet<ServiceId> {
        let local_services: BTreeSet<ServiceId> =
            self.tasks_on(id).map(|task| task.service).collect();
        let (Some(before), Some(after)) = (before, self.nodes.get(&id)) else {
            return local_services;
        };
        let mut relabelled = before.clone();
        relabelled.meta = after.meta;
        let mut volume_users = BTreeSet::new();
        if let (Some(old), Some(new)) = (
            &mut relabelled.description.volumes,
            &after.description.volumes,
        ) && *old != *new
        {
            for volume in
                BTreeSet::from_iter(old.iter()).symmetric_difference(&new.iter().collect())
            {
                volume_users.extend(
                    self.possible_volume_users(&volume.name)
                        .iter()
                        .map(|service| service.id),
                );
            }
            old.clone_from(new);
        }
        relabelled.spec.labels.clone_from(&after.spec.labels);
        if relabelled != **after || !before.spec.taints().eq(after.spec.taints()) {
            return local_services;
        }
        let has_same_result = |constraint: &String| {
            let constraint: Result<Constraint, _> = constraint.parse();
            constraint.is_ok_and(|it| it.holds(&before.facts()) == it.holds(&after.facts()))
        };
        let affected = |id: &ServiceId| {
            volume_users.contains(id)
                || self.services.get(id).is_none_or(|service| {
                    let mut specs = service.specs.values();
                    !specs.all(|spec| spec.task_template.constraints().iter().all(has_same_result))
                })
        };
        local_services.into_iter().filter(affected).collect()
    }

    /// Updates this node's entries in the indexes of drained nodes, unresponsive nodes and nodes
    /// that cannot set up some network, and records its tunnel address.
    pub(super) fn index_node(&mut self, id: NodeId) {
        self.index_node_keys(id);
        let node = self.nodes.get(&id);
        if let Some(node) = node {
            self.tunnel_addrs.insert(node.tunnel_addr);
        }
        let drained = node.is_some_and(|node| node.is_drained());
        let down = node.is_some_and(|node| !node.responds() || node.is_engine_down());
        let blocked = node.is_some_and(|node| !node.blocked_networks.is_empty());
        for (set, is_in) in [
            (&mut self.drained, drained),
            (&mut self.down, down),
            (&mut self.blocked, blocked),
        ] {
            if is_in {
                set.insert(id);
            } else {
                set.remove(&id);
            }
        }
    }
}

/// Returns whether a change to a node can affect which networks that node or other nodes can set
/// up.
fn differ_in_network(before: &Node, after: &Node) -> bool {
    let old = &before.description;
    let new = &after.description;
    old.host_network != new.host_network
        || old.engine_dns != new.engine_dns
        || old.level() != new.level()
        || before.advertised_addresses() != after.advertised_addresses()
        || before.status.has_left() != after.status.has_left()
}
