//! The `Runtime` implementation for the fake engine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarmr_io::clock::{Clock as _, SystemClock};
use swarmr_protocol::release::RouteRequest;
use swarmr_protocol::volume::VolumeUser;
use swarmr_spec::ClusterId;
use swarmr_spec::extension::MetricsEndpoint;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::LocalNetwork;
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;
use tokio::sync::broadcast;

use super::state::FakeContainer;
use super::traffic::FakeTraffic;
use super::{FakeListeners, FakeRuntime, exited, lock, names_this_host, no_such_container};
use crate::container::DesiredContainer;
use crate::counters::Counters;
use crate::counters::kernel::Kernel;
use crate::disruption::{Disruption, RunningContainer};
use crate::images::ImageConfig;
use crate::probe::{Exec, ExecOutcome, HealthCommand, NetworkProbe};
use crate::traffic::TrafficWatch;
use crate::{
    ContainerPort, ContainerView, DesiredEngineNetwork, EngineNetwork, EngineVolume, EventKind,
    ExitRecord, LABEL_CLUSTER, ListedContainer, ListenedPorts, LogEntry, LogStream, PullPolicy,
    Runtime, RuntimeError, RuntimeEvent, SANDBOX_IMAGE, VolumeUsers, WritableMount,
};

/// Interval at which the volumes directory is polled for created or removed volumes.
const POLL_VOLUMES: Duration = Duration::from_millis(200);

#[async_trait]
impl Runtime for FakeRuntime {
    async fn describe(&self) -> Result<NodeDescription, RuntimeError> {
        self.wait_until_available().await?;
        Ok(NodeDescription {
            hostname: String::new(),
            architecture: "x86_64".to_owned(),
            os: "linux".to_owned(),
            nano_cpus: 4_000_000_000,
            memory_bytes: 8 << 30,
            engine_version: "fake".to_owned(),
            engine_labels: BTreeMap::new(),
            plugins: vec![("Network".to_owned(), "bridge".to_owned())],
            generic_resources: Vec::new(),
            tunnel: None,
            certificate: None,
            release: Some(Release::of_this_program()),
            start: 0,
            condition: Condition::default(),
            devices: Vec::new(),
            ..NodeDescription::default()
        })
    }

    async fn list(&self, cluster: ClusterId) -> Result<Vec<ListedContainer>, RuntimeError> {
        self.wait_until_available().await?;
        let state = lock(&self.inner.state);
        let cluster = cluster.to_string();
        Ok(state
            .containers
            .values()
            .filter(|container| container.labels.get(LABEL_CLUSTER) == Some(&cluster))
            .map(|container| ListedContainer {
                id: container.id.clone(),
                name: container.name.clone(),
                task: container.task(),
                running: container.is_running(),
            })
            .collect())
    }

    async fn pull(
        &self,
        image: &str,
        _policy: PullPolicy,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        self.wait_until_available().await?;
        if !accepts_credentials(image, login) {
            return Err(RuntimeError::NoSuchImage(format!(
                "pull access denied for {image}"
            )));
        }
        if image.contains("missing") || names_this_host(image, "only-on-") == Some(false) {
            return Err(RuntimeError::NoSuchImage(format!(
                "manifest for {image} not found"
            )));
        }
        if !lock(&self.inner.state).pulled.contains(image) {
            if let Some(seconds) = super::state::number_after(image, "pulls-for-") {
                tokio::time::sleep(Duration::from_secs(seconds.into())).await;
            }
            self.change(|state| state.pulled.insert(image.to_owned()));
        }
        Ok(())
    }

    async fn inspect_image(&self, image: &str) -> Result<Option<ImageConfig>, RuntimeError> {
        self.wait_until_available().await?;
        let user = match image {
            _ if image.contains("as-root") => "",
            _ if image.contains("as-nobody") => "nobody",
            _ => "65532",
        };
        let found = lock(&self.inner.state).has_image(image);
        Ok(found.then(|| ImageConfig {
            id: format!("fake://{image}"),
            user: Some(user.to_owned()),
            volumes: super::state::image_volumes(image),
        }))
    }

    async fn ensure_sandbox_image(&self) -> Result<(), RuntimeError> {
        self.pull(SANDBOX_IMAGE, PullPolicy::Missing, None).await
    }

