//! A fixture that builds assignments as a manager would, and starts an agent to receive them.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use swarmr_agent::{Agent, AgentConfig, FakeNetworkDriver};
use swarmr_runtime::Runtime;
use swarmr_spec::container::Healthcheck;
use swarmr_spec::extension::init::InitContainer;
use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::network::Subnet;
use swarmr_spec::policy::RestartPolicy;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::service::{EndpointSpec, PortConfig};
use swarmr_spec::{
    ClusterId, ConfigId, ContainerSpec, Mode, Nanos, NetworkId, NodeId, Role, SecretId, ServiceId,
    ServiceSpec, TaskId, TaskSpec,
};
use swarmr_state::assignment::{
    AssignedFile, AssignedLogin, AssignedNetwork, AssignedRouting, AssignedSpec, AssignedTask,
    Assignment, DesiredPhase, NamedFile, NetworkEndpoint, NetworkService, Stamp,
};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::certificate::AssignedTrust;
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::members::ClusterMembers;
use swarmr_state::objects::task::{Attachment, Slot, TaskState};
use test_support::WaitLimit;

/// Timeout for a condition to become true, generous enough for a busy host.
const WAIT_LIMIT: Duration = Duration::from_secs(120);
pub(crate) const WAIT: WaitLimit = WaitLimit(WAIT_LIMIT);

/// The minimal manager state needed to build one node's assignments.
#[derive(Debug, Clone)]
pub(crate) struct Fixture {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    revision: u64,
    services: Vec<(ServiceId, ServiceSpec)>,
    pub(crate) tasks: Vec<AssignedTask>,
    pub(crate) networks: Vec<AssignedNetwork>,
    pub(crate) files: Vec<AssignedFile>,
    pub(crate) named_files: Vec<NamedFile>,
    pub(crate) logins: Vec<AssignedLogin>,
    pub(crate) level: ClusterVersion,
}

impl Fixture {
    /// Creates a fixture with a random cluster ID, so that tests on one engine do not interfere.
    pub(crate) fn new() -> Self {
        Self {
            cluster: ClusterId::from_bits(rand::random()),
            node: NodeId::from_bits(rand::random()),
            revision: 0,
            services: Vec::new(),
            tasks: Vec::new(),
            networks: Vec::new(),
            files: Vec::new(),
            named_files: Vec::new(),
            logins: Vec::new(),
            level: ClusterVersion::default(),
        }
    }

    /// Adds a service that runs `image`.
    pub(crate) fn service(&mut self, image: &str, args: &[&str]) -> ServiceId {
        let spec = ContainerSpec {
            image: image.to_owned(),
            args: args.iter().map(|arg| (*arg).to_owned()).collect(),
            stop_grace_period: Some(Nanos::from_secs(1)),
            ..ContainerSpec::default()
        };
        self.service_of(spec)
    }

    pub(crate) fn service_of(&mut self, container_spec: ContainerSpec) -> ServiceId {
        let id = ServiceId::from_bits(rand::random());
        let spec = ServiceSpec {
            name: format!("s{}", self.services.len()),
            task_template: TaskSpec {
                container_spec,
                ..TaskSpec::default()
            },
            ..ServiceSpec::default()
        };
        self.services.push((id, spec));
        id
    }

    /// Adds a service with a main container, the `Swarmr` part of a spec, and a short restart
    /// delay.
    pub(crate) fn pod(&mut self, main: Value, extension: Value) -> ServiceId {
        self.level = ClusterVersion::NEWEST;
        let id = self.service_of(serde_json::from_value(main).unwrap());
        let (_, spec) = self.services.last_mut().unwrap();
        spec.swarmr = serde_json::from_value(extension).unwrap();
        spec.task_template.restart_policy = Some(RestartPolicy {
            delay: Some(Nanos(10_000_000)),
            ..RestartPolicy::default()
        });
        id
    }

    /// Makes `data` the newest version of a secret or config that tasks refer to by name.
    pub(crate) fn set_named(&mut self, kind: FileKind, name: &str, data: &str) -> FileId {
        let id = match kind {
            FileKind::Secret => FileId::from(SecretId::from_bits(rand::random())),
            FileKind::Config => ConfigId::from_bits(rand::random()).into(),
        };
        self.files.push(AssignedFile {
            id,
            is_template: false,
            data: Some(SecretPayload::new(data.to_owned())),
        });
        self.named_files.retain(|it| it.name != name);
        let name = name.to_owned();
        self.named_files.push(NamedFile { kind, name, id });
        id
    }

