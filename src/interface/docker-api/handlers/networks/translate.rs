//! Shows containers on the cluster's networks under those networks' names and ids, instead of the
//! engine networks that implement them.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_http_server::filters::Filters;
use swarmr_spec::engine_network::LABEL_REQUESTED_DNS;
use swarmr_state::AnyNetwork;

use super::Catalog;

/// The names and ids of the cluster's networks, by the names of their engine networks.
#[derive(Debug)]
pub(crate) struct Translation(BTreeMap<String, ClusterName>);

#[derive(Debug)]
struct ClusterName {
    name: String,
    id: String,
}

impl Translation {
    pub(crate) fn new(catalog: &Catalog) -> Self {
        Self::of(catalog.networks())
    }

    fn of<'a>(networks: impl Iterator<Item = &'a AnyNetwork>) -> Self {
        let entry = |network: &AnyNetwork| {
            let name = network.name().to_owned();
            let id = network.id().to_string();
            (network.engine_name(), ClusterName { name, id })
        };
        Self(networks.map(entry).collect())
    }

    /// Adds the engine networks of the cluster networks that a `network=` filter names. The engine
    /// matches a whole name or a prefix of an id, and so does this.
    pub(crate) fn extend_filter(&self, filters: &mut Filters) {
        for value in filters.values("network").to_vec() {
            for (engine_name, ClusterName { name, id }) in &self.0 {
                if *name == value || (!value.is_empty() && id.starts_with(&value)) {
                    filters.add("network", engine_name);
                }
            }
        }
    }

    /// Rewrites an entry of a container list, or the result of inspecting a container.
    pub(crate) fn apply(&self, container: &mut Value) {
        if let Some(Value::String(mode)) = container.pointer_mut("/HostConfig/NetworkMode")
            && let Some(network) = self.0.get(mode)
        {
            mode.clone_from(&network.name);
        }
        if let Some(Value::Object(endpoints)) = container.pointer_mut("/NetworkSettings/Networks") {
            let keys: Vec<String> = endpoints.keys().cloned().collect();
            for (key, network) in keys.iter().filter_map(|key| self.0.get_key_value(key)) {
                // Keep the engine's name if the container is also on an engine network that has the
                // cluster network's name.
                if endpoints.contains_key(&network.name) {
                    continue;
                }
                if let Some(Value::Object(mut endpoint)) = endpoints.remove(key) {
                    endpoint.insert("NetworkID".to_owned(), network.id.as_str().into());
                    endpoints.insert(network.name.clone(), endpoint.into());
                }
            }
        }
        restore_name_servers(container);
    }
}

/// Restores the `--dns` values that the user gave, so that a container recreated from this output
/// gets the same ones.
fn restore_name_servers(container: &mut Value) {
    let requested = ["/Labels", "/Config/Labels"].into_iter().find_map(|path| {
        let labels = container.pointer_mut(path)?.as_object_mut()?;
        labels.remove(LABEL_REQUESTED_DNS)
    });
    if let Some(Value::String(requested)) = requested
        && let Some(servers) = container.pointer_mut("/HostConfig/Dns")
    {
        *servers = requested.split_whitespace().collect();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use swarmr_spec::NetworkId;
    use swarmr_spec::local_network::LocalNetworkSpec;
    use swarmr_state::{LocalNetwork, Meta};

    use super::*;

    fn network() -> AnyNetwork {
        AnyNetwork::Local(Arc::new(LocalNetwork {
            id: NetworkId::from_bits(u128::MAX / 7),
            meta: Meta::default(),
            spec: LocalNetworkSpec {
                name: "lan".to_owned(),
                ..LocalNetworkSpec::default()
            },
        }))
    }

    #[test]
    fn a_container_shows_the_cluster_network_and_the_requested_name_servers() {
        let network = network();
        let engine_name = network.engine_name();
        let mut container = json!({
            "Config": {"Labels": {"team": "a", LABEL_REQUESTED_DNS: "192.0.2.1 192.0.2.2"}},
            "HostConfig": {"NetworkMode": engine_name, "Dns": ["10.57.0.2", "192.0.2.1"]},
            "NetworkSettings": {"Networks": {
                &engine_name: {"NetworkID": "0123abcd", "IPAddress": "10.57.0.9"},
                "bridge": {"NetworkID": "4567abcd"},
            }},
        });
        Translation::of([&network].into_iter()).apply(&mut container);
        let expected = json!({
            "Config": {"Labels": {"team": "a"}},
            "HostConfig": {"NetworkMode": "lan", "Dns": ["192.0.2.1", "192.0.2.2"]},
            "NetworkSettings": {"Networks": {
                "lan": {"NetworkID": network.id().to_string(), "IPAddress": "10.57.0.9"},
                "bridge": {"NetworkID": "4567abcd"},
            }},
        });
        assert_eq!(container, expected);
    }

    #[test]
    fn an_engine_network_of_the_same_name_is_not_overwritten() {
        let network = network();
        let networks =
            json!({network.engine_name(): {"NetworkID": "a"}, "lan": {"NetworkID": "b"}});
        let mut container = json!({"NetworkSettings": {"Networks": networks}});
        Translation::of([&network].into_iter()).apply(&mut container);
        assert_eq!(container["NetworkSettings"]["Networks"], networks);
    }

    #[test]
    fn a_filter_matches_the_name_and_prefixes_of_the_id() {
        let network = network();
        let id = network.id().to_string();
        for (value, matches) in [("lan", true), (&id, true), (&id[..12], true), ("la", false)] {
            let mut filters = Filters::read(None).unwrap();
            filters.add("network", value);
            Translation::of([&network].into_iter()).extend_filter(&mut filters);
            let values = filters.values("network");
            assert_eq!(values.contains(&network.engine_name()), matches, "{value}");
            assert!(values.contains(&value.to_owned()));
        }
    }
}
