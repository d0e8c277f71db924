//! Gives each slot a volume for what the engine would keep in an anonymous one, and a host name.
//!
//! - It applies to the releases that ask for it, and to every later one of that stack.
//! - A service keeps its volumes and host names through the deployments and rollbacks of every client.
//! - A service whose tasks would stay gets them only from a deployment, and only if it has data at stake.
//! - Running containers hand over their data and their host names. If they cannot, their replacement is refused.
//!
//! `change` derives the specs, `losses` refuses those that would leave data behind, and `adoption` plans
//! the handover. What only nodes know is in [`SlotFacts`], which the caller gathers.

mod adoption;
mod change;
mod losses;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_compose::application::GENERATED_FILE;
use swarmr_compose::compare::comparable;
use swarmr_compose::{filled, same};
use swarmr_protocol::slot::{Adoption, ContainerData};
use swarmr_spec::protection::PATH_BACKUP_LABEL;
use swarmr_spec::slot::ContainerPath;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::State;
use swarmr_state::objects::task::Slot;

pub use self::change::SlotChange;
use self::change::has_data;
use super::Planner;
use crate::admission;
use crate::request::RequestError;

/// What the nodes know about the images and the containers of a stack.
#[derive(Debug, Default)]
pub struct SlotFacts {
    /// The paths that each image declares with `VOLUME`, by its reference. An unknown image has no entry.
    pub images: BTreeMap<String, Vec<String>>,
    /// By the names of the services. Those whose containers have nothing to hand over need no entry.
    pub predecessors: BTreeMap<String, Vec<Predecessor>>,
}

pub(super) static NO_FACTS: SlotFacts = SlotFacts {
    images: BTreeMap::new(),
    predecessors: BTreeMap::new(),
};

/// A container whose place a slot's next task takes. It need not be a task's, and its service need not exist.
#[derive(Debug, Clone)]
pub struct Predecessor {
    pub slot: Slot,
    /// The name of its successor, as in a [`ContainerPath`].
    pub container: String,
    pub node: NodeId,
    pub data: ContainerData,
    /// Why its node could not be asked, in which case `data` is what the cluster's state shows.
    pub error: Option<String>,
}

/// What a release adds to one service.
struct Addition {
    spec: ServiceSpec,
    volumes: Vec<ContainerPath>,
    adoptions: Vec<(NodeId, Adoption)>,
    /// Whether one of `adoptions` has files.
    adopts_data: bool,
    problems: Vec<String>,
}

/// Returns whether a release gives its services implicit volumes and host names.
pub fn keeps_slots(state: &State, stack: &str, options: &ReleaseOptions) -> bool {
    // A stack that `swarmr deploy` of 0.3.0 has deployed has none yet.
    let newest = state.newest_release(stack).into_iter();
    let mut files = newest.flat_map(|release| &release.source.files);
    let mut services = state.stack_services(stack);
    options.keep_slots
        || files.any(|file| file.path == GENERATED_FILE)
        || services.any(|it| it.spec.has_slot_defaults())
}

