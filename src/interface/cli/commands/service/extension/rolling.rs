//! Update and rollback flags that Docker does not have.

use clap::Args;
use swarmr_spec::extension::{Amount, Extension, RollingExtension, Step, StepUnit};
use swarmr_spec::{Nanos, ServiceSpec, parse};

use crate::commands::service::heading;
use crate::commands::values::{self, Clearable};

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::UPDATES)]
pub(super) struct RollingFlags {
    /// How long a new task may take to be running and healthy before it counts as failed; 0 for no
    /// limit [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    update_progress_deadline: Option<Nanos>,
    /// Like --update-progress-deadline, for a rollback [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    rollback_progress_deadline: Option<Nanos>,
    /// How long a stopping task may finish the requests of its routes before it gets its stop signal
    /// [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    drain_timeout: Option<Nanos>,
    /// Tasks that an update may start above the number of replicas, such as 1 or 25% (rounded up);
    /// "none" removes the setting
    #[arg(long, value_name = "COUNT|PERCENT")]
    update_max_surge: Option<Clearable<Amount>>,
    /// Replicas that may be unavailable during an update, such as 1 or 25% (rounded down); "none"
    /// removes the setting
    #[arg(long, value_name = "COUNT|PERCENT")]
    update_max_unavailable: Option<Clearable<Amount>>,
    /// Stop all old tasks before an update starts any new one
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    update_recreate: Option<bool>,
    /// Like --update-max-surge, for a rollback
    #[arg(long, value_name = "COUNT|PERCENT")]
    rollback_max_surge: Option<Clearable<Amount>>,
    /// Like --update-max-unavailable, for a rollback
    #[arg(long, value_name = "COUNT|PERCENT")]
    rollback_max_unavailable: Option<Clearable<Amount>>,
    /// Like --update-recreate, for a rollback
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    rollback_recreate: Option<bool>,
    /// Update in steps, each a percentage or a number of tasks; 10%,50%:5m,100% waits at 10% for
    /// "swarmr service promote", and at 50% for 5 minutes; "none" removes the steps
    #[arg(long, value_name = "STEP,…", value_parser = steps)]
    update_steps: Option<Steps>,
    /// Continue automatically after this time at each of the --update-steps that has no time of its
    /// own; 0 waits for "swarmr service promote" [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    update_step_delay: Option<Nanos>,
    /// Whether the percentages of --update-steps are shares of the tasks, or of the requests to the
    /// service's HTTP routes [default: tasks]
    #[arg(long, value_name = "UNIT", value_parser = values::step_unit())]
    update_steps_by: Option<StepUnit>,
    /// Roll an update back if more than this share of the routed requests to its new tasks fails,
    /// such as 5%; "none" removes the limit
    #[arg(long, value_name = "PERCENT", value_parser = error_rate)]
    update_max_error_rate: Option<ErrorRate>,
    /// Number of revisions to keep for "swarmr service history" and rollbacks, at most 100
    /// [default: 10]
    #[arg(long, value_name = "COUNT")]
    revisions_limit: Option<u64>,
}

#[derive(Debug, Clone)]
struct Steps(Vec<Step>);

fn steps(text: &str) -> Result<Steps, parse::ParseError> {
    if text == "none" {
        return Ok(Steps(Vec::new()));
    }
    let steps: Result<Vec<Step>, _> = text.split(',').map(str::parse).collect();
    steps.map(Steps)
}

/// A ratio from 0 to 1, or no limit.
#[derive(Debug, Clone, Copy)]
struct ErrorRate(Option<f64>);

fn error_rate(text: &str) -> Result<ErrorRate, parse::ParseError> {
    match text {
        "none" => Ok(ErrorRate(None)),
        _ => parse::error_rate(text).map(|rate| ErrorRate(Some(rate))),
    }
}

/// Applies the surge, unavailability and recreate flags of updates or of rollbacks.
fn apply_rolling_limits(
    spec: &mut ServiceSpec,
    setting: fn(&mut Extension) -> &mut Option<RollingExtension>,
    [surge, unavailable]: [Option<&Clearable<Amount>>; 2],
    recreate: Option<bool>,
) {
    if surge.is_some() || unavailable.is_some() || recreate.is_some() {
        let rolling = setting(spec.swarmr.get_or_insert_default()).get_or_insert_default();
        Clearable::apply(surge, &mut rolling.max_surge);
        Clearable::apply(unavailable, &mut rolling.max_unavailable);
        rolling.recreate = recreate.unwrap_or(rolling.recreate);
    }
}

impl RollingFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        let amounts = [
            self.update_max_surge.as_ref(),
            self.update_max_unavailable.as_ref(),
        ];
        apply_rolling_limits(spec, |it| &mut it.update, amounts, self.update_recreate);
        let amounts = [
            self.rollback_max_surge.as_ref(),
            self.rollback_max_unavailable.as_ref(),
        ];
        apply_rolling_limits(spec, |it| &mut it.rollback, amounts, self.rollback_recreate);
        let has_update_flags = self.update_progress_deadline.is_some()
            || self.drain_timeout.is_some()
            || self.update_steps.is_some()
            || self.update_step_delay.is_some()
            || self.update_steps_by.is_some()
            || self.update_max_error_rate.is_some();
        if has_update_flags {
            let extension = spec.swarmr.get_or_insert_default();
            let update = extension.update.get_or_insert_default();
            update.progress_deadline = self.update_progress_deadline.or(update.progress_deadline);
            update.drain_timeout = self.drain_timeout.or(update.drain_timeout);
            if let Some(Steps(steps)) = &self.update_steps {
                update.steps.clone_from(steps);
            }
            if let Some(unit) = self.update_steps_by {
                update.steps_by = unit;
            }
            if let Some(ErrorRate(rate)) = self.update_max_error_rate {
                update.max_error_rate = rate;
            }
            if let Some(delay) = self.update_step_delay {
                update.step_delay = Some(delay).filter(|delay| delay.0 > 0);
            }
        }
        if let Some(deadline) = self.rollback_progress_deadline {
            let extension = spec.swarmr.get_or_insert_default();
            let rollback: &mut RollingExtension = extension.rollback.get_or_insert_default();
            rollback.progress_deadline = Some(deadline);
        }
        if let Some(limit) = self.revisions_limit {
            spec.swarmr.get_or_insert_default().revisions_limit = Some(limit);
        }
    }
}
