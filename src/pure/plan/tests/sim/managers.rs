//! Simulation of the autopilot: the planner changes roles, and the Raft membership follows.

use std::fmt::Write as _;
use std::sync::Arc;

use proptest::prelude::*;
use swarmr_plan::{AutopilotStatus, Voters, choose_managers};
use swarmr_spec::{Autopilot, Availability, Nanos, NodeId, Role};
use swarmr_state::command::RaiseLevel;
use swarmr_state::objects::node::NodeState;
use swarmr_state::{ClusterVersion, Node, Op, Reply};

use crate::nodes::Machine;
use crate::rounds::rounds;
use crate::show::clock;
use crate::world::World;

/// More role changes than any cluster in these tests needs to converge.
const MAX_ROLE_CHANGES: usize = 60;

impl World {
    pub(crate) fn set_desired_managers(&mut self, managers: u8) -> Reply {
        let cluster = self.state.cluster().expect("a cluster");
        let version = cluster.meta.version;
        let mut spec = cluster.spec.clone();
        spec.swarmr.get_or_insert_default().autopilot = Some(Autopilot {
            managers,
            replace_after: None,
        });
        self.propose(Op::UpdateCluster {
            version,
            spec: Box::new(spec),
            worker_token: None,
            manager_token: None,
            unlock_key: None,
        })
    }

    /// Advances time and returns one line for each change of the managers.
    pub(crate) fn watch_managers(&mut self, duration: Nanos) -> String {
        let end = self.now + duration;
        let mut output = String::new();
        loop {
            while let Some(line) = self.change_managers() {
                output.push_str(&line);
                let changes = output.lines().count();
                assert!(
                    changes <= MAX_ROLE_CHANGES,
                    "the managers do not converge:\n{output}"
                );
            }
            let wake_at = self.autopilot_status().wake_at;
            let Some(at) = wake_at.filter(|at| *at <= end) else {
                break;
            };
            self.now = at;
        }
        self.now = end;
        let names: Vec<String> = voters(self).map(|it| self.node_name(it.id)).collect();
        let at = clock(end);
        let names = names.join(" ");
        let _ = writeln!(output, "{at:<5} {names}: {}", self.autopilot_status());
        output
    }

    /// Performs the next change of the managers that needs no time to pass, and returns its log
    /// line.
    fn change_managers(&mut self) -> Option<String> {
        if self.apply_membership_change() {
            return Some(String::new());
        }
        let autopilot_status = self.autopilot_status();
        let (id, role) = autopilot_status.change?;
        let votes = |node: &Node| node.member.is_some();
        let known = self.state.node(id).expect("a node of the cluster");
        // A manager that has no vote yet may be demoted at any time.
        let is_failed_promotion = known.is_manager() && !votes(known);
        let differs = |it: &Node| it.is_manager() != votes(it) && !it.is_down();
        let other = |it: &Arc<Node>| it.id != id && differs(it);
        let is_alone = is_failed_promotion || !self.state.nodes().any(other);
        assert!(is_alone, "two changes at once: {autopilot_status:?}");
        let reply = self.set_role(id, role);
        assert!(
            matches!(reply, Reply::Written { .. }),
            "{reply:?}: {autopilot_status:?}"
        );
        let at = clock(self.now);
        let name = self.node_name(id);
        let why = autopilot_status.why;
        Some(format!("{at:<5} {name} {role}: {why}\n"))
    }

    /// Performs one Raft membership change, as the leader's `members` module does. Raft allows it
    /// only if a majority of the new group is responsive.
    fn apply_membership_change(&mut self) -> bool {
        let allowed = |node: &&Arc<Node>| {
            let node: &Node = node;
            let after = voters(self).filter(|it| it.id != node.id);
            let after = after.chain(node.is_manager().then_some(node));
            is_majority_ready(after)
        };
        let leaving = |node: &&Arc<Node>| !node.is_manager() && node.member.is_some();
        let joining = |node: &&Arc<Node>| {
            node.is_manager() && node.member.is_none() && node.status.state == NodeState::Ready
        };
        let leaves = self.state.nodes().filter(leaving).find(allowed);
        let next = leaves.or_else(|| self.state.nodes().filter(joining).find(allowed));
        let Some(next) = next else { return false };
        let raft_id = next.is_manager().then_some(self.state.index() + 1);
        let node = next.id;
        self.propose(Op::SetMember { node, raft_id });
        true
    }

