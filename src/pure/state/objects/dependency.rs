//! Dependencies between services: unmet conditions, the reverse index and cycle detection.

use std::collections::BTreeSet;
use std::fmt;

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

/// The names of the services that a spec depends on.
fn dependency_names(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.swarmr
        .iter()
        .flat_map(|extension| &extension.depends_on)
        .map(|dependency| dependency.service.as_str())
}

impl State {
    /// Returns the service with exactly this name.
    pub fn find_service_named(&self, name: &str) -> Option<&Service> {
        let id = self.service_names.get(name)?;
        self.services.get(id).map(AsRef::as_ref)
    }

    /// Returns the services that depend on the service called `name`.
    pub fn dependents_of(&self, name: &str) -> impl Iterator<Item = ServiceId> + '_ {
        let first = (name.to_owned(), ServiceId::from_bits(0));
        let last = (name.to_owned(), ServiceId::from_bits(u128::MAX));
        self.dependents.range(first..=last).map(|(_, id)| *id)
    }

    /// Returns every dependency that can be reached from a service, with the service that it names.
    pub fn transitive_dependencies<'a>(
        &'a self,
        service: &'a Service,
    ) -> Vec<(&'a Dependency, &'a Service)> {
        self.dependencies_through(service, |_| true)
    }

    /// Returns the dependencies that can be reached through those that `follows` accepts.
    pub fn dependencies_through<'a>(
        &'a self,
        service: &'a Service,
        follows: fn(&Dependency) -> bool,
    ) -> Vec<(&'a Dependency, &'a Service)> {
        let mut all = Vec::new();
        let mut seen = BTreeSet::new();
        let mut pending = vec![service];
        while let Some(next) = pending.pop() {
            for dependency in next.spec.depends_on().iter().filter(|it| follows(it)) {
                let Some(awaited) = self.find_service_named(&dependency.service) else {
                    continue;
                };
                all.push((dependency, awaited));
                if seen.insert(awaited.id) {
                    pending.push(awaited);
                }
            }
        }
        all
    }

    /// Returns the dependency cycle that `spec` would create, as names from the service back to
    /// itself.
    pub(crate) fn dependency_cycle(&self, spec: &ServiceSpec) -> Option<Vec<String>> {
        let mut seen = BTreeSet::new();
        let mut paths: Vec<Vec<String>> = vec![vec![spec.name.clone()]];
        while let Some(path) = paths.pop() {
            let last = path.last()?;
            let next: Vec<&str> = if path.len() == 1 {
                dependency_names(spec).collect()
            } else {
                let service = self.find_service_named(last);
                service
                    .iter()
                    .flat_map(|it| dependency_names(&it.spec))
                    .collect()
            };
            for name in next {
                let mut longer = path.clone();
                longer.push(name.to_owned());
                if name == spec.name {
                    return Some(longer);
                }
                if seen.insert(name.to_owned()) {
                    paths.push(longer);
                }
            }
        }
        None
    }

    /// Updates the reverse dependency index for a service: removes the dependencies of its previous
    /// spec, `former`, and adds those of its current spec.
    pub(crate) fn index_dependencies(&mut self, id: ServiceId, previous: Option<&ServiceSpec>) {
        for name in previous.into_iter().flat_map(dependency_names) {
            self.dependents.remove(&(name.to_owned(), id));
        }
        let current = self.services.get(&id).cloned();
        for name in current
            .iter()
            .flat_map(|service| dependency_names(&service.spec))
        {
            self.dependents.insert((name.to_owned(), id));
        }
    }
}
