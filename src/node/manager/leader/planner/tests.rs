//! Tests of the planner's driver, against a state without Raft.

use swarmr_spec::service::Replicated;
use swarmr_spec::{Mode, Role, ServiceSpec};
use swarmr_state::command::ServiceChange;
use swarmr_state::encoding::codec;
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Command, Op, Reply};

use super::*;

struct Cluster {
    state: State,
    planner: Planner,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self {
            state: State::default(),
            planner: Planner::new(Failures::default()),
        };
        let init = begun_by(add_node(1, Role::Manager));
        cluster.apply(Op::InitCluster(Box::new(init)));
        cluster
    }

    fn apply(&mut self, op: Op) -> Reply {
        let command = Command::new(self.state.clock(), op);
        self.state.apply(self.state.index() + 1, command)
    }

    /// Creates or scales the service `web{id}`.
    fn scale(&mut self, id: u128, replicas: u64) {
        let spec = ServiceSpec {
            name: format!("web{id}"),
            mode: Mode::Replicated(Replicated {
                replicas: Some(replicas),
            }),
            ..ServiceSpec::default()
        };
        let id = ServiceId::from_bits(id);
        let login = None;
        let op = match self.state.service(id) {
            Some(service) => Op::UpdateService {
                id,
                version: service.meta.version,
                change: Box::new(ServiceChange::Spec(spec)),
                login,
            },
            None => Op::CreateService {
                id,
                spec: Box::new(spec),
                login,
            },
        };
        assert!(matches!(self.apply(op), Reply::Written { .. }));
    }

    fn next_batch(&mut self) -> Vec<Change> {
        self.planner.next_batch(&self.state, self.state.clock())
    }

    /// Commits the next batch. Returns `false` if there is none.
    fn commit_batch(&mut self) -> bool {
        let batch = self.next_batch();
        if batch.is_empty() {
            return false;
        }
        let op = Op::Plan(batch);
        assert!(codec::encode(&op).unwrap().len() <= 1 << 20);
        let Reply::Planned { taken, .. } = self.apply(op) else {
            panic!("a plan was rejected");
        };
        self.planner.committed(&self.state, taken);
        true
    }

    fn converge(&mut self) {
        let converges = (0..100).any(|_| !self.commit_batch());
        assert!(converges, "the planner does not converge");
    }

    fn tasks(&self, id: u128) -> usize {
        self.state.tasks_of(ServiceId::from_bits(id)).count()
    }

    fn failing(&self) -> Vec<String> {
        let persistent = self
            .planner
            .failures
            .persistent(Instant::now() + SUSPENSION);
        persistent.into_iter().map(|it| it.activity).collect()
    }
}

#[test]
fn large_plans_are_committed_in_pieces() {
    let mut cluster = Cluster::new();
    cluster.scale(1, 12_000);
    cluster.converge();
    assert_eq!(cluster.tasks(1), 12_000);
    cluster.scale(1, 1);
    cluster.scale(2, 3);
    cluster.converge();
    assert_eq!((cluster.tasks(1), cluster.tasks(2)), (1, 3));
}

#[test]
fn a_service_that_fills_every_pass_does_not_starve_the_next() {
    let mut cluster = Cluster::new();
    cluster.scale(1, 10_000);
    cluster.scale(2, 1);
    cluster.next_batch();
    assert_eq!(cluster.planner.in_flight, [ServiceId::from_bits(1)].into());
    cluster.planner.abandon_plan();
    cluster.next_batch();
    assert!(cluster.planner.in_flight.contains(&ServiceId::from_bits(2)));
}

#[test]
fn a_new_service_does_not_wait_for_the_end_of_a_large_plan() {
    let mut cluster = Cluster::new();
    cluster.scale(1, 30_000);
    assert!(cluster.commit_batch());
    cluster.scale(2, 1);
    while cluster.tasks(2) == 0 {
        assert!(cluster.commit_batch());
    }
    assert!(cluster.tasks(1) < 30_000, "{}", cluster.tasks(1));
    cluster.converge();
    assert_eq!((cluster.tasks(1), cluster.tasks(2)), (30_000, 1));
}

#[test]
fn a_refused_service_is_reported_and_skipped_until_it_changes() {
    let mut cluster = Cluster::new();
    cluster.scale(1, 2);
    cluster.next_batch();
    cluster.planner.refused(&cluster.state, "too large");
    cluster.scale(2, 3);
    cluster.converge();
    assert_eq!((cluster.tasks(1), cluster.tasks(2)), (0, 3));
    assert_eq!(cluster.failing(), ["scheduling service web1"]);

    cluster.scale(1, 1);
    cluster.converge();
    assert_eq!(cluster.tasks(1), 1);
    assert_eq!(cluster.failing(), [""; 0]);
}

#[test]
fn plans_without_effect_are_not_repeated_for_ever() {
    let mut cluster = Cluster::new();
    cluster.scale(1, 2);
    for _ in 0..NO_OP_PLANS_MAX {
        assert!(!cluster.next_batch().is_empty());
        cluster.planner.committed(&cluster.state, 0);
    }
    assert_eq!(cluster.next_batch(), []);
    assert_eq!(cluster.failing(), ["scheduling service web1"]);
}
