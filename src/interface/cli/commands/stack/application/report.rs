//! The warnings and addresses that the Compose files alone do not show. None of them fails a deployment.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use serde::Deserialize;
use serde::de::IgnoredAny;
use swarmr_client::api;
use swarmr_client::deploy::{label_of, stack_services};
use swarmr_spec::ServiceSpec;
use swarmr_spec::protection::{PATH_BACKUP_LABEL, Setting};
use swarmr_spec::service::Protocol;

use crate::connect::context::Context;
use crate::output::word;

const INSPECT_DEADLINE: Duration = Duration::from_secs(3);

/// The parts of a container that may come from its image.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Container {
    config: ContainerConfig,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ContainerConfig {
    volumes: Option<BTreeMap<String, IgnoredAny>>,
}

pub(super) struct Risks<'a> {
    context: &'a Context,
    stack: &'a str,
    services: &'a [ServiceSpec],
    shown: BTreeSet<String>,
}

impl<'a> Risks<'a> {
    pub(super) const fn new(
        context: &'a Context,
        stack: &'a str,
        services: &'a [ServiceSpec],
    ) -> Self {
        Self {
            context,
            stack,
            services,
            shown: BTreeSet::new(),
        }
    }

    /// Warns once about each volume that is deleted with its task.
    pub(super) async fn warn(&mut self) {
        let configs = inspect(self.context, self.stack, self.services).await;
        for (spec, config) in self.services.iter().zip(configs) {
            let config = config.unwrap_or_default();
            for path in config
                .volumes
                .unwrap_or_default()
                .keys()
                .filter(|path| !is_provided_for(spec, path))
            {
                let warning = format!(
                    "warning: service {} loses its data in {path} whenever its task is replaced: mount a named \
                     volume there, or add {PATH_BACKUP_LABEL}{path}=off to its deploy.labels if it is disposable",
                    spec.name
                );
                if self.shown.insert(warning.clone()) {
                    self.context.say(&warning);
                }
            }
        }
    }
}

/// Returns the paths that the image of a running service declares with `VOLUME`.
pub(super) async fn image_volumes(
    context: &Context,
    stack: &str,
    spec: &ServiceSpec,
) -> Vec<String> {
    let configs = inspect(context, stack, std::slice::from_ref(spec)).await;
    let volumes = configs.into_iter().filter_map(|config| config?.volumes);
    volumes.flat_map(BTreeMap::into_keys).collect()
}

/// Inspects one running container of each service.
async fn inspect(
    context: &Context,
    stack: &str,
    services: &[ServiceSpec],
) -> Vec<Option<ContainerConfig>> {
    let deployed = stack_services(&context.client, stack)
        .await
        .unwrap_or_default();
    let request = api::tasks::list().filters(&[label_of(stack)]);
    let tasks = context.call(request).await.unwrap_or_default();
    let client = context.client.with_deadline(INSPECT_DEADLINE);
    let inspect = async |spec: &ServiceSpec| {
        let service = deployed
            .iter()
            .find(|service| service.spec.name == spec.name)?;
        let task = tasks
            .iter()
            .find(|task| task.service_id == service.id && word(&task.status.state) == "running")?;
        let id = &task.status.container_status.as_ref()?.container_id;
        let container: Container = client
            .call(api::containers::inspect(id).decode_as())
            .await
            .ok()?;
        Some(container.config)
    };
    let mut requests = Vec::new();
    for spec in services {
        requests.push(inspect(spec));
    }
    join_all(requests).await
}

/// Returns whether the spec keeps the data of an image's `VOLUME`, or declares it disposable.
pub(super) fn is_provided_for(spec: &ServiceSpec, path: &str) -> bool {
    let container = spec.main_container();
    let mounts = container.spec.mounts.iter();
    let mounts =
        mounts.filter(|mount| !mount.source.is_empty() || mount.kind.as_deref() == Some("tmpfs"));
    let scratch = container
        .options
        .volume_mounts
        .iter()
        .map(|mount| &mount.target);
    let tmpfs = container
        .host_config
        .into_iter()
        .flat_map(|config| config.tmpfs.keys());
    let mut targets = mounts
        .map(|mount| &mount.target)
        .chain(scratch)
        .chain(tmpfs);
    targets.any(|target| Path::new(target) == Path::new(path))
        || spec.path_backup(path) == Some(Setting::Off)
}

/// Prints the published ports, those of web servers as URLs.
pub(super) async fn print_ports(context: &Context, stack: &str) {
    let services = stack_services(&context.client, stack)
        .await
        .unwrap_or_default();
    let nodes = context.call(api::nodes::list()).await.unwrap_or_default();
    let node = nodes
        .iter()
        .find(|node| word(&node.status.state) == "ready");
    for service in &services {
        for port in service
            .endpoint
            .ports
            .iter()
            .filter(|port| port.published_port != 0)
        {
            let written = service
                .spec
                .ports()
                .iter()
                .find(|written| written.target_port == port.target_port);
            let bound = written.and_then(|written| service.spec.host_ips(written).first().copied());
            let node = node.filter(|_| nodes.len() == 1 || word(&port.publish_mode) != "host");
            let address = bound
                .filter(|address| !address.is_unspecified())
                .or_else(|| node?.status.addr.parse().ok());
            let address = match address {
                Some(address) => SocketAddr::new(address, port.published_port).to_string(),
                None => format!("NODE:{}", port.published_port),
            };
            let scheme = match (port.protocol, port.target_port) {
                (Protocol::Tcp, 80 | 3000 | 5000 | 8000 | 8080) => "http".to_owned(),
                (Protocol::Tcp, 443 | 8443) => "https".to_owned(),
                (protocol, _) => protocol.to_string(),
            };
            context.say(&format!("{}: {scheme}://{address}", service.spec.name));
        }
    }
}
