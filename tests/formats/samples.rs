//! A sample cluster with every kind of object. Releases have golden copies of it, so do not change
//! existing samples; add new ones at the end.

use std::net::Ipv4Addr;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarmr_spec::network::Subnet;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{
    Availability, ClientId, ClusterId, ConfigId, ConfigSpec, NetworkId, NodeId, OperationId,
    RequestId, Role, SecretId, SecretSpec, ServiceId, ServiceSpec, TaskId, Timestamp, TokenId,
    UnlockKey,
};
use swarmr_state::command::{AddNode, InitCluster, NewTask, NodeObservation, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::cluster::{Authority, JoinTokens};
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::level::{ClusterVersion, Release};
use swarmr_state::objects::node::{NodeDescription, NodeState};
use swarmr_state::objects::registry::Credential;
use swarmr_state::objects::rotation::{NextRoot, RootChange};
use swarmr_state::objects::task::{ContainerStatus, DesiredState, Slot, TaskState};
use swarmr_state::objects::token::JoinToken;
use swarmr_state::{Change, Op, Origin, RegistryAuth};

pub(super) const WEB: ServiceId = ServiceId::from_bits(1 << 64 | 1);
pub(super) const JOB: ServiceId = ServiceId::from_bits(2 << 64 | 2);

pub(super) fn node(number: u128) -> NodeId {
    NodeId::from_bits(number)
}

pub(super) fn task(number: u64) -> TaskId {
    TaskId::of(WEB, number)
}

pub(super) fn network() -> NetworkId {
    NetworkId::from_bits(2)
}

pub(super) fn spec<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn secret(bytes: &'static [u8]) -> SecretPayload {
    SecretPayload::new(bytes)
}

pub(super) fn description(hostname: &str) -> NodeDescription {
    NodeDescription {
        hostname: hostname.to_owned(),
        architecture: "x86_64".to_owned(),
        os: "linux".to_owned(),
        nano_cpus: 4_000_000_000,
        memory_bytes: 8 << 30,
        engine_version: "28.0.1".to_owned(),
        engine_labels: [("disk".to_owned(), "ssd".to_owned())].into(),
        plugins: vec![("Network".to_owned(), "bridge".to_owned())],
        generic_resources: spec(json!([{"DiscreteResourceSpec": {"Kind": "ssd", "Value": 3}}])),
        devices: spec(json!([{"Kind": "gpu", "ID": "0", "Path": "/dev/gpu0"}])),
        tunnel: Some(spec(json!({"port": 2378, "keys": ["ab".repeat(32)]}))),
        certificate: Some(spec(json!({
            "since": 0, "expires_at": "2030-01-01T00:00:00Z", "key": "cd".repeat(32), "trouble": ""
        }))),
        release: Some(Release {
            level: ClusterVersion::SECOND,
            version: "1.2.3".to_owned(),
        }),
        start: 0,
        condition: Condition::default(),
        host_network: HostNetwork::default(),
        engine_dns: Vec::new(),
        volumes: None,
        deleted_volumes: Default::default(),
        anonymous_volumes: Vec::new(),
    }
}

pub(super) fn add_node(number: u8, role: Role) -> AddNode {
    AddNode {
        id: node(number.into()),
        role,
        availability: Availability::Active,
        addr: format!("192.0.2.{number}:2377"),
        data_path_addr: Ipv4Addr::new(192, 0, 2, number),
        description: description(&format!("n{number}")),
    }
}

/// Returns the origin of a client's operation.
pub(super) fn origin(operation: u128) -> Origin {
    Origin {
        operation: OperationId::from_bits(operation),
        digest: 7,
        by: "alice".to_owned(),
        from: "192.0.2.7".to_owned(),
        manager: node(1),
    }
}

fn observe_ready(number: u128, description: Option<NodeDescription>) -> Op {
    Op::ObserveNodes(vec![NodeObservation {
        node: node(number),
        state: Some((NodeState::Ready, "it answers".to_owned())),
        description,
        addr: None,
    }])
}

pub(super) fn web(image: &str) -> ServiceSpec {
    spec(json!({
        "Name": "web",
        "Labels": {"tier": "front"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": image,
                "Args": ["--verbose"],
                "Env": ["A=1"],
                "Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}],
                "Healthcheck": {"Test": ["CMD", "true"], "Interval": 1_000_000_000},
                "Secrets": [{
                    "SecretID": SecretId::from_bits(1).to_string(), "SecretName": "password",
                    "File": {"Name": "password", "UID": "0", "GID": "0", "Mode": 292}
                }],
                "Configs": [{
                    "ConfigID": ConfigId::from_bits(1).to_string(), "ConfigName": "settings",
                    "File": {"Name": "/settings", "UID": "0", "GID": "0", "Mode": 292}
                }]
            },
            "Resources": {
                "Limits": {"MemoryBytes": 1 << 30},
                "Reservations": {"NanoCPUs": 100_000_000}
            },
            "RestartPolicy": {"Condition": "on-failure", "Delay": 1_000_000_000, "MaxAttempts": 3},
            "Placement": {
                "Constraints": ["node.role==worker"],
                "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]
            },
            "Networks": [{"Target": network().to_string(), "Aliases": ["www"]}]
        },
        "Mode": {"Replicated": {"Replicas": 2}},
        "UpdateConfig": {"Parallelism": 1, "FailureAction": "rollback", "Order": "start-first"},
        "EndpointSpec": {"Mode": "vip", "Ports": [
            {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}
        ]},
        "Swarmr": {"Connections": {"Sticky": true}}
    }))
}

