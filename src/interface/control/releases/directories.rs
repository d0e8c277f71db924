//! Binds a service to the node of its host directories, with a constraint on that node's ID.
//!
//! - A directory binds the single task that writes to it, unless its `pin` decides. The binding stays when
//!   the service is scaled, and the services that mount the directory too follow it.
//! - A service that has used the directory is bound where it is, and so is never moved.
//! - A constraint that names a node takes the place of the binding. That is how a user moves the service.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarmr_compose::compare::comparable;
use swarmr_spec::host_directory::{DIRECTORY_LABEL, overlap};
use swarmr_spec::{NodeId, ServiceId, ServiceSpec};
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{Node, Service, State};

use super::Planner;
use crate::request::RequestError;
use crate::status::name;

/// The nodes that have each directory, by its path.
pub type FoundDirectories = BTreeMap<String, BTreeSet<NodeId>>;

/// The paths of the directories that services are bound to, with their nodes.
type Bindings = Vec<(String, NodeId)>;

const CHOOSE_NODE: &str = "add node.hostname==NAME to its deploy.placement.constraints";

impl<'a> Planner<'a> {
    pub(super) fn bind_directories(
        &mut self,
        specs: &mut [ServiceSpec],
        found: &FoundDirectories,
    ) -> Result<(), RequestError> {
        let state = self.state;
        let mut bindings = Bindings::new();
        for other in state.services() {
            if has_directories(&other.spec) && specs.iter().all(|it| it.name != other.name()) {
                record(&mut bindings, state, &other.spec);
            }
        }
        let mut specs = Vec::from_iter(specs.iter_mut().filter(|it| has_directories(it)));
        let owned: Vec<String> = specs
            .iter()
            .filter(|spec| self.owns_directory(spec))
            .flat_map(|spec| sources(spec).map(str::to_owned))
            .collect();
        // Those whose node is known go first, so that the others can follow them.
        specs.sort_by_key(|spec| {
            let is_free = !spec.selects_node() && self.deployed_user(spec).is_none();
            (is_free, !self.owns_directory(spec))
        });
        let mut newly_bound: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for spec in specs {
            if spec.selects_node() {
                self.warn_of_move(spec);
            } else if self.owns_directory(spec) || self.follows(spec, &owned, &bindings) {
                let node = self.node_for(spec, found, &bindings)?;
                let before = self.stored(spec).and_then(|it| it.spec.directory_node());
                if before != Some(node.id) {
                    let entry = format!("{} ({})", spec.name, list(spec));
                    newly_bound.entry(name(node)).or_default().push(entry);
                }
                spec.bind_to_node(node.id);
            }
            record(&mut bindings, state, spec);
        }
        for (node, services) in newly_bound {
            self.preview.notes.push(format!(
                "these services stay on node {node}, with their directories: {}; x-swarmr: {{pin: false}} \
                 on a mount marks a shared file system",
                services.join(", ")
            ));
        }
        Ok(())
    }

    /// Keeps a binding through a rollback to a spec that declares nothing about its directories.
    pub(super) fn keep_directory_bindings(&self, specs: &mut [ServiceSpec]) {
        for spec in specs {
            let Some(service) = self.stored(spec) else {
                continue;
            };
            let is_declaration = |label: &String| label.starts_with(DIRECTORY_LABEL);
            let is_mounted = |source: &str| spec.mounts().any(|it| it.source == source);
            if let Some(node) = service.spec.directory_node()
                && sources(&service.spec).any(is_mounted)
                && !spec.labels.keys().any(is_declaration)
                && !spec.selects_node()
            {
                let mut labels = service.spec.labels.clone();
                labels.retain(|label, _| is_declaration(label));
                spec.labels.extend(labels);
                spec.bind_to_node(node);
            }
        }
    }

