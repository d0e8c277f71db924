//! `--autoscale` and `--autoscale-schedule`.

use clap::Args;
use swarmr_spec::{ServiceSpec, parse};

use crate::commands::service::heading;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::AUTOSCALING)]
pub(super) struct AutoscaleFlags {
    /// Scale replicas with load: min=2,max=20,cpu=60%,memory=70%,requests=100/s,
    /// scale-down-after=5m, or metric=queue:30 scraped from metrics=:9090/metrics; min=0 scales to
    /// zero when idle; omitted settings are kept, cpu=off removes one target, and "off" disables
    /// autoscaling
    #[arg(long, value_name = "SETTINGS")]
    autoscale: Option<String>,
    /// Change the replica bounds on a schedule: "0 8 * * mon-fri min=10 zone=Europe/Rome"; replaces
    /// all existing schedules, and "none" removes them
    #[arg(long, value_name = "CRON BOUNDS")]
    autoscale_schedule: Vec<String>,
}

impl AutoscaleFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if self.autoscale.is_none() && self.autoscale_schedule.is_empty() {
            return Ok(());
        }
        let extension = spec.swarmr.get_or_insert_default();
        if let Some(text) = &self.autoscale {
            extension.autoscale = parse::autoscale(text, extension.autoscale.take())?;
        }
        if !self.autoscale_schedule.is_empty() {
            let given = self
                .autoscale_schedule
                .iter()
                .filter(|text| *text != "none");
            let schedules = given.map(|text| parse::autoscale_schedule(text));
            let schedules = schedules.collect::<Result<_, _>>()?;
            extension.autoscale.get_or_insert_default().schedules = schedules;
        }
        Ok(())
    }
}
