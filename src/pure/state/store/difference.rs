//! Differences between two states. The cost is proportional to the changes, not to the size of the
//! state.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use crate::objects::files::{Config, FileSpec, Files, Secret};
use crate::objects::local_network::LocalNetwork;
use crate::objects::namespace::Namespace;
use crate::objects::network::Network;
use crate::objects::network_policy::NetworkPolicy;
use crate::objects::node::Node;
use crate::objects::protection::VolumeProtection;
use crate::objects::release::StackHistory;
use crate::objects::routing::RouteCertificate;
use crate::objects::selector::SelectorService;
use crate::objects::service::Service;
use crate::objects::task::Task;
use crate::objects::volume::Volume;
use crate::{State, Table};

/// An object's old and new value. Each is `None` if the object did not exist in that state.
pub type Difference<'a, T> = (Option<&'a Arc<T>>, Option<&'a Arc<T>>);

/// The objects that changed since `former`, ordered by ID or name. Only the newest version of a secret or
/// config is considered.
impl State {
    pub fn changed_nodes<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Node>> {
        between(&previous.nodes, &self.nodes)
    }

    pub fn changed_services<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Service>> {
        between(&previous.services, &self.services)
    }

    pub fn changed_networks<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Network>> {
        between(&previous.networks, &self.networks)
    }

    pub fn changed_local_networks<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, LocalNetwork>> {
        between(&previous.local_networks, &self.local_networks)
    }

    pub fn changed_secrets<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Secret>> {
        between_files(&previous.secrets, &self.secrets)
    }

    pub fn changed_configs<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Config>> {
        between_files(&previous.configs, &self.configs)
    }

    pub fn changed_namespaces<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Namespace>> {
        between(&previous.namespaces, &self.namespaces)
    }

    pub fn changed_selector_services<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, SelectorService>> {
        between(&previous.selector_services, &self.selector_services)
    }

    pub fn changed_network_policies<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, NetworkPolicy>> {
        between(&previous.network_policies, &self.network_policies)
    }

    pub fn changed_volumes<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Volume>> {
        between(&previous.volumes, &self.volumes)
    }

    pub fn changed_protections<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, VolumeProtection>> {
        between(&previous.protections, &self.protections)
    }

    /// Returns the changed certificates of routes, ordered by host.
    pub fn changed_route_certificates<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, RouteCertificate>> {
        between(&previous.certificates.by_host, &self.certificates.by_host)
    }

    pub fn changed_stack_histories<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, StackHistory>> {
        between(&previous.releases, &self.releases)
    }

    /// Returns the changed tasks, ordered by service and ID.
    pub fn changed_tasks<'a>(&'a self, previous: &'a Self) -> Vec<Difference<'a, Task>> {
        self.tasks.changes(&previous.tasks)
    }
}

impl State {
    /// Returns whether the cluster's settings, its nodes, and all that runs or is stored on them are
    /// certainly as in the earlier state `other`. Secrets, configs, documents, certificates, credentials,
    /// alerts, webhooks and the time are not compared, nor the age of healthy replicas while all nodes
    /// are up.
    pub fn has_same_workloads(&self, other: &Self) -> bool {
        self.cluster().map(Arc::as_ptr) == other.cluster().map(Arc::as_ptr)
            && self.recovered_at == other.recovered_at
            && self.nodes.ptr_eq(&other.nodes)
            && self.services.ptr_eq(&other.services)
            && self.departed.ptr_eq(&other.departed)
            && self.tasks.ptr_eq(&other.tasks)
            && self.task_metadata.ptr_eq(&other.task_metadata)
            && self.networks.ptr_eq(&other.networks)
            && self.local_networks.ptr_eq(&other.local_networks)
            && self.attachments.ptr_eq(&other.attachments)
            && self.volumes.ptr_eq(&other.volumes)
            && self.volume_moves.ptr_eq(&other.volume_moves)
            && self.destinations.ptr_eq(&other.destinations)
            && self.releases.ptr_eq(&other.releases)
            && self.drills.ptr_eq(&other.drills)
            && self.stack_snapshots.ptr_eq(&other.stack_snapshots)
            && self.operations.ptr_eq(&other.operations)
            && self.maintenance == other.maintenance
            && self.unprepared_copies.ptr_eq(&other.unprepared_copies)
            && self.namespaces.ptr_eq(&other.namespaces)
            && self.selector_services.ptr_eq(&other.selector_services)
            && self.network_policies.ptr_eq(&other.network_policies)
            && self.changed_protections(other).all(|(old, new)| {
                self.down.is_empty()
                    && old
                        .zip(new)
                        .is_some_and(|(old, new)| old.is_refreshed_by(new))
            })
    }

    /// Like [`Self::has_same_workloads`], for the routes without their backends.
    pub fn has_same_routes(&self, other: &Self) -> bool {
        self.route_index.routes.ptr_eq(&other.route_index.routes)
    }

    /// Like [`Self::has_same_workloads`], for the certificates of routes and their challenges.
    pub fn has_same_certificates(&self, other: &Self) -> bool {
        self.certificates
            .by_host
            .ptr_eq(&other.certificates.by_host)
            && self
                .certificates
                .challenges
                .ptr_eq(&other.certificates.challenges)
    }
}

pub(crate) fn between<'a, K: Ord, T: PartialEq>(
    previous: &'a Table<K, T>,
    current: &'a Table<K, T>,
) -> impl Iterator<Item = Difference<'a, T>> {
    previous.diff(current).map(|item| match item {
        DiffItem::Add(_, new) => (None, Some(new)),
        DiffItem::Remove(_, old) => (Some(old), None),
        DiffItem::Update { old, new } => (Some(old.1), Some(new.1)),
    })
}

fn between_files<'a, S: FileSpec>(
    previous: &'a Files<S>,
    current: &'a Files<S>,
) -> impl Iterator<Item = Difference<'a, crate::objects::files::File<S>>> {
    let newest = |file: &&Arc<crate::objects::files::File<S>>| !file.superseded;
    between(&previous.all, &current.all)
        .map(move |(old, new)| (old.filter(newest), new.filter(newest)))
        .filter(|(old, new)| old.is_some() || new.is_some())
}
