//! Lists of addresses and CIDRs.

use std::net::IpAddr;

use ipnet::IpNet;

#[derive(Default)]
pub(crate) struct Networks(Vec<IpNet>);

impl Networks {
    /// Leaves out malformed entries, and passes each to `malformed`.
    pub(crate) fn parse(entries: &[String], mut malformed: impl FnMut(String)) -> Self {
        let mut networks = Vec::new();
        for entry in entries {
            let address = || entry.parse::<IpAddr>().map(|ip| ip.to_canonical().into());
            match entry.parse::<IpNet>().or_else(|_| address()) {
                Ok(network) => networks.push(network),
                Err(_) => malformed(entry.clone()),
            }
        }
        Self(networks)
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address))
    }
}
