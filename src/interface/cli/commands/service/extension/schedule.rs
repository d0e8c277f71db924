//! Flags that set a job's schedule.

use clap::Args;
use swarmr_spec::schedule::Concurrency;
use swarmr_spec::{Nanos, Schedule, ServiceSpec, parse};

use crate::commands::service::heading;
use crate::commands::values;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::SCHEDULE)]
pub(in crate::commands::service) struct ScheduleFlags {
    /// Run the job on a cron schedule, such as "*/5 8-18 * * mon-fri" or @daily; "" removes the
    /// schedule
    #[arg(long, value_name = "CRON")]
    pub(in crate::commands::service) schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Rome [default: UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// What to do if a run is due while the previous one is active: allow runs both, forbid skips
    /// the new one, replace stops the old one [default: forbid]
    #[arg(long, value_parser = values::concurrency())]
    concurrency: Option<Concurrency>,
    /// How late a run may still start if the cluster had no leader when it was due [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    missed_window: Option<Nanos>,
    /// Number of runs to keep for "swarmr service runs", at most 100 [default: 10]
    #[arg(long, value_name = "COUNT")]
    history_runs: Option<u64>,
    /// Suspend the schedule until --resume
    #[arg(long, conflicts_with = "resume")]
    suspend: bool,
    /// Resume the schedule; runs that were due while it was suspended are skipped
    #[arg(long)]
    resume: bool,
}

impl ScheduleFlags {
    fn any(&self) -> bool {
        self.schedule.is_some()
            || self.timezone.is_some()
            || self.concurrency.is_some()
            || self.missed_window.is_some()
            || self.history_runs.is_some()
            || self.suspend
            || self.resume
    }

    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if !self.any() {
            return Ok(());
        }
        let extension = spec.swarmr.get_or_insert_default();
        if self.schedule.as_deref() == Some("") {
            extension.schedule = None;
            return Ok(());
        }
        if extension.schedule.is_none() && self.schedule.is_none() {
            return Err(Failure::usage(
                "--timezone, --concurrency, --missed-window, --history-runs, --suspend and \
                 --resume apply only to scheduled jobs: add --schedule",
            ));
        }
        let schedule = extension.schedule.get_or_insert_with(Schedule::default);
        if let Some(cron) = &self.schedule {
            schedule.cron.clone_from(cron);
        }
        if let Some(zone) = &self.timezone {
            schedule.time_zone.clone_from(zone);
        }
        if let Some(concurrency) = self.concurrency {
            schedule.concurrency = concurrency;
        }
        schedule.missed_window = self.missed_window.or(schedule.missed_window);
        schedule.history_runs = self.history_runs.or(schedule.history_runs);
        schedule.suspended = (schedule.suspended || self.suspend) && !self.resume;
        Ok(())
    }
}
