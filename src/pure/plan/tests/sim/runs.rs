//! Script output for jobs: the progress of the current run, and the run history.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use swarmr_spec::{Mode, Timestamp};
use swarmr_state::Service;
use swarmr_state::objects::job::{Cause, Record, Run};
use swarmr_state::objects::task::TaskState;

use crate::show::clock;
use crate::world::World;

impl World {
    /// Formats the progress of a job's newest run: `run 0: 2/5 done`.
    pub(crate) fn job_progress(&self, service: &Service) -> Option<String> {
        let job = service.job.as_ref()?;
        let Some(run) = job.run(job.iteration) else {
            return Some("no run yet".to_owned());
        };
        let done: BTreeSet<_> = self
            .state
            .tasks_of(service.id)
            .filter(|task| task.slot.run() == Some(run.number))
            .filter(|task| task.status.state == TaskState::Complete)
            .map(|task| task.slot)
            .collect();
        let total = match &service.spec.mode {
            Mode::ReplicatedJob(mode) => format!("/{}", mode.total_completions()),
            _ => String::new(),
        };
        Some(format!("run {}: {}{total} done", run.number, done.len()))
    }

    /// Formats a job's run history, oldest first.
    pub(crate) fn runs(&self, name: &str) -> String {
        let mut text = String::new();
        let service = self.state.find_service(name).expect("the service");
        let records = service.job.iter().flat_map(|job| &job.records);
        for record in records {
            let line = match record {
                Record::Run(run) => run_line(service, run),
                Record::Omission(it) => {
                    let first = local(service, it.first);
                    let last = local(service, it.last);
                    let times = if it.count == 1 {
                        first
                    } else {
                        format!("{} times from {first} to {last}", it.count)
                    };
                    format!("no run   {times}: {:?}", it.why)
                }
            };
            let _ = writeln!(text, "  {line}");
        }
        text
    }
}

fn run_line(service: &Service, run: &Run) -> String {
    let cause = match run.cause {
        Cause::Due(at) => format!("due {}", local(service, at)),
        Cause::Created => "created".to_owned(),
        Cause::Updated => "updated".to_owned(),
        Cause::Requested(_) => "requested".to_owned(),
    };
    let end = run.end.as_ref().map_or_else(String::new, |end| {
        let failed = match end.failed {
            0 => String::new(),
            failed => format!(", {failed} failed: {}", end.err),
        };
        let outcome = format!("{:?}", end.outcome).to_lowercase();
        format!(
            " to {} {outcome}: {} done{failed}",
            clock(end.at),
            end.completed
        )
    });
    let started = clock(run.started_at);
    format!("run {:<4} {cause} · {started}{end}", run.number)
}

/// Formats a time in the schedule's time zone.
pub(crate) fn local(service: &Service, at: Timestamp) -> String {
    let schedule = service.spec.schedule();
    let times = schedule.and_then(|schedule| schedule.clock().ok());
    times.map_or_else(|| at.to_string(), |times| times.show(at))
}
