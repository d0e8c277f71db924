//! `/swarmr/v1/status`: a one-screen summary of the cluster. It is built from this node's local
//! state, so it is available even without a quorum.

pub mod alerts;
mod backends;
mod certificates;
pub mod conditions;
mod documents;
mod drills;
mod engines;
mod entry_point;
mod history;
mod ingresses;
mod loops;
mod namespaces;
mod nodes;
mod operations;
pub(crate) mod protection;
mod readiness;
mod routes;
mod services;
pub(crate) mod strain;
mod volumes;
mod warnings;

use std::time::Duration;

use swarmr_api_types::status::{StatusNode, StatusProblem, StatusReport};
use swarmr_kube_lower::broken_ingresses;
use swarmr_protocol::status::{Consensus, LocalNodeState};
use swarmr_spec::{NodeId, Role, Timestamp};
use swarmr_state::{Node, State};
use tokio::time::timeout;

use crate::compute;
use crate::request::RequestContext;
use nodes::{blocked_drains, describe_nodes, missing_managers, missing_workers};
pub use readiness::missing_references;
use services::describe_service;

/// Maximum number of problems of one kind that are listed. The rest are only counted.
const MAX_PROBLEMS: usize = 20;

/// Deadline for a quorum read, after which the report shows that there is no quorum.
const QUORUM_READ_DEADLINE: Duration = Duration::from_secs(2);

/// The extent of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Cluster,
    /// The objects in a restricted state, and the availability of nodes. The other findings are for
    /// those who run the cluster, and their texts can name the objects of any namespace.
    Namespaces,
}

/// Returns the current report, with the firing alerts.
pub async fn now(context: &RequestContext) -> StatusReport {
    let report = findings(context).await;
    let alerts = alerts::firing(&context.local_state(), &report.alerts);
    StatusReport { alerts, ..report }
}

/// Returns the current report, with every alert that would fire if nothing changed.
pub async fn findings(context: &RequestContext) -> StatusReport {
    let mut consensus = context.control.consensus();
    if consensus.leader.is_some() {
        // Confirm with a quorum read, because a follower cannot know locally whether its last known
        // leader still leads.
        let quorum_read = timeout(QUORUM_READ_DEADLINE, context.control.read()).await;
        if !matches!(quorum_read, Ok(Ok(_))) {
            consensus.leader = None;
        }
    }
    let state = context.local_state();
    let scope = match context.caller.namespaces() {
        Some(_) => Scope::Namespaces,
        None => Scope::Cluster,
    };
    let node_state = context.control.standing();
    let now = context.control.cluster_time(&state);
    let mut report = compute::run(|| {
        build_report(
            scope,
            &state,
            &consensus,
            &node_state,
            now,
            |state, report| {
                describe_objects(state, report);
                let cluster = context.control.local_state();
                ingresses::describe(&broken_ingresses(state, &cluster), report);
            },
        )
    })
    .await;
    report.at = now;
    if report.has_quorum && scope == Scope::Cluster {
        report.autopilot = context.control.autopilot(&state);
        loops::describe(&state, &context.control.failing_loops(), &mut report);
    }
    if scope == Scope::Cluster {
        let node = context.here().and_then(|id| state.node(id));
        let recorded = node
            .filter(|node| !node.is_down())
            .map(|node| &node.description.condition);
        conditions::describe_unrecorded(
            context.control.conditions().condition(),
            recorded,
            &mut report,
        );
    }
    // Only a worker adds its own renewal failure, because a manager's report already covers all
    // nodes.
    let renewal_error = context.control.certificate_trouble();
    if let Some(reason) = renewal_error.filter(|_| report.role == Role::Worker.to_string()) {
        report
            .problems
            .push(certificates::local_renewal_problem(&reason));
    }
    report
}

/// Builds the cluster's status report as one node sees it.
pub fn status_report(
    state: &State,
    consensus: &Consensus,
    node_state: &LocalNodeState,
    now: Timestamp,
) -> StatusReport {
    let report = evaluate_cluster(state, consensus, node_state, now);
    StatusReport {
        at: now,
        alerts: alerts::firing(state, &report.alerts),
        ..report
    }
}

/// Like `status_report`, but with every alert that would fire if nothing changed.
pub(crate) fn evaluate_cluster(
    state: &State,
    consensus: &Consensus,
    node_state: &LocalNodeState,
    now: Timestamp,
) -> StatusReport {
    build_report(
        Scope::Cluster,
        state,
        consensus,
        node_state,
        now,
        |state, report| {
            describe_objects(state, report);
            ingresses::describe(&broken_ingresses(state, state), report);
        },
    )
}

