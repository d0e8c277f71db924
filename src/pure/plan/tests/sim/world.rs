//! The simulated cluster: its state, leader and clock, advanced step by step.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_plan::{Plan, ProtectionPlanner, WorkQueue};
use swarmr_spec::network::Subnet;
use swarmr_spec::{
    ClusterId, ClusterSpec, Nanos, NetworkId, NodeId, RequestId, Role, ServiceId, ServiceSpec,
    TaskId, Timestamp,
};
use swarmr_state::command::{InitCluster, ServiceChange};
use swarmr_state::objects::cluster::{Authority, JoinTokens};
use swarmr_state::objects::fence::FENCED_AFTER;
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::node::NodeState;
use swarmr_state::store::check::{check, check_slots};
use swarmr_state::{Change, Command, Node, Op, Reply, State, Task};

use crate::agents::Agents;
use crate::assignments::Sessions;
use crate::disks::Disks;
use crate::loads::{Load, is_due};
use crate::nodes::Machine;

/// When the simulated time begins.
pub(crate) const START: Timestamp = Timestamp(1_700_000_000_000_000_000);
/// The interval at which agents act.
const TICK: Nanos = Nanos::from_secs(1);
/// Number of idle ticks after which time runs faster. It exceeds the duration of any container
/// step.
const IDLE_TICKS: u32 = 120;
/// Number of passes within which the leader must converge after any event.
const MAX_PASSES: usize = 12;

/// While the state is unchanged, the full reconciliation is skipped up to this many times in a row.
/// A missed wake-up is therefore detected within that many passes.
const MAX_SKIPPED_FULL_PASSES: u32 = 8;

/// Called with the state before a plan is applied, and the plan.
pub(crate) type Observer = Box<dyn FnMut(&State, &Plan)>;

pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) agents: Agents,
    pub(crate) disks: Disks,
    /// The steady time. See [`World::time`] for the time on the leader's wall clock.
    pub(crate) now: Timestamp,
    /// The level that new nodes support.
    pub(crate) node_level: ClusterVersion,
    work_queue: WorkQueue,
    pub(crate) protection_planner: ProtectionPlanner,
    pub(crate) sessions: Sessions,
    /// The plans of the leader's latest passes.
    pub(crate) last: Vec<Plan>,
    /// All commands so far, for replay.
    pub(crate) log: Vec<Command>,
    observer: Option<Observer>,
    next_id: u128,
    /// Nodes that are down, and since when this leader has known that.
    down_since: BTreeMap<NodeId, Timestamp>,
    /// The log index of the last full reconciliation, and how often it has been skipped since.
    last_full_pass: (u64, u32),
    /// The load on each service, by name.
    pub(crate) loads: BTreeMap<String, Load>,
}

impl World {
    /// A cluster of one node, `n1`, that is a manager.
    pub(crate) fn new(seed: u64) -> Self {
        Self::at_level(seed, ClusterVersion::NEWEST)
    }

    /// The same, with nodes that run a release of that level.
    pub(crate) fn at_level(seed: u64, level: ClusterVersion) -> Self {
        let mut world = Self {
            node_level: level,
            state: State::default(),
            agents: Agents::new(),
            disks: Disks::default(),
            now: START,
            work_queue: WorkQueue::new_leader(),
            protection_planner: ProtectionPlanner::default(),
            sessions: Sessions::default(),
            last: Vec::new(),
            log: Vec::new(),
            observer: None,
            next_id: 1,
            down_since: BTreeMap::new(),
            last_full_pass: (0, 0),
            loads: BTreeMap::new(),
        };
        let pool: Subnet = "10.0.0.0/8".parse().expect("a subnet");
        let id = world.id();
        let ingress = world.id();
        let mut first = world.node_to_add(&Machine::named("n1"));
        first.role = Role::Manager;
        let node = first.id;
        world.propose(Op::InitCluster(Box::new(InitCluster {
            id: ClusterId::from_bits(id),
            spec: ClusterSpec::default(),
            authority: Authority {
                root_pem: String::new(),
                key_pem: String::new(),
            },
            join_tokens: JoinTokens {
                worker: String::new(),
                manager: String::new(),
            },
            unlock_key: None,
            address_pools: vec![pool],
            subnet_prefix: 24,
            data_path_port: 4789,
            seed,
            ingress: NetworkId::from_bits(ingress),
            first_node: first,
            first_raft_id: 1,
        })));
        world.observe(node, NodeState::Ready);
        world
    }

