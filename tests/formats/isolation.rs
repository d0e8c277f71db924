//! Samples of what format level 3 added for tasks of several containers, namespaces, selector
//! services, network policies and preemption.

use std::collections::BTreeSet;

use golden::{Form, Group};
use serde_json::json;
use swarmr_spec::extension::{
    ContainerOptions, ContainerRole, EnvSource, NamedPort, TaskContainer, ValueRef,
};
use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec, QuotaResource};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::selector::{ManualEndpoint, SelectorServiceSpec};
use swarmr_spec::service::Protocol;
use swarmr_spec::{ClientId, NetworkId, Role, SecretId, SecretSpec, ServiceSpec, Timestamp};
use swarmr_state::assignment::{AssignmentCache, AssignmentDelta, Stamp};
use swarmr_state::command::{NewTask, NodeObservation, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{
    ContainerPhase, ContainerReport, ContainerStatus, DesiredState, NodeRejection,
    PreviousContainer, Replacement, Slot, TaskDetail, TaskState, Waiting,
};
use swarmr_state::testing::begun_by;
use swarmr_state::{Change, ClusterVersion, Command, Op, QuotaWait, Rejected, Reply, State};

use super::check_sample;
use super::samples::{WEB, add_node, node, spec, task};

const NETWORK: NetworkId = NetworkId::from_bits(2);
/// The log index at which `state` creates the service.
const WEB_VERSION: u64 = 6;

fn web() -> ServiceSpec {
    let mut web: ServiceSpec = spec(json!({
        "Name": "team_web",
        "Labels": {"app": "web"},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "web:1"},
            "Networks": [{"Target": NETWORK.to_string()}]
        }
    }));
    let extension = web.swarmr.get_or_insert_default();
    extension.container = Some(Box::new(ContainerOptions {
        readiness_probe: Some("http=http/ready,period=2s".parse().unwrap()),
        pre_stop: vec!["sleep=1s".parse().unwrap()],
        env_from: vec![EnvSource {
            name: "KEY".to_owned(),
            from: ValueRef {
                name: "team_key".to_owned(),
                ..ValueRef::default()
            },
            ..EnvSource::default()
        }],
        ports: vec![NamedPort {
            name: "http".to_owned(),
            port: 8080,
            protocol: Protocol::Tcp,
            ..NamedPort::default()
        }],
        ..ContainerOptions::default()
    }));
    extension.containers = vec![TaskContainer {
        name: "proxy".to_owned(),
        container_spec: spec(json!({"Image": "proxy:1"})),
        ..TaskContainer::default()
    }];
    extension.tolerations = vec!["gpu=yes:NoSchedule".parse().unwrap()];
    extension.priority = -1;
    web
}

fn namespace(name: &str) -> Op {
    let mut spec = NamespaceSpec {
        name: name.to_owned(),
        weight: Some(2),
        shared_networks: vec!["edge".to_owned()],
        ..NamespaceSpec::default()
    };
    spec.quota.set("tasks=10,services=5").unwrap();
    let version = None;
    let spec = Box::new(spec);
    Op::WriteNamespace { version, spec }
}

#[test]
fn adoption_format_is_compatible_with_releases() {
    let spec = NamespaceSpec {
        name: "shop".to_owned(),
        adopt: true,
        ..NamespaceSpec::default()
    };
    let mut group = Group::open("adoption", Form::Named);
    check_sample(&mut group, "namespace", &spec);
    group.finish();
}

fn selector(name: &str) -> Op {
    let spec = Box::new(SelectorServiceSpec {
        name: name.to_owned(),
        selector: "app in (web,api),!canary".parse().unwrap(),
        network: NETWORK.to_string(),
        aliases: vec!["shop".to_owned()],
        ports: vec!["80:http,name=web,published=0".parse().unwrap()],
        publish_not_ready: true,
        sticky: true,
        ..SelectorServiceSpec::default()
    });
    let version = None;
    Op::WriteSelectorService { version, spec }
}

