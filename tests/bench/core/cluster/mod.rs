//! An in-memory cluster: the state, a leader, a clock, and agents that respond instantly.

mod objects;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use swarmr_plan::WorkQueue;
use swarmr_spec::{
    Availability, Nanos, NodeId, NodeSpec, ServiceId, ServiceSpec, TaskId, Timestamp,
};
use swarmr_state::command::{NodeObservation, ServiceChange};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::service::RolloutState;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Command, Op, State};

use self::objects::{CPU, add_node, init, report, service};

/// How large a cluster is.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) nodes: u64,
    pub(crate) services: u64,
    pub(crate) replicas: u64,
}

impl Size {
    pub(crate) const fn tasks(self) -> u64 {
        self.services * self.replicas
    }
}

/// Number of task reports in one command.
const BATCH: usize = 10_000;

#[derive(Debug)]
pub(crate) struct Cluster {
    state: State,
    work_queue: WorkQueue,
    now: Timestamp,
    size: Size,
    next_id: u128,
}

impl Cluster {
    /// Nodes, and services that have no tasks yet.
    pub(crate) fn of(size: Size) -> Self {
        let mut cluster = Self::without_services(size);
        for n in 0..size.services {
            cluster.create(service(&format!("service-{n}"), size.replicas));
        }
        cluster
    }

    /// Creates a cluster that is 90% full, with all tasks running.
    pub(crate) fn nearly_full(nodes: u64) -> Self {
        let size = Size {
            nodes,
            services: 10,
            replicas: nodes * 6 / 10,
        };
        let mut cluster = Self::without_services(size);
        for n in 0..size.services {
            let mut spec = service(&format!("service-{n}"), size.replicas);
            let resources = spec.task_template.resources.get_or_insert_default();
            if let Some(reservations) = &mut resources.reservations {
                reservations.nano_cpus = 64 * CPU / 10;
            }
            cluster.create(spec);
        }
        cluster.settle();
        cluster.run_all();
        cluster
    }

    fn without_services(size: Size) -> Self {
        let mut cluster = Self {
            state: State::default(),
            work_queue: WorkQueue::new_leader(),
            now: Timestamp(1_700_000_000_000_000_000),
            size,
            next_id: 1,
        };
        cluster.apply(init());
        let first = NodeId::from_bits(1);
        cluster.ready(first, Availability::Drain);
        for n in 0..size.nodes {
            let id = cluster.id();
            let mut node = add_node(id);
            node.description.hostname = format!("n{n}");
            cluster.apply(Op::AddNode(Box::new(node)));
            cluster.ready(NodeId::from_bits(id), Availability::Active);
            cluster.label(NodeId::from_bits(id), n);
        }
        cluster
    }

