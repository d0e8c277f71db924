//! Fair shares and the bounds of updates, compared with their definitions.

use proptest::prelude::*;
use swarmr_spec::{Availability, Nanos, ServiceSpec};
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::service::RolloutState;

use super::{allowed_to_run, live};
use crate::agents::Image;
use crate::nodes::Machine;
use crate::rounds::rounds;
use crate::specs::spec;
use crate::world::World;

fn service(name: &str, settings: &str) -> ServiceSpec {
    let settings = settings.split(' ').map(|word| {
        let (key, value) = word.split_once('=').expect("KEY=VALUE");
        (key.to_owned(), value.to_owned())
    });
    spec(name, &settings.collect())
}

/// Returns a cluster without capacity that has a namespace `t0`, `t1`, … for each weight.
fn tenants(seed: u64, weights: impl Iterator<Item = i64>) -> World {
    let mut world = World::new(seed);
    let first = world.state.nodes().next().expect("a node").id;
    world.set_availability(first, Availability::Drain);
    for (n, weight) in weights.enumerate() {
        world.write_namespace(&format!("t{n}"), &[&format!("weight={weight}")]);
    }
    world
}

fn machine(cpus: i64, memory_gib: i64) -> Machine {
    Machine {
        cpus,
        memory_gib,
        ..Machine::named("n2")
    }
}

/// Progressive filling: the user with the lowest weighted dominant share whose task still fits gets
/// one more. Each user is a weight, and a task's CPUs and memory.
fn progressive_filling(users: &[(i64, i64, i64)], cpus: i64, memory: i64) -> Vec<i64> {
    let mut tasks = vec![0; users.len()];
    let mut free = (cpus, memory);
    loop {
        // Scaled to whole numbers. No weight exceeds 4.
        let share = |n: &usize| {
            let (weight, task_cpus, task_memory) = users[*n];
            tasks[*n] * (task_cpus * memory).max(task_memory * cpus) * 12 / weight
        };
        let fits = |n: &usize| users[*n].1 <= free.0 && users[*n].2 <= free.1;
        let Some(next) = (0..users.len()).filter(fits).min_by_key(share) else {
            return tasks;
        };
        tasks[next] += 1;
        free = (free.0 - users[next].1, free.1 - users[next].2);
    }
}

proptest! {
    #![proptest_config(rounds(40))]

    /// Powers of two keep the shares exact, so that ties are ties in floating point too.
    #[test]
    fn new_capacity_is_shared_as_by_progressive_filling(
        users in prop::collection::vec((prop::sample::select(vec![1, 2, 4]), 1..5i64, 1..9i64), 2..5),
        cpus in prop::sample::select(vec![8, 16, 32]),
        memory in prop::sample::select(vec![16, 32, 64]),
    ) {
        let mut world = tenants(1, users.iter().map(|user| user.0));
        for (n, (_, cpus, memory)) in users.iter().enumerate().rev() {
            let settings = format!("replicas=32 cpus={cpus} memory={memory}");
            world.create_service(service(&format!("t{n}_work"), &settings));
        }
        world.plan();
        world.add_node(&machine(cpus, memory));
        world.plan();
        let tasks = (0..users.len()).map(|n| world.state.namespace_usage(&format!("t{n}")).tasks);
        prop_assert_eq!(tasks.collect::<Vec<_>>(), progressive_filling(&users, cpus, memory));
    }

    #[test]
    fn shares_of_job_queues_converge(
        seed in any::<u64>(),
        weights in prop::collection::vec(1..4i64, 2..4),
        cpus in 4..13i64,
    ) {
        let mut world = tenants(seed, weights.iter().copied());
        world.agents.jitter(seed);
        world.agents.set_image("app:1", Image::Exits(3));
        world.add_node(&machine(cpus, 8));
        for n in 0..weights.len() {
            let settings = "mode=replicated-job replicas=500 concurrent=13 cpus=1";
            world.create_service(service(&format!("t{n}_queue"), settings));
            world.advance(Nanos::from_secs(2), |_| {});
        }
        world.advance(Nanos::from_secs(12), |_| {});
        let total: i64 = weights.iter().sum();
        world.advance(Nanos::from_secs(6), |world| {
            let tasks = |n: usize| world.state.namespace_usage(&format!("t{n}")).tasks;
            assert_eq!((0..weights.len()).map(tasks).sum::<i64>(), cpus, "capacity is unused");
            for (n, weight) in weights.iter().enumerate() {
                // Without its last task, a namespace is ahead of no other.
                let is_fair = |(other, its): (usize, &i64)| (tasks(n) - 1) * its <= tasks(other) * weight;
                assert!(weights.iter().enumerate().all(is_fair), "weight {weight} of {total}:\n{}", world.shares());
            }
        });
    }

    #[test]
    fn an_update_stays_within_its_bounds(
        seed in any::<u64>(),
        replicas in 1..9usize,
        surge in 0..4usize,
        unavailable in 0..4usize,
        fails in any::<bool>(),
    ) {
        let unavailable = unavailable.max(usize::from(surge == 0));
        let mut world = World::new(seed);
        world.agents.jitter(seed);
        let settings = format!("replicas={replicas} surge={surge} unavailable={unavailable} on-failure=continue");
        world.create_service(service("web", &settings));
        world.advance(Nanos::from_secs(10), |_| {});
        world.agents.set_image("app:2", if fails { Image::Fails } else { Image::Works });
        let id = world.only_service();
        world.change_service(id, ServiceChange::Spec(service("web", &format!("{settings} image=app:2"))));
        world.advance(Nanos::from_secs(120), |world| {
            let up = live(&world.state, id).filter(|task| task.is_serving()).count();
            assert!(up + unavailable >= replicas, "{up} are available");
            assert!(allowed_to_run(&world.state, id).count() <= replicas + surge, "too many tasks");
        });
        let rollout = world.state.service(id).and_then(|it| it.rollout.as_ref());
        prop_assert!(fails || rollout.is_some_and(|it| it.state == RolloutState::Completed));
    }
}
