//! A single-manager daemon without Raft, which applies proposals to an in-memory state.

mod control;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError};

use swarmr_control::daemon::Control as _;
use swarmr_docker_api::EngineProxy;
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_protocol::load::{NodeLoad, RouteRequests};
use swarmr_protocol::status::{Consensus, LocalNodeState};
use swarmr_protocol::volume::HeldVolume;
use swarmr_spec::service::Labels;
use swarmr_spec::{
    Availability, ClusterId, ClusterSpec, NetworkId, NodeId, Role, ServiceId, TaskId,
};
use swarmr_state::command::{
    AddNode, Change, InitCluster, NewTask, NodeObservation, RaiseLevel, TaskReport,
};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::cluster::{Authority, JoinTokens};
use swarmr_state::objects::node::{NodeDescription, NodeState};
use swarmr_state::objects::rotation::{NextRoot, RootChange};
use swarmr_state::objects::task::{ContainerStatus, DesiredState, Slot, TaskState};
use swarmr_state::{ClusterVersion, Command, Op, Origin, Reply, State};
use tokio::sync::watch;

pub(crate) const WORKER_TOKEN: &str =
    "SWMTKN-1-4v1nz8pnziz5kzgrz9hqmnp5czn41rkqo5zo1eijq9vqp2k6bw-0kja2g8lvskjopm1mc7d983d0";

/// Faults to inject.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    pub(crate) no_quorum: AtomicBool,
    /// Proposals report an unknown outcome and are not applied.
    pub(crate) unknown: AtomicBool,
    /// Proposals report an unknown outcome but are applied.
    pub(crate) responses_lost: AtomicBool,
    pub(crate) panics: AtomicBool,
    /// The local state of a follower that lags behind.
    pub(crate) stale_state: Mutex<Option<Arc<State>>>,
    /// Another client's operation, which is committed just before the next proposal.
    pub(crate) concurrent_write: Mutex<Option<Op>>,
}

#[derive(Debug)]
pub(crate) struct FakeControl {
    state: Mutex<State>,
    publisher: watch::Sender<Arc<State>>,
    standing: Mutex<LocalNodeState>,
    consensus: Mutex<Consensus>,
    /// The engine proxies of other nodes.
    proxies: Mutex<BTreeMap<NodeId, EngineProxy>>,
    /// The nodes that answer no ping.
    pub(crate) frozen: Mutex<Vec<NodeId>>,
    ids: AtomicU64,
    /// Each node's images. A node without an entry does not respond.
    pub(crate) images: Mutex<BTreeMap<NodeId, Vec<HeldImage>>>,
    /// The volumes of the nodes that respond.
    pub(crate) volumes: Mutex<BTreeMap<NodeId, Vec<HeldVolume>>>,
    /// Images with their tags on their nodes.
    pub(crate) holders: Mutex<Vec<(String, ImageHolder)>>,
    /// The paths that exist on each host. A node without an entry does not respond.
    pub(crate) paths: Mutex<BTreeMap<NodeId, Vec<String>>>,
    /// Each node's resource usage. A node without an entry does not respond.
    pub(crate) loads: Mutex<BTreeMap<NodeId, NodeLoad>>,
    /// The requests that every node reports for each service.
    pub(crate) requests: Mutex<BTreeMap<ServiceId, Vec<RouteRequests>>>,
    /// The audit log on this manager's disk.
    pub(crate) written_trail: Mutex<String>,
    pub(crate) faults: Faults,
}

impl FakeControl {
    /// Returns the number of subscribers to state changes.
    pub(crate) fn watchers(&self) -> usize {
        self.publisher.receiver_count()
    }

    /// Creates a node that is not in a cluster.
    pub(crate) fn outside() -> Self {
        Self {
            state: Mutex::default(),
            publisher: watch::channel(Arc::default()).0,
            standing: Mutex::new(LocalNodeState::Inactive),
            consensus: Mutex::default(),
            proxies: Mutex::default(),
            frozen: Mutex::default(),
            ids: AtomicU64::new(1),
            images: Mutex::default(),
            volumes: Mutex::default(),
            holders: Mutex::default(),
            paths: Mutex::default(),
            loads: Mutex::default(),
            requests: Mutex::default(),
            written_trail: Mutex::default(),
            faults: Faults::default(),
        }
    }

