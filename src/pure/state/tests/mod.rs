//! Tests of `apply`: individual rules, and invariants under arbitrary commands.

mod addresses;
mod any;
mod assignment_deltas;
mod audit;
mod certificates;
mod clients;
mod clock;
mod convergence;
mod dependencies;
mod disk_pressure;
mod entry_point;
mod fence;
mod files;
mod host_networks;
mod isolation;
mod kubernetes;
mod level;
mod monitoring;
mod networks;
mod oidc;
mod protection;
mod recovery;
mod registries;
mod releases;
mod routing;
mod rules;
mod scaling;
mod services;
mod shutdown;
mod standalone;
mod tasks;
mod tokens;
mod users;

use swarmr_spec::network::Subnet;
use swarmr_spec::service::{EndpointSpec, NetworkAttachmentConfig, PortConfig, PublishMode};
use swarmr_spec::{
    Availability, ClusterSpec, NetworkId, NodeId, Role, ServiceId, ServiceSpec, TaskId, Timestamp,
};

use crate::State;
use crate::command::{AddNode, Command, NewTask, Op, Reply};
use crate::encoding::rare::DefaultBox;
use crate::objects::cluster::{Authority, JoinTokens};
use crate::objects::node::NodeDescription;
use crate::objects::task::{DesiredState, Slot};
use crate::testing::{add_node, begun_by};

/// A state and a fake clock, to which operations can be applied.
#[derive(Debug, Clone, Default)]
struct Log {
    state: State,
    now: i64,
}

impl Log {
    /// A cluster with one manager, node 1, which is ready.
    fn started() -> Self {
        let mut log = Self::default();
        let reply = log.apply(init());
        assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
        log.ready(1);
        log
    }

    fn apply(&mut self, op: Op) -> Reply {
        self.now += 1_000;
        let at = Timestamp(self.now);
        self.state
            .apply(self.state.index() + 1, Command::new(at, op))
    }

    fn ready(&mut self, id: u128) {
        self.observe(id, crate::objects::node::NodeState::Ready);
    }

    fn observe(&mut self, id: u128, state: crate::objects::node::NodeState) {
        self.apply(Op::ObserveNodes(vec![crate::command::NodeObservation {
            node: node(id),
            state: Some((state, String::new())),
            description: None,
            addr: None,
        }]));
    }

    /// A ready worker.
    fn worker(&mut self, id: u128) {
        self.apply(Op::AddNode(Box::new(add_node(id, Role::Worker))));
        self.ready(id);
    }

    fn create(&mut self, id: u128, spec: ServiceSpec) -> Reply {
        self.apply(Op::CreateService {
            login: None,
            id: service(id),
            spec: Box::new(spec),
        })
    }

    fn version_of(&self, id: u128) -> u64 {
        let service = self.state.service(service(id)).expect("the service");
        service.meta.version
    }

    /// Applies a plan and returns how many of its changes were applied.
    fn plan(&mut self, changes: Vec<crate::command::Change>) -> u64 {
        match self.apply(Op::Plan(changes)) {
            Reply::Planned { taken, .. } => taken,
            other => panic!("{other:?}"),
        }
    }

    /// A task of that service's current spec, assigned to a node.
    fn placed(&mut self, id: u128, of: u128, slot: u64, on: u128) {
        let new = new_task(&self.state, id, of, slot);
        let assign = crate::command::Change::Assign {
            task: task_of(of, id),
            node: node(on),
        };
        assert_eq!(
            self.plan(vec![crate::command::Change::CreateTask(new), assign]),
            2
        );
    }

    /// A running task of that service's current spec, on node 1.
    fn running(&mut self, id: u128, of: u128, slot: u64) {
        self.placed(id, of, slot, 1);
        self.report(task_of(of, id), crate::objects::task::TaskState::Running);
    }

    fn report(&mut self, task: TaskId, state: crate::objects::task::TaskState) {
        let at = Timestamp(self.now);
        self.apply(Op::Report(vec![crate::command::TaskReport {
            node: node(1),
            task,
            state,
            at,
            message: String::new(),
            err: String::new(),
            container: None,
        }]));
    }
}

fn node(id: u128) -> NodeId {
    NodeId::from_bits(id)
}

fn service(id: u128) -> ServiceId {
    ServiceId::from_bits(id)
}

/// A task of service 1.
fn task(id: u128) -> TaskId {
    task_of(1, id)
}

fn task_of(of: u128, id: u128) -> TaskId {
    TaskId::of(service(of), u64::try_from(id).expect("a small number"))
}

fn network(id: u128) -> NetworkId {
    NetworkId::from_bits(id)
}

fn init() -> Op {
    Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))))
}

fn named(name: &str) -> ServiceSpec {
    ServiceSpec {
        name: name.to_owned(),
        ..ServiceSpec::default()
    }
}

fn image(mut spec: ServiceSpec, image: &str) -> ServiceSpec {
    image.clone_into(&mut spec.task_template.container_spec.image);
    spec
}

fn on_network(mut spec: ServiceSpec, id: u128) -> ServiceSpec {
    spec.task_template.networks = vec![NetworkAttachmentConfig {
        target: network(id).to_string(),
        ..NetworkAttachmentConfig::default()
    }];
    spec
}

fn publishing(mut spec: ServiceSpec, port: u16, publish_mode: PublishMode) -> ServiceSpec {
    spec.endpoint_spec = Some(EndpointSpec {
        mode: None,
        ports: vec![PortConfig {
            target_port: 80,
            published_port: port,
            publish_mode,
            ..PortConfig::default()
        }],
    });
    spec
}

fn new_task(state: &State, id: u128, of: u128, slot: u64) -> NewTask {
    let version = state
        .service(service(of))
        .map_or(0, |service| service.spec_version);
    NewTask {
        id: task_of(of, id),
        service: service(of),
        slot: Slot::Replica(slot),
        spec_version: version,
        node: None,
        desired: DesiredState::Running,
        gate: DefaultBox::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
        restarts: DefaultBox::default(),
    }
}
