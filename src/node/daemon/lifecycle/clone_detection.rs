//! Handles this host being a clone of another node, as when a VM's image was copied after it had
//! joined. A clone does not participate until it leaves and joins as a new node. It reports its
//! presence to the managers, so that they can show it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use swarmr_control::daemon::LifecycleError;
use swarmr_net::quic::{Credentials, Endpoint};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{FRAME_BYTES_MAX, SESSION};
use swarmr_spec::ClusterId;
use swarmr_state::assignment::{ManagerAddr, Stamp};
use swarmr_state::encoding::codec;
use swarmr_state::objects::node::NodeDescription;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::storage::disk::Settings;
use crate::{Daemon, STOP_DEADLINE};

/// Interval between reports. Managers forget a clone after about three times as long.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Deadline for one manager's response.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Stops the node and reports to the managers whenever this host is found to be a clone. Runs until
/// the daemon stops.
pub(crate) async fn follow(daemon: Arc<Daemon>, stop: CancellationToken) {
    let mut original = daemon.original.subscribe();
    loop {
        let of = original.borrow_and_update().clone();
        let is_clone = of.is_some();
        if let Some(of) = of {
            daemon.stop_as_clone(&of).await;
            let reported = tokio::select! {
                () = stop.cancelled() => return,
                reported = daemon.report_clone() => reported,
            };
            if let Err(error) = reported {
                tracing::debug!(
                    error = format!("{error:#}"),
                    "cannot report this clone to the managers"
                );
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = original.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(REPORT_INTERVAL), if is_clone => {}
        }
    }
}

impl Daemon {
    /// Returns the original node's address if this host is a clone.
    pub(crate) fn original(&self) -> Option<String> {
        self.original.borrow().clone()
    }

    /// Starts no node, because the original answers at the address in `settings`.
    pub(super) async fn start_as_clone(
        &self,
        cluster: ClusterId,
        mut settings: Settings,
    ) -> anyhow::Result<()> {
        let of = settings.advertise.to_string();
        log_exclusion(&of);
        settings.twin_of = Some(of);
        self.disk.save_settings(&settings)?;
        self.original.send_replace(settings.twin_of);
        self.engine.remove_everything(cluster).await;
        Ok(())
    }

    /// Stops this clone's node and removes its containers, because the original node runs those
    /// tasks.
    async fn stop_as_clone(&self, of: &str) {
        let _guard = self.lifecycle.write().await;
        let Some(node) = self.node.borrow().clone() else {
            return;
        };
        log_exclusion(of);
        if let Err(error) = node.update_settings(|settings| settings.twin_of = Some(of.to_owned()))
        {
            // The next start detects the clone again.
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot record that this host is a clone"
            );
        }
        self.retire(node).await;
    }

    /// Deletes the cluster data without notifying the managers, because a clone must not make the
    /// original node leave.
    pub(crate) async fn leave_as_clone(&self) -> Result<(), LifecycleError> {
        let node = self.node.borrow().clone();
        if let Some(node) = node {
            self.retire(node).await;
        }
        let cleared = self.disk.clear_all();
        cleared.map_err(|error| LifecycleError::Failed(format!("{error:#}")))?;
        self.original.send_replace(None);
        Ok(())
    }

    async fn report_clone(&self) -> anyhow::Result<()> {
        let settings = self.disk.load_settings()?.context("no settings")?;
        let identity = self.disk.load_identity()?.context("no certificate")?;
        let any = match settings.listen.ip() {
            IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        };
        let endpoint = Endpoint::bind(SocketAddr::new(any, 0), Credentials::new(identity)?)?;
        let hello = ToManager::Hello {
            addr: settings.advertise.to_string(),
            description: NodeDescription {
                hostname: self.engine.hostname().to_owned(),
                ..NodeDescription::default()
            },
            applied: Stamp::default(),
            is_twin: true,
            tables: Vec::new(),
            held: None,
        };
        let hello = Bytes::from(codec::encode(&hello)?);
        for manager in &settings.managers {
            let response = match send_hello(&endpoint, manager, &hello).await {
                Some(ToAgent::Redirect {
                    leader: Some(leader),
                }) => send_hello(&endpoint, &leader, &hello).await,
                response => response,
            };
            if matches!(response, Some(ToAgent::Twin { .. })) {
                break;
            }
        }
        endpoint.close(STOP_DEADLINE).await;
        Ok(())
    }
}

fn log_exclusion(of: &str) {
    tracing::error!(
        of,
        "this host is a clone of another node (it runs with a copy of that node's disk) and is excluded from \
         the cluster: run swarmr leave, then swarmr join, to add it as a new node"
    );
}

/// Sends `hello` to a manager and returns its response, if any.
async fn send_hello(endpoint: &Endpoint, manager: &ManagerAddr, hello: &Bytes) -> Option<ToAgent> {
    let id = manager.node.to_string();
    let message = async {
        let connection =
            endpoint.connect_exactly(manager.addr.as_str(), &id, SESSION, REPORT_TIMEOUT);
        let mut stream = connection
            .await
            .ok()?
            .open_framed(FRAME_BYTES_MAX)
            .await
            .ok()?;
        stream.send(hello.clone()).await.ok()?;
        let response = stream.recv().await.ok()??;
        codec::decode(&response).ok()
    };
    timeout(REPORT_TIMEOUT, message).await.ok()?
}
