//! Holds back the update of a service until the services that take over its routes are ready. Only its old
//! tasks may serve those routes, so replacing them earlier would leave the routes without backends.

use std::collections::BTreeSet;

use swarmr_spec::Nanos;
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_state::objects::dependency::{DependencyState, Unmet};
use swarmr_state::objects::release_progress::cannot_overlap;
use swarmr_state::objects::service::Rollout;
use swarmr_state::{Service, State};

use crate::reconcile::reconciler::ServiceReconciler;

/// Neither a change of the successor nor the end of the release makes the waiting service due.
const RECHECK_INTERVAL: Nanos = Nanos::from_secs(1);
/// How long the task of a successor that may need the update can go without progress.
const STALL_TIMEOUT: Nanos = Nanos::from_secs(30);

/// Returns the successor that the update waits for. If that never gets ready, the release fails.
pub(super) fn unmet(reconciler: &mut ServiceReconciler<'_>) -> Option<Unmet> {
    let successors = reconciler
        .state
        .unready_route_successors(reconciler.service);
    let successor = successors
        .into_iter()
        .find(|successor| is_awaited(reconciler, successor))?;
    reconciler.wake(reconciler.now + RECHECK_INTERVAL);
    let standing = if is_updating(successor) {
        DependencyState::Updating
    } else {
        DependencyState::Tasks {
            reached: 0,
            wanted: 1,
        }
    };
    Some(Unmet {
        service: successor.name().to_owned(),
        condition: Condition::Healthy,
        standing,
    })
}

fn is_awaited(reconciler: &ServiceReconciler<'_>, successor: &Service) -> bool {
    if successor.stopped {
        return false;
    }
    let state = reconciler.state;
    let service = reconciler.service;
    let mut specs = service.specs.values();
    let competes = specs.any(|spec| cannot_overlap(spec, &successor.spec))
        || state
            .convergence(successor, reconciler.now)
            .is_unschedulable();
    if !competes && !leads_to(state, vec![successor], service) {
        return true;
    }
    // Two updates would wait for each other. A dependency that only orders the start holds up no update.
    let awaited = prerequisites(state, successor, |dependency| dependency.on_update);
    if is_updating(successor) && (competes || leads_to(state, awaited, service)) {
        return false;
    }
    // The successor often starts against the old tasks.
    state
        .tasks_of(successor.id)
        .filter(|task| task.spec_version == successor.spec_version && !task.is_serving())
        .all(|task| !task.has_failed() && reconciler.now < task.meta.updated_at + STALL_TIMEOUT)
}

fn is_updating(service: &Service) -> bool {
    service.rollout.as_ref().is_some_and(Rollout::is_unfinished)
}

/// Returns the chosen dependencies of a service, and the services that take over its routes.
fn prerequisites<'a>(
    state: &'a State,
    service: &Service,
    is_chosen: fn(&Dependency) -> bool,
) -> Vec<&'a Service> {
    let extensions = service.spec.swarmr.iter();
    extensions
        .flat_map(|extension| &extension.depends_on)
        .filter(|dependency| is_chosen(dependency))
        .filter_map(|dependency| state.find_service_named(&dependency.service))
        .chain(state.unready_route_successors(service))
        .collect()
}

/// Returns whether dependencies and moved routes lead from one of the `pending` services to another.
fn leads_to<'a>(state: &'a State, mut pending: Vec<&'a Service>, to: &Service) -> bool {
    let mut seen = BTreeSet::new();
    while let Some(next) = pending.pop() {
        if next.id == to.id {
            return true;
        }
        if seen.insert(next.id) {
            pending.extend(prerequisites(state, next, |_| true));
        }
    }
    false
}
