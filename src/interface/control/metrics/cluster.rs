//! Metrics of the cluster and of a manager. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::format::word;
use swarmr_api_types::node::{conditions, shown_state};
use swarmr_api_types::service;
use swarmr_api_types::status::StatusReport;
use swarmr_metrics::Page;
use swarmr_metrics::manager::ManagerMetrics;
use swarmr_metrics::table::{
    ALERT, BACKUP, CONTAINER_RESTARTS, NODE_CONDITION, NODES, RAFT_ELECTION_TIMEOUT, RAFT_FLUSH,
    RAFT_INDEX, RAFT_LEADER, RAFT_LOG_WRITTEN, RAFT_PROPOSAL, RAFT_PROPOSALS_FAILED, RAFT_TERM,
    RAFT_VOTERS, ROLLOUTS, SCHEDULER_CHANGES, SCHEDULER_STAGE, SERVICE_TASKS_NOT_READY,
    SERVICE_TASKS_RUNNING, SERVICE_TASKS_WANTED, SERVICES, TASKS, TASKS_WAITING,
};
use swarmr_protocol::status::Consensus;
use swarmr_spec::{Mode, NodeId};
use swarmr_state::objects::task::{TaskState, Waiting};
use swarmr_state::{Service, State};

use crate::status::name;

/// A count for each combination of labels.
type Counts<const LABELS: usize> = BTreeMap<[String; LABELS], u64>;

pub fn collect(state: &State, report: &StatusReport, page: &mut Page) {
    let mut nodes = Counts::new();
    for node in state.nodes() {
        let labels = [
            node.spec.role.to_string(),
            word(&shown_state(node)),
            node.spec.availability.to_string(),
        ];
        *nodes.entry(labels).or_default() += 1;
    }
    // Nodes can have the same name, and a series must not be repeated.
    let conditions: BTreeSet<[&str; 2]> = state
        .nodes()
        .flat_map(|node| conditions(node).map(|it| [name(node), it.name()]))
        .collect();
    for labels in &conditions {
        page.add(NODE_CONDITION, labels, 1);
    }
    for ([role, state, availability], count) in &nodes {
        page.add(NODES, &[role, state, availability], count);
    }
    collect_services(state, page);
    collect_tasks(state, page);
    super::namespaces::collect(state, page);
    super::protection::collect(state, report, page);
    super::routes::collect_certificates(state, page);
    for alert in &report.alerts {
        let labels = [&*alert.id, alert.severity.word(), &*alert.about];
        page.add(ALERT, &labels, 1);
    }
    if let Some(at) = state.backed_up_at() {
        page.add(BACKUP, &[], at.0 / 1_000_000_000);
    }
}

fn collect_services(state: &State, page: &mut Page) {
    let mut modes = Counts::new();
    let mut rollouts = Counts::new();
    for service in state.services().filter(|it| !it.spec.is_temporary()) {
        let mode = match service.spec.mode {
            Mode::Replicated(_) => "replicated",
            Mode::Global(_) => "global",
            Mode::ReplicatedJob(_) => "replicated-job",
            Mode::GlobalJob(_) => "global-job",
        };
        *modes.entry([mode.to_owned()]).or_default() += 1;
        if let Some(rollout) = &service.rollout {
            let rollout = word(&rollout.shown_state());
            *rollouts.entry([rollout]).or_default() += 1;
        }
        let name = service.name();
        let counts = service::status(service, state);
        page.add(SERVICE_TASKS_WANTED, &[name], counts.expected_tasks());
        page.add(SERVICE_TASKS_RUNNING, &[name], counts.running_tasks);
        collect_containers(state, service, page);
    }
    for ([mode], count) in &modes {
        page.add(SERVICES, &[mode], count);
    }
    for ([state], count) in &rollouts {
        page.add(ROLLOUTS, &[state], count);
    }
}

