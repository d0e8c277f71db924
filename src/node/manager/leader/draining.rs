//! Tracks which stopping tasks have been removed from every node's load balancer and may be
//! signalled.
//!
//! A stopping task is first removed from the backends in all assignments. Its own node is
//! instructed to stop it only after every ready node has confirmed such an assignment, so no new
//! connection can reach a task that was signalled. The leader waits for confirmations, not for a
//! fixed delay. An unresponsive node soon stops being ready, and a responsive one that does not
//! confirm is waited for at most [`CONFIRM_TIMEOUT`].
//!
//! A task to which a proxy then still has requests in flight waits for them, up to its service's drain
//! timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarmr_spec::TaskId;
use swarmr_state::State;
use swarmr_state::assignment::Stamp;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{DesiredState, TaskState};
use tokio::sync::watch;
use tokio::time::Instant;

use super::sessions::Sessions;

/// The longest time that a task's stop waits for the nodes to confirm that they removed it from
/// load balancing. A node that is merely busy confirms within this time.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Draining {
    /// The tasks that wait for confirmations, each with the key of its batch.
    waiting: BTreeMap<TaskId, Stamp>,
    /// Assignments with a batch's stamp or a later one do not list its tasks as backends.
    batches: BTreeMap<Stamp, Batch>,
    /// The confirmed tasks that have requests in flight, each with its deadline.
    finishing: BTreeMap<TaskId, Instant>,
    drained: BTreeSet<TaskId>,
    /// The log index up to which the stopping tasks have been recorded.
    recorded: u64,
    /// The log index up to which no stopping task waits for confirmations.
    confirmed: watch::Sender<u64>,
}

/// Tasks that began to stop together, and so wait for the same nodes. It is never empty.
#[derive(Debug)]
struct Batch {
    began_at: Instant,
    /// A log index at which none of them was stopping yet.
    after: u64,
    tasks: BTreeSet<TaskId>,
}

impl Draining {
    /// Records which of the `changed` tasks are stopping in `state`. Assignments stamped `stamp` or
    /// later omit them from the backends.
    pub(super) fn record_stopping(&mut self, state: &State, changed: &[TaskId], stamp: Stamp) {
        for &id in changed {
            let stopping = state.task(id).filter(|task| {
                task.desired >= DesiredState::Shutdown && !task.has_ended() && task.node.is_some()
            });
            match stopping {
                None => self.forget(id),
                Some(_)
                    if self.waiting.contains_key(&id)
                        || self.finishing.contains_key(&id)
                        || self.drained.contains(&id) => {}
                // A task that never ran is in no load balancer, unless one does not wait for readiness.
                Some(task)
                    if task.status.state < TaskState::Running
                        && !state.is_published_before_ready(task) =>
                {
                    self.drained.insert(id);
                }
                Some(_) => {
                    self.waiting.insert(id, stamp);
                    let batch = self.batches.entry(stamp).or_insert_with(|| Batch {
                        began_at: Instant::now(),
                        after: self.recorded,
                        tasks: BTreeSet::new(),
                    });
                    batch.tasks.insert(id);
                }
            }
        }
        self.recorded = state.index();
    }

    /// Follows the log index up to which all stopping tasks have left every node's load balancer.
    pub(super) fn confirmed_index(&self) -> watch::Receiver<u64> {
        self.confirmed.subscribe()
    }

    /// Returns the tasks that may be signalled.
    pub(super) const fn drained(&self) -> &BTreeSet<TaskId> {
        &self.drained
    }

    /// Marks the tasks as drained whose removal all ready nodes have confirmed, or whose deadline
    /// has passed. Returns whether any task has newly finished draining.
    pub(super) fn confirm(&mut self, state: &State, sessions: &Sessions) -> bool {
        let now = Instant::now();
        self.batches.retain(|since, batch| {
            let mut ready = state.nodes().filter(|it| it.status.state == NodeState::Ready);
            if let Some(laggard) = ready.find(|node| !sessions.has_applied(node.id, *since)) {
                if now < batch.began_at + CONFIRM_TIMEOUT {
                    return true;
                }
                let tasks = batch.tasks.len();
                let node = laggard.id;
                tracing::warn!(tasks, %node, "drain timed out; stopping tasks that a node may still route to");
            }
            for task in &batch.tasks {
                self.waiting.remove(task);
                self.finishing.insert(*task, batch.began_at + drain_timeout(state, *task));
            }
            false
        });
        let oldest = self.batches.values().next();
        self.confirmed
            .send_replace(oldest.map_or(self.recorded, |batch| batch.after));
        let before = self.drained.len();
        let finished = self.finishing.extract_if(.., |task, deadline| {
            *deadline <= now || !sessions.has_requests_in_flight(*task)
        });
        self.drained.extend(finished.map(|(task, _)| task));
        self.drained.len() > before
    }