    pub(crate) fn watch_plans(&mut self, observer: Observer) {
        self.observer = Some(observer);
    }

    pub(crate) fn id(&mut self) -> u128 {
        self.next_id += 1;
        self.next_id
    }

    /// Applies a command and checks the state's invariants.
    pub(crate) fn propose(&mut self, op: Op) -> Reply {
        let command = Command::new(self.now, self.as_owner(op));
        self.log.push(command.clone());
        let index = self.log.len() as u64;
        let reply = self.state.apply(index, command);
        let violations = check(&self.state);
        assert!(violations.is_empty(), "{violations:#?}");
        reply
    }

    /// Lets the leader plan until it finds nothing to do.
    pub(crate) fn plan(&mut self) {
        self.last.clear();
        for _ in 0..MAX_PASSES {
            let plan = self.work_queue.pass(&self.state, self.time());
            let changes = plan.changes.clone();
            let is_converged = self.check_against_full_pass(&changes);
            self.last.push(plan.clone());
            if changes.is_empty() {
                assert!(is_converged, "the work queue missed a pending reason");
                if self.plan_protection() {
                    continue;
                }
                return;
            }
            if let Some(observer) = &mut self.observer {
                observer(&self.state, &plan);
            }
            self.check_lost_plan(&changes);
            self.propose(Op::Plan(changes));
        }
        panic!("the leader does not converge: {:#?}", self.last.last());
    }

    /// Checks that a plan that is lost before it is committed is computed again.
    fn check_lost_plan(&mut self, changes: &[Change]) {
        let again = self
            .work_queue
            .clone()
            .pass(&self.state, self.time())
            .changes;
        assert_eq!(decisions(changes), decisions(&again), "a plan is forgotten");
    }

    /// Checks that the incremental pass decides the same as a full one. Returns whether the full
    /// pass has no changes.
    fn check_against_full_pass(&mut self, changes: &[Change]) -> bool {
        let (index, skipped) = self.last_full_pass;
        if changes.is_empty() && index == self.state.index() && skipped < MAX_SKIPPED_FULL_PASSES {
            self.last_full_pass.1 += 1;
            return true;
        }
        self.last_full_pass = (self.state.index(), 0);
        let full_pass = WorkQueue::new_leader()
            .pass(&self.state, self.time())
            .changes;
        assert_eq!(
            decisions(changes),
            decisions(&full_pass),
            "the work queue missed a change"
        );
        if changes.is_empty() {
            let violations = check_slots(&self.state);
            assert!(violations.is_empty(), "{violations:#?}");
        }
        full_pass.is_empty()
    }

    /// Advances time. Agents act every second, and the leader plans after every change and at its
    /// wake times. `observe` is called whenever the leader has converged.
    pub(crate) fn advance(&mut self, duration: Nanos, mut observe: impl FnMut(&Self)) {
        let end = self.now + duration;
        // The state's timestamps run ahead of the clock by the nanoseconds that order commands.
        let slack = Nanos::from_millis(1);
        self.plan();
        observe(self);
        let mut idle_ticks = 0;
        loop {
            let passed = (self.now - START).0 / TICK.0;
            // After a long idle period, poll the agents less often.
            let is_quiet = idle_ticks > IDLE_TICKS && self.loads.is_empty();
            let ticks = if is_quiet { 60 } else { 1 };
            let tick = START + Nanos((passed + ticks) * TICK.0);
            let wake = self
                .work_queue
                .wake_at()
                .map(|at| self.state.to_steady_time(at));
            let wake = wake.filter(|wake| *wake <= end + slack);
            let next = wake.map_or(tick, |wake| wake.min(tick));
            if next > end + slack {
                self.now = self.now.max(end);
                return;
            }
            self.now = next.max(self.now);
            let mut reported = false;
            if next == tick {
                let reports = self.agents.tick(&self.state, self.now);
                reported = !reports.is_empty();
                if reported {
                    self.propose(Op::Report(reports));
                }
                reported |= self.run_disks();
                reported |= self.fence_down_nodes();
                reported |= is_due(self.now - START) && self.run_autoscaler();
            }
            let index = self.state.index();
            self.plan();
            observe(self);
            idle_ticks = if reported || self.state.index() > index {
                0
            } else {
                idle_ticks + 1
            };
        }
    }

