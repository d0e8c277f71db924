//! The choice among a task's containers whose logs are read. Performs no I/O.

use std::collections::BTreeSet;

use swarmr_api_types::task_detail::current_init_container;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::objects::container::ContainerId;
use swarmr_state::objects::task::{ContainerPhase, ContainerReport};
use swarmr_state::{State, Task};

/// The containers of each task whose logs are read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Selection {
    pub(super) containers: Containers,
    /// Selects the containers that the last restart in place replaced.
    pub(super) previous: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) enum Containers {
    #[default]
    Main,
    Named(String),
    All,
}

/// A container on an engine.
#[derive(Debug, Clone, Copy)]
pub(super) struct Selected<'a> {
    /// Its name in its task.
    pub(super) name: &'a str,
    pub(super) id: &'a ContainerId,
}

pub(super) fn spec_of<'a>(state: &'a State, task: &Task) -> Option<&'a ServiceSpec> {
    Some(state.service(task.service)?.spec_at(task.spec_version)?)
}

fn reports(task: &Task) -> &[ContainerReport] {
    task.detail().map_or(&[], |detail| &detail.containers)
}

impl Selection {
    pub(super) fn read(query: &Query) -> Result<Self, ApiError> {
        let name = query.get("container").filter(|name| !name.is_empty());
        let containers = match (name, query.strict_flag("all-containers")?) {
            (None, false) => Containers::Main,
            (Some(name), false) => Containers::Named(name.to_owned()),
            (None, true) => Containers::All,
            (Some(_), true) => {
                return Err(ApiError::bad_request(
                    "the parameters container and all-containers are mutually exclusive",
                ));
            }
        };
        let previous = query.strict_flag("previous")?;
        Ok(Self {
            containers,
            previous,
        })
    }

    /// Fails if the selection names a container that none of the specs has.
    pub(super) fn check<'a>(
        &self,
        subject: &str,
        specs: impl Iterator<Item = &'a ServiceSpec>,
    ) -> Result<(), ApiError> {
        let Containers::Named(name) = &self.containers else {
            return Ok(());
        };
        let containers = specs.flat_map(ServiceSpec::all_containers);
        let names: BTreeSet<&str> = containers.map(|it| it.name).collect();
        if names.contains(name.as_str()) {
            return Ok(());
        }
        Err(ApiError::bad_request(format!(
            "{subject} has no container {name:?}: its containers are {}",
            Vec::from_iter(names).join(", ")
        )))
    }

    fn includes(&self, name: &str, role: ContainerRole) -> bool {
        match &self.containers {
            Containers::Main => role == ContainerRole::Main,
            Containers::Named(requested) => requested == name,
            Containers::All => true,
        }
    }

    /// Returns the selected containers of a task that exist, or existed.
    pub(super) fn of<'a>(&self, state: &'a State, task: &'a Task) -> Vec<Selected<'a>> {
        let mut found = if self.previous {
            self.replaced(task)
        } else {
            self.current(state, task)
        };
        found.retain(|it| *it.id != ContainerId::default());
        found
    }

    fn current<'a>(&self, state: &'a State, task: &'a Task) -> Vec<Selected<'a>> {
        if !reports(task).is_empty() {
            let selected = self.reports(task).map(|it| Selected {
                name: &it.name,
                id: &it.id,
            });
            return selected.collect();
        }
        // The task has one container at a time. That is the default even if it is an init container,
        // because its log explains why the task does not start.
        let main = spec_of(state, task).map_or("", |spec| spec.main_container().name);
        let name = current_init_container(&task.status.err).unwrap_or(main);
        let status = task.status.container.as_ref();
        let status = status.filter(|_| self.includes(name, ContainerRole::Main));
        Vec::from_iter(status.map(|it| Selected { name, id: &it.id }))
    }

    /// Returns the predecessors of the selected containers.
    pub(super) fn replaced<'a>(&self, task: &'a Task) -> Vec<Selected<'a>> {
        let replaced = self.reports(task).filter_map(|it| {
            let name = &it.name;
            let id = &it.previous.as_ref()?.id;
            Some(Selected { name, id })
        });
        replaced.collect()
    }

    fn reports<'a>(&self, task: &'a Task) -> impl Iterator<Item = &'a ContainerReport> {
        let reports = reports(task).iter();
        reports.filter(|it| self.includes(&it.name, it.role))
    }

    /// Returns whether the task may still get a selected container, by starting or restarting it.
    pub(super) fn expects_more(&self, task: &Task) -> bool {
        let has_completed = |it: &ContainerReport| {
            it.role == ContainerRole::Init
                && it.phase == ContainerPhase::Exited
                && it.exit_code == Some(0)
        };
        !task.has_ended() && self.reports(task).any(|it| !has_completed(it))
    }
}

/// Returns whether a container of a task can still write to its log.
pub(super) fn may_write(task: &Task, id: &ContainerId) -> bool {
    let is_alive = |it: &ContainerReport| it.id == *id && it.phase != ContainerPhase::Exited;
    !task.has_ended() && (reports(task).is_empty() || reports(task).iter().any(is_alive))
}