    /// Returns the earliest deadline of a task that is still draining.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let oldest = self.batches.values().next();
        let confirmation = oldest.map(|batch| batch.began_at + CONFIRM_TIMEOUT);
        self.finishing.values().copied().chain(confirmation).min()
    }

    /// Returns whether a draining task's deadline has passed.
    pub(super) fn is_due(&self) -> bool {
        self.next_deadline()
            .is_some_and(|deadline| Instant::now() >= deadline)
    }

    fn forget(&mut self, task: TaskId) {
        self.drained.remove(&task);
        self.finishing.remove(&task);
        if let Some(since) = self.waiting.remove(&task)
            && let Some(batch) = self.batches.get_mut(&since)
        {
            batch.tasks.remove(&task);
            if batch.tasks.is_empty() {
                self.batches.remove(&since);
            }
        }
    }
}

fn drain_timeout(state: &State, task: TaskId) -> Duration {
    let service = state
        .task(task)
        .and_then(|it| state.service_or_departed(it.service));
    service.map_or(Duration::ZERO, |it| it.spec.drain_timeout().to_std())
}

#[cfg(test)]
mod tests {
    use swarmr_plan::WorkQueue;
    use swarmr_spec::service::Replicated;
    use swarmr_spec::{Mode, NodeId, Role, ServiceId, ServiceSpec};
    use swarmr_state::assignment::AssignmentCache;
    use swarmr_state::command::{NodeObservation, TaskReport};
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Change, Command, Op};

    use super::*;
    use crate::leader::Outbox;

    const NODE: NodeId = NodeId::from_bits(1);

    fn apply(state: &mut State, op: Op) {
        state.apply(state.index() + 1, Command::new(state.clock(), op));
    }

    fn report(state: &mut State, task: TaskId, reached: TaskState) {
        let report = TaskReport {
            node: NODE,
            task,
            state: reached,
            at: state.clock(),
            message: String::new(),
            err: String::new(),
            container: None,
        };
        apply(state, Op::Report(vec![report]));
    }

    /// Returns a cluster whose only task was running and is to be stopped.
    fn stopping() -> (State, TaskId) {
        let mut state = State::default();
        let init = begun_by(add_node(1, Role::Manager));
        apply(&mut state, Op::InitCluster(Box::new(init)));
        let ready = NodeObservation {
            node: NODE,
            state: Some((NodeState::Ready, String::new())),
            description: None,
            addr: None,
        };
        apply(&mut state, Op::ObserveNodes(vec![ready]));
        let create = Op::CreateService {
            id: ServiceId::from_bits(1),
            spec: Box::new(ServiceSpec {
                name: "web".to_owned(),
                mode: Mode::Replicated(Replicated { replicas: Some(1) }),
                ..ServiceSpec::default()
            }),
            login: None,
        };
        apply(&mut state, create);
        for _ in 0..2 {
            let plan = WorkQueue::new_leader().pass(&state, state.clock());
            apply(&mut state, Op::Plan(plan.changes));
        }
        let task = state.tasks_on(NODE).next().unwrap().id;
        report(&mut state, task, TaskState::Running);
        let desired = DesiredState::Shutdown;
        apply(
            &mut state,
            Op::Plan(vec![Change::SetDesired { task, desired }]),
        );
        (state, task)
    }

    #[test]
    fn a_task_is_drained_from_its_confirmation_until_it_ends() {
        let (mut state, task) = stopping();
        let stamp = |revision| Stamp { term: 1, revision };
        let mut draining = Draining::default();
        let mut sessions = Sessions::default();
        let mut cache = AssignmentCache::default();
        draining.record_stopping(&state, &cache.changed_tasks(&state), stamp(1));
        cache.update(&state, draining.drained());
        sessions.open(NODE, 1, 1, Outbox::default());
        sessions.assign(NODE, cache.assignment(&state, NODE, stamp(1)).unwrap());
        assert!(!draining.confirm(&state, &sessions));
        let confirmed = draining.confirmed_index();
        assert!(*confirmed.borrow() < state.touched().assignments());

        // A later change of the task does not restart its wait.
        draining.record_stopping(&state, &[task], stamp(2));
        sessions.applied(NODE, stamp(1), 1);
        assert!(draining.confirm(&state, &sessions));
        assert_eq!(*draining.drained(), BTreeSet::from([task]));
        assert!(*confirmed.borrow() >= state.touched().assignments());
        assert_eq!(draining.next_deadline(), None);

        report(&mut state, task, TaskState::Shutdown);
        draining.record_stopping(&state, &cache.changed_tasks(&state), stamp(3));
        assert!(draining.drained().is_empty());
    }

    #[test]
    fn a_task_that_ends_while_it_waits_leaves_no_deadline() {
        let (mut state, task) = stopping();
        let mut draining = Draining::default();
        draining.record_stopping(&state, &[task], Stamp::default());
        assert!(draining.next_deadline().is_some());
        report(&mut state, task, TaskState::Failed);
        draining.record_stopping(&state, &[task], Stamp::default());
        assert_eq!(draining.next_deadline(), None);
    }
}
