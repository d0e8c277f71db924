//! Gives the volumes in a command their full names, before the command runs.

use super::VolumeCommand;
use crate::commands::backup::no_volume_failure;
use crate::commands::volume_names::{Lookup, VolumeNames};
use crate::output::failure::Failure;

pub(super) async fn resolve(
    command: &mut VolumeCommand,
    names: &VolumeNames<'_>,
    has_environment: bool,
) -> Result<(), Failure> {
    // The destination, if the command restores its volume's own backup.
    let mut own_backups = None;
    if let VolumeCommand::Restore(args) = command {
        match &mut args.source {
            Some(source) => {
                let lookup = Lookup::Source(args.from.as_deref());
                *source = names.resolve(source, lookup).await?;
            }
            None => own_backups.clone_from(&args.from),
        }
    }
    let lookup = match command {
        VolumeCommand::Ls(_) => return Ok(()),
        VolumeCommand::Rm(_) | VolumeCommand::Undelete(_) => Lookup::Deleted,
        _ if own_backups.is_some() => Lookup::Backups(own_backups.as_deref()),
        _ => Lookup::Existing,
    };
    let volumes = command.volumes_mut();
    // Such a command chooses its volumes from all stacks.
    if volumes.is_empty() && has_environment {
        return Err(no_volume_failure());
    }
    for volume in volumes {
        *volume = names.resolve(volume, lookup).await?;
    }
    Ok(())
}
