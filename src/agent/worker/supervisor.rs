//! Gives every task of the assignment, and every container of the cluster that is in none, a
//! worker; passes on orders and the engine's news.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_runtime::{EventKind, ListedContainer};
use swarmr_spec::TaskId;
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::task::TaskState;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{Shared, Worker};
use crate::node::engine::{EngineNews, EngineState};
use crate::task::config::{Order, Wanted, orders};
use crate::task::step::Facts;

pub(crate) struct Core {
    pub(crate) shared: Shared,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    /// The assignment that was on disk. It may be older than what runs here: until a manager has
    /// spoken, a container that it does not name is left alone.
    pub(crate) kept: Option<Stamp>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) news: mpsc::Receiver<EngineNews>,
}

struct Handle {
    wanted: watch::Sender<Wanted>,
    nudges: watch::Sender<u64>,
    id: tokio::task::Id,
}

/// Each task's containers: its own, and for a moment the init container before it.
type Listed = BTreeMap<TaskId, Vec<ListedContainer>>;

#[derive(Default)]
struct Workers {
    handles: BTreeMap<TaskId, Handle>,
    running: JoinSet<TaskId>,
    /// What the engine listed last; `None` until it has answered once. Nothing is created before:
    /// it might be there already.
    listed: Option<Listed>,
}

impl Core {
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut workers = Workers::default();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = self.assignment.changed() => self.reconcile(&mut workers),
                Some(news) = self.news.recv() => self.hear(&mut workers, news),
                Ok(()) = self.engine.changed(), if workers.listed.is_none() => {
                    self.reconcile(&mut workers);
                }
                Some(ended) = workers.running.join_next_with_id() => {
                    let id = match &ended {
                        Ok((id, _)) => *id,
                        Err(error) => {
                            tracing::error!(%error, "a task's worker died");
                            error.id()
                        }
                    };
                    workers.handles.retain(|_, handle| handle.id != id);
                    if let (Ok((_, task)), Some(listed)) = (ended, &mut workers.listed) {
                        // Its container is gone.
                        listed.remove(&task);
                    }
                    self.reconcile(&mut workers);
                }
            }
        }
    }

    fn hear(&mut self, workers: &mut Workers, news: EngineNews) {
        match news {
            EngineNews::Event(event) => match (event.task, event.kind) {
                (Some(task), EventKind::Signalled) => {
                    self.shared.board.note_signal(task, self.shared.clock.now());
                }
                (Some(task), _) => workers.nudge(task),
                (None, _) => {}
            },
            EngineNews::Back(containers) => {
                workers.listed = Some(by_task(containers));
                for handle in workers.handles.values() {
                    handle.nudges.send_modify(|nudges| *nudges += 1);
                }
                self.reconcile(workers);
            }
            EngineNews::Compare(containers) => {
                let listed = by_task(containers);
                for task in self.doubtful(workers, &listed) {
                    workers.nudge(task);
                }
                workers.listed = Some(listed);
                self.reconcile(workers);
            }
        }
    }

    /// Tasks of which the engine says something else than was told.
    fn doubtful(&self, workers: &Workers, listed: &Listed) -> Vec<TaskId> {
        let facts = self.shared.board.facts();
        let differs = |task: &TaskId| {
            let told = facts.get(task).map(|facts| facts.state);
            let told_running = matches!(told, Some(TaskState::Starting | TaskState::Running));
            let runs = listed
                .get(task)
                .is_some_and(|containers| containers.iter().any(|container| container.running));
            told_running != runs
        };
        workers.handles.keys().copied().filter(differs).collect()
    }

    fn reconcile(&mut self, workers: &mut Workers) {
        let assignment = self.assignment.borrow_and_update().clone();
        let Some(assignment) = assignment else {
            return;
        };
        let Some(listed) = &workers.listed else {
            return self.explain(&assignment);
        };
        let first = |task| match workers
            .handles
            .get(&task)
            .map(|handle| handle.wanted.borrow())
        {
            Some(wanted) => match &*wanted {
                Wanted::Assigned(order) => order.since,
                Wanted::Gone => assignment.stamp,
            },
            None => assignment.stamp,
        };
        let orders = orders(&assignment, first);
        let assigned: BTreeSet<TaskId> = assignment.tasks.iter().map(|task| task.id).collect();
        let is_from_disk = self.kept == Some(assignment.stamp);
        // Files in memory and sockets may outlive their containers while no agent runs.
        let here: BTreeSet<TaskId> = listed
            .keys()
            .copied()
            .chain(self.shared.memory.tasks())
            .chain(self.shared.sockets.iter().flat_map(|it| it.tasks()))
            .collect();
        let orphans: Vec<TaskId> = here
            .into_iter()
            .filter(|_| !is_from_disk)
            .filter(|task| !assigned.contains(task) && !workers.handles.contains_key(task))
            .collect();
        for (task, handle) in &workers.handles {
            if !assigned.contains(task) {
                set(&handle.wanted, Wanted::Gone);
            }
        }
        for (task, order) in orders {
            self.give(workers, task, order);
        }
        for task in orphans {
            tracing::warn!(%task, "removing what no task of this node accounts for");
            self.spawn(workers, task, Wanted::Gone);
        }
    }

    /// No task has a worker before the engine has answered once. Nothing waits without a reason.
    fn explain(&mut self, assignment: &Assignment) {
        let engine = self.engine.borrow_and_update().clone();
        for task in &assignment.tasks {
            let known = self.shared.board.facts_of(task.id);
            let mut facts = known.unwrap_or_else(|| Facts::new(self.shared.clock.now()));
            if facts.state < TaskState::Starting && !engine.reason.is_empty() {
                if facts.state < TaskState::Accepted {
                    facts.state = TaskState::Accepted;
                    facts.message = "accepted".to_owned();
                }
                facts.err.clone_from(&engine.reason);
                self.shared.board.put(task.id, &facts);
            }
        }
    }

    fn give(&self, workers: &mut Workers, task: TaskId, order: Order) {
        let wanted = Wanted::Assigned(Arc::new(order));
        match workers.handles.get(&task) {
            Some(handle) => set(&handle.wanted, wanted),
            None => self.spawn(workers, task, wanted),
        }
    }

    fn spawn(&self, workers: &mut Workers, task: TaskId, wanted: Wanted) {
        let wanted = watch::Sender::new(wanted);
        let nudges = watch::Sender::new(0);
        let listed = workers.listed.as_ref();
        let containers = listed.and_then(|listed| listed.get(&task).cloned());
        let worker = Worker::new(
            self.shared.clone(),
            task,
            wanted.subscribe(),
            nudges.subscribe(),
            containers.unwrap_or_default(),
        );
        let id = workers.running.spawn(worker.run()).id();
        workers.handles.insert(task, Handle { wanted, nudges, id });
    }
}

impl Workers {
    fn nudge(&self, task: TaskId) {
        if let Some(handle) = self.handles.get(&task) {
            handle.nudges.send_modify(|nudges| *nudges += 1);
        }
    }
}

fn set(wanted: &watch::Sender<Wanted>, next: Wanted) {
    wanted.send_if_modified(|wanted| {
        let modified = *wanted != next;
        *wanted = next;
        modified
    });
}

fn by_task(containers: Vec<ListedContainer>) -> Listed {
    let mut listed = Listed::new();
    for container in containers {
        if let Some(task) = container.task {
            listed.entry(task).or_default().push(container);
        }
    }
    listed
}
