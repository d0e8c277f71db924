//! The `Runtime` implementation for the Docker engine.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bollard::auth::DockerCredentials;
use bollard::models::{ContainerCreateBody, NetworkConnectRequest};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, CreateImageOptionsBuilder, EventsOptionsBuilder,
    InspectContainerOptions, InspectContainerOptionsBuilder, InspectImageOptions,
    ListContainersOptionsBuilder, RemoveContainerOptionsBuilder, StartContainerOptions,
    StopContainerOptionsBuilder,
};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use swarmr_io::fetch::fetch;
use swarmr_protocol::release::RouteRequest;
use swarmr_runtime::confinement::Confinement;
use swarmr_runtime::container::DesiredContainer;
use swarmr_runtime::counters::Counters;
use swarmr_runtime::counters::kernel::Kernel;
use swarmr_runtime::disruption::{Disruption, RunningContainer};
use swarmr_runtime::images::{ImageConfig, PullEvent};
use swarmr_runtime::listening::listened_ports;
use swarmr_runtime::probe::{Exec, ExecOutcome, HealthCommand, NetworkProbe};
use swarmr_runtime::traffic::TrafficWatch;
use swarmr_runtime::{
    ContainerPort, ContainerView, DesiredEngineNetwork, EngineNetwork, EngineVolume, ExitRecord,
    LABEL_CLUSTER, ListedContainer, ListenedPorts, LogStream, PullPolicy, Runtime, RuntimeError,
    RuntimeEvent, StandaloneContainer, VolumeUsers, WritableMount,
};
use swarmr_spec::ClusterId;
use swarmr_spec::extension::MetricsEndpoint;
use swarmr_spec::import::ComposeProject;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::LocalNetwork;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::create_body::create_request;
use crate::error::{Call, runtime_error};
use crate::traffic::KernelTraffic;
use crate::{
    Client, Docker, compose, disruptions, exit, images, logs, observe, probe, published_ports,
    response, sandbox, standalone, volumes,
};

/// Deadline for connecting to a container's metrics port.
const CONNECT_DEADLINE: Duration = Duration::from_secs(1);
/// Maximum size of a metrics response, enough for thousands of metrics.
const SCRAPE_BYTES_MAX: usize = 4 << 20;
/// The engine's error text for a container that another request is removing.
const BEING_REMOVED: &str = "is already in progress";
/// How long to wait for that request before asking again, and how often.
const REMOVAL_WAIT: Duration = Duration::from_millis(100);
const REMOVAL_WAITS_MAX: u32 = 100;

impl Docker {
    async fn remove_container(
        &self,
        container: &str,
        with_volumes: bool,
    ) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let mut waits = 0;
        loop {
            let options = RemoveContainerOptionsBuilder::default()
                .v(with_volumes)
                .build();
            let removed = client.bollard.remove_container(container, Some(options));
            match (removed.await).map_err(|error| runtime_error(Call::Container, error)) {
                // The removals of a task and of its volume both remove the task's containers.
                Err(RuntimeError::Refused(why))
                    if why.contains(BEING_REMOVED) && waits < REMOVAL_WAITS_MAX =>
                {
                    waits += 1;
                    sleep(REMOVAL_WAIT).await;
                }
                Err(RuntimeError::NoSuchContainer(_)) if waits > 0 => return Ok(()),
                result => return result,
            }
        }
    }
}

#[async_trait]
impl Runtime for Docker {
    async fn describe(&self) -> Result<NodeDescription, RuntimeError> {
        let client = self.client().await?;
        if client.is_fresh() {
            return Ok(client.description.clone());
        }
        let info = client.bollard.info().await;
        let info = info.map_err(|error| runtime_error(Call::Other, error))?;
        Ok(NodeDescription {
            engine_dns: client.description.engine_dns.clone(),
            ..observe::description(info)
        })
    }

    async fn ping(&self) -> Result<(), RuntimeError> {
        let response = self.client().await?.bollard.ping().await;
        response
            .map(drop)
            .map_err(|error| runtime_error(Call::Other, error))
    }

    async fn confinement(&self) -> Result<Confinement, RuntimeError> {
        let client = self.client().await?;
        client.confinement.clone().map_err(RuntimeError::Refused)
    }

