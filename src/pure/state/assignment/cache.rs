//! The large tables of all nodes' assignments, updated from the differences between states.
//!
//! The result always equals that of [`State::assignment`], which computes it from scratch.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId};

use super::changes::Changes;
use super::network_cache::NetworkCache;
use super::node_lists::NodeLists;
use super::parts::{PublishedTable, TaskTables, set};
use super::pods::PodContext;
use super::policy_tables::PolicyCache;
use super::recovery::RunningReleases;
use super::routing::RoutedService;
use super::routing_tables::RoutingTables;
use super::selector_tables::SelectorCache;
use super::shared_tables::{SharedTable, SharedTables};
use super::spec_counts::SpecCounts;
use super::tasks::can_be_omitted;
use super::volume_cache::VolumeCache;
use super::{AssignmentParts, ClusterSettings, Stamp};
use crate::objects::selector::route_id;
use crate::{State, Task};

/// Keeps the assignments of all nodes up to date.
#[derive(Debug, Default)]
pub struct AssignmentCache {
    /// The arguments of the last update.
    inputs: State,
    drained: BTreeSet<TaskId>,
    /// Nodes without tasks have no entry.
    nodes: BTreeMap<NodeId, NodeTasks>,
    networks: NetworkCache,
    settings: ClusterSettings,
    lists: NodeLists,
    published: PublishedTable,
    routing: RoutingTables,
    /// The services whose routes or published ports depend on more than [`Changes`] compares.
    routes_in_transition: BTreeSet<ServiceId>,
    /// The hosts whose certificate is in a secret that no route names any more.
    interim_hosts: BTreeSet<String>,
    selectors: SelectorCache,
    policies: PolicyCache,
    pods: PodContext,
    releases: RunningReleases,
    volumes: VolumeCache,
}

#[derive(Debug, Default)]
struct NodeTasks {
    tables: TaskTables,
    counts: SpecCounts,
}

impl AssignmentCache {
    /// Returns the tasks that were created, changed or removed since the last update.
    pub fn changed_tasks(&self, state: &State) -> Vec<TaskId> {
        let changes = state.changed_tasks(&self.inputs).into_iter();
        let tasks = changes.filter_map(|(old, new)| new.or(old));
        tasks.map(|task| task.id).collect()
    }

    /// Updates the tables to `state`. `drained` is as for [`State::assignment`]. The cost is
    /// proportional to the nodes and stacks, plus the tasks and volumes of the services and nodes that
    /// changed.
    pub fn update(&mut self, state: &State, drained: &BTreeSet<TaskId>) {
        // Adopted objects change their namespace without being written.
        if state.has_adopted_since(&self.inputs) {
            *self = Self::default();
        }
        let old = replace(&mut self.inputs, state.cached_inputs());
        let mut changes = Changes::between(&old, state);
        if self.drained != *drained {
            let changed = self.drained.symmetric_difference(drained);
            changes.tasks.extend(changed);
            self.drained.clone_from(drained);
        }
        let pods = state.pod_context();
        if self.pods != pods {
            changes.tasks.extend(state.pod_tasks());
            self.pods = pods;
        }
        changes
            .tasks
            .extend(state.pods_with_changed_documents(&old));
        for service in self.releases.update(state) {
            let tasks = state.tasks_of(service);
            changes.tasks.extend(tasks.map(|task| task.id));
        }
        self.update_tasks(&old, state, &changes.tasks);
        self.update_held(&old, state, &changes.tasks);
        for (network, name, selector) in self.selectors.update(&old, state, &changes.services) {
            if old.has_routes() || state.has_routes() {
                let stored = state.selector_service(&name).zip(selector.as_ref());
                let routed = stored.and_then(|(it, assigned)| state.routed_members(it, assigned));
                set(
                    &mut self.routing.services,
                    route_id(&name),
                    routed.map(Arc::new),
                );
            }
            let tables = self.networks.edit(network);
            set(&mut tables.selectors, name, selector.map(Arc::new));
        }
        self.policies.update(&old, state);
        self.update_volumes(state);
        self.update_routes_and_ports(state, &mut changes);
        let transitional = self
            .routes_in_transition
            .iter()
            .filter_map(|id| self.routing.services.get(id));
        let transitional = Vec::from_iter(transitional.cloned());
        let in_effect = transitional.iter().flat_map(|it| &it.routes);
        let hosts_in_effect = BTreeMap::from_iter(in_effect.rev().map(|it| (it.host.as_str(), it)));
        let secrets_in_effect =
            BTreeSet::from_iter(transitional.iter().flat_map(|it| it.option_secrets()));
        for service in changes.services {
            self.update_service(&old, state, service);
        }
        changes.hosts.append(&mut self.interim_hosts);
        for host in changes.hosts {
            if state.interim_certificate(&host).is_some() {
                self.interim_hosts.insert(host.clone());
            }
            let route = hosts_in_effect.get(host.as_str()).copied();
            let certificate = state.assigned_certificate(&host, route).map(Arc::new);
            let challenge = state.assigned_challenge(&host);
            set(&mut self.routing.certificates, host.clone(), certificate);
            set(&mut self.routing.challenges, host, challenge);
        }
        for name in changes.secrets {
            let passwords =
                state.assigned_passwords(&name, secrets_in_effect.contains(name.as_str()));
            set(&mut self.routing.passwords, name, passwords);
        }
        self.networks.update(&old, state);
        self.settings = state.cluster_settings();
        let revoked = take(&mut self.settings.trust.revoked);
        self.lists.update(state, revoked);
    }

