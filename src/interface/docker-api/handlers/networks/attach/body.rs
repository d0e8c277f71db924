//! Reads and rewrites the network settings in the bodies of engine requests. Performs no I/O.
//!
//! Keys are matched case-insensitively, as the engine does. Fields that this module does not know
//! stay as the client sent them.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde_json::{Map, Value};
use swarmr_engine_client::json_path::{at, entry, object, text};
use swarmr_engine_client::versions::{copy_mac_address_to_container, is_primary};
use swarmr_http_server::error::ApiError;
use swarmr_net::overlay::mac_of;
use swarmr_protocol::attachment::ReservedAttachment;
use swarmr_spec::engine_network::LABEL_REQUESTED_DNS;

const MODE: [&str; 2] = ["HostConfig", "NetworkMode"];
const NAME_SERVERS: [&str; 2] = ["HostConfig", "Dns"];
const ENDPOINTS: [&str; 2] = ["NetworkingConfig", "EndpointsConfig"];
const MAC: &str = "MacAddress";

/// The body of `POST /containers/create`.
#[derive(Debug)]
pub(super) struct CreateBody(Value);

impl CreateBody {
    pub(super) const fn new(body: Value) -> Self {
        Self(body)
    }

    pub(super) fn into_value(self) -> Value {
        self.0
    }

    /// Returns the networks that the body names, the primary one first.
    pub(super) fn networks(&self) -> Vec<String> {
        let mode = self.mode();
        let others = self.endpoints().into_iter().flat_map(Map::keys);
        let others = others.filter(|name| *name != mode).cloned();
        std::iter::once(mode.to_owned()).chain(others).collect()
    }

    pub(super) fn endpoint(&self, network: &str) -> Option<&Value> {
        self.endpoints()?.get(network)
    }

    /// Replaces the cluster network `network` with the engine network that implements it, and sets
    /// the reserved addresses.
    pub(super) fn attach(&mut self, network: &str, attachment: &ReservedAttachment) {
        let is_primary = self.mode() == network;
        let has_own_mac = is_primary && !text(&self.0, &[MAC]).is_empty();
        if is_primary {
            *entry(&mut self.0, &MODE) = attachment.engine_name.as_str().into();
        }
        let endpoints = object(entry(&mut self.0, &ENDPOINTS));
        let mut endpoint = endpoints.remove(network).unwrap_or_default();
        fill_endpoint(&mut endpoint, attachment, !has_own_mac);
        endpoints.insert(attachment.engine_name.clone(), endpoint);
    }

    /// Leaves only the primary network's endpoint and returns the others.
    pub(super) fn split_off_secondary_endpoints(&mut self) -> Vec<(String, Value)> {
        if self.endpoints().is_none_or(|endpoints| endpoints.len() < 2) {
            return Vec::new();
        }
        let mode = self.mode().to_owned();
        let endpoints = object(entry(&mut self.0, &ENDPOINTS));
        let all = std::mem::take(endpoints).into_iter();
        let (primary, others): (Vec<_>, Vec<_>) =
            all.partition(|(name, _)| is_primary(&mode, name));
        endpoints.extend(primary);
        others
    }

    pub(super) fn copy_mac_address_to_container(&mut self) {
        copy_mac_address_to_container(&mut self.0);
    }

    /// A network other than the primary one for which the user chose a MAC address.
    pub(super) fn secondary_network_with_mac_address(&self) -> Option<&str> {
        let endpoints = self.endpoints().filter(|endpoints| endpoints.len() > 1)?;
        let mut chosen = endpoints
            .iter()
            .filter(|(_, it)| !text(it, &[MAC]).is_empty());
        let (network, _) = chosen.find(|(name, _)| !is_primary(self.mode(), name))?;
        Some(network)
    }

    /// The user's `--dns`.
    pub(super) fn name_servers(&self) -> Vec<String> {
        let servers = at(&self.0, &NAME_SERVERS).and_then(Value::as_array);
        let servers = servers.into_iter().flatten().filter_map(Value::as_str);
        servers.map(str::to_owned).collect()
    }

    /// Sets the container's name servers, and records the user's own in a label.
    pub(super) fn replace_name_servers(&mut self, servers: Vec<String>) {
        let requested = self.name_servers().join(" ");
        let labels = object(entry(&mut self.0, &["Labels"]));
        labels.insert(LABEL_REQUESTED_DNS.to_owned(), requested.into());
        *entry(&mut self.0, &NAME_SERVERS) = servers.into();
    }

    fn mode(&self) -> &str {
        text(&self.0, &MODE)
    }

    fn endpoints(&self) -> Option<&Map<String, Value>> {
        at(&self.0, &ENDPOINTS)?.as_object()
    }
}

