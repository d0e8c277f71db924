//! Cluster membership of this node: init, join, resuming after a restart, recovery and leave.

pub(crate) mod clone_detection;
mod init;
mod join;
mod leave;
mod recover;
mod restore;
mod shutdown;
mod unlock;

use std::fmt::Display;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_control::daemon::LifecycleError;
use swarmr_net::error_chain;
use swarmr_net::identity::NodeIdentity;
use swarmr_net::quic::{BindError, Credentials, Endpoint};
use swarmr_spec::NodeId;
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::objects::host_network::HostAddress;
use tokio::time::Instant;

use crate::Daemon;
use crate::host::address::{self, AddressError};
use crate::node::readdress::readdress;
use crate::node::{Node, NodeParts, twin};
use crate::storage::disk::Settings;

/// How long to wait for the port to be released after leaving a cluster.
const RELEASE_DEADLINE: Duration = Duration::from_secs(1);
const RELEASE_POLL: Duration = Duration::from_millis(20);

/// A node's listen and advertise addresses.
struct Addresses {
    listen: SocketAddr,
    advertise: Option<SocketAddr>,
}

impl Daemon {
    /// Rejoins the cluster that the state directory records, after a restart. If it records none, the
    /// host gives up the floating IP addresses that it has kept from an earlier one.
    pub(crate) async fn resume(&self) -> anyhow::Result<()> {
        let Some(mut settings) = self.disk.load_settings()? else {
            self.engine.release_floating_ips().await;
            return Ok(());
        };
        if self.disk.keyring().is_locked() {
            self.wait_for_key();
            return Ok(());
        }
        if settings.twin_of.is_some() {
            self.original.send_replace(settings.twin_of);
            return Ok(());
        }
        let is_worker = settings.raft_id.is_none();
        if is_worker {
            // A crash during a demotion may have left a log behind.
            self.disk.clear_raft()?;
        }
        self.disk.reencrypt()?;
        if is_worker {
            self.disk.discard_previous_key()?;
            self.disk.keyring().remove_lock()?;
        }
        let Some(identity) = self.disk.load_identity()? else {
            self.engine.release_floating_ips().await;
            return Ok(());
        };
        let saved = settings.clone();
        let host = self.engine.host().borrow().network.addresses.clone();
        readdress(&mut settings, &host);
        let endpoint = Endpoint::bind(
            settings.listen,
            Credentials::new(identity.clone()).context("unusable certificate")?,
        )
        .map_err(|error| anyhow::anyhow!(port_busy(&error)))?;
        let id = identity
            .node_id()
            .parse()
            .context("the certificate has no valid node ID")?;
        if may_be_clone(&saved, &settings, &host)
            && twin::answers_at(&endpoint, id, saved.advertise).await
        {
            endpoint.close(RELEASE_DEADLINE).await;
            let cluster = identity.cluster_id().parse();
            let cluster = cluster.context("the certificate has no valid cluster ID")?;
            return self.start_as_clone(cluster, saved).await;
        }
        if settings != saved {
            self.disk.save_settings(&settings)?;
        }
        let node = self
            .start_node(endpoint, Arc::new(identity), settings)
            .await?;
        self.node.send_replace(Some(node));
        Ok(())
    }

    async fn start_node(
        &self,
        endpoint: Endpoint,
        identity: Arc<NodeIdentity>,
        settings: Settings,
    ) -> anyhow::Result<Arc<Node>> {
        Node::start(NodeParts {
            endpoint,
            identity,
            settings,
            disk: &self.disk,
            engine: &self.engine,
            upgrades: self.upgrades.clone(),
            clock: self.clock.clone(),
            raft_timing: self.raft_timing,
            states: self.states.clone(),
            original: self.original.clone(),
        })
        .await
    }

    fn ensure_not_member(&self) -> Result<(), LifecycleError> {
        if self.node.borrow().is_some() || self.is_locked() || self.original().is_some() {
            Err(LifecycleError::AlreadyMember)
        } else {
            Ok(())
        }
    }

