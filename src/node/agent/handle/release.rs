//! Answers the leader's queries about a release, from the engine, the kernel and the proxy as they are now.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use swarmr_net::balance::{self, Holder};
use swarmr_protocol::load::TaskRequests;
use swarmr_protocol::release::{
    PortClaim, PortConflict, PortHolder, PortPurpose, ReleaseFacts, ReleaseQuery, RouteRequest,
};
use swarmr_runtime::Phase;
use swarmr_runtime::counters::kernel::Kernel;
use swarmr_spec::extension::PortBinding;
use swarmr_spec::{ServiceId, TaskId};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::task::ContainerStatus;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Agent;
use crate::network::desired::net_protocol;
use crate::task::record::TaskRecord;

const CONCURRENT_INSPECTIONS: usize = 8;
/// How long a query about ports waits for the current assignment to take effect.
const APPLY_WAIT: Duration = Duration::from_secs(1);

impl Agent {
    pub async fn release_facts(&self, query: ReleaseQuery) -> ReleaseFacts {
        let facts = match query {
            ReleaseQuery::Exits(tasks) => self.exited_tasks(tasks).await.map(ReleaseFacts::Exited),
            ReleaseQuery::Response { task, request } => self.response(task, &request).await,
            ReleaseQuery::Traffic(services) => {
                self.traffic(&services).await.map(ReleaseFacts::Traffic)
            }
            ReleaseQuery::Ports(claims) => {
                let conflicts = self.port_conflicts(claims).await;
                conflicts.map(ReleaseFacts::PortConflicts)
            }
        };
        facts.unwrap_or(ReleaseFacts::Pending)
    }

    /// Returns `None` if no task is known to have exited, but one is not known to run.
    async fn exited_tasks(&self, tasks: Vec<TaskId>) -> Option<Vec<TaskId>> {
        let inspect = |task| async move { (task, self.still_runs(task).await) };
        let inspections = Vec::from_iter(tasks.into_iter().map(inspect));
        let results: Vec<(TaskId, Option<bool>)> = stream::iter(inspections)
            .buffer_unordered(CONCURRENT_INSPECTIONS)
            .collect()
            .await;
        let exited = results.iter().filter(|(_, runs)| *runs == Some(false));
        let exited = Vec::from_iter(exited.map(|(task, _)| *task));
        let is_known = !exited.is_empty() || results.iter().all(|(_, runs)| runs.is_some());
        is_known.then_some(exited)
    }

    async fn still_runs(&self, task: TaskId) -> Option<bool> {
        let record = self.statuses.record_of(task)?;
        if record.has_ended() {
            return Some(false);
        }
        let runtime = &self.drift_checker.runtime;
        for container in running_containers(&record) {
            let id = container.id.to_string();
            let view = runtime.inspect(&id).await.ok()?;
            let Some(view) = view.filter(|it| matches!(it.phase, Phase::Running(_))) else {
                return Some(false);
            };
            // A loaded engine lists a container as running for a while after its process has gone.
            runtime.listened_ports(view.pid, &[]).await?;
        }
        Some(true)
    }

    async fn response(&self, task: TaskId, request: &RouteRequest) -> Option<ReleaseFacts> {
        let running = self.statuses.running();
        let (_, container) = running.into_iter().find(|(id, _)| *id == task)?;
        let runtime = &self.drift_checker.runtime;
        let status = runtime.response_status(&container, request).await;
        Some(status.map_or_else(ReleaseFacts::NoResponse, ReleaseFacts::Status))
    }

    /// Asks the proxy, because the samples of resource usage can be older than a monitor time.
    async fn traffic(&self, services: &[ServiceId]) -> Option<Vec<TaskRequests>> {
        let processes = self.proxy.as_ref()?.stats().await?;
        self.meter.record_requests(&processes);
        let services = BTreeSet::from_iter(services.iter().map(ToString::to_string));
        let targets = processes.into_values().flat_map(|it| it.targets);
        let targets = targets.filter(|it| services.contains(&it.service));
        let mut sums: BTreeMap<TaskId, TaskRequests> = BTreeMap::new();
        for counted in targets.flat_map(|it| it.tasks) {
            let Ok(task) = counted.task.parse::<TaskId>() else {
                continue;
            };
            let sum = sums.entry(task).or_insert(TaskRequests {
                task,
                requests: 0,
                errors: 0,
            });
            sum.requests = sum.requests.saturating_add(counted.requests);
            sum.errors = sum.errors.saturating_add(counted.errors);
        }
        Some(sums.into_values().collect())
    }

