//! Flags for priorities and disruption budgets.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{Amount, DisruptionBudget};

use crate::commands::service::heading;
use crate::commands::values::Clearable;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::PLACEMENT)]
pub(super) struct DisruptionFlags {
    /// Tasks of a higher priority are placed first, and may preempt those of a lower one [default: 0]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    priority: Option<Clearable<i32>>,
    /// Wait for capacity instead of preempting tasks of a lower --priority
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    no_preempt: Option<bool>,
    /// Disruption budget: the ready tasks that drains and preemption must leave, such as 2 or 50%;
    /// "none" removes it
    #[arg(long, value_name = "COUNT|PERCENT")]
    min_available: Option<Clearable<Amount>>,
    /// Disruption budget: the tasks that may be unavailable after a drain or preemption stops one,
    /// such as 1 or 25%; "none" removes it
    #[arg(long, value_name = "COUNT|PERCENT")]
    max_unavailable: Option<Clearable<Amount>>,
}

impl DisruptionFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if let Some(Clearable(priority)) = self.priority {
            spec.swarmr.get_or_insert_default().priority = priority.unwrap_or(0);
        }
        if let Some(no_preempt) = self.no_preempt {
            spec.swarmr.get_or_insert_default().preempt = no_preempt.then_some(false);
        }
        let min = self.min_available.as_ref();
        let max = self.max_unavailable.as_ref();
        let amounts = [min, max].into_iter().flatten();
        let mut budget = match amounts.filter(|it| it.0.is_some()).count() {
            _ if min.is_none() && max.is_none() => return Ok(()),
            2 => {
                let message = "--min-available cannot be used with --max-unavailable";
                return Err(
                    Failure::usage(message).next("Specify the budget in one of the two ways.")
                );
            }
            // A budget has one of the two forms, so a new amount replaces the other.
            1 => DisruptionBudget::default(),
            _ => spec.disruption_budget().cloned().unwrap_or_default(),
        };
        Clearable::apply(min, &mut budget.min_available);
        Clearable::apply(max, &mut budget.max_unavailable);
        let budget = Some(budget).filter(|it| *it != DisruptionBudget::default());
        spec.swarmr.get_or_insert_default().disruption_budget = budget;
        Ok(())
    }
}