    /// Marks nodes as fenced once they have been down for long enough. Returns whether there were
    /// any.
    fn fence_down_nodes(&mut self) -> bool {
        let down =
            |node: &&Arc<Node>| (node.is_down() || node.is_unreachable()) && !node.status.fenced;
        let down = self.state.nodes().filter(down);
        let down: BTreeMap<_, _> = down.map(|node| (node.id, node.status.since)).collect();
        self.down_since.retain(|node, _| down.contains_key(node));
        let mut any = false;
        for (node, since) in down {
            let known = *self.down_since.entry(node).or_insert(self.now);
            if self.now - known >= FENCED_AFTER {
                self.propose(Op::NodeFenced { node, since });
                any = true;
            }
        }
        any
    }

    /// Advances time without a leader. Containers keep running, and their status is reported later.
    pub(crate) fn jump(&mut self, to: Timestamp) {
        let seconds = (to - self.now).0 / TICK.0;
        // No container has a step that takes longer than this.
        for _ in 0..seconds.clamp(0, 300) {
            self.agents.tick(&self.state, self.now);
        }
        self.now = self.now.max(to);
    }

    pub(crate) fn run_job(&mut self, id: ServiceId) -> Reply {
        let request = RequestId::from_bits(self.id());
        self.propose(Op::RunJob { id, request })
    }

    /// Lets the leader plan, and crashes it after only the first `count` changes are committed.
    pub(crate) fn crash_halfway(&mut self, count: usize) {
        let mut plan = self.work_queue.pass(&self.state, self.time());
        plan.changes.truncate(count);
        if !plan.changes.is_empty() {
            if let Some(observer) = &mut self.observer {
                observer(&self.state, &plan);
            }
            self.propose(Op::Plan(plan.changes));
        }
        self.crash_leader();
    }

    /// Makes another manager the leader. It has only the state, restored from a snapshot.
    pub(crate) fn crash_leader(&mut self) {
        let snapshot = self.state.to_snapshot().expect("a snapshot");
        self.state = State::from_snapshot(&snapshot).expect("the same state");
        self.work_queue = WorkQueue::new_leader();
        self.down_since.clear();
    }

    pub(crate) fn create_service(&mut self, spec: ServiceSpec) -> Reply {
        let id = ServiceId::from_bits(self.id());
        self.propose(Op::CreateService {
            login: None,
            id,
            spec: Box::new(spec),
        })
    }

    pub(crate) fn change_service(&mut self, id: ServiceId, change: ServiceChange) -> Reply {
        let version = self
            .state
            .service(id)
            .map_or(0, |service| service.meta.version);
        self.propose(Op::UpdateService {
            login: None,
            id,
            version,
            change: Box::new(change),
        })
    }

    /// Returns the newest desired task of a slot, such as `web.2` or `web.n1`.
    pub(crate) fn task_named(&self, name: &str) -> Option<TaskId> {
        let (service, slot) = name.rsplit_once('.')?;
        let service = self.state.find_service(service).ok()?;
        self.state
            .tasks_of(service.id)
            .filter(|task| task.is_wanted() && self.slot_name(task) == slot)
            .max_by_key(|task| task.meta.created_at)
            .map(|task| task.id)
    }

    /// Returns the newest task of a slot that is no longer desired but has not ended.
    pub(crate) fn stopping_task(&self, name: &str) -> Option<TaskId> {
        let (service, slot) = name.rsplit_once('.')?;
        let service = self.state.find_service(service).ok()?;
        self.state
            .tasks_of(service.id)
            .filter(|task| !task.is_wanted() && !task.has_ended() && self.slot_name(task) == slot)
            .max_by_key(|task| task.meta.created_at)
            .map(|task| task.id)
    }

    /// Returns the slot's number, or the node's name for a global service. A job's slot includes
    /// its run: `0#3`.
    pub(crate) fn slot_name(&self, task: &Task) -> String {
        let slot = match task.slot.node() {
            Some(node) => self.node_name(node),
            None => task.slot.to_string(),
        };
        match task.slot.run() {
            Some(run) => format!("{slot}#{run}"),
            None => slot,
        }
    }

    pub(crate) fn node_name(&self, node: NodeId) -> String {
        self.state.node(node).map_or_else(
            || "(gone)".to_owned(),
            |node| node.description.hostname.clone(),
        )
    }

    /// Returns the changes of the leader's latest passes.
    pub(crate) fn changes(&self) -> impl Iterator<Item = &Change> {
        self.last.iter().flat_map(|plan| &plan.changes)
    }
}

/// Returns the changes except for updates of waiting reasons.
fn decisions(changes: &[Change]) -> Vec<&Change> {
    let reason = |change: &&Change| matches!(change, Change::SetWaiting { .. });
    changes.iter().filter(|change| !reason(change)).collect()
}
