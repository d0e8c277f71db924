//! Whatever happens, a task never runs on a copy that lacks a write.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use swarmr_spec::{Nanos, NodeId, ServiceSpec};
use swarmr_state::objects::volume::VolumeAction;

use super::convergence::assert_replay_is_deterministic;
use crate::history::{Event, event, host_with_devices};
use crate::rounds::part;
use crate::specs::{Settings, spec};
use crate::world::World;

const VOLUMES: [&str; 4] = ["data", "wal", "s1", "s2"];

#[derive(Debug, Clone)]
enum Step {
    Cluster(Box<Event>),
    Move(usize, usize),
    Cancel(usize),
    TransfersFail(bool),
    /// Creates the services that were removed.
    Redeploy,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => event().prop_map(|event| Step::Cluster(Box::new(event))),
        4 => (0..VOLUMES.len(), 0..6usize).prop_map(|(volume, node)| Step::Move(volume, node)),
        1 => (0..VOLUMES.len()).prop_map(Step::Cancel),
        1 => any::<bool>().prop_map(Step::TransfersFail),
        1 => Just(Step::Redeploy),
    ]
}

fn services() -> [ServiceSpec; 3] {
    let service = |name, settings: &[(&str, &str)]| {
        let settings = settings
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        spec(name, &settings.collect::<Settings>())
    };
    [
        service("db", &[("mount", "data;wal")]),
        service("shards", &[("mount", "s{{.Task.Slot}}"), ("replicas", "2")]),
        service("reader", &[("mount", "data,ro"), ("replicas", "2")]),
    ]
}

fn data_is_intact(world: &World) {
    assert_eq!(world.disks.losses, [""; 0], "\n{}", world.volumes());
    let mut writers = BTreeMap::new();
    for task in world
        .state
        .tasks()
        .filter(|task| world.agents.runs(task.id))
    {
        for used in world
            .state
            .task_volumes(task)
            .into_iter()
            .filter(|it| it.writable)
        {
            // Replicas of db share the volume on purpose. Two tasks of one slot never may.
            let other = writers.insert((used.name.clone(), task.slot), task.id);
            assert_eq!(other, None, "two tasks write to {}: {task:#?}", used.name);
        }
    }
}

fn run(seed: u64, steps: &[Step]) {
    let mut world = World::new(seed);
    world.agents.jitter(seed);
    for name in ["n2", "n3"] {
        world.add_node(&host_with_devices(name));
    }
    for service in services() {
        world.create_service(service);
    }
    world.advance(Nanos::from_secs(20), |_| {});
    // The readers may have run on empty volumes before the binding reached them.
    world.disks.losses.clear();
    for step in steps {
        let nodes: Vec<NodeId> = world.state.nodes().map(|node| node.id).collect();
        match step {
            Step::Cluster(event) => world.apply_event(event, data_is_intact),
            Step::Move(volume, node) => {
                let to = nodes[node % nodes.len()];
                world.change_volume(VOLUMES[*volume], VolumeAction::Move { to });
            }
            Step::Cancel(volume) => {
                drop(world.change_volume(VOLUMES[*volume], VolumeAction::CancelMove))
            }
            Step::TransfersFail(fail) => {
                world.disks.transfer_error = fail.then(|| "no space left".to_owned())
            }
            Step::Redeploy => services()
                .into_iter()
                .for_each(|it| drop(world.create_service(it))),
        }
        world.plan();
    }
    world.heal();
    world.advance(Nanos::from_secs(60), data_is_intact);
    assert_eq!(world.state.volume_moves().count(), 0, "a move never ends");
    assert_replay_is_deterministic(&world);
}

#[test]
fn no_history_separates_a_task_from_its_data() {
    let histories = (any::<u64>(), prop::collection::vec(step(), 1..40));
    let result = TestRunner::new(part(120, 0, 1)).run(&histories, |(seed, steps)| {
        run(seed, &steps);
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }
}
