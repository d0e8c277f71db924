//! `--sticky`, `--prefer-local` and `--weight-label`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::Connections;

use crate::commands::service::heading;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::NETWORKING)]
pub(super) struct ConnectionFlags {
    /// Send all connections from one client address to the same task, as long as the set of tasks
    /// does not change
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    sticky: Option<bool>,
    /// Send each connection to a task on the node where it arrives or starts, if that node has one
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    prefer_local: Option<bool>,
    /// Node label whose value (1 to 100) sets the share of connections for that node's tasks; a
    /// node without it counts as 1; "none" removes the setting
    #[arg(long, value_name = "LABEL")]
    weight_label: Option<String>,
}

impl ConnectionFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        let given = self.sticky.is_some() || self.prefer_local.is_some();
        if !given && self.weight_label.is_none() {
            return;
        }
        let extension = spec.swarmr.get_or_insert_default();
        let mut connections = extension.connections.take().unwrap_or_default();
        connections.sticky = self.sticky.unwrap_or(connections.sticky);
        connections.prefer_local = self.prefer_local.unwrap_or(connections.prefer_local);
        if let Some(label) = &self.weight_label {
            let label = Some(label).filter(|label| *label != "none");
            connections.weight_label = label.cloned().unwrap_or_default();
        }
        extension.connections = Some(connections).filter(|it| *it != Connections::default());
    }
}
