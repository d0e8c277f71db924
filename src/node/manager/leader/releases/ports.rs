//! Fails a release that needs a port which something outside the cluster holds on a node.
//!
//! A node is asked until it has all of the ports, which it then keeps. Rollbacks and rotations are not
//! checked: they choose no ports, and undoing one would free none.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_plan::ReleaseFault;
use swarmr_protocol::release::{
    PortClaim, PortConflict, PortHolder, PortPurpose, ReleaseFacts, ReleaseQuery,
};
use swarmr_spec::NodeId;
use swarmr_spec::extension::PortBinding;
use swarmr_spec::routing::Routing;
use swarmr_spec::service::{Protocol, PublishMode};
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Service, State};
use tokio::time::Instant;

use super::PATIENCE;
use super::supervisor::Supervisor;

const INTERVAL: Duration = Duration::from_millis(250);
const DEADLINE: Duration = Duration::from_secs(5);
/// How long a port must stay unbound. A node retries every 5 s, and may have given the port up itself, as
/// when routes replace a published port.
const REBIND_TIME: Duration = Duration::from_secs(7);

pub(super) struct PortCheck {
    began: Instant,
    /// The ports that each node has confirmed.
    confirmed: BTreeMap<NodeId, Vec<PortClaim>>,
    unbound_since: BTreeMap<NodeId, Instant>,
}

/// What a node's answer means for the release.
#[derive(Debug, PartialEq, Eq)]
enum Finding {
    Confirmed,
    /// The node is asked again, and the release waits for that.
    Awaited,
    /// The node is asked again, unless the release has converged.
    Overdue,
    Conflict(PortConflict),
}

impl PortCheck {
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            confirmed: BTreeMap::new(),
            unbound_since: BTreeMap::new(),
        }
    }

    /// Returns once the release has converged, and no node is awaited.
    pub(super) async fn run(&mut self, supervisor: &Supervisor) -> Result<(), ReleaseFault> {
        loop {
            let mut unconfirmed = claims_by_node(supervisor);
            unconfirmed.retain(|node, claims| self.confirmed.get(node) != Some(&*claims));
            let mut queries = Vec::new();
            for (node, claims) in &unconfirmed {
                queries.push((*node, ReleaseQuery::Ports(claims.clone())));
            }
            let mut is_waiting = false;
            for (node, facts) in supervisor.ask_all(queries, DEADLINE).await {
                let claims = unconfirmed.remove(&node).unwrap_or_default();
                match self.judge(node, facts, Instant::now()) {
                    Finding::Conflict(conflict) if claims.contains(&conflict.claim) => {
                        return Err(fault(&conflict, &supervisor.node_name(node)));
                    }
                    Finding::Confirmed | Finding::Conflict(_) => {
                        self.confirmed.insert(node, claims);
                    }
                    Finding::Awaited => is_waiting = true,
                    Finding::Overdue => {}
                }
            }
            let has_converged = supervisor.has_converged();
            if has_converged && !is_waiting {
                return Ok(());
            }
            supervisor.pause(INTERVAL, has_converged).await;
        }
    }

    fn judge(&mut self, node: NodeId, facts: Option<ReleaseFacts>, now: Instant) -> Finding {
        let conflict = match facts {
            Some(ReleaseFacts::Pending) if now < self.began + PATIENCE => return Finding::Awaited,
            Some(ReleaseFacts::Pending) => return Finding::Overdue,
            Some(ReleaseFacts::PortConflicts(conflicts)) => conflicts.into_iter().next(),
            _ => None,
        };
        let Some(conflict) = conflict else {
            self.unbound_since.remove(&node);
            return Finding::Confirmed;
        };
        let since = *self.unbound_since.entry(node).or_insert(now);
        if matches!(conflict.holder, PortHolder::Container(_)) || since + REBIND_TIME <= now {
            Finding::Conflict(conflict)
        } else {
            Finding::Awaited
        }
    }
}

/// Leaves out the nodes on which the release needs no port.
fn claims_by_node(supervisor: &Supervisor) -> BTreeMap<NodeId, Vec<PortClaim>> {
    let state = supervisor.store.state();
    let mut by_node: BTreeMap<NodeId, Vec<PortClaim>> = BTreeMap::new();
    let deployment = supervisor.release(&state).filter(|it| {
        !it.is_rolling_back() && it.release.rollback_to.is_none() && !it.release.is_rotation
    });
    let (Some(active), Some(cluster)) = (deployment, state.cluster()) else {
        return by_node;
    };
    let released = active.release.services.iter();
    let services = released.filter_map(|it| state.service(it.id));
    for service in services.filter(|it| !it.stopped) {
        for claim in claims_of(service, cluster.spec.routing()) {
            for node in nodes_for(&state, service, claim.purpose) {
                by_node.entry(node).or_default().push(claim);
            }
        }
    }
    by_node
}

