//! What one published port becomes in a spec: an entry of Docker's, and one of ours for what that
//! cannot say.

use crate::ServiceSpec;
use crate::extension::PortExtension;
use crate::parse::PortAsked;

impl ServiceSpec {
    /// Publishes one more port, or the same one at one more address.
    pub fn publish(&mut self, asked: &PortAsked) {
        if !self.publish_elsewhere(asked) {
            self.publish_anew(asked);
        }
    }

    /// Publishes a port that is not published yet.
    pub fn publish_anew(&mut self, asked: &PortAsked) {
        let endpoint = self.endpoint_spec.get_or_insert_default();
        endpoint.ports.push(asked.port.clone());
        if !asked.extension.is_empty() {
            let own = self.swarmr.get_or_insert_default();
            own.ports.push(asked.extension.clone());
        }
    }

    /// Whether the port is published at other addresses already, and now at those of `asked` too.
    pub fn publish_elsewhere(&mut self, asked: &PortAsked) -> bool {
        let known = self.swarmr.iter_mut().flat_map(|own| &mut own.ports);
        let mut known = known.filter(|known| {
            !known.host_ips.is_empty()
                && !asked.extension.host_ips.is_empty()
                && **known
                    == PortExtension {
                        host_ips: known.host_ips.clone(),
                        ..asked.extension.clone()
                    }
        });
        let Some(known) = known.next() else {
            return false;
        };
        for ip in &asked.extension.host_ips {
            if !known.host_ips.contains(ip) {
                known.host_ips.push(*ip);
            }
        }
        true
    }
}
