//! Random histories of a cluster with namespaces, priorities, taints, budgets, readiness and all
//! rollout strategies.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use swarmr_plan::waits;
use swarmr_spec::taint::TaintEffect;
use swarmr_spec::{Nanos, TaskId};
use swarmr_state::Change;
use swarmr_state::objects::task::{TaskState, Waiting};

use super::convergence::{assert_reasons_match_filters, assert_replay_is_deterministic};
use super::guarantees::{check_plan, is_tainted};
use super::invariants::assert_no_overcommitment;
use super::live;
use crate::anti_affinity::assert_anti_affinity;
use crate::history::{Event, event, host_with_devices};
use crate::jobs::Jobs;
use crate::rounds::part;
use crate::shapes::shape;
use crate::specs::{Settings, spec};
use crate::world::World;

const PREFIXES: [&str; 3] = ["", "a_", "b_"];

#[derive(Debug, Clone)]
enum Step {
    Cluster(Box<Event>),
    Create(&'static str, Settings),
    Namespace(&'static str, &'static str),
    Taint(usize, &'static str, bool),
    Ready(usize, bool),
}

/// Returns a service of the main histories, with more contention and the features of this one.
fn service() -> impl Strategy<Value = Step> {
    let strategy = select(vec![
        "",
        "",
        "ordered=yes",
        "ordered=yes partition=1",
        "ordered=yes mount=yes",
        "ordered=parallel",
        "surge=1",
        "surge=50% unavailable=1",
        "unavailable=0",
        "unavailable=50%",
        "recreate=yes",
    ]);
    let budget = select(vec![
        "",
        "min-available=2",
        "min-available=100%",
        "max-unavailable=1",
    ]);
    let priority = select(vec![
        "",
        "",
        "priority=-1",
        "priority=5",
        "priority=9",
        "priority=9 preempt=no",
    ]);
    let other = (
        select(vec!["", "tolerate=k"]),
        0..4u64,
        select(&PREFIXES[..]),
        0..1_000u32,
    );
    (shape(), strategy, budget, priority, other).prop_map(
        |(mut shape, strategy, budget, priority, (tolerate, cpus, prefix, number))| {
            let is_replicated = !shape.global && shape.job.is_none();
            let has_strategy =
                is_replicated || (shape.job.is_none() && !strategy.starts_with("ordered"));
            let strategy = if has_strategy { strategy } else { "" };
            if !strategy.is_empty() {
                shape.start_first = false;
                shape.strict = false;
                shape.parallelism = 1;
                shape.steps = "";
            }
            shape.cpus = cpus;
            let mut settings = shape.settings();
            let budget = if is_replicated { budget } else { "" };
            for word in [strategy, budget, priority, tolerate]
                .join(" ")
                .split_whitespace()
            {
                let (key, value) = word.split_once('=').expect("KEY=VALUE");
                settings.insert(key.to_owned(), value.to_owned());
            }
            if let Some(mount) = settings.get_mut("mount") {
                *mount = format!("{prefix}v{number}-{{{{.Task.Slot}}}}");
            }
            Step::Create(prefix, settings)
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    let setting = select(vec![
        "quota=cpu=3",
        "quota=cpu=6",
        "quota=tasks=3",
        "quota=cpu=none,tasks=none",
        "weight=3",
    ]);
    let taint = select(vec!["k:NoSchedule", "k:PreferNoSchedule", "k:NoExecute"]);
    prop_oneof![
        24 => event().prop_map(|event| Step::Cluster(Box::new(event))),
        3 => service(),
        2 => (select(vec!["a", "b"]), setting).prop_map(|(name, it)| Step::Namespace(name, it)),
        2 => (0..6usize, taint, any::<bool>()).prop_map(|(n, it, on)| Step::Taint(n, it, on)),
        3 => (0..12usize, prop::bool::weighted(0.3)).prop_map(|(n, on)| Step::Ready(n, on)),
    ]
}

impl World {
    fn take_step(&mut self, step: &Step, mut observe: impl FnMut(&Self)) {
        match step {
            Step::Cluster(event) => return self.apply_event(event, observe),
            Step::Create(prefix, settings) => {
                let name = format!("{prefix}s{}", self.id());
                self.create_service(spec(&name, settings));
            }
            Step::Namespace(name, setting) => drop(self.write_namespace(name, &[setting])),
            Step::Taint(n, taint, is_set) => {
                let nodes: Vec<_> = self.state.nodes().map(|node| node.id).collect();
                self.taint_node(nodes[n % nodes.len()], taint, *is_set);
            }
            Step::Ready(n, ready) => {
                let tasks = self.state.tasks().filter(|task| self.agents.runs(task.id));
                let tasks: Vec<_> = tasks.map(|task| task.id).collect();
                if let Some(task) = tasks.get(n % tasks.len().max(1)) {
                    self.agents.set_ready(*task, *ready);
                }
            }
        }
        self.plan();
        observe(self);
    }
}

/// No task stays on a node that evicts it, and no slot of an ordered service runs two containers.
/// Only draining a node that is down declares its containers gone.
fn assert_valid_placement(world: &World, declared_gone: &mut BTreeSet<TaskId>) {
    let state = &world.state;
    let mut running = BTreeMap::new();
    for service in state.services() {
        for task in state.tasks_of(service.id) {
            let Some(node) = task.node.and_then(|node| state.node(node)) else {
                continue;
            };
            let stays = task.is_wanted() && !task.has_ended() && !service.stopped;
            assert!(
                !stays || !is_tainted(state, task, node, TaintEffect::NoExecute),
                "{task:#?}"
            );
            if node.is_down() && node.is_drained() {
                declared_gone.insert(task.id);
            }
            let counts = world.agents.runs(task.id) && !declared_gone.contains(&task.id);
            if counts && service.spec.ordered().is_some() {
                let other = running.insert((service.id, task.slot), task.id);
                assert_eq!(other, None, "a second task runs in the slot of {task:#?}");
            }
        }
    }
}

/// Every task runs or has a reason, which is not a preemption any more, and so has every rollout.
fn everything_runs_or_has_a_reason(world: &World) {
    for service in world.state.services() {
        let mut has_reason = !waits(&world.state, service.id, world.now).is_empty();
        for task in live(&world.state, service.id) {
            match task.waiting.as_deref() {
                Some(Waiting::Preempting { .. }) => panic!("still preempts: {task:#?}"),
                Some(_) => has_reason = true,
                None => assert_eq!(task.status.state, TaskState::Running, "{task:#?}"),
            }
        }
        let rollout = service.rollout.as_ref();
        let is_rolling_out = rollout.is_some_and(|it| it.state.is_active());
        assert!(!is_rolling_out || has_reason, "hangs: {rollout:#?}");
    }
}

fn run(seed: u64, nodes: usize, first: &[Step], steps: &[Step]) {
    let mut world = World::new(seed);
    world.agents.jitter(seed);
    for n in 0..nodes {
        world.add_node(&host_with_devices(&format!("n{}", n + 2)));
    }
    for name in ["a", "b"] {
        world.write_namespace(name, &[]);
    }
    let victims = Rc::new(Cell::new(0));
    let counted = victims.clone();
    world.watch_plans(Box::new(move |state, plan| {
        assert_anti_affinity(state, plan);
        check_plan(state, plan);
        let preempts = |change: &&Change| matches!(change, Change::Preempt { .. });
        counted.set(counted.get() + plan.changes.iter().filter(preempts).count());
    }));
    let mut jobs = Jobs::default();
    let mut declared_gone = BTreeSet::new();
    let mut check = |world: &World| {
        assert_no_overcommitment(world);
        jobs.check(world);
        assert_valid_placement(world, &mut declared_gone);
    };
    let settle = Step::Cluster(Box::new(Event::Advance(11)));
    for step in first.iter().chain([&settle]).chain(steps) {
        world.take_step(step, &mut check);
    }
    world.agents.set_all_ready();
    world.heal();
    world.advance(Nanos::from_secs(400), &mut check);
    let before = victims.get();
    world.advance(Nanos::from_secs(100), &mut check);
    assert_eq!(victims.get(), before, "preemption does not end");
    everything_runs_or_has_a_reason(&world);
    assert_reasons_match_filters(&world);
    assert_replay_is_deterministic(&world);
}

#[test]
fn extended_no_history_breaks_a_quota_a_budget_or_an_order() {
    let histories = (
        any::<u64>(),
        1..4usize,
        prop::collection::vec(service(), 1..4),
        prop::collection::vec(step(), 1..40),
    );
    let result = TestRunner::new(part(100, 0, 1)).run(&histories, |(seed, nodes, first, steps)| {
        run(seed, nodes, &first, &steps);
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }
}
