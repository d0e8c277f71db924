//! Validation of nodes' reports. A node may report only on its own objects. Reports are limited in
//! size because they are replicated, and an oversized log entry would block all other nodes'
//! reports.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_protocol::session::shortened;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::State;
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskDetail;
use swarmr_state::objects::tunnel::TunnelKey;

/// Maximum encoded size of a node's description, excluding its volume list. A node with hundreds of
/// devices needs a third of this.
const DESCRIPTION_BYTES_MAX: usize = 64 << 10;
/// Maximum size of the list of volumes, and of that of deleted ones. A longer list is dropped, and the
/// rest of the description is still recorded.
const VOLUMES_BYTES_MAX: usize = 384 << 10;
/// Maximum length of `HOST:PORT`. A host name has at most 255 bytes.
const ADDRESS_BYTES_MAX: usize = 261;

/// Returns the latest report for each task that is assigned to the node, and drops the rest.
pub fn own_reports(state: &State, node: NodeId, reported: Vec<TaskReport>) -> Vec<TaskReport> {
    let is_own = |report: &TaskReport| {
        let task = state.task(report.task);
        report.node == node && task.is_some_and(|task| task.node == Some(node))
    };
    let own = reported.into_iter().filter(is_own);
    let newest: BTreeMap<_, _> = own.map(|report| (report.task, report)).collect();
    let bounded = |mut report: TaskReport| {
        let spec = state.task(report.task).and_then(|task| state.spec_of(task));
        let detail = report.container.as_mut().and_then(|it| it.detail.as_mut());
        if let Some(detail) = detail {
            keep_own_containers(detail, spec.map(AsRef::as_ref));
            let added = state.ephemeral_containers(report.task);
            let reports = &mut detail.ephemeral_containers;
            reports.retain(|report| added.iter().any(|it| it.container.name == report.name));
            reports.truncate(added.len());
        }
        shortened(report)
    };
    newest.into_values().map(bounded).collect()
}

/// Keeps one report for each container of the task's spec, and drops the rest.
fn keep_own_containers(detail: &mut TaskDetail, spec: Option<&ServiceSpec>) {
    let mut unreported: Vec<_> = spec
        .into_iter()
        .flat_map(ServiceSpec::all_containers)
        .map(|container| (container.name, container.role))
        .collect();
    detail.containers.retain(|container| {
        let expected = (container.name.as_str(), container.role);
        let index = unreported.iter().position(|it| *it == expected);
        index.map(|index| unreported.swap_remove(index)).is_some()
    });
}

/// Validates a node's description. Removes any tunnel key that another node already uses, because a
/// duplicate key would divert that other node's traffic. Returns `None` if the description is too
/// large.
pub fn own_description(
    state: &State,
    node: NodeId,
    mut reported: NodeDescription,
) -> Option<NodeDescription> {
    let known = state.node(node).map(|it| &it.description);
    // Skip validation if nothing changed, which is common because every node resends its
    // description to a new leader.
    if known == Some(&reported) {
        return Some(reported);
    }
    let volumes = reported.volumes.take();
    let anonymous = std::mem::take(&mut reported.anonymous_volumes);
    let deleted = std::mem::take(&mut reported.deleted_volumes);
    let running_tasks = reported.condition.engine_outage.as_mut();
    let running_tasks = running_tasks.map(|it| std::mem::take(&mut it.running_tasks));
    if codec::encode(&reported).ok()?.len() > DESCRIPTION_BYTES_MAX {
        return None;
    }
    if let (Some(outage), Some(mut tasks)) = (&mut reported.condition.engine_outage, running_tasks)
    {
        tasks.retain(|task| state.task(*task).is_some_and(|it| it.node == Some(node)));
        outage.running_tasks = tasks;
    }
    reported.volumes =
        volumes.filter(|it| codec::encode(it).is_ok_and(|it| it.len() <= VOLUMES_BYTES_MAX));
    if codec::encode(&deleted).is_ok_and(|it| it.len() <= VOLUMES_BYTES_MAX) {
        reported.deleted_volumes = deleted;
    }
    if codec::encode(&anonymous).is_ok_and(|it| it.len() <= VOLUMES_BYTES_MAX) {
        reported.anonymous_volumes = anonymous;
    }
    let known_end = known.and_then(|known| known.tunnel.as_ref());
    if let Some(end) = &mut reported.tunnel
        && known_end != Some(&*end)
    {
        let others = state.nodes().filter(|it| it.id != node);
        let ends = others.filter_map(|it| it.description.tunnel.as_ref());
        let accepted: BTreeSet<&TunnelKey> = ends.flat_map(|end| &end.keys).collect();
        end.keys.retain(|key| !accepted.contains(key));
    }
    Some(reported)
}

