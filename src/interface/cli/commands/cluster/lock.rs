//! `swarmr unlock` and `swarmr unlock-key`, for managers that require a key at startup.

use clap::Args;
use swarmr_api_types::UnlockKey;
use swarmr_client::api;

use super::{LIFECYCLE_DEADLINE, get_swarm};
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format, terminal};

#[derive(Debug, Args)]
pub(crate) struct UnlockKeyArgs {
    /// Rotate the unlock key; managers that are offline still require the old one
    #[arg(long)]
    rotate: bool,
    /// Only print the key
    #[arg(short, long)]
    quiet: bool,
}

/// Sends the unlock key, so that this manager can rejoin its cluster.
pub(crate) async fn unlock(context: &Context) -> Result<(), Failure> {
    let info = context.swarm_info().await?;
    let refuse = |what| Err(Failure::new(Exit::Conflict, what));
    match info.local_node_state.as_str() {
        "locked" => {}
        "inactive" => return refuse("this node is not part of a swarm"),
        _ => return refuse("swarm is not locked"),
    }
    let request = UnlockKey {
        unlock_key: read_key().await?,
    };
    let request = api::swarm::unlock().json(&request);
    context
        .client
        .with_deadline(LIFECYCLE_DEADLINE)
        .execute(request)
        .await?;
    Ok(())
}

async fn read_key() -> Result<String, Failure> {
    let failed = |error| Failure::error(format!("standard input: {error}"));
    let text = if terminal::stdin_is_terminal() {
        let typed = terminal::prompt_hidden("Please enter unlock key: ").await;
        let interrupted = || Failure::new(Exit::Interrupted, "interrupted");
        typed.map_err(failed)?.ok_or_else(interrupted)?
    } else {
        input::stdin_text().map_err(failed)?
    };
    match text.trim() {
        "" => Err(Failure::usage("the unlock key is empty")
            .next("\"swarmr unlock-key\" shows it on a manager that is not locked.")),
        key => Ok(key.to_owned()),
    }
}

pub(crate) async fn key(context: &Context, args: UnlockKeyArgs) -> Result<(), Failure> {
    if args.rotate {
        let swarm = get_swarm(context).await?;
        if !swarm.spec.locks_managers() {
            return Err(not_locked(
                "cannot rotate because autolock is not turned on",
            ));
        }
        let version = swarm.meta.version.index;
        context
            .client
            .update_swarm(version, &swarm.spec, Some("rotateManagerUnlockKey"))
            .await?;
        if !args.quiet {
            context.print(&safe_format!(
                "Successfully rotated manager unlock key.\n\n"
            ))?;
        }
    }
    let key = current(context).await?;
    if args.quiet {
        return context.print(&format!("{key}\n"));
    }
    context.print(&instructions(&key))
}

/// Returns the current unlock key. Fails if autolock is off.
pub(super) async fn current(context: &Context) -> Result<String, Failure> {
    let key = context.call(api::swarm::unlock_key()).await?;
    if key.unlock_key.is_empty() {
        Err(not_locked("no unlock key is set"))
    } else {
        Ok(key.unlock_key)
    }
}

pub(super) fn instructions(key: &str) -> SafeText {
    safe_format!(
        "To unlock a swarm manager after it restarts, run the \"swarmr unlock\"\n\
         command and provide the following key:\n\n    {}\n\n\
         Please remember to store this key in a password manager, since without it you\n\
         will not be able to restart the manager.\n",
        key
    )
}

fn not_locked(what: &str) -> Failure {
    Failure::new(Exit::Conflict, what)
        .next("\"swarmr update --autolock\" locks the managers and shows the key.")
}
