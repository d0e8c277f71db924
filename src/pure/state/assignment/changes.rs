//! Finds the services, tasks and hosts whose entries in assignments can differ between two states.
//!
//! Whatever `cache` stores must depend only on the inputs that are compared here.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use swarmr_spec::extension::dependency::Dependency;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{NetworkId, ServiceId, TaskId};

use crate::objects::account_token::ACCOUNTS;
use crate::objects::document::{CLAIMS, PERSISTENT_VOLUMES};
use crate::store::difference::between;
use crate::{Difference, Network, Node, Service, State, Task};

/// The objects to compute again. They may exist in either state or in both.
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) services: BTreeSet<ServiceId>,
    pub(crate) tasks: BTreeSet<TaskId>,
    /// Hosts whose certificate or challenge can differ.
    pub(crate) hosts: BTreeSet<String>,
    /// The names of secrets whose value or use by routes can differ.
    pub(crate) secrets: BTreeSet<String>,
}

impl Changes {
    pub(crate) fn between(old: &State, new: &State) -> Self {
        let overlays = new.changed_networks(old).filter(is_redefined);
        let local = new.changed_local_networks(old);
        let networks: BTreeSet<NetworkId> = (overlays.filter_map(new_or_old).map(|it| it.id))
            .chain(local.filter_map(new_or_old).map(|it| it.id))
            .collect();

        let departed = between(&old.departed, &new.departed);
        let services = new.changed_services(old).chain(departed);
        let mut services: BTreeSet<ServiceId> =
            services.filter_map(new_or_old).map(|it| it.id).collect();
        services.extend(changed_dependencies(old, new));
        if old.level() != new.level() {
            services.extend(new.services.keys().chain(new.departed.keys()));
        } else if !networks.is_empty() {
            // Specs use the ingress network without naming it.
            let was_ingress =
                |id: &NetworkId| old.network(*id).is_some_and(|network| network.spec.ingress);
            let candidates: Vec<_> = if networks.iter().any(was_ingress) {
                new.services().collect()
            } else {
                networks
                    .iter()
                    .flat_map(|id| new.services_that_may_use_network(*id))
                    .collect()
            };
            let affected = candidates.into_iter().filter(|service| {
                let mut used = [old, new]
                    .into_iter()
                    .flat_map(|it| it.all_networks_of(&service.spec))
                    .chain(service.endpoint.outgoing_networks.iter().copied());
                used.any(|id| networks.contains(&id))
            });
            services.extend(affected.map(|it| it.id));
        }

        let nodes = new.changed_nodes(old).filter(affects_tasks);
        let tasks: Vec<_> = (new.changed_tasks(old).into_iter().filter_map(new_or_old))
            .chain(
                nodes
                    .filter_map(new_or_old)
                    .flat_map(|it| new.tasks_on(it.id)),
            )
            .chain(services.iter().flat_map(|id| new.tasks_of(*id)))
            .collect();
        services.extend(tasks.iter().map(|task| task.service));
        services.extend(changed_auth_services(old, new));
        let (hosts, secrets) = changed_hosts_and_secrets(old, new);
        Self {
            services,
            tasks: tasks.iter().map(|task| task.id).collect(),
            hosts,
            secrets,
        }
    }
}

impl State {
    /// Returns a copy with only the tables that [`Changes::between`] and the cache read from the old
    /// state, so that keeping it does not keep removed secrets and configs in memory.
    pub(super) fn cached_inputs(&self) -> Self {
        Self {
            cluster: self.cluster.clone(),
            nodes: self.nodes.clone(),
            services: self.services.clone(),
            departed: self.departed.clone(),
            tasks: self.tasks.clone(),
            task_metadata: self.task_metadata.clone(),
            networks: self.networks.clone(),
            local_networks: self.local_networks.clone(),
            attachments: self.attachments.clone(),
            volumes: self.volumes.clone(),
            volume_moves: self.volume_moves.clone(),
            volume_copies: self.volume_copies.clone(),
            documents: self.documents.only(&[ACCOUNTS, CLAIMS, PERSISTENT_VOLUMES]),
            route_index: self.route_index.clone(),
            lookups: self.lookups.clone(),
            certificates: self.certificates.clone(),
            namespaces: self.namespaces.clone(),
            selector_services: self.selector_services.clone(),
            network_policies: self.network_policies.clone(),
            ..Self::default()
        }
    }
}

