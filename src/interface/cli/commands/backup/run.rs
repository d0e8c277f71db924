//! `swarmr backup run`: requests backups outside their schedule, and waits for their results.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use swarmr_api_types::destination::Destination;
use swarmr_api_types::protection::{BackupState, RequestOutcome, Requested};
use swarmr_client::api;

use super::{coverage, no_destination_failure};
use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::commands::volume_names::{Lookup, VolumeNames};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, Step, Wait, WaitFlags};

const HINT: &str =
    "\"swarmr volume ls\" and \"swarmr backup destination ls\" show the last backups.";

#[derive(Debug, Args)]
#[command(
    after_help = "Exits with 0 only if every backup began after the request and succeeded. The cluster \
    keeps retrying one that has failed. Without VOLUME, all data that services write to the nodes must \
    also have a policy, or the setting off."
)]
pub(crate) struct RunArgs {
    /// Volume names [default: the cluster state, and all volumes with a backup policy]
    #[arg(value_name = "VOLUME")]
    volumes: Vec<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Afterwards, read all stored data and check it
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    wait: WaitFlags,
}

/// What is backed up.
#[derive(Debug, Clone)]
enum Subject {
    Volume(String),
    ClusterState { destination: String },
}

impl Subject {
    fn volume(&self) -> Option<&str> {
        match self {
            Self::Volume(name) => Some(name),
            Self::ClusterState { .. } => None,
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::ClusterState { destination } => write!(f, "the cluster state to {destination}"),
        }
    }
}

/// A requested backup, with what was last seen of it.
#[derive(Debug)]
struct Run {
    subject: Subject,
    request: Requested,
    outcome: RequestOutcome,
    /// What is wrong although the backup succeeded, or an empty string.
    warning: String,
}

impl Run {
    const fn is_waiting(&self) -> bool {
        matches!(self.outcome, RequestOutcome::Waiting(_))
    }

    fn update(&mut self, volumes: &BTreeMap<String, BackupState>, destinations: &[Destination]) {
        let state = match &self.subject {
            Subject::Volume(name) => volumes.get(name),
            Subject::ClusterState { destination } => {
                let found = destinations.iter().find(|it| it.name == *destination);
                found.map(|it| &it.cluster_backup)
            }
        };
        self.warning = state.map(|it| it.warning.clone()).unwrap_or_default();
        self.outcome = match state {
            Some(state) => self.request.backup_outcome(state),
            None => RequestOutcome::Failed("its backups have been turned off".to_owned()),
        };
    }

    fn line(&self) -> Option<Line> {
        let RequestOutcome::Waiting(reason) = &self.outcome else {
            return None;
        };
        let text = if reason.is_empty() {
            "backing up"
        } else {
            reason
        };
        Some(Line::plain(&self.subject.to_string(), text.to_owned()))
    }
}

pub(super) async fn run(context: &Context, args: &RunArgs) -> Result<(), Failure> {
    let mut runs: Vec<Run> = Vec::new();
    let mut failures = Vec::new();
    let subjects = subjects(context, args).await?;
    let with = match args.volumes.len() {
        0 => vec!["*"],
        1 => Vec::new(),
        _ => subjects.iter().filter_map(Subject::volume).collect(),
    };
    for subject in &subjects {
        // The request for one volume of a stack starts the others too.
        let includes = |run: &&Run| {
            let mut volumes = run.request.volumes.iter();
            volumes.any(|it| subject.volume() == Some(it.as_str()))
        };
        let requested = match runs.iter().find(includes) {
            Some(run) => Ok(run.request.clone()),
            None => request(context, subject, &with, args.verify).await,
        };
        match requested {
            Ok(request) => runs.push(Run {
                subject: subject.clone(),
                request,
                outcome: RequestOutcome::Waiting(String::new()),
                warning: String::new(),
            }),
            Err(failure) => failures.push(failure),
        }
    }
    if !args.wait.detach {
        let wait = Wait::new("the backup", HINT.to_owned(), &args.wait.progress());
        let waited = wait.until(async || poll(context, &mut runs).await).await;
        failures.extend(waited.err());
    }
    let done = if args.verify {
        "backed up and verified"
    } else {
        "backed up"
    };
    runs.sort_by_key(|run| matches!(run.subject, Subject::ClusterState { .. }));
    for run in runs {
        let subject = run.subject;
        match run.outcome {
            RequestOutcome::Succeeded(time) => {
                if !run.warning.is_empty() {
                    context.say(&format!("warning: {subject}: {}", run.warning));
                }
                context.print(&format!("{done} {subject} as of {time}\n"))?;
            }
            RequestOutcome::Failed(error) => failures.push(
                Failure::error(format!("cannot back up {subject}: {error}"))
                    .next("The cluster retries failed backups. \"swarmr status\" lists them."),
            ),
            RequestOutcome::Waiting(_) if args.wait.detach => {
                context.print(&format!("requested a backup of {subject}\n"))?;
            }
            RequestOutcome::Waiting(_) => {}
        }
    }
    if args.volumes.is_empty() && !args.wait.detach {
        failures.extend(coverage::check(context).await.err());
    }
    Failure::join(failures)
}