    pub(crate) fn set_mode(&mut self, service: ServiceId, mode: Mode) {
        let known = self.services.iter_mut().find(|(id, _)| *id == service);
        known.expect("a service").1.mode = mode;
    }

    pub(crate) fn checked_service(&mut self, image: &str) -> ServiceId {
        self.service_of(ContainerSpec {
            image: image.to_owned(),
            healthcheck: Some(Healthcheck {
                test: vec!["CMD".to_owned(), "true".to_owned()],
                ..Healthcheck::default()
            }),
            ..ContainerSpec::default()
        })
    }

    /// Sets a service's init containers, each as (name, image, arguments).
    pub(crate) fn inits(&mut self, service: ServiceId, inits: &[(&str, &str, &[&str])]) {
        let (_, spec) = self
            .services
            .iter_mut()
            .find(|(id, _)| *id == service)
            .expect("a service");
        let inits = inits.iter().map(|(name, image, args)| InitContainer {
            name: (*name).to_owned(),
            image: (*image).to_owned(),
            args: args.iter().map(|arg| (*arg).to_owned()).collect(),
            ..InitContainer::default()
        });
        spec.swarmr.get_or_insert_default().init_containers = inits.collect();
    }

    /// Publishes a container port of the service on every node.
    pub(crate) fn publish(&mut self, service: ServiceId, target_port: u16) {
        let (_, spec) = self
            .services
            .iter_mut()
            .find(|(id, _)| *id == service)
            .expect("a service");
        let port = PortConfig {
            target_port,
            published_port: 8080,
            ..PortConfig::default()
        };
        let ports = vec![port];
        spec.endpoint_spec = Some(EndpointSpec {
            ports,
            ..EndpointSpec::default()
        });
    }

    /// Adds a network with the subnet `10.91.{third}.0/24`. Test engines are isolated, so the
    /// subnet need not be reserved.
    pub(crate) fn network(&mut self, third: u8) -> NetworkId {
        let id = NetworkId::from_bits(rand::random());
        let base = Ipv4Addr::new(10, 91, third, 0);
        self.networks.push(AssignedNetwork {
            id,
            name: format!("net{third}"),
            vni: 4096 + u32::from(third),
            subnet: Subnet::new(base, 24).expect("24 is a length"),
            subnet6: None,
            gateway: Ipv4Addr::new(10, 91, third, 3),
            internal: false,
            attachable: false,
            ingress: false,
            encrypted: false,
            mtu: None,
            peers: Vec::new(),
            services: Vec::new(),
            held: Vec::new(),
            containers: Vec::new(),
            peer_sources: Vec::new(),
            definition: None,
            namespace: String::new(),
        });
        id
    }

    /// Adds a task that should run, with an address on each network.
    pub(crate) fn task(&mut self, service: ServiceId, networks: &[NetworkId]) -> TaskId {
        let id = TaskId::from_bits(rand::random());
        let number = self.tasks.len() + 1;
        let slot = Slot::Replica(number as u64);
        let host = u8::try_from(9 + number).expect("few tasks");
        let mut attachments = Vec::new();
        for network in self
            .networks
            .iter_mut()
            .filter(|network| networks.contains(&network.id))
        {
            let third = network.subnet.base().octets()[2];
            let address = Ipv4Addr::new(10, 91, third, host);
            attachments.push(Attachment {
                network: network.id,
                address,
            });
            let endpoint = NetworkEndpoint {
                task: id,
                slot,
                address,
                node: self.node,
                serving: false,
                weight: 1,
                starting: false,
                hostname: String::new(),
                container: String::new(),
            };
            network.held.push(address);
            add_endpoint(network, service, endpoint);
        }
        self.tasks.push(AssignedTask {
            id,
            service,
            slot,
            spec_version: 1,
            want: DesiredPhase::Running,
            attachments,
            resources: Vec::new(),
            devices: Vec::new(),
            delay: None,
            pod: None,
            may_recover: false,
        });
        id
    }

    pub(crate) fn want(&mut self, task: TaskId, want: DesiredPhase) {
        for known in self.tasks.iter_mut().filter(|known| known.id == task) {
            known.want = want;
        }
    }

    /// Removes a task, as when the managers delete it.
    pub(crate) fn remove_task(&mut self, task: TaskId) {
        self.tasks.retain(|known| known.id != task);
        for network in &mut self.networks {
            for service in network.services.iter_mut().map(Arc::make_mut) {
                service.endpoints.retain(|endpoint| endpoint.task != task);
            }
        }
    }

