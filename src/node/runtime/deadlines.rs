//! Applies a deadline to every engine call.
//!
//! The agent wraps its runtime in [`Bounded`], so that no `Runtime` implementation can omit a
//! deadline.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use swarmr_protocol::release::{RESPONSE_TIMEOUT, RouteRequest};
use swarmr_spec::ClusterId;
use swarmr_spec::extension::MetricsEndpoint;
use swarmr_spec::import::ComposeProject;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::LocalNetwork;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;
use tokio::time::timeout;

use crate::container::DesiredContainer;
use crate::counters::Counters;
use crate::disruption::{Disruption, RunningContainer};
use crate::images::{ImageConfig, PullEvent};
use crate::probe::{Exec, ExecOutcome, HealthCommand, NetworkProbe};
use crate::traffic::TrafficWatch;
use crate::{
    ContainerPort, ContainerView, DesiredEngineNetwork, EngineNetwork, EngineVolume, ExitRecord,
    ListedContainer, ListenedPorts, LogStream, PullPolicy, Runtime, RuntimeError, RuntimeEvent,
    StandaloneContainer, VolumeUsers, WritableMount,
};

/// Deadline for scraping a container's metrics. It is short because other scrapes are waiting.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(3);

/// The deadline for each kind of engine call.
#[derive(Debug, Clone, Copy)]
pub struct Deadlines {
    /// Inspecting one object.
    pub look: Duration,
    /// Listing objects.
    pub list: Duration,
    /// Creating, starting or removing a container or a network.
    pub change: Duration,
    /// Pulling an image.
    pub pull: Duration,
    /// Added to the grace period when stopping a container.
    pub stop_slack: Duration,
    /// How long a started application may take to listen on its published ports. After that the
    /// task counts as running anyway. Stricter readiness requires a health check.
    pub listen: Duration,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self {
            look: Duration::from_secs(15),
            list: Duration::from_secs(60),
            change: Duration::from_secs(120),
            pull: Duration::from_secs(3600),
            stop_slack: Duration::from_secs(30),
            listen: Duration::from_secs(10),
        }
    }
}

/// A runtime whose calls time out.
#[derive(Debug)]
pub struct Bounded {
    inner: Arc<dyn Runtime>,
    deadlines: Deadlines,
}

impl Bounded {
    pub fn new(inner: Arc<dyn Runtime>, deadlines: Deadlines) -> Self {
        Self { inner, deadlines }
    }
}

/// Runs `work` with a timeout. The timeout error names `call`.
pub(crate) async fn within<T>(
    call: &'static str,
    after: Duration,
    work: impl Future<Output = Result<T, RuntimeError>> + Send,
) -> Result<T, RuntimeError> {
    timeout(after, work)
        .await
        .unwrap_or(Err(RuntimeError::Deadline { call, after }))
}

#[async_trait]
impl Runtime for Bounded {
    async fn describe(&self) -> Result<NodeDescription, RuntimeError> {
        within("describe", self.deadlines.look, self.inner.describe()).await
    }

    async fn ping(&self) -> Result<(), RuntimeError> {
        within("ping", self.deadlines.look, self.inner.ping()).await
    }

    async fn read_log(&self, container: &str) -> Result<LogStream, RuntimeError> {
        // The reader of the stream applies its own deadline.
        within(
            "read log",
            self.deadlines.look,
            self.inner.read_log(container),
        )
        .await
    }

    async fn read_log_tail(
        &self,
        container: &str,
        lines: usize,
    ) -> Result<LogStream, RuntimeError> {
        let call = self.inner.read_log_tail(container, lines);
        within("read log", self.deadlines.look, call).await
    }

    async fn log_bytes(&self, container: &str) -> u64 {
        let call = self.inner.log_bytes(container);
        timeout(self.deadlines.look, call).await.unwrap_or(0)
    }

    async fn writable_layer_bytes(&self, container: &str) -> Result<u64, RuntimeError> {
        let call = self.inner.writable_layer_bytes(container);
        within("measure container", self.deadlines.list, call).await
    }

    async fn confinement(&self) -> Result<crate::confinement::Confinement, RuntimeError> {
        within("describe", self.deadlines.look, self.inner.confinement()).await
    }

    async fn list(&self, cluster: ClusterId) -> Result<Vec<ListedContainer>, RuntimeError> {
        within(
            "list containers",
            self.deadlines.list,
            self.inner.list(cluster),
        )
        .await
    }

    async fn pull(
        &self,
        image: &str,
        policy: PullPolicy,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        let pulling = self.inner.pull(image, policy, login);
        within("pull", self.deadlines.pull, pulling).await
    }

    async fn inspect_image(&self, image: &str) -> Result<Option<ImageConfig>, RuntimeError> {
        let call = self.inner.inspect_image(image);
        within("inspect image", self.deadlines.look, call).await
    }

