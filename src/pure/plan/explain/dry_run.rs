//! Dry runs: applies a change to a copy of the state, and runs the planner on that copy until it
//! converges. Nothing is proposed.
//!
//! The simulation assumes that every container stops, or starts and gets ready, within a second. It
//! reconciles no other service. Tasks that the service preempts do stop.

use swarmr_spec::{Nanos, NodeId, ServiceId, TaskId, Timestamp, budget};
use swarmr_state::command::{NewTask, TaskReport};
use swarmr_state::objects::service::RolloutState;
use swarmr_state::objects::task::{ContainerStatus, DesiredState, Slot, TaskState, Waiting};
use swarmr_state::{Change, Command, Op, Rejected, Reply, State, Task};

use super::suggestions::name_of;
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile;

/// The simulated time that a container takes to start or to stop.
const TICK: Nanos = Nanos::from_secs(1);
/// Number of steps after which the result is truncated.
const STEPS_MAX: usize = 5_000;
/// Maximum number of iterations, each of which runs the planner and advances the containers. It
/// ends the simulation of a service that does not converge.
pub(super) const ROUNDS_MAX: usize = 20_000;
/// Number of task visits after which the result is truncated. Each run of the planner visits all of
/// the service's tasks, so the steps alone would allow minutes of work for a large service.
pub(super) const VISITS_MAX: usize = 10_000_000;
/// The [budget] steps for the names of a plain task, which one visit covers.
const PLAIN_TASK_STEPS: usize = 100;

/// The steps of a dry run, in order.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct DryRun {
    pub steps: Vec<(Nanos, Step)>,
    /// Whether the steps were truncated.
    pub cut_short: bool,
    /// The tasks that are still waiting at the end.
    pub waiting: Vec<(Slot, Waiting)>,
}

/// One event of a dry run.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// A slot's task is instructed to stop.
    Stop {
        slot: Slot,
        image: String,
        node: String,
    },
    /// A task is created for a slot.
    Make { slot: Slot, image: String },
    /// A task is assigned to a node.
    Place {
        slot: Slot,
        image: String,
        node: String,
    },
    Run {
        slot: Slot,
        image: String,
        node: String,
    },
    /// A task has to wait, for the given reason.
    Wait { slot: Slot, why: Waiting },
    Rollout {
        state: RolloutState,
        message: String,
    },
    /// A task of a lower priority is stopped to make room. `victim` is its name, unless it belongs
    /// to another namespace.
    Preempt { victim: String, node: String },
}

/// Simulates a change of one service. Fails if `apply` rejects the operation.
pub fn dry_run(
    state: &State,
    op: Op,
    service: ServiceId,
    now: Timestamp,
) -> Result<DryRun, Rejected> {
    simulate(state, op, service, now, VISITS_MAX)
}

fn simulate(
    state: &State,
    op: Op,
    service: ServiceId,
    now: Timestamp,
    visits_left: usize,
) -> Result<DryRun, Rejected> {
    let mut simulation = Simulation::new(state, service, now, visits_left);
    if let Reply::Rejected(why) = simulation.apply(op) {
        return Err(why);
    }
    for _ in 0..ROUNDS_MAX {
        let wake = simulation.plan();
        let acted = simulation.advance_containers();
        if simulation.is_exhausted() {
            simulation.outcome.cut_short = true;
            break;
        }
        match wake {
            _ if acted => {}
            // Future scheduled runs are not part of the change.
            Some(_) if simulation.is_scheduled() => break,
            Some(at) => simulation.skip_to(at),
            None => break,
        }
    }
    Ok(simulation.end())
}

pub(super) struct Simulation {
    pub(super) state: State,
    /// The service that [`Self::plan`] and [`Self::advance_containers`] work on.
    pub(super) service: ServiceId,
    begin: Timestamp,
    now: Timestamp,
    visits_left: usize,
    /// The preempted tasks that have yet to stop.
    victims: Vec<TaskId>,
    outcome: DryRun,
}

impl Simulation {
    pub(super) fn new(state: &State, service: ServiceId, now: Timestamp, visits: usize) -> Self {
        let begin = now.max(state.clock());
        Self {
            state: state.clone(),
            service,
            begin,
            now: begin,
            visits_left: visits,
            victims: Vec::new(),
            outcome: DryRun::default(),
        }
    }

    pub(super) fn skip_to(&mut self, at: Timestamp) {
        self.now = at.max(self.now + Nanos(1));
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.outcome.steps.len() >= STEPS_MAX || self.visits_left == 0
    }

    pub(super) fn is_scheduled(&self) -> bool {
        let service = self.state.service(self.service);
        service.is_some_and(|service| service.spec.schedule().is_some())
    }

