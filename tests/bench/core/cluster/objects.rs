//! The nodes, services and reports of the benchmark cluster.

use std::net::Ipv4Addr;

use swarmr_spec::policy::UpdateConfig;
use swarmr_spec::service::{
    Placement, PlacementPreference, Replicated, ResourceRequirements, Resources, SpreadOver,
};
use swarmr_spec::{
    Availability, ClusterId, ClusterSpec, Mode, NetworkId, NodeId, Role, ServiceSpec, TaskId,
    Timestamp,
};
use swarmr_state::Op;
use swarmr_state::command::{AddNode, InitCluster, TaskReport};
use swarmr_state::objects::cluster::{Authority, JoinTokens};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::{ContainerStatus, TaskState};

pub(super) const CPU: i64 = 1_000_000_000;
const GIB: i64 = 1 << 30;

pub(super) fn init() -> Op {
    Op::InitCluster(Box::new(InitCluster {
        id: ClusterId::from_bits(1),
        spec: ClusterSpec::default(),
        authority: Authority {
            root_pem: String::new(),
            key_pem: String::new(),
        },
        join_tokens: JoinTokens {
            worker: String::new(),
            manager: String::new(),
        },
        unlock_key: None,
        address_pools: vec!["10.0.0.0/8".parse().expect("a subnet")],
        subnet_prefix: 16,
        data_path_port: 4789,
        seed: 7,
        ingress: NetworkId::from_bits(1),
        first_node: AddNode {
            role: Role::Manager,
            ..add_node(1)
        },
        first_raft_id: 1,
    }))
}

pub(super) fn add_node(id: u128) -> AddNode {
    AddNode {
        id: NodeId::from_bits(id),
        role: Role::Worker,
        availability: Availability::Active,
        addr: "192.0.2.1:2377".to_owned(),
        data_path_addr: Ipv4Addr::new(192, 0, 2, 1),
        description: NodeDescription {
            hostname: "first".to_owned(),
            architecture: "x86_64".to_owned(),
            os: "linux".to_owned(),
            nano_cpus: 64 * CPU,
            memory_bytes: 256 * GIB,
            release: Some(Release::of_this_program()),
            ..NodeDescription::default()
        },
    }
}

/// Returns a service that reserves some CPU and memory, is constrained to two thirds of the nodes,
/// and spreads over three zones.
pub(super) fn service(name: &str, replicas: u64) -> ServiceSpec {
    let mut spec = ServiceSpec {
        name: name.to_owned(),
        mode: Mode::Replicated(Replicated {
            replicas: Some(replicas),
        }),
        update_config: Some(UpdateConfig {
            parallelism: 100,
            ..UpdateConfig::default()
        }),
        ..ServiceSpec::default()
    };
    let template = &mut spec.task_template;
    template.container_spec.image = "web:1".to_owned();
    template.resources = Some(ResourceRequirements {
        reservations: Some(Resources {
            nano_cpus: CPU / 10,
            memory_bytes: GIB / 2,
            ..Resources::default()
        }),
        ..Default::default()
    });
    template.placement = Some(Placement {
        constraints: vec!["node.labels.kind!=slow".to_owned()],
        preferences: vec![PlacementPreference {
            spread: Some(SpreadOver {
                spread_descriptor: "node.labels.zone".to_owned(),
            }),
        }],
        ..Placement::default()
    });
    spec
}

pub(super) fn report(node: NodeId, task: TaskId, state: TaskState, at: Timestamp) -> TaskReport {
    TaskReport {
        node,
        task,
        state,
        at,
        message: "started".to_owned(),
        err: String::new(),
        container: Some(ContainerStatus {
            id: format!("{:064x}", task.bits()).as_str().into(),
            pid: 4242,
            exit_code: 0,
            takes_ipv6: false,
            open_ports: Vec::new(),
            detail: None,
        }),
    }
}
