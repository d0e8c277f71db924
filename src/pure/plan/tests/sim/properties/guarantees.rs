//! The guarantees of quotas, disruption budgets, preemption, taints and ordered services. They are
//! checked on each plan, from the states before and after it.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_plan::Plan;
use swarmr_spec::ServiceId;
use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::taint::TaintEffect;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Change, Command, Node, Op, Service, State, Task};

use super::live;

pub(super) fn check_plan(before: &State, plan: &Plan) {
    let mut after = before.clone();
    let op = Op::Plan(plan.changes.clone());
    after.apply(before.index() + 1, Command::new(before.clock(), op));
    assert_quotas_respected(before, &after, plan);
    assert_budgets_respected(before, plan);
    for change in &plan.changes {
        victim_is_allowed(before, change);
        assert_taints_respected(before, &after, change);
        assert_slot_order(before, &after, change);
    }
}

/// The planner itself keeps quotas, so `apply` never has to refuse one of its placements for that.
fn assert_quotas_respected(before: &State, after: &State, plan: &Plan) {
    let mut placed: BTreeMap<&str, (i64, i64)> = BTreeMap::new();
    for task in plan.changes.iter().filter_map(|it| placed_task(after, it)) {
        let spec = after.spec_of(task).expect("the task's spec");
        let (tasks, cpus) = placed.entry(after.namespace_of(&spec.name)).or_default();
        *tasks += 1;
        *cpus += spec.task_reservations().nano_cpus;
    }
    for (name, (tasks, cpus)) in placed {
        let quota = &before.namespace(name).expect("the namespace").spec.quota;
        for (resource, more) in [(QuotaResource::Tasks, tasks), (QuotaResource::Cpu, cpus)] {
            let total = before.quota_used(name, resource) + more;
            let is_within = more == 0 || quota.limit(resource).is_none_or(|it| total <= it);
            assert!(is_within, "{name} would use {total} of {resource}");
        }
    }
}

fn placed_task<'a>(after: &'a State, change: &Change) -> Option<&'a Task> {
    change.placed_on()?;
    let id = match change {
        Change::Assign { task, .. } => *task,
        Change::CreateTask(new) | Change::ReplaceTask { new, .. } => new.id,
        _ => return None,
    };
    after.task(id).map(AsRef::as_ref)
}

fn node_of<'a>(state: &'a State, task: &Task) -> Option<&'a Node> {
    state.node(task.node?).map(AsRef::as_ref)
}

fn is_available(state: &State, task: &Task) -> bool {
    task.is_serving() && node_of(state, task).is_some_and(|node| !node.is_down())
}

fn available_slots(state: &State, service: ServiceId) -> BTreeSet<Slot> {
    let tasks = live(state, service).filter(|task| is_available(state, task));
    tasks.map(|task| task.slot).collect()
}

pub(super) fn is_tainted(state: &State, task: &Task, node: &Node, effect: TaintEffect) -> bool {
    let spec = state.spec_of(task).expect("the task's spec");
    let mut taints = node.spec.taints().filter(|taint| taint.effect == effect);
    taints.any(|taint| !spec.tolerations().iter().any(|it| it.tolerates(&taint)))
}

/// Drains, rebalancing and preemption leave as many slots available as the budget requires.
fn assert_budgets_respected(state: &State, plan: &Plan) {
    let mut disrupted: BTreeMap<ServiceId, BTreeSet<Slot>> = BTreeMap::new();
    for change in &plan.changes {
        let (task, is_voluntary) = match change {
            Change::Preempt { task, .. } => (*task, true),
            Change::ReplaceTask {
                old,
                old_desired: DesiredState::Shutdown,
                new,
            } if !new.in_rollout => (*old, new.in_move),
            _ => continue,
        };
        let Some(task) = state.task(task).filter(|task| is_available(state, task)) else {
            continue;
        };
        let node = node_of(state, task).expect("the task's node");
        let is_forced =
            node.drain_is_forced() || is_tainted(state, task, node, TaintEffect::NoExecute);
        if !is_forced && (is_voluntary || node.is_drained()) {
            disrupted.entry(task.service).or_default().insert(task.slot);
        }
    }
    for (id, slots) in disrupted {
        let spec = &state.service(id).expect("the service").spec;
        if let (Some(budget), Some(replicas)) = (spec.disruption_budget(), spec.replicas()) {
            let remaining = available_slots(state, id).difference(&slots).count() as u64;
            let required = budget.required(replicas);
            assert!(
                remaining >= required,
                "{remaining} left, {required} required: {plan:#?}"
            );
        }
    }
}

fn victim_is_allowed(state: &State, change: &Change) {
    let Change::Preempt { task, by } = change else {
        return;
    };
    let victim = state.task(*task).expect("the victim");
    let [low, high] = [victim.service, *by].map(|id| &state.service(id).expect("a service").spec);
    assert!(low.priority() < high.priority() && high.preempts());
    assert!(!low.is_strict_single(), "a strict task is preempted");
    let mut volumes = state.task_volumes(victim).into_iter();
    assert!(volumes.all(|it| it.bound_node().is_none()), "{victim:#?}");
}

fn assert_taints_respected(before: &State, after: &State, change: &Change) {
    let node = change.placed_on().and_then(|node| before.node(node));
    if let (Some(task), Some(node)) = (placed_task(after, change), node) {
        for effect in [TaintEffect::NoSchedule, TaintEffect::NoExecute] {
            assert!(!is_tainted(after, task, node, effect), "{task:#?}");
        }
    }
}

fn assert_slot_order(before: &State, after: &State, change: &Change) {
    let id = match change {
        Change::SetDesired { task, .. } | Change::ReplaceTask { old: task, .. } => *task,
        _ => return,
    };
    let Some(task) = before.task(id).or(after.task(id)) else {
        return;
    };
    let service = before.service(task.service);
    let Some((service, ordered)) = service.and_then(|it| Some((it, it.spec.ordered()?))) else {
        return;
    };
    let available = available_slots(before, service.id);
    let number = task.slot.number().expect("a replica");
    match change {
        Change::SetDesired {
            desired: DesiredState::Running,
            ..
        } if task.gate.dependencies && !ordered.parallel_start => {
            let mut lower = (1..number).map(Slot::Replica);
            assert!(
                lower.all(|it| available.contains(&it)),
                "{task:#?} starts early"
            );
        }
        Change::SetDesired {
            desired: DesiredState::Remove,
            ..
        } if is_available(before, task) => {
            let mut higher = before.tasks_of(service.id).filter(|it| it.slot > task.slot);
            let runs = |it: &Task| {
                it.status.state == TaskState::Running
                    && node_of(before, it).is_some_and(|node| !node.is_down())
                    && after.task(it.id).is_some_and(|it| !it.has_ended())
            };
            assert!(!higher.any(|it| runs(it)), "{task:#?} is removed early");
        }
        Change::ReplaceTask { new, .. } if new.in_rollout && is_available(before, task) => {
            assert!(number > ordered.partition, "{task:#?} is in the partition");
            for other in live(after, service.id).filter(|it| it.slot != task.slot) {
                let is_kept = other.slot.number() <= service.spec.replicas();
                let is_done = other.slot < task.slot || has_current_image(service, other);
                let is_up = available.contains(&other.slot);
                assert!(
                    !is_kept || (is_done && is_up),
                    "{task:#?} goes before {other:#?}"
                );
            }
        }
        _ => {}
    }
}

fn has_current_image(service: &Service, task: &Task) -> bool {
    let spec = service.spec_at(task.spec_version).expect("the task's spec");
    spec.task_template.container_spec.image == service.spec.task_template.container_spec.image
}