    fn autopilot_status(&self) -> AutopilotStatus {
        let ready = voters(self).filter(|it| it.status.state == NodeState::Ready);
        let group = Voters {
            nodes: voters(self).map(|it| it.id).collect(),
            leader: ready.map(|it| it.id).next(),
        };
        let autopilot_status = choose_managers(&self.state, &group, self.now);
        autopilot_status.expect("a cluster that chooses its managers")
    }
}

fn voters(world: &World) -> impl Iterator<Item = &Node> {
    let nodes = world.state.nodes().map(|node| node.as_ref());
    nodes.filter(|node| node.member.is_some())
}

fn is_majority_ready<'a>(voters: impl Iterator<Item = &'a Node>) -> bool {
    let ready: Vec<bool> = voters
        .map(|it| it.status.state == NodeState::Ready)
        .collect();
    ready.iter().filter(|ready| **ready).count() * 2 > ready.len()
}

/// A random event. Indexes select among the existing nodes.
#[derive(Debug, Clone)]
enum Event {
    /// A node joins in this zone, optionally as a manager.
    Join(u8, bool),
    Down(usize),
    Up(usize),
    Remove(usize),
    Allow(usize, bool),
    Zone(usize, u8),
    Availability(usize, Availability),
    SetDesiredManagers(u8),
    /// Seconds.
    Wait(u8),
    /// Performs this many of the pending changes.
    Steps(u8),
}

fn event() -> impl Strategy<Value = Event> {
    let node = 0..12_usize;
    let availabilities = vec![
        Availability::Active,
        Availability::Pause,
        Availability::Drain,
    ];
    prop_oneof![
        4 => (0..4_u8, prop::bool::weighted(0.2)).prop_map(|(zone, manager)| Event::Join(zone, manager)),
        4 => node.clone().prop_map(Event::Down),
        4 => node.clone().prop_map(Event::Up),
        1 => node.clone().prop_map(Event::Remove),
        1 => (node.clone(), any::<bool>()).prop_map(|(node, allowed)| Event::Allow(node, allowed)),
        1 => (node.clone(), 0..4_u8).prop_map(|(node, zone)| Event::Zone(node, zone)),
        1 => (node, prop::sample::select(availabilities))
            .prop_map(|(node, availability)| Event::Availability(node, availability)),
        1 => prop::sample::select(vec![1, 3, 5, 7]).prop_map(Event::SetDesiredManagers),
        3 => (1..100_u8).prop_map(Event::Wait),
        4 => (1..5_u8).prop_map(Event::Steps),
    ]
}

/// Applies an event, unless it would lose the quorum, after which nothing could be changed.
fn apply_event(world: &mut World, event: Event) {
    let nth = |world: &World, n: usize| {
        let count = world.state.nodes().len();
        let node = world.state.nodes().nth(n % count);
        node.expect("a node").id
    };
    let survives = |world: &World, lost: NodeId, stays: bool| {
        let others = voters(world).filter(|it| it.id != lost);
        let ready = others.map(|it| it.status.state == NodeState::Ready);
        let ready: Vec<bool> = ready.chain(stays.then_some(false)).collect();
        ready.iter().filter(|ready| **ready).count() * 2 > ready.len()
    };
    match event {
        Event::Join(zone, as_manager) => {
            let node = world.add_node(&Machine::named("new"));
            world.label_node(node, "zone", &zone.to_string());
            if as_manager {
                world.set_role(node, Role::Manager);
            }
        }
        Event::Down(n) => {
            let node = nth(world, n);
            let votes = world.state.node(node).is_some_and(|it| it.member.is_some());
            if !votes || survives(world, node, true) {
                world.observe(node, NodeState::Down);
            }
        }
        Event::Up(n) => world.observe(nth(world, n), NodeState::Ready),
        Event::Remove(n) => {
            let id = nth(world, n);
            if survives(world, id, false) {
                world.propose(Op::RemoveNode { id, force: true });
            }
        }
        Event::Allow(n, allowed) => {
            let value = if allowed { "yes" } else { Autopilot::NEVER };
            world.label_node(nth(world, n), Autopilot::LABEL, value);
        }
        Event::Zone(n, zone) => {
            world.label_node(nth(world, n), "zone", &zone.to_string());
        }
        Event::Availability(n, availability) => {
            world.set_availability(nth(world, n), availability);
        }
        Event::SetDesiredManagers(managers) => {
            world.set_desired_managers(managers);
        }
        Event::Wait(seconds) => {
            world.watch_managers(Nanos::from_secs(seconds.into()));
        }
        Event::Steps(count) => {
            for _ in 0..count {
                world.change_managers();
            }
        }
    }
    assert!(is_majority_ready(voters(world)), "the quorum was lost");
}