/// Returns the volumes and bind mounts in scope that have a backup policy.
async fn backup_states(context: &Context) -> Result<BTreeMap<String, BackupState>, Failure> {
    let list = context.call(api::volumes::list()).await?;
    let volumes = list.volumes.into_iter().map(|it| (it.name, it.backups));
    let mounts = coverage::mounts(context)
        .await?
        .into_iter()
        .map(|it| (it.backup_name, it.backups));
    Ok(volumes
        .chain(mounts)
        .filter(|(name, _)| context.scope.contains(name))
        .filter_map(|(name, backups)| Some((name, backups?.state)))
        .collect())
}

/// Returns the named volumes, or else everything in scope that has a destination.
async fn subjects(context: &Context, args: &RunArgs) -> Result<Vec<Subject>, Failure> {
    let scope = &context.scope;
    if !args.volumes.is_empty() {
        let mut subjects = Vec::new();
        let names = VolumeNames::load(context, &args.project)?;
        for name in &args.volumes {
            let name = names.resolve(name, Lookup::Existing).await?;
            subjects.push(Subject::Volume(name));
        }
        return Ok(subjects);
    }
    if short_names::has_environment(&args.project) {
        return Err(super::no_volume_failure());
    }
    for row in coverage::mounts(context).await? {
        if row.awaits_restore {
            context.say(&format!(
                "warning: {row} may lack data that is only in its earlier backups"
            ));
        }
    }
    let mut subjects = Vec::new();
    // The state comes first, because its request takes the destination over after a restore.
    if scope.name().is_none() {
        let destinations = context.client.destinations().await?;
        let has_own = destinations.iter().any(|it| !it.read_only);
        let targets = destinations
            .into_iter()
            .filter(|it| !it.read_only || !has_own);
        subjects.extend(targets.map(|it| Subject::ClusterState {
            destination: it.name,
        }));
    }
    subjects.extend(
        backup_states(context)
            .await?
            .into_keys()
            .map(Subject::Volume),
    );
    if !subjects.is_empty() {
        return Ok(subjects);
    }
    Err(match scope.name() {
        Some(namespace) => Failure::new(
            Exit::NotFound,
            format!("no volume in namespace {namespace} has a backup policy"),
        )
        .next("Set one with \"swarmr volume update VOLUME --backup to=DESTINATION\"."),
        None => no_destination_failure(),
    })
}

async fn request(
    context: &Context,
    subject: &Subject,
    with: &[&str],
    verify: bool,
) -> Result<Requested, Failure> {
    let client = &context.client;
    Ok(match subject {
        Subject::Volume(name) => client.request_volume_backup(name, with, verify).await?,
        Subject::ClusterState { destination } => {
            client.request_cluster_backup(destination, verify).await?
        }
    })
}

async fn poll(context: &Context, runs: &mut [Run]) -> Result<Step<()>, Failure> {
    let is_volume = |run: &Run| run.subject.volume().is_some();
    let mut volumes = BTreeMap::new();
    if runs.iter().any(|run| run.is_waiting() && is_volume(run)) {
        volumes = backup_states(context).await?;
    }
    // A client that may back up volumes need not be allowed to list destinations.
    let mut destinations = Vec::new();
    if runs.iter().any(|run| run.is_waiting() && !is_volume(run)) {
        destinations = context.client.destinations().await?;
    }
    for run in runs.iter_mut().filter(|run| run.is_waiting()) {
        run.update(&volumes, &destinations);
    }
    let lines: Vec<Line> = runs.iter().filter_map(Run::line).collect();
    Ok(if lines.is_empty() {
        Step::Done(())
    } else {
        Step::Waiting(lines)
    })
}