pub(super) fn new_task(number: u64, spec_version: u64, on: Option<NodeId>) -> NewTask {
    NewTask {
        id: task(number),
        service: WEB,
        slot: Slot::Replica(number),
        spec_version,
        node: on,
        desired: DesiredState::Running,
        gate: DefaultBox::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
        restarts: DefaultBox::default(),
    }
}

pub(super) fn authority(name: &str) -> Authority {
    Authority {
        root_pem: format!("{name} certificate"),
        key_pem: format!("{name} key"),
    }
}

/// Returns a sequence of operations that builds a cluster with every kind of object.
pub(super) fn setup_ops() -> Vec<Op> {
    let pool: Subnet = "10.0.0.0/16".parse().unwrap();
    vec![
        Op::InitCluster(Box::new(InitCluster {
            id: ClusterId::from_bits(1),
            spec: spec(json!({
                "Labels": {"owner": "us"},
                "CAConfig": {"NodeCertExpiry": 7_776_000_000_000_000_i64},
                "EncryptionConfig": {"AutoLockManagers": true},
                "Swarmr": {"RemoteAPI": {"Port": 2376}, "OperatorMounts": ["/mnt/shared"]}
            })),
            authority: authority("first"),
            join_tokens: JoinTokens {
                worker: "SWMTKN-1-digest-worker".to_owned(),
                manager: "SWMTKN-1-digest-manager".to_owned(),
            },
            unlock_key: Some(UnlockKey::from_bits([1, 2])),
            address_pools: vec![pool],
            subnet_prefix: 24,
            data_path_port: 4789,
            seed: 7,
            ingress: NetworkId::from_bits(1),
            first_node: add_node(1, Role::Manager),
            first_raft_id: 1,
        })),
        observe_ready(1, None),
        Op::AddNode(Box::new(add_node(2, Role::Worker))),
        observe_ready(2, Some(description("renamed"))),
        Op::CreateNetwork {
            id: network(),
            spec: Box::new(spec(json!({
                "Name": "app", "Attachable": true, "EnableIPv6": true,
                "IPAM": {"Config": [{"Subnet": "10.7.0.0/24"}]}
            }))),
        },
        Op::CreateConfig {
            id: ConfigId::from_bits(1),
            spec: Box::new(config("settings", "YQ==")),
        },
        Op::CreateSecret {
            id: SecretId::from_bits(1),
            spec: Box::new(secret_spec("password", b"hunter2")),
        },
        Op::CreateService {
            id: WEB,
            spec: Box::new(web("registry.example/web:1")),
            login: Some(RegistryAuth {
                registry: "registry.example".to_owned(),
                auth: secret(b"{\"username\":\"us\"}"),
            }),
        },
        Op::Plan(vec![
            Change::CreateTask(new_task(1, 8, Some(node(2)))),
            Change::CreateTask(new_task(2, 8, None)),
            Change::Assign {
                task: task(2),
                node: node(2),
            },
        ]),
        Op::Report(vec![TaskReport {
            node: node(2),
            task: task(1),
            state: TaskState::Running,
            at: Timestamp(5_000),
            message: "started".to_owned(),
            err: String::new(),
            container: Some(ContainerStatus {
                id: "ef".repeat(32).as_str().into(),
                pid: 77,
                exit_code: 0,
                takes_ipv6: true,
                open_ports: Vec::new(),
                detail: None,
            }),
        }]),
        Op::CreateClient {
            id: ClientId::from_bits(1),
            name: "alice".to_owned(),
            role: ClientRole::Operator,
            expires_at: Timestamp(2_000_000_000_000_000_000),
            namespaces: swarmr_spec::namespace::NamespaceRoles::default(),
        },
        Op::CreateToken(Box::new(JoinToken {
            id: TokenId::from_bits(1),
            label: "for the new rack".to_owned(),
            role: Role::Worker,
            text: "SWMTKN-1-digest-rack".to_owned(),
            created_at: Timestamp(6_000),
            expires_at: Some(Timestamp(2_000_000_000_000_000_000)),
            uses: Some(3),
            used: 0,
        })),
        Op::AddNodeByToken {
            token: TokenId::from_bits(1),
            node: Box::new(add_node(3, Role::Worker)),
        },
        Op::SetRegistry {
            name: "other.example".to_owned(),
            credential: Credential::Helper("cloud".to_owned()),
        },
        Op::ChangeRoot {
            version: 1,
            spec: Box::new(spec(
                json!({"EncryptionConfig": {"AutoLockManagers": true}}),
            )),
            change: Box::new(RootChange::Replace(NextRoot {
                authority: authority("second"),
                cross_signed_pem: "second certificate, signed by the first".to_owned(),
            })),
        },
        Op::CreateService {
            id: JOB,
            spec: Box::new(spec(json!({
                "Name": "report",
                "TaskTemplate": {"ContainerSpec": {"Image": "report:1"}},
                "Mode": {"ReplicatedJob": {"TotalCompletions": 2}},
                "Swarmr": {"Schedule": {"Cron": "0 3 * * *"}}
            }))),
            login: None,
        },
        Op::RunJob {
            id: JOB,
            request: RequestId::from_bits(1),
        },
    ]
}

pub(super) fn config(name: &str, data: &str) -> ConfigSpec {
    spec(json!({"Name": name, "Data": data}))
}

pub(super) fn secret_spec(name: &str, data: &'static [u8]) -> SecretSpec {
    SecretSpec {
        name: name.to_owned(),
        data: secret(data),
        ..SecretSpec::default()
    }
}