    fn id(&mut self) -> u128 {
        self.next_id += 1;
        // Spread the IDs over the whole range in no order, like random ones.
        self.next_id
            .wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835)
    }

    fn apply(&mut self, op: Op) {
        let command = Command::new(self.now, op);
        self.state.apply(self.state.index() + 1, command);
    }

    fn ready(&mut self, node: NodeId, availability: Availability) {
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node,
            state: Some((NodeState::Ready, String::new())),
            description: None,
            addr: None,
        }]));
        self.change_node(node, |spec| spec.availability = availability);
    }

    fn change_node(&mut self, id: NodeId, change: impl FnOnce(&mut NodeSpec)) {
        let node = self.state.node(id).expect("a node");
        let version = node.meta.version;
        let mut spec = node.spec.clone();
        change(&mut spec);
        self.apply(Op::UpdateNode {
            id,
            version,
            spec,
            drain_limit: None,
        });
    }

    /// Spreads the nodes over three zones. The services' constraint excludes every third node.
    fn label(&mut self, node: NodeId, n: u64) {
        let kind = if n.is_multiple_of(3) { "slow" } else { "fast" };
        let zone = format!("z{}", n / 3 % 3);
        self.change_node(node, |spec| {
            spec.labels.insert("kind".to_owned(), kind.to_owned());
            spec.labels.insert("zone".to_owned(), zone);
        });
    }

    fn create(&mut self, spec: ServiceSpec) -> ServiceId {
        let id = ServiceId::from_bits(self.id());
        self.apply(Op::CreateService {
            login: None,
            id,
            spec: Box::new(spec),
        });
        id
    }

    /// Runs the planner until it has no more changes, and returns the number of tasks placed.
    pub(crate) fn settle(&mut self) -> u64 {
        self.settle_timed().0
    }

    /// Like [`Self::settle`], and also returns the time spent applying the planner's changes.
    pub(crate) fn settle_timed(&mut self) -> (u64, Duration) {
        let mut placed = 0;
        let mut applying = Duration::ZERO;
        loop {
            let changes = self.work_queue.pass(&self.state, self.now).changes;
            if changes.is_empty() {
                return (placed, applying);
            }
            placed += changes
                .iter()
                .filter(|change| change.placed_on().is_some())
                .count() as u64;
            let start = Instant::now();
            self.apply(Op::Plan(changes));
            applying += start.elapsed();
        }
    }

    /// Reports all desired tasks as running and all others as stopped. Returns whether any changed.
    fn simulate_agents(&mut self, services: &[ServiceId]) -> bool {
        let mut reports = Vec::new();
        for service in services {
            for task in self.state.tasks_of(*service) {
                let Some(node) = task.node.filter(|_| !task.has_ended()) else {
                    continue;
                };
                let state = if task.is_wanted() {
                    TaskState::Running
                } else {
                    TaskState::Shutdown
                };
                if task.status.state != state {
                    reports.push(report(node, task.id, state, self.now));
                }
            }
        }
        let has_reports = !reports.is_empty();
        while !reports.is_empty() {
            let rest = reports.split_off(reports.len().min(BATCH));
            self.apply(Op::Report(std::mem::replace(&mut reports, rest)));
        }
        has_reports
    }

    /// Starts all tasks.
    pub(crate) fn run_all(&mut self) {
        let services: Vec<ServiceId> = self.state.services().map(|service| service.id).collect();
        while self.simulate_agents(&services) {
            self.settle();
        }
    }

    /// Checks that each service's task counts on the eligible nodes differ by at most one.
    pub(crate) fn check_balance(&self) {
        let eligible: Vec<NodeId> = self
            .state
            .nodes()
            .filter(|node| {
                node.spec
                    .labels
                    .get("kind")
                    .is_some_and(|kind| kind == "fast")
            })
            .map(|node| node.id)
            .collect();
        for service in self.state.services() {
            let mut counts: BTreeMap<NodeId, u64> =
                eligible.iter().map(|node| (*node, 0)).collect();
            for task in self.state.tasks_of(service.id) {
                let node = task.node.expect("a node");
                *counts.get_mut(&node).expect("a required node") += 1;
            }
            let max = counts.values().max();
            let min = counts.values().min();
            let spread = max.zip(min).map_or(0, |(max, min)| max - min);
            assert!(spread <= 1, "{} is uneven", service.name());
        }
        for node in self.state.nodes() {
            let used = self.state.usage(node.id).nano_cpus;
            assert!(used <= node.description.nano_cpus, "over-committed");
        }
    }

    /// Fails a task of the n-th service, and measures the time to plan and apply its replacement.
    pub(crate) fn fail_one_task(&mut self, n: u64) -> Duration {
        let task = self.some_task(n);
        let id = task.0;
        let node = task.1;
        self.apply(Op::Report(vec![report(
            node,
            id,
            TaskState::Failed,
            self.now,
        )]));
        let start = Instant::now();
        self.settle();
        start.elapsed()
    }

    fn some_task(&self, n: u64) -> (TaskId, NodeId) {
        let services = self.size.services;
        let service = self
            .state
            .services()
            .nth(usize::try_from(n * 37 % services).unwrap_or(0))
            .expect("a service");
        let task = self
            .state
            .tasks_of(service.id)
            .filter(|task| task.status.state == TaskState::Running)
            .nth(usize::try_from(n % self.size.replicas).unwrap_or(0) / 2)
            .expect("a running task");
        (task.id, task.node.expect("a node"))
    }

    /// Measures adding a node label that no service refers to.
    pub(crate) fn relabel(&mut self, n: u64) -> Duration {
        let id = self.nth_node(n);
        let start = Instant::now();
        self.change_node(id, |spec| {
            spec.labels.insert("note".to_owned(), n.to_string());
        });
        self.settle();
        start.elapsed()
    }

    fn nth_node(&self, n: u64) -> NodeId {
        let index = usize::try_from(n * 101 % self.size.nodes).unwrap_or(0);
        self.state.nodes().nth(index).expect("a node").id
    }

    /// Measures rescheduling the tasks of a node that goes down.
    pub(crate) fn lose_node(&mut self, n: u64) -> Duration {
        let busy = (n..n + self.size.nodes)
            .map(|n| self.nth_node(n))
            .find(|node| self.state.usage(*node).active > 0)
            .expect("a node with tasks");
        let lost = self.state.usage(busy).active;
        let start = Instant::now();
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node: busy,
            state: Some((NodeState::Down, "silent".to_owned())),
            description: None,
            addr: None,
        }]));
        let placed = self.settle();
        let time = start.elapsed();
        assert!(placed >= lost, "{placed} of {lost} tasks were placed again");
        time
    }

    /// Creates a service with one task, and measures the time to plan and apply its placement.
    pub(crate) fn place_one(&mut self, n: u64) -> Duration {
        let id = self.create(service(&format!("one-{n}"), 1));
        let start = Instant::now();
        let plan = self.work_queue.pass(&self.state, self.now);
        self.apply(Op::Plan(plan.changes));
        let time = start.elapsed();
        self.settle();
        self.simulate_agents(&[id]);
        self.settle();
        time
    }

    /// Updates the first service's image and runs until the update completes.
    pub(crate) fn rolling_update(&mut self) {
        let service = self.state.services().next().expect("a service").clone();
        let mut spec = (*service.spec).clone();
        spec.task_template.container_spec.image = "web:2".to_owned();
        self.apply(Op::UpdateService {
            login: None,
            id: service.id,
            version: service.meta.version,
            change: Box::new(ServiceChange::Spec(spec)),
        });
        for _ in 0..100_000 {
            self.settle();
            if !self.simulate_agents(&[service.id]) {
                self.now = self.now + Nanos::from_secs(1);
                let rollout = self
                    .state
                    .service(service.id)
                    .and_then(|it| it.rollout.as_ref());
                if rollout.is_some_and(|it| it.state == RolloutState::Completed) {
                    return;
                }
            }
        }
        panic!("the update does not end");
    }
}
