//! The status of PodDisruptionBudgets, and whether they allow an eviction.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, selector};
use swarmr_spec::extension::Amount;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::selector::LabelSelector;
use swarmr_spec::{Mode, ServiceId};
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Document, Service, State, Task};

use super::replicas::{amount, is_active, is_ready};
use crate::delta::{Delta, Key, covers, key_of};
use crate::json::{self, condition, condition_status};
use crate::pod::find::affected_tasks;

const RESOURCE: Kind = Kind::PodDisruptionBudget;

/// Returns `None` for a budget that selects nothing.
fn selector_of(budget: &Value) -> Option<LabelSelector> {
    let declared = k8s::PodDisruptionBudget::new(budget)
        .spec()
        .selector()
        .if_set()?;
    selector::from_json(declared).ok()
}

#[derive(Default)]
struct Health {
    expected: u64,
    healthy: u64,
    required: u64,
}

impl Health {
    fn of(state: &State, namespace: &str, budget: &Value) -> Self {
        let mut health = Self::default();
        let mut pods = 0;
        let selector = selector_of(budget);
        let selects = |task: &Task| selector.as_ref().is_some_and(|it| state.selects(it, task));
        let candidates = selector
            .iter()
            .flat_map(|selector| state.services_that_may_match(namespace, selector));
        for service in candidates.filter(|service| state.service(service.id).is_some()) {
            let before = pods;
            for task in state
                .tasks_of(service.id)
                .filter(|it| !it.has_ended() && selects(it))
            {
                health.healthy += u64::from(is_ready(state, task));
                pods += 1;
            }
            // A bare pod has no controller whose scale could count.
            let workload = service.spec.workload();
            if pods > before && workload.is_none_or(|it| it.kind != WorkloadKind::Pod) {
                health.expected = health.expected.saturating_add(scale(state, service));
            }
        }
        let spec = k8s::PodDisruptionBudget::new(budget).spec();
        health.required = match (amount(spec.min_available()), amount(spec.max_unavailable())) {
            (Some(Amount::Count(count)), _) => {
                health.expected = pods;
                count
            }
            (Some(share), _) => share.round_up(health.expected),
            (None, Some(max_unavailable)) => health
                .expected
                .saturating_sub(max_unavailable.round_up(health.expected)),
            (None, None) => {
                health.expected = 0;
                0
            }
        };
        health
    }

    const fn allowed(&self) -> u64 {
        match self.expected {
            0 => 0,
            _ => self.healthy.saturating_sub(self.required),
        }
    }
}

/// Returns how many pods a service should have.
fn scale(state: &State, service: &Service) -> u64 {
    match service.spec.mode {
        Mode::Replicated(_) => service.spec.replicas().unwrap_or(0),
        _ => state
            .tasks_of(service.id)
            .filter(|it| is_active(it))
            .count() as u64,
    }
}

pub(crate) fn view(state: &State, document: &Document) -> Value {
    let mut object = document.json();
    let health = Health::of(state, &document.key.namespace, &object);
    let is_allowed = health.allowed() > 0;
    let reason = if is_allowed {
        "SufficientPods"
    } else {
        "InsufficientPods"
    };
    let since = document.meta.created_at;
    let mut allowed = condition(
        "DisruptionAllowed",
        condition_status(is_allowed),
        since,
        (reason, ""),
    );
    let generation = k8s::metadata(&object).generation();
    k8s::Condition::edit(&mut allowed).message().set("");
    k8s::Condition::edit(&mut allowed)
        .observed_generation()
        .set(generation);
    k8s::PodDisruptionBudget::edit(&mut object)
        .status()
        .set(json!({
            "observedGeneration": generation,
            "expectedPods": health.expected,
            "currentHealthy": health.healthy,
            "desiredHealthy": health.required,
            "disruptionsAllowed": health.allowed(),
            "conditions": [allowed],
        }));
    json::set_version(
        &mut object,
        document.meta.version.max(state.touched().assignments()),
    );
    object
}

pub(crate) fn affected(delta: &Delta<'_>) -> Vec<Key> {
    if delta
        .after
        .documents(RESOURCE.key(), delta.scope)
        .next()
        .is_none()
    {
        return Vec::new();
    }
    let tasks = affected_tasks(delta);
    // The scale of a service counts too, and that of a global one is the number of its tasks.
    let services = delta.services().into_iter().map(|it| it.1.id);
    let services: BTreeSet<ServiceId> = services
        .chain(tasks.iter().map(|it| it.1.service))
        .collect();
    let namespaces = delta
        .states()
        .into_iter()
        .flat_map(|state| services.iter().map(|id| state.namespace_of_service(*id)));
    let namespaces = BTreeSet::from_iter(namespaces.filter(|it| covers(delta.scope, it)));
    let budgets = namespaces
        .into_iter()
        .flat_map(|it| delta.after.documents(RESOURCE.key(), Some(it)));
    let affected = budgets.filter(|budget| {
        selector_of(&budget.json()).is_some_and(|selector| {
            let mut others = services.iter().flat_map(|id| delta.after.tasks_of(*id));
            tasks
                .iter()
                .any(|(state, task)| state.selects(&selector, task))
                || others.any(|task| delta.after.selects(&selector, task))
        })
    });
    affected.map(|it| key_of(it)).collect()
}

/// Returns why the eviction of a task's pod must wait, if a disruption budget forbids it now.
pub fn blocking_budget(state: &State, task: &Task) -> Option<String> {
    if !task.is_wanted() || task.status.state != TaskState::Running {
        return None;
    }
    let namespace = state.namespace_of_service(task.service);
    let mut budgets = state.documents(RESOURCE.key(), Some(namespace));
    budgets.find_map(|document| {
        let budget = document.json();
        selector_of(&budget).filter(|it| state.selects(it, task))?;
        let health = Health::of(state, namespace, &budget);
        let is_allowed = if is_ready(state, task) {
            health.allowed() > 0
        } else {
            k8s::PodDisruptionBudget::new(&budget)
                .spec()
                .unhealthy_pod_eviction_policy()
                == Some("AlwaysAllow")
                || health.healthy >= health.required
        };
        (!is_allowed).then(|| {
            format!(
                "The disruption budget {} needs {} healthy pods and has {} currently",
                document.key.name, health.required, health.healthy
            )
        })
    })
}
