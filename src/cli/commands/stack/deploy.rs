//! `swarmr stack deploy` and `swarmr stack diff`.

use std::collections::BTreeSet;

use clap::Args;
use swarmr_api_types::Service;
use swarmr_client::deploy::{
    ChangeLog, DeployMode, DeployOptions, Deployment, Kind, ListedFile, files_of, label_of,
    record_release, remove_object, undo,
};
use swarmr_compose::{Stack, stack_name};
use swarmr_spec::{Nanos, parse};
use tokio::time::Instant;

use super::build::{self, BuildFlags, BuildSettings};
use super::git;
use super::images::ImageFlags;
use super::source::SourceFlags;
use super::wait::Waiter;
use crate::commands::route;
use crate::commands::service::run::URL_TIMEOUT;
use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Args)]
pub(crate) struct DeployArgs {
    /// Stack name, which prefixes the names of its services, networks and volumes
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    #[command(flatten)]
    source: SourceFlags,
    #[command(flatten)]
    build: BuildFlags,
    /// Remove the stack's services, selector services and network policies that are no longer in the
    /// Compose files, and its unused secrets and configs
    #[arg(long)]
    prune: bool,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Exit immediately instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Wait until all tasks are running (the default)
    #[arg(long, conflicts_with = "detach")]
    wait: bool,
    /// Maximum time to wait for the tasks, such as 5m; the deployment continues afterwards
    /// [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Roll back the whole stack if a service fails
    #[arg(long, conflicts_with = "detach")]
    rollback: bool,
    /// Only print warnings and errors
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    images: ImageFlags,
}

#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    #[command(flatten)]
    source: SourceFlags,
    /// Also show what "stack deploy --prune" would remove, such as services that are no longer in the Compose files
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    images: ImageFlags,
}

pub(super) async fn run(context: &Context, args: DeployArgs) -> Result<(), Failure> {
    let (mut stack, mut source) = args.source.stack_and_source(context, &args.stack)?;
    // The working tree may change during a long build.
    source.git = git::commit_of(&source.directory).await;
    let mode = if args.dry_run {
        DeployMode::DryRun
    } else {
        DeployMode::Apply
    };
    let settings = BuildSettings {
        mode,
        is_quiet: args.quiet,
        with_registry_auth: args.images.with_registry_auth,
    };
    args.build.run(context, &mut stack, settings).await?;
    let routed = stack.services.iter().filter(|spec| spec.has_routes());
    let mut routed: Vec<String> = routed.map(|spec| spec.name.clone()).collect();
    let selectors = stack.selector_services.iter();
    let selectors = selectors.filter(|spec| !spec.routes.is_empty());
    routed.extend(selectors.map(|spec| spec.name.clone()));
    let routed: Vec<&str> = routed.iter().map(String::as_str).collect();
    let print_urls = async || {
        if !args.quiet && !args.dry_run {
            route::print_urls(context, &routed).await;
        }
    };
    let waiter = Waiter::new(
        context,
        &stack.name,
        &stack.services,
        args.timeout,
        args.quiet,
    );
    let mut change_log = ChangeLog::new(context, mode, args.quiet);
    let mut deployment = deploy(context, stack, &args.images, args.prune, &mut change_log).await?;
    let client = &context.client;
    let release = record_release(client, &args.stack, source, &deployment, &change_log).await;
    if !args.quiet {
        report_unchanged(context, &change_log, &deployment);
    }
    if args.dry_run || args.detach == Some(true) {
        print_urls().await;
        return Ok(());
    }
    let began_waiting = Instant::now();
    let services = std::mem::take(&mut deployment.services);
    if let Err(failure) = waiter.wait_for_release(services, release).await {
        if !args.rollback || failure.exit == Exit::Interrupted {
            return Err(failure);
        }
        context.say(
            &failure
                .message
                .clone()
                .then(&format!(": rolling back {}", args.stack)),
        );
        let deployed = undo(client, &args.stack, &deployment, &mut change_log).await?;
        waiter.wait(deployed).await?;
        return Err(failure.next("The stack was rolled back."));
    }
    if args.prune {
        prune_files(context, &args.stack, &deployment.files, &mut change_log).await?;
    }
    // Without the flag, the released exit code depends only on the tasks.
    if args.build.build {
        let deadline = match args.timeout {
            Some(timeout) => began_waiting + timeout.to_std(),
            None => Instant::now() + URL_TIMEOUT.to_std(),
        };
        route::wait_for_certificates(context, &routed, deadline, args.quiet)
            .await
            .map_err(|failure| {
                failure.next("The stack is deployed, and its tasks run. See \"swarmr route ls\".")
            })?;
    }
    print_urls().await;
    Ok(())
}

pub(super) async fn diff(context: &Context, args: DiffArgs) -> Result<(), Failure> {
    let mut stack = args.source.stack(context, &args.stack)?;
    build::skip(context, &mut stack, DeployMode::DryRun)?;
    let mut change_log = ChangeLog::new(context, DeployMode::DryRun, false);
    let deployment = deploy(context, stack, &args.images, args.prune, &mut change_log).await?;
    report_unchanged(context, &change_log, &deployment);
    Ok(())
}

fn report_unchanged(context: &Context, change_log: &ChangeLog<'_>, deployment: &Deployment) {
    if change_log.changes > 0 {
        return;
    }
    let unfinished = deployment.services.iter().filter(|it| !it.is_converged);
    let names: Vec<&str> = unfinished.map(|it| it.name.as_str()).collect();
    if names.is_empty() {
        context.say("nothing to change");
    } else {
        context.say(&format!(
            "the specs are up to date, but these services have not converged: {}",
            names.join(", ")
        ));
    }
}

/// Deploys the stack. In a dry run, only reports the changes.
async fn deploy(
    context: &Context,
    stack: Stack,
    images: &ImageFlags,
    prunes: bool,
    change_log: &mut ChangeLog<'_>,
) -> Result<Deployment, Failure> {
    let options = DeployOptions {
        client: &context.client,
        resolve: images.resolve_image,
        logins: images.logins(&stack.services).await?,
        prunes,
    };
    Ok(swarmr_client::deploy::deploy(&options, stack, change_log).await?)
}

/// Removes the stack's secrets and configs that are not in its Compose files and that no service
/// references, in either its current or its previous spec.
async fn prune_files(
    context: &Context,
    stack: &str,
    kept: &BTreeSet<String>,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), Failure> {
    let services: Vec<Service> = context.get(&["services"], &[]).await?;
    let specs = services
        .iter()
        .flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
    let mut used = kept.clone();
    used.extend(specs.flat_map(|spec| files_of(spec)));
    for kind in [Kind::Secret, Kind::Config] {
        let filters = filters(&[label_of(stack)]).unwrap_or_default();
        let listed: Vec<ListedFile> = context
            .get(&[kind.path()], &[("filters", &filters)])
            .await?;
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