    async fn list(&self, cluster: ClusterId) -> Result<Vec<ListedContainer>, RuntimeError> {
        let client = self.client().await?;
        let options = ListContainersOptionsBuilder::default()
            .all(true)
            .filters(&cluster_filter(cluster))
            .build();
        let containers = client.bollard.list_containers(Some(options)).await;
        Ok(containers
            .map_err(|error| runtime_error(Call::Other, error))?
            .into_iter()
            .map(observe::listed)
            .collect())
    }

    async fn pull(
        &self,
        image: &str,
        policy: PullPolicy,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        if policy == PullPolicy::Missing
            && client
                .bollard
                .inspect_image(image, None::<InspectImageOptions>)
                .await
                .is_ok()
        {
            return Ok(());
        }
        let options = CreateImageOptionsBuilder::default()
            .from_image(&with_tag(image))
            .build();
        client
            .bollard
            .create_image(Some(options), None, login.map(credentials).transpose()?)
            .try_for_each(|_progress| async { Ok(()) })
            .await
            .map_err(|error| runtime_error(Call::Pull, error))
    }

    async fn watch_pulls(&self) -> Result<BoxStream<'static, PullEvent>, RuntimeError> {
        Ok(images::pulls(&*self.client().await?))
    }

    async fn inspect_image(&self, image: &str) -> Result<Option<ImageConfig>, RuntimeError> {
        Ok(self.find_image(image).await?.map(images::config))
    }

    async fn ensure_sandbox_image(&self) -> Result<(), RuntimeError> {
        let _one_at_a_time = self.importing.lock().await;
        sandbox::ensure_image(&*self.client().await?).await
    }

    async fn create(&self, desired: &DesiredContainer) -> Result<String, RuntimeError> {
        let client = self.client().await?;
        let mut request = create_request(desired, client.minor)?;
        if client.has_unbounded_logs {
            let host_config = request.body.host_config.get_or_insert_default();
            logs::add_rotation(host_config.log_config.get_or_insert_default());
        }
        let id = match create_from_tag(&client, desired, &request.body).await? {
            Some(id) => id,
            None => create_container(&client, &desired.name, request.body).await?,
        };
        for (network, endpoint) in request.connect {
            let connect = NetworkConnectRequest {
                container: id.clone(),
                endpoint_config: Some(endpoint),
            };
            if let Err(error) = client.bollard.connect_network(&network, connect).await {
                discard(&client, &id).await;
                return Err(match runtime_error(Call::CreateContainer, error) {
                    // A conflict here concerns the network, not the container's name.
                    RuntimeError::NameInUse(message) => RuntimeError::Refused(message),
                    error => error,
                });
            }
        }
        Ok(id)
    }

    async fn start(&self, container: &str) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        client
            .bollard
            .start_container(container, None::<StartContainerOptions>)
            .await
            .map(drop)
            .map_err(|error| runtime_error(Call::Container, error))
    }

    async fn stop(&self, container: &str, grace: Duration) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        // The engine takes whole seconds.
        let seconds = grace.as_secs() + u64::from(grace.subsec_nanos() > 0);
        let options = StopContainerOptionsBuilder::default()
            .t(i32::try_from(seconds).unwrap_or(i32::MAX))
            .build();
        client
            .bollard
            .stop_container(container, Some(options))
            .await
            .map(drop)
            .map_err(|error| runtime_error(Call::Container, error))
    }

    async fn remove(&self, container: &str) -> Result<(), RuntimeError> {
        self.remove_container(container, true).await
    }

    async fn remove_keeping_volumes(&self, container: &str) -> Result<(), RuntimeError> {
        self.remove_container(container, false).await
    }

    async fn inspect(&self, container: &str) -> Result<Option<ContainerView>, RuntimeError> {
        let client = self.client().await?;
        let found = client
            .bollard
            .inspect_container(container, None::<InspectContainerOptions>)
            .await
            .map_err(|error| runtime_error(Call::Container, error));
        match found {
            Ok(found) => Ok(Some(observe::view(found))),
            Err(RuntimeError::NoSuchContainer(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn read_log(&self, container: &str) -> Result<LogStream, RuntimeError> {
        Ok(logs::read(&*self.client().await?, container, "all"))
    }

    async fn read_log_tail(
        &self,
        container: &str,
        lines: usize,
    ) -> Result<LogStream, RuntimeError> {
        Ok(logs::read(
            &*self.client().await?,
            container,
            &lines.to_string(),
        ))
    }

    async fn writable_layer_bytes(&self, container: &str) -> Result<u64, RuntimeError> {
        let client = self.client().await?;
        let options = InspectContainerOptionsBuilder::default().size(true).build();
        let found = client
            .bollard
            .inspect_container(container, Some(options))
            .await;
        let found = found.map_err(|error| runtime_error(Call::Container, error))?;
        Ok(u64::try_from(found.size_rw.unwrap_or(0)).unwrap_or(0))
    }

    async fn log_bytes(&self, container: &str) -> u64 {
        let client = self.client().await.ok();
        let Some(root) = client.and_then(|client| client.directories.root.clone()) else {
            return 0;
        };
        let directory = root.join("containers").join(container);
        spawn_blocking(move || logs::bytes_in(&directory))
            .await
            .unwrap_or(0)
    }

    async fn health_command(&self, container: &str) -> Result<Option<HealthCommand>, RuntimeError> {
        probe::health_command(&*self.client().await?, container).await
    }

    async fn failed_health_check(&self, container: &str) -> Option<(i64, String)> {
        let client = self.client().await.ok()?;
        let options = None::<InspectContainerOptions>;
        let found = client.bollard.inspect_container(container, options).await;
        let log = found.ok()?.state?.health?.log?;
        let check = log.into_iter().rfind(|check| check.exit_code != Some(0))?;
        Some((check.exit_code?, check.output.unwrap_or_default()))
    }

    async fn exit_record(&self, container: &str) -> Result<ExitRecord, RuntimeError> {
        exit::record(&*self.client().await?, container).await
    }

    async fn listened_ports(&self, pid: i64, among: &[u16]) -> Option<ListenedPorts> {
        let mut ports = listened_ports(pid).await?;
        ports.all.retain(|port| among.contains(port));
        ports.ipv6.retain(|port| among.contains(port));
        ports.udp.retain(|port| among.contains(port));
        Some(ports)
    }

    async fn counters(&self, containers: &[ContainerStatus]) -> Vec<Option<Counters>> {
        Kernel::default().containers(containers.to_vec()).await
    }

    async fn told(
        &self,
        container: &ContainerStatus,
        from: &MetricsEndpoint,
    ) -> Result<String, String> {
        let broken = |error: std::io::Error| error.to_string();
        let network = probe::open_network_namespace(container)?;
        let stream = network.connect(from.port, CONNECT_DEADLINE).await;
        let stream = Box::new(stream.map_err(broken)?);
        let body = fetch(stream, from.path(), SCRAPE_BYTES_MAX).await?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    async fn exec(&self, container: &str, exec: &Exec) -> Result<ExecOutcome, RuntimeError> {
        probe::exec(&*self.client().await?, container, exec).await
    }

    async fn probe(
        &self,
        container: &ContainerStatus,
        probe: &NetworkProbe,
        timeout: Duration,
    ) -> Result<(), String> {
        probe::request(container, probe, timeout).await
    }

    async fn layers_directory(&self) -> Option<PathBuf> {
        let directories = self.client().await.ok()?.directories.clone();
        directories.containerd.or(directories.root)
    }

    async fn folder(&self) -> Option<PathBuf> {
        let info = self.client().await.ok()?.bollard.info().await.ok()?;
        info.docker_root_dir.map(PathBuf::from)
    }

    async fn watch(
        &self,
        cluster: ClusterId,
    ) -> Result<BoxStream<'static, RuntimeEvent>, RuntimeError> {
        // Request events since now, by the host's clock, which the engine also uses. The request is
        // sent only when the stream is first polled, and no event before that may be missed.
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let client = match self.client.load_full().filter(|it| it.is_fresh()) {
            Some(client) => client,
            None => self.negotiate().await?,
        };
        let mut filters = cluster_filter(cluster);
        filters.insert("type", vec!["container".to_owned()]);
        filters.insert(
            "event",
            [
                "start",
                "kill",
                "die",
                "destroy",
                "health_status",
                "pause",
                "unpause",
            ]
            .map(str::to_owned)
            .to_vec(),
        );
        let options = EventsOptionsBuilder::default()
            .since(&since.as_secs().to_string())
            .filters(&filters)
            .build();
        Ok(client
            .bollard
            .events(Some(options))
            .take_while(|message| {
                if let Err(error) = message {
                    tracing::debug!(%error, "the engine's event stream failed");
                }
                std::future::ready(message.is_ok())
            })
            .filter_map(|message| std::future::ready(message.ok().and_then(observe::event)))
            .boxed())
    }

    async fn ensure_network(&self, desired: &DesiredEngineNetwork) -> Result<(), RuntimeError> {
        self.ensure_cluster_network(desired).await
    }

    async fn remove_network(&self, name: &str) -> Result<(), RuntimeError> {
        self.delete_network(name).await
    }

    async fn disconnect_all(&self, network: &str) -> Result<(), RuntimeError> {
        standalone::disconnect_all(&*self.client().await?, network).await
    }

    async fn published_ports(
        &self,
        cluster: ClusterId,
    ) -> Result<Vec<ContainerPort>, RuntimeError> {
        published_ports::list(&*self.client().await?, cluster).await
    }

    async fn response_status(
        &self,
        container: &ContainerStatus,
        request: &RouteRequest,
    ) -> Result<u16, String> {
        response::status(container, request).await
    }

    async fn list_networks(&self, cluster: ClusterId) -> Result<Vec<EngineNetwork>, RuntimeError> {
        self.networks_of(cluster).await
    }

    async fn ensure_local_network(&self, network: &LocalNetwork) -> Result<(), RuntimeError> {
        self.create_local_network(network).await
    }

    async fn standalone_containers(
        &self,
        networks: &[String],
    ) -> Result<Vec<StandaloneContainer>, RuntimeError> {
        standalone::list(&*self.client().await?, networks).await
    }

    async fn watch_standalone(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        Ok(standalone::watch(&*self.client().await?))
    }

    async fn set_paused(&self, container: &str, paused: bool) -> Result<bool, RuntimeError> {
        let client = self.client().await?;
        let failed = |error| runtime_error(Call::Container, error);
        let found = client
            .bollard
            .inspect_container(container, None::<InspectContainerOptions>);
        let state = match found.await.map_err(failed) {
            Err(RuntimeError::NoSuchContainer(_)) => return Ok(false),
            found => found?.state.unwrap_or_default(),
        };
        if state.running != Some(true) || state.paused == Some(paused) {
            return Ok(false);
        }
        let changed = if paused {
            client.bollard.pause_container(container).await
        } else {
            client.bollard.unpause_container(container).await
        };
        changed.map(|()| true).map_err(failed)
    }

    async fn is_paused(&self, container: &str) -> Result<bool, RuntimeError> {
        let client = self.client().await?;
        let options = None::<InspectContainerOptions>;
        let found = client.bollard.inspect_container(container, options).await;
        let found = found.map_err(|error| runtime_error(Call::Container, error))?;
        Ok(found.state.and_then(|state| state.paused) == Some(true))
    }

    async fn disruptions(&self, containers: &[RunningContainer]) -> Vec<Option<Disruption>> {
        let mut detector = self.detector.clone().lock_owned().await;
        let containers = containers.to_vec();
        let checked = spawn_blocking(move || detector.check(&containers));
        checked.await.unwrap_or_default()
    }

    async fn resume(&self, container: &ContainerStatus) -> Result<(), RuntimeError> {
        // The engine comes first, because it could never undo its own pause of a thawed container.
        self.set_paused(&container.id.to_string(), false).await?;
        let container = container.clone();
        let resumed = spawn_blocking(move || disruptions::resume(&container)).await;
        let resumed = resumed.unwrap_or_else(|error| Err(error.into()));
        resumed.map_err(|error| RuntimeError::Refused(error.to_string()))
    }

    async fn watch_traffic(
        &self,
        container: &ContainerStatus,
    ) -> Result<Box<dyn TrafficWatch>, RuntimeError> {
        Ok(Box::new(KernelTraffic::watch(container).await?))
    }

    async fn runs_command(&self, container: &str) -> Result<bool, RuntimeError> {
        probe::runs_command(&*self.client().await?, container).await
    }

    async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        volumes::list(&*self.client().await?, None).await
    }

    async fn inspect_volume(&self, name: &str) -> Result<Option<EngineVolume>, RuntimeError> {
        volumes::inspect(&*self.client().await?, name).await
    }

    async fn create_volume(&self, desired: &EngineVolume) -> Result<EngineVolume, RuntimeError> {
        volumes::create(&*self.client().await?, desired).await
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        volumes::remove(&*self.client().await?, name).await
    }

    async fn volume_users(&self, name: Option<&str>) -> Result<VolumeUsers, RuntimeError> {
        volumes::users(&*self.client().await?, name).await
    }

    async fn compose_project(&self, name: &str) -> Result<ComposeProject, RuntimeError> {
        compose::project(&*self.client().await?, name).await
    }

    async fn set_restart_policy(
        &self,
        container: &str,
        policy: &str,
        max_restarts: i64,
    ) -> Result<(), RuntimeError> {
        compose::set_restart_policy(&*self.client().await?, container, policy, max_restarts).await
    }

    async fn writable_mounts(&self) -> Result<Vec<WritableMount>, RuntimeError> {
        volumes::writable_mounts(&*self.client().await?).await
    }

    async fn watch_volumes(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        Ok(volumes::watch(&*self.client().await?))
    }
}

fn cluster_filter(cluster: ClusterId) -> HashMap<&'static str, Vec<String>> {
    HashMap::from([("label", vec![format!("{LABEL_CLUSTER}={cluster}")])])
}

pub(crate) fn credentials(login: &SecretPayload) -> Result<DockerCredentials, RuntimeError> {
    // Discard the parse error, which could reveal the credentials.
    serde_json::from_slice(login.expose()).map_err(|_| {
        RuntimeError::Refused(
            "invalid credentials for the image's registry: update the service with --with-registry-auth"
                .to_owned(),
        )
    })
}

/// Appends `:latest` if there is no tag or digest. Otherwise the engine would pull every tag.
fn with_tag(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or(image);
    if last.contains([':', '@']) {
        image.to_owned()
    } else {
        format!("{image}:latest")
    }
}

async fn create_container(
    client: &Client,
    name: &str,
    body: ContainerCreateBody,
) -> Result<String, RuntimeError> {
    let options = CreateContainerOptionsBuilder::default().name(name).build();
    let created = client.bollard.create_container(Some(options), body).await;
    created
        .map(|created| created.id)
        .map_err(|error| runtime_error(Call::CreateContainer, error))
}

/// Creates a container from its image's tag, because the engine lists it with what it was created from.
/// Returns `None` if there is no tag, or if another image has it.
async fn create_from_tag(
    client: &Client,
    desired: &DesiredContainer,
    body: &ContainerCreateBody,
) -> Result<Option<String>, RuntimeError> {
    let Some(tag) = &desired.image_tag else {
        return Ok(None);
    };
    let pinned = Some(desired.spec.image.as_str());
    // Even a container that never starts fills empty volumes with its image's files.
    let tagged = client
        .bollard
        .inspect_image(tag, None::<InspectImageOptions>)
        .await;
    if !tagged.is_ok_and(|image| image.id.as_deref() == pinned) {
        return Ok(None);
    }
    let body = ContainerCreateBody {
        image: Some(tag.clone()),
        ..body.clone()
    };
    let id = match create_container(client, &desired.name, body).await {
        Err(RuntimeError::NoSuchImage(_)) => return Ok(None),
        created => created?,
    };
    let created = client
        .bollard
        .inspect_container(&id, None::<InspectContainerOptions>)
        .await;
    if created.is_ok_and(|container| container.image.as_deref() == pinned) {
        return Ok(Some(id));
    }
    discard(client, &id).await;
    Ok(None)
}

/// Removes a container that was not created as desired, so that it can be created again.
async fn discard(client: &Client, container: &str) {
    let options = RemoveContainerOptionsBuilder::default()
        .v(true)
        .force(true)
        .build();
    if let Err(error) = client
        .bollard
        .remove_container(container, Some(options))
        .await
    {
        tracing::warn!(%error, %container, "cannot remove a container that was not created as desired");
    }
}