/// Validates the address that a node advertises, and returns `None` if it is too long. Advertising
/// another node's address is harmless, because callers verify the certificate of the node that they
/// intend to reach.
pub fn own_address(reported: String) -> Option<String> {
    (reported.len() <= ADDRESS_BYTES_MAX).then_some(reported)
}

#[cfg(test)]
mod tests {
    use swarmr_protocol::session::REPORT_TEXT_BYTES_MAX;
    use swarmr_spec::extension::ContainerRole;
    use swarmr_spec::{Role, ServiceId, TaskId, Timestamp};
    use swarmr_state::command::{NewTask, NodeObservation};
    use swarmr_state::encoding::rare::DefaultBox;
    use swarmr_state::objects::container::ContainerId;
    use swarmr_state::objects::node::NodeState;
    use swarmr_state::objects::task::{
        ContainerPhase, ContainerReport, ContainerStatus, DesiredState, PreviousContainer, Slot,
        TaskState,
    };
    use swarmr_state::objects::tunnel::TunnelEnd;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Change, Command, Op, Reply};

    use super::*;

    const WEB: ServiceId = ServiceId::from_bits(1);

    fn node(number: u64) -> NodeId {
        NodeId::from_bits(number.into())
    }

    fn task(number: u64) -> TaskId {
        TaskId::of(WEB, number)
    }

    fn apply(state: &mut State, op: Op) -> Reply {
        let index = state.index() + 1;
        state.apply(index, Command::new(Timestamp(1_000), op))
    }

    fn keys(digits: &[u64]) -> Option<TunnelEnd> {
        let key = |digit: &u64| TunnelKey::try_from(digit.to_string().repeat(64)).unwrap();
        Some(TunnelEnd {
            port: 1,
            keys: digits.iter().map(key).collect(),
        })
    }

    fn description_with_keys(digits: &[u64]) -> NodeDescription {
        NodeDescription {
            tunnel: keys(digits),
            ..NodeDescription::default()
        }
    }

    /// Returns a cluster in which nodes 2 and 3 each have one task and one tunnel key, numbered
    /// like the node.
    fn state() -> State {
        let mut state = State::default();
        let first = begun_by(add_node(1, Role::Manager));
        apply(&mut state, Op::InitCluster(Box::new(first)));
        let spec = ServiceSpec {
            name: "web".to_owned(),
            ..ServiceSpec::default()
        };
        let create = Op::CreateService {
            id: WEB,
            spec: Box::new(spec),
            login: None,
        };
        apply(&mut state, create);
        for number in [2, 3] {
            let mut add = add_node(number.into(), Role::Worker);
            add.description.tunnel = keys(&[number]);
            apply(&mut state, Op::AddNode(Box::new(add)));
            let ready = NodeObservation {
                node: node(number),
                state: Some((NodeState::Ready, String::new())),
                description: None,
                addr: None,
            };
            apply(&mut state, Op::ObserveNodes(vec![ready]));
            let new = NewTask {
                id: task(number),
                service: WEB,
                slot: Slot::Replica(number),
                spec_version: state.service(WEB).unwrap().spec_version,
                node: Some(node(number)),
                desired: DesiredState::Running,
                gate: DefaultBox::default(),
                in_rollout: false,
                in_move: false,
                taken_at: None,
                restarts: DefaultBox::default(),
            };
            apply(&mut state, Op::Plan(vec![Change::CreateTask(new)]));
            assert_eq!(state.task(task(number)).unwrap().node, Some(node(number)));
        }
        state
    }

    fn report(by: u64, of: u64, err: &str) -> TaskReport {
        TaskReport {
            node: node(by),
            task: task(of),
            state: TaskState::Failed,
            at: Timestamp(2_000),
            message: String::new(),
            err: err.to_owned(),
            container: Some(ContainerStatus {
                id: err.into(),
                pid: 0,
                exit_code: 1,
                takes_ipv6: false,
                open_ports: Vec::new(),
                detail: None,
            }),
        }
    }

    #[test]
    fn reports_are_limited_to_own_tasks_and_truncated() {
        let long = "é".repeat(REPORT_TEXT_BYTES_MAX);
        let reported = vec![
            report(2, 2, "first"),
            report(2, 3, "of another"),
            report(3, 3, "as another"),
            report(2, 4, "of nobody"),
            report(2, 2, &long),
        ];
        let accepted = own_reports(&state(), node(2), reported);
        let [report] = accepted.as_slice() else {
            panic!("{accepted:?}");
        };
        assert_eq!(report.task, task(2));
        assert_eq!(report.err, long[..REPORT_TEXT_BYTES_MAX]);
        assert_eq!(report.container, None);
    }

    #[test]
    fn details_are_limited_to_the_containers_of_the_spec() {
        let long = "é".repeat(REPORT_TEXT_BYTES_MAX);
        let container = |name: &str| ContainerReport {
            name: name.to_owned(),
            role: ContainerRole::Main,
            id: "c1".into(),
            phase: ContainerPhase::Running,
            ready: true,
            reason: long.clone(),
            restarts: 1,
            started_at: None,
            exit_code: None,
            previous: Some(PreviousContainer {
                id: long.as_str().into(),
                exit_code: 1,
                reason: String::new(),
                finished_at: Timestamp(1_500),
                ..PreviousContainer::default()
            }),
            ..ContainerReport::default()
        };
        let mut reported = report(2, 2, "c1");
        reported.container.as_mut().unwrap().detail = Some(Box::new(TaskDetail {
            sequence: 1,
            ready: false,
            reason: long.clone(),
            containers: ["invented", "main", "main"].map(container).into(),
            ..TaskDetail::default()
        }));
        let accepted = own_reports(&state(), node(2), vec![reported]);
        let detail = accepted[0].container.clone().unwrap().detail.unwrap();
        let [main] = detail.containers.as_slice() else {
            panic!("{detail:?}");
        };
        assert_eq!(main.name, "main");
        assert_eq!(main.previous.as_ref().unwrap().id, ContainerId::default());
        assert!(detail.reason.len().max(main.reason.len()) <= 512);
    }

    #[test]
    fn node_cannot_claim_another_nodes_tunnel_key() {
        let mut state = state();
        let accepted = |state: &State, number, reported: &[u64]| {
            let description = own_description(state, node(number), description_with_keys(reported));
            description.unwrap().tunnel
        };
        assert_eq!(accepted(&state, 2, &[7, 3, 2]), keys(&[7, 2]));
        assert_eq!(accepted(&state, 3, &[3]), keys(&[3]), "it keeps its own");
        let force = true;
        let id = node(3);
        apply(&mut state, Op::RemoveNode { id, force });
        assert_eq!(accepted(&state, 2, &[7, 3, 2]), keys(&[7, 3, 2]));
    }

    #[test]
    fn oversized_self_reports_are_not_stored() {
        let hostname = "h".repeat(DESCRIPTION_BYTES_MAX);
        let long = NodeDescription {
            hostname: hostname.clone(),
            ..description_with_keys(&[2])
        };
        assert_eq!(own_description(&state(), node(2), long), None);
        assert_eq!(own_address(hostname), None);
        let usual = "192.0.2.2:2377".to_owned();
        assert_eq!(own_address(usual.clone()), Some(usual));
    }
}