fn collect_containers(state: &State, service: &Service, page: &mut Page) {
    if !service.spec.uses_pod_features() {
        return;
    }
    let mut restarts: BTreeMap<&str, u64> = BTreeMap::new();
    let mut not_ready = 0;
    let tasks = state.tasks_of(service.id);
    for task in tasks.filter(|task| task.is_wanted() && !task.has_ended()) {
        not_ready += u64::from(task.status.state == TaskState::Running && !task.is_ready());
        for container in task.detail().into_iter().flat_map(|it| &it.containers) {
            *restarts.entry(&container.name).or_default() += u64::from(container.restarts);
        }
    }
    page.add(SERVICE_TASKS_NOT_READY, &[service.name()], not_ready);
    for (container, count) in restarts {
        page.add(CONTAINER_RESTARTS, &[service.name(), container], count);
    }
}

fn collect_tasks(state: &State, page: &mut Page) {
    let mut states: BTreeMap<TaskState, u64> = BTreeMap::new();
    let mut reasons: BTreeMap<&str, u64> = BTreeMap::new();
    for task in state.tasks() {
        *states.entry(task.status.state).or_default() += 1;
        if let Some(waiting) = &task.waiting {
            *reasons.entry(reason(waiting)).or_default() += 1;
        }
    }
    for (state, count) in states {
        page.add(TASKS, &[&word(&state)], count);
    }
    for (reason, count) in reasons {
        page.add(TASKS_WAITING, &[reason], count);
    }
}

/// Returns the label for a reason. It omits names and times, to keep the cardinality bounded.
const fn reason(waiting: &Waiting) -> &'static str {
    match waiting {
        Waiting::NoSuitableNode(_) => "no-suitable-node",
        Waiting::RestartDelay(_) => "restart-delay",
        Waiting::Predecessor(_) => "predecessor",
        Waiting::AddressesExhausted(_) => "no-address",
        Waiting::Dependency(_) => "dependency",
        Waiting::Leaving(_) => "leaving",
        Waiting::CrashLoop(_) => "crash-loop",
        Waiting::Fence(_) => "fence",
        Waiting::Volume(_) => "volume",
        Waiting::NodeDown(_) => "node-down",
        Waiting::Quota(_) => "quota",
        Waiting::Ordered(_) => "ordered",
        Waiting::Recreate => "recreate",
        Waiting::Claim(_) => "claim",
        Waiting::MinReady(_) => "min-ready",
        Waiting::Preempting { .. } => "preempting",
    }
}

/// Adds the election timeout that this manager uses now.
pub fn collect_election_timeout(timeout: std::time::Duration, page: &mut Page) {
    page.add(RAFT_ELECTION_TIMEOUT, &[], timeout.as_secs_f64());
}

/// Adds the metrics of this manager.
pub fn collect_manager(
    local_node: NodeId,
    consensus: &Consensus,
    manager: &ManagerMetrics,
    page: &mut Page,
) {
    let is_leader = consensus.leader == Some(local_node);
    page.add(RAFT_LEADER, &[], u8::from(is_leader));
    page.add(RAFT_TERM, &[], consensus.term);
    let unreachable = consensus.unreachable.len();
    let reachable_voters = consensus.voters.len().saturating_sub(unreachable);
    for (state, count) in [("answering", reachable_voters), ("silent", unreachable)] {
        page.add(RAFT_VOTERS, &[state], count);
    }
    for (of, index) in [
        ("written", consensus.last_log_index),
        ("committed", manager.committed),
        ("applied", consensus.applied_index),
        ("snapshot", manager.snapshot),
    ] {
        page.add(RAFT_INDEX, &[of], index);
    }
    page.add_times(RAFT_PROPOSAL, &[], &manager.proposals);
    page.add(RAFT_PROPOSALS_FAILED, &[], manager.proposals_failed);
    page.add_times(RAFT_FLUSH, &[], &manager.flushes);
    page.add(RAFT_LOG_WRITTEN, &[], manager.log_bytes);
    for (stage, times) in &manager.stages {
        page.add_times(SCHEDULER_STAGE, &[stage], times);
    }
    page.add(SCHEDULER_CHANGES, &["taken"], manager.changes_taken);
    page.add(SCHEDULER_CHANGES, &["skipped"], manager.changes_skipped);
}
