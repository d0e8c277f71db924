//! Initializes a single-node cluster.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use swarmr_control::daemon::{InitRequest, LifecycleError};
use swarmr_net::error_chain;
use swarmr_net::identity::{Ca, NodeIdentity, NodeKey, Role as CertificateRole, Token};
use swarmr_net::quic::{Credentials, Endpoint};
use swarmr_spec::network::{DEFAULT_POOL, Subnet};
use swarmr_spec::{ClusterId, Nanos, NetworkId, NodeId, Role, UnlockKey};
use swarmr_state::command::{AddNode, InitCluster};
use swarmr_state::objects::certificate::USUAL_LIFE;
use swarmr_state::objects::cluster::{Authority, JoinTokens};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{ClusterVersion, State};
use tokio::time::timeout;

use super::{ResolvedAddresses, bind, failed};
use crate::node::{Node, fresh_id};
use crate::storage::disk::Settings;
use crate::{Daemon, STOP_DEADLINE};

const FIRST_RAFT_ID: u64 = 1;
/// Deadline for the first node to be marked ready by its own manager.
const READY_DEADLINE: Duration = Duration::from_secs(5);
const DEFAULT_DATA_PATH_PORT: u16 = 4789;

impl Daemon {
    pub(crate) async fn init_cluster(
        &self,
        mut request: InitRequest,
    ) -> Result<NodeId, LifecycleError> {
        let _guard = self.lifecycle.write().await;
        self.ensure_not_member()?;
        let addresses = ResolvedAddresses::find(
            &request.listen_addr,
            &request.advertise_addr,
            &request.data_path_addr,
        )?;
        self.engine
            .check_floating_ips_unused(request.spec.entry_point(), &State::default())
            .await
            .map_err(|rejected| LifecycleError::Invalid(rejected.to_string()))?;
        let cluster = ClusterId::from_bits(fresh_id());
        let id = NodeId::from_bits(fresh_id());
        let lifetime = &mut request.spec.ca_config.node_cert_expiry;
        *lifetime = lifetime
            .filter(|lifetime| *lifetime > Nanos::ZERO)
            .or(self.certificate_life);
        let lifetime = lifetime.unwrap_or(USUAL_LIFE);
        let (authority, identity) =
            create_ca_and_identity(cluster, id, lifetime).map_err(failed)?;
        let settings = addresses.settings(id, FIRST_RAFT_ID);
        let credentials =
            Credentials::new(identity.clone()).map_err(|error| failed(error_chain(&error)))?;
        let endpoint = bind(|| Endpoint::bind(addresses.listen, credentials.clone())).await?;
        let description = self.engine.describe().await.map_err(failed)?;
        self.reset_state(ClusterVersion::NEWEST)?;
        let token = || Token::generate(authority.digest()).to_string();
        let subnet_prefix = Subnet::prefix_in(&request.address_pools, request.subnet_prefix);
        let is_locked = request.spec.locks_managers();
        let unlock_key = is_locked.then(|| UnlockKey::from_bits([fresh_id(), fresh_id()]));
        let init = InitCluster {
            id: cluster,
            spec: request.spec,
            authority: Authority {
                root_pem: authority.root_pem().to_owned(),
                key_pem: authority.key_pem(),
            },
            join_tokens: JoinTokens {
                worker: token(),
                manager: token(),
            },
            unlock_key,
            address_pools: if request.address_pools.is_empty() {
                vec![DEFAULT_POOL]
            } else {
                request.address_pools
            },
            subnet_prefix,
            data_path_port: if request.data_path_port == 0 {
                DEFAULT_DATA_PATH_PORT
            } else {
                request.data_path_port
            },
            seed: rand::random(),
            ingress: NetworkId::from_bits(fresh_id()),
            first_node: AddNode {
                id,
                role: Role::Manager,
                availability: request.availability,
                addr: addresses.advertise.to_string(),
                data_path_addr: addresses.data_path_addr,
                description,
            },
            first_raft_id: FIRST_RAFT_ID,
        };
        let started = self
            .start_cluster(endpoint, Arc::new(identity), settings, Some(init))
            .await;
        match started {
            Ok(node) => {
                self.node.send_replace(Some(node));
                self.wait_until_ready(id).await;
                Ok(id)
            }
            Err(error) => {
                self.clear_failed_attempt();
                Err(failed(error))
            }
        }
    }

    /// Waits until the node is ready, because clients deploy work as soon as the cluster exists.
    pub(super) async fn wait_until_ready(&self, id: NodeId) {
        let mut states = self.states.subscribe();
        let ready = states.wait_for(|state| {
            let node = state.node(id);
            node.is_some_and(|node| node.status.state == NodeState::Ready)
        });
        if timeout(READY_DEADLINE, ready).await.is_err() {
            tracing::warn!("this node is not ready yet");
        }
    }

    /// Starts the first node of a cluster. With `init`, also creates the cluster; otherwise it must
    /// be on disk already.
    pub(super) async fn start_cluster(
        &self,
        endpoint: Endpoint,
        identity: Arc<NodeIdentity>,
        settings: Settings,
        init: Option<InitCluster>,
    ) -> anyhow::Result<Arc<Node>> {
        let advertise = settings.advertise.to_string();
        let node = self
            .start_node(endpoint, identity.clone(), settings.clone())
            .await?;
        let started = match (node.manager(), init) {
            (Some(manager), Some(init)) => manager
                .initialize(&advertise, init)
                .await
                .map_err(anyhow::Error::msg),
            (Some(_), None) => Ok(()),
            (None, _) => Err(anyhow!("the manager did not start")),
        };
        // Save the identity and settings only once the cluster exists, because a restart resumes
        // from them.
        let saved = started.and_then(|()| {
            self.disk.save_identity(&identity)?;
            self.disk.save_settings(&settings)?;
            node.sync_autolock()
        });
        if let Err(error) = saved {
            node.stop(STOP_DEADLINE).await;
            return Err(error);
        }
        Ok(node)
    }
}

/// Creates a new cluster's CA and its first node's certificate.
fn create_ca_and_identity(
    cluster: ClusterId,
    node: NodeId,
    lifetime: Nanos,
) -> anyhow::Result<(Ca, NodeIdentity)> {
    let now = SystemTime::now();
    let cluster = cluster.to_string();
    let node = node.to_string();
    let authority = Ca::create(&cluster, now)?;
    let key = NodeKey::generate()?;
    let csr = key.csr()?;
    let chain_pem = authority.issue(
        &csr,
        &node,
        CertificateRole::Manager,
        &cluster,
        lifetime.to_std(),
        now,
    )?;
    let identity = NodeIdentity::from_pem(&chain_pem, key, authority.root_pem())?;
    Ok((authority, identity))
}
