//! Restores the firewall rules while no daemon does.
//!
//! The daemon sends the inputs of its rules with every change, before it confirms that change. Once no
//! daemon has been connected for a while, the process writes the rules with the daemon's own code. It
//! stops as soon as a daemon connects, or its socket is gone.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::balance::{
    DesiredBalancing, DesiredPolicies, EngineRules, EngineRulesCache, EngineRulesFile, Firewall,
    Flows, HostInputs, Tables,
};
use crate::datapath::Problem;
use crate::overlay::DesiredOverlay;

/// Longer than a restart of the daemon.
const DAEMON_ABSENT_AFTER: Duration = Duration::from_secs(10);
/// Interval between checks for changes to the nftables ruleset by other programs.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between checks of the rules themselves. The poll does not see iptables' legacy backend.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The inputs of the rules that the daemon has written last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DesiredRules {
    /// The networks whose bridges exist.
    pub(crate) overlay: DesiredOverlay,
    /// Without the ports that could not be bound.
    pub(crate) balance: DesiredBalancing,
    pub(crate) policies: DesiredPolicies,
    pub(crate) host: HostInputs,
    /// The copy of the engine's rules, if they are to be restored.
    pub(crate) engine_rules: Option<EngineRulesFile>,
}

/// What decides whether the process looks after the rules.
#[derive(Debug, Default)]
pub(super) struct Custody {
    pub(super) connections: usize,
    pub(super) rules: Option<Box<DesiredRules>>,
}

/// Never returns while `custody` has a sender. `socket` is the process's control socket.
pub(super) async fn restore_without_daemon(mut custody: watch::Receiver<Custody>, socket: &Path) {
    while custody.wait_for(|it| it.connections == 0).await.is_ok() {
        let latest = custody.clone();
        let restore = async move {
            sleep(DAEMON_ABSENT_AFTER).await;
            let rules = latest.borrow().rules.clone();
            if let Some(rules) = rules {
                Restorer::new(*rules).run(socket).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = restore => {}
            _ = custody.changed() => {}
        }
    }
}

struct Restorer {
    desired: DesiredRules,
    tables: Tables,
    firewall: Firewall,
    engine_rules: EngineRules,
}

impl Restorer {
    fn new(desired: DesiredRules) -> Self {
        let file = desired.engine_rules.clone();
        let cache = file.map(|it| EngineRulesCache::new(it.path, it.boot_id));
        let engine_rules = EngineRules::new(cache);
        let mut firewall = Firewall::after(engine_rules.drop_policies());
        firewall.set_relayed_ports(desired.balance.possibly_relayed_ports());
        firewall.admit_engine_bridges(desired.engine_rules.is_some());
        Self {
            tables: Tables::with_host_inputs(desired.host.clone()),
            desired,
            firewall,
            engine_rules,
        }
    }

    async fn run(mut self, socket: &Path) {
        tracing::info!("no daemon is connected; keeping the firewall rules in place");
        let mut checked = None;
        let mut checked_at = Instant::now();
        let mut errors = Vec::new();
        while socket.exists() {
            let generation = self.tables.foreign_generation().await;
            let has_changed = checked.replace(generation) != Some(generation);
            let is_unfinished = !errors.is_empty() || self.engine_rules.needs_restore();
            if has_changed || is_unfinished || checked_at.elapsed() >= CHECK_INTERVAL {
                let problems = self.restore(generation).await;
                let found = Vec::from_iter(problems.iter().map(Problem::explain));
                for error in found.iter().filter(|it| !errors.contains(*it)) {
                    tracing::warn!(%error, "cannot restore the firewall rules; trying again");
                }
                errors = found;
                checked_at = Instant::now();
            }
            if has_changed {
                self.forget_untranslated_flows().await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn restore(&mut self, generation: Option<u32>) -> Vec<Problem> {
        let DesiredRules {
            overlay,
            balance,
            policies,
            engine_rules: file,
            ..
        } = &self.desired;
        let mut problems = Vec::new();
        let result = self.tables.put_policies(overlay, policies).await;
        problems.extend(result.err().map(Problem::from));
        let result = self.tables.put(overlay, balance).await;
        problems.extend(result.err().map(Problem::from));
        problems.extend(self.tables.repair().await.err().map(Problem::from));

        // An operator who removes the engine's rules on purpose deletes the file.
        let has_copy = file.as_ref().is_some_and(|it| it.path.exists());
        self.engine_rules.sync(has_copy, overlay).await;
        let mut restored = Vec::new();
        let result = self.engine_rules.restore(generation, &mut restored).await;
        problems.extend(result.err().map(Problem::from));
        for what in restored {
            tracing::warn!("drift detected, repairing: {what}");
        }
        self.firewall.recheck();
        problems.extend(self.firewall.put(overlay).await.err().map(Problem::from));
        problems
    }

    /// A UDP flow that began while the NAT rules were missing would never pass them.
    async fn forget_untranslated_flows(&mut self) {
        let networks = &self.desired.overlay.networks;
        let ranges = networks.iter().map(|it| it.range()).collect();
        let gateways = networks.iter().map(|it| it.gateway.into()).collect();
        let ports = self.desired.balance.balanced_udp_ports();
        for flows in [
            Flows::Untranslated(ranges, ports),
            Flows::UnredirectedLookups(gateways),
        ] {
            if let Err(error) = flows.forget().await {
                tracing::warn!(%error, "cannot remove the conntrack entries of earlier UDP flows");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::message::{decode, encode};
    use super::*;
    use crate::balance::{AddressBlock, DesiredPolicy, DesiredRule, DesiredVip};
    use crate::overlay::{DesiredNetwork, DesiredRemote};

    #[test]
    fn the_inputs_of_the_rules_reach_the_process() {
        let address = Ipv4Addr::new(10, 0, 1, 11);
        let mut rules = DesiredRules::default();
        rules.overlay.networks.push(DesiredNetwork {
            id: "n".to_owned(),
            bridge: "b".to_owned(),
            vni: 4097,
            port: 4789,
            local_vtep: Ipv4Addr::LOCALHOST,
            underlay: None,
            mtu: 1450,
            path_mtu: None,
            subnet: "10.0.1.0/24".parse().unwrap(),
            subnet6: Some("fd00::/64".parse().unwrap()),
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            peers: Vec::new(),
            peer_sources: Vec::new(),
            remotes: vec![DesiredRemote::new(address, Ipv4Addr::LOCALHOST)],
            vips: Vec::new(),
            internal: false,
        });
        rules.balance.held = [address].into_iter().collect();
        rules.balance.vips.push(DesiredVip {
            name: "web".to_owned(),
            address,
            backends: vec![address],
            sticky: false,
        });
        rules.policies.policies.push(DesiredPolicy {
            ingress: Some(vec![DesiredRule {
                blocks: vec![AddressBlock::single(address.into())],
                ..DesiredRule::default()
            }]),
            ..DesiredPolicy::default()
        });
        rules.engine_rules = Some(EngineRulesFile {
            path: "/var/lib/swarmr/engine-rules".into(),
            boot_id: "boot".to_owned(),
        });
        let frame = encode(&rules).unwrap();
        assert_eq!(decode::<DesiredRules>(&frame[4..]).unwrap(), rules);
    }
}
