//! `swarmr stack deploy` and `swarmr stack diff`.

use std::collections::BTreeSet;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_api_types::Service;
use swarmr_client::deploy::{
    Doing, Held, Journal, Kind, Order, Placed, Settled, label_of, referred, remove_object,
};
use swarmr_compose::{Stack, stack_name};
use swarmr_spec::{Nanos, parse};

use super::images::ImageFlags;
use super::source::SourceFlags;
use super::undo::undo;
use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};
use crate::progress::{self, Operation, ProgressFlags};

#[derive(Debug, Args)]
pub(crate) struct DeployArgs {
    #[arg(value_parser = stack_name)]
    stack: String,
    #[command(flatten)]
    source: SourceFlags,
    /// Remove services that the files do not have any more, and secrets and configs that nothing uses
    #[arg(long)]
    prune: bool,
    /// Show what would be done, without doing it
    #[arg(long)]
    dry_run: bool,
    /// Return at once, without waiting until all services are what they should be
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Wait until all services are what they should be, which is the default
    #[arg(long, conflicts_with = "detach")]
    wait: bool,
    /// Wait for so long at most
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// When a service fails, bring the whole stack back to what it was
    #[arg(long, conflicts_with = "detach")]
    rollback: bool,
    /// Say only what is wrong
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    images: ImageFlags,
}

#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    #[arg(value_parser = stack_name)]
    stack: String,
    #[command(flatten)]
    source: SourceFlags,
    /// Show what --prune would remove, too
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    images: ImageFlags,
}

pub(super) async fn run(context: &Context, args: DeployArgs) -> Result<(), Failure> {
    let stack = args.source.stack(context, &args.stack)?;
    let doing = if args.dry_run {
        Doing::Tell
    } else {
        Doing::Make
    };
    let mut journal = Journal::new(context, doing, args.quiet);
    let placed = place(context, stack, &args.images, args.prune, &mut journal).await?;
    if journal.changes == 0 && !args.quiet {
        context.say("nothing to change");
    }
    if args.dry_run || args.detach == Some(true) {
        return Ok(());
    }
    if let Err(failure) = wait(context, &args, placed.services).await {
        if !args.rollback || failure.exit == Exit::Interrupted {
            return Err(failure);
        }
        context.say(&format!("{failure}: bringing {} back", args.stack));
        let settled = undo(context, &args.stack, &placed.former, &mut journal).await?;
        wait(context, &args, settled).await?;
        return Err(failure.next("The stack is what it was before."));
    }
    if args.prune {
        prune_files(context, &args.stack, &placed.files, &mut journal).await?;
    }
    Ok(())
}

pub(super) async fn diff(context: &Context, args: DiffArgs) -> Result<(), Failure> {
    let stack = args.source.stack(context, &args.stack)?;
    let mut journal = Journal::new(context, Doing::Tell, false);
    place(context, stack, &args.images, args.prune, &mut journal).await?;
    if journal.changes == 0 {
        context.say("nothing to change");
    }
    Ok(())
}

/// Does all of it, or tells of it.
async fn place(
    context: &Context,
    stack: Stack,
    images: &ImageFlags,
    prunes: bool,
    journal: &mut Journal<'_>,
) -> Result<Placed, Failure> {
    let order = Order {
        client: &context.client,
        resolve: images.resolve_image,
        logins: images.logins(&stack.services).await?,
        prunes,
    };
    Ok(swarmr_client::deploy::place(&order, stack, journal).await?)
}

/// Waits for all services at once, and tells of each as it is done.
async fn wait(context: &Context, args: &DeployArgs, services: Vec<Settled>) -> Result<(), Failure> {
    let flags = &ProgressFlags::unseen(args.timeout);
    let services = services.into_iter().filter(|service| !service.rests);
    let mut waits: FuturesUnordered<_> = services
        .map(|service| async move {
            let operation = match service.before {
                Some(before) => Operation::update(before),
                None => Operation::create(),
            };
            let outcome = progress::wait(context, &service.id, operation, flags).await;
            (service.name, outcome)
        })
        .collect();
    let all = waits.len();
    let (mut done, mut failures) = (0, Vec::new());
    while let Some((name, outcome)) = waits.next().await {
        match outcome {
            Ok(()) => {
                done += 1;
                if !args.quiet {
                    context.say(&format!(
                        "service {name} is as it should be ({done} of {all})"
                    ));
                }
            }
            Err(failure) if failure.exit == Exit::Interrupted => {
                let next = format!(
                    "Use \"swarmr stack ps {}\" to see how far it is.",
                    args.stack
                );
                return Err(failure.next(next));
            }
            Err(failure) => failures.push(Failure {
                message: format!("{name}: {}", failure.message),
                ..failure
            }),
        }
    }
    Failure::join(failures)
}

/// Removes secrets and configs of the stack that are not in its files, that no service has, and that
/// none would have after a rollback.
async fn prune_files(
    context: &Context,
    stack: &str,
    kept: &BTreeSet<String>,
    journal: &mut Journal<'_>,
) -> Result<(), Failure> {
    let services: Vec<Service> = context.get(&["services"], &[]).await?;
    let mut used: BTreeSet<&str> = kept.iter().map(String::as_str).collect();
    for service in &services {
        for spec in std::iter::once(&service.spec).chain(&service.previous_spec) {
            let container = &spec.task_template.container_spec;
            used.extend(referred(&container.secrets, Kind::Secret));
            used.extend(referred(&container.configs, Kind::Config));
        }
    }
    for kind in [Kind::Secret, Kind::Config] {
        let filters = filters(&[label_of(stack)]).unwrap_or_default();
        let held: Vec<Held> = context
            .get(&[kind.path()], &[("filters", &filters)])
            .await?;
        for file in held
            .iter()
            .filter(|file| !used.contains(file.spec.name.as_str()))
        {
            remove_object(
                &context.client,
                kind.path(),
                &file.id,
                &file.spec.name,
                journal,
            )
            .await?;
        }
    }
    Ok(())
}
