//! Deployments and rollbacks below format level 5, where the client writes the objects one by one, watches
//! the services, and cleans up.

mod wait;

use std::collections::BTreeSet;

use swarmr_client::api;
use swarmr_client::deploy::{
    self, ChangeLog, DeployOptions, Kind, ListedFile, files_of, label_of, record_release,
    remove_object, undo,
};
use swarmr_compose::Stack;
use swarmr_spec::release::ReleaseSource;

use self::wait::Waiter;
use super::release::ReleaseCommand;
use super::rollback;
use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};

pub(super) async fn deploy(
    command: &ReleaseCommand<'_>,
    options: &DeployOptions<'_>,
    stack: Stack,
    source: ReleaseSource,
) -> Result<(), Failure> {
    let ReleaseCommand {
        context,
        stack: name,
        ..
    } = *command;
    if command.always_rolls_back && command.is_detached {
        return Err(
            Failure::usage("--rollback with --detach needs format level 5")
                .next("Upgrade all managers, or leave out --detach."),
        );
    }
    let waiter = Waiter::new(
        context,
        name,
        &stack.services,
        command.timeout,
        command.is_quiet,
    );
    let mut change_log = ChangeLog::new(context, command.mode, command.is_quiet);
    let mut deployment = deploy::deploy(options, stack, &mut change_log).await?;
    let release = record_release(options.client, name, source, &deployment, &change_log).await;
    if change_log.changes == 0 {
        let unconverged = deployment.services.iter().filter(|it| !it.is_converged);
        command.report_unchanged(&Vec::from_iter(unconverged.map(|it| it.name.clone())));
    }
    if !command.waits() {
        if options.prunes && !command.is_detached {
            context.say("warning: below format level 5, a preview does not list the unused secrets and configs that --prune removes");
        }
        return Ok(());
    }
    let services = std::mem::take(&mut deployment.services);
    if let Err(failure) = waiter.wait_for_release(services, release).await {
        if !command.always_rolls_back || failure.exit == Exit::Interrupted {
            return Err(failure);
        }
        context.say(
            &failure
                .message
                .clone()
                .then(&format!(": rolling back {name}")),
        );
        let deployed = undo(options.client, name, &deployment, &mut change_log).await?;
        waiter.wait(deployed).await?;
        return Err(failure.next("The stack was rolled back."));
    }
    if options.prunes {
        prune_files(context, name, &deployment.files, &mut change_log).await?;
    }
    Ok(())
}

/// Returns the release that was restored, if that has changed anything.
pub(super) async fn roll_back(
    command: &ReleaseCommand<'_>,
    to: Option<u64>,
) -> Result<Option<u64>, Failure> {
    let ReleaseCommand { context, stack, .. } = *command;
    let mut change_log = ChangeLog::new(context, command.mode, command.is_quiet);
    let rollback = deploy::roll_back(&context.client, stack, to, &mut change_log).await;
    let rollback = rollback.map_err(rollback::failure)?;
    let has_changes = change_log.changes > 0;
    command.report_rollback(rollback.to, has_changes);
    if command.waits() {
        let waiter = Waiter::new(
            context,
            stack,
            &rollback.specs,
            command.timeout,
            command.is_quiet,
        );
        waiter
            .wait_for_release(rollback.services, rollback.release)
            .await?;
    }
    Ok(has_changes.then_some(rollback.to))
}

/// Removes the stack's secrets and configs that are not in its Compose files and that no service
/// references, in either its current or its previous spec.
async fn prune_files(
    context: &Context,
    stack: &str,
    kept: &BTreeSet<String>,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), Failure> {
    let services = context.call(api::services::list()).await?;
    let specs = services
        .iter()
        .flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
    let mut used = kept.clone();
    used.extend(specs.flat_map(|spec| files_of(spec)));
    for kind in [Kind::Secret, Kind::Config] {
        let filters = filters(&[label_of(stack)]).unwrap_or_default();
        let request = api::collections::list(kind.path())
            .query(&[("filters", &filters)])
            .decode_as();
        let listed: Vec<ListedFile> = context.call(request).await?;
        for file in listed
            .iter()
            .filter(|file| !used.contains(file.spec.name.as_str()))
        {
            remove_object(
                &context.client,
                kind.path(),
                &file.id,
                &file.spec.name,
                change_log,
            )
            .await?;
        }
    }
    Ok(())
}