fn policy(name: &str) -> Op {
    let rules = |texts: [&str; 2]| Some(texts.map(|it| it.parse().unwrap()).into());
    let spec = Box::new(NetworkPolicySpec {
        name: name.to_owned(),
        selector: "app=web".parse().unwrap(),
        ingress: rules(["namespace=team;tasks=app=web;port=http", "nodes"]),
        egress: rules(["cidr=192.0.2.0/24;except=192.0.2.0/28", "port=53/udp"]),
        ..NetworkPolicySpec::default()
    });
    let version = None;
    Op::WriteNetworkPolicy { version, spec }
}

fn report() -> Op {
    let detail = TaskDetail {
        sequence: 3,
        ready: false,
        reason: "the readiness probe failed".to_owned(),
        containers: vec![ContainerReport {
            name: "proxy".to_owned(),
            role: ContainerRole::Sidecar,
            id: "ab".repeat(32).as_str().into(),
            phase: ContainerPhase::Exited,
            ready: false,
            reason: "exit 1".to_owned(),
            restarts: 2,
            started_at: Some(Timestamp(900)),
            exit_code: Some(1),
            previous: Some(PreviousContainer {
                id: "cd".repeat(32).as_str().into(),
                exit_code: 137,
                reason: "out of memory".to_owned(),
                finished_at: Timestamp(800),
                ..PreviousContainer::default()
            }),
            ..ContainerReport::default()
        }],
        ..TaskDetail::default()
    };
    Op::Report(vec![TaskReport {
        node: node(1),
        task: task(1),
        state: TaskState::Running,
        at: Timestamp(1_000),
        message: String::new(),
        err: String::new(),
        container: Some(ContainerStatus {
            detail: Some(Box::new(detail)),
            ..ContainerStatus::default()
        }),
    }])
}

pub(super) fn operations() -> Vec<Op> {
    let roles = NamespaceRoles([("team".to_owned(), ClientRole::Operator)].into());
    let name = str::to_owned;
    vec![
        namespace("team"),
        Op::CreateNetwork {
            id: NETWORK,
            spec: Box::new(spec(json!({
                "Name": "team_net",
                "IPAM": {"Config": [{"Subnet": "10.9.0.0/24"}]}
            }))),
        },
        Op::CreateSecret {
            id: SecretId::from_bits(1),
            spec: Box::new(SecretSpec {
                name: name("team_key"),
                data: SecretPayload::new("a secret"),
                ..SecretSpec::default()
            }),
        },
        Op::CreateService {
            id: WEB,
            spec: Box::new(web()),
            login: None,
        },
        Op::Plan(vec![Change::CreateTask(NewTask {
            id: task(1),
            service: WEB,
            slot: Slot::Replica(1),
            spec_version: WEB_VERSION,
            node: Some(node(1)),
            desired: DesiredState::Running,
            gate: DefaultBox::default(),
            in_rollout: false,
            in_move: false,
            taken_at: None,
            restarts: DefaultBox::default(),
        })]),
        report(),
        Op::Plan(vec![Change::Preempt {
            task: task(1),
            by: WEB,
        }]),
        selector("team_front"),
        policy("team_web"),
        Op::CreateClient {
            id: ClientId::from_bits(1),
            name: name("alice"),
            role: ClientRole::Operator,
            expires_at: Timestamp(90_000),
            namespaces: roles.clone(),
        },
        Op::CreateUser {
            name: name("bob"),
            role: ClientRole::Operator,
            password_hash: SecretPayload::new("a hash"),
            namespaces: roles.clone(),
        },
        Op::UpdateUser {
            name: name("bob"),
            role: None,
            password_hash: None,
            namespaces: Some(roles),
        },
        namespace("old"),
        selector("old_front"),
        policy("old_web"),
        Op::RemoveNetworkPolicy {
            name: name("old_web"),
        },
        Op::RemoveSelectorService {
            name: name("old_front"),
        },
        Op::RemoveNamespace { name: name("old") },
    ]
}

