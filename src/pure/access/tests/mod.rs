//! Tests of what operators may do to the objects of a cluster.

mod conditions;
mod images;
mod kubernetes;
mod namespaces;
mod nodes;
mod pods;
mod releases;
mod routes;
mod services;
mod volumes;

use serde_json::{Value, json};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{
    ConfigId, ConfigSpec, NodeId, Role, SecretId, SecretSpec, ServiceId, ServiceSpec, Timestamp,
};
use swarmr_state::command::{NodeObservation, ServiceAction, ServiceChange};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::service::{Rollout, RolloutState};
use swarmr_state::objects::volume::NodeVolume;
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Change, Command, Op, Reply, State};

use crate::{Denied, Policy, proposal};

const WEB: ServiceId = ServiceId::from_bits(1);
const OTHER: ServiceId = ServiceId::from_bits(2);
const MANAGER: NodeId = NodeId::from_bits(1);

/// A cluster that an admin changes.
struct Cluster(State);

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(State::default());
        let init = begun_by(add_node(1, Role::Manager));
        cluster.apply(Op::InitCluster(Box::new(init)));
        cluster
    }

    /// Creates a cluster with the service `WEB`, which had these specs in turn.
    fn with(specs: &[ServiceSpec]) -> Self {
        let mut cluster = Self::new();
        cluster.apply(create(WEB, specs[0].clone()));
        for spec in &specs[1..] {
            cluster.apply(cluster.update(spec.clone()));
            cluster.complete_rollout();
        }
        cluster
    }

    fn try_apply(&mut self, op: Op) -> Reply {
        let index = self.0.index() + 1;
        self.0.apply(index, Command::new(Timestamp(1_000), op))
    }

    #[track_caller]
    fn apply(&mut self, op: Op) {
        let reply = self.try_apply(op);
        let has_failed = matches!(reply, Reply::Rejected(_) | Reply::Planned { taken: 0, .. });
        assert!(!has_failed, "{reply:?}");
    }

    fn change(&self, change: ServiceChange) -> Op {
        Op::UpdateService {
            id: WEB,
            version: self.0.service(WEB).unwrap().meta.version,
            change: Box::new(change),
            login: None,
        }
    }

    fn update(&self, spec: ServiceSpec) -> Op {
        self.change(ServiceChange::Spec(spec))
    }

    fn complete_rollout(&mut self) {
        let service = self.0.service(WEB).unwrap();
        let rollout = Rollout {
            state: RolloutState::Completed,
            ..service.rollout.clone().unwrap()
        };
        self.apply(Op::Plan(vec![Change::SetRollout {
            service: WEB,
            spec_version: service.spec_version,
            rollout: Box::new(rollout),
        }]));
    }

    /// Replaces swarmr's cluster settings.
    fn configure(&mut self, settings: &Value) {
        self.apply(Op::UpdateCluster {
            version: self.0.cluster().unwrap().meta.version,
            spec: serde_json::from_value(json!({"Swarmr": settings})).unwrap(),
            worker_token: None,
            manager_token: None,
            unlock_key: None,
        });
    }

    /// Makes the manager ready, with these volumes and their host paths.
    fn report_volumes(&mut self, volumes: &[(&str, Option<&str>)]) {
        let volumes = volumes.iter().map(|(name, path)| NodeVolume {
            name: (*name).to_owned(),
            driver: "local".to_owned(),
            shared: false,
            host_path: path.map(str::to_owned),
            ..NodeVolume::default()
        });
        let mut description = self.0.node(MANAGER).unwrap().description.clone();
        description.volumes = Some(volumes.collect());
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node: MANAGER,
            state: Some((NodeState::Ready, String::new())),
            description: Some(description),
            addr: None,
        }]));
    }

    /// Returns the operation that replaces version `former` of the config `run` with the next one.
    fn renew(&self, previous: u128) -> Op {
        let id = ConfigId::from_bits(previous);
        Op::RenewConfig {
            former: id,
            version: self.0.config(id).unwrap().meta.version,
            id: ConfigId::from_bits(previous + 1),
            spec: script(),
        }
    }

    fn policy(&self) -> Policy<'_> {
        Policy::new(&self.0)
    }

    fn authorize(&self, op: &Op) -> Result<(), Denied> {
        proposal(ClientRole::Operator, op, &self.0)
    }
}

#[track_caller]
fn assert_denied(result: Result<(), Denied>, reason: &str) {
    let denied = result.expect_err(reason);
    assert_eq!(denied.needs, ClientRole::Admin);
    assert!(denied.why.contains(reason), "{reason}: {denied}");
}

/// Returns the spec of the service `web`, with the image `web:1` unless `container` has another.
fn web(mut container: Value, is_privileged: bool) -> ServiceSpec {
    if container["Image"].is_null() {
        container["Image"] = json!("web:1");
    }
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": container},
        "Swarmr": {"HostConfig": {"Privileged": is_privileged}}});
    serde_json::from_value(spec).unwrap()
}

fn plain() -> ServiceSpec {
    web(json!({}), false)
}

fn privileged() -> ServiceSpec {
    web(json!({}), true)
}

fn create(id: ServiceId, spec: ServiceSpec) -> Op {
    Op::CreateService {
        id,
        spec: Box::new(spec),
        login: None,
    }
}

const fn steer(steer: ServiceAction) -> Op {
    Op::SteerService { id: WEB, steer }
}

fn script() -> Box<ConfigSpec> {
    Box::new(ConfigSpec {
        name: "run".to_owned(),
        ..ConfigSpec::default()
    })
}

fn create_secret(name: &str) -> Op {
    Op::CreateSecret {
        id: SecretId::from_bits(1),
        spec: Box::new(SecretSpec {
            name: name.to_owned(),
            data: SecretPayload::new("x"),
            ..SecretSpec::default()
        }),
    }
}

fn create_script() -> Op {
    Op::CreateConfig {
        id: ConfigId::from_bits(1),
        spec: script(),
    }
}

/// Returns a container spec that mounts the first version of the config `run`.
fn with_script() -> Value {
    let id = ConfigId::from_bits(1).to_string();
    json!({"Configs": [{"ConfigID": id, "ConfigName": "run", "File": {"Name": "run"}}]})
}
