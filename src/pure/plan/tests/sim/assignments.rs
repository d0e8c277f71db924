//! Assignments that are updated incrementally equal those that are computed from scratch.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::{from_value, json};
use swarmr_spec::local_network::LocalNetworkSpec;
use swarmr_spec::{NetworkId, NodeId, TaskId};
use swarmr_state::assignment::{AssignmentCache, AssignmentDelta, AssignmentParts, Stamp};
use swarmr_state::command::{RaiseLevel, ServiceChange};
use swarmr_state::{ClusterVersion, Command, Op, Reply, State};

use crate::history::{Event, event, host_with_devices};
use crate::rounds::rounds;
use crate::shapes::shape;
use crate::world::World;

/// An event of the general histories, or one that matters only for assignments.
#[derive(Debug, Clone)]
enum Step {
    General(Box<Event>),
    /// Sets the networking of the n-th service. Each bit enables one setting.
    Connect(usize, u8),
    /// Sets the load-balancing weight of the n-th node.
    Weigh(usize, u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => event().prop_map(|event| Step::General(Box::new(event))),
        2 => (0..6usize, any::<u8>()).prop_map(|(n, bits)| Step::Connect(n, bits)),
        1 => (0..6usize, 1..4u8).prop_map(|(n, weight)| Step::Weigh(n, weight)),
    ]
}

impl World {
    /// Creates two overlays and a node-local network.
    fn create_networks(&mut self) -> [NetworkId; 3] {
        ["front", "back", "lan"].map(|name| {
            let id = NetworkId::from_bits(self.id());
            let op = match name {
                "lan" => Op::CreateLocalNetwork {
                    id,
                    spec: Box::new(LocalNetworkSpec {
                        name: name.to_owned(),
                        driver: "macvlan".to_owned(),
                        ..LocalNetworkSpec::default()
                    }),
                },
                _ => Op::CreateNetwork {
                    id,
                    spec: from_value(json!({"Name": name})).expect("a network"),
                },
            };
            let reply = self.propose(op);
            assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
            id
        })
    }

    fn connect(&mut self, n: usize, bits: u8, networks: [NetworkId; 3]) {
        let count = self.state.services().len().max(1);
        let Some(service) = self.state.services().nth(n % count).cloned() else {
            return;
        };
        let has = |bit: usize| bits >> bit & 1 == 1;
        let mut spec = (*service.spec).clone();
        let targets = (0..3).filter(|bit| has(*bit));
        let targets = targets.map(|bit| json!({"Target": networks[bit].to_string()}));
        spec.task_template.networks = from_value(targets.collect()).expect("networks");
        let port = json!({"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"});
        spec.endpoint_spec = has(3).then(|| from_value(json!({"Ports": [port]})).expect("a port"));
        let hostname = has(4).then(|| "{{.Node.Hostname}}-{{.Task.Slot}}".to_owned());
        spec.task_template.container_spec.hostname = hostname.unwrap_or_default();
        let weighted = json!({"WeightLabel": "weight"});
        spec.swarmr.get_or_insert_default().connections =
            has(5).then(|| from_value(weighted).expect("settings"));
        self.change_service(service.id, ServiceChange::Spec(spec));
    }
}

/// The leader's cache, and both ends of the nodes' sessions.
#[derive(Default)]
pub(crate) struct Sessions {
    cache: AssignmentCache,
    /// The log index of the last check.
    checked: Option<u64>,
    /// For each node, the assignment that was sent last and the one that the node has built.
    nodes: BTreeMap<NodeId, (AssignmentParts, AssignmentParts)>,
}

impl Sessions {
    pub(crate) fn check(&mut self, state: &State) {
        if self.checked.replace(state.index()) == Some(state.index()) {
            return;
        }
        // A selection that changes even for tasks that do not.
        let tasks = state.tasks().skip(state.index() as usize % 3).step_by(2);
        let drained: BTreeSet<TaskId> = tasks.map(|task| task.id).collect();
        let stamp = Stamp {
            term: 1,
            revision: state.index(),
        };
        self.cache.update(state, &drained);
        for node in state.nodes().map(|node| node.id) {
            let parts = self.cache.assignment(state, node, stamp).expect("a node");
            let (sent, built) = self.nodes.remove(&node).unzip();
            let delta = AssignmentDelta::between(sent.as_ref(), &parts);
            let built = delta.apply(built.as_ref()).expect("a matching delta");
            assert_eq!(
                Some(built.clone().into_assignment()),
                state.assignment(node, stamp, &drained)
            );
            self.nodes.insert(node, (parts, built));
        }
    }
}

proptest! {
    #![proptest_config(rounds(100))]

    #[test]
    fn incremental_assignments_equal_complete_ones(
        seed in any::<u64>(),
        level in prop::sample::select(vec![ClusterVersion::OLDEST_LIVE, ClusterVersion::NEWEST]),
        first in shape(),
        bits in any::<u8>(),
        steps in prop::collection::vec(step(), 1..40),
        stride in 1..8usize,
    ) {
        let mut world = World::at_level(seed, level);
        world.agents.jitter(seed);
        for name in ["n2", "n3"] {
            world.add_node(&host_with_devices(name));
        }
        let networks = world.create_networks();
        world.apply_event(&Event::Create(first), |_| {});
        let start = [Step::Connect(0, bits), Step::General(Box::new(Event::Advance(6)))];
        for step in start.into_iter().chain(steps) {
            match step {
                Step::General(event) => world.apply_event(&event, |_| {}),
                Step::Connect(n, bits) => world.connect(n, bits, networks),
                Step::Weigh(n, weight) => {
                    let nodes: Vec<_> = world.state.nodes().map(|node| node.id).collect();
                    world.label_node(nodes[n % nodes.len()], "weight", &weight.to_string());
                }
            }
            world.plan();
        }

        // The leader skips states when it is busy.
        let mut state = State::default();
        let mut sessions = Sessions::default();
        for commands in world.log.chunks(stride) {
            for command in commands {
                state.apply(state.index() + 1, command.clone());
            }
            sessions.check(&state);
        }
        let raise = Op::RaiseLevel(Box::new(RaiseLevel {
            level: ClusterVersion::NEWEST,
            seen: state.index(),
            nodes: Vec::new(),
        }));
        state.apply(state.index() + 1, Command::new(world.now, raise));
        sessions.check(&state);
    }
}
