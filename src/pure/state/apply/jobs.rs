//! Updates a job's runs after spec changes, run requests and the planner's decisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::schedule::Concurrency;
use swarmr_spec::{RequestId, Schedule, ServiceId, ServiceSpec, Timestamp};

use super::Applied;
use crate::State;
use crate::command::Reply;
use crate::objects::job::{Cause, End, Job, Removal, completed_by_run, records_kept};
use crate::objects::rejected::Rejected;
use crate::objects::service::Service;

impl State {
    /// Starts a run now, regardless of the schedule. The concurrency policy still applies.
    pub(super) fn run_job(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        request: RequestId,
    ) -> Applied {
        let service = self.require_service(id)?;
        let mut service = Service::clone(service);
        let completed = completed_by_run(self.tasks_of(id));
        let name = service.name().to_owned();
        let Some(job) = service.job.as_mut() else {
            return Err(Rejected::NotAJob { name });
        };
        if job.last_request == Some(request) {
            // This request already started a run, so it is a retry whose first reply was lost.
            return Ok(Reply::Written {
                version: service.meta.version,
            });
        }
        let live: Vec<u64> = job.live_runs().map(|run| run.number).collect();
        let still_running = |run| Rejected::RunGoesOn {
            name: name.clone(),
            run,
        };
        match (service.spec.schedule(), live.as_slice()) {
            (_, []) => {}
            (Some(schedule), [oldest, ..]) => match schedule.concurrency {
                Concurrency::Forbid => return Err(still_running(*oldest)),
                Concurrency::Allow if live.len() as u64 >= Schedule::MOST_AT_ONCE => {
                    return Err(still_running(*oldest));
                }
                Concurrency::Allow => {}
                Concurrency::Replace => job.replace_live_runs(at, &completed),
            },
            (None, _) => job.replace_live_runs(at, &completed),
        }
        let is_reopenable = service.spec.schedule().is_none();
        service.skipped_version = None;
        job.start(
            Cause::Requested(request),
            service.spec_version,
            is_reopenable,
            at,
        );
        write(job, &service.spec);
        service.meta.write(index, at);
        self.put_service(index, service);
        Ok(Reply::Written { version: index })
    }

    /// Removes a run of a scheduled job from `service`. Returns whether that changed anything.
    pub(super) fn remove_run(
        &self,
        service: &mut Service,
        number: u64,
        removal: Removal,
        at: Timestamp,
    ) -> Result<bool, Rejected> {
        let name = service.name().to_owned();
        let is_scheduled = service.spec.schedule().is_some();
        let Some(job) = service.job.as_mut().filter(|_| is_scheduled) else {
            let problem = "it has no schedule, so its runs cannot be removed".to_owned();
            return Err(Rejected::NotNow { name, problem });
        };
        let run = job.run(number);
        if run.is_none_or(|it| it.removal == Some(Removal::Background)) {
            return Ok(false);
        }
        let completed = completed_by_run(self.tasks_of(service.id));
        let stopped = End {
            err: "its Job was deleted".to_owned(),
            ..End::replaced(at, completed.get(&number).copied().unwrap_or(0))
        };
        job.remove_run(number, removal, stopped);
        write(job, &service.spec);
        Ok(true)
    }

    /// Applies the planner's decision about a job's runs. Returns `false` and changes nothing if
    /// the job has changed since the planner read it at `revision`.
    pub(super) fn set_job(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        revision: u64,
        job: Job,
    ) -> bool {
        let Some(service) = self.services.get_mut(&id) else {
            return false;
        };
        let current = service
            .job
            .as_ref()
            .is_some_and(|job| job.revision == revision);
        if !current {
            return false;
        }
        let service = Arc::make_mut(service);
        let job = service.job.insert(job);
        job.revision = revision;
        write(job, &service.spec);
        service.meta.write(index, at);
        self.touched.service(id, index);
        self.drop_unused_specs(id);
        true
    }
}

/// Updates a job's runs after a spec change. A job without a schedule runs again if the change
/// replaces its tasks.
pub(super) fn apply_spec_change(
    service: &mut Service,
    old: &ServiceSpec,
    redeploys: bool,
    completed: &BTreeMap<u64, u64>,
    at: Timestamp,
) {
    let Some(job) = service.job.as_mut() else {
        return;
    };
    let workloads = old.workload().zip(service.spec.workload());
    let keeps_template = workloads.is_some_and(|(old, new)| old.template == new.template);
    match (old.schedule(), service.spec.schedule()) {
        (before, Some(schedule)) => {
            if before.is_none_or(|before| schedule.retimes(before)) {
                job.decided_until = at;
            }
            job.prevent_reopening();
        }
        // A Kubernetes Job runs once, and stays finished.
        (_, None) if keeps_template => {}
        (_, None) if redeploys => {
            job.replace_live_runs(at, completed);
            job.start(Cause::Updated, service.spec_version, true, at);
        }
        (_, None) => {
            let scaled = old.mode != service.spec.mode;
            let reopenable = job.reopenable_run().map(|run| run.number);
            if let Some(run) = reopenable.filter(|_| scaled) {
                // The job was scaled, so reopen its finished run. The planner determines whether
                // more tasks are needed.
                job.set_end(run, None);
            }
        }
    }
    write(job, &service.spec);
}

fn write(job: &mut Job, spec: &ServiceSpec) {
    job.revision += 1;
    job.trim(records_kept(spec));
}
