//! Compares a task's spec with its service's current spec.

use swarmr_spec::ServiceSpec;

/// How an older spec of a service differs from the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpecChange {
    /// The tasks can stay.
    Same,
    /// Only the placement differs. A task may stay if its node is eligible under the current spec.
    Moved,
    /// The tasks must be replaced.
    Different,
}

impl SpecChange {
    pub(crate) fn between(old: &ServiceSpec, new: &ServiceSpec) -> Self {
        if old.networks != new.networks
            || old.endpoint_spec != new.endpoint_spec
            || !(old.extends_same_tasks(new) || differs_only_by_account(old, new))
        {
            return Self::Different;
        }
        if old.task_template == new.task_template {
            return Self::Same;
        }
        let mut moved = old.task_template.without_pins();
        let new = new.task_template.without_pins();
        moved.placement.clone_from(&new.placement);
        if moved == new {
            Self::Moved
        } else {
            Self::Different
        }
    }
}

/// A change of a service account applies only to the pods that are created afterwards.
fn differs_only_by_account(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.has_pod_template_of(new)
        && old
            .without_account_settings()
            .extends_same_tasks(&new.without_account_settings())
}