    async fn ensure_sandbox_image(&self) -> Result<(), RuntimeError> {
        let call = self.inner.ensure_sandbox_image();
        within("import the sandbox image", self.deadlines.change, call).await
    }

    async fn create(&self, desired: &DesiredContainer) -> Result<String, RuntimeError> {
        within(
            "create container",
            self.deadlines.change,
            self.inner.create(desired),
        )
        .await
    }

    async fn start(&self, container: &str) -> Result<(), RuntimeError> {
        within(
            "start container",
            self.deadlines.change,
            self.inner.start(container),
        )
        .await
    }

    async fn stop(&self, container: &str, grace: Duration) -> Result<(), RuntimeError> {
        within(
            "stop container",
            grace.saturating_add(self.deadlines.stop_slack),
            self.inner.stop(container, grace),
        )
        .await
    }

    async fn remove(&self, container: &str) -> Result<(), RuntimeError> {
        within(
            "remove container",
            self.deadlines.change,
            self.inner.remove(container),
        )
        .await
    }

    async fn remove_keeping_volumes(&self, container: &str) -> Result<(), RuntimeError> {
        let removal = self.inner.remove_keeping_volumes(container);
        within("remove container", self.deadlines.change, removal).await
    }

    async fn inspect(&self, container: &str) -> Result<Option<ContainerView>, RuntimeError> {
        within(
            "inspect container",
            self.deadlines.look,
            self.inner.inspect(container),
        )
        .await
    }

    async fn health_command(&self, container: &str) -> Result<Option<HealthCommand>, RuntimeError> {
        let call = self.inner.health_command(container);
        within("inspect container", self.deadlines.look, call).await
    }

    async fn failed_health_check(&self, container: &str) -> Option<(i64, String)> {
        let lookup = self.inner.failed_health_check(container);
        timeout(self.deadlines.look, lookup).await.ok().flatten()
    }

    async fn exit_record(&self, container: &str) -> Result<ExitRecord, RuntimeError> {
        let call = self.inner.exit_record(container);
        within("read events", self.deadlines.look, call).await
    }

    async fn listened_ports(&self, pid: i64, among: &[u16]) -> Option<ListenedPorts> {
        let lookup = self.inner.listened_ports(pid, among);
        timeout(self.deadlines.look, lookup).await.ok().flatten()
    }

    async fn counters(&self, containers: &[ContainerStatus]) -> Vec<Option<Counters>> {
        // No timeout here, because each abandoned call would leak a thread.
        self.inner.counters(containers).await
    }

    async fn told(
        &self,
        container: &ContainerStatus,
        from: &MetricsEndpoint,
    ) -> Result<String, String> {
        let scrape = self.inner.told(container, from);
        let scraped = timeout(SCRAPE_TIMEOUT, scrape).await;
        scraped.unwrap_or_else(|_| Err(format!("no response within {SCRAPE_TIMEOUT:?}")))
    }

    async fn exec(&self, container: &str, exec: &Exec) -> Result<ExecOutcome, RuntimeError> {
        let deadline = exec.timeout.saturating_add(self.deadlines.look);
        within("exec", deadline, self.inner.exec(container, exec)).await
    }

    async fn probe(
        &self,
        container: &ContainerStatus,
        probe: &NetworkProbe,
        limit: Duration,
    ) -> Result<(), String> {
        let probed = timeout(limit, self.inner.probe(container, probe, limit)).await;
        probed.unwrap_or_else(|_| Err(format!("no response within {limit:?}")))
    }

    async fn layers_directory(&self) -> Option<PathBuf> {
        let lookup = self.inner.layers_directory();
        timeout(self.deadlines.look, lookup).await.ok().flatten()
    }

    async fn folder(&self) -> Option<PathBuf> {
        let lookup = self.inner.folder();
        timeout(self.deadlines.look, lookup).await.ok().flatten()
    }

