//! `swarmr backup …` and `swarmr restore`.

mod coverage;
mod credentials;
mod destination;
mod drill;
mod file;
mod list;
mod restore;
mod run;

use clap::Subcommand;

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

pub(super) use coverage::mounts;
pub(crate) use restore::{RestoreArgs, restore};

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Manage the places outside the cluster that scheduled backups are sent to
    Destination {
        #[command(subcommand)]
        command: destination::DestinationCommand,
    },
    /// Back up volumes and the cluster state to their destinations now
    Run(run::RunArgs),
    /// Restore a stack's newest backups in isolation, and check them
    Test(drill::TestArgs),
    /// List the backups of a volume, or of the cluster state, oldest first
    #[command(alias = "list")]
    Ls(list::LsArgs),
    /// List all data that tasks write, and built images, with their last backups and replicas
    Coverage(coverage::CoverageArgs),
    /// Write the complete cluster state to a new file
    Create(file::CreateArgs),
    /// Verify a backup file and summarize its contents
    Verify(file::VerifyArgs),
    /// Generate a backup key, for use with --key-file
    Key,
}

pub(crate) async fn run(context: &Context, command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Destination { command } => destination::run(context, command).await,
        BackupCommand::Run(args) => run::run(context, &args).await,
        BackupCommand::Test(args) => drill::run(context, &args).await,
        BackupCommand::Ls(args) => list::run(context, &args).await,
        BackupCommand::Coverage(args) => coverage::run(context, &args).await,
        BackupCommand::Create(args) => file::create(context, &args).await,
        BackupCommand::Verify(args) => file::verify(context, &args).await,
        BackupCommand::Key => file::print_key(context),
    }
}

/// Shortens the ID of a backup as restic does.
pub(super) fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

pub(super) fn no_volume_failure() -> Failure {
    Failure::usage("an environment is selected, but no volume")
        .next("Name a volume, or omit -E and unset SWARMR_ENVIRONMENT.")
}

fn no_destination_failure() -> Failure {
    Failure::new(Exit::NotFound, "the cluster has no backup destination")
        .next("Create one with \"swarmr backup destination create\".")
}
