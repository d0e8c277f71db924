//! A TCP port that some hosts serve on behalf of others, for the containers of one overlay. Pure.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::render::quoted;
use super::{Collection, Ruleset};

/// Sends the connections from `bridge` to `port` of `addresses` to the first of `servers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredRedirect {
    pub bridge: String,
    pub port: u16,
    pub addresses: Vec<Ipv4Addr>,
    /// If this host is among them, the containers reach its port even without host access.
    pub servers: Vec<Ipv4Addr>,
}

impl DesiredRedirect {
    /// Extends the chain `prerouting`.
    pub(super) fn add_to(&self, ruleset: &mut Ruleset) {
        let mut addresses = Collection::new("type ipv4_addr");
        for address in &self.addresses {
            addresses.insert(address);
        }
        ruleset
            .collections
            .insert("redirected".to_owned(), addresses);
        if let Some(server) = self.servers.first()
            && let Some(prerouting) = ruleset.chains.get_mut("prerouting")
        {
            let rule = format!(
                "{} ip daddr @redirected dnat to {server}",
                self.port_match()
            );
            prerouting.rules.insert(0, rule);
        }
    }

    /// Returns the match for the containers' packets to the port, at any address.
    pub(super) fn port_match(&self) -> String {
        format!("tcp dport {} iifname {}", self.port, quoted(&self.bridge))
    }
}
