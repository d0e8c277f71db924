//! `swarmr backup run`: requests backups outside their schedule, and waits for their results.

use std::fmt;

use clap::Args;
use swarmr_api_types::destination::Destination;
use swarmr_api_types::protection::{RequestOutcome, Requested};
use swarmr_api_types::volume::{Volume, VolumeList};

use super::no_destination_failure;
use crate::commands::volume;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, Step, Wait, WaitFlags};

const HINT: &str =
    "\"swarmr volume ls\" and \"swarmr backup destination ls\" show the last backups.";

#[derive(Debug, Args)]
#[command(
    after_help = "Exits with 0 only if every backup began after the request and succeeded. The cluster \
    keeps retrying one that has failed."
)]
pub(crate) struct RunArgs {
    /// Volume names [default: the cluster state, and all volumes with a backup policy]
    #[arg(value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Afterwards, read all stored data and check it
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    wait: WaitFlags,
}

/// What is backed up.
#[derive(Debug)]
enum Subject {
    Volume(String),
    ClusterState { destination: String },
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

    fn update(&mut self, volumes: &[Volume], destinations: &[Destination]) {
        let state = match &self.subject {
            Subject::Volume(name) => {
                let volume = volumes.iter().find(|it| it.name == *name);
                volume
                    .and_then(|it| it.backups.as_ref())
                    .map(|it| &it.state)
            }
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
    let mut runs = Vec::new();
    let mut failures = Vec::new();
    for subject in subjects(context, &args.volumes).await? {
        match request(context, &subject, args.verify).await {
            Ok(request) => runs.push(Run {
                subject,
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
    Failure::join(failures)
}

/// Returns the named volumes, or else everything in scope that has a destination.
async fn subjects(context: &Context, names: &[String]) -> Result<Vec<Subject>, Failure> {
    let scope = &context.scope;
    if !names.is_empty() {
        let qualified = names.iter().map(|name| scope.qualify_checked(name));
        return qualified.map(|name| name.map(Subject::Volume)).collect();
    }
    let list: VolumeList = context.get(&volume::PATH, &[]).await?;
    let mut subjects: Vec<Subject> = list
        .volumes
        .into_iter()
        .filter(|volume| volume.backups.is_some() && scope.contains(&volume.name))
        .map(|volume| Subject::Volume(volume.name))
        .collect();
    if scope.name().is_none() {
        for destination in context.client.destinations().await? {
            subjects.push(Subject::ClusterState {
                destination: destination.name,
            });
        }
    }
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

async fn request(context: &Context, subject: &Subject, verify: bool) -> Result<Requested, Failure> {
    let client = &context.client;
    Ok(match subject {
        Subject::Volume(name) => client.request_volume_backup(name, verify).await?,
        Subject::ClusterState { destination } => {
            client.request_cluster_backup(destination, verify).await?
        }
    })
}

async fn poll(context: &Context, runs: &mut [Run]) -> Result<Step<()>, Failure> {
    let is_volume = |run: &Run| matches!(run.subject, Subject::Volume(_));
    let mut list = VolumeList::default();
    if runs.iter().any(|run| run.is_waiting() && is_volume(run)) {
        list = context.get(&volume::PATH, &[]).await?;
    }
    // A client that may back up volumes need not be allowed to list destinations.
    let mut destinations = Vec::new();
    if runs.iter().any(|run| run.is_waiting() && !is_volume(run)) {
        destinations = context.client.destinations().await?;
    }
    for run in runs.iter_mut().filter(|run| run.is_waiting()) {
        run.update(&list.volumes, &destinations);
    }
    let lines: Vec<Line> = runs.iter().filter_map(Run::line).collect();
    Ok(if lines.is_empty() {
        Step::Done(())
    } else {
        Step::Waiting(lines)
    })
}