    /// Updates only the copies, replicas and backups, which suffices after changes that
    /// `Touched::assignments` does not count.
    pub fn update_volumes(&mut self, state: &State) {
        self.volumes.update(state);
    }

    /// Returns the assignment of `node`, or `None` if it is not in the cluster. `state` must be that
    /// of the last update.
    pub fn assignment(&self, state: &State, node: NodeId, stamp: Stamp) -> Option<AssignmentParts> {
        let none = NodeTasks::default();
        let own = self.nodes.get(&node).unwrap_or(&none);
        let networks = self.networks.joined_by(node);
        let has_tunnel = networks.values().any(|it| it.is_encrypted());
        let volumes = self.volumes.of_node(node);
        let mut settings = state.assignment_without_tables(
            node,
            &own.counts,
            &volumes,
            &self.settings,
            has_tunnel,
        )?;
        settings.former_networks = self.networks.left_by(node);
        let routing = match settings.routing.settings {
            Some(_) => self.routing.clone(),
            None => RoutingTables::default(),
        };
        Some(AssignmentParts {
            stamp,
            index: take(&mut settings.trust.as_of),
            term_id: take(&mut settings.trust.term_id),
            files: take(&mut settings.files),
            settings,
            own: own.tables.clone(),
            volumes: volumes.tables,
            nodes: if has_tunnel {
                self.lists.clone()
            } else {
                self.lists.without_tunnels()
            },
            published: self.published.clone(),
            routing,
            policies: self.policies.of(node),
            networks,
        })
    }

    /// Replaces `tables` with every shared table that any node is sent.
    pub fn export_shared_tables(&self, tables: &mut SharedTables) {
        let cluster_wide = [
            SharedTable::Nodes(self.lists.clone()),
            SharedTable::Nodes(self.lists.without_tunnels()),
            SharedTable::Published(self.published.clone()),
            SharedTable::Routing(self.routing.clone()),
        ];
        tables.replace(cluster_wide, &self.networks.shared);
    }

    fn update_tasks(&mut self, old: &State, state: &State, changed: &BTreeSet<TaskId>) {
        let mut specs = BTreeSet::new();
        for id in changed {
            let before = listed_task(old, *id);
            let after = listed_task(state, *id);
            if let Some((node, task)) = before {
                let own = self.nodes.entry(node).or_default();
                own.counts.remove(task);
                if after.is_none_or(|it| it.0 != node) {
                    own.tables.tasks.remove(id);
                }
                specs.insert((node, (task.service, task.spec_version)));
            }
            if let Some((node, task)) = after {
                let own = self.nodes.entry(node).or_default();
                own.counts.add(task);
                let assigned = |node: &Arc<_>| {
                    Arc::new(state.assigned_task(task, node, &self.drained, &self.pods))
                };
                set(&mut own.tables.tasks, *id, state.node(node).map(assigned));
                specs.insert((node, (task.service, task.spec_version)));
            }
        }
        for (node, key) in specs {
            let Some(own) = self.nodes.get_mut(&node) else {
                continue;
            };
            own.counts.classify(state, key);
            let used = Some(key).filter(|key| own.counts.contains(*key));
            let spec = used.and_then(|key| state.assigned_spec(key));
            set(&mut own.tables.specs, key, spec);
            if own.counts.is_empty() {
                self.nodes.remove(&node);
            }
        }
    }