/// Returns a cluster of one node at level 3, after `operations`.
pub(super) fn state_after(operations: Vec<Op>) -> State {
    let mut first = add_node(1, Role::Manager);
    first.description.release = Some(Release {
        level: ClusterVersion::THIRD,
        version: "1.3.0".to_owned(),
    });
    let setup = vec![
        Op::InitCluster(Box::new(begun_by(first))),
        Op::ObserveNodes(vec![NodeObservation {
            node: node(1),
            state: Some((NodeState::Ready, String::new())),
            description: None,
            addr: None,
        }]),
    ];
    let mut state = State::default();
    for op in [setup, operations].concat() {
        let text = format!("{op:?}");
        let reply = state.apply(state.index() + 1, Command::new(Timestamp(1_000), op));
        let is_refused = matches!(reply, Reply::Rejected(_) | Reply::Planned { taken: 0, .. });
        assert!(!is_refused, "{text}: {reply:?}");
    }
    state
}

#[test]
fn isolation_state_format_is_compatible_with_releases() {
    let state = state_after(operations());
    let mut group = Group::open("isolation", Form::Named);
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        Ok(State::from_snapshot(bytes)?.to_snapshot()?)
    };
    group.check_sample("snapshot", state.to_snapshot().unwrap(), reencode);
    let assignment = state.assignment(node(1), Stamp::default(), &BTreeSet::new());
    let assignment = assignment.unwrap();
    let counts = [
        assignment.named_files.len(),
        assignment.selectors[0].members.len(),
        assignment.policies.len(),
    ];
    assert_eq!(counts, [1; 3]);
    check_sample(&mut group, "assignment", &assignment);
    let mut cache = AssignmentCache::default();
    cache.update(&state, &BTreeSet::new());
    let parts = cache.assignment(&state, node(1), Stamp::default()).unwrap();
    check_sample(&mut group, "delta", &AssignmentDelta::between(None, &parts));

    let quota = Box::new(QuotaWait {
        namespace: "team".to_owned(),
        resource: QuotaResource::Tasks,
        used: 10,
        needed: 1,
        limit: 10,
    });
    let waiting = vec![
        Waiting::Quota(quota.clone()),
        Waiting::Ordered(Slot::Replica(1)),
        Waiting::Recreate,
        Waiting::Preempting { node: node(1) },
        Waiting::NodeDown(Replacement::Ordered),
        Waiting::Leaving(DrainBlocker::Budget {
            available: 2,
            required: 2,
        }),
        Waiting::NoSuitableNode(vec![
            (NodeRejection::UntoleratedTaint, 2),
            (NodeRejection::FeaturesUnsupported, 1),
        ]),
    ];
    check_sample(&mut group, "waiting", &waiting);
    let problem = "a conflict".to_owned();
    let rejected = vec![
        Rejected::QuotaExceeded(quota),
        Rejected::Conflict { problem },
    ];
    check_sample(&mut group, "rejected", &rejected);
    group.finish();
}

#[test]
fn manual_endpoint_formats_are_compatible_with_releases() {
    let endpoint = ManualEndpoint::new(
        [198, 51, 100, 7].into(),
        "nas".to_owned(),
        vec![Some(5000), None],
    );
    let spec = Box::new(SelectorServiceSpec {
        name: "nas".to_owned(),
        network: NETWORK.to_string(),
        ports: ["80", "53/udp"].map(|it| it.parse().unwrap()).into(),
        kubernetes: true,
        endpoints: vec![endpoint],
        ..SelectorServiceSpec::default()
    });
    let write = Op::WriteSelectorService {
        version: None,
        spec,
    };
    let mut group = Group::open("endpoints", Form::Named);
    check_sample(&mut group, "write", &write);
    group.finish();
}
