//! Listing and watching the engine's containers that are not tasks.

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bollard::models::{
    ContainerInspectResponse, EndpointSettings, EventMessage, NetworkDisconnectRequest,
};
use bollard::query_parameters::{
    EventsOptionsBuilder, InspectContainerOptions, InspectNetworkOptions,
    ListContainersOptionsBuilder,
};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use swarmr_runtime::{LABEL_TASK, RuntimeError, StandaloneContainer, StandaloneEndpoint};
use swarmr_spec::engine_network::LABEL_REQUESTED_DNS;

use crate::Client;
use crate::error::{Call, runtime_error};
use crate::observe::bare_name;

pub(crate) async fn list(
    client: &Client,
    networks: &[String],
) -> Result<Vec<StandaloneContainer>, RuntimeError> {
    let filters = HashMap::from([("network", networks.to_vec())]);
    let options = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(&filters)
        .build();
    let listed = client.bollard.list_containers(Some(options)).await;
    let listed = listed.map_err(|error| runtime_error(Call::Other, error))?;
    let mut containers = Vec::new();
    for summary in listed {
        let is_task = summary.labels.is_some_and(|it| it.contains_key(LABEL_TASK));
        let Some(id) = summary.id.filter(|_| !is_task) else {
            continue;
        };
        let options = None::<InspectContainerOptions>;
        let found = client.bollard.inspect_container(&id, options).await;
        match found.map_err(|error| runtime_error(Call::Container, error)) {
            Ok(found) => containers.push(container(found)),
            Err(RuntimeError::NoSuchContainer(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(containers)
}

pub(crate) async fn disconnect_all(client: &Client, network: &str) -> Result<(), RuntimeError> {
    let failed = |error| runtime_error(Call::Network, error);
    let options = None::<InspectNetworkOptions>;
    let found = client.bollard.inspect_network(network, options).await;
    for container in found
        .map_err(failed)?
        .containers
        .unwrap_or_default()
        .into_keys()
    {
        let request = NetworkDisconnectRequest {
            container,
            force: Some(true),
        };
        let disconnected = client.bollard.disconnect_network(network, request).await;
        disconnected.map_err(failed)?;
    }
    Ok(())
}

pub(crate) fn watch(client: &Client) -> BoxStream<'static, ()> {
    // The request is sent when the stream is first polled; `since` covers the time until then.
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let actions = ["start", "die", "destroy", "rename", "connect", "disconnect"];
    let filters = HashMap::from([
        ("type", vec!["container", "network"]),
        ("event", actions.to_vec()),
    ]);
    let options = EventsOptionsBuilder::default()
        .since(&since.unwrap_or_default().as_secs().to_string())
        .filters(&filters)
        .build();
    let events = client.bollard.events(Some(options));
    events
        .take_while(|event| std::future::ready(event.is_ok()))
        .filter(|event| std::future::ready(!event.as_ref().is_ok_and(is_task_event)))
        .map(drop)
        .boxed()
}

fn is_task_event(event: &EventMessage) -> bool {
    let attributes = event.actor.as_ref().and_then(|it| it.attributes.as_ref());
    attributes.is_some_and(|attributes| attributes.contains_key(LABEL_TASK))
}

fn container(found: ContainerInspectResponse) -> StandaloneContainer {
    let config = found.config.unwrap_or_default();
    let requested = config
        .labels
        .unwrap_or_default()
        .remove(LABEL_REQUESTED_DNS);
    let networks = found.network_settings.and_then(|it| it.networks);
    let endpoints = networks.unwrap_or_default().into_iter();
    StandaloneContainer {
        id: found.id.unwrap_or_default(),
        name: bare_name(found.name.unwrap_or_default()),
        hostname: config.hostname.unwrap_or_default(),
        pid: found.state.and_then(|it| it.pid).filter(|pid| *pid > 0),
        name_servers: found.host_config.and_then(|it| it.dns).unwrap_or_default(),
        requested_name_servers: requested
            .map(|list| list.split_whitespace().map(str::to_owned).collect()),
        endpoints: endpoints.map(|(name, it)| (name, endpoint(it))).collect(),
    }
}

fn endpoint(settings: EndpointSettings) -> StandaloneEndpoint {
    // Containers on overlays always have a fixed address, which they keep while they are stopped.
    let address = settings.ipam_config.and_then(|ipam| ipam.ipv4_address);
    StandaloneEndpoint {
        address: address.and_then(|address| address.parse().ok()),
        mac: settings.mac_address.as_deref().and_then(parse_mac),
        aliases: settings.aliases.unwrap_or_default(),
    }
}

fn parse_mac(text: &str) -> Option<[u8; 6]> {
    let bytes = text
        .split(':')
        .map(|byte| u8::from_str_radix(byte, 16).ok());
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}
