//! Fake agents, which advance every node's containers towards their desired state by one step a
//! second.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::id::Ids;
use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::fence::ENDED_AFTER;
use swarmr_state::objects::task::PREPARED;
use swarmr_state::objects::task::{ContainerStatus, DesiredState, TaskDetail, TaskState};
use swarmr_state::{State, Task};

/// How containers of an image behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Image {
    #[default]
    Works,
    /// The image cannot be found.
    Missing,
    /// Exits with 1 when started.
    Fails,
    /// Never becomes healthy.
    Hangs,
    /// The engine never gets it started.
    Stalls,
    /// Ignores requests to stop.
    IgnoresStop,
    /// Exits with 1 after so many seconds.
    Crashes(u64),
    /// Exits with 0 after so many seconds.
    Exits(u64),
}

#[derive(Debug)]
pub(crate) struct Agents {
    /// Nodes that are down, and since when. Their containers keep running, but are not reported.
    down: BTreeMap<NodeId, Timestamp>,
    /// Nodes on which every container fails.
    broken: BTreeSet<NodeId>,
    images: BTreeMap<String, Image>,
    containers: BTreeMap<TaskId, Container>,
    /// The results of readiness probes. Other tasks have no probe.
    readiness: BTreeMap<TaskId, bool>,
    /// The exit codes that a script has chosen.
    exit_codes: BTreeMap<TaskId, i64>,
    /// For steps that take a random time; `None` when each takes a second.
    jitter: Option<Ids>,
}

#[derive(Debug, Clone)]
struct Container {
    state: TaskState,
    /// Seconds in that state.
    age: u64,
    /// Seconds that it stays in that state before the next step.
    step_delay_s: u64,
    /// Init containers that have run.
    inits: usize,
}

impl Agents {
    pub(crate) const fn new() -> Self {
        Self {
            down: BTreeMap::new(),
            broken: BTreeSet::new(),
            images: BTreeMap::new(),
            containers: BTreeMap::new(),
            readiness: BTreeMap::new(),
            exit_codes: BTreeMap::new(),
            jitter: None,
        }
    }

    /// Makes every step take one to four seconds.
    pub(crate) fn jitter(&mut self, seed: u64) {
        self.jitter = Some(Ids::new(seed, 0));
    }

    pub(crate) fn set_node_up(&mut self, node: NodeId, up: bool, now: Timestamp) {
        if up {
            self.down.remove(&node);
        } else {
            self.down.entry(node).or_insert(now);
        }
    }

    pub(crate) fn break_node(&mut self, node: NodeId) {
        self.broken.insert(node);
    }

    pub(crate) fn set_image(&mut self, image: &str, behaviour: Image) {
        self.images.insert(image.to_owned(), behaviour);
    }

    pub(crate) fn set_ready(&mut self, task: TaskId, ready: bool) {
        self.readiness.insert(task, ready);
    }

    pub(crate) fn set_exit_code(&mut self, task: TaskId, code: i64) {
        self.exit_codes.insert(task, code);
    }

    pub(crate) fn set_all_ready(&mut self) {
        self.readiness.values_mut().for_each(|ready| *ready = true);
    }

    /// Returns whether a container is actually running, regardless of what the managers know.
    pub(crate) fn runs(&self, task: TaskId) -> bool {
        self.containers
            .get(&task)
            .is_some_and(|container| container.state == TaskState::Running)
    }

    /// Ends a running container with that state, as a crash would.
    pub(crate) fn end(&mut self, task: TaskId, state: TaskState) -> bool {
        match self.containers.get_mut(&task) {
            Some(container) if container.state == TaskState::Running => {
                container.state = state;
                container.age = 0;
                true
            }
            _ => false,
        }
    }

    /// Marks a container as completed, regardless of its desired state.
    pub(crate) fn complete(&mut self, task: TaskId) {
        if let Some(container) = self.containers.get_mut(&task) {
            container.state = TaskState::Complete;
        }
    }

    /// Simulates one second on all agents and returns their reports.
    pub(crate) fn tick(&mut self, state: &State, now: Timestamp) -> Vec<TaskReport> {
        let mut reports = Vec::new();
        let mut known = BTreeSet::new();
        for node in state.nodes() {
            for task in state.tasks_on(node.id) {
                known.insert(task.id);
                if let Some(since) = self.down.get(&node.id) {
                    if state.is_strict(task) && now - *since >= ENDED_AFTER {
                        self.end(task.id, TaskState::Failed);
                    }
                    continue;
                }
                let image = self.image_of(state, task);
                let container = match self.next_init(state, task) {
                    _ if task.preparation_delay().is_some() => self.delay(task),
                    Some(init) => self.prepare(task, init),
                    None => self.step(task, image),
                };
                if container > task.status.state {
                    let mut report = report(node.id, task.id, container, now);
                    if container == TaskState::Preparing && self.next_init(state, task).is_some() {
                        PREPARED.clone_into(&mut report.message);
                    }
                    reports.push(TaskReport {
                        container: (image != Image::Stalls).then(|| ContainerStatus {
                            exit_code: self.exit_codes.get(&task.id).copied().unwrap_or(0),
                            ..process(container)
                        }),
                        ..report
                    });
                } else if let Some(ready) = self.readiness.get(&task.id)
                    && task.status.state == TaskState::Running
                    && *ready != task.is_ready()
                {
                    reports.push(TaskReport {
                        container: Some(readiness_status(task, *ready)),
                        ..report(node.id, task.id, TaskState::Running, now)
                    });
                }
            }
        }
        self.containers.retain(|task, _| known.contains(task));
        reports
    }

