//! Compares the complete metrics of a synthetic manager with `golden.txt`.
//!
//! `SWARMR_BLESS=1 cargo test --lib metrics` updates the file.

use std::path::Path;
use std::time::Duration;

use serde_json::{from_value, json};
use swarmr_metrics::manager::ManagerMetrics;
use swarmr_metrics::{Distribution, METRICS, Page};
use swarmr_net::balance::PolicyDrops;
use swarmr_net::datapath::{self, Part};
use swarmr_net::dns::Answered;
use swarmr_net::tunnel::Traffic;
use swarmr_protocol::load::{ContainerUsage, DiskLoad, NodeLoad, RouteLoad, TrafficTotals, Usage};
use swarmr_protocol::status::{Consensus, LocalNodeState};
use swarmr_spec::namespace::Quota;
use swarmr_spec::routing::CertificateSource;
use swarmr_spec::{ClusterId, NetworkId, NodeId, Role, ServiceId, ServiceSpec, TaskId, Timestamp};
use swarmr_state::command::{NewTask, NodeObservation, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::alert::{Alert, Severity};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{
    ContainerReport, ContainerStatus, DesiredState, Slot, TaskDetail, TaskState, Waiting,
};
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Change, ClusterVersion, Command, Op, Reply, State};
use test_support::golden_file;

use super::{cluster, node, routes};
use crate::certificates::testing;
use crate::node_metrics::{GossipMetrics, NodeMetrics, TaskMetrics};
use crate::status::protection::tests::protected;
use crate::status::status_report;

const LOCAL_NODE: NodeId = NodeId::from_bits(1);
const WEB: ServiceId = ServiceId::from_bits(7);

/// Two nodes, one of them down, and a service whose only task is pending.
fn state() -> State {
    let mut state = State::default();
    let observed = |id, state| NodeObservation {
        node: NodeId::from_bits(id),
        state: Some((state, String::new())),
        description: None,
        addr: None,
    };
    let task = TaskId::of(WEB, 1);
    for op in [
        Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager)))),
        Op::AddNode(Box::new(add_node(2, Role::Worker))),
        Op::ObserveNodes(vec![
            observed(1, NodeState::Ready),
            observed(2, NodeState::Down),
        ]),
        Op::CreateService {
            id: WEB,
            spec: Box::new(ServiceSpec {
                name: "web".to_owned(),
                ..ServiceSpec::default()
            }),
            login: None,
        },
        Op::Plan(vec![
            Change::CreateTask(NewTask {
                id: task,
                service: WEB,
                slot: Slot::Replica(1),
                spec_version: 4,
                node: None,
                desired: DesiredState::Running,
                gate: DefaultBox::default(),
                in_rollout: false,
                in_move: false,
                taken_at: None,
                restarts: DefaultBox::default(),
            }),
            Change::SetWaiting {
                task,
                waiting: Some(Box::new(Waiting::NoSuitableNode(Vec::new()))),
            },
        ]),
        Op::ChangeAlerts {
            raised: vec![Alert {
                id: "node-down".to_owned(),
                severity: Severity::Warning,
                about: "n2".to_owned(),
                since: Timestamp(3),
                raised_at: Timestamp::default(),
                what: String::new(),
                next: String::new(),
            }],
            ended: Vec::new(),
        },
        Op::NoteBackup,
    ] {
        let index = state.index() + 1;
        let at = Timestamp(i64::try_from(index).unwrap() * 1_000_000_000);
        state.apply(index, Command::new(at, op));
    }
    state
}

fn times() -> Distribution {
    let millis = Duration::from_millis;
    Distribution {
        within: vec![(millis(1), 1), (millis(10), 3)],
        count: 4,
        sum: millis(250),
    }
}