    fn update_held(&mut self, old: &State, state: &State, changed: &BTreeSet<TaskId>) {
        // An address can pass from one task to another, so compare all changed tasks together.
        let before = held_by(old, changed);
        let after = held_by(state, changed);
        for (network, address) in before.difference(&after) {
            self.networks.edit(*network).held.remove(address);
        }
        for (network, address) in after.difference(&before) {
            let tables = self.networks.edit(*network);
            tables.held.insert(*address, ());
        }
    }

    /// Adds the hosts and secrets that the routes used, or use now, to `changes`.
    fn update_routes_and_ports(&mut self, state: &State, changes: &mut Changes) {
        let mut ids = &self.routes_in_transition | &changes.services;
        self.routes_in_transition = state.services_in_transition(&ids);
        ids.extend(&self.routes_in_transition);
        let services = || {
            ids.iter()
                .filter_map(|id| state.service(*id))
                .map(Arc::as_ref)
        };
        let mut routes = state.route_table(services());
        let mut ports = state.port_table(services());
        for id in &ids {
            let routed = routes
                .remove(id)
                .and_then(RoutedService::join)
                .map(Arc::new);
            for entry in routed.iter().chain(self.routing.services.get(id)) {
                changes
                    .hosts
                    .extend(entry.routes.iter().map(|route| route.host.clone()));
                changes
                    .secrets
                    .extend(entry.option_secrets().map(str::to_owned));
            }
            set(&mut self.routing.services, *id, routed);
            set(&mut self.published, *id, ports.remove(id).map(Arc::new));
        }
    }

    fn update_service(&mut self, old: &State, state: &State, id: ServiceId) {
        let service = state.service(id);
        let before = networks_of(old, id);
        let after = networks_of(state, id);
        for network in before.difference(&after) {
            self.networks.edit(*network).services.remove(&id);
        }
        let Some(service) = service else { return };
        for network in after.into_iter().filter_map(|id| state.network(id)) {
            let mut tasks: Vec<(&Task, Ipv4Addr)> = Vec::new();
            for task in state.tasks_of(id).filter(|task| !task.has_ended()) {
                let attached = task.attachments.iter().find(|it| it.network == network.id);
                tasks.extend(attached.map(|it| (&**task, it.address)));
            }
            tasks.sort_unstable_by_key(|(_, address)| *address);
            let entry = Arc::new(state.network_service(network, service, &tasks));
            let tables = self.networks.edit(network.id);
            set(&mut tables.services, id, Some(entry));
        }
    }
}

/// Returns a task with its node, if it belongs in that node's assignment.
fn listed_task(state: &State, id: TaskId) -> Option<(NodeId, &Task)> {
    let task = state.task(id).filter(|task| !can_be_omitted(task))?;
    Some((task.node?, &**task))
}

/// Returns what these tasks contribute to `AssignedNetwork::held`.
fn held_by(state: &State, tasks: &BTreeSet<TaskId>) -> BTreeSet<(NetworkId, Ipv4Addr)> {
    let tasks = tasks.iter().filter_map(|id| state.task(*id));
    let live = tasks.filter(|task| state.keeps_connections(task));
    let attachments = live.flat_map(|task| task.attachments.iter());
    attachments.map(|it| (it.network, it.address)).collect()
}

fn networks_of(state: &State, service: ServiceId) -> BTreeSet<NetworkId> {
    let service = state.service(service).into_iter();
    service.flat_map(|it| state.service_networks(it)).collect()
}