/// The fixed addresses (`--ip`, `--ip6`) in an endpoint's settings.
pub(super) fn requested_addresses(
    endpoint: Option<&Value>,
    network: &str,
) -> Result<(Option<Ipv4Addr>, Option<Ipv6Addr>), ApiError> {
    fn parse<T: FromStr>(
        endpoint: &Value,
        key: &str,
        network: &str,
    ) -> Result<Option<T>, ApiError> {
        match text(endpoint, &["IPAMConfig", key]) {
            "" => Ok(None),
            address => address.parse().map(Some).map_err(|_| {
                ApiError::bad_request(format!(
                    "invalid {key} {address:?} for network {network}: give an address without a \
                     prefix length"
                ))
            }),
        }
    }
    let endpoint = endpoint.unwrap_or(&Value::Null);
    let address = parse(endpoint, "IPv4Address", network)?;
    Ok((address, parse(endpoint, "IPv6Address", network)?))
}

/// Puts the reserved addresses into an endpoint's settings.
pub(super) fn fill_endpoint(endpoint: &mut Value, attachment: &ReservedAttachment, sets_mac: bool) {
    // A client that recreates a container from its inspect output sends the cluster network's ID,
    // which the engine does not know.
    object(endpoint).retain(|key, _| !key.eq_ignore_ascii_case("NetworkID"));
    let Some(overlay) = attachment.overlay else {
        return;
    };
    *entry(endpoint, &["IPAMConfig", "IPv4Address"]) = overlay.address.to_string().into();
    if let Some(address) = overlay.address6 {
        *entry(endpoint, &["IPAMConfig", "IPv6Address"]) = address.to_string().into();
    }
    // Use the MAC address derived from the IP address, because other nodes assume it until they
    // learn a different one.
    if sets_mac && text(endpoint, &[MAC]).is_empty() {
        *entry(endpoint, &[MAC]) = mac_of(overlay.address).to_string().into();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_engine_client::json_path::field;
    use swarmr_protocol::attachment::OverlayAddress;

    use super::*;

    fn overlay() -> ReservedAttachment {
        let address = OverlayAddress {
            address: Ipv4Addr::new(10, 57, 1, 9),
            address6: Some("fd00::9".parse().unwrap()),
            gateway: Ipv4Addr::new(10, 57, 1, 2),
            internal: false,
        };
        ReservedAttachment::for_test("swarmr-app-0123456789", Some(address))
    }

    #[test]
    fn the_primary_network_gets_its_engine_name_and_the_reserved_addresses() {
        let mut body = CreateBody::new(json!({
            "Image": "web",
            "Labels": null,
            "hostconfig": {"networkmode": "app", "Dns": ["192.0.2.1"]},
            "NetworkingConfig": {"EndpointsConfig": {
                "app": {"Aliases": ["db"], "IPAMConfig": null, "NetworkID": "clusterid"},
                "other": {},
            }},
        }));
        assert_eq!(body.networks(), ["app", "other"]);
        body.attach("app", &overlay());
        body.replace_name_servers(vec!["10.57.1.2".to_owned()]);
        let expected = json!({
            "Image": "web",
            "Labels": {LABEL_REQUESTED_DNS: "192.0.2.1"},
            "hostconfig": {"networkmode": "swarmr-app-0123456789", "Dns": ["10.57.1.2"]},
            "NetworkingConfig": {"EndpointsConfig": {
                "swarmr-app-0123456789": {
                    "Aliases": ["db"],
                    "IPAMConfig": {"IPv4Address": "10.57.1.9", "IPv6Address": "fd00::9"},
                    "MacAddress": "02:42:0a:39:01:09",
                },
                "other": {},
            }},
        });
        assert_eq!(body.into_value(), expected);
    }

    #[test]
    fn the_users_mac_address_is_kept() {
        let mac = "02:00:00:00:00:01";
        let mut body = CreateBody::new(json!({MAC: mac, "HostConfig": {"NetworkMode": "app"}}));
        body.attach("app", &overlay());
        body.copy_mac_address_to_container();
        assert_eq!(field(body.endpoint(body.mode()).unwrap(), MAC), None);
        assert_eq!(body.into_value()[MAC], mac);
    }

    #[test]
    fn only_the_primary_endpoint_stays_for_an_old_engine() {
        for (mode, primary) in [("b", "b"), ("default", "bridge")] {
            let mut body = CreateBody::new(json!({
                "HostConfig": {"NetworkMode": mode},
                "NetworkingConfig": {"EndpointsConfig": {"a": {"Aliases": ["x"]}, primary: {}}},
            }));
            let deferred = body.split_off_secondary_endpoints();
            assert_eq!(deferred, [("a".to_owned(), json!({"Aliases": ["x"]}))]);
            assert_eq!(
                body.endpoints().unwrap().keys().collect::<Vec<_>>(),
                [primary]
            );
        }
    }

    #[test]
    fn a_fixed_address_must_be_an_address() {
        let endpoint = |address| json!({"IPAMConfig": {"IPv4Address": address}});
        let fixed = requested_addresses(Some(&endpoint("10.57.1.9")), "app").unwrap();
        assert_eq!(fixed, (Some(Ipv4Addr::new(10, 57, 1, 9)), None));
        let error = requested_addresses(Some(&endpoint("10.57.1.9/24")), "app").unwrap_err();
        assert!(
            error
                .body
                .message
                .contains("\"10.57.1.9/24\" for network app")
        );
    }
}
