//! The state of a synthetic cluster.

use serde_json::json;
use swarmr_api_types::http_route::{
    BackendInfo, CertificateInfo, CertificateState, RouteInfo, RouteTarget, Traffic,
};
use swarmr_compose::NAMESPACE;
use swarmr_spec::config::Payload;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::service::{NetworkAttachmentConfig, Replicated};
use swarmr_spec::{
    ClientId, ConfigId, ConfigSpec, Mode, NetworkId, NetworkSpec, NodeId, Role, SecretId,
    SecretSpec, ServiceId, ServiceSpec, TaskId, Timestamp, TokenId,
};
use swarmr_state::command::{NewTask, NodeObservation, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{
    ContainerStatus, DesiredState, NodeRejection, Slot, TaskState, Waiting,
};
use swarmr_state::objects::token::JoinToken;
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Change, Command, Op, Reply, State};

pub(super) const WEB: ServiceId = ServiceId::from_bits(1);
const DB: ServiceId = ServiceId::from_bits(2);
pub(super) const SECOND: i64 = 1_000_000_000;

/// Applies an operation. Each one advances the clock by a second.
pub(super) fn apply_to(state: &mut State, op: Op) {
    let index = state.index() + 1;
    let at = Timestamp(i64::try_from(index).unwrap() * SECOND);
    let reply = state.apply(index, Command::new(at, op));
    let is_skipped = matches!(reply, Reply::Planned { skipped: 1.., .. });
    assert!(
        !is_skipped && !matches!(reply, Reply::Rejected(_)),
        "{reply:?}"
    );
}

/// Two nodes and two services, one of which lacks a task.
pub(super) fn cluster() -> State {
    let mut state = State::default();
    let mut apply = |op| apply_to(&mut state, op);
    let node = |id, role| {
        let mut node = add_node(id, role);
        if let Some(release) = &mut node.description.release {
            release.version = "1.2.3".to_owned();
        }
        node
    };
    let ready = |id| {
        Op::ObserveNodes(vec![NodeObservation {
            node: NodeId::from_bits(id),
            state: Some((NodeState::Ready, String::new())),
            description: None,
            addr: None,
        }])
    };
    apply(Op::InitCluster(Box::new(begun_by(node(1, Role::Manager)))));
    apply(ready(1));
    apply(Op::AddNode(Box::new(node(2, Role::Worker))));
    apply(ready(2));
    for (id, name, stack, replicas) in [(WEB, "web", Some("shop"), 2), (DB, "db", None, 1)] {
        let mut spec = ServiceSpec {
            name: name.to_owned(),
            mode: Mode::Replicated(Replicated {
                replicas: Some(replicas),
            }),
            ..ServiceSpec::default()
        };
        spec.task_template.container_spec.image = format!("{name}:1");
        let stack = stack.map(|stack| (NAMESPACE.to_owned(), stack.to_owned()));
        spec.labels.extend(stack);
        apply(Op::CreateService {
            id,
            spec: Box::new(spec),
            login: None,
        });
    }
    // `spec_version` is the log index at which the service was created.
    let new = |service, number, spec_version, node| {
        Change::CreateTask(NewTask {
            id: TaskId::of(service, number),
            service,
            slot: Slot::Replica(number),
            spec_version,
            node,
            desired: DesiredState::Running,
            gate: DefaultBox::default(),
            in_rollout: false,
            in_move: false,
            taken_at: None,
            restarts: DefaultBox::default(),
        })
    };
    let first = NodeId::from_bits(1);
    let second = NodeId::from_bits(2);
    let rejected = vec![(NodeRejection::InsufficientResources, 2)];
    apply(Op::Plan(vec![
        new(WEB, 1, 5, Some(first)),
        new(WEB, 2, 5, None),
        new(DB, 1, 6, Some(second)),
        Change::SetWaiting {
            task: TaskId::of(WEB, 2),
            waiting: Some(Box::new(Waiting::NoSuitableNode(rejected))),
        },
    ]));
    let running = |service, node| TaskReport {
        node,
        task: TaskId::of(service, 1),
        state: TaskState::Running,
        at: Timestamp(8 * SECOND),
        message: "started".to_owned(),
        err: String::new(),
        container: Some(ContainerStatus {
            id: "c1".into(),
            pid: 42,
            ..ContainerStatus::default()
        }),
    };
    apply(Op::Report(vec![running(WEB, first), running(DB, second)]));
    state
}

