//! The [`NetworkDriver`] of a real node: the kernel and the resolver, through the `net` crate.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use swarmr_net::balance::HoldProblem;
use swarmr_net::datapath::{DataPath, Problem};
use swarmr_net::dataplane::RemoteError;
use swarmr_net::error_chain;
use swarmr_net::fence::DesiredFence;
use swarmr_net::host_firewall::HostFirewall;
use swarmr_net::overlay::OverlayProblem;
use swarmr_net::probe::{self, Echo};
use swarmr_net::thaw::DesiredThaw;
use tokio::sync::watch;

use crate::network_driver::{
    Comparison, Concern, NetworkDriver, NetworkError, NetworkProblem, NetworkWants, Stats,
};

/// Deadline for an echo or connection probe. It allows for one retransmitted SYN, and for the
/// handshake of an idle encrypted tunnel.
const PROBE_DEADLINE: Duration = Duration::from_millis(2_400);

/// The network driver backed by this process's `DataPath`.
#[derive(Debug, Clone)]
pub struct NetDriver {
    path: Arc<DataPath>,
}

impl NetDriver {
    /// Creates a driver for `path`. The caller is responsible for starting and closing the data
    /// path.
    pub const fn new(path: Arc<DataPath>) -> Self {
        Self { path }
    }
}

#[async_trait]
impl NetworkDriver for NetDriver {
    async fn apply(&self, desired: NetworkWants) -> Result<Vec<NetworkProblem>, NetworkError> {
        let problems = self.path.apply(desired).await.map_err(explain)?;
        // Wait for the change to take effect, because the agent then confirms to the managers that
        // the previous load-balancing state is no longer in use.
        self.path.settle().await.map_err(explain)?;
        classify_problems(&problems)
    }

    async fn reconcile(&self) -> Result<Vec<NetworkProblem>, NetworkError> {
        let problems = self.path.reconcile().await.map_err(explain)?;
        classify_problems(&problems)
    }

    async fn fence(&self, desired: DesiredFence) -> Result<(), NetworkError> {
        let problem = self.path.fence(desired).await.map_err(explain)?;
        problem.map_or(Ok(()), |problem| Err(NetworkError(problem.explain())))
    }

    async fn schedule_thaw(&self, desired: DesiredThaw) -> Result<(), NetworkError> {
        let problem = self.path.schedule_thaw(desired).await.map_err(explain)?;
        problem.map_or(Ok(()), |problem| Err(NetworkError(problem.explain())))
    }

    async fn compare(&self) -> Result<Comparison, NetworkError> {
        self.path.compare().await.map_err(explain)
    }

    async fn figures(&self) -> Option<Stats> {
        self.path.figures().await.ok()
    }

    fn called(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.path.awaited_services()
    }

    async fn callers(&self, containers: BTreeSet<IpAddr>) -> Option<BTreeMap<IpAddr, u64>> {
        let counted = swarmr_net::balance::callers(containers).await;
        counted
            .inspect_err(|error| tracing::debug!(%error, "cannot count inbound connections"))
            .ok()
    }

    fn problems(&self) -> Vec<String> {
        self.path.problems().borrow().clone()
    }

    fn drops_forwarding(&self) -> bool {
        self.path.drops_forwarding()
    }

    async fn echo(&self, requests: &[Echo]) -> Option<Vec<bool>> {
        let replied = probe::echo(requests, PROBE_DEADLINE).await;
        replied
            .inspect_err(|error| tracing::debug!(%error, "cannot probe the overlays"))
            .ok()
    }

    async fn host_firewall(&self) -> Option<HostFirewall> {
        Some(HostFirewall::read().await)
    }

    fn route_mtu(&self, to: Ipv4Addr) -> Option<u16> {
        let mtu = probe::route_mtu(to).ok()?;
        Some(u16::try_from(mtu).unwrap_or(u16::MAX))
    }

    fn route_source(&self, to: Ipv4Addr) -> Option<IpAddr> {
        probe::route_source(to.into()).ok()
    }

    async fn connect(&self, to: SocketAddr) -> Option<io::Result<()>> {
        Some(probe::tcp_syn(to, PROBE_DEADLINE).await)
    }
}

/// Classifies the data path's problems. Missing nftables rules are an error, because load balancing
/// or isolation is then wrong. Any other problem affects only some networks, or something that
/// tasks can run without.
fn classify_problems(problems: &[Problem]) -> Result<Vec<NetworkProblem>, NetworkError> {
    problems
        .iter()
        .map(|problem| match problem {
            Problem::Rules(_) | Problem::Policies(_) => Err(NetworkError(problem.explain())),
            Problem::Overlay(OverlayProblem::BridgeMissing { bridge, .. }) => Ok(NetworkProblem {
                concerns: Concern::Bridge(bridge.clone()),
                message: problem.explain(),
            }),
            Problem::Plane(RemoteError::Tunnel(_)) => Ok(NetworkProblem {
                concerns: Concern::Encrypted,
                message: problem.explain(),
            }),
            Problem::Hold(
                HoldProblem::Held { binding, .. } | HoldProblem::Bind { binding, .. },
            ) => Ok(NetworkProblem {
                concerns: Concern::Port(*binding),
                message: problem.explain(),
            }),
            _ => Ok(NetworkProblem {
                concerns: Concern::Node,
                message: problem.explain(),
            }),
        })
        .collect()
}

fn explain(error: impl std::error::Error) -> NetworkError {
    NetworkError(error_chain(&error))
}

#[cfg(test)]
mod tests {
    use swarmr_net::balance::{NftError, PolicyError};

    use super::*;

    #[test]
    fn policies_that_are_not_in_force_fail_the_update() {
        let cause = NftError::Elements(io::ErrorKind::PermissionDenied.into());
        let NetworkError(error) =
            classify_problems(&[PolicyError::Rules(cause).into()]).unwrap_err();
        assert!(
            error.starts_with("cannot enforce network policies"),
            "{error}"
        );
    }

    #[test]
    fn without_a_tunnel_encrypted_networks_are_cut_off_and_others_are_not() {
        let reason = "the device cannot be made: Operation not permitted".to_owned();
        let cut = Problem::Plane(RemoteError::Tunnel(reason.clone()));
        let busy = Problem::Plane(RemoteError::Refused("busy".to_owned()));
        let classified = classify_problems(&[cut, busy]).unwrap();
        let [cut, busy] = classified.as_slice() else {
            panic!("{classified:?}");
        };
        assert_eq!(cut.concerns, Concern::Encrypted);
        let message = format!("encrypted networks are unavailable: {reason}");
        assert_eq!(cut.message, message);
        assert_eq!(busy.concerns, Concern::Node);
    }
}
