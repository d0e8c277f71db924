//! `swarmr update`.

use clap::Args;
use swarmr_spec::ClusterSpec;

use super::settings::SettingFlags;
use super::{get_swarm, lock};
use crate::commands::upgrade::level::HELD_FOR_UPGRADE;
use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::output::safe_format;

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Lock managers: after each restart, a manager waits for "swarmr unlock" and the key that
    /// "swarmr unlock-key" shows
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    autolock: Option<bool>,
    /// During an upgrade, keep the old data format so that nodes can still be downgraded; new
    /// features stay off until you set it to false
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    hold_level: Option<bool>,
    /// Allow containers on overlay networks to connect to their own node's addresses [default:
    /// true]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    task_host_access: Option<bool>,
    #[command(flatten)]
    settings: SettingFlags,
}

pub(crate) async fn run(context: &Context, args: UpdateArgs) -> Result<(), Failure> {
    let switches = [args.autolock, args.hold_level, args.task_host_access];
    if switches.iter().all(Option::is_none) && !args.settings.any() {
        return Err(
            Failure::usage("nothing to change: specify at least one option")
                .next("\"swarmr update --help\" lists them."),
        );
    }
    let swarm = get_swarm(context).await?;
    let mut spec = swarm.spec;
    let was_locked = spec.locks_managers();
    args.settings.apply(&mut spec)?;
    if let Some(autolock) = args.autolock {
        let config = spec.encryption_config.get_or_insert_default();
        config.auto_lock_managers = autolock;
    }
    if let Some(hold) = args.hold_level {
        spec.swarmr.get_or_insert_default().hold_level = hold;
        spec.labels.remove(HELD_FOR_UPGRADE);
    }
    if let Some(access) = args.task_host_access {
        spec.swarmr.get_or_insert_default().deny_task_host_access = !access;
    }
    store(context, swarm.meta.version.index, &spec).await?;
    context.print("Swarm updated.\n")?;
    if spec.locks_managers() && !was_locked {
        let key = lock::current(context).await?;
        context.print(&safe_format!("\n").then(&lock::instructions(&key)))?;
    }
    args.settings.entry_point.report_holders(context).await
}

/// Changes the cluster only if the settings differ from its own.
pub(super) async fn apply_settings(
    context: &Context,
    settings: &SettingFlags,
) -> Result<(), Failure> {
    let swarm = get_swarm(context).await?;
    let mut spec = swarm.spec.clone();
    settings.apply(&mut spec)?;
    if spec == swarm.spec {
        return Ok(());
    }
    store(context, swarm.meta.version.index, &spec).await
}

pub(crate) async fn store(
    context: &Context,
    version: u64,
    spec: &ClusterSpec,
) -> Result<(), Failure> {
    context.client.update_swarm(version, spec, None).await?;
    Ok(())
}