/// Asserts the properties of a cluster that has converged.
fn assert_converged(world: &World) {
    let autopilot_status = world.autopilot_status();
    let count = voters(world).count();
    assert!(count % 2 == 1, "{count} managers: {autopilot_status:?}");
    let is_eligible = |node: &&Node| {
        node.status.state == NodeState::Ready && Autopilot::allows(&node.spec.labels)
    };
    let eligible: Vec<&Node> = world
        .state
        .nodes()
        .map(|it| it.as_ref())
        .filter(is_eligible)
        .collect();
    let (managers, spares): (Vec<&Node>, Vec<&Node>) = eligible
        .iter()
        .copied()
        .partition(|node| node.member.is_some());
    let most = autopilot_status.wanted.min(eligible.len());
    let most_odd = if most.is_multiple_of(2) {
        most.saturating_sub(1)
    } else {
        most
    };
    let keeps_a_lost_one = count == most + 1 && managers.len() == most && most.is_multiple_of(2);
    assert!(
        managers.len() == most_odd || keeps_a_lost_one,
        "{autopilot_status:?}"
    );
    assert!(
        managers.len() == count || keeps_a_lost_one || eligible.is_empty(),
        "{autopilot_status:?}"
    );

    let in_zone = |nodes: &[&Node], zone: &str| {
        let here = nodes
            .iter()
            .filter(|it| Autopilot::zone(&it.spec.labels) == zone);
        here.count()
    };
    let zones = ["", "0", "1", "2", "3"];
    let tolerated_failures = count / 2;
    let spares: Vec<&Node> = spares.into_iter().filter(|it| it.takes_tasks()).collect();
    let capacity_by_zone = zones.map(|zone| {
        let all = in_zone(&managers, zone) + in_zone(&spares, zone);
        all.min(tolerated_failures)
    });
    let crowded = zones
        .iter()
        .any(|zone| in_zone(&managers, zone) > tolerated_failures);
    let could_be_better =
        managers.len() == count && capacity_by_zone.iter().sum::<usize>() >= count;
    assert!(!(crowded && could_be_better), "zones: {autopilot_status:?}");
}

/// The managers would reject its promotion every time.
#[test]
fn a_node_with_an_older_swarmr_is_not_chosen() {
    let mut world = World::at_level(1, ClusterVersion::OLDEST_LIVE);
    let raised = world.propose(Op::RaiseLevel(Box::new(RaiseLevel {
        level: ClusterVersion::NEWEST,
        seen: world.state.index(),
        nodes: Vec::new(),
    })));
    assert_eq!(
        (raised, world.state.level()),
        (Reply::Done, ClusterVersion::NEWEST)
    );
    for name in ["n2", "n3"] {
        world.add_node(&Machine::named(name));
    }
    world.set_desired_managers(3);
    let output = world.watch_managers(Nanos::from_secs(60));
    let steady_output = "n1: 3 desired, 1 available: n2 runs an older version of swarmr\n";
    assert!(
        output.lines().count() == 1 && output.ends_with(steady_output),
        "{output}"
    );
}

proptest! {
    #![proptest_config(rounds(300))]

    #[test]
    fn managers_converge_and_never_lose_quorum(
        wanted in prop::sample::select(vec![1, 3, 5, 7]),
        events in prop::collection::vec(event(), 0..50),
    ) {
        let mut world = World::new(1);
        world.set_desired_managers(wanted);
        for event in events {
            apply_event(&mut world, event);
        }
        world.watch_managers(Nanos::from_secs(3_600));
        let steady_output = world.watch_managers(Nanos::from_secs(3_600));
        assert_eq!(steady_output.lines().count(), 1, "{steady_output}");
        assert_converged(&world);
    }
}
