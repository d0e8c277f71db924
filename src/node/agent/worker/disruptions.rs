//! The loop that finds containers that were frozen or disconnected from outside, takes their tasks
//! out of load balancing, and resumes them. A task's own worker ends it if that is needed.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_runtime::disruption::{Disruption, OverlayAddress, RunningContainer};
use swarmr_spec::TaskId;
use swarmr_state::assignment::{Assignment, DesiredPhase};
use swarmr_state::objects::task::ContainerStatus;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Shared;
use crate::task::disruptions::Episode;

/// Interval between checks. The engine announces only its own pauses.
const INTERVAL: Duration = Duration::from_secs(5);
/// The same while a task is disrupted.
const FOLLOW_UP_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct DisruptionMonitor {
    shared: Shared,
    episodes: BTreeMap<TaskId, Episode>,
}

impl DisruptionMonitor {
    pub(super) const fn new(shared: Shared) -> Self {
        Self {
            shared,
            episodes: BTreeMap::new(),
        }
    }

    /// `paused` is signalled when the engine has paused a container.
    pub(super) async fn run(mut self, paused: &Notify) {
        loop {
            if self.episodes.is_empty() {
                tokio::select! {
                    () = tick::sleep(INTERVAL) => {}
                    () = paused.notified() => {}
                }
            } else {
                tick::sleep(FOLLOW_UP_INTERVAL).await;
            }
            self.check().await;
            self.resume().await;
        }
    }

    async fn check(&mut self) {
        let idle = &self.shared.statuses.idle;
        let (tasks, containers): (Vec<TaskId>, Vec<RunningContainer>) =
            self.containers().into_iter().unzip();
        if tasks.is_empty() && self.episodes.is_empty() {
            return;
        }
        let found = self.shared.runtime.disruptions(&containers).await;
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.episodes);
        for ((task, container), disruption) in tasks.into_iter().zip(containers).zip(found) {
            let Some(disruption) = disruption.filter(|_| !self.episodes.contains_key(&task)) else {
                continue;
            };
            let earlier = before.remove(&task);
            let may_be_ours = disruption == Disruption::Frozen;
            let episode = if may_be_ours && idle.is_paused(task) {
                // The next client resumes it, so it must stay a backend.
                None
            } else if may_be_ours && idle.is_needed(task) {
                // A snapshot or a backup is in progress, and leaves an earlier pause as it is.
                earlier
            } else {
                Some(Episode::follow(earlier, &container.status, disruption, now))
            };
            self.episodes.extend(episode.map(|it| (task, it)));
        }
        let episodes = self.episodes.iter();
        let assignment = self.shared.assignment.borrow().clone();
        let verdicts = episodes.filter_map(|(task, episode)| {
            let is_only = assignment
                .as_ref()
                .is_some_and(|it| is_only_backend(it, *task));
            Some((*task, episode.verdict(now, !is_only)?))
        });
        self.shared.statuses.set_disrupted(verdicts.collect());
    }

    /// Returns every running container with its task, a task's network owner first.
    fn containers(&self) -> Vec<(TaskId, RunningContainer)> {
        let statuses = &self.shared.statuses;
        let assignment = self.shared.assignment.borrow().clone();
        let mut overlays = assignment.as_deref().map(overlays).unwrap_or_default();
        let mut containers = Vec::new();
        for (task, owner) in statuses.running() {
            let mut add = |status: ContainerStatus, overlays| {
                containers.push((task, RunningContainer { status, overlays }));
            };
            add(owner, overlays.remove(&task).unwrap_or_default());
            for (_, member) in statuses.joined(task).into_iter().flatten() {
                add(member, Vec::new());
            }
        }
        containers
    }

    async fn resume(&mut self) {
        for (task, episode) in &mut self.episodes {
            if !episode.needs_resume(Instant::now()) {
                continue;
            }
            let Some(_resuming) = self.shared.statuses.idle.begin_resume(*task) else {
                continue;
            };
            tracing::warn!(%task, "resuming a container that was frozen from outside");
            let error = self.shared.runtime.resume(&episode.container).await.err();
            if let Some(error) = &error {
                tracing::warn!(%task, %error, "cannot resume a container");
            }
            episode.record_resume(error.is_none_or(|it| !it.is_passing()), Instant::now());
        }
    }
}

/// Returns whether `task` is a backend, and no service or selector service of it has another.
fn is_only_backend(assignment: &Assignment, task: TaskId) -> bool {
    let services = assignment.networks.iter().flat_map(|it| &it.services);
    let services = services.map(|service| {
        let serving = service.endpoints.iter().filter(|it| it.serving);
        Vec::from_iter(serving.map(|it| it.task))
    });
    let selectors = assignment.selectors.iter().map(|selector| {
        let serving = selector.members.iter().filter(|it| it.serving);
        Vec::from_iter(serving.map(|it| it.task))
    });
    let sizes = services.chain(selectors).filter(|it| it.contains(&task));
    sizes.map(|backends| backends.len()).max() == Some(1)
}

/// Returns the overlay addresses of each task that should be running.
fn overlays(assignment: &Assignment) -> BTreeMap<TaskId, Vec<OverlayAddress>> {
    let gateways = BTreeMap::from_iter(assignment.networks.iter().map(|it| (it.id, it.gateway)));
    let tasks = assignment.tasks.iter();
    let running = tasks.filter(|task| task.want == DesiredPhase::Running);
    let with_addresses = running.map(|task| {
        let addresses = task.attachments.iter().filter_map(|attachment| {
            Some(OverlayAddress {
                address: attachment.address,
                gateway: *gateways.get(&attachment.network)?,
            })
        });
        (task.id, addresses.collect())
    });
    with_addresses.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::desired::tests::assignment;

    #[test]
    fn a_task_is_the_only_backend_once_no_other_serves() {
        let task = TaskId::from_bits(1);
        let mut assignment = assignment();
        assert!(!is_only_backend(&assignment, task));
        let services = assignment
            .networks
            .iter_mut()
            .flat_map(|it| &mut it.services);
        for endpoint in services.flat_map(|it| &mut std::sync::Arc::make_mut(it).endpoints) {
            endpoint.serving = endpoint.task == task;
        }
        assert!(is_only_backend(&assignment, task));
    }
}