    /// Creates the only node, a manager, of a cluster with a recorded root certificate.
    pub(crate) fn manager(fixture: &crate::api::harness::Recorded) -> Self {
        let authority = Authority {
            root_pem: fixture.root_pem.clone(),
            key_pem: String::new(),
        };
        Self::with_authority(fixture, authority, ClusterSpec::default())
    }

    /// Like `manager`, with a CA that can sign, and with cluster settings.
    pub(crate) fn with_authority(
        fixture: &crate::api::harness::Recorded,
        authority: Authority,
        spec: ClusterSpec,
    ) -> Self {
        let control = Self::outside();
        control.init_cluster(
            fixture.cluster,
            fixture.node,
            fixture.ingress,
            authority,
            spec,
        );
        control
    }

    /// Takes over another manager's state, as if it had been replicated here.
    pub(crate) fn take_over(&self, other: &Self) {
        *lock(&self.state) = State::clone(&other.state());
        self.publisher.send_replace(other.state());
        self.set_local_node_state(lock(&other.standing).clone());
        self.set_consensus(lock(&other.consensus).clone());
    }

    /// Makes a node's engine reachable, or unreachable with `None`.
    pub(crate) fn set_proxy(&self, node: NodeId, proxy: Option<EngineProxy>) {
        let mut proxies = lock(&self.proxies);
        match proxy {
            Some(proxy) => proxies.insert(node, proxy),
            None => proxies.remove(&node),
        };
    }

    pub(crate) fn set_local_node_state(&self, node_state: LocalNodeState) {
        *lock(&self.standing) = node_state;
    }

    pub(crate) fn set_consensus(&self, consensus: Consensus) {
        *lock(&self.consensus) = consensus;
    }

    /// Applies a command. Panics if it is rejected, which is a bug in the test.
    pub(crate) fn apply(&self, op: Op) -> u64 {
        match self.try_apply(op, None) {
            Reply::Rejected(rejected) => panic!("the state refused: {rejected}"),
            Reply::Planned { skipped, .. } => {
                assert_eq!(skipped, 0, "the state skipped a change");
                self.state().index()
            }
            _ => self.state().index(),
        }
    }

    /// Raises the cluster from the first format level to the newest.
    pub(crate) fn raise_level(&self) {
        self.apply(Op::RaiseLevel(Box::new(RaiseLevel {
            level: ClusterVersion::NEWEST,
            seen: self.state().index(),
            nodes: Vec::new(),
        })));
    }

    /// Runs an emergency rotation to its end. The root stays the same.
    pub(crate) fn rotate_in_emergency(&self) {
        let state = self.state();
        let cluster = state.cluster().unwrap();
        let next = NextRoot {
            authority: cluster.authority.clone(),
            cross_signed_pem: String::new(),
        };
        let join_tokens = cluster.join_tokens.clone();
        let since = self.apply(Op::ChangeRoot {
            version: cluster.meta.version,
            spec: Box::new(cluster.spec.clone()),
            change: Box::new(RootChange::Supplant { next, join_tokens }),
        });
        for node in state.nodes() {
            self.describe(node.id, |description| {
                description.certificate.get_or_insert_default().since = since;
            });
        }
        let digest = "digest".to_owned();
        self.apply(Op::EndRotation { since, digest });
    }