    pub(super) fn stored(&self, spec: &ServiceSpec) -> Option<&'a Service> {
        let service: &'a Service = self.state.service_named(&spec.name)?;
        self.has_label(&service.spec.labels).then_some(service)
    }

    /// Returns the deployed service, if it mounts one of the spec's directories already.
    fn deployed_user(&self, spec: &ServiceSpec) -> Option<&'a Service> {
        self.stored(spec).filter(|service| {
            let mut mounts = service.spec.mounts();
            mounts.any(|mount| sources(spec).any(|source| source == mount.source))
        })
    }

    /// A file without a number of replicas keeps the deployed one.
    fn has_single_task(&self, spec: &ServiceSpec) -> bool {
        match self.stored(spec) {
            Some(service) => comparable(spec, &service.spec, &self.network_names)
                .1
                .is_single(),
            None => spec.is_single(),
        }
    }

    fn owns_directory(&self, spec: &ServiceSpec) -> bool {
        let is_single = self.has_single_task(spec);
        let stored = self.stored(spec);
        stored.is_some_and(|it| it.spec.directory_node().is_some())
            || spec.local_directories().any(|mount| {
                let pin = spec.host_directory(mount).and_then(|it| it.pin);
                pin.unwrap_or(is_single && !mount.read_only)
            })
    }

    /// Deployed replicas follow nothing, because they may have files on each of their nodes.
    fn follows(&self, spec: &ServiceSpec, owned: &[String], bindings: &[(String, NodeId)]) -> bool {
        let may_follow = self.has_single_task(spec)
            || (self.deployed_user(spec).is_none() && !spec.must_spread());
        let mut bound = owned.iter().chain(bindings.iter().map(|(path, _)| path));
        may_follow && bound.any(|path| sources(spec).any(|source| overlap(source, path)))
    }

    fn node_for(
        &self,
        spec: &ServiceSpec,
        found: &FoundDirectories,
        bindings: &[(String, NodeId)],
    ) -> Result<&'a Node, RequestError> {
        let state = self.state;
        let service = &spec.name;
        let paths = list(spec);
        let present = self
            .deployed_user(spec)
            .and_then(|it| present_node(state, it));
        let Some(id) = present else {
            return self.best_node(spec, found, bindings).ok_or_else(|| {
                RequestError::Invalid(format!(
                    "service {service} needs one node for {paths}, but none fits its constraints, platform and \
                     volumes; change those, or {CHOOSE_NODE}"
                ))
            });
        };
        let Some(node) = state.node(id).filter(|it| !it.status.has_left()) else {
            return Err(RequestError::Invalid(format!(
                "service {service} has its data in {paths} on node {id}, which is no longer in the cluster; \
                 restore the files on a node, and {CHOOSE_NODE}"
            )));
        };
        let node: &'a Node = node;
        match node.unmet_constraint(spec) {
            Some(constraint) => Err(RequestError::Invalid(format!(
                "service {service} has its data in {paths} on node {}, which the constraint {constraint} \
                 excludes; to move it, copy the files and {CHOOSE_NODE}",
                name(node)
            ))),
            None => Ok(node),
        }
    }

    /// A node with the data wins even if it cannot run the task now, because waiting loses nothing.
    fn best_node(
        &self,
        spec: &ServiceSpec,
        found: &FoundDirectories,
        bindings: &[(String, NodeId)],
    ) -> Option<&'a Node> {
        let state = self.state;
        let stored = self.stored(spec);
        let id = stored.map_or(ServiceId::from_bits(0), |it| it.id);
        let volumes = state.volume_uses(id, spec, spec, Slot::Replica(1));
        let present = stored.and_then(|it| present_node(state, it));
        let eligible = self.api.control.eligible_nodes(state, spec);
        let own = self.api.control.member().map(|(node, _)| node);
        let candidates = state.nodes().map(|node| &**node).filter(|node| {
            !node.status.has_left()
                && node.unmet_constraint(spec).is_none()
                && node.runs_platform_of(spec)
                && volumes.iter().all(|used| used.is_reachable_from(node.id))
        });
        candidates.max_by_key(|node| {
            let has_volume = volumes
                .iter()
                .any(|used| used.is_local() && state.volume_holders(&used.name).contains(&node.id));
            let has_user = bindings.iter().any(|(path, bound)| {
                *bound == node.id && sources(spec).any(|source| overlap(source, path))
            });
            let existing = sources(spec)
                .filter(|source| found.get(*source).is_some_and(|it| it.contains(&node.id)));
            (
                has_user,
                existing.count(),
                has_volume,
                present == Some(node.id),
                eligible.contains(&node.id),
                own == Some(node.id),
                Reverse(node.id),
            )
        })
    }

    fn warn_of_move(&mut self, spec: &ServiceSpec) {
        let state = self.state;
        let present = self
            .deployed_user(spec)
            .and_then(|it| present_node(state, it));
        if let Some(node) = present.and_then(|id| state.node(id))
            && node.unmet_constraint(spec).is_some()
        {
            self.preview.warnings.push(format!(
                "service {} leaves node {} by its constraints, and finds only what you have copied of {}",
                spec.name,
                name(node),
                list(spec)
            ));
        }
    }
}

/// The tasks of a global service are meant to have a directory on each node.
fn has_directories(spec: &ServiceSpec) -> bool {
    !spec.is_global() && spec.local_directories().next().is_some()
}

fn sources(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.local_directories().map(|mount| mount.source.as_str())
}

fn list(spec: &ServiceSpec) -> String {
    Vec::from_iter(BTreeSet::from_iter(sources(spec))).join(", ")
}

fn record(bindings: &mut Bindings, state: &State, spec: &ServiceSpec) {
    if spec.selects_node()
        && let Some(node) = state.nodes().find(|it| it.unmet_constraint(spec).is_none())
    {
        bindings.extend(sources(spec).map(|source| (source.to_owned(), node.id)));
    }
}

/// Returns the node that a service is bound to, or else where it runs or has last run.
fn present_node(state: &State, service: &Service) -> Option<NodeId> {
    service.spec.directory_node().or_else(|| {
        let started = state.tasks_of(service.id).filter(|task| {
            task.running_since.is_some()
                || matches!(
                    task.status.state,
                    TaskState::Starting | TaskState::Complete | TaskState::Failed
                )
        });
        started
            .max_by_key(|task| (task.is_serving(), task.meta.created_at))?
            .node
    })
}