    async fn create(&self, desired: &DesiredContainer) -> Result<String, RuntimeError> {
        self.wait_until_available().await?;
        if desired.spec.image.contains("hang-create") {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(self.inner.delays.create).await;
        self.wait_until_available().await?;
        for mount in desired.spec.mounts.iter().filter(|it| it.is_named_volume()) {
            self.inner.volumes.create(&EngineVolume::of_mount(mount))?;
        }
        let id = self.change(|state| state.create(desired))?;
        for name in self.anonymous_volumes(&id) {
            self.inner.volumes.create(&EngineVolume::local(&name))?;
        }
        Ok(id)
    }

    async fn start(&self, container: &str) -> Result<(), RuntimeError> {
        self.wait_until_available().await?;
        let found = lock(&self.inner.state).find(container).cloned();
        let found = found.ok_or_else(|| no_such_container(container))?;
        let image = &found.image;
        if image.contains("hang-start") {
            std::future::pending::<()>().await;
        }
        self.wait_while_held("start", image).await;
        tokio::time::sleep(self.inner.delays.start).await;
        self.wait_until_available().await?;
        let (id, task, runs) = self.change(|state| state.start(container))?;
        self.record_call("start", &found, &[]);
        self.emit(&id, task, EventKind::Started);
        if !runs {
            self.emit(&id, task, EventKind::Exited);
        } else if image.contains("fleeting") {
            tokio::spawn(
                self.clone()
                    .exit_after_delay(id, task, super::FLEETING_RUN_TIME, 1),
            );
        } else if let Some(seconds) = found.number_after("completes-after-") {
            let delay = Duration::from_secs(seconds.into());
            tokio::spawn(self.clone().exit_after_delay(id, task, delay, 0));
        } else if let Some(seconds) = found.number_after("fails-after-") {
            let delay = Duration::from_secs(seconds.into());
            tokio::spawn(self.clone().exit_after_delay(id, task, delay, 1));
        }
        Ok(())
    }

    async fn stop(&self, container: &str, grace: Duration) -> Result<(), RuntimeError> {
        self.wait_until_available().await?;
        let found = lock(&self.inner.state)
            .find(container)
            .cloned()
            .ok_or_else(|| no_such_container(container))?;
        if !found.is_running() {
            return Ok(());
        }
        if found.image.contains("hang-stop") {
            std::future::pending::<()>().await;
        }
        self.wait_while_held("stop", &found.image).await;
        self.record_call("stop", &found, &[]);
        if found.image.contains("unkillable") {
            return Err(RuntimeError::Refused("permission denied".to_owned()));
        }
        self.emit(&found.id, found.task(), EventKind::Signalled);
        let ignores_stop = found.image.contains("stubborn");
        if ignores_stop {
            tokio::time::sleep(grace).await;
            self.wait_until_available().await?;
        }
        let code = if ignores_stop { 137 } else { 143 };
        self.change(|state| {
            if let Some(container) = state.containers.get_mut(&found.id)
                && container.is_running()
            {
                container.phase = exited(code);
            }
        });
        self.emit(&found.id, found.task(), EventKind::Exited);
        Ok(())
    }

    async fn remove(&self, container: &str) -> Result<(), RuntimeError> {
        let anonymous = self.anonymous_volumes(container);
        self.remove_keeping_volumes(container).await?;
        anonymous
            .iter()
            .try_for_each(|name| self.inner.volumes.remove(name))
    }

    async fn remove_keeping_volumes(&self, container: &str) -> Result<(), RuntimeError> {
        self.wait_until_available().await?;
        let found = lock(&self.inner.state)
            .find(container)
            .cloned()
            .ok_or_else(|| no_such_container(container))?;
        if found.is_running() {
            return Err(RuntimeError::Refused(format!(
                "cannot remove container {container}: it is running"
            )));
        }
        self.change(|state| state.containers.remove(&found.id));
        self.emit(&found.id, found.task(), EventKind::Removed);
        Ok(())
    }

    async fn inspect(&self, container: &str) -> Result<Option<ContainerView>, RuntimeError> {
        self.wait_until_available().await?;
        Ok(lock(&self.inner.state)
            .find(container)
            .map(FakeContainer::view))
    }

    async fn read_log(&self, container: &str) -> Result<LogStream, RuntimeError> {
        self.wait_until_available().await?;
        let image = lock(&self.inner.state)
            .find(container)
            .map(|it| it.image.clone());
        let image = image.ok_or_else(|| no_such_container(container))?;
        let entry = image.contains("chatty").then(|| LogEntry {
            is_stderr: false,
            bytes: format!("{} output of {image}\n", SystemClock.now()).into(),
        });
        Ok(stream::iter(entry.map(Ok)).boxed())
    }

    async fn writable_layer_bytes(&self, container: &str) -> Result<u64, RuntimeError> {
        self.wait_until_available().await?;
        let state = lock(&self.inner.state);
        let found = state
            .find(container)
            .ok_or_else(|| no_such_container(container))?;
        Ok(u64::from(found.number_after("writes-").unwrap_or(0)) << 20)
    }

    async fn health_command(&self, container: &str) -> Result<Option<HealthCommand>, RuntimeError> {
        self.wait_until_available().await?;
        let state = lock(&self.inner.state);
        let found = state.find(container);
        let passes_early = found.is_some_and(|it| it.image.contains("passes-early"));
        Ok(passes_early.then(|| HealthCommand {
            exec: Exec {
                command: vec!["check".to_owned()],
                timeout: Duration::from_secs(1),
                ..Exec::default()
            },
            start_interval: Some(Duration::from_millis(10)),
            may_be_database: true,
        }))
    }

    async fn failed_health_check(&self, _container: &str) -> Option<(i64, String)> {
        Some((1, "connection\nrefused\n".to_owned()))
    }

    async fn exit_record(&self, container: &str) -> Result<ExitRecord, RuntimeError> {
        self.wait_until_available().await?;
        let record = lock(&self.inner.state).find(container).map(|it| it.exit);
        record.ok_or_else(|| no_such_container(container))
    }

    async fn listened_ports(&self, pid: i64, among: &[u16]) -> Option<ListenedPorts> {
        let is_closed = |it: &FakeContainer| it.pid == pid && !it.listens(SystemClock.now());
        if lock(&self.inner.state).containers.values().any(is_closed) {
            return Some(ListenedPorts::default());
        }
        let listeners = lock(&self.inner.listeners).clone();
        match listeners {
            FakeListeners::Everything => Some(both(among.iter().copied().collect())),
            FakeListeners::Ports(ports) => Some(both(ports)),
            FakeListeners::OverIpv4(ports) => Some(ListenedPorts {
                all: ports,
                ..ListenedPorts::default()
            }),
            FakeListeners::NotAccepting(unaccepted) => Some(ListenedPorts {
                unaccepted,
                ..both(among.iter().copied().collect())
            }),
            FakeListeners::ExitsBeforeListening(task) => {
                // A real engine learns of an exit after a delay.
                let engine = self.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    engine.exit(task, 1);
                });
                None
            }
        }
    }

    async fn counters(&self, containers: &[ContainerStatus]) -> Vec<Option<Counters>> {
        let simulated: Vec<Option<Counters>> = {
            let state = lock(&self.inner.state);
            let since = self.inner.since.elapsed();
            let counted = containers.iter().map(|container| {
                let found = state.find(&container.id.to_string())?;
                let is_simulated = found.is_running() && found.process().is_none();
                is_simulated.then(|| found.counters(since))
            });
            counted.collect()
        };
        if simulated.iter().all(Option::is_some) {
            return simulated;
        }
        // Read the remaining containers' counters from the kernel, which returns `None` for
        // containers that have exited.
        let measured = Kernel::default().containers(containers.to_vec()).await;
        let both = simulated.into_iter().zip(measured);
        both.map(|(simulated, measured)| simulated.or(measured))
            .collect()
    }

    async fn told(
        &self,
        container: &ContainerStatus,
        _from: &MetricsEndpoint,
    ) -> Result<String, String> {
        let state = lock(&self.inner.state);
        let found = state.find(&container.id.to_string());
        let length = found.and_then(|it| it.number_after("queue-"));
        let length = length.ok_or("connection refused")?;
        Ok(format!("queue {length}\n"))
    }

    async fn exec(&self, container: &str, exec: &Exec) -> Result<ExecOutcome, RuntimeError> {
        self.run_command(container, exec).await
    }

    async fn probe(
        &self,
        container: &ContainerStatus,
        probe: &NetworkProbe,
        _timeout: Duration,
    ) -> Result<(), String> {
        if let FakeListeners::NotAccepting(queued) = &mut *lock(&self.inner.listeners) {
            *queued += 1;
        }
        let state = lock(&self.inner.state);
        let found = state.find(&container.id.to_string());
        if found.is_some_and(FakeContainer::responds) {
            Ok(())
        } else {
            Err(format!(
                "cannot connect to port {}: connection refused",
                probe.port
            ))
        }
    }

    async fn folder(&self) -> Option<PathBuf> {
        None
    }

    async fn watch(
        &self,
        cluster: ClusterId,
    ) -> Result<BoxStream<'static, RuntimeEvent>, RuntimeError> {
        self.wait_until_available().await?;
        let events = lock(&self.inner.events)
            .as_ref()
            .map(broadcast::Sender::subscribe)
            .ok_or_else(|| RuntimeError::Unavailable("connection refused".to_owned()))?;
        // All containers of a fake engine belong to its node's cluster, so no filter is needed.
        let _ = cluster;
        let event_stream = stream::unfold(events, |mut events| async move {
            // A lagging watcher is disconnected, which makes it resync.
            events.recv().await.ok().map(|event| (event, events))
        });
        Ok(event_stream.boxed())
    }

    async fn ensure_network(&self, desired: &DesiredEngineNetwork) -> Result<(), RuntimeError> {
        self.wait_until_available().await?;
        self.change(|state| state.ensure_network(desired))
    }

    async fn remove_network(&self, name: &str) -> Result<(), RuntimeError> {
        self.wait_until_available().await?;
        if name.contains("hang-remove") {
            std::future::pending::<()>().await;
        }
        if name.contains("in-use") {
            let message = format!("network {name} has active endpoints");
            return Err(RuntimeError::NetworkInUse(message));
        }
        self.change(|state| state.remove_network(name))
    }

    /// Fake containers have no interfaces, so there is nothing to create.
    async fn ensure_local_network(&self, _network: &LocalNetwork) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn published_ports(
        &self,
        _cluster: ClusterId,
    ) -> Result<Vec<ContainerPort>, RuntimeError> {
        self.wait_until_available().await?;
        Ok(self.outside_ports())
    }

    async fn response_status(
        &self,
        container: &ContainerStatus,
        _request: &RouteRequest,
    ) -> Result<u16, String> {
        let state = lock(&self.inner.state);
        let found = state.find(&container.id.to_string());
        let found = found
            .filter(|it| it.responds())
            .ok_or("connection refused")?;
        let status = found.number_after("answers-");
        Ok(status.and_then(|it| u16::try_from(it).ok()).unwrap_or(200))
    }

    async fn list_networks(&self, cluster: ClusterId) -> Result<Vec<EngineNetwork>, RuntimeError> {
        self.wait_until_available().await?;
        let state = lock(&self.inner.state);
        Ok(state
            .networks
            .iter()
            .filter(|(_, network)| network.cluster == cluster)
            .map(|(name, network)| EngineNetwork {
                id: name.clone(),
                name: name.clone(),
                network: Some(network.network),
            })
            .collect())
    }

    async fn set_paused(&self, container: &str, paused: bool) -> Result<bool, RuntimeError> {
        self.wait_until_available().await?;
        let changed = self.change(|state| {
            let found = state.containers.get_mut(container);
            let found = found.filter(|it| it.is_running() && it.paused != paused)?;
            found.paused = paused;
            Some(found.task())
        });
        if let Some(task) = changed.filter(|_| paused) {
            self.emit(container, task, EventKind::Paused);
        }
        Ok(changed.is_some())
    }

    async fn is_paused(&self, container: &str) -> Result<bool, RuntimeError> {
        self.wait_until_available().await?;
        let paused = lock(&self.inner.state).find(container).map(|it| it.paused);
        paused.ok_or_else(|| no_such_container(container))
    }

    async fn disruptions(&self, containers: &[RunningContainer]) -> Vec<Option<Disruption>> {
        let state = lock(&self.inner.state);
        let check = |container: &RunningContainer| {
            let found = state.find(&container.status.id.to_string());
            let found = found.filter(|it| it.is_running())?;
            let mut expected = container.overlays.iter().map(|it| it.address);
            let lost = expected.find(|address| !found.addresses.values().any(|it| it == address));
            lost.map(Disruption::Disconnected)
                .or(found.paused.then_some(Disruption::Frozen))
        };
        containers.iter().map(check).collect()
    }

    async fn watch_traffic(
        &self,
        _container: &ContainerStatus,
    ) -> Result<Box<dyn TrafficWatch>, RuntimeError> {
        Ok(Box::new(FakeTraffic(self.inner.arrivals.subscribe())))
    }

    async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        self.wait_until_available().await?;
        let names = self.inner.volumes.names().into_iter();
        Ok(names
            .filter_map(|name| self.inner.volumes.find(&name))
            .collect())
    }

    async fn inspect_volume(&self, name: &str) -> Result<Option<EngineVolume>, RuntimeError> {
        self.wait_until_available().await?;
        Ok(self.inner.volumes.find(name))
    }

    async fn create_volume(&self, desired: &EngineVolume) -> Result<EngineVolume, RuntimeError> {
        self.wait_until_available().await?;
        self.wait_while_held("create-volume", &desired.name).await;
        self.inner.volumes.create(desired)
    }

    async fn volumes_directory(&self) -> Option<PathBuf> {
        self.inner.volumes.root()
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        if self.volume_users(Some(name)).await?.contains_key(name) {
            return Err(RuntimeError::Refused(format!(
                "remove {name}: volume is in use"
            )));
        }
        self.inner.volumes.remove(name)
    }

    async fn volume_users(&self, name: Option<&str>) -> Result<VolumeUsers, RuntimeError> {
        self.wait_until_available().await?;
        self.wait_while_held("list-users", name.unwrap_or_default())
            .await;
        let mut users = VolumeUsers::new();
        for container in lock(&self.inner.state).containers.values() {
            let volumes = container.volumes.iter();
            for volume in volumes.filter(|volume| name.is_none_or(|name| name == *volume)) {
                users.entry(volume.clone()).or_default().push(VolumeUser {
                    id: container.id.clone(),
                    name: container.name.clone(),
                    task: container.task(),
                    running: container.is_running(),
                });
            }
        }
        Ok(users)
    }

    /// A fake container cannot write to a path of the host.
    async fn writable_mounts(&self) -> Result<Vec<WritableMount>, RuntimeError> {
        self.wait_until_available().await?;
        let mut all = Vec::new();
        let state = lock(&self.inner.state);
        for container in state.containers.values().filter(|it| it.is_running()) {
            let mounts = container.spec.iter().flat_map(|spec| &spec.mounts);
            for mount in mounts.filter(|it| it.is_named_volume() && !it.read_only) {
                all.push(WritableMount {
                    user: VolumeUser {
                        id: container.id.clone(),
                        name: container.name.clone(),
                        task: container.task(),
                        running: true,
                    },
                    labels: container.labels.clone(),
                    volume: Some(mount.source.clone()),
                    source: PathBuf::new(),
                    target: mount.target.clone(),
                });
            }
        }
        Ok(all)
    }

    async fn watch_volumes(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        self.wait_until_available().await?;
        let start = (self.clone(), self.inner.volumes.names());
        let changes = stream::unfold(start, |(engine, known)| async move {
            loop {
                tokio::time::sleep(POLL_VOLUMES).await;
                engine.wait_until_available().await.ok()?;
                let names = engine.inner.volumes.names();
                if names != known {
                    return Some(((), (engine, names)));
                }
            }
        });
        Ok(changes.boxed())
    }
}

fn both(ports: BTreeSet<u16>) -> ListenedPorts {
    ListenedPorts {
        ipv6: ports.clone(),
        all: ports,
        ..ListenedPorts::default()
    }
}

/// Returns whether the image's registry accepts these credentials.
fn accepts_credentials(image: &str, login: Option<&SecretPayload>) -> bool {
    let Some((_, rest)) = image.split_once("private") else {
        return true;
    };
    let password = login.and_then(|login| {
        let login: serde_json::Value = serde_json::from_slice(login.expose()).ok()?;
        Some(login["password"].as_str()?.to_owned())
    });
    let expected = rest
        .strip_prefix('-')
        .and_then(|rest| rest.split([':', '@']).next());
    match expected {
        None => login.is_some(),
        Some(expected) => password.as_deref() == Some(expected),
    }
}
