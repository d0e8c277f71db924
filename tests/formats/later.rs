//! Operations that the story of `samples` has no place for. They stay as they are, too.

use serde_json::json;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ClientId, ConfigId, Nanos, Role, SecretId, Timestamp, TokenId};
use swarmr_state::command::origin::Refusal;
use swarmr_state::command::{
    NewTask, RaiseLevel, Recovery, ServiceAction, ServiceChange, ServiceScaling,
};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::alert::{Alert, Severity};
use swarmr_state::objects::cluster::JoinTokens;
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::rotation::{NextRoot, RootChange};
use swarmr_state::objects::scaling::Peak;
use swarmr_state::objects::service::{Rollout, RolloutState};
use swarmr_state::objects::task::{CrashLoop, DesiredState, Gate, Restarts, TaskState, Waiting};
use swarmr_state::objects::webhook::WebhookFormat;
use swarmr_state::objects::webhook::{Delivered, WebhookSpec};
use swarmr_state::{Change, Job, Op};

use super::samples::{
    JOB, WEB, add_node, authority, config, description, network, new_task, node, origin,
    secret_spec, spec, task, web,
};

fn steer(steer: ServiceAction) -> Op {
    Op::SteerService { id: WEB, steer }
}

/// No state has to take them.
pub(super) fn later() -> Vec<Op> {
    let service = WEB;
    let version = 8;
    vec![
        Op::UpdateCluster {
            version,
            spec: Box::new(spec(json!({"Labels": {"owner": "them"}}))),
            worker_token: Some("SWMTKN-1-digest-another".to_owned()),
            manager_token: None,
            unlock_key: None,
        },
        Op::UpdateNode {
            id: node(2),
            version,
            spec: spec(json!({"Labels": {"zone": "a"}, "Role": "worker", "Availability": "drain"})),
            drain_limit: Some(Nanos::from_secs(60)),
        },
        Op::RemoveNode {
            id: node(2),
            force: true,
        },
        Op::NodeFenced {
            node: node(2),
            since: Timestamp(9_000),
        },
        Op::SetMember {
            node: node(3),
            raft_id: Some(12),
        },
        Op::UpdateService {
            id: WEB,
            version,
            change: Box::new(ServiceChange::Spec(web("registry.example/web:2"))),
            login: None,
        },
        Op::UpdateService {
            id: WEB,
            version,
            change: Box::new(ServiceChange::RollBack),
            login: None,
        },
        Op::RemoveService { id: WEB },
        Op::RemoveNetwork { id: network() },
        Op::UpdateConfig {
            id: ConfigId::from_bits(1),
            version,
            spec: Box::new(config("settings", "YQ==")),
        },
        Op::RemoveConfig {
            id: ConfigId::from_bits(1),
        },
        Op::RenewConfig {
            former: ConfigId::from_bits(1),
            version,
            id: ConfigId::from_bits(2),
            spec: Box::new(config("settings", "Yg==")),
        },
        Op::UpdateSecret {
            id: SecretId::from_bits(1),
            version,
            spec: Box::new(secret_spec("password", b"hunter2")),
        },
        Op::RemoveSecret {
            id: SecretId::from_bits(1),
        },
        Op::RenewSecret {
            former: SecretId::from_bits(1),
            version,
            id: SecretId::from_bits(2),
            spec: Box::new(secret_spec("password", b"hunter3")),
        },
        Op::RemoveClient {
            id: ClientId::from_bits(1),
        },
        steer(ServiceAction::Promote {
            from: 1,
            to_the_end: true,
        }),
        steer(ServiceAction::Pause),
        steer(ServiceAction::Resume),
        steer(ServiceAction::RollBackTo { revision: 2 }),
        steer(ServiceAction::Restart { seen: 30 }),
        steer(ServiceAction::Stop),
        steer(ServiceAction::Start),
        Op::Rebalance { service },
        Op::Plan(vec![
            Change::ReplaceTask {
                old: task(1),
                old_desired: DesiredState::Shutdown,
                new: NewTask {
                    gate: DefaultBox::from(Gate {
                        not_before: Some(Timestamp(7_000)),
                        after: Some(task(1)),
                        dependencies: true,
                    }),
                    in_rollout: true,
                    taken_at: Some(Timestamp(6_000)),
                    restarts: DefaultBox::from(Restarts {
                        count: 2,
                        recent: vec![Timestamp(5_000)],
                        streak: 1,
                        rejections: 0,
                    }),
                    ..new_task(3, version, None)
                },
            },
            Change::SetDesired {
                task: task(1),
                desired: DesiredState::Remove,
            },
            Change::SetState {
                task: task(1),
                state: TaskState::Orphaned,
                message: "its node is gone".to_owned(),
                err: String::new(),
            },
            Change::SetWaiting {
                task: task(2),
                waiting: Some(Box::new(Waiting::CrashLoop(Box::new(CrashLoop {
                    until: Timestamp(8_000),
                    restart: 4,
                    last: "exit 1".to_owned(),
                })))),
            },
            Change::DeleteTask { task: task(1) },
            Change::SetRollout {
                service,
                spec_version: version,
                rollout: Box::new(Rollout::started(
                    RolloutState::Updating,
                    version,
                    Timestamp(7_000),
                    "update in progress",
                )),
            },
            Change::SetJob {
                service: JOB,
                revision: 1,
                job: Box::new(Job::default()),
            },
            Change::EndRebalance { service },
            Change::RollBack {
                service,
                spec_version: version,
                message: "too many failures".to_owned(),
            },
        ]),
        Op::Recover(Box::new(Recovery {
            node: add_node(1, Role::Manager),
            raft_id: 4_294_967_400,
        })),
        Op::FormerManagerTold { node: node(3) },
        Op::EndRotation {
            since: 15,
            digest: "digest".to_owned(),
        },
        Op::RemoveToken {
            id: TokenId::from_bits(1),
        },
        Op::RemoveRegistry {
            name: "other.example".to_owned(),
        },
        Op::RaiseLevel(Box::new(RaiseLevel {
            level: ClusterVersion::SECOND,
            seen: 40,
            nodes: vec![(node(1), description("n1"))],
        })),
        Op::NoteRefusals(vec![Refusal {
            origin: origin(1),
            request: "POST /services/create".to_owned(),
            why: "a viewer changes nothing".to_owned(),
        }]),
        Op::ChangeAlerts {
            raised: vec![Alert {
                id: "node-down".to_owned(),
                severity: Severity::Warning,
                about: "n2".to_owned(),
                since: Timestamp(8_000),
                raised_at: Timestamp::default(),
                what: "node n2 is down".to_owned(),
                next: "start it again".to_owned(),
            }],
            ended: vec![("node-down".to_owned(), "n3".to_owned())],
        },
        Op::NoteBackup,
        Op::CreateWebhook {
            name: "ops".to_owned(),
            want: WebhookSpec {
                url: "https://hooks.example/swarmr".to_owned(),
                events: vec!["alert".to_owned()],
                secret: Some(SecretPayload::new("signed with this")),
                format: WebhookFormat::Json,
                authorization_secret: None,
            },
        },
        Op::RemoveWebhook {
            name: "ops".to_owned(),
        },
        Op::NoteDeliveries(vec![(
            "ops".to_owned(),
            Delivered {
                until: Timestamp(9_000),
                trouble: "it answers 500".to_owned(),
            },
        )]),
        Op::ScaleServices(vec![ServiceScaling {
            service: WEB,
            seen: version,
            peaks: vec![Peak {
                at: Timestamp(9_000),
                replicas: 4,
            }],
            scale: Some((3, "CPU 30 % of 60 % for 5m".to_owned())),
        }]),
        Op::ChangeRoot {
            version,
            spec: Box::new(spec(json!({}))),
            change: Box::new(RootChange::Supplant {
                next: NextRoot {
                    authority: authority("third"),
                    cross_signed_pem: "third certificate, signed by the second".to_owned(),
                },
                join_tokens: JoinTokens {
                    worker: "SWMTKN-1-third-worker".to_owned(),
                    manager: "SWMTKN-1-third-manager".to_owned(),
                },
            }),
        },
        Op::NodeShutsDown {
            node: node(2),
            limit: Nanos::from_secs(30),
        },
    ]
}

/// A service with the tmpfs options and CDI names of a Compose file.
pub(super) fn host_config() -> Vec<Op> {
    let host = json!({"Tmpfs": {"/run": "exec,size=50%"},
        "DeviceRequests": [{"Driver": "cdi", "DeviceIDs": ["vendor.example/gpu=0"]}]});
    let mut service = web("registry.example/web:2");
    service.swarmr.get_or_insert_default().host_config = Some(spec(host));
    vec![Op::UpdateService {
        id: WEB,
        version: 8,
        change: Box::new(ServiceChange::Spec(service)),
        login: None,
    }]
}

pub(super) fn waiting_rollout() -> Op {
    let message = "update is waiting for the update of service db";
    Op::Plan(vec![Change::SetRollout {
        service: WEB,
        spec_version: 1,
        rollout: Box::new(Rollout {
            has_unmet_dependency: true,
            ..Rollout::started(RolloutState::Updating, 1, Timestamp(7_000), message)
        }),
    }])
}
