//! The view of the state for a client whose role holds only in some namespaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::NetworkId;
use swarmr_spec::kubernetes::NETWORK;
use swarmr_spec::namespace::{NamespaceRoles, short_name};
use swarmr_spec::protection::{DestinationSpec, Location};
use swarmr_spec::secret::SecretPayload;

use crate::objects::alert::INGRESS_PREFIX;
use crate::objects::cluster::Cluster;
use crate::objects::condition::{Condition, EngineOutage};
use crate::objects::files::{FileSpec, Files};
use crate::objects::network::{Holder, Network};
use crate::objects::node::Node;
use crate::objects::protection::{BackupStatus, Destination};
use crate::objects::routing::{RouteAuthority, RouteCertificates};
use crate::objects::volume::VolumeOperation;
use crate::store::documents::Documents;
use crate::{State, Table};

impl State {
    /// Returns what a client of these namespaces may see: their objects and tasks, the networks that
    /// they use or may use, the nodes, and the cluster without its keys and tokens. Every table that
    /// is not copied here is empty. Commands must not be applied to the result.
    #[must_use]
    pub fn restricted_to(&self, namespaces: &NamespaceRoles) -> Self {
        if namespaces.is_cluster_wide() {
            return self.clone();
        }
        let is_granted = |namespace: &str| namespaces.0.contains_key(namespace);
        let owns = |name: &str| is_granted(self.namespace_of(name));
        let owns_volumes = |it: &VolumeOperation| it.spec.work.volumes().iter().all(|it| owns(it));
        let hidden = self.namespaces().map(|it| it.name());
        let mut view = Self {
            index: self.index,
            clock: self.clock,
            cluster: self.cluster.as_deref().map(without_keys).map(Arc::new),
            namespaces: filtered(&self.namespaces, |it| is_granted(it.name())),
            hidden_namespaces: hidden.filter(|it| !is_granted(it)).collect(),
            services: filtered(&self.services, |it| owns(it.name())),
            departed: filtered(&self.departed, |it| owns(it.name())),
            selector_services: filtered(&self.selector_services, |it| owns(it.name())),
            network_policies: filtered(&self.network_policies, |it| owns(it.name())),
            drills: filtered(&self.drills, |it| owns(&format!("{}_", it.stack))),
            operations: filtered(&self.operations, owns_volumes),
            ended_operations: filtered(&self.ended_operations, owns_volumes),
            releases: filtered(&self.releases, |it| owns(&format!("{}_", it.stack))),
            stack_snapshots: filtered(&self.stack_snapshots, |it| owns(&format!("{}_", it.stack))),
            unprepared_copies: filtered(&self.unprepared_copies, |it| {
                owns(&format!("{}_", it.stack))
            }),
            maintenance: (self.maintenance.iter().filter(|it| owns(&format!("{it}_"))))
                .cloned()
                .collect(),
            secrets: filtered_files(&self.secrets, owns),
            configs: filtered_files(&self.configs, owns),
            volumes: filtered(&self.volumes, |it| owns(&it.name)),
            volume_moves: filtered(&self.volume_moves, |it| {
                it.volumes.keys().all(|name| owns(name))
            }),
            documents: Documents::new(
                namespaces
                    .0
                    .keys()
                    .flat_map(|it| self.documents_in(it))
                    .cloned(),
                Vec::new(),
            ),
            backed_up_at: self.backed_up_at,
            ..Self::default()
        };
        view.hidden_namespaces
            .extend(self.hidden_namespaces.iter().cloned());
        let services = view.services_and_departed();
        let tasks = services.flat_map(|service| self.tasks_of(service.id));
        view.tasks = tasks.cloned().collect();
        let metadata = self
            .task_metadata
            .iter()
            .filter(|(id, _)| view.task(**id).is_some());
        view.task_metadata = metadata.map(|(id, it)| (*id, it.clone())).collect();
        self.copy_networks(&mut view, owns);
        for node in self.nodes() {
            let node = view.restricted_node(node, owns);
            view.nodes.insert(node.id, Arc::new(node));
        }
        for volume in self.volumes().filter(|it| owns(&it.name)) {
            if !volume.separate.keys().all(|service| owns(service)) {
                let mut volume = volume.clone();
                Arc::make_mut(&mut volume).separate.retain(|it, _| owns(it));
                view.volumes.insert(volume.name.clone(), volume);
            }
        }
        for destination in self.destinations() {
            let name = destination.name.clone();
            view.destinations
                .insert(name, Arc::new(without_access(destination)));
        }
        for protection in self.protections().filter(|it| owns(&it.name)) {
            let mut protection = Arc::unwrap_or_clone(protection.clone());
            protection.companions.retain(|it| owns(it));
            protection.declarers.retain(|it| owns(it));
            view.protections
                .insert(protection.name.clone(), Arc::new(protection));
        }
        view.rebuild_indexes();

        let serves = |host: &str| !view.routes_for_host(host).is_empty();
        let authority = self.route_authority().map(|it| RouteAuthority {
            certificate: it.certificate.clone(),
            key: SecretPayload::default(),
        });
        let certificates = RouteCertificates {
            is_account_compromised: false,
            authority: authority.map(Arc::new),
            account: None,
            by_host: filtered(&self.certificates.by_host, |it| serves(&it.host)),
            challenges: filtered(&self.certificates.challenges, |it| serves(&it.host)),
        };
        let alerts = filtered(&self.alerts, |alert| {
            let about = alert.about.as_str();
            let is_object = view.service_names.contains_key(about)
                || view.network_names.contains_key(about)
                || view.volumes.contains_key(about)
                || view.protections.contains_key(about)
                || short_name(self.namespace_of(about), about).starts_with(INGRESS_PREFIX)
                || view.drills.contains_key(about)
                || view.selector_services.contains_key(about);
            (is_object && owns(about)) || serves(about) || is_granted(about)
        });
        Self {
            certificates,
            alerts,
            ..view
        }
    }

