//! Adds published ports to a spec: an entry in Docker's `EndpointSpec`, plus one in `Swarmr.Ports`
//! for the settings that Docker cannot express.

use crate::ServiceSpec;
use crate::extension::PortExtension;
use crate::parse::PortRequest;

impl ServiceSpec {
    /// Publishes an additional port, or an existing port on an additional address.
    pub fn publish(&mut self, request: &PortRequest) {
        if !self.publish_elsewhere(request) {
            self.publish_anew(request);
        }
    }

    /// Publishes a port that is not published yet.
    pub fn publish_anew(&mut self, request: &PortRequest) {
        let endpoint = self.endpoint_spec.get_or_insert_default();
        endpoint.ports.push(request.port.clone());
        if !request.extension.is_empty() {
            let extension = self.swarmr.get_or_insert_default();
            extension.ports.push(request.extension.clone());
        }
    }

    /// If the port is already published on specific addresses, adds the requested addresses and
    /// returns `true`. Otherwise changes nothing and returns `false`.
    pub fn publish_elsewhere(&mut self, request: &PortRequest) -> bool {
        let known = self
            .swarmr
            .iter_mut()
            .flat_map(|extension| &mut extension.ports);
        let mut known = known.filter(|known| {
            !known.host_ips.is_empty()
                && !request.extension.host_ips.is_empty()
                && **known
                    == PortExtension {
                        host_ips: known.host_ips.clone(),
                        ..request.extension.clone()
                    }
        });
        let Some(known) = known.next() else {
            return false;
        };
        for ip in &request.extension.host_ips {
            if !known.host_ips.contains(ip) {
                known.host_ips.push(*ip);
            }
        }
        true
    }
}