/// Returns the services that others have begun or ceased to depend on.
fn changed_dependencies(old: &State, new: &State) -> BTreeSet<ServiceId> {
    fn dependencies(service: Option<&Arc<Service>>) -> &[Dependency] {
        service
            .and_then(|service| service.spec.swarmr.as_ref())
            .map_or(&[], |extension| &extension.depends_on)
    }
    new.changed_services(old)
        .map(|(before, after)| [dependencies(before), dependencies(after)])
        .filter(|[before, after]| before != after)
        .flatten()
        .flatten()
        .filter_map(|dependency| Some(new.service_named(&dependency.service)?.id))
        .collect()
}

/// Returns the services whose labels, specs or tasks' addresses can differ. Unlike
/// [`Changes::services`], it omits those whose tasks only made progress.
pub(crate) fn readdressed_services(old: &State, new: &State) -> BTreeSet<ServiceId> {
    let departed = between(&old.departed, &new.departed);
    let services = (new.changed_services(old).chain(departed)).filter(|&(old, new)| {
        old.zip(new)
            .is_none_or(|(a, b)| !Arc::ptr_eq(&a.spec, &b.spec))
    });
    let placed = |task: Option<&Arc<Task>>| {
        let task = task.filter(|it| it.occupies_node())?;
        Some((task.node, task.spec_version, task.attachments.clone()))
    };
    let tasks = new.changed_tasks(old).into_iter();
    let is_relabelled = |task: &Arc<Task>| old.task_metadata(task.id) != new.task_metadata(task.id);
    let tasks =
        tasks.filter(|&(old, new)| placed(old) != placed(new) || new.is_some_and(is_relabelled));
    (services.filter_map(new_or_old).map(|it| it.id))
        .chain(tasks.filter_map(new_or_old).map(|it| it.service))
        .collect()
}

/// Returns the authentication services that changed routes named or name.
fn changed_auth_services(old: &State, new: &State) -> Vec<ServiceId> {
    between(&old.route_index.routes, &new.route_index.routes)
        .flat_map(|(old, new)| old.into_iter().chain(new))
        .flat_map(|routes| routes.iter())
        .filter_map(|route| new.service_named(&route.forward_auth.as_ref()?.service))
        .map(|service| service.id)
        .collect()
}

fn changed_hosts_and_secrets(old: &State, new: &State) -> (BTreeSet<String>, BTreeSet<String>) {
    let before = &old.route_index;
    let after = &new.route_index;
    let routes = between(&before.routes, &after.routes);
    let routes = routes.flat_map(|(old, new)| old.into_iter().chain(new));
    let mut routes: Vec<&HttpRoute> = routes.flat_map(|it| it.iter()).collect();
    let mut secrets = BTreeSet::new();
    for item in before.secrets.diff(&after.secrets) {
        let (DiffItem::Add(name, _)
        | DiffItem::Remove(name, _)
        | DiffItem::Update { new: (name, _), .. }) = item;
        secrets.insert(name.clone());
        routes.extend(after.secret_users(name).flat_map(|id| after.routes_of(id)));
    }
    let used = routes.iter().flat_map(|route| route.secrets());
    secrets.extend(used.map(str::to_owned));

    let certificates = new.changed_route_certificates(old).filter_map(new_or_old);
    let challenges = between(&old.certificates.challenges, &new.certificates.challenges);
    let hosts = (routes.iter().map(|route| &route.host))
        .chain(certificates.map(|it| &it.host))
        .chain(challenges.filter_map(new_or_old).map(|it| &it.host));
    (hosts.cloned().collect(), secrets)
}

fn new_or_old<T>((old, new): (Option<T>, Option<T>)) -> Option<T> {
    new.or(old)
}

/// Returns whether a network changed in more than its allocated addresses.
fn is_redefined(&(old, new): &Difference<'_, Network>) -> bool {
    old.zip(new).is_none_or(|(old, new)| {
        old.spec != new.spec || (old.subnet, old.subnet6) != (new.subnet, new.subnet6)
    })
}

fn affects_tasks(&(old, new): &Difference<'_, Node>) -> bool {
    old.zip(new).is_none_or(|(old, new)| {
        old.is_down() != new.is_down()
            || old.status.is_only_daemon_down() != new.status.is_only_daemon_down()
            || old.spec.labels != new.spec.labels
            || !old.description.eq_apart_from_volumes(&new.description)
            || old.data_path_addr != new.data_path_addr
    })
}