    async fn watch(
        &self,
        cluster: ClusterId,
    ) -> Result<BoxStream<'static, RuntimeEvent>, RuntimeError> {
        within("watch", self.deadlines.look, self.inner.watch(cluster)).await
    }

    async fn ensure_network(&self, desired: &DesiredEngineNetwork) -> Result<(), RuntimeError> {
        within(
            "create network",
            self.deadlines.change,
            self.inner.ensure_network(desired),
        )
        .await
    }

    async fn remove_network(&self, name: &str) -> Result<(), RuntimeError> {
        within(
            "remove network",
            self.deadlines.change,
            self.inner.remove_network(name),
        )
        .await
    }

    async fn disconnect_all(&self, name: &str) -> Result<(), RuntimeError> {
        within(
            "remove network",
            self.deadlines.change,
            self.inner.disconnect_all(name),
        )
        .await
    }

    async fn published_ports(
        &self,
        cluster: ClusterId,
    ) -> Result<Vec<ContainerPort>, RuntimeError> {
        let call = self.inner.published_ports(cluster);
        within("list containers", self.deadlines.list, call).await
    }

    async fn response_status(
        &self,
        container: &ContainerStatus,
        request: &RouteRequest,
    ) -> Result<u16, String> {
        let call = self.inner.response_status(container, request);
        let status = timeout(RESPONSE_TIMEOUT, call).await;
        status.unwrap_or_else(|_| Err(format!("no response within {RESPONSE_TIMEOUT:?}")))
    }

    async fn list_networks(&self, cluster: ClusterId) -> Result<Vec<EngineNetwork>, RuntimeError> {
        within(
            "list networks",
            self.deadlines.list,
            self.inner.list_networks(cluster),
        )
        .await
    }

    async fn ensure_local_network(&self, network: &LocalNetwork) -> Result<(), RuntimeError> {
        let call = self.inner.ensure_local_network(network);
        within("create network", self.deadlines.change, call).await
    }

    async fn standalone_containers(
        &self,
        networks: &[String],
    ) -> Result<Vec<StandaloneContainer>, RuntimeError> {
        let call = self.inner.standalone_containers(networks);
        within("list containers", self.deadlines.list, call).await
    }

    async fn watch_standalone(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        within("watch", self.deadlines.look, self.inner.watch_standalone()).await
    }

    async fn set_paused(&self, container: &str, paused: bool) -> Result<bool, RuntimeError> {
        let call = self.inner.set_paused(container, paused);
        within("pause container", self.deadlines.change, call).await
    }

    async fn is_paused(&self, container: &str) -> Result<bool, RuntimeError> {
        let call = self.inner.is_paused(container);
        within("inspect container", self.deadlines.look, call).await
    }

    async fn disruptions(&self, containers: &[RunningContainer]) -> Vec<Option<Disruption>> {
        // No timeout here, because each abandoned call would leak a thread.
        self.inner.disruptions(containers).await
    }

    async fn resume(&self, container: &ContainerStatus) -> Result<(), RuntimeError> {
        let call = self.inner.resume(container);
        within("resume container", self.deadlines.look, call).await
    }

    async fn watch_traffic(
        &self,
        container: &ContainerStatus,
    ) -> Result<Box<dyn TrafficWatch>, RuntimeError> {
        let call = self.inner.watch_traffic(container);
        within("watch traffic", self.deadlines.look, call).await
    }

    async fn runs_command(&self, container: &str) -> Result<bool, RuntimeError> {
        let call = self.inner.runs_command(container);
        within("inspect container", self.deadlines.look, call).await
    }

    async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        let call = self.inner.list_volumes();
        within("list volumes", self.deadlines.list, call).await
    }

    async fn inspect_volume(&self, name: &str) -> Result<Option<EngineVolume>, RuntimeError> {
        let call = self.inner.inspect_volume(name);
        within("inspect volume", self.deadlines.look, call).await
    }

    async fn create_volume(&self, desired: &EngineVolume) -> Result<EngineVolume, RuntimeError> {
        let call = self.inner.create_volume(desired);
        within("create volume", self.deadlines.change, call).await
    }

    async fn volumes_directory(&self) -> Option<PathBuf> {
        let call = self.inner.volumes_directory();
        timeout(self.deadlines.look, call).await.ok().flatten()
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        let call = self.inner.remove_volume(name);
        within("remove volume", self.deadlines.change, call).await
    }

    async fn volume_users(&self, name: Option<&str>) -> Result<VolumeUsers, RuntimeError> {
        let call = self.inner.volume_users(name);
        within("list containers", self.deadlines.list, call).await
    }

    async fn compose_project(&self, name: &str) -> Result<ComposeProject, RuntimeError> {
        let call = self.inner.compose_project(name);
        within("list containers", self.deadlines.list, call).await
    }

    async fn set_restart_policy(
        &self,
        container: &str,
        policy: &str,
        max_restarts: i64,
    ) -> Result<(), RuntimeError> {
        let call = self
            .inner
            .set_restart_policy(container, policy, max_restarts);
        within("update container", self.deadlines.change, call).await
    }

    async fn writable_mounts(&self) -> Result<Vec<WritableMount>, RuntimeError> {
        let call = self.inner.writable_mounts();
        within("list containers", self.deadlines.list, call).await
    }

    async fn watch_pulls(&self) -> Result<BoxStream<'static, PullEvent>, RuntimeError> {
        within("watch", self.deadlines.look, self.inner.watch_pulls()).await
    }

    async fn watch_volumes(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        let call = self.inner.watch_volumes();
        within("watch", self.deadlines.look, call).await
    }
}
