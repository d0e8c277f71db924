//! Dependencies between services: unmet conditions, the reverse index and cycle detection.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use imbl::OrdSet;
use serde::{Deserialize, Serialize};
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::{ServiceId, ServiceSpec};

use super::service::Service;
use crate::State;

/// A dependency whose condition does not hold yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unmet {
    pub service: String,
    pub condition: Condition,
    pub standing: DependencyState,
}

/// The progress of a service that another one waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DependencyState {
    /// There is no such service yet.
    Missing,
    /// The service is being updated. Dependent updates wait until it has finished.
    Updating,
    /// `reached` of its `wanted` tasks meet the condition.
    Tasks { reached: u64, wanted: u64 },
}

impl fmt::Display for Unmet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            service, condition, ..
        } = self;
        match self.standing {
            DependencyState::Missing => {
                write!(f, "waiting for service {service}, which does not exist yet")
            }
            DependencyState::Updating => write!(f, "waiting for the update of service {service}"),
            DependencyState::Tasks { reached, wanted } => write!(
                f,
                "waiting for service {service} to be {condition}: {reached} of {wanted} tasks so far"
            ),
        }
    }
}

/// Derived from the table of services, and never stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct DependencyIndex {
    /// Pairs of a service's name and the ID of a service that depends on it.
    dependents: OrdSet<(String, ServiceId)>,
    /// Those whose condition is completion.
    awaiting: OrdSet<(String, ServiceId)>,
    /// Only a rollback can close a cycle, because it is not refused for that.
    has_cycle: bool,
}

impl DependencyIndex {
    fn insert(&mut self, id: ServiceId, spec: &ServiceSpec) {
        for dependency in spec.depends_on() {
            let pair = (dependency.service.clone(), id);
            if dependency.condition == Condition::Completed {
                self.awaiting.insert(pair.clone());
            }
            self.dependents.insert(pair);
        }
    }

    fn remove(&mut self, id: ServiceId, spec: &ServiceSpec) {
        for name in dependency_names(spec) {
            let pair = (name.to_owned(), id);
            self.awaiting.remove(&pair);
            self.dependents.remove(&pair);
        }
    }
}

fn paired_with<'a>(
    pairs: &'a OrdSet<(String, ServiceId)>,
    name: &str,
) -> impl Iterator<Item = ServiceId> + use<'a> {
    let first = (name.to_owned(), ServiceId::from_bits(0));
    let last = (name.to_owned(), ServiceId::from_bits(u128::MAX));
    pairs.range(first..=last).map(|(_, id)| *id)
}

/// The names of the services that a spec depends on.
fn dependency_names(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.depends_on().iter().map(|it| it.service.as_str())
}

impl State {
    /// Returns the service with exactly this name.
    pub fn find_service_named(&self, name: &str) -> Option<&Service> {
        let id = self.service_names.get(name)?;
        self.services.get(id).map(AsRef::as_ref)
    }