fn sample_metrics() -> NodeMetrics {
    let usage = |cores, memory_bytes| Usage {
        cores: Some(cores),
        memory_bytes: Some(memory_bytes),
        received_bytes_per_s: Some(100),
        sent_bytes_per_s: Some(200),
        connections: Some(3),
        ..Usage::default()
    };
    let task = |name: &str| TaskMetrics {
        service: "web".to_owned(),
        task: name.to_owned(),
        usage: usage(0.25, 64),
    };
    NodeMetrics {
        manager: Some(ManagerMetrics {
            committed: 12,
            snapshot: 10,
            proposals: times(),
            proposals_failed: 1,
            flushes: times(),
            log_bytes: 4_096,
            stages: [("plan", times())].into(),
            changes_taken: 7,
            changes_skipped: 1,
        }),
        network: Some(datapath::Stats {
            backends: 4,
            changes: 3,
            mended: [(Part::Rules, 2)].into(),
            answered: Some(Answered {
                found: 9,
                forwarded: 1,
                ..Answered::default()
            }),
            policy_drops: Some(PolicyDrops {
                ingress: 5,
                egress: 6,
            }),
            tunnel: Some(Traffic {
                peers: 1,
                received_bytes: 10,
                sent_bytes: 20,
            }),
        }),
        gossip: Some(GossipMetrics {
            present: 1,
            gone: 1,
            false_alarms: 2,
            ..GossipMetrics::default()
        }),
        load: Some(NodeLoad {
            usage: usage(0.5, 1_000),
            cores_total: Some(2),
            memory_total_bytes: Some(4_000),
            state_disk: Some(DiskLoad {
                used_bytes: 5,
                total_bytes: 50,
            }),
            ..NodeLoad::default()
        }),
        tasks: vec![task("web.1"), task("web.2")],
    }
}

fn page() -> String {
    let state = state();
    let sample_metrics = sample_metrics();
    let consensus = Consensus {
        term: 3,
        leader: Some(LOCAL_NODE),
        voters: vec![LOCAL_NODE],
        last_log_index: 12,
        applied_index: 12,
        ..Consensus::default()
    };
    let node_state = LocalNodeState::Member {
        node: LOCAL_NODE,
        cluster: ClusterId::from_bits(1),
        role: Role::Manager,
        addr: String::new(),
        managers: Vec::new(),
    };
    let report = status_report(&state, &consensus, &node_state, state.clock());
    let mut page = Page::default();
    node::collect(&sample_metrics, false, &mut page);
    cluster::collect(&state, &report, &mut page);
    cluster::collect_manager(
        LOCAL_NODE,
        &consensus,
        &sample_metrics.manager.unwrap(),
        &mut page,
    );
    cluster::collect_election_timeout(Duration::from_millis(150), &mut page);
    page.finish()
}

/// The metrics of a cluster whose only node is short of memory.
fn condition_page() -> String {
    let mut node = add_node(1, Role::Manager);
    node.description.condition.memory_pressure = true;
    let mut state = State::default();
    let init = Op::InitCluster(Box::new(begun_by(node)));
    state.apply(1, Command::new(state.clock(), init));
    let mut page = Page::default();
    cluster::collect(&state, &Default::default(), &mut page);
    page.finish()
}