    /// Changes what a node reports about itself.
    pub(crate) fn describe(&self, node: NodeId, change: impl FnOnce(&mut NodeDescription)) {
        let mut description = self.state().node(node).unwrap().description.clone();
        change(&mut description);
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node,
            state: None,
            description: Some(description),
            addr: None,
        }]));
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.publisher.borrow().clone()
    }

    /// Adds a worker that is ready.
    pub(crate) fn add_worker(&self, id: NodeId, hostname: &str) {
        self.apply(Op::AddNode(Box::new(AddNode {
            id,
            role: Role::Worker,
            availability: Availability::Active,
            addr: "10.99.0.2:2377".to_owned(),
            data_path_addr: [10, 99, 0, 2].into(),
            description: description(hostname),
        })));
        self.node_state(id, NodeState::Ready);
    }

    pub(crate) fn node_state(&self, node: NodeId, state: NodeState) {
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node,
            state: Some((state, String::new())),
            description: None,
            addr: None,
        }]));
    }

    /// Creates a task of the service's current spec, assigns it to the node and reports this state.
    pub(crate) fn run_task(
        &self,
        service: ServiceId,
        slot: Slot,
        node: NodeId,
        state: TaskState,
    ) -> TaskId {
        self.task(service, slot, node, DesiredState::Running, state)
    }

    pub(crate) fn task(
        &self,
        service: ServiceId,
        slot: Slot,
        node: NodeId,
        desired: DesiredState,
        state: TaskState,
    ) -> TaskId {
        // The truncation is intentional.
        let id = TaskId::of(service, self.fresh_id() as u64);
        let spec_version = self.state().service(service).unwrap().spec_version;
        self.apply(Op::Plan(vec![
            Change::CreateTask(NewTask {
                id,
                service,
                slot,
                spec_version,
                node: None,
                desired,
                gate: DefaultBox::default(),
                restarts: DefaultBox::default(),
                in_rollout: false,
                in_move: false,
                taken_at: None,
            }),
            Change::Assign { task: id, node },
        ]));
        self.report(id, node, state);
        id
    }

    pub(crate) fn set_desired(&self, task: TaskId, desired: DesiredState) {
        self.apply(Op::Plan(vec![Change::SetDesired { task, desired }]));
    }

    pub(crate) fn report(&self, task: TaskId, node: NodeId, state: TaskState) {
        let (message, container) = match state {
            TaskState::Running => ("started", Some(container(task))),
            TaskState::Shutdown => ("shutdown", Some(container(task))),
            TaskState::Ready => ("prepared", None),
            _ => ("", None),
        };
        self.apply(Op::Report(vec![TaskReport {
            node,
            task,
            state,
            at: self.now(),
            message: message.to_owned(),
            err: String::new(),
            container,
        }]));
    }

    fn init_cluster(
        &self,
        cluster: ClusterId,
        node: NodeId,
        ingress: NetworkId,
        authority: Authority,
        spec: ClusterSpec,
    ) {
        self.apply(Op::InitCluster(Box::new(InitCluster {
            id: cluster,
            spec,
            authority,
            join_tokens: JoinTokens {
                worker: WORKER_TOKEN.to_owned(),
                manager: WORKER_TOKEN.replace("0kja2g8lvsk", "414vd7h8hzx"),
            },
            unlock_key: None,
            address_pools: vec!["10.0.0.0/8".parse().unwrap()],
            subnet_prefix: 24,
            data_path_port: 4789,
            seed: 7,
            ingress,
            first_node: AddNode {
                id: node,
                role: Role::Manager,
                availability: Availability::Active,
                addr: "10.99.0.1:2377".to_owned(),
                data_path_addr: [10, 99, 0, 1].into(),
                description: description("eco1"),
            },
            first_raft_id: 1,
        })));
        self.node_state(node, NodeState::Ready);
        self.set_local_node_state(LocalNodeState::Member {
            node,
            cluster,
            role: Role::Manager,
            addr: "10.99.0.1:2377".to_owned(),
            managers: vec![(node, "10.99.0.1:2377".to_owned())],
        });
        self.set_consensus(Consensus {
            term: 1,
            leader: Some(node),
            voters: vec![node],
            ..Consensus::default()
        });
    }

    fn try_apply(&self, op: Op, origin: Option<Origin>) -> Reply {
        let mut state = lock(&self.state);
        let index = state.index() + 1;
        let command = Command {
            at: self.now(),
            op,
            origin: origin.map(Box::new),
        };
        let reply = state.apply(index, command);
        self.publisher.send_replace(Arc::new(state.clone()));
        reply
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn container(task: TaskId) -> ContainerStatus {
    ContainerStatus {
        id: format!("{:064x}", task.bits()).as_str().into(),
        pid: 4242,
        exit_code: 0,
        takes_ipv6: false,
        open_ports: Vec::new(),
        detail: None,
    }
}

fn description(hostname: &str) -> NodeDescription {
    NodeDescription {
        hostname: hostname.to_owned(),
        volumes: Some(Vec::new()),
        architecture: "x86_64".to_owned(),
        os: "linux".to_owned(),
        nano_cpus: 2_000_000_000,
        memory_bytes: 25_276_510_208,
        engine_version: "20.10.24+dfsg1".to_owned(),
        engine_labels: if hostname == "eco1" {
            Labels::new()
        } else {
            [("disk".to_owned(), "ssd".to_owned())].into()
        },
        plugins: vec![
            ("Log".to_owned(), "json-file".to_owned()),
            ("Network".to_owned(), "bridge".to_owned()),
            ("Network".to_owned(), "overlay".to_owned()),
            ("Volume".to_owned(), "local".to_owned()),
        ],
        ..NodeDescription::default()
    }
}