    /// Returns the services that depend on the service called `name`.
    pub fn dependents_of(&self, name: &str) -> impl Iterator<Item = ServiceId> + '_ {
        paired_with(&self.dependency_index.dependents, name)
    }

    /// Returns whether another service waits for the completion of this one.
    pub fn is_awaited(&self, service: &Service) -> bool {
        paired_with(&self.dependency_index.awaiting, service.name())
            .any(|id| self.service(id).is_some())
    }

    /// Returns every dependency that can be reached from a service, with the service that it names.
    pub fn transitive_dependencies<'a>(
        &'a self,
        service: &'a Service,
    ) -> Vec<(&'a Dependency, &'a Service)> {
        let mut all = Vec::new();
        let collect = |dependency, awaited| {
            all.push((dependency, awaited));
            None::<()>
        };
        self.search_dependencies(service, |_| true, &mut BTreeSet::new(), collect);
        all
    }

    /// Returns the first result of `check` for the dependencies that can be reached through those that
    /// `follows` accepts.
    ///
    /// `cleared` has the services from which the same search is known to find nothing. A search that finds
    /// nothing adds those that it has visited, so that searching from every service takes linear time.
    pub fn search_dependencies<'a, T>(
        &'a self,
        service: &'a Service,
        follows: fn(&Dependency) -> bool,
        cleared: &mut BTreeSet<ServiceId>,
        mut check: impl FnMut(&'a Dependency, &'a Service) -> Option<T>,
    ) -> Option<T> {
        let mut seen = BTreeSet::new();
        let mut pending = vec![service];
        while let Some(next) = pending.pop() {
            if cleared.contains(&next.id) {
                continue;
            }
            for dependency in next.spec.depends_on().iter().filter(|it| follows(it)) {
                let Some(awaited) = self.find_service_named(&dependency.service) else {
                    continue;
                };
                if let Some(found) = check(dependency, awaited) {
                    return Some(found);
                }
                if seen.insert(awaited.id) {
                    pending.push(awaited);
                }
            }
        }
        cleared.extend(seen);
        cleared.insert(service.id);
        None
    }

    /// Returns the dependency cycle that `spec` would create, as names from the service back to
    /// itself. `previous` is the spec that it replaces.
    pub(crate) fn dependency_cycle(
        &self,
        spec: &ServiceSpec,
        previous: Option<&ServiceSpec>,
    ) -> Option<Vec<String>> {
        let start = spec.name.as_str();
        let mut reached_from = BTreeMap::new();
        let mut pending = vec![start];
        while let Some(last) = pending.pop() {
            let next = if last == start {
                self.possible_cycle_starts(spec, previous)
            } else {
                let service = self.find_service_named(last).into_iter();
                service.flat_map(|it| dependency_names(&it.spec)).collect()
            };
            for name in next {
                if name == start {
                    let back =
                        std::iter::successors(Some(last), |it| reached_from.get(it).copied());
                    let mut cycle = Vec::from_iter(back.map(str::to_owned));
                    cycle.reverse();
                    cycle.push(start.to_owned());
                    return Some(cycle);
                }
                reached_from.entry(name).or_insert_with(|| {
                    pending.push(name);
                    last
                });
            }
        }
        None
    }

    /// Returns the dependencies of `spec` that may lead back to it. Without this selection, each service of
    /// a release would be checked against all that are below it.
    pub(crate) fn possible_cycle_starts<'a>(
        &self,
        spec: &'a ServiceSpec,
        previous: Option<&ServiceSpec>,
    ) -> Vec<&'a str> {
        let has_dependents = self.dependents_of(&spec.name).next().is_some();
        let acyclic = previous.filter(|_| !self.dependency_index.has_cycle);
        let checked = BTreeSet::from_iter(acyclic.into_iter().flat_map(dependency_names));
        dependency_names(spec)
            .filter(|name| (has_dependents || *name == spec.name) && !checked.contains(name))
            .collect()
    }

    /// Strips the services that no other depends on, until only cycles and their dependencies are left.
    fn has_dependency_cycle(&self) -> bool {
        let mut dependents: BTreeMap<&str, usize> = BTreeMap::new();
        for name in self.services().flat_map(|it| dependency_names(&it.spec)) {
            *dependents.entry(name).or_default() += 1;
        }
        let services = self.services().map(|it| &**it);
        let mut pending = Vec::from_iter(services.filter(|it| !dependents.contains_key(it.name())));
        while let Some(service) = pending.pop() {
            for name in dependency_names(&service.spec) {
                let count = dependents.entry(name).or_default();
                *count = count.saturating_sub(1);
                if *count == 0 {
                    pending.extend(self.find_service_named(name));
                }
            }
        }
        dependents.values().any(|count| *count > 0)
    }

    /// Updates the index for a service that has been written or removed.
    pub(crate) fn index_dependencies(&mut self, id: ServiceId, previous: Option<&ServiceSpec>) {
        let current = self.services.get(&id).map(|service| service.spec.clone());
        let current = current.as_deref();
        let [old, new] = [previous, current].map(|it| it.map_or(&[][..], ServiceSpec::depends_on));
        if old == new {
            return;
        }
        if let Some(spec) = previous {
            self.dependency_index.remove(id, spec);
        }
        if let Some(spec) = current {
            self.dependency_index.insert(id, spec);
        }
        self.dependency_index.has_cycle = if self.dependency_index.has_cycle {
            self.has_dependency_cycle()
        } else {
            current.is_some_and(|spec| self.dependency_cycle(spec, previous).is_some())
        };
    }

    pub(crate) fn rebuild_dependency_index(&mut self) {
        let mut index = DependencyIndex {
            has_cycle: self.has_dependency_cycle(),
            ..DependencyIndex::default()
        };
        for service in self.services() {
            index.insert(service.id, &service.spec);
        }
        self.dependency_index = index;
    }
}