    /// Marks a task's endpoints as serving.
    pub(crate) fn set_serving(&mut self, task: TaskId) {
        for network in &mut self.networks {
            for service in network.services.iter_mut().map(Arc::make_mut) {
                for endpoint in &mut service.endpoints {
                    endpoint.serving |= endpoint.task == task;
                }
            }
        }
    }

    /// Builds the next assignment.
    pub(crate) fn assignment(&mut self) -> Assignment {
        self.revision += 1;
        Assignment {
            stamp: Stamp {
                term: 1,
                revision: self.revision,
            },
            cluster: self.cluster,
            node: self.node,
            role: Role::Worker,
            default_log_driver: None,
            managers: Vec::new(),
            specs: self
                .services
                .iter()
                .map(|(service, spec)| AssignedSpec {
                    service: *service,
                    spec_version: 1,
                    revision: 1,
                    pause_policy: spec.autoscale().cloned().map(Box::new),
                    alerts: None,
                    is_awaited: false,
                    spec: Arc::new(spec.clone()),
                    host_ports: Vec::new(),
                    namespace: String::new(),
                })
                .collect(),
            files: self.files.clone(),
            named_files: self.named_files.clone(),
            selectors: Vec::new(),
            policies: Vec::new(),
            has_policies: false,
            has_namespaces: false,
            manager_ports: Default::default(),
            node_addresses6: Vec::new(),
            logins: self.logins.clone(),
            tasks: self.tasks.clone(),
            networks: self.networks.clone(),
            published: Vec::new(),
            tunnel: None,
            data_path_port: 4789,
            data_path_addr: Ipv4Addr::LOCALHOST,
            hostname: "h1".to_owned(),
            members: ClusterMembers::default(),
            trust: AssignedTrust::default(),
            level: self.level,
            host_access: false,
            volume_transfers: Vec::new(),
            volumes: Vec::new(),
            volume_retention: None,
            protection: Default::default(),
            node_addresses: Vec::new(),
            local_networks: Vec::new(),
            attachments: None,
            routing: AssignedRouting::default(),
            kubernetes_api: Vec::new(),
            former_networks: Vec::new(),
        }
    }

    pub(crate) fn config(&self, state_dir: &Path) -> AgentConfig {
        AgentConfig::new(
            self.node,
            self.cluster,
            "h1".to_owned(),
            state_dir.to_owned(),
        )
    }

    pub(crate) fn start(
        &self,
        state_dir: &Path,
        runtime: impl Runtime + 'static,
        driver: &FakeNetworkDriver,
    ) -> Agent {
        Agent::start(
            self.config(state_dir),
            Arc::new(runtime),
            Arc::new(driver.clone()),
        )
        .unwrap()
    }
}

fn add_endpoint(network: &mut AssignedNetwork, service: ServiceId, endpoint: NetworkEndpoint) {
    let known = network
        .services
        .iter_mut()
        .find(|known| known.service == service);
    match known {
        Some(known) => Arc::make_mut(known).endpoints.push(endpoint),
        None => {
            let host = u8::try_from(100 + network.services.len()).expect("few services");
            let third = network.subnet.base().octets()[2];
            network.services.push(Arc::new(NetworkService {
                service,
                name: format!("web{}", network.services.len()),
                aliases: Vec::new(),
                virtual_address: Some(Ipv4Addr::new(10, 91, third, host)),
                endpoints: vec![endpoint],
                ports: Vec::new(),
                sticky: false,
                prefer_local: false,
                wakes: false,
                reaches_starting: false,
                is_workload: false,
                auth_ports: Vec::new(),
                inherited_addresses: Vec::new(),
                stack: None,
                namespace: String::new(),
            }));
        }
    }
}

/// Returns the agent's current report for a task.
pub(crate) fn report_of(agent: &Agent, task: TaskId) -> Option<TaskReport> {
    agent
        .full_report()
        .into_iter()
        .find(|report| report.task == task)
}

/// Waits until the agent reports `state` for a task.
pub(crate) async fn wait_for_state(agent: &Agent, task: TaskId, state: TaskState) -> TaskReport {
    let mut last = None;
    WAIT.eventually(&format!("{task} becomes {state:?}"), async || {
        let report = report_of(agent, task)?;
        if last.as_ref() != Some(&report) {
            eprintln!("{report:?}");
            last = Some(report.clone());
        }
        (report.state == state).then_some(report)
    })
    .await
}