    /// Adds the view's own and shared networks, the ingress network, and those to which an admin has
    /// attached its services.
    fn copy_networks(&self, view: &mut Self, owns: impl Fn(&str) -> bool) {
        let shared = view.namespaces().flat_map(|it| &it.spec.shared_networks);
        let mut shared: BTreeSet<&str> = shared.map(String::as_str).collect();
        shared.extend(
            self.cluster()
                .and_then(|it| it.spec.kubernetes_api())
                .map(|_| NETWORK),
        );
        let specs = (view.services_and_departed()).flat_map(|it| view.specs_in_use(it));
        let used: BTreeSet<NetworkId> = specs
            .flat_map(|spec| self.all_networks_of(spec))
            .chain(view.selector_services().map(|it| it.network))
            .collect();
        let shows = |id, name: &str| owns(name) || shared.contains(name) || used.contains(&id);
        let overlays = self.networks();
        let overlays = overlays.filter(|it| it.spec.ingress || shows(it.id, it.name()));
        let overlays = overlays.map(|it| (it.id, Arc::new(self.restricted_network(it, view))));
        let local = filtered(&self.local_networks, |it| shows(it.id, it.name()));
        view.networks = overlays.collect();
        view.local_networks = local;
    }

    /// Returns a network without the addresses of objects that are not in `view`.
    fn restricted_network(&self, network: &Network, view: &Self) -> Network {
        let selectors = self.selector_services_on(network.id);
        let selectors =
            selectors.filter(|selector| view.selector_service(selector.name()).is_some());
        let selectors: BTreeSet<u32> = selectors
            .filter_map(|it| network.subnet.offset(it.address?))
            .collect();
        let held = network.held.iter().filter(|(offset, holder)| match holder {
            Holder::Gateway(_) | Holder::Reserved => true,
            Holder::Service(id) => view.services.contains_key(id),
            Holder::Task(id) => view.task(*id).is_some(),
            Holder::Selector => selectors.contains(offset),
            Holder::Container(_) => false,
        });
        Network {
            held: held.map(|(offset, holder)| (*offset, *holder)).collect(),
            ..network.clone()
        }
    }

