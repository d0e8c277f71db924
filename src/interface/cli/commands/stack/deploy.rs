//! `swarmr stack deploy` and `swarmr stack diff`.

use clap::Args;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_api_types::stack_restore::RestoreOptions;
use swarmr_client::deploy::{ChangeLog, DeployMode, DeployOptions, Plan, ResolvePolicy};
use swarmr_compose::application::GENERATED_FILE;
use swarmr_compose::{Stack, stack_name};
use swarmr_spec::release::ReleaseSource;
use swarmr_spec::{Nanos, parse};
use tokio::time::Instant;

use super::application::guards::last_source;
use super::application::takeover::Takeover;
use super::build::{self, BuildFlags, BuildSettings, SourceDirectories};
use super::git;
use super::images::ImageFlags;
use super::release::ReleaseCommand;
use super::source::SourceFlags;
use crate::commands::route;
use crate::commands::service::run::URL_TIMEOUT;
use crate::connect::context::Context;
use crate::output::failure::Failure;

/// Limits the release of an import, because nothing runs while it waits.
const IMPORT_TIMEOUT: Nanos = Nanos::from_secs(600);

#[derive(Debug, Args)]
pub(crate) struct DeployArgs {
    /// Stack name, which prefixes the names of its services, networks and volumes
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    #[command(flatten)]
    flags: DeployFlags,
}

/// The options that `swarmr deploy` has too.
#[derive(Debug, Default, Args)]
pub(super) struct DeployFlags {
    #[command(flatten)]
    pub(super) source: SourceFlags,
    #[command(flatten)]
    pub(super) build: BuildFlags,
    /// Remove the stack's services, selector services and network policies that are no longer in the
    /// Compose files, and its unused secrets and configs
    #[arg(long)]
    pub(super) prune: bool,
    /// Show the changes without applying them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Exit as soon as the release has begun, instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Wait until all tasks are running (the default)
    #[arg(long, conflicts_with = "detach")]
    wait: bool,
    /// Maximum time to wait for an earlier release, and then for this one, such as 5m; the deployment
    /// continues afterwards [default: no limit]
    #[arg(long = "wait-timeout", visible_alias = "timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    pub(super) timeout: Option<Nanos>,
    /// Roll back the whole stack after any failure: also a first deployment, a service that pauses on
    /// failure, or a --wait-timeout
    #[arg(long)]
    pub(super) rollback: bool,
    /// Replace a release that is still deploying, instead of waiting for it
    #[arg(long)]
    supersede: bool,
    /// Like --supersede, and stop a running migration instead of letting it finish
    #[arg(long)]
    stop_migrations: bool,
    /// Do not take a snapshot of the stack's volumes first
    #[arg(long)]
    no_snapshot: bool,
    /// Only print warnings and errors
    #[arg(short, long)]
    pub(super) quiet: bool,
    #[command(flatten)]
    pub(super) images: ImageFlags,
    #[arg(skip)]
    pub(super) keeps_slots: bool,
    #[arg(skip)]
    pub(super) copy: Option<DataCopy>,
}

