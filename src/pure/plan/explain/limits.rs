//! Suggestions for tasks that a quota or a disruption budget holds back, whatever the nodes offer.

use swarmr_spec::ServiceSpec;
use swarmr_spec::namespace::QuotaResource;
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::Waiting;
use swarmr_state::{NamespaceUsage, State, Task};

use super::filter_failures::{bytes, cpus};
use super::fixes::Fix;
use super::suggestions::Suggestion;
use crate::nodes::capacity::CapacityTracker;

/// Returns the change of a limit that ends a task's wait, or `None` if it waits for something else.
pub(super) fn suggestion(
    state: &State,
    capacity: &CapacityTracker<'_>,
    (task, spec): (&Task, &ServiceSpec),
    reason: &Waiting,
) -> Option<Suggestion> {
    let fix = match reason {
        Waiting::Quota(wait) => raise_quota(state, capacity, &wait.namespace, spec)?,
        Waiting::Leaving(DrainBlocker::NowhereElse(why)) => {
            return suggestion(state, capacity, (task, spec), why);
        }
        Waiting::Leaving(DrainBlocker::Budget { available, .. }) => Fix::LowerBudget {
            min_available: available.saturating_sub(task.is_serving().into()),
        },
        _ => return None,
    };
    Some(Suggestion {
        node: String::new(),
        fixes: vec![fix],
    })
}

/// Raises every limit that one more task of `spec` exceeds.
fn raise_quota(
    state: &State,
    capacity: &CapacityTracker<'_>,
    namespace: &str,
    spec: &ServiceSpec,
) -> Option<Fix> {
    let quota = &state.namespace(namespace)?.spec.quota;
    let used = capacity.namespace_usage(namespace);
    let more = NamespaceUsage::of_task(spec);
    let setting = |resource: QuotaResource| {
        let needed = more.amount(resource).filter(|needed| *needed > 0)?;
        let total = used.amount(resource)?.saturating_add(needed);
        let amount = match resource {
            QuotaResource::Cpu | QuotaResource::LimitCpu => {
                cpus(total).split(' ').next()?.to_owned()
            }
            QuotaResource::Memory | QuotaResource::LimitMemory => bytes(total),
            _ => total.to_string(),
        };
        (total > quota.limit(resource)?).then(|| format!("{resource}={amount}"))
    };
    let settings: Vec<String> = QuotaResource::ALL.into_iter().filter_map(setting).collect();
    (!settings.is_empty()).then(|| Fix::RaiseQuota {
        namespace: namespace.to_owned(),
        settings: settings.join(","),
    })
}
