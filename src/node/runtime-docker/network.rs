//! Creates, lists and removes engine networks, and recreates those with outdated settings.

use std::io;

use bollard::query_parameters::{InspectNetworkOptions, ListNetworksOptions};
use swarmr_net::overlay::{prepare_ipv6, remove_bridge, restore_bridge};
use swarmr_runtime::{
    DesiredEngineNetwork, EngineNetwork, LABEL_CLUSTER, LABEL_NETWORK, RuntimeError,
};
use swarmr_spec::ClusterId;
use swarmr_spec::engine_network::{bridge_name, local_network_id};
use swarmr_spec::network::Subnet;
use swarmr_state::LocalNetwork;
use tokio::task::spawn_blocking;

use crate::error::{Call, runtime_error};
use crate::network_body::{NetworkMatch, compare_network, local_network_request, network_request};
use crate::{Client, Docker};

impl Docker {
    pub(crate) async fn ensure_cluster_network(
        &self,
        desired: &DesiredEngineNetwork,
    ) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let bridge = desired.bridge.clone();
        let gateway = desired.gateway;
        let restore = move || restore_bridge(&bridge, gateway);
        // Engines allow duplicate network names, so check first.
        let found = client
            .bollard
            .inspect_network(&desired.name, None::<InspectNetworkOptions>)
            .await
            .map_err(|error| runtime_error(Call::Network, error));
        match found {
            Err(RuntimeError::NoSuchNetwork(_)) => {}
            Err(error) => return Err(error),
            Ok(found) => match compare_network(&found, desired, client.isolates_bridges) {
                NetworkMatch::Same => {
                    // After a failure, the data path keeps reporting the bridge as missing.
                    change_bridge(&desired.name, restore).await;
                    return Ok(());
                }
                NetworkMatch::Foreign => {
                    return Err(RuntimeError::NetworkConflict(format!(
                        "the engine has a network {} that does not belong to this cluster: remove it",
                        desired.name
                    )));
                }
                NetworkMatch::Outdated => self.delete_network(&desired.name).await?,
            },
        }
        if desired.ipv6.is_some() {
            // Some engines enable IPv6 forwarding without preserving the routes that the host
            // learns from router advertisements.
            for problem in prepare_ipv6() {
                tracing::warn!(%problem, "cannot prepare the host for IPv6");
            }
        }
        let created = client
            .bollard
            .create_network(network_request(desired, client.isolates_bridges))
            .await
            .map_err(|error| runtime_error(Call::CreateNetwork, error));
        match created {
            Ok(_) => {
                // Finding the new bridge now allows restoring it later.
                change_bridge(&desired.name, restore).await;
                Ok(())
            }
            Err(RuntimeError::NetworkConflict(message)) => {
                Err(self.explain_conflict(&client, desired, message).await)
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn create_local_network(
        &self,
        network: &LocalNetwork,
    ) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let name = network.engine_name();
        let options = None::<InspectNetworkOptions>;
        let found = client.bollard.inspect_network(&name, options).await;
        match found.map_err(|error| runtime_error(Call::Network, error)) {
            Err(RuntimeError::NoSuchNetwork(_)) => {}
            found => return found.map(drop),
        }
        let created = client
            .bollard
            .create_network(local_network_request(network));
        let created = created.await.map(drop);
        created.map_err(|error| match runtime_error(Call::CreateNetwork, error) {
            error if error.is_passing() => error,
            error => RuntimeError::NetworkConflict(format!(
                "cannot create network {} on this node: {error}",
                network.name()
            )),
        })
    }

    /// Finds the network whose subnet overlaps, because the engine's error does not name it.
    async fn explain_conflict(
        &self,
        client: &Client,
        desired: &DesiredEngineNetwork,
        message: String,
    ) -> RuntimeError {
        let networks = client
            .bollard
            .list_networks(None::<ListNetworksOptions>)
            .await
            .unwrap_or_default();
        let overlapping = networks.into_iter().find_map(|network| {
            let configs = network.ipam?.config?;
            let subnet = configs
                .iter()
                .filter_map(|config| config.subnet.as_deref()?.parse::<Subnet>().ok())
                .find(|subnet| subnet.overlaps(&desired.subnet))?;
            Some((network.name?, subnet))
        });
        RuntimeError::NetworkConflict(match overlapping {
            Some((name, subnet)) => format!(
                "cannot create network {} on this node: its subnet {} overlaps {subnet} of the local network \
                 {name}: remove that network or choose another --subnet",
                desired.name, desired.subnet
            ),
            None if message.contains("No chain/target/match") => format!(
                "cannot create network {} on this node: {message}; a firewall has removed the engine's \
                 chains, so restart the engine",
                desired.name
            ),
            None => format!(
                "cannot create network {} on this node: {message}",
                desired.name
            ),
        })
    }

    pub(crate) async fn delete_network(&self, name: &str) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let options = None::<InspectNetworkOptions>;
        let found = client.bollard.inspect_network(name, options).await.ok();
        let overlay = found.and_then(|it| it.labels?.get(LABEL_NETWORK)?.parse().ok());
        match client.bollard.remove_network(name).await {
            Ok(()) => {
                if let Some(bridge) = overlay.map(bridge_name) {
                    change_bridge(name, move || remove_bridge(&bridge)).await;
                }
                Ok(())
            }
            Err(error) => match runtime_error(Call::Network, error) {
                RuntimeError::NoSuchNetwork(_) => Ok(()),
                error => Err(error),
            },
        }
    }

    pub(crate) async fn networks_of(
        &self,
        cluster: ClusterId,
    ) -> Result<Vec<EngineNetwork>, RuntimeError> {
        let client = self.client().await?;
        let networks = client
            .bollard
            .list_networks(None::<ListNetworksOptions>)
            .await
            .map_err(|error| runtime_error(Call::Other, error))?;
        let cluster = cluster.to_string();
        let ours = networks.into_iter().filter_map(|network| {
            let name = network.name?;
            let labels = network.labels.unwrap_or_default();
            let implements = match labels.get(LABEL_CLUSTER) {
                Some(owner) if *owner != cluster => return None,
                Some(_) => labels.get(LABEL_NETWORK).and_then(|id| id.parse().ok()),
                None => Some(local_network_id(&name)?),
            };
            Some(EngineNetwork {
                id: network.id.unwrap_or_default(),
                name,
                network: implements,
            })
        });
        Ok(ours.collect())
    }
}

async fn change_bridge(network: &str, change: impl FnOnce() -> io::Result<()> + Send + 'static) {
    if let Ok(Err(error)) = spawn_blocking(change).await {
        tracing::warn!(network, %error, "cannot restore or remove the bridge of a network");
    }
}