fn claims_of(service: &Service, routing: &Routing) -> Vec<PortClaim> {
    let mut needed = Vec::new();
    for port in &service.endpoint.ports {
        let purpose = if port.publish_mode == PublishMode::Ingress {
            PortPurpose::Mesh
        } else {
            PortPurpose::Task
        };
        let bindings = service.spec.bindings(port).into_iter();
        needed.extend(bindings.map(|binding| (binding, purpose)));
    }
    let routes = service.spec.routes();
    let has_tls = routes.iter().any(|it| it.certificate_source().is_some());
    let http = (!routes.is_empty()).then_some(routing.http_port());
    let https = has_tls.then_some(routing.https_port());
    for port in http.into_iter().chain(https) {
        let binding = PortBinding {
            protocol: Protocol::Tcp,
            port,
            host_ip: None,
        };
        needed.push((binding, PortPurpose::Routes));
    }
    let fixed = needed.into_iter().filter(|(binding, _)| binding.port != 0);
    fixed
        .map(|(binding, purpose)| PortClaim {
            service: service.id,
            binding,
            purpose,
        })
        .collect()
}

fn nodes_for(state: &State, service: &Service, purpose: PortPurpose) -> Vec<NodeId> {
    if purpose != PortPurpose::Task {
        return state.nodes().map(|node| node.id).collect();
    }
    // A task that runs has its ports.
    let starting = state.tasks_of(service.id).filter(|task| {
        task.is_wanted()
            && task.spec_version == service.spec_version
            && task.status.state < TaskState::Running
    });
    starting.filter_map(|task| task.node).collect()
}

fn fault(conflict: &PortConflict, node: &str) -> ReleaseFault {
    let PortConflict { claim, holder } = conflict;
    let holder = match holder {
        PortHolder::Container(name) => format!("container {name}"),
        PortHolder::Process(Some(process)) => process.clone(),
        PortHolder::Process(None) => "another program".to_owned(),
    };
    let alternative = match claim.purpose {
        PortPurpose::Mesh | PortPurpose::Task => "publish another port",
        PortPurpose::Routes => {
            "move the routes with \"swarmr update --http-port PORT --https-port PORT\""
        }
    };
    ReleaseFault {
        service: claim.service,
        task: None,
        detail: format!(
            "port {} is in use by {holder} on node {node}: stop it, or {alternative}",
            claim.binding
        ),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::ServiceId;

    use super::*;

    const NODE: NodeId = NodeId::from_bits(1);

    fn conflict(holder: PortHolder) -> PortConflict {
        let claim = PortClaim {
            service: ServiceId::from_bits(1),
            binding: PortBinding {
                protocol: Protocol::Tcp,
                port: 8080,
                host_ip: None,
            },
            purpose: PortPurpose::Mesh,
        };
        PortConflict { claim, holder }
    }

    #[test]
    fn a_process_counts_only_if_it_keeps_the_port() {
        let process = conflict(PortHolder::Process(Some("nginx (process 7)".to_owned())));
        let held = || Some(ReleaseFacts::PortConflicts(vec![process.clone()]));
        let free = Some(ReleaseFacts::PortConflicts(Vec::new()));
        let mut check = PortCheck::new();
        let start = check.began;
        for (seconds, facts, expected) in [
            (0, held(), Finding::Awaited),
            (5, free, Finding::Confirmed),
            (20, held(), Finding::Awaited),
            (27, held(), Finding::Conflict(process.clone())),
        ] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(check.judge(NODE, facts, now), expected, "at {seconds} s");
        }
        assert_eq!(
            fault(&process, "h1").detail,
            "port 8080/tcp is in use by nginx (process 7) on node h1: stop it, or publish another port"
        );
    }

    #[test]
    fn old_and_silent_nodes_do_not_hold_a_release() {
        let mut check = PortCheck::new();
        let start = check.began;
        let pending = || Some(ReleaseFacts::Pending);
        assert_eq!(check.judge(NODE, None, start), Finding::Confirmed);
        assert_eq!(check.judge(NODE, pending(), start), Finding::Awaited);
        let late = start + PATIENCE;
        assert_eq!(check.judge(NODE, pending(), late), Finding::Overdue);
    }
}