impl Planner<'_> {
    pub(super) fn plan_slots(
        &mut self,
        specs: &mut [ServiceSpec],
        is_rollback: bool,
    ) -> Result<(), RequestError> {
        if !keeps_slots(self.state, self.stack, self.options) {
            return Ok(());
        }
        let mut refusals = Vec::new();
        let mut binds = false;
        let mut hostname = None;
        let awaited = self.awaited_by(specs);
        for planned in specs {
            let spec = &*planned;
            let is_job = spec.mode.is_job() || awaited.runs_once(spec);
            let deployed = self.stored(spec).map(|it| &*it.spec);
            let change = SlotChange {
                spec,
                deployed,
                facts: self.slot_facts,
            };
            let kept = if is_rollback {
                change.restored()
            } else {
                change.kept(is_job)
            };
            self.note_removed_hostname(change, &kept);
            let is_replaced = deployed.is_none_or(|old| self.replaces_tasks(old, &kept));
            let mut addition = self.addition(change, kept.clone(), is_job);
            if !is_rollback {
                addition
                    .problems
                    .extend(change.losses(&addition.volumes, is_job));
            }
            // What has finished must not run again, and a server that has no data need not restart.
            let has_completed = (self.stored(spec)).is_some_and(|it| self.state.has_completed(it));
            let is_due = is_replaced
                || (!is_rollback && !is_job && !has_completed && has_data(&addition.spec));
            *planned = if is_due && addition.problems.is_empty() {
                self.note_volumes(&addition);
                binds |= !is_job && !addition.volumes.is_empty();
                if addition.spec.has_slot_hostname() && !kept.has_slot_hostname() {
                    hostname.get_or_insert_with(|| for_any_slot(&kept.slot_hostname()));
                }
                if addition.adopts_data {
                    self.adopting.push(addition.spec.name.clone());
                }
                self.adoptions.extend(addition.adoptions);
                addition.spec
            } else {
                if is_replaced {
                    refusals.extend(addition.problems);
                } else if is_due {
                    self.preview.warnings.extend(addition.problems);
                }
                kept
            };
            self.list_implicit_volumes(planned);
        }
        if !refusals.is_empty() {
            return Err(RequestError::Invalid(format!(
                "invalid release:\n  {}",
                refusals.join("\n  ")
            )));
        }
        if binds {
            self.preview.notes.push(format!(
                "such a volume binds its task to a node, and updates stop that task first; for a cache, add \
                 {PATH_BACKUP_LABEL}PATH=off to the service's deploy.labels"
            ));
        }
        if let Some(hostname) = hostname {
            self.preview.notes.push(format!(
                "without \"hostname\", each slot keeps one host name, such as {hostname}"
            ));
        }
        Ok(())
    }

    fn addition(&self, change: SlotChange<'_>, mut spec: ServiceSpec, is_job: bool) -> Addition {
        let volumes = change.add_volumes(&mut spec, is_job);
        let mut addition = Addition {
            spec,
            volumes,
            adoptions: Vec::new(),
            adopts_data: false,
            problems: Vec::new(),
        };
        let predecessors = if is_job { &[] } else { change.predecessors() };
        for predecessor in predecessors {
            self.plan_adoptions(predecessor, &mut addition);
        }
        if !change.add_hostname(&mut addition.spec, predecessors) {
            addition.problems.push(format!(
                "service {} cannot keep the host names of its running tasks, which its data may depend on; \
                 set its \"hostname\"",
                addition.spec.name
            ));
        }
        addition
    }

    /// Returns whether `spec` gets new tasks even if nothing is added to it.
    fn replaces_tasks(&self, deployed: &ServiceSpec, spec: &ServiceSpec) -> bool {
        let (old, mut new) = comparable(spec, deployed, &self.network_names);
        let tasks = |spec: &ServiceSpec| ServiceSpec {
            task_template: spec.task_template.without_pins(),
            endpoint_spec: spec.endpoint_spec.clone(),
            ..ServiceSpec::default()
        };
        let differs = |new: &ServiceSpec| {
            !same(&tasks(&old), &tasks(new)) || !filled(&old).extends_same_tasks(&filled(new))
        };
        differs(&new)
            && (admission::namespaces::apply_defaults(&mut new, self.state).is_err()
                || differs(&new))
    }

    fn note_volumes(&mut self, addition: &Addition) {
        for (at, mount) in addition.spec.placed_mounts() {
            let is_adopted = mount.is_adopted() && !addition.adoptions.is_empty();
            if is_adopted || addition.volumes.contains(&at) {
                self.preview.notes.push(format!(
                    "service {} keeps {at} in volume {}{}",
                    addition.spec.name,
                    for_any_slot(&mount.source),
                    if is_adopted {
                        ", with its present data"
                    } else {
                        ""
                    }
                ));
            }
        }
    }

    fn note_removed_hostname(&mut self, change: SlotChange<'_>, kept: &ServiceSpec) {
        let hostname = &kept.task_template.container_spec.hostname;
        if change.spec.takes_slot_hostname() && !hostname.is_empty() && !kept.has_slot_hostname() {
            self.preview.notes.push(format!(
                "service {} keeps the host name {hostname}, which its data may depend on; set another \
                 \"hostname\" to change it",
                kept.name
            ));
        }
    }

    fn list_implicit_volumes(&mut self, spec: &ServiceSpec) {
        let paths = spec.implicit_volumes().map(|(at, _)| at);
        let paths = paths.filter(|at| at.container.is_empty()).map(|at| at.path);
        let paths = BTreeSet::from_iter(paths);
        if !paths.is_empty() {
            let listed = &mut self.preview.implicit_volumes;
            listed.insert(spec.name.clone(), paths);
        }
    }
}

fn for_any_slot(template: &str) -> String {
    template.replace("{{.Task.Slot}}", "SLOT")
}