    /// Returns `None` until this node has tried to bind all of the ports.
    async fn port_conflicts(&self, claims: Vec<PortClaim>) -> Option<Vec<PortConflict>> {
        let assignment = self.assignment()?;
        if !claims.iter().all(|claim| is_assigned(claim, &assignment)) {
            return None;
        }
        let stamp = assignment.stamp;
        let mut applied = self.applied();
        let applying = async move { applied.wait_for(|it| *it >= stamp).await.is_ok() };
        if timeout(APPLY_WAIT, applying).await != Ok(true) {
            return None;
        }
        // Without its userland proxy, an engine may publish a port that nothing has bound.
        let runtime = &self.drift_checker.runtime;
        let published = runtime.published_ports(self.cluster).await.ok();
        let mut conflicts = Vec::new();
        let mut unbound = Vec::new();
        for claim in claims {
            let all = published.iter().flatten();
            let publisher = all
                .filter(|it| it.binding.overlaps(&claim.binding))
                .min_by_key(|it| it.is_task);
            match publisher {
                Some(port) if port.is_task => {}
                Some(port) => {
                    let holder = PortHolder::Container(port.container.clone());
                    conflicts.push(PortConflict { claim, holder });
                }
                None if self.has_failed_to_bind(&claim) => unbound.push(claim),
                None => {}
            }
        }
        if conflicts.is_empty() && !unbound.is_empty() {
            // Only the engine knows whether it holds a port for a task.
            published?;
            let records = self.statuses.records();
            let own = Vec::from_iter(records.values().flat_map(running_containers));
            let searching = spawn_blocking(move || first_outside_holder(&unbound, &own));
            conflicts.extend(searching.await.ok()?);
        }
        Some(conflicts)
    }

    fn has_failed_to_bind(&self, claim: &PortClaim) -> bool {
        match claim.purpose {
            PortPurpose::Mesh => {
                let progress = self.drift_checker.prober.progress.borrow();
                progress.unbound_ports.contains(&net_binding(claim.binding))
            }
            PortPurpose::Routes => self.proxy.as_ref().is_some_and(|proxy| {
                let status = proxy.status();
                status.borrow().taken_ports.contains(&claim.binding.port)
            }),
            // The engine binds it, and fails the task if it cannot.
            PortPurpose::Task => false,
        }
    }
}

/// Returns the containers of a task that were running when the agent last looked.
fn running_containers(record: &TaskRecord) -> Vec<ContainerStatus> {
    match &record.pod {
        Some(pod) => pod.running().map(|it| it.status()).collect(),
        None => Vec::from_iter(record.container.clone().filter(|it| it.pid > 0)),
    }
}

fn is_assigned(claim: &PortClaim, assignment: &Assignment) -> bool {
    let PortBinding { protocol, port, .. } = claim.binding;
    match claim.purpose {
        PortPurpose::Mesh => {
            let mut published = assignment.published.iter();
            published.any(|it| it.protocol == protocol && it.published == port)
        }
        PortPurpose::Routes => assignment.routing.settings.is_some(),
        PortPurpose::Task => true,
    }
}

/// Skips the ports that a process of a task holds, which is possible on the host's network.
fn first_outside_holder(unbound: &[PortClaim], own: &[ContainerStatus]) -> Option<PortConflict> {
    let is_own = |holder: &Holder| {
        own.iter().any(|container| {
            Kernel::default().runs(&ContainerStatus {
                pid: holder.pid.into(),
                ..container.clone()
            })
        })
    };
    unbound.iter().find_map(|claim| {
        let process = balance::holder_of(net_binding(claim.binding));
        (!process.as_ref().is_some_and(is_own)).then(|| PortConflict {
            claim: *claim,
            holder: PortHolder::Process(process.map(|it| it.to_string())),
        })
    })
}

const fn net_binding(binding: PortBinding) -> balance::PortBinding {
    balance::PortBinding {
        protocol: net_protocol(binding.protocol),
        port: binding.port,
        host_ip: binding.host_ip,
    }
}
