//! Flags of `service create` and `service update` that Docker does not have, grouped by subject.

mod autoscale;
mod balance;
mod connections;
mod devices;
mod host;
mod placement;
mod restart;
mod rolling;
mod schedule;
mod start;

use clap::Args;
use swarmr_spec::ServiceSpec;

use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, Args)]
pub(super) struct ExtensionFlags {
    #[command(flatten)]
    autoscale: autoscale::AutoscaleFlags,
    #[command(flatten)]
    devices: devices::DeviceFlags,
    #[command(flatten)]
    host: host::HostFlags,
    #[command(flatten)]
    placement: placement::PlacementFlags,
    #[command(flatten)]
    restart: restart::RestartFlags,
    #[command(flatten)]
    rolling: rolling::RollingFlags,
    #[command(flatten)]
    pub(super) schedule: schedule::ScheduleFlags,
    #[command(flatten)]
    start: start::StartFlags,
    #[command(flatten)]
    balance: balance::BalanceFlags,
    #[command(flatten)]
    connections: connections::ConnectionFlags,
}

impl ExtensionFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        self.devices.apply(spec);
        self.host.apply(spec);
        self.placement.apply(spec);
        self.restart.apply(spec);
        self.rolling.apply(spec);
        self.start.apply(spec);
        self.balance.apply(spec);
        self.connections.apply(spec);
        self.autoscale.apply(spec)?;
        self.schedule.apply(spec)
    }
}
