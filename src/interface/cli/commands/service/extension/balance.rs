//! `--rebalance`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::Rebalance;

use crate::commands::service::heading;
use crate::commands::values;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::PLACEMENT)]
pub(super) struct BalanceFlags {
    /// With auto, spread the tasks evenly again whenever a node joins or comes back [default: off]
    #[arg(long, value_name = "MODE", value_parser = values::rebalance())]
    rebalance: Option<Rebalance>,
}

impl BalanceFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if let Some(rebalance) = self.rebalance {
            let setting = Some(rebalance).filter(|it| *it != Rebalance::Off);
            spec.swarmr.get_or_insert_default().rebalance = setting;
        }
    }
}
