//! Builders of operations, for the tests of all crates.

use std::net::Ipv4Addr;

use swarmr_spec::network::Subnet;
use swarmr_spec::{Availability, ClusterId, ClusterSpec, NetworkId, NodeId, Role};

use crate::command::{AddNode, InitCluster};
use crate::objects::cluster::{Authority, JoinTokens};
use crate::objects::level::Release;
use crate::objects::node::NodeDescription;

/// Returns the operation that creates a cluster with `first_node` as its only manager.
pub fn begun_by(first_node: AddNode) -> InitCluster {
    let pool: Subnet = "10.0.0.0/24".parse().expect("a subnet");
    InitCluster {
        id: ClusterId::from_bits(1),
        spec: ClusterSpec::default(),
        authority: Authority {
            root_pem: "root".to_owned(),
            key_pem: "key".to_owned(),
        },
        join_tokens: JoinTokens {
            worker: "worker".to_owned(),
            manager: "manager".to_owned(),
        },
        unlock_key: None,
        address_pools: vec![pool],
        subnet_prefix: 28,
        data_path_port: 4789,
        seed: 7,
        ingress: NetworkId::from_bits(1),
        first_node,
        first_raft_id: 1,
    }
}

/// Returns the operation that adds the node `n{id}`, which has four CPUs.
pub fn add_node(id: u128, role: Role) -> AddNode {
    AddNode {
        id: NodeId::from_bits(id),
        role,
        availability: Availability::Active,
        addr: "192.0.2.1:2377".to_owned(),
        data_path_addr: Ipv4Addr::new(192, 0, 2, 1),
        description: NodeDescription {
            hostname: format!("n{id}"),
            nano_cpus: 4_000_000_000,
            release: Some(Release::of_this_program()),
            ..NodeDescription::default()
        },
    }
}
