//! Accessors for ordering, disruption budgets, tolerations and priority.

use super::ServiceSpec;
use crate::constraint::is_set_based;
use crate::extension::{DisruptionBudget, Ordered, Toleration};

impl ServiceSpec {
    pub fn ordered(&self) -> Option<&Ordered> {
        self.swarmr.as_ref()?.ordered.as_ref()
    }

    pub fn disruption_budget(&self) -> Option<&DisruptionBudget> {
        self.swarmr.as_ref()?.disruption_budget.as_ref()
    }

    pub fn tolerations(&self) -> &[Toleration] {
        self.swarmr.as_ref().map_or(&[], |it| &it.tolerations)
    }

    pub fn priority(&self) -> i32 {
        self.swarmr.as_ref().map_or(0, |it| it.priority)
    }

    /// Returns whether its tasks may stop tasks of a lower priority to make room.
    pub fn preempts(&self) -> bool {
        self.swarmr
            .as_ref()
            .and_then(|it| it.preempt)
            .unwrap_or(true)
    }

    /// Returns whether the spec has settings that only swarmr's planner has.
    pub fn uses_scheduling_features(&self) -> bool {
        let in_extension = self.swarmr.as_ref().is_some_and(|it| {
            let mut rolling = it.update.iter().chain(&it.rollback);
            it.ordered.is_some()
                || it.disruption_budget.is_some()
                || !it.tolerations.is_empty()
                || it.priority != 0
                || it.preempt.is_some()
                || rolling.any(|it| it.has_bounds() || it.recreate)
        });
        in_extension
            || self
                .task_template
                .constraints()
                .iter()
                .any(|it| is_set_based(it))
    }
}
