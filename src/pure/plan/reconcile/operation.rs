//! Keeps the tasks that follow a volume to another node in the order of their operation.

use swarmr_state::objects::dependency::{DependencyState, Unmet};
use swarmr_state::objects::task::Waiting;
use swarmr_state::objects::volume::{MemberRole, MemberStage, OperationPhase};

use super::reconciler::ServiceReconciler;

/// Returns whether a volume is about to move, but the service's turn to stop has not come.
pub(crate) fn keeps_running(reconciler: &ServiceReconciler<'_>, volume: &str) -> bool {
    let state = reconciler.state;
    let moving = state
        .volume_move(volume)
        .filter(|it| it.stopping_since.is_some());
    let operation = moving.and_then(|it| state.operation_of_move(it.id));
    operation.is_some_and(|operation| {
        let member = operation.members.services.get(&reconciler.service.id);
        operation.phase == OperationPhase::Preparing
            || member.is_some_and(|it| it.stage == MemberStage::Running)
    })
}

/// Returns whether the service's new tasks must not be placed yet, because it depends on another member.
pub(crate) fn holds_placement(reconciler: &mut ServiceReconciler<'_>) -> bool {
    let (state, service) = (reconciler.state, reconciler.service);
    let mut held = state
        .memberships(service.id)
        .filter(|(_, it)| it.role == MemberRole::Moved && it.stage == MemberStage::Held);
    let awaited = held.find_map(|(operation, _)| {
        let mut dependencies = state.transitive_dependencies(service).into_iter();
        dependencies.find(|(_, it)| operation.members.services.contains_key(&it.id))
    });
    let Some((dependency, _)) = awaited else {
        return false;
    };
    let unplaced = reconciler
        .tasks()
        .filter(|it| it.is_wanted() && it.is_unplaced());
    for task in unplaced.map(|it| it.id).collect::<Vec<_>>() {
        let unmet = Unmet {
            service: dependency.service.clone(),
            condition: dependency.condition,
            standing: DependencyState::Tasks {
                reached: 0,
                wanted: 1,
            },
        };
        reconciler.hold(task, Waiting::Dependency(Box::new(unmet)));
    }
    reconciler.record_waiting_reasons();
    true
}
