//! The usage of namespaces: running totals for tasks, and counts of objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use swarmr_spec::namespace::{DEFAULT, QuotaResource};
use swarmr_spec::service::Replicated;
use swarmr_spec::{Mode, ServiceId, ServiceSpec};

use crate::objects::quota::{NamespaceUsage, generic_amount};
use crate::objects::task::Task;
use crate::{State, Table};

/// The totals of each namespace that has placed tasks. Empty while no namespace is stored.
pub(crate) type NamespaceIndex = Table<String, Totals>;

/// A [`NamespaceUsage`] that cannot overflow. Saturated sums could not be reversed, so a manager
/// that rebuilt its index from a snapshot would decide differently from the others.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Totals {
    nano_cpus: i128,
    memory_bytes: i128,
    limit_nano_cpus: i128,
    limit_memory_bytes: i128,
    tasks: i128,
    generic: BTreeMap<String, i128>,
}

impl Totals {
    /// Adds a task of `spec` if `sign` is 1, and subtracts it if `sign` is -1.
    fn count(&mut self, task: &Task, spec: &ServiceSpec, sign: i128) {
        let limits = spec.task_limits();
        self.nano_cpus += sign * i128::from(task.reserved.nano_cpus);
        self.memory_bytes += sign * i128::from(task.reserved.memory_bytes);
        self.limit_nano_cpus += sign * i128::from(limits.nano_cpus.max(0));
        self.limit_memory_bytes += sign * i128::from(limits.memory_bytes.max(0));
        self.tasks += sign;
        let Some(claims) = &task.claims else { return };
        let devices = claims.devices.iter().map(|it| (it.kind.as_str(), 1));
        for (kind, amount) in claims.generic.iter().map(generic_amount).chain(devices) {
            *self.generic.entry(kind.to_owned()).or_default() += sign * i128::from(amount);
        }
        self.generic.retain(|_, amount| *amount != 0);
    }

    fn usage(&self) -> NamespaceUsage {
        let narrow = |amount: i128| i64::try_from(amount).unwrap_or(i64::MAX);
        let generic = self.generic.iter();
        NamespaceUsage {
            nano_cpus: narrow(self.nano_cpus),
            memory_bytes: narrow(self.memory_bytes),
            limit_nano_cpus: narrow(self.limit_nano_cpus),
            limit_memory_bytes: narrow(self.limit_memory_bytes),
            tasks: narrow(self.tasks),
            generic: generic.map(|(k, v)| (k.clone(), narrow(*v))).collect(),
        }
    }
}

impl State {
    /// Returns the resources of a namespace's tasks that occupy nodes. While no namespace is stored,
    /// there is no index, and this visits all tasks.
    pub fn namespace_usage(&self, name: &str) -> NamespaceUsage {
        if self.has_namespaces() || name != DEFAULT {
            let totals = self.namespace_index.get(name);
            return totals.map(|it| it.usage()).unwrap_or_default();
        }
        let mut totals = Totals::default();
        for task in self.tasks().filter(|task| task.occupies_node()) {
            if let Some(spec) = self.spec_of(task) {
                totals.count(task, spec, 1);
            }
        }
        totals.usage()
    }

    /// Returns how much of a resource counts against a namespace's quota.
    pub fn quota_used(&self, name: &str, resource: QuotaResource) -> i64 {
        let count = match resource {
            QuotaResource::Services => self.entries_in(&self.service_names, name).len(),
            QuotaResource::Secrets => self.entries_in(&self.secrets.names, name).len(),
            QuotaResource::Configs => self.entries_in(&self.configs.names, name).len(),
            QuotaResource::Networks => {
                let mut overlays = self.entries_in(&self.network_names, name);
                overlays.retain(|(_, id)| Some(**id) != self.lookups.ingress);
                overlays.len()
                    + self
                        .entries_in(&self.lookups.local_network_names, name)
                        .len()
            }
            QuotaResource::Volumes => self.counted_volumes(name, None).len(),
            QuotaResource::PublishedPorts => {
                let services = self.services_in(name);
                let selectors = self.selector_services_in(name);
                (services.map(|it| it.spec.ports().len()))
                    .chain(selectors.map(|it| it.published_ports().count()))
                    .sum()
            }
            QuotaResource::Cpu
            | QuotaResource::Memory
            | QuotaResource::LimitCpu
            | QuotaResource::LimitMemory
            | QuotaResource::Tasks => {
                return self.namespace_usage(name).amount(resource).unwrap_or(0);
            }
        };
        i64::try_from(count).unwrap_or(i64::MAX)
    }