    pub(super) fn apply(&mut self, op: Op) -> Reply {
        let index = self.state.index() + 1;
        let at = self.state.to_steady_time(self.now);
        self.state.apply(index, Command::new(at, op))
    }

    /// A task with many volumes or costly templates counts as several, so that all visits together
    /// stay within a request's budget.
    fn visits_per_task(&self) -> usize {
        let service = self.state.service(self.service);
        let steps = service.map_or(0, |it| it.spec.steps_per_task());
        1 + steps.saturating_sub(PLAIN_TASK_STEPS) / (budget::STEPS / VISITS_MAX)
    }

    /// Runs the planner until it has no more changes, and returns its next wake time.
    pub(super) fn plan(&mut self) -> Option<Timestamp> {
        loop {
            let tasks = self.state.tasks_of(self.service).count();
            let visits = tasks.saturating_mul(self.visits_per_task());
            self.visits_left = self.visits_left.saturating_sub(visits);
            let at = self.now.max(self.state.clock());
            let result = reconcile(
                &self.state,
                self.service,
                at,
                &mut CapacityTracker::new(&self.state),
            );
            if result.changes.is_empty() || self.is_exhausted() {
                return result.wake_at;
            }
            // Apply the changes one by one, so that each is described against the state that it
            // applies to.
            for change in result.changes {
                self.record_change(&change);
                self.apply(Op::Plan(vec![change]));
            }
        }
    }

    /// Advances every container of the service towards its desired state. Returns whether any
    /// changed.
    pub(super) fn advance_containers(&mut self) -> bool {
        let mut reports = Vec::new();
        let service = self.state.service(self.service);
        let rollout = service.and_then(|service| service.rollout.as_ref());
        let is_rolling_out = rollout.is_some_and(|rollout| rollout.is_unfinished());
        let mut tasks: Vec<_> = self.state.tasks_of(self.service).collect();
        tasks.sort_by_key(|task| (task.slot, task.meta.created_at));
        tasks.extend(self.victims.drain(..).filter_map(|id| self.state.task(id)));
        for task in tasks {
            let down = task
                .node
                .and_then(|node| self.state.node(node))
                .is_none_or(|node| node.is_down());
            let next = match task.desired {
                _ if task.has_ended() || down => continue,
                DesiredState::Ready => TaskState::Ready,
                DesiredState::Running
                    if task.slot.run().is_some() && task.status.state == TaskState::Running =>
                {
                    TaskState::Complete
                }
                DesiredState::Running => TaskState::Running,
                DesiredState::Shutdown | DesiredState::Remove => TaskState::Shutdown,
            };
            let ready = ready_container(task, is_rolling_out);
            let ready = ready.filter(|_| next == TaskState::Running);
            let advances = next > task.status.state || ready.is_some();
            if let Some(node) = task.node.filter(|_| advances) {
                reports.push(TaskReport {
                    node,
                    task: task.id,
                    state: next,
                    at: self.now,
                    message: String::new(),
                    err: String::new(),
                    container: ready,
                });
            }
        }
        if reports.is_empty() {
            return false;
        }
        self.now = self.now + TICK;
        let running: Vec<Step> = reports
            .iter()
            .filter(|report| report.state == TaskState::Running)
            .filter_map(|report| self.state.task(report.task))
            .map(|task| Step::Run {
                slot: task.slot,
                image: self.image(task.spec_version),
                node: self.node_of(task),
            })
            .collect();
        for step in running {
            self.step(step);
        }
        self.apply(Op::Report(reports));
        true
    }

    fn record_change(&mut self, change: &Change) {
        match change {
            Change::CreateTask(new) => self.record_new_task(new),
            Change::ReplaceTask {
                old,
                old_desired,
                new,
            } => {
                self.record_stop(*old, *old_desired);
                self.record_new_task(new);
            }
            Change::SetDesired { task, desired } => self.record_stop(*task, *desired),
            Change::Assign { task, node } => self.record_placement(*task, *node),
            Change::SetWaiting {
                task,
                waiting: Some(why),
            } => {
                if let Some(task) = self.state.task(*task) {
                    let step = Step::Wait {
                        slot: task.slot,
                        why: Waiting::clone(why),
                    };
                    self.step(step);
                }
            }
            Change::Preempt { task, .. } => self.record_preemption(*task),
            Change::SetRollout { rollout, .. } => {
                let existing = self.state.service(self.service);
                let existing = existing.and_then(|service| service.rollout.as_ref());
                if existing.map(|existing| existing.state) != Some(rollout.state) {
                    self.step(Step::Rollout {
                        state: rollout.state,
                        message: rollout.message.clone(),
                    });
                }
            }
            Change::RollBack { message, .. } => self.step(Step::Rollout {
                state: RolloutState::RollbackStarted,
                message: message.clone(),
            }),
            _ => {}
        }
    }

