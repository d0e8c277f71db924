//! The containers and networks of a Docker Compose project.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bollard::errors::Error;
use bollard::models::{
    ContainerInspectResponse, ContainerUpdateBody, MountPoint, PortMap, RestartPolicy,
    RestartPolicyNameEnum,
};
use bollard::query_parameters::{
    InspectContainerOptions, InspectImageOptions, ListContainersOptionsBuilder,
    ListNetworksOptionsBuilder,
};
use swarmr_runtime::{LABEL_TASK, RuntimeError};
use swarmr_spec::import::{
    ComposeContainer, ComposeMount, ComposeMountKind, ComposeProject, PROJECT_LABEL,
};

use crate::Client;
use crate::error::{Call, runtime_error};
use crate::observe::bare_name;

/// The engine's default.
const STOP_SECONDS: u64 = 10;

pub(crate) async fn project(client: &Client, name: &str) -> Result<ComposeProject, RuntimeError> {
    let failed = |error| runtime_error(Call::Other, error);
    let filters = HashMap::from([("label", vec![format!("{PROJECT_LABEL}={name}")])]);
    let options = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(&filters)
        .build();
    let listed = client.bollard.list_containers(Some(options)).await;
    let mut project = ComposeProject::default();
    for summary in listed.map_err(failed)? {
        // Compose labels the images that it builds, and their containers inherit that. Only its own
        // containers have a number.
        let labels = summary.labels.unwrap_or_default();
        let is_own = ["container-number", "oneoff"]
            .iter()
            .any(|key| labels.contains_key(&format!("com.docker.compose.{key}")));
        let is_inherited = !is_own && image_has_label(client, summary.image_id.as_deref()).await;
        let is_foreign = is_inherited || labels.contains_key(LABEL_TASK);
        let Some(id) = summary.id.filter(|_| !is_foreign) else {
            continue;
        };
        let options = None::<InspectContainerOptions>;
        let found = client.bollard.inspect_container(&id, options).await;
        match found.map_err(|error| runtime_error(Call::Container, error)) {
            Ok(found) => {
                let tag = found.config.as_ref().and_then(|it| it.image.clone());
                let mut described = container(found);
                described.moved_tag = moved_tag(client, tag, &described.image).await;
                project.containers.push(described);
            }
            Err(RuntimeError::NoSuchContainer(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let options = ListNetworksOptionsBuilder::default()
        .filters(&filters)
        .build();
    let networks = client.bollard.list_networks(Some(options)).await;
    for network in networks.map_err(failed)? {
        let name = network.name.unwrap_or_default();
        let configs = network.ipam.and_then(|it| it.config).unwrap_or_default();
        for subnet in configs.into_iter().filter_map(|it| it.subnet) {
            project.subnets.insert(subnet, name.clone());
        }
    }
    Ok(project)
}

/// Returns `tag` if it no longer names the image `id`. Another error must not keep a project from being
/// restored, which lists it too.
async fn moved_tag(client: &Client, tag: Option<String>, id: &str) -> Option<String> {
    let tag = tag?;
    let has_moved = match client
        .bollard
        .inspect_image(&tag, None::<InspectImageOptions>)
        .await
    {
        Ok(image) => image.id.is_some_and(|it| it != id),
        Err(Error::DockerResponseServerError { status_code, .. }) => status_code == 404,
        Err(_) => false,
    };
    has_moved.then_some(tag)
}

async fn image_has_label(client: &Client, image: Option<&str>) -> bool {
    let Some(image) = image else {
        return false;
    };
    let found = client
        .bollard
        .inspect_image(image, None::<InspectImageOptions>)
        .await;
    let labels = found.ok().and_then(|it| it.config?.labels);
    labels.is_some_and(|it| it.contains_key(PROJECT_LABEL))
}

pub(crate) async fn set_restart_policy(
    client: &Client,
    container: &str,
    policy: &str,
    max_restarts: i64,
) -> Result<(), RuntimeError> {
    let name: RestartPolicyNameEnum = policy.parse().map_err(RuntimeError::Refused)?;
    let update = ContainerUpdateBody {
        restart_policy: Some(RestartPolicy {
            name: Some(name),
            maximum_retry_count: Some(max_restarts),
        }),
        ..ContainerUpdateBody::default()
    };
    let updated = client.bollard.update_container(container, update).await;
    updated.map_err(|error| runtime_error(Call::Container, error))
}

fn container(found: ContainerInspectResponse) -> ComposeContainer {
    let config = found.config.unwrap_or_default();
    let host = found.host_config.unwrap_or_default();
    let state = found.state.unwrap_or_default();
    let policy = host.restart_policy.unwrap_or_default();
    let labels = config.labels.unwrap_or_default();
    let label = |key: &str| {
        let value = labels.get(&format!("com.docker.compose.{key}"));
        value.cloned().unwrap_or_default()
    };
    let list = |key: &str| -> Vec<String> {
        let value = label(key);
        let items = value.split(',').filter(|it| !it.is_empty());
        items.map(str::to_owned).collect()
    };
    // Each is `SERVICE:CONDITION:RESTART`.
    let depends_on = list("depends_on").into_iter().map(|entry| {
        let mut parts = entry.split(':');
        let service = parts.next().unwrap_or_default().to_owned();
        (service, parts.next() == Some("service_healthy"))
    });
    let restart = policy.name.filter(|it| *it != RestartPolicyNameEnum::NO);
    let stop_seconds = config.stop_timeout.and_then(|it| u64::try_from(it).ok());
    let mounts = found.mounts.unwrap_or_default().into_iter();
    ComposeContainer {
        id: found.id.unwrap_or_default(),
        name: bare_name(found.name.unwrap_or_default()),
        service: label("service"),
        number: label("container-number").parse().unwrap_or(1),
        is_one_off: label("oneoff").eq_ignore_ascii_case("true"),
        is_running: state.running == Some(true),
        started_at: state.started_at.unwrap_or_default(),
        directory: label("project.working_dir"),
        files: list("project.config_files"),
        depends_on: depends_on.collect(),
        image: found.image.unwrap_or_default(),
        moved_tag: None,
        variables: config.env.unwrap_or_default(),
        hostname: config.hostname.unwrap_or_default(),
        restart: restart.map(|it| it.to_string()).unwrap_or_default(),
        max_restarts: policy.maximum_retry_count.unwrap_or_default(),
        stop_seconds: stop_seconds.unwrap_or(STOP_SECONDS),
        ports: tcp_ports(host.port_bindings.unwrap_or_default()),
        mounts: mounts.filter_map(mount).collect(),
    }
}

fn tcp_ports(bindings: PortMap) -> Vec<String> {
    let tcp = bindings.into_iter().filter(|it| it.0.ends_with("/tcp"));
    let addresses = tcp.filter_map(|it| it.1).flatten().filter_map(|binding| {
        let port: u16 = binding.host_port?.parse().ok()?;
        let address: Option<IpAddr> = binding.host_ip.and_then(|it| it.parse().ok());
        let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        Some(SocketAddr::new(address, port).to_string())
    });
    addresses.collect()
}

/// Returns `None` for a tmpfs. Every volume counts as named here.
fn mount(found: MountPoint) -> Option<ComposeMount> {
    let (kind, source) = match found.name.filter(|it| !it.is_empty()) {
        Some(name) => (ComposeMountKind::Named, name),
        None => (
            ComposeMountKind::Bind,
            found.source.filter(|it| it.starts_with('/'))?,
        ),
    };
    Some(ComposeMount {
        kind,
        source,
        target: found.destination?,
        is_writable: found.rw == Some(true),
        other_writer: None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_is_read_from_the_labels_of_compose() {
        let found = json!({
            "Id": "4af", "Name": "/shop-web-2", "State": {"Running": true},
            "Config": {"Env": ["MODE=prod"], "Labels": {
                "com.docker.compose.service": "web",
                "com.docker.compose.container-number": "2",
                "com.docker.compose.oneoff": "False",
                "com.docker.compose.depends_on": "db:service_healthy:false,cache:service_started:true",
            }},
            "HostConfig": {
                "RestartPolicy": {"Name": "no"},
                "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}]},
            },
            "Mounts": [{"Source": "/srv/shop/data", "Destination": "/data", "RW": true}],
        });
        let read = container(serde_json::from_value(found).unwrap());
        assert_eq!((read.service.as_str(), read.number), ("web", 2));
        assert!(read.is_running && !read.is_one_off && read.restart.is_empty());
        assert!(read.depends_on["db"] && !read.depends_on["cache"]);
        assert_eq!(read.variables, ["MODE=prod"]);
        assert_eq!(read.ports, ["0.0.0.0:8080"]);
        assert_eq!(read.mounts[0].kind, ComposeMountKind::Bind);
    }
}