    /// Returns a namespace's entries in a table that is keyed by name, in order.
    pub(crate) fn entries_in<'a, K: Ord + Clone + AsRef<str> + From<String>, V>(
        &self,
        table: &'a OrdMap<K, V>,
        namespace: &str,
    ) -> Vec<(&'a K, &'a V)> {
        if namespace == DEFAULT {
            let entries = table.iter();
            entries
                .filter(|&(name, _)| self.namespace_of(name.as_ref()) == DEFAULT)
                .collect()
        } else if self.namespaces.contains_key(namespace)
            || self.hidden_namespaces.contains(namespace)
        {
            with_prefix(table, namespace)
        } else {
            Vec::new()
        }
    }

    /// Returns a namespace's volumes: those that exist, and those that the services other than
    /// `except` will create.
    pub(crate) fn counted_volumes(
        &self,
        namespace: &str,
        except: Option<ServiceId>,
    ) -> BTreeSet<String> {
        let bound = self
            .entries_in(&self.volumes, namespace)
            .into_iter()
            .map(|(name, _)| name);
        let listed = self
            .entries_in(&self.volume_copies, namespace)
            .into_iter()
            .map(|(name, _)| name);
        let existing = bound.chain(listed).cloned();
        let services: Vec<_> = match namespace {
            DEFAULT => self.services().collect(),
            _ => self.services_that_may_mount_in(namespace),
        };
        let services = services.into_iter().filter(|it| Some(it.id) != except);
        let planned = services.flat_map(|it| self.planned_volumes(it.id, &it.spec));
        let all = existing.chain(planned);
        all.filter(|it| self.namespace_of(it) == namespace)
            .collect()
    }

    /// Returns the names of the volumes that a spec's slots mount, with as many slots as the
    /// autoscaler may choose.
    pub(crate) fn planned_volumes(&self, id: ServiceId, spec: &ServiceSpec) -> Vec<String> {
        if !spec.has_named_volumes() {
            return Vec::new();
        }
        let widest = spec.autoscale().map(|autoscale| ServiceSpec {
            mode: Mode::Replicated(Replicated {
                replicas: Some(autoscale.widest().max),
            }),
            ..spec.clone()
        });
        let uses = self.slot_volumes(id, widest.as_ref().unwrap_or(spec));
        uses.into_iter().flatten().map(|it| it.name).collect()
    }

    /// Updates the totals after a task began or ceased to occupy a node.
    pub(crate) fn index_task_usage(&mut self, task: &Task, occupies: bool) {
        if !self.has_namespaces() {
            return;
        }
        let Some(spec) = self.spec_of(task).cloned() else {
            return;
        };
        let namespace = self.namespace_of(&spec.name).to_owned();
        let totals = self.namespace_index.entry(namespace.clone()).or_default();
        Arc::make_mut(totals).count(task, &spec, if occupies { 1 } else { -1 });
        if totals.tasks == 0 {
            self.namespace_index.remove(&namespace);
        }
    }

    pub(crate) fn rebuild_namespace_index(&mut self) {
        self.namespace_index = NamespaceIndex::new();
        if !self.has_namespaces() {
            return;
        }
        for task in self.tasks.clone().iter().filter(|it| it.occupies_node()) {
            self.index_task_usage(task, true);
        }
    }
}

/// Returns the entries whose names begin with `NAMESPACE_` in any case, in order. Each spelling is a
/// range of the table, so this needs no index that writes would have to update.
pub(crate) fn with_prefix<'a, K: Ord + Clone + AsRef<str> + From<String>, V>(
    table: &'a OrdMap<K, V>,
    namespace: &str,
) -> Vec<(&'a K, &'a V)> {
    let starting_with = |prefix: String| {
        let rest = table.range(K::from(prefix.clone())..);
        rest.take_while(move |&(name, _)| name.as_ref().starts_with(prefix.as_str()))
    };
    let mut spellings = vec![String::new()];
    for character in namespace.chars().chain(['_']) {
        if character.is_ascii_lowercase() {
            let cases = [character.to_ascii_uppercase(), character];
            let longer = spellings
                .iter()
                .flat_map(|start| cases.map(|next| format!("{start}{next}")));
            spellings = longer
                .filter(|start| starting_with(start.clone()).next().is_some())
                .collect();
        } else {
            spellings.iter_mut().for_each(|start| start.push(character));
        }
    }
    spellings.into_iter().flat_map(starting_with).collect()
}