    /// Clears the state directory and sets its cluster version to `level`, so that nothing from an
    /// interrupted attempt ends up in the new cluster.
    fn reset_state(&self, level: ClusterVersion) -> Result<(), LifecycleError> {
        let cleared = self.disk.clear_all();
        cleared
            .and_then(|()| self.disk.raise_level(level))
            .map_err(failed)
    }

    /// Clears the state directory after a failed attempt, so that the next start does not resume
    /// it.
    fn clear_failed_attempt(&self) {
        if let Err(error) = self.disk.clear_all() {
            tracing::error!(
                error = format!("{error:#}"),
                "cannot clean up the state directory after a failed attempt"
            );
        }
    }
}

/// Returns whether a node must look for its twin before it starts: if its address has changed, or if
/// it is the only manager, whom no leader checks, and is not on the host that has its address.
fn may_be_clone(saved: &Settings, now: &Settings, host: &[HostAddress]) -> bool {
    let address = saved.advertise.ip();
    let is_here = if address.is_loopback() {
        now.listen.port() == saved.advertise.port()
    } else {
        host.iter().any(|it| it.address == address)
    };
    let is_only_manager = saved.raft_id.is_some() && saved.managers.len() == 1;
    now.advertise != saved.advertise || (is_only_manager && !is_here)
}

/// The addresses of a cluster's first node.
struct ResolvedAddresses {
    listen: SocketAddr,
    advertise: SocketAddr,
    data_path_addr: Ipv4Addr,
}

impl ResolvedAddresses {
    fn find(listen: &str, advertise: &str, data_path: &str) -> Result<Self, LifecycleError> {
        let addresses = addresses(listen, advertise)?;
        let interfaces = address::interfaces();
        let advertise = match addresses.advertise {
            Some(advertise) => advertise,
            None => address::advertise("", addresses.listen, &interfaces).map_err(invalid)?,
        };
        Ok(Self {
            listen: addresses.listen,
            advertise,
            data_path_addr: address::data_path(data_path, advertise, &interfaces)
                .map_err(invalid)?,
        })
    }

    fn settings(&self, id: NodeId, raft_id: u64) -> Settings {
        Settings {
            listen: self.listen,
            advertise: self.advertise,
            data_path_addr: self.data_path_addr,
            raft_id: Some(raft_id),
            managers: vec![ManagerAddr {
                node: id,
                addr: self.advertise.to_string(),
            }],
            certificates_since: 0,
            twin_of: None,
            advertise_interface: address::interface_of(self.advertise.ip()),
            former_addresses: Vec::new(),
            data_path_interface: address::interface_of(self.data_path_addr.into()),
        }
    }
}

fn addresses(listen: &str, advertise: &str) -> Result<Addresses, LifecycleError> {
    let interfaces = address::interfaces();
    let listen = address::listen(listen, &interfaces).map_err(invalid)?;
    let advertise = if advertise.is_empty() {
        None
    } else {
        Some(address::advertise(advertise, listen, &interfaces).map_err(invalid)?)
    };
    Ok(Addresses { listen, advertise })
}

/// Binds the port, retrying briefly because connections of a cluster that was just left may still
/// hold it.
async fn bind(open: impl Fn() -> Result<Endpoint, BindError>) -> Result<Endpoint, LifecycleError> {
    let until = Instant::now() + RELEASE_DEADLINE;
    loop {
        match open() {
            Err(error)
                if error.source.kind() == io::ErrorKind::AddrInUse && Instant::now() < until =>
            {
                tokio::time::sleep(RELEASE_POLL).await;
            }
            result => {
                return result.map_err(|error| LifecycleError::Failed(port_busy(&error)));
            }
        }
    }
}

fn port_busy(error: &BindError) -> String {
    format!(
        "{}. Another process may be using that UDP port (see ss -ulpn): stop it, or choose another port with \
         --listen-addr",
        error_chain(error)
    )
}

fn invalid(error: AddressError) -> LifecycleError {
    LifecycleError::Invalid(error.to_string())
}

fn failed(reason: impl Display) -> LifecycleError {
    // The alternate form includes the causes of an `anyhow::Error`.
    LifecycleError::Failed(format!("{reason:#}"))
}