/// Extends `cluster` with a service that has a network, a secret and a config, and with a client
/// and a join token.
pub(super) fn populated_cluster() -> State {
    let mut state = cluster();
    let mut apply = |op| apply_to(&mut state, op);
    let network = NetworkId::from_bits(20);
    let secret = SecretId::from_bits(21);
    let config = ConfigId::from_bits(22);
    let named = |name: &str| NetworkSpec {
        name: name.to_owned(),
        ..NetworkSpec::default()
    };
    apply(Op::CreateNetwork {
        id: network,
        spec: Box::new(named("shop")),
    });
    apply(Op::CreateSecret {
        id: secret,
        spec: Box::new(SecretSpec {
            name: "key".to_owned(),
            data: SecretPayload::new("hidden"),
            ..SecretSpec::default()
        }),
    });
    apply(Op::CreateConfig {
        id: config,
        spec: Box::new(ConfigSpec {
            name: "motd".to_owned(),
            data: Payload("hello <you>\n".into()),
            ..ConfigSpec::default()
        }),
    });
    let mut spec = ServiceSpec {
        name: "api".to_owned(),
        ..ServiceSpec::default()
    };
    let template = &mut spec.task_template;
    template.networks.push(NetworkAttachmentConfig {
        target: network.to_string(),
        aliases: vec!["backend".to_owned()],
        ..NetworkAttachmentConfig::default()
    });
    let file = |name: &str| json!({"Name": name, "UID": "0", "GID": "0", "Mode": 292});
    let container = &mut template.container_spec;
    container.secrets.push(json!({
        "File": file("key"), "SecretID": secret.to_string(), "SecretName": "key"
    }));
    container.configs.push(json!({
        "File": file("motd"), "ConfigID": config.to_string(), "ConfigName": "motd"
    }));
    let id = ServiceId::from_bits(3);
    apply(Op::CreateService {
        id,
        spec: Box::new(spec),
        login: None,
    });
    apply(Op::CreateClient {
        id: ClientId::from_bits(23),
        name: "alice".to_owned(),
        role: ClientRole::Viewer,
        namespaces: Default::default(),
        expires_at: Timestamp(90 * 24 * 3600 * SECOND),
    });
    apply(Op::CreateToken(Box::new(JoinToken {
        id: TokenId::from_bits(24),
        label: "rack 7".to_owned(),
        role: Role::Worker,
        text: "never shown".to_owned(),
        created_at: Timestamp(0),
        expires_at: None,
        uses: Some(3),
        used: 1,
    })));
    let spec_version = state.service(id).unwrap().spec_version;
    let task = TaskId::of(id, 1);
    apply_to(
        &mut state,
        Op::Plan(vec![
            Change::CreateTask(NewTask {
                id: task,
                service: id,
                slot: Slot::Replica(1),
                spec_version,
                node: None,
                desired: DesiredState::Running,
                gate: DefaultBox::default(),
                in_rollout: false,
                in_move: false,
                taken_at: None,
                restarts: DefaultBox::default(),
            }),
            Change::Assign {
                task,
                node: NodeId::from_bits(1),
            },
        ]),
    );
    state
}

/// A route to `web` that gets 40 requests per second, of which 1 fails. Each takes 10 to 25 ms.
pub(crate) fn route_info(host: &str) -> RouteInfo {
    let traffic = Some(Traffic {
        requests_per_s: 40.0,
        errors_per_s: 1.0,
        active: 3,
        latency: vec![0.0, 0.0, 0.0, 0.0, 40.0],
    });
    RouteInfo {
        host: host.to_owned(),
        path: "/".to_owned(),
        url: format!("https://{host}"),
        targets: vec![RouteTarget {
            service_id: WEB,
            service_name: "web".to_owned(),
            route: "shop.test=8080,sticky".parse().unwrap(),
            backends: vec![BackendInfo {
                task_id: TaskId::of(WEB, 1),
                name: "web.1".to_owned(),
                node: "n1".to_owned(),
                address: "10.0.0.5:8080".to_owned(),
                weight: 1,
            }],
            traffic: traffic.clone(),
        }],
        certificate: Some(CertificateInfo {
            source: "acme".to_owned(),
            state: CertificateState::Valid,
            not_after: Some(Timestamp(90 * 24 * 3600 * SECOND)),
            renew_at: Some(Timestamp(30 * 24 * 3600 * SECOND)),
            ..CertificateInfo::default()
        }),
        traffic,
        problems: Vec::new(),
        unresponsive_nodes: Vec::new(),
    }
}
