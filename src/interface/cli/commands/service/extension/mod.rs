//! Flags of `service create` and `service update` that Docker does not have, grouped by subject.

mod autoscale;
mod balance;
mod connections;
mod devices;
mod disruption;
mod host;
mod ordered;
mod placement;
mod restart;
mod rolling;
mod schedule;
mod start;

use clap::Args;
use swarmr_spec::ServiceSpec;

use crate::connect::scope::Scope;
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
    disruption: disruption::DisruptionFlags,
    #[command(flatten)]
    ordered: ordered::OrderedFlags,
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
    /// Qualifies the names of the services that the flags refer to.
    pub(super) fn qualify(&mut self, scope: &Scope) {
        let dependencies = self.start.depends_on.iter_mut();
        for dependency in dependencies.flat_map(|it| &mut it.0) {
            dependency.service = scope.qualify(&dependency.service);
        }
    }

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
        self.disruption.apply(spec)?;
        self.ordered.apply(spec)?;
        self.autoscale.apply(spec)?;
        self.schedule.apply(spec)
    }
}
