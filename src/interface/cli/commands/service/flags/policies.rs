//! Flags for the restart, update and rollback policies.

use clap::Args;
use swarmr_spec::policy::{RestartCondition, RestartPolicy, UpdateConfig};
use swarmr_spec::{FailureAction, Mode, Nanos, ServiceSpec, UpdateOrder, UpdatePolicy, parse};

use super::set;
use crate::commands::service::heading;
use crate::commands::values;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::UPDATES)]
pub(in crate::commands::service) struct PolicyFlags {
    /// When to restart a task that has exited: never (none), after an error (on-failure) or always
    /// (any) [default: any; on-failure for jobs]
    #[arg(long, value_parser = values::restart_condition(), help_heading = heading::RESTARTS)]
    pub(in crate::commands::service) restart_condition: Option<RestartCondition>,
    /// Delay before the first restart; --restart-backoff increases it for later ones [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, help_heading = heading::RESTARTS)]
    restart_delay: Option<Nanos>,
    /// Maximum number of restarts of each replica; 0 for no limit [default: 0]
    #[arg(long, value_name = "COUNT", value_parser = parse::count, help_heading = heading::RESTARTS)]
    pub(in crate::commands::service) restart_max_attempts: Option<u64>,
    /// Count only the restarts within this period towards --restart-max-attempts, such as 10m; 0
    /// counts all [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, help_heading = heading::RESTARTS)]
    restart_window: Option<Nanos>,
    /// Number of tasks to update at a time; 0 for all at once [default: 1]
    #[arg(long, value_name = "COUNT", value_parser = parse::count)]
    update_parallelism: Option<u64>,
    /// Time to wait after each batch of updated tasks [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    update_delay: Option<Nanos>,
    /// How long a new task must keep running for its update to count as successful [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    update_monitor: Option<Nanos>,
    /// What to do when more tasks fail than --update-max-failure-ratio allows [default: pause;
    /// rollback with a route]
    #[arg(long, value_parser = values::update_failure_action())]
    pub(in crate::commands::service) update_failure_action: Option<FailureAction>,
    /// Fraction of tasks that may fail during an update, from 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO", value_parser = parse::ratio)]
    update_max_failure_ratio: Option<f32>,
    /// Whether an update stops the old task first or starts the new one first [default: stop-first;
    /// start-first with a route and no writable mount, host port or device]
    #[arg(long, value_parser = values::update_order())]
    pub(in crate::commands::service) update_order: Option<UpdateOrder>,
    /// Number of tasks to roll back at a time; 0 for all at once [default: 1]
    #[arg(long, value_name = "COUNT", value_parser = parse::count)]
    rollback_parallelism: Option<u64>,
    /// Time to wait after each batch of rolled back tasks [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    rollback_delay: Option<Nanos>,
    /// How long a new task must keep running for its rollback to count as successful [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    rollback_monitor: Option<Nanos>,
    /// What to do when more tasks fail than --rollback-max-failure-ratio allows [default: pause]
    #[arg(long, value_parser = values::rollback_failure_action())]
    rollback_failure_action: Option<FailureAction>,
    /// Fraction of tasks that may fail during a rollback, from 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO", value_parser = parse::ratio)]
    rollback_max_failure_ratio: Option<f32>,
    /// Whether a rollback stops the old task first or starts the new one first [default:
    /// stop-first; with a route, as for updates]
    #[arg(long, value_parser = values::update_order())]
    rollback_order: Option<UpdateOrder>,
}

impl PolicyFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if self.restart_condition.is_some()
            || self.restart_delay.is_some()
            || self.restart_max_attempts.is_some()
            || self.restart_window.is_some()
        {
            // Write out the defaults, as Docker's client does.
            let policy = spec
                .task_template
                .restart_policy
                .get_or_insert_with(|| RestartPolicy {
                    condition: Some(RestartCondition::Any),
                    delay: Some(RestartPolicy::default().delay()),
                    max_attempts: Some(0),
                    window: None,
                });
            policy.condition = self.restart_condition.or(policy.condition);
            policy.delay = self.restart_delay.or(policy.delay);
            policy.max_attempts = self.restart_max_attempts.or(policy.max_attempts);
            policy.window = self.restart_window.or(policy.window);
        }
        let update = Rolling {
            parallelism: self.update_parallelism,
            delay: self.update_delay,
            monitor: self.update_monitor,
            failure_action: self.update_failure_action,
            max_failure_ratio: self.update_max_failure_ratio,
            order: self.update_order,
        };
        let rollback = Rolling {
            parallelism: self.rollback_parallelism,
            delay: self.rollback_delay,
            monitor: self.rollback_monitor,
            failure_action: self.rollback_failure_action,
            max_failure_ratio: self.rollback_max_failure_ratio,
            order: self.rollback_order,
        };
        let is_job = matches!(spec.mode, Mode::ReplicatedJob(_) | Mode::GlobalJob(_));
        if is_job && (update.any() || rollback.any()) {
            return Err(Failure::usage(
                "--update-* and --rollback-* cannot be used with jobs, which have no rolling updates",
            ));
        }
        let readiness = spec.swarmr.as_mut().and_then(|it| it.readiness.as_mut());
        if let Some(readiness) = readiness {
            // A parallelism of 1 would otherwise read as the default.
            readiness.updates_in_batches &= update.parallelism.or(rollback.parallelism).is_none();
        }
        update.apply(&mut spec.update_config);
        rollback.apply(&mut spec.rollback_config);
        Ok(())
    }
}

/// The values of either the `--update-*` or the `--rollback-*` flags.
struct Rolling {
    parallelism: Option<u64>,
    delay: Option<Nanos>,
    monitor: Option<Nanos>,
    failure_action: Option<FailureAction>,
    max_failure_ratio: Option<f32>,
    order: Option<UpdateOrder>,
}

impl Rolling {
    const fn any(&self) -> bool {
        self.parallelism.is_some()
            || self.delay.is_some()
            || self.monitor.is_some()
            || self.failure_action.is_some()
            || self.max_failure_ratio.is_some()
            || self.order.is_some()
    }

    /// Applies the flags. A new config starts from Docker's defaults, because an omitted
    /// parallelism would mean "all at once". The default order and failure action depend on the
    /// whole spec, so the daemon fills them in.
    fn apply(self, config: &mut Option<UpdateConfig>) {
        if !self.any() {
            return;
        }
        let config = config.get_or_insert_with(|| UpdateConfig {
            parallelism: 1,
            delay: Nanos::ZERO,
            failure_action: None,
            monitor: Some(UpdatePolicy::MONITOR),
            max_failure_ratio: 0.0,
            order: None,
        });
        set(&mut config.parallelism, self.parallelism);
        set(&mut config.delay, self.delay);
        set(&mut config.max_failure_ratio, self.max_failure_ratio);
        config.monitor = self.monitor.or(config.monitor);
        config.failure_action = self.failure_action.or(config.failure_action);
        config.order = self.order.or(config.order);
    }
}
