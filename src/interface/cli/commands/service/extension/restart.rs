//! Restart backoff flags, which Docker does not have.

use clap::Args;
use swarmr_spec::{Nanos, ServiceSpec, parse};

use crate::commands::service::heading;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::RESTARTS)]
pub(super) struct RestartFlags {
    /// Upper limit for the restart delay, which grows while a task keeps failing [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    restart_max_delay: Option<Nanos>,
    /// Factor by which the delay grows with each consecutive restart [default: 2, or 1 with
    /// --restart-max-attempts]
    #[arg(long, value_name = "FACTOR")]
    restart_backoff: Option<f64>,
    /// Reset the restart delay after a task has run for this long [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    restart_reset: Option<Nanos>,
    /// Restart a container that has exited within its task, which keeps its node, address and scratch
    /// volumes
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    restart_in_place: Option<bool>,
}

impl RestartFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        let is_set = self.restart_max_delay.is_some()
            || self.restart_backoff.is_some()
            || self.restart_reset.is_some()
            || self.restart_in_place.is_some();
        if is_set {
            let extension = spec.swarmr.get_or_insert_default();
            let restart = extension.restart.get_or_insert_default();
            restart.max_delay = self.restart_max_delay.or(restart.max_delay);
            restart.backoff = self.restart_backoff.or(restart.backoff);
            restart.reset = self.restart_reset.or(restart.reset);
            restart.in_place = self.restart_in_place.unwrap_or(restart.in_place);
        }
    }
}
