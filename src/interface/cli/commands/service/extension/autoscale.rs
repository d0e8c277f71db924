//! `--autoscale` and `--autoscale-schedule`.

use clap::Args;
use swarmr_spec::{ServiceSpec, parse};

use crate::commands::service::heading;
use crate::output::failure::Failure;

/// Not a doc comment, because clap would join its lines.
const AUTOSCALE_HELP: &str = "\
Adjust the number of replicas to the load, such as min=2,max=20,cpu=60%. The keys are:
min=N: fewest replicas (default 1); with 0, an idle service stops until a client connects.
max=N: most replicas (required).
cpu=N%, memory=N%: target usage per task, relative to its limit or else its reservation.
requests=N/s: target per task of routed HTTP requests or, without routes, of new TCP connections.
metric=NAME:N: target value per task of a Prometheus metric that the tasks serve.
metrics=:PORT/PATH: where the tasks serve that metric, such as :9090/metrics.
scale-down-after=DURATION: how long the load must stay low first (default 5m).
idle=stop|pause: with min=0, stop the last task (default), or pause it so that it wakes at once.
An update keeps omitted keys. cpu=off removes one target; off alone ends autoscaling";

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::AUTOSCALING)]
pub(super) struct AutoscaleFlags {
    #[arg(long, value_name = "KEY=VALUE,…|off", help = AUTOSCALE_HELP)]
    autoscale: Option<String>,
    /// Change the min or max of --autoscale at the times of a cron expression, such as "0 8 * *
    /// mon-fri min=10 zone=Europe/Rome"; may be repeated, and replaces all existing schedules;
    /// "none" removes them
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
