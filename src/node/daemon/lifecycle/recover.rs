//! Recovers a cluster from one manager after a permanent loss of quorum.

use std::sync::Arc;
use std::time::Duration;

use swarmr_control::daemon::{InitRequest, LifecycleError};
use swarmr_manager::Manager;
use swarmr_manager::force_new_cluster::{self, Left};
use swarmr_raft::ReadError;
use swarmr_spec::network::Subnet;
use swarmr_spec::{Availability, NodeId, Role};
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::command::AddNode;
use swarmr_state::{ClusterVersion, State};
use tokio::time::timeout;

use super::{failed, invalid};
use crate::Daemon;
use crate::host::address;
use crate::node::{Node, group};
use crate::storage::disk::Settings;

/// Deadline for the quorum check. A live majority responds sooner, even during an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

impl Daemon {
    /// Makes this manager the only one, with the state on its disk. Containers on all nodes keep
    /// running.
    pub(crate) async fn recover_cluster(
        &self,
        request: &InitRequest,
    ) -> Result<NodeId, LifecycleError> {
        let _guard = self.lifecycle.write().await;
        let Some(node) = self.node.borrow().clone() else {
            return Err(LifecycleError::NotMember);
        };
        let Some(manager) = node.manager() else {
            return Err(LifecycleError::Invalid(
                "this node is a worker and has no copy of the cluster state: run this command on a remaining \
                 manager, or restore a backup"
                    .to_owned(),
            ));
        };
        refuse_changes(request, &node.settings(), &self.states.borrow().clone())?;
        let others = manager.store().status().members.len() > 1;
        if others && has_quorum(&node, &manager).await {
            return Err(LifecycleError::Unsafe(
                "the managers have a quorum, so there is nothing to recover. To remove permanently lost managers, \
                 use swarmr node demote and swarmr node rm --force"
                    .to_owned(),
            ));
        }
        let previous = manager.raft_id();
        drop(manager);
        node.halt_manager().await;
        let recovered = self.force_single_manager(&node, previous).await;
        if let Err(reason) = recovered {
            // Restart the manager on its old log, without a quorum, unless the new log has already
            // replaced it.
            let in_place = swarmr_raft::member_of(&self.disk.raft()).or(node.settings().raft_id);
            let raft_id = in_place.unwrap_or(previous);
            if let Err(error) = node.start_manager(raft_id).await {
                tracing::error!(error = format!("{error:#}"), "cannot restart the manager");
            }
            return Err(failed(reason));
        }
        self.wait_until_ready(node.id).await;
        Ok(node.id)
    }

    async fn force_single_manager(&self, node: &Arc<Node>, previous: u64) -> anyhow::Result<()> {
        let settings = node.settings();
        let addr = settings.advertise.to_string();
        let me = AddNode {
            id: node.id,
            role: Role::Manager,
            availability: Availability::Active,
            addr: addr.clone(),
            data_path_addr: settings.data_path_addr,
            description: self.engine.describe().await?,
        };
        let log = self.disk.raft();
        let into = self.disk.next_raft();
        let now = self.clock.now();
        // The other managers are dropped, so the cluster adopts the newest cluster version that
        // this manager supports.
        self.disk.raise_level(ClusterVersion::NEWEST)?;
        self.disk.reencrypt()?;
        let sealing = self.disk.keyring().sealing()?;
        let begun = tokio::task::spawn_blocking(move || {
            let left = Left::Log {
                dir: &log,
                raft_id: previous,
            };
            force_new_cluster::begin(left, &into, sealing.as_ref(), me, now)
        });
        let raft_id = begun.await??;
        // From here on, a restart uses the new log.
        node.update_settings(|settings| settings.raft_id = Some(raft_id))?;
        node.start_manager(raft_id).await?;
        let only = ManagerAddr {
            node: node.id,
            addr,
        };
        node.set_managers(vec![only])
    }
}

/// Rejects options that would change the node's addresses or the cluster's network settings, which
/// a recovery keeps. Clients send defaults for omitted options, so only non-default values count as
/// a requested change.
fn refuse_changes(
    request: &InitRequest,
    settings: &Settings,
    state: &State,
) -> Result<(), LifecycleError> {
    fn keep<T: PartialEq + ToString>(
        option: &str,
        current: T,
        requested: Option<T>,
    ) -> Result<(), LifecycleError> {
        match requested.filter(|requested| *requested != current) {
            None => Ok(()),
            Some(requested) => Err(LifecycleError::Invalid(format!(
                "--force-new-cluster cannot change {option} from {} to {}; omit the option",
                current.to_string(),
                requested.to_string()
            ))),
        }
    }
    let interfaces = address::interfaces();
    let listen = |text| address::listen(text, &interfaces).map_err(invalid);
    let requested = listen(&request.listen_addr)?;
    let default = listen("")?;
    keep(
        "--listen-addr",
        settings.listen,
        (requested != default).then_some(requested),
    )?;
    if !request.advertise_addr.is_empty() {
        let requested = address::advertise(&request.advertise_addr, settings.listen, &interfaces);
        keep(
            "--advertise-addr",
            settings.advertise,
            Some(requested.map_err(invalid)?),
        )?;
    }
    if !request.data_path_addr.is_empty() {
        let requested =
            address::data_path(&request.data_path_addr, settings.advertise, &interfaces);
        keep(
            "--data-path-addr",
            settings.data_path_addr,
            Some(requested.map_err(invalid)?),
        )?;
    }
    let Some(cluster) = state.cluster() else {
        return Ok(());
    };
    let port = Some(request.data_path_port).filter(|port| *port != 0);
    keep("--data-path-port", cluster.data_path_port, port)?;
    // Docker's client always sends a mask length, so check it only if a pool is given too.
    if !request.address_pools.is_empty() {
        let list = |pools: &[Subnet]| {
            pools
                .iter()
                .map(Subnet::to_string)
                .collect::<Vec<_>>()
                .join(",")
        };
        keep(
            "--default-addr-pool",
            list(&cluster.address_pools),
            Some(list(&request.address_pools)),
        )?;
        let length = Some(request.subnet_prefix).filter(|length| *length != 0);
        keep(
            "--default-addr-pool-mask-length",
            cluster.subnet_prefix,
            length,
        )?;
    }
    Ok(())
}

/// Returns whether the managers have a quorum. Uses a read that a majority confirms, because a
/// leader's lease briefly outlives its quorum. Also queries the other managers directly: they may
/// have a leader, but this manager sends no Raft requests until its identity is verified (see
/// `identity_check`).
pub(super) async fn has_quorum(node: &Node, manager: &Manager) -> bool {
    let raft = manager.store().raft();
    let read_barrier = async {
        match raft.read_barrier_confirmed().await {
            Err(ReadError::NotLeader { .. }) => raft.read_barrier_anywhere().await,
            response => response,
        }
    };
    let (local_read, remote_check) = tokio::join!(
        timeout(QUORUM_TIMEOUT, read_barrier),
        timeout(QUORUM_TIMEOUT, group::is_member(node, manager.raft_id())),
    );
    matches!(local_read, Ok(Ok(_))) || matches!(remote_check, Ok(Some(true)))
}