    fn image_of(&self, state: &State, task: &Task) -> Image {
        if task.node.is_some_and(|node| self.broken.contains(&node)) {
            return Image::Fails;
        }
        state
            .service(task.service)
            .and_then(|service| service.spec_at(task.spec_version))
            .and_then(|spec| self.images.get(&spec.task_template.container_spec.image))
            .copied()
            .unwrap_or_default()
    }

    /// Returns the behaviour of the task's next init container.
    fn next_init(&self, state: &State, task: &Task) -> Option<Image> {
        let service = state.service(task.service)?;
        let spec = service.spec_at(task.spec_version)?;
        let done = self.containers.get(&task.id).map_or(0, |it| it.inits);
        let init = spec.swarmr.as_ref()?.init_containers.get(done)?;
        let image = self.images.get(&init.image).copied();
        let prepares = task.is_wanted() && !task.has_ended();
        prepares.then(|| image.unwrap_or_default())
    }

    /// Nothing is prepared during the restart delay.
    fn delay(&mut self, task: &Task) -> TaskState {
        let container = self.containers.entry(task.id).or_insert(Container {
            state: TaskState::Accepted,
            age: 0,
            step_delay_s: 1,
            inits: 0,
        });
        container.state
    }

    /// Simulates one second of an init container. They run only once the task may start.
    fn prepare(&mut self, task: &Task, init: Image) -> TaskState {
        let container = self.containers.entry(task.id).or_insert(Container {
            state: TaskState::Preparing,
            age: 0,
            step_delay_s: 1,
            inits: 0,
        });
        if task.desired == DesiredState::Running && container.state <= TaskState::Running {
            match init {
                Image::Fails => container.state = TaskState::Failed,
                Image::Missing => container.state = TaskState::Rejected,
                Image::Hangs => {}
                _ => container.inits += 1,
            }
        }
        container.state
    }

    fn step(&mut self, task: &Task, image: Image) -> TaskState {
        let step_delay_s = self
            .jitter
            .as_mut()
            .map_or(1, |ids| u64::try_from(ids.next_bits() % 4).unwrap_or(0) + 1);
        let container = self.containers.entry(task.id).or_insert(Container {
            // A container is created only for a task that is new to its agent.
            state: task.status.state,
            age: 0,
            step_delay_s,
            inits: 0,
        });
        container.age += 1;
        let next = next_state(task, container, image);
        if next != container.state {
            *container = Container {
                state: next,
                age: 0,
                step_delay_s,
                inits: container.inits,
            };
        }
        container.state
    }
}

fn next_state(task: &Task, container: &Container, image: Image) -> TaskState {
    let state = container.state;
    let is_delayed = container.age < container.step_delay_s;
    if state > TaskState::Running {
        return state;
    }
    if task.desired >= DesiredState::Shutdown {
        let started = state >= TaskState::Starting;
        return if started && (is_delayed || image == Image::IgnoresStop) {
            state
        } else {
            TaskState::Shutdown
        };
    }
    match state {
        TaskState::Running => match image {
            Image::Crashes(after) if container.age >= after => TaskState::Failed,
            Image::Exits(after) if container.age >= after => TaskState::Complete,
            _ => state,
        },
        _ if is_delayed => state,
        // After the restart delay, creating and starting the container take one step.
        TaskState::Accepted | TaskState::Ready | TaskState::Starting
            if task.desired == DesiredState::Running =>
        {
            match image {
                Image::Missing if state == TaskState::Accepted => TaskState::Rejected,
                Image::Fails => TaskState::Failed,
                Image::Hangs | Image::Stalls => TaskState::Starting,
                _ => TaskState::Running,
            }
        }
        TaskState::Ready | TaskState::Starting => state,
        _ if image == Image::Missing => TaskState::Rejected,
        _ => TaskState::Ready,
    }
}

fn report(node: NodeId, task: TaskId, state: TaskState, at: Timestamp) -> TaskReport {
    let err = match state {
        TaskState::Failed => "task: non-zero exit (1)",
        TaskState::Rejected => "No such image",
        _ => "",
    };
    TaskReport {
        node,
        task,
        state,
        at,
        message: String::new(),
        err: err.to_owned(),
        container: None,
    }
}

/// Returns the status of a running task whose readiness has changed.
fn readiness_status(task: &Task, ready: bool) -> ContainerStatus {
    let reason = if ready { "" } else { "readiness probe failed" };
    let detail = TaskDetail {
        sequence: task.detail().map_or(0, |it| it.sequence) + 1,
        ready,
        reason: reason.to_owned(),
        ..TaskDetail::default()
    };
    ContainerStatus {
        detail: Some(Box::new(detail)),
        ..process(TaskState::Running)
    }
}

/// Returns a container status that has a process ID if the container is starting or running.
fn process(state: TaskState) -> ContainerStatus {
    let runs = matches!(state, TaskState::Starting | TaskState::Running);
    ContainerStatus {
        pid: i64::from(runs),
        ..ContainerStatus::default()
    }
}
