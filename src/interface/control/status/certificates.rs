//! Certificate findings of `status`: failed renewals and the progress of a root rotation.

use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_spec::Timestamp;
use swarmr_spec::shell::quote;
use swarmr_state::State;

use super::alerts::{CERTIFICATE, NODE_CUT_OFF, ROOT_HELD_UP};
use super::{name, summarize_excess};

pub(crate) fn describe(state: &State, now: Timestamp, report: &mut StatusReport) {
    let failing = state.nodes().filter_map(|node| {
        let certificate = node.description.certificate.as_ref()?;
        let is_reported = !certificate.trouble.is_empty() && !node.is_down();
        is_reported.then_some((node, certificate))
    });
    let first = report.problems.len();
    for (node, certificate) in failing {
        let name = name(node);
        let StatusProblem { what, next } =
            trouble(name, certificate.expires_at, now, &certificate.trouble);
        report.problem(CERTIFICATE, (name, None), what, next);
    }
    summarize_excess(
        report,
        first,
        "nodes cannot renew their certificates",
        "see the leader's log: journalctl -u swarmr",
    );
    describe_rotation(state, report);
    for node in state.nodes().filter(|node| state.is_cut_off(node)) {
        let name = name(node);
        report.problem(
            NODE_CUT_OFF,
            (name, None),
            format!(
                "node {name} trusts no manager: it was unreachable during an emergency root CA rotation"
            ),
            format!(
                "rejoin {name} with the command from swarmr join-token worker; if it is permanently lost: swarmr node \
                 rm {}",
                quote(name)
            ),
        );
    }
}

/// Returns the renewal problem that a worker reports about itself.
pub(crate) fn local_renewal_problem(reason: &str) -> StatusProblem {
    StatusProblem {
        what: format!("this node cannot renew its certificate: {reason}"),
        next: "fix the cause; renewal is retried automatically".to_owned(),
    }
}

/// Describes why a node has not renewed a certificate that is due.
fn trouble(node: &str, expires_at: Timestamp, now: Timestamp, reason: &str) -> StatusProblem {
    let end = if expires_at <= now {
        format!("expired at {}", expires_at.whole_seconds())
    } else {
        format!("expires at {}", expires_at.whole_seconds())
    };
    StatusProblem {
        what: format!("node {node} cannot renew its certificate, which {end}: {reason}"),
        next: format!(
            "fix the cause; renewal is retried automatically. Without a valid certificate, {node} cannot reconnect \
             to the cluster"
        ),
    }
}

fn describe_rotation(state: &State, report: &mut StatusReport) {
    let Some(cluster) = state.cluster().filter(|it| it.rotation.is_some()) else {
        return;
    };
    let all = state.nodes().filter(|node| !node.status.has_left()).count();
    let waiting: Vec<_> = state.nodes_under_former_root().collect();
    report.converging.push(format!(
        "root CA rotation: {} of {all} nodes have a new certificate",
        all - waiting.len()
    ));
    let abort_hint = "to keep the old root: swarmr ca --abort";
    let down = waiting.iter().filter(|node| node.is_down());
    let first = report.problems.len();
    for node in down {
        let name = name(node);
        report.problem(
            ROOT_HELD_UP,
            (name, None),
            format!(
                "the root CA rotation of cluster {} is blocked: node {name} is down and has only the old root",
                cluster.id
            ),
            format!("start {name}; if it is permanently lost: swarmr node rm {}; {abort_hint}", quote(name)),
        );
    }
    summarize_excess(report, first, "nodes block the rotation", abort_hint);
}