    fn record_stop(&mut self, task: TaskId, desired: DesiredState) {
        let Some(task) = self.state.task(task).cloned() else {
            return;
        };
        if desired >= DesiredState::Shutdown && task.is_wanted() && task.occupies_node() {
            self.step(Step::Stop {
                slot: task.slot,
                image: self.image(task.spec_version),
                node: self.node_of(&task),
            });
        }
    }

    fn record_preemption(&mut self, id: TaskId) {
        let Some(task) = self.state.task(id) else {
            return;
        };
        let namespace = self.state.namespace_of_service(self.service);
        self.step(Step::Preempt {
            victim: name_of(&self.state, task, namespace),
            node: self.node_of(task),
        });
        self.victims.push(id);
    }

    fn record_new_task(&mut self, new: &NewTask) {
        let slot = new.slot;
        let image = self.image(new.spec_version);
        self.step(Step::Make {
            slot,
            image: image.clone(),
        });
        if let Some(node) = new.node {
            let node = self.name_of(node);
            self.step(Step::Place { slot, image, node });
        }
    }

    fn record_placement(&mut self, task: TaskId, node: NodeId) {
        let node = self.name_of(node);
        let existing = self.state.task(task);
        let slot_and_image = existing.map(|task| (task.slot, self.image(task.spec_version)));
        if let Some((slot, image)) = slot_and_image {
            self.step(Step::Place { slot, image, node });
        }
    }

    fn step(&mut self, step: Step) {
        let after = self.now - self.begin;
        self.outcome.steps.push((after, step));
    }

    fn image(&self, version: u64) -> String {
        let service = self.state.service(self.service);
        let spec = service.and_then(|service| service.spec_at(version));
        spec.map_or_else(String::new, |spec| {
            spec.task_template.container_spec.image.clone()
        })
    }

    fn node_of(&self, task: &Task) -> String {
        task.node
            .map_or_else(|| "-".to_owned(), |node| self.name_of(node))
    }

    fn name_of(&self, node: NodeId) -> String {
        self.state.node(node).map_or_else(
            || node.to_string(),
            |node| node.description.hostname.clone(),
        )
    }

    fn end(mut self) -> DryRun {
        let mut waiting: Vec<(Slot, Waiting)> = self
            .state
            .tasks_of(self.service)
            .filter(|task| task.is_wanted() && !task.has_ended())
            .filter_map(|task| Some((task.slot, Waiting::clone(task.waiting.as_ref()?))))
            .collect();
        waiting.sort_by_key(|(slot, _)| *slot);
        self.outcome.waiting = waiting;
        self.outcome
    }
}

/// Returns the status with which a task that is on its way to readiness reports that it has arrived.
/// A task that is running, and that no unfinished step has brought, is left as it is.
fn ready_container(task: &Task, is_rolling_out: bool) -> Option<ContainerStatus> {
    let is_starting = task.status.state < TaskState::Running
        || task.in_move
        || (task.in_rollout && is_rolling_out);
    let container = task.status.container.as_deref();
    let mut container = container
        .filter(|_| is_starting && !task.is_ready())?
        .clone();
    let detail = container.detail.as_mut()?;
    detail.sequence = detail.sequence.saturating_add(1);
    detail.ready = true;
    detail.reason.clear();
    Some(container)
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Role;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    #[test]
    fn a_dry_run_is_cut_short_when_it_has_visited_too_many_tasks() {
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), init));
        let id = ServiceId::from_bits(7);
        for (visits, volumes, is_cut_short) in [(3, 0, true), (1_000, 0, false), (1_000, 50, true)]
        {
            let mounts = Vec::from_iter((0..volumes).map(|number| {
                serde_json::json!({"Type": "volume", "Source": format!("v{number}"), "Target": format!("/{number}")})
            }));
            let spec = serde_json::json!({
                "Name": "web",
                "TaskTemplate": {"ContainerSpec": {"Image": "web:1", "Mounts": mounts}},
                "Mode": {"Replicated": {"Replicas": 3}},
            });
            let spec = serde_json::from_value(spec).unwrap();
            let op = Op::CreateService {
                id,
                spec,
                login: None,
            };
            let outcome = simulate(&state, op, id, Timestamp(2), visits).unwrap();
            assert_eq!(outcome.cut_short, is_cut_short, "{visits} visits");
        }
    }
}
