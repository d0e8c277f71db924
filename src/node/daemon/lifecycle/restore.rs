//! Restores a cluster from a backup on this node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use swarmr_control::daemon::{LifecycleError, RestoreRequest};
use swarmr_manager::authority;
use swarmr_manager::force_new_cluster::{self, Left};
use swarmr_manager::peers::ask;
use swarmr_net::error_chain;
use swarmr_net::identity::{NodeIdentity, NodeKey};
use swarmr_net::quic::{Credentials, Endpoint, Pool, PoolOptions};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_spec::{Availability, NodeId, Role};
use swarmr_state::command::AddNode;
use swarmr_state::{Cluster, ClusterVersion, State};

use super::recover::has_quorum;
use super::{ResolvedAddresses, bind, failed};
use crate::node::fresh_id;
use crate::storage::disk::Settings;
use crate::{Daemon, STOP_DEADLINE};

const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

impl Daemon {
    pub(crate) async fn restore_cluster(
        &self,
        request: RestoreRequest,
    ) -> Result<NodeId, LifecycleError> {
        let _guard = self.lifecycle.write().await;
        let addresses = ResolvedAddresses::find(
            &request.listen_addr,
            &request.advertise_addr,
            &request.data_path_addr,
        )?;
        let manager = self.node.borrow().as_ref().and_then(|node| node.manager());
        let has_lost_log = manager.is_some_and(|it| it.store().status().last_log.is_none());
        if self.disk.is_lost() || has_lost_log {
            self.abandon_cluster().await?;
        }
        self.ensure_not_member()?;
        let addr = addresses.advertise.to_string();
        let id = request
            .instead_of
            .or_else(|| manager_at(&request.state, &addr))
            .unwrap_or_else(|| NodeId::from_bits(fresh_id()));
        let cluster = request.state.cluster();
        let cluster = cluster.ok_or_else(|| failed("the backup contains no cluster"))?;
        let (identity, certificates_since) = identity(cluster, id).map_err(failed)?;
        let credentials =
            Credentials::new(identity.clone()).map_err(|error| failed(error_chain(&error)))?;
        let endpoint = bind(|| Endpoint::bind(addresses.listen, credentials.clone())).await?;
        check_old_cluster_is_down(&endpoint, &request.state, &addr).await?;
        let me = AddNode {
            id,
            role: Role::Manager,
            availability: Availability::Active,
            addr,
            data_path_addr: addresses.data_path_addr,
            description: self.engine.describe().await.map_err(failed)?,
        };
        self.reset_state(ClusterVersion::NEWEST)?;
        let into = self.disk.next_raft();
        let now = self.clock.now();
        let recovery_source = Left::Backup {
            term: request.backup.term,
            state: Box::new(request.state),
        };
        let sealing = self.disk.keyring().sealing();
        let sealing = sealing.map_err(failed)?;
        let bootstrapped = tokio::task::spawn_blocking(move || {
            force_new_cluster::begin(recovery_source, &into, sealing.as_ref(), me, now)
        });
        let bootstrapped = bootstrapped.await.map_err(failed)?;
        let started = match bootstrapped {
            Ok(raft_id) => {
                let settings = Settings {
                    certificates_since,
                    ..addresses.settings(id, raft_id)
                };
                self.start_cluster(endpoint, Arc::new(identity), settings, None)
                    .await
            }
            Err(error) => Err(error.into()),
        };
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

    /// Forgets a membership that exists only in memory, as a restart of the daemon would. Unlike
    /// `leave`, it keeps the containers and networks, which the restored cluster adopts.
    async fn abandon_cluster(&self) -> Result<(), LifecycleError> {
        let node = self.node.borrow().clone();
        if let Some(node) = node {
            if let Some(manager) = node.manager()
                && manager.store().status().members.len() != 1
                && has_quorum(&node, &manager).await
            {
                return Err(LifecycleError::Unsafe(
                    "this manager has lost its state directory, but the cluster has a quorum, and a restore would \
                     split it: run swarmr leave --force, then swarmr join"
                        .to_owned(),
                ));
            }
            tracing::warn!("the state directory was lost: stopping this node to restore a backup");
            self.node.send_replace(None);
            node.stop(STOP_DEADLINE).await;
            self.states.send_replace(Arc::default());
        }
        self.locked.store(false, Ordering::Relaxed);
        self.original.send_replace(None);
        Ok(())
    }
}

/// Fails if one of the backup's managers leads a quorum, because the restored cluster would depose it.
async fn check_old_cluster_is_down(
    endpoint: &Endpoint,
    state: &State,
    own_addr: &str,
) -> Result<(), LifecycleError> {
    let pool = Pool::new(endpoint, PoolOptions::default());
    // Only a leader with a quorum answers this.
    let request = ControlRequest::IsMember { raft_id: 0 };
    let managers = Vec::from_iter(
        state
            .nodes()
            .filter(|it| it.is_manager() && it.addr != own_addr),
    );
    let calls = Vec::from_iter(
        managers
            .iter()
            .map(|it| ask(&pool, it.id, &it.addr, &request, LEADER_TIMEOUT)),
    );
    let responses = join_all(calls).await;
    match responses
        .iter()
        .position(|it| matches!(it, Ok(ControlResponse::Member(_))))
    {
        Some(leader) => Err(LifecycleError::Unsafe(format!(
            "the backup's cluster is running, with its leader at {}, and a restore would replace it: \
             stop its managers first, or rehearse on a network that cannot reach them",
            managers[leader].addr
        ))),
        None => Ok(()),
    }
}

/// Returns the manager that the backup records at `addr`.
fn manager_at(state: &State, addr: &str) -> Option<NodeId> {
    let mut managers = state.nodes().filter(|node| node.is_manager());
    managers.find(|node| node.addr == addr).map(|node| node.id)
}

/// Issues a manager certificate from the backup's CA. Also returns the log index of the latest
/// certificate change that it reflects.
fn identity(cluster: &Cluster, node: NodeId) -> anyhow::Result<(NodeIdentity, u64)> {
    let key = NodeKey::generate()?;
    let csr = key.csr()?;
    let issued = authority::issue(cluster, &csr, node, (Role::Manager, None), None)?;
    let identity = NodeIdentity::from_pem(&issued.chain_pem, key, &issued.roots_pem)?;
    Ok((identity, issued.since))
}