/// Gives a deployment the data of another stack.
#[derive(Debug)]
pub(super) struct DataCopy {
    pub(super) source_stack: String,
    pub(super) is_confirmed: bool,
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

pub(super) async fn run(context: &Context, mut args: DeployArgs) -> Result<(), Failure> {
    let mut files = args.flags.source.open(context, &args.stack)?;
    let (stack, source) = files.stack_and_source(context)?;
    args.flags.build.find_private_files(&mut files, &stack)?;
    if args.flags.build.build && stack.builds.is_empty() {
        context.say("warning: nothing is built, because no service has \"build\"");
    }
    release(context, &args.flags, stack, source, None).await
}

/// Builds and deploys a stack, and prints its URLs.
pub(super) async fn release(
    context: &Context,
    args: &DeployFlags,
    mut stack: Stack,
    mut source: ReleaseSource,
    takeover: Option<&Takeover<'_>>,
) -> Result<(), Failure> {
    let name = stack.name.clone();
    if args.copy.is_none() {
        stack.omit_copy_jobs();
    }
    args.images.override_pull_policies(&mut stack);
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
    // Not afterwards, because the working tree may change during a long build.
    let commit = git::commit_of(&source.directory);
    let (commit, built) = tokio::join!(commit, args.build.run(context, &mut stack, settings));
    let sources = built?;
    source.git = commit;
    let routed = stack.services.iter().filter(|spec| spec.has_routes());
    let mut routed: Vec<String> = routed.map(|spec| spec.name.clone()).collect();
    let selectors = stack.selector_services.iter();
    let selectors = selectors.filter(|spec| !spec.routes.is_empty());
    routed.extend(selectors.map(|spec| spec.name.clone()));
    let routed: Vec<&str> = routed.iter().map(String::as_str).collect();
    let command = ReleaseCommand {
        context,
        stack: &name,
        mode,
        is_detached: args.detach == Some(true),
        is_quiet: args.quiet,
        timeout: args.timeout,
        always_rolls_back: args.rollback,
    };
    let takeover = takeover.filter(|_| !args.dry_run);
    let timeout = args.timeout.or(takeover.map(|_| IMPORT_TIMEOUT));
    let options = ReleaseOptions {
        prune: args.prune,
        always_roll_back: args.rollback,
        timeout: timeout.filter(|_| args.rollback),
        restore: args.copy.as_ref().map(|copy| RestoreOptions {
            source_stack: copy.source_stack.clone(),
            unprepared: stack.copies_unprepared,
            ..RestoreOptions::default()
        }),
        imports_from: takeover.map(Takeover::node_id),
        supersede: args.supersede || args.stop_migrations,
        stop_migrations: args.stop_migrations,
        no_snapshot: args.no_snapshot,
        keep_slots: args.keeps_slots,
        pull_images: args.keeps_slots && !args.dry_run,
        ..ReleaseOptions::default()
    };
    let began_waiting = Instant::now();
    let copied = args.copy.as_ref().map_or(Data::Own, Data::Copied);
    deploy(
        &command,
        stack,
        source,
        &args.images,
        &options,
        &sources,
        takeover.map_or(copied, Data::Imported),
    )
    .await?;
    // Without the flag, the released exit code depends only on the tasks.
    if args.build.build && command.waits() {
        let deadline = match args.timeout {
            Some(timeout) => began_waiting + timeout.to_std(),
            None => Instant::now() + URL_TIMEOUT.to_std(),
        };
        route::wait_for_certificates(context, &routed, deadline, args.quiet)
            .await
            .map_err(|failure| {
                failure.next("The stack is deployed, and its tasks run. See \"swarmr route ls\". Once the cause is fixed, \"swarmr route renew HOST\" tries again at once.")
            })?;
    }
    if !args.quiet && !args.dry_run {
        route::print_urls(context, &routed).await;
    }
    Ok(())
}

pub(super) async fn diff(context: &Context, args: DiffArgs) -> Result<(), Failure> {
    let (mut stack, source) = args
        .source
        .open(context, &args.stack)?
        .stack_and_source(context)?;
    if let Ok(last) = last_source(context, &args.stack).await
        && last.files.iter().any(|file| file.path == GENERATED_FILE)
    {
        context.say(
            "warning: this is the plan of \"stack deploy\", which would undo the defaults of \
             \"swarmr deploy\"; for its plan, run \"swarmr deploy --dry-run\"",
        );
    }
    stack.omit_copy_jobs();
    args.images.override_pull_policies(&mut stack);
    build::skip(context, &mut stack, DeployMode::DryRun)?;
    let command = ReleaseCommand {
        context,
        stack: &args.stack,
        mode: DeployMode::DryRun,
        is_detached: false,
        is_quiet: false,
        timeout: None,
        always_rolls_back: false,
    };
    let options = ReleaseOptions {
        prune: args.prune,
        ..ReleaseOptions::default()
    };
    let sources = SourceDirectories::default();
    deploy(
        &command,
        stack,
        source,
        &args.images,
        &options,
        &sources,
        Data::Own,
    )
    .await
}

/// Where a deployment's data comes from.
#[derive(Clone, Copy)]
enum Data<'a> {
    Own,
    Imported(&'a Takeover<'a>),
    Copied(&'a DataCopy),
}

async fn deploy(
    command: &ReleaseCommand<'_>,
    stack: Stack,
    source: ReleaseSource,
    images: &ImageFlags,
    release_options: &ReleaseOptions,
    sources: &SourceDirectories,
    data: Data<'_>,
) -> Result<(), Failure> {
    let client = &command.context.client;
    let options = DeployOptions {
        client,
        resolve: images.resolve_image.unwrap_or(ResolvePolicy::Always),
        logins: images.logins(&stack.services).await?,
        prunes: release_options.prune,
    };
    let change_log = ChangeLog::new(command.context, command.mode, command.is_quiet);
    let plan = async || {
        let plan = Plan::deployment(
            &options,
            release_options,
            stack.clone(),
            source.clone(),
            &change_log,
        )
        .await?;
        sources.check(&plan.preview)?;
        // Only now, so that every refusal comes while the old containers serve.
        if let Data::Imported(takeover) = data {
            Box::pin(takeover.begin(&plan)).await?;
        }
        Ok(plan)
    };
    if let Data::Copied(copy) = data {
        return Box::pin(command.restore(plan, copy.is_confirmed)).await;
    }
    Box::pin(command.run(plan)).await.map(drop)
}
