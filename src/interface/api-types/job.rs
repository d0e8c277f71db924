//! A job's status. `JobIteration` and `LastExecution` are Docker's fields. The rest are swarmr's,
//! and other clients ignore them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::objects::job::{Cause, Job, Outcome, Record, Run, Why};

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobStatus {
    pub job_iteration: JobIteration,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_execution: Option<Timestamp>,
    /// When the schedule starts the next run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_execution: Option<Timestamp>,
    /// The retained runs, oldest first. Omitted in service lists.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub runs: Vec<JobRun>,
}

/// The number of a job's run. The first run is serialized as `{}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobIteration {
    #[serde(skip_serializing_if = "is_default")]
    pub index: u64,
}

/// One run of a job, or a record of scheduled times at which no run started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct JobRun {
    /// The run's iteration. Absent if no run started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    pub state: RunState,
    pub cause: RunCause,
    /// The scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub completed_tasks: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_tasks: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Why a task failed, or why no run started.
    #[serde(default, skip_serializing_if = "is_default")]
    pub message: String,
    /// Number of scheduled times without a run, if more than one. The first is `DueAt`, the last
    /// `LastDueAt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub times: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_due_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    Running,
    Completed,
    Failed,
    Replaced,
    /// An earlier run was still in progress.
    Skipped,
    /// The cluster had no leader to start the run before its start deadline.
    Missed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RunCause {
    Created,
    Updated,
    Schedule,
    Request,
}

/// The response of `POST /services/{id}/run`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunStarted {
    /// The run's iteration. Absent if the run has finished and is no longer retained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
}

/// Returns a job's status, without its runs.
pub fn render(service: &swarmr_state::Service) -> Option<JobStatus> {
    let job = service.job.as_ref()?;
    Some(JobStatus {
        job_iteration: JobIteration {
            index: job.iteration,
        },
        last_execution: job.last_started_at,
        next_execution: next(&service.spec, job.decided_until),
        runs: Vec::new(),
    })
}

/// Returns a job's retained runs, oldest first.
pub fn runs(job: &Job) -> Vec<JobRun> {
    let records = job.records.iter();
    records
        .map(|record| match record {
            Record::Run(run) => run_of(run),
            Record::Omission(omission) => {
                let (state, message) = match omission.why {
                    Why::Overlap { run } => {
                        (RunState::Skipped, format!("run {run} was still running"))
                    }
                    Why::TooMany { runs } => {
                        (RunState::Skipped, format!("{runs} runs were still running"))
                    }
                    Why::Missed => (
                        RunState::Missed,
                        "the cluster had no leader before the start deadline".to_owned(),
                    ),
                };
                let several = omission.count > 1;
                JobRun {
                    run: None,
                    state,
                    cause: RunCause::Schedule,
                    due_at: Some(omission.first),
                    started_at: None,
                    ended_at: None,
                    completed_tasks: 0,
                    failed_tasks: 0,
                    exit_code: None,
                    message,
                    times: several.then_some(omission.count),
                    last_due_at: several.then_some(omission.last),
                }
            }
        })
        .collect()
}

fn run_of(run: &Run) -> JobRun {
    let (cause, due_at) = match run.cause {
        Cause::Created => (RunCause::Created, None),
        Cause::Updated => (RunCause::Updated, None),
        Cause::Due(at) => (RunCause::Schedule, Some(at)),
        Cause::Requested(_) => (RunCause::Request, None),
    };
    let end = run.end.as_ref();
    JobRun {
        run: Some(run.number),
        state: match end.map(|end| end.outcome) {
            None => RunState::Running,
            Some(Outcome::Completed) => RunState::Completed,
            Some(Outcome::Failed) => RunState::Failed,
            Some(Outcome::Replaced) => RunState::Replaced,
        },
        cause,
        due_at,
        started_at: Some(run.started_at),
        ended_at: end.map(|end| end.at),
        completed_tasks: end.map_or(0, |end| end.completed),
        failed_tasks: end.map_or(0, |end| end.failed),
        exit_code: end.and_then(|end| end.exit_code),
        message: end.map_or_else(String::new, |end| end.err.clone()),
        times: None,
        last_due_at: None,
    }
}

/// Returns the first scheduled time after `decided_until`, or `None` if nothing is scheduled.
fn next(spec: &ServiceSpec, decided_until: Timestamp) -> Option<Timestamp> {
    let schedule = spec.schedule().filter(|schedule| !schedule.suspended)?;
    schedule.clock().ok()?.after(decided_until)
}