fn build_report(
    scope: Scope,
    state: &State,
    consensus: &Consensus,
    node_state: &LocalNodeState,
    now: Timestamp,
    describe_objects: impl FnOnce(&State, &mut StatusReport),
) -> StatusReport {
    let LocalNodeState::Member {
        node,
        cluster,
        role,
        managers,
        ..
    } = node_state
    else {
        return non_member_report(node_state);
    };
    let mut report = StatusReport {
        at: now,
        node: node.to_string(),
        role: role.to_string(),
        cluster: cluster.to_string(),
        ..StatusReport::default()
    };
    if *role == Role::Worker {
        describe_worker(managers, &mut report);
        return report;
    }
    report.has_quorum = consensus.has_quorum();
    report.locks_managers = state.cluster().map(|it| it.unlock_key.is_some());
    report.leader = consensus.leader.map(|leader| name_of(state, leader));
    describe_nodes(state, consensus, &mut report);
    blocked_drains(state, &mut report);
    if scope == Scope::Cluster {
        history::describe(state, consensus, &mut report);
        certificates::describe(state, now, &mut report);
        conditions::describe(state, consensus, &mut report);
        entry_point::describe(state, &mut report);
    }
    missing_managers(state, consensus, now, &mut report);
    missing_workers(state, now, &mut report);
    describe_objects(state, &mut report);
    if scope == Scope::Cluster {
        protection::describe_cluster_backups(state, &mut report);
        warnings::add_cluster_warnings(state, consensus, &mut report);
    }
    report
}

/// Adds the findings whose cost grows with the number of services, routes and volumes.
fn describe_objects(state: &State, report: &mut StatusReport) {
    for service in state.services().filter(|it| !it.spec.is_temporary()) {
        describe_service(state, service, report);
        readiness::describe(state, service, report);
    }
    backends::describe(state, report);
    strain::describe(state, report);
    routes::describe(state, report);
    volumes::describe_volumes(state, report);
    protection::describe_volumes(state, report);
    drills::describe(state, report);
    operations::describe(state, report);
    namespaces::describe_quotas(state, report);
    namespaces::describe_selectors(state, report);
    documents::describe(state, report);
    warnings::add_service_warnings(state, report);
}

/// Replaces the excess of the problems from position `first` on by a line "N more `what`". Their
/// alerts stay, because an alert that is not found counts as resolved.
fn summarize_excess(report: &mut StatusReport, first: usize, what: &str, next: &str) {
    let limit = first + MAX_PROBLEMS;
    let more = report.problems.len().saturating_sub(limit);
    if more > 0 {
        report.problems.truncate(limit);
        report.problems.push(StatusProblem {
            what: format!("{more} more {what}"),
            next: next.to_owned(),
        });
    }
}

fn non_member_report(node_state: &LocalNodeState) -> StatusReport {
    let (role, what, next) = match node_state {
        LocalNodeState::Pending => (
            "joining",
            "this node is joining a cluster",
            "wait, or run swarmr leave --force to give up",
        ),
        LocalNodeState::Locked => (
            "locked",
            "this manager is locked: it does not participate in the cluster, but its containers keep running",
            "run swarmr unlock and enter the unlock key; swarmr unlock-key on another manager prints it",
        ),
        LocalNodeState::Twin { of } => {
            let what = format!(
                "this host is a clone of the node at {of} and has the same identity, so it runs no tasks"
            );
            let next = "run swarmr leave, then swarmr join, to add it as a separate node";
            return single_problem_report("twin", what, next);
        }
        _ => (
            "none",
            "this node is not part of a cluster",
            "run swarmr init to create one, or swarmr join to join one",
        ),
    };
    single_problem_report(role, what.to_owned(), next)
}

/// Returns the report of a node that is not an active member of a cluster.
fn single_problem_report(role: &str, what: String, next: &str) -> StatusReport {
    StatusReport {
        role: role.to_owned(),
        problems: vec![StatusProblem {
            what,
            next: next.to_owned(),
        }],
        ..StatusReport::default()
    }
}

fn describe_worker(managers: &[(NodeId, String)], report: &mut StatusReport) {
    report.managers = managers
        .iter()
        .map(|(id, addr)| StatusNode {
            id: id.to_string(),
            addr: addr.clone(),
            state: "unknown".to_owned(),
            ..StatusNode::default()
        })
        .collect();
    report.warnings.push(
        "this node is a worker and does not have the cluster state; run swarmr status on a manager"
            .to_owned(),
    );
}

pub fn name(node: &Node) -> &str {
    if node.spec.name.is_empty() {
        &node.description.hostname
    } else {
        &node.spec.name
    }
}

fn name_of(state: &State, id: NodeId) -> String {
    state
        .node(id)
        .map(|node| name(node))
        .filter(|name| !name.is_empty())
        .map_or_else(|| id.to_string(), str::to_owned)
}