#[test]
fn only_the_conditions_that_hold_are_exported() {
    let text = condition_page();
    let lines: Vec<&str> = text
        .lines()
        .filter(|it| it.starts_with("swarmr_node_condition"))
        .collect();
    assert_eq!(
        lines,
        [r#"swarmr_node_condition{node="n1",condition="memory-pressure"} 1"#]
    );
}

/// The metrics of a cluster with three routes, one of which has a certificate and traffic.
fn route_page() -> String {
    let mut state = testing::cluster();
    testing::set_routes(
        &mut state,
        &["a.test/api=80", "b.test=80", "c.test=80,tls=off"],
    );
    testing::issue(&mut state, "a.test", CertificateSource::Cluster, 0..90);
    let service = state.find_service("web").unwrap();
    let mut latency = vec![0; 15];
    latency[0] = 4;
    latency[2] = 2;
    latency[14] = 1;
    let load = RouteLoad {
        host: "a.test".to_owned(),
        path: "/api".to_owned(),
        service: service.id,
        traffic: swarmr_protocol::load::Traffic {
            active: 2,
            ..Default::default()
        },
        totals: TrafficTotals {
            requests: 7,
            errors: 1,
            latency,
            latency_sum_us: 40_500_000,
        },
        tasks: Vec::new(),
    };
    let mut page = Page::default();
    routes::collect_traffic(&[load], &state.assigned_routes(), &mut page);
    cluster::collect(&state, &Default::default(), &mut page);
    page.finish()
}

#[test]
fn routes_have_counters_a_histogram_and_a_certificate_expiry() {
    let text = route_page();
    let labels = r#"host="a.test",path="/api",service="web""#;
    for line in [
        format!("swarmr_route_requests_total{{{labels}}} 7"),
        format!("swarmr_route_errors_total{{{labels}}} 1"),
        format!("swarmr_route_requests_active{{{labels}}} 2"),
        format!(r#"swarmr_route_request_seconds_bucket{{{labels},le="0.002"}} 4"#),
        format!(r#"swarmr_route_request_seconds_bucket{{{labels},le="30"}} 6"#),
        format!(r#"swarmr_route_request_seconds_bucket{{{labels},le="+Inf"}} 7"#),
        format!("swarmr_route_request_seconds_sum{{{labels}}} 40.5"),
    ] {
        assert!(
            text.lines().any(|it| it == line),
            "{line} is not in\n{text}"
        );
    }
    let expiry = text
        .lines()
        .filter(|it| it.starts_with("swarmr_route_certificate"));
    assert_eq!(
        Vec::from_iter(expiry),
        [
            r#"swarmr_route_certificate_expiry_timestamp_seconds{host="a.test",source="cluster"} 1800000090"#
        ]
    );
}

/// The metrics of a cluster with a namespace, a selector service and a task of several containers.
fn namespace_page() -> String {
    let mut state = testing::cluster();
    let network = NetworkId::from_bits(20);
    let service = ServiceId::from_bits(21);
    let team = json!({"Name": "team", "Weight": 2, "Quota": Quota { nano_cpus: Some(1_500_000_000), ..Quota::default() }});
    let shop = json!({"Name": "shop", "Network": network, "Selector": {"MatchLabels": {"a": "b"}}});
    let pod = json!({"Name": "pod", "Swarmr": {"Restart": {"InPlace": true}}});
    let apply = |state: &mut State, op| {
        let reply = state.apply(state.index() + 1, Command::new(state.clock(), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    };
    for op in [
        Op::WriteNamespace {
            version: None,
            spec: from_value(team).unwrap(),
        },
        Op::CreateNetwork {
            id: network,
            spec: from_value(json!({"Name": "net"})).unwrap(),
        },
        Op::WriteSelectorService {
            version: None,
            spec: from_value(shop).unwrap(),
        },
        Op::CreateService {
            id: service,
            spec: from_value(pod).unwrap(),
            login: None,
        },
    ] {
        apply(&mut state, op);
    }
    let task = TaskId::of(service, 1);
    let node = state.nodes().next().unwrap().id;
    let spec_version = state.index();
    let ready = NodeObservation {
        node,
        state: Some((NodeState::Ready, String::new())),
        description: None,
        addr: None,
    };
    apply(&mut state, Op::ObserveNodes(vec![ready]));
    let created = Change::CreateTask(NewTask {
        id: task,
        service,
        slot: Slot::Replica(1),
        spec_version,
        node: Some(node),
        desired: DesiredState::Running,
        gate: DefaultBox::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
        restarts: DefaultBox::default(),
    });
    apply(&mut state, Op::Plan(vec![created]));
    let main = ContainerReport {
        name: "main".to_owned(),
        restarts: 4,
        ..ContainerReport::default()
    };
    let detail = TaskDetail {
        sequence: 1,
        containers: vec![main],
        ..TaskDetail::default()
    };
    let report = TaskReport {
        node,
        task,
        state: TaskState::Running,
        at: state.clock(),
        message: String::new(),
        err: String::new(),
        container: Some(ContainerStatus {
            detail: Some(Box::new(detail)),
            ..ContainerStatus::default()
        }),
    };
    apply(&mut state, Op::Report(vec![report]));
    let mut sample_metrics = sample_metrics();
    for task in &mut sample_metrics.tasks {
        task.usage.containers = vec![ContainerUsage {
            name: "proxy".to_owned(),
            cores: Some(0.125),
            memory_bytes: Some(16),
        }];
    }
    let mut page = Page::default();
    node::collect(&sample_metrics, false, &mut page);
    cluster::collect(&state, &Default::default(), &mut page);
    page.finish()
}

#[test]
fn namespaces_selector_services_and_containers_have_metrics() {
    let text = namespace_page();
    for line in [
        r#"swarmr_namespace_quota{namespace="team",resource="cpu"} 1.5"#,
        r#"swarmr_namespace_used{namespace="default",resource="tasks"} 1"#,
        r#"swarmr_namespace_weight{namespace="team"} 2"#,
        r#"swarmr_selector_service_members{name="shop",state="ready"} 0"#,
        r#"swarmr_service_tasks_not_ready{service="pod"} 1"#,
        r#"swarmr_container_restarts{service="pod",container="main"} 4"#,
        r#"swarmr_container_cores_used{service="web",container="proxy"} 0.25"#,
        r#"swarmr_container_memory_used_bytes{service="web",container="proxy"} 32"#,
    ] {
        assert!(
            text.lines().any(|it| it == line),
            "{line} is not in\n{text}"
        );
    }
}

fn protection_page() -> String {
    let mut page = Page::default();
    cluster::collect(&protected(), &Default::default(), &mut page);
    page.finish()
}

#[test]
fn replicas_and_backups_have_their_times() {
    let text = protection_page();
    let lines = text
        .lines()
        .filter(|it| it.starts_with("swarmr_volume_") || it.starts_with("swarmr_destination_"));
    assert_eq!(
        Vec::from_iter(lines),
        [
            r#"swarmr_destination_last_backup_timestamp_seconds{destination="offsite"} 0"#,
            r#"swarmr_volume_last_backup_timestamp_seconds{volume="data",destination="offsite"} 1800000005"#,
            r#"swarmr_volume_last_verification_timestamp_seconds{volume="data",destination="offsite"} 0"#,
            r#"swarmr_volume_replica_pause_seconds{volume="data",node="n2"} 0.25"#,
            r#"swarmr_volume_replica_sent_bytes{volume="data",node="n2"} 4096"#,
            r#"swarmr_volume_replica_timestamp_seconds{volume="data",node="n2"} 1800000010"#,
        ]
    );
}

#[test]
fn metrics_page_matches_golden_file() {
    let program = format!(
        r#"version="{}",level="{}""#,
        env!("CARGO_PKG_VERSION"),
        ClusterVersion::NEWEST
    );
    let text = page().replace(&program, r#"version="1.2.3",level="9""#);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("metrics/golden.txt");
    golden_file::assert_matches(path, &text);
}

#[test]
fn every_declared_metric_is_exported() {
    let text = page() + &route_page() + &namespace_page() + &condition_page() + &protection_page();
    // Only the server counts requests, and the test state has no rollout.
    let not_covered = [
        "swarmr_api_requests_total",
        "swarmr_api_request_seconds",
        "swarmr_rollouts",
    ];
    for metric in METRICS.iter().filter(|it| !not_covered.contains(&it.name)) {
        let line = format!("# TYPE {} ", metric.name);
        assert!(text.contains(&line), "{} is never exported", metric.name);
    }
}
