//! Conflicts of the readiness port and of floating IP addresses with what the cluster uses.

use std::net::IpAddr;

use swarmr_spec::entry_point::EntryPoint;
use swarmr_spec::service::Protocol;

use crate::objects::host_network::Prefix;
use crate::objects::rejected::Rejected;
use crate::objects::tunnel;
use crate::store::find::Named as _;
use crate::{Feature, State};

impl State {
    pub(super) fn ready_port(&self) -> Option<u16> {
        self.cluster()?.spec.entry_point().ready_port
    }

    /// Checks what `new` changes. The rest is accepted, so that a subnet whose last node has left does
    /// not block unrelated updates.
    pub(crate) fn check_entry_point(
        &self,
        old: &EntryPoint,
        new: &EntryPoint,
    ) -> Result<(), Rejected> {
        if let Some(port) = new.ready_port.filter(|_| new.ready_port != old.ready_port) {
            self.check_nodes_support(Feature::ReadinessPort, "the readiness endpoint")?;
            if let Some(user) = self.port_user(Protocol::Tcp, port) {
                return Err(Rejected::Conflict {
                    problem: format!(
                        "port {port}/tcp is already in use by {user}; choose another --ready-port"
                    ),
                });
            }
        }
        if let Some(name) = new.secret.as_ref().filter(|_| new.secret != old.secret) {
            self.check_secret_exists(name)?;
        }
        let has_command = new.command.is_some();
        let loses_command = old.command.is_some() && !has_command;
        let addresses = new.floating_ips.iter();
        for address in addresses.filter(|it| loses_command || !old.floating_ips.contains(it)) {
            if let Some(why) = self.floating_ip_conflict(*address, has_command) {
                return Err(Rejected::Invalid {
                    field: "Swarmr.EntryPoint.FloatingIPs".to_owned(),
                    problem: format!("{address} {why}"),
                });
            }
        }
        Ok(())
    }

    fn floating_ip_conflict(&self, address: IpAddr, has_command: bool) -> Option<String> {
        const CHOOSE: &str = "choose an unused address of the nodes' subnet";
        let mut networks = self.networks();
        if let Some(network) = networks.find(|it| it.ranges().any(|it| it.contains(address))) {
            return Some(format!("is in network {}; {CHOOSE}", network.name()));
        }
        if Prefix::from(tunnel::range()).contains(address) {
            return Some(format!(
                "is in the range of the encrypted tunnels; {CHOOSE}"
            ));
        }
        let mut is_on_a_subnet = false;
        for node in self.nodes().filter(|it| !it.status.has_left()) {
            let name = node.name_text();
            let host = &node.description.host_network;
            if node.advertised_addresses().contains(&address)
                || host.addresses.iter().any(|it| it.address == address)
            {
                return Some(format!("is an address of node {name}; {CHOOSE}"));
            }
            if host.gateways.contains(&address) {
                return Some(format!("is a gateway of node {name}; {CHOOSE}"));
            }
            if let Some((subnet, _)) = host.subnet_of(address) {
                let (first, last) = subnet.bounds();
                if address == first || (address == last && address.is_ipv4()) {
                    return Some(format!("is reserved in subnet {subnet}; {CHOOSE}"));
                }
                is_on_a_subnet = true;
            }
        }
        (!is_on_a_subnet && !has_command).then(|| {
            format!(
                "is on no node's subnet; {CHOOSE}, or have your provider route it with \
                 --floating-ip-command"
            )
        })
    }
}
