//! A simulated agent's join, and the protocols that it serves.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use swarmr_net::identity::{NodeIdentity, NodeKey, Token};
use swarmr_net::quic::{
    Access, Connection, Endpoint, Pool, PoolOptions, Router, be_measured, call, serve_calls,
};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::join::{AdmitReply, AdmitRequest, JoinReply, JoinRequest};
use swarmr_protocol::{ADMIT, ANSWER_BYTES_MAX, CONTROL, GOSSIP, JOIN, PATH};
use swarmr_spec::{Availability, NodeId};
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::encoding::codec;
use swarmr_state::objects::host_network::{HostAddress, HostNetwork};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::tunnel::TunnelEnd;

use super::Shared;

/// The deadlines of a real join.
const DIAL_DEADLINE: Duration = Duration::from_secs(5);
const RESPONSE_DEADLINE: Duration = Duration::from_secs(20);
/// Managers limit handshakes by source address, so each agent has its own, counted from here.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

/// An agent that has been admitted.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) addr: String,
    pub(super) description: NodeDescription,
    pub(super) pool: Pool,
    pub(super) managers: Vec<ManagerAddr>,
}

pub(super) async fn join(
    number: u32,
    token: String,
    manager: String,
    shared: Arc<Shared>,
) -> Result<Node> {
    let ip = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number);
    let endpoint = Endpoint::bind_anonymous((ip, 0).into())?;
    let key = NodeKey::generate()?;
    let digest = *Token::parse(&token)?.digest();
    let connection = endpoint.connect_pinned(manager.as_str(), digest, JOIN, DIAL_DEADLINE);
    let csr_pem = key.csr()?;
    let request = codec::encode(&JoinRequest { token, csr_pem })?;
    let grant = match codec::decode(&send_request(connection.await?, request).await?)? {
        JoinReply::Granted(grant) => grant,
        refusal => bail!("agent {number} got no certificate: {refusal:?}"),
    };
    let identity = NodeIdentity::from_pem(&grant.chain_pem, key, &grant.roots_pem)?;
    endpoint.adopt(identity)?;
    let id = grant.node;
    let gossip = shared.gossip.clone();
    let router = Router::new()
        .route(CONTROL, Access::Node, serve_control)
        .route(PATH, Access::Node, be_measured)
        .route(GOSSIP, Access::Node, move |it| gossip.clone().read(id, it));
    endpoint.serve(router)?;

    let addr = endpoint.local_addr()?.to_string();
    let description = describe(number, ip)?;
    let request = codec::encode(&AdmitRequest {
        addr: addr.clone(),
        data_path_addr: ip,
        availability: Availability::Active,
        description: description.clone(),
    })?;
    let connection = endpoint.connect_any_manager(manager.as_str(), ADMIT, DIAL_DEADLINE);
    let managers = match codec::decode(&send_request(connection.await?, request).await?)? {
        AdmitReply::Admitted { managers } => managers,
        refusal => bail!("agent {number} was not admitted: {refusal:?}"),
    };
    Ok(Node {
        id,
        addr,
        description,
        pool: Pool::new(&endpoint, PoolOptions::default()),
        managers,
    })
}

async fn send_request(connection: Connection, request: Vec<u8>) -> Result<Bytes> {
    let response = call(
        &connection,
        request.into(),
        RESPONSE_DEADLINE,
        ANSWER_BYTES_MAX,
    );
    Ok(response.await?)
}

async fn serve_control(connection: Connection) {
    serve_calls(connection, 1, ANSWER_BYTES_MAX, |_, request| async move {
        let response = match codec::decode(&request) {
            Ok(ControlRequest::Ping) => ControlResponse::Done,
            _ => ControlResponse::Refused("this node is simulated".to_owned()),
        };
        Bytes::from(codec::encode(&response).unwrap_or_default())
    })
    .await;
}

fn describe(number: u32, ip: Ipv4Addr) -> Result<NodeDescription> {
    Ok(NodeDescription {
        hostname: format!("agent{number}"),
        architecture: "x86_64".to_owned(),
        os: "linux".to_owned(),
        nano_cpus: 8_000_000_000,
        memory_bytes: 32 << 30,
        tunnel: Some(TunnelEnd {
            port: 51_820,
            keys: vec![format!("{number:064x}").try_into()?],
        }),
        release: Some(Release::of_this_program()),
        host_network: HostNetwork {
            addresses: vec![HostAddress {
                address: ip.into(),
                device: "eth0".to_owned(),
            }],
            data_path_addr: Some(ip),
            ..HostNetwork::default()
        },
        ..NodeDescription::default()
    })
}
