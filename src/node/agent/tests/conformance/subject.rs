//! The engine under test, with helpers for the conformance cases.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::container::{DesiredContainer, Networking, Swap};
use swarmr_runtime::fake::FakeRuntime;
use swarmr_runtime::{DesiredEngineNetwork, LABEL_CLUSTER, LABEL_TASK, Phase, Runtime};
use swarmr_runtime_docker::Docker;
use swarmr_spec::engine_network::{bridge_name, engine_name};
use swarmr_spec::extension::HostConfig;
use swarmr_spec::network::Subnet;
use swarmr_spec::service::Resources;
use swarmr_spec::{ClusterId, ContainerSpec, NetworkId, TaskId};

use crate::engine;

/// An engine under test, and the images that produce each container behaviour on it.
pub(super) struct EngineUnderTest {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) cluster: ClusterId,
    /// Image and arguments.
    pub(super) serve: ImageAndArgs,
    pub(super) broken: ImageAndArgs,
    pub(super) ignores_sigterm: ImageAndArgs,
    pub(super) missing: ImageAndArgs,
    _engine: Option<engine::Engine>,
}

type ImageAndArgs = (&'static str, &'static [&'static str]);

impl EngineUnderTest {
    pub(super) fn fake() -> Self {
        Self {
            runtime: Arc::new(FakeRuntime::default()),
            cluster: ClusterId::from_bits(rand::random()),
            serve: ("serve:1", &[]),
            broken: ("broken:1", &[]),
            ignores_sigterm: ("stubborn:1", &[]),
            missing: ("missing:1", &[]),
            _engine: None,
        }
    }

    pub(super) async fn docker() -> Self {
        let engine = engine::start().await;
        Self {
            runtime: Arc::new(Docker::new(&engine.socket())),
            cluster: ClusterId::from_bits(rand::random()),
            serve: (engine::SERVE, &[]),
            broken: (engine::TOOLS, &["/bin/false"]),
            // Without a signal handler, a container's PID 1 ignores SIGTERM.
            ignores_sigterm: (engine::TOOLS, &["/bin/sleep", "1000"]),
            missing: ("localhost:1/nowhere/nothing:1", &[]),
            _engine: Some(engine),
        }
    }

    pub(super) fn want(&self, kind: ImageAndArgs) -> (TaskId, DesiredContainer) {
        let task = TaskId::from_bits(rand::random());
        let (image, args) = kind;
        let want = DesiredContainer {
            name: format!("s.1.{task}"),
            labels: [
                (LABEL_TASK.to_owned(), task.to_string()),
                (LABEL_CLUSTER.to_owned(), self.cluster.to_string()),
                ("mine".to_owned(), "yes".to_owned()),
            ]
            .into(),
            spec: ContainerSpec {
                image: image.to_owned(),
                args: args.iter().map(|arg| (*arg).to_owned()).collect(),
                ..ContainerSpec::default()
            },
            limits: Resources::default(),
            reservations: Resources::default(),
            swap: Swap::default(),
            host_config: HostConfig::default(),
            log_driver: None,
            networking: Networking::None,
            name_servers: Vec::new(),
            host_ports: Vec::new(),
            devices: Vec::new(),
            device_requests: Vec::new(),
            domain_name: String::new(),
            stdin_once: false,
            completes: false,
            image_tag: None,
            local_networks: Vec::new(),
        };
        (task, want)
    }

    /// Returns a network with a random subnet, to avoid conflicts with other tests.
    pub(super) fn network(&self) -> DesiredEngineNetwork {
        let id = NetworkId::from_bits(rand::random());
        let [second, third, ..] = id.bits().to_be_bytes();
        let base = Ipv4Addr::new(10, second, third, 0);
        DesiredEngineNetwork {
            name: engine_name("app", id, false),
            bridge: bridge_name(id),
            cluster: self.cluster,
            network: id,
            subnet: Subnet::new(base, 24).unwrap(),
            gateway: Ipv4Addr::new(10, second, third, 3),
            ipv6: None,
            mtu: 1450,
            internal: false,
        }
    }

    pub(super) async fn started(&self, kind: ImageAndArgs) -> (TaskId, DesiredContainer, String) {
        let (task, want) = self.want(kind);
        let id = self.runtime.create(&want).await.unwrap();
        self.runtime.start(&id).await.unwrap();
        (task, want, id)
    }

    pub(super) async fn phase(&self, id: &str) -> Phase {
        self.runtime.inspect(id).await.unwrap().unwrap().phase
    }

    pub(super) async fn remove(&self, id: &str) {
        self.runtime.stop(id, Duration::from_secs(1)).await.unwrap();
        self.runtime.remove(id).await.unwrap();
    }
}
