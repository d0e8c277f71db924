//! `swarmr import`: migrates services from Docker Swarm. `stack::application::import` does so for a Compose
//! project.
//!
//! `swarmr_compose::import` computes the plan. This module reads the input, prompts for secrets and executes
//! the plan.

mod contents;
mod create;
mod moving;
mod source;
mod volumes;

use std::collections::BTreeSet;

use clap::{ArgGroup, Args};
use swarmr_client::ClientError;
use swarmr_compose::import::{self, ImportOptions, Plan, Swarm};
use swarmr_spec::{Nanos, parse};

use crate::commands::stack::application::import::{self as project, ProjectImportArgs};
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};
use contents::Contents;
use source::SwarmFlags;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").args(["moves", "undo", "finish", "save"]))]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    project: ProjectImportArgs,
    #[command(flatten)]
    source: SwarmFlags,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Read the content of secret NAME from FILE, because Docker's API does not reveal it; may be
    /// repeated
    #[arg(long, value_name = "NAME=FILE", value_parser = parse::key_value)]
    secret: Vec<(String, String)>,
    /// Directory with one file per secret, named after the secret
    #[arg(long, value_name = "DIR")]
    secrets_dir: Option<std::path::PathBuf>,
    /// Keep each network's subnet, even if Docker chose it automatically
    #[arg(long)]
    keep_subnets: bool,
    /// Also import jobs; an imported job runs again
    #[arg(long)]
    jobs: bool,
    /// Start a service or stack in swarmr and stop it in Docker Swarm, when both run on the same
    /// hosts; may be repeated
    #[arg(long = "move", value_name = "SERVICE|STACK")]
    moves: Vec<String>,
    /// Move a service or stack back: remove it from swarmr and start it in Docker Swarm
    #[arg(long, value_name = "SERVICE|STACK")]
    undo: Vec<String>,
    /// Remove the moved services from Docker Swarm; this cannot be undone
    #[arg(long)]
    finish: bool,
    /// Save the state of Docker Swarm to a file, for use with --from-file
    #[arg(long, value_name = "FILE")]
    save: Option<std::path::PathBuf>,
    /// Maximum time to wait for a Compose project's release (10m by default), or for the tasks of each
    /// service from Docker Swarm, such as 5m
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
}

impl ImportArgs {
    /// Returns whether a flag is set that has no meaning for a Compose project.
    fn is_for_swarm(&self) -> bool {
        self.source.is_set()
            || self.keep_subnets
            || self.jobs
            || self.finish
            || self.secrets_dir.is_some()
            || self.save.is_some()
            || !(self.secret.is_empty() && self.moves.is_empty() && self.undo.is_empty())
    }
}

pub(crate) async fn run(context: &Context, args: ImportArgs) -> Result<(), Failure> {
    if !args.is_for_swarm() {
        return project::run(context, args.project, args.dry_run, args.timeout).await;
    }
    let source = args.source.open(context)?;
    let docker_swarm = source.read().await?;
    if let Some(file) = &args.save {
        return source::save(&docker_swarm, file);
    }
    let named = |names: &[String]| {
        import::chosen(&docker_swarm, names)
            .map_err(|unknown| Failure::new(Exit::NotFound, unknown))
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
        return moving::finish(
            context,
            source.live("--finish")?,
            &docker_swarm,
            args.dry_run,
        )
        .await;
    }
    let destination = match source::cluster(context).await {
        Err(ClientError::NotRunning { .. }) if args.dry_run => {
            context
                .say("swarmr is not running: showing the plan for an import into an empty cluster");
            Swarm::default()
        }
        destination => destination?,
    };
    let mut contents = Contents::read(&args.secret, args.secrets_dir.as_deref(), &docker_swarm)?;
    let mut options = ImportOptions {
        contents: contents.names(),
        moved: named(&args.moves)?,
        keeps_subnets: args.keep_subnets,
        with_jobs: args.jobs,
    };
    let mut plan = import::plan(&docker_swarm, &destination, &options);
    if !args.dry_run
        && contents
            .prompt_for_missing(context, &plan.lacking())
            .await?
    {
        options.contents = contents.names();
        plan = import::plan(&docker_swarm, &destination, &options);
    }
    context.print(&SafeText::lines_of(
        plan.items.iter().flat_map(import::Item::lines),
    ))?;
    if let Some(overlap) = plan.overlap {
        return Err(Failure::new(Exit::Conflict, overlap).next(
            "Recreate the cluster with \"swarmr init --alongside-swarm\", or with a --default-addr-pool that \
             Docker does not use.",
        ));
    }
    if !args.moves.is_empty() {
        // Fail early, because a partial move would separate services that belong together.
        lacking(&plan)?;
    }
    let moves = import::moves(
        &docker_swarm,
        &movable(&plan, &options.moved),
        plan.is_alongside,
    );
    for step in &moves {
        context.print(&SafeText::lines_of(step.lines()))?;
    }
    if plan.changes() == 0 && moves.is_empty() {
        context.say("nothing to change");
    } else if !args.dry_run {
        let importer = create::Importer {
            context,
            contents: &contents,
            timeout: args.timeout,
        };
        let moved: BTreeSet<&str> = moves.iter().map(|it| it.service.as_str()).collect();
        importer
            .create_objects(&plan, |service| !moved.contains(service))
            .await?;
        if !moves.is_empty() {
            moving::move_all(&importer, source.live("--move")?, &plan, &moves).await?;
        }
    }
    lacking(&plan)
}

/// Returns the requested services that can be moved: those that this plan creates, and those that
/// an interrupted import already created.
fn movable(plan: &Plan, moved: &BTreeSet<String>) -> BTreeSet<String> {
    use swarmr_compose::import::{ImportAction, Kind};
    let is_movable = |it: &&import::Item| {
        it.kind == Kind::Service
            && moved.contains(&it.name)
            && matches!(it.fate, ImportAction::Made(_) | ImportAction::Stays(_))
    };
    let found = plan.items.iter().filter(is_movable);
    found.map(|it| it.name.clone()).collect()
}

/// Fails if the plan skips services because the contents of their secrets are missing.
fn lacking(plan: &Plan) -> Result<(), Failure> {
    let lacking: Vec<&str> = plan.lacking().into_iter().collect();
    let Some(first) = lacking.first() else {
        return Ok(());
    };
    Err(Failure::new(
        Exit::NotFound,
        format!(
            "services were skipped because no content was provided for the secrets {}",
            lacking.join(", ")
        ),
    )
    .next(format!(
        "Import again with --secret {first}=FILE or --secrets-dir DIR; existing objects are not changed."
    )))
}
