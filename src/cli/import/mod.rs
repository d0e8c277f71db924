//! `swarmr import`: what runs in Docker's Swarm comes here.
//!
//! `crate::import` decides; here it is read, asked for, and done.

mod contents;
mod making;
mod moving;
mod source;
mod volumes;

use std::collections::BTreeSet;

use clap::{ArgGroup, Args};

use super::context::Context;
use super::failure::{Exit, Failure};
use crate::api::client::ClientError;
use crate::import::{self, Plan, Swarm, Wishes};
use crate::spec::{Nanos, parse};
use contents::Contents;
use source::SourceFlags;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").args(["moves", "undo", "finish", "save"]))]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    source: SourceFlags,
    /// Show what would be done, without doing it
    #[arg(long)]
    dry_run: bool,
    /// The content of a secret, which Docker never tells
    #[arg(long, value_name = "NAME=FILE", value_parser = parse::key_value)]
    secret: Vec<(String, String)>,
    /// A folder with files that are called as the secrets
    #[arg(long, value_name = "DIR")]
    secrets_dir: Option<std::path::PathBuf>,
    /// Give networks the subnets that they have, also where Docker chose them
    #[arg(long)]
    keep_subnets: bool,
    /// Make jobs too, which runs them
    #[arg(long)]
    jobs: bool,
    /// Move a service, or all of a stack, while both run on the same machines: it starts here, and stops there
    #[arg(long = "move", value_name = "SERVICE|STACK")]
    moves: Vec<String>,
    /// Take a service that was moved, or a stack, back: it is removed here, and starts there
    #[arg(long, value_name = "SERVICE|STACK")]
    undo: Vec<String>,
    /// Remove from Docker's Swarm the services that were moved; there is no way back then
    #[arg(long)]
    finish: bool,
    /// Write what Docker's Swarm has into a file, to plan with --from-file elsewhere
    #[arg(long, value_name = "FILE")]
    save: Option<std::path::PathBuf>,
    /// Wait for so long at most until a service is what it should be
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
}

pub(crate) async fn run(context: &Context, args: ImportArgs) -> Result<(), Failure> {
    let source = args.source.open(context)?;
    let old = source.read().await?;
    if let Some(file) = &args.save {
        return source::save(&old, file);
    }
    let named = |names: &[String]| {
        import::chosen(&old, names).map_err(|unknown| Failure::new(Exit::NotFound, unknown))
    };
    if !args.undo.is_empty() {
        let live = source.live("--undo")?;
        return moving::undo(
            context,
            live,
            &named(&args.undo)?,
            args.dry_run,
            args.timeout,
        )
        .await;
    }
    if args.finish {
        return moving::finish(context, source.live("--finish")?, &old, args.dry_run).await;
    }
    let here = match source::cluster(context).await {
        Err(ClientError::NotRunning { .. }) if args.dry_run => {
            context
                .say("no swarmr runs here: this is what an import into an empty cluster would do");
            Swarm::default()
        }
        here => here?,
    };
    let mut contents = Contents::read(&args.secret, args.secrets_dir.as_deref(), &old)?;
    let mut wishes = Wishes {
        contents: contents.names(),
        moved: named(&args.moves)?,
        keeps_subnets: args.keep_subnets,
        with_jobs: args.jobs,
    };
    let mut plan = import::plan(&old, &here, &wishes);
    if !args.dry_run && contents.ask(context, &plan.lacking()).await? {
        wishes.contents = contents.names();
        plan = import::plan(&old, &here, &wishes);
    }
    context.print(&plan.to_string())?;
    if let Some(overlap) = plan.overlap {
        return Err(Failure::new(Exit::Conflict, overlap).next(
            "Make the cluster anew with \"swarmr init --alongside-swarm\", or with a --default-addr-pool that \
             Docker does not use.",
        ));
    }
    if !args.moves.is_empty() {
        // What belongs together would be parted.
        lacking(&plan)?;
    }
    let moves = import::moves(&old, &movable(&plan, &wishes.moved), plan.is_alongside);
    for step in &moves {
        context.print(&step.to_string())?;
    }
    if plan.changes() == 0 && moves.is_empty() {
        context.say("nothing to change");
    } else if !args.dry_run {
        let job = making::Job {
            context,
            contents: &contents,
            timeout: args.timeout,
        };
        let moved: BTreeSet<&str> = moves.iter().map(|it| it.service.as_str()).collect();
        job.make(&plan, |service| !moved.contains(service)).await?;
        if !moves.is_empty() {
            moving::go(&job, source.live("--move")?, &plan, &moves).await?;
        }
    }
    lacking(&plan)
}

/// Those that are to be moved and can be: they are made here now, or were by an import that ended early.
fn movable(plan: &Plan, moved: &BTreeSet<String>) -> BTreeSet<String> {
    use import::{Fate, Kind};
    let can_be = |it: &&import::Item| {
        it.kind == Kind::Service
            && moved.contains(&it.name)
            && matches!(it.fate, Fate::Made(_) | Fate::Stays(_))
    };
    let found = plan.items.iter().filter(can_be);
    found.map(|it| it.name.clone()).collect()
}

/// All else is done by then; what is left out for want of a content is a failure of the command.
fn lacking(plan: &Plan) -> Result<(), Failure> {
    let lacking: Vec<&str> = plan.lacking().into_iter().collect();
    let Some(first) = lacking.first() else {
        return Ok(());
    };
    Err(Failure::new(
        Exit::NotFound,
        format!(
            "services are left out, for nobody said what is in the secrets {}",
            lacking.join(", ")
        ),
    )
    .next(format!(
        "Import again with --secret {first}=FILE or --secrets-dir DIR; what is there stays as it is."
    )))
}
