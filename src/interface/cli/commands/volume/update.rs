//! `swarmr volume update`.

use clap::{ArgGroup, Args};
use swarmr_api_types::protection::VolumeUpdate;

use crate::connect::context::Context;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("settings").required(true).multiple(true)),
    after_help = "These settings override those of the volume's mounts, of its claim and of the cluster, \
    until they are set to \"default\". No task restarts."
)]
pub(crate) struct UpdateArgs {
    /// Volume name
    pub(super) volume: String,
    /// Keep recent snapshots on other nodes, such as every=1m,copies=1; further keys: auto-failover,
    /// max-pause
    #[arg(long, value_name = "POLICY|off|default", group = "settings")]
    replicate: Option<String>,
    /// Back up on a schedule, such as to=offsite,schedule=@daily,keep-daily=7; further keys:
    /// keep-last, keep-hourly, keep-weekly, keep-monthly, keep-yearly, verify, max-pause
    #[arg(long, value_name = "POLICY|off|default", group = "settings")]
    backup: Option<String>,
}

pub(super) async fn run(context: &Context, args: UpdateArgs) -> Result<(), Failure> {
    let update = VolumeUpdate {
        replicate: args.replicate,
        backup: args.backup,
    };
    context.client.update_volume(&args.volume, &update).await?;
    context.print(&format!("{}\n", args.volume))
}