    fn restricted_node(&self, node: &Node, owns: impl Fn(&str) -> bool) -> Node {
        let mut node = node.clone();
        if let Some(volumes) = &mut node.description.volumes {
            volumes.retain(|volume| owns(&volume.name));
        }
        node.description
            .anonymous_volumes
            .retain(|(id, _)| self.service(*id).is_some_and(|it| owns(it.name())));
        let deleted = &mut node.description.deleted_volumes;
        for list in [&mut deleted.retained, &mut deleted.evicted] {
            list.retain(|it| owns(&it.name) && self.is_in_original_namespace(it));
        }
        deleted.snapshot_parts.retain(|part| {
            let mut stacks = self.stack_snapshots.keys();
            owns(&part.volume) && stacks.any(|it| self.stack_snapshot(it, &part.snapshot).is_some())
        });
        node.blocked_networks
            .retain(|id, _| self.any_network(*id).is_some());
        node.description.condition = self.restricted_condition(&node.description.condition);
        node
    }

    /// Keeps what concerns the visible tasks, ports and routes. The texts of faults name networks and hosts.
    fn restricted_condition(&self, condition: &Condition) -> Condition {
        let engine_outage = condition.engine_outage.as_ref().map(|outage| {
            let tasks = outage.running_tasks.iter().copied();
            EngineOutage {
                reason: String::new(),
                running_tasks: tasks.filter(|id| self.task(*id).is_some()).collect(),
            }
        });
        let is_visible = |service| {
            let mut selectors = self.selector_services();
            self.service(service).is_some() || selectors.any(|it| it.route_id() == service)
        };
        let mut failing_routes = condition.failing_routes.clone();
        failing_routes.retain(|route| is_visible(route.service));
        let mut strain = condition.strain.clone();
        strain.slow_routes.retain(|route| is_visible(route.service));
        strain.tasks.retain(|it| self.task(it.task).is_some());
        strain.lacks_cpu = false;
        let mut unbound_ports = condition.unbound_ports.clone();
        unbound_ports.retain(|port| {
            let mut selectors = self.selector_services();
            selectors.any(|selector| selector.published_ports().any(|it| it == *port))
        });
        Condition {
            unbound_ports,
            engine_outage,
            failing_routes,
            strain,
            ..Condition::default()
        }
    }
}

fn without_keys(cluster: &Cluster) -> Cluster {
    let mut cluster = cluster.clone();
    cluster.authority.key_pem.clear();
    cluster.join_tokens.worker.clear();
    cluster.join_tokens.manager.clear();
    cluster.tokens.clear();
    cluster.unlock_key = None;
    cluster.rotation = None;
    cluster
}

/// Returns only the name of a destination, which is all that a policy needs.
fn without_access(destination: &Destination) -> Destination {
    Destination {
        name: destination.name.clone(),
        meta: destination.meta,
        spec: DestinationSpec::new(Location::Path(String::new()), SecretPayload::default()),
        cluster_backup: BackupStatus::default(),
        images: [].into(),
        access: destination.access.clone(),
    }
}

fn filtered<K: Ord + Clone, V>(table: &Table<K, V>, keeps: impl Fn(&V) -> bool) -> Table<K, V> {
    let kept = table.iter().filter(|(_, object)| keeps(object));
    kept.map(|(key, object)| (key.clone(), object.clone()))
        .collect()
}

fn filtered_files<S: FileSpec>(files: &Files<S>, owns: impl Fn(&str) -> bool) -> Files<S> {
    let own = files.all.values().filter(|file| owns(file.spec.name()));
    own.cloned().collect()
}
