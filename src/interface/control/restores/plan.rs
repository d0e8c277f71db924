//! Describes the restore of a stack, and begins it.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::format::age;
use swarmr_api_types::release_plan::{ReleaseOptions, ReleasePlan};
use swarmr_api_types::stack_restore::{RestorePlan, RestoredVolume};
use swarmr_spec::ServiceId;
use swarmr_state::command::ReleaseCommit;
use swarmr_state::objects::files::payload_digest;
use swarmr_state::objects::stack_snapshot::SnapshotCause;
use swarmr_state::objects::volume::{OperationRelease, Restore, RestoreSource, Work};
use swarmr_state::{Op, Rejected, State};

use super::source::{Source, take};
use super::targets::Targets;
use crate::compute;
use crate::operations::{self, OperationRequest, migrations, newer_secrets};
use crate::releases::Planned;
use crate::request::{RequestContext, RequestError};
use crate::volumes::refused;

/// A restore that has passed every check that needs no node.
#[derive(Debug)]
pub struct PlannedRestore {
    pub preview: ReleasePlan,
    request: OperationRequest,
    source: Source,
}

/// Plans the restore of `source` into `stack`. `release` is the rollback to the snapshot's release, or the
/// deployment of a copy; without it, the present release stays. `state` is the unrestricted one from which
/// that was planned.
pub async fn plan(
    api: &RequestContext,
    state: &State,
    stack: &str,
    options: &ReleaseOptions,
    source: Source,
    release: Option<Planned>,
) -> Result<PlannedRestore, RequestError> {
    let (preview, commit) = match release {
        Some(release) => own_release(api, state, &source, release).await?,
        None => (ReleasePlan::default(), None),
    };
    compute::run(move || {
        let next = match &commit {
            Some(commit) => state.simulate_release(commit, &mut |_, _| Ok::<_, Rejected>(()))?,
            None => state.clone(),
        };
        let removals = commit.as_ref().map_or(&[][..], |it| &it.removals[..]);
        let mut draft = Draft {
            api,
            state,
            next: &next,
            stack,
            source: &source,
            targets: Targets::new(&next, stack, removals),
            preview,
            restore: Restore {
                force: true,
                stops_stacks: true,
                stops_migrations: options.stop_migrations,
                ..Restore::default()
            },
        };
        draft.plan_volumes()?;
        let rerun = draft.plan_jobs();
        let may_be_unprepared = options.restore.as_ref().is_some_and(|it| it.unprepared);
        if source.snapshot.is_none() && draft.restore.first.is_empty() && !may_be_unprepared {
            return Err(RequestError::Conflict(format!(
                "no job prepares the copy, so the servers would start with the passwords and the personal \
                 data of stack {}. Add a job with `x-swarmr: {{on_copy: true}}`. If the data needs none, set \
                 `x-swarmr: {{on_copy: none}}` at the top level of the Compose file",
                source.stack
            )));
        }
        draft.note_outage();
        let (preview, restore) = draft.finish();
        let release = commit.map(|commit| OperationRelease::new(&commit, rerun));
        let request = OperationRequest {
            stack: Some(stack.to_owned()),
            release: release.transpose().map_err(|error| {
RequestError::Conflict(format!("cannot encode the release: {error}"))})?,
            timeout: options.timeout,
            ..OperationRequest::new(Work::Restore(restore))
        };
        operations::check(api, state, &request)?;
        Ok(PlannedRestore {
            preview,
            request,
            source,
        })
    })
    .await
}

/// Fits a release to its operation. It has no commit if it is the newest one, and the stack has its specs.
async fn own_release(
    api: &RequestContext,
    state: &State,
    source: &Source,
    release: Planned,
) -> Result<(ReleasePlan, Option<ReleaseCommit>), RequestError> {
    let Planned {
        mut preview,
        mut commit,
        adoptions,
        ..
    } = release;
    if !adoptions.is_empty() {
        return Err(RequestError::Conflict(format!(
            "stack {} still has data in anonymous volumes; deploy it once without replacing its data",
            commit.stack
        )));
    }
    // Everything is unavailable anyway.
    preview.gaps.clear();
    let is_copy = source.snapshot.is_none();
    // Even if no spec changes, the history must show which releases the restore undoes.
    let is_newest = state.newest_release(&commit.stack).map(|it| it.number) == preview.rollback_to;
    if preview.changes.is_empty()
        && is_newest
        && !is_copy
        && state.active_release(&commit.stack).is_none()
    {
        return Ok((preview, None));
    }
    // The operation has stopped these tasks by the time that the release begins.
    (commit.effects).retain(|op| !matches!(op, Op::DeleteTask { .. }));
    // Rolling a first release back removes its services, and the next would start on unprepared data.
    commit.always_rolls_back = false;
    commit.timeout = None;
    commit.seen = state.index();
    api.check_deferred_release(&commit, state).await?;
    Ok((preview, Some(commit)))
}

impl PlannedRestore {
    /// Records the operation, and returns its ID. A copy first takes its snapshot.
    pub async fn begin(self, api: &RequestContext) -> Result<u64, RequestError> {
        let Self {
            mut request,
            source,
            ..
        } = self;
        if source.snapshot.is_none()
            && let Work::Restore(restore) = &mut request.work
        {
            let parts = source.parts.iter();
            let volumes = parts.filter_map(|(name, part)| match part {
                RestoreSource::Snapshot { node, .. } => Some((name.clone(), *node)),
                _ => None,
            });
            let volumes: BTreeMap<_, _> = volumes.collect();
            let taken = take(api, &source.stack, volumes, SnapshotCause::Copied).await?;
            for volume in &mut restore.volumes {
                if let RestoreSource::Snapshot { id, time, .. } = &mut volume.source {
                    id.clone_from(&taken.id);
                    *time = taken.taken_at;
                }
            }
        }
        Box::pin(operations::begin(api, request)).await
    }
}

struct Draft<'a> {
    api: &'a RequestContext,
    state: &'a State,
    /// The state with the restore's release.
    next: &'a State,
    stack: &'a str,
    source: &'a Source,
    targets: Targets<'a>,
    preview: ReleasePlan,
    restore: Restore,
}

impl Draft<'_> {
    fn plan_volumes(&mut self) -> Result<(), RequestError> {
        let (api, state, source) = (self.api, self.state, self.source);
        let conceal = |rejected| api.conceal_rejection(rejected);
        let pairs = self.targets.pairs(source).map_err(conceal)?;
        if pairs.is_empty() {
            let remedy = self.preview.rollback_to.map_or_else(String::new, |number| {
                format!(
                    ". Release {number} has other volumes, and `swarmr stack rollback {} --to {number}` \
                     returns to it with their present data",
                    self.stack
                )
            });
            return Err(RequestError::Conflict(format!(
                "stack {} writes to no volume that matches one of these: {}{remedy}",
                self.stack,
                list(source.parts.keys())
            )));
        }
        let kept = (self.targets.written.iter()).filter(|it| !pairs.contains_key(*it));
        let kept = Vec::from_iter(kept.cloned());
        if let Some(name) = kept.iter().find(|it| state.is_volume_lost(it)) {
            let problem = "it is lost, and the snapshot lacks it, so the stack could not serve. First use \
                           `swarmr volume failover`, `swarmr volume restore` or `swarmr volume release`";
            return Err(refused(name, problem.to_owned()).into());
        }
        if let Some(name) = kept.iter().find(|it| state.is_volume_unprepared(it)) {
            let problem = "it holds a copy that the on_copy jobs have not prepared, and the snapshot lacks it. \
                           Deploy with --data-from again, or first use `swarmr volume restore`";
            return Err(refused(name, problem.to_owned()).into());
        }
        self.restore.volumes = self.targets.place(&pairs, source).map_err(conceal)?;
        let volumes = self.restore.volumes.iter().map(|it| RestoredVolume {
            name: it.volume.clone(),
            node: state.volume_host(&it.volume, it.node),
            source: pairs.get(&it.volume).cloned().unwrap_or_default(),
        });
        self.preview.restore = Some(RestorePlan {
            snapshot: source.snapshot.clone(),
            volumes: volumes.collect(),
            losses: self.losses(&pairs),
        });
        self.note_other_data(&pairs, kept);
        Ok(())
    }

    fn losses(&self, pairs: &BTreeMap<String, String>) -> Vec<String> {
        let state = self.state;
        let Some(snapshot) = &self.source.snapshot else {
            let existing = pairs.keys();
            let existing = list(existing.filter(|it| !state.volume_holders(it).is_empty()));
            let loss = format!("these volumes lose all of their present data: {existing}");
            return Vec::from_iter((!existing.is_empty()).then_some(loss));
        };
        let mut losses = vec![format!(
            "these volumes lose what was written since {} ({}): {}",
            snapshot.time.whole_seconds(),
            age::ago(snapshot.time, self.api.control.now()).to_lowercase(),
            list(pairs.keys())
        )];
        for name in pairs.keys() {
            for service in self.targets.outside_writers(name) {
                losses.push(self.api.conceal(&format!(
                    "service {service} is not of this stack, but also loses what it has written to volume \
                     {name} since then"
                )));
            }
            let replica = state.surviving_snapshot(name);
            if let Some(time) = replica.filter(|it| *it > snapshot.time) {
                losses.push(format!(
                    "volume {name} loses its newer replica of {}, which `swarmr volume failover {name}` \
                     would use",
                    time.whole_seconds()
                ));
            }
        }
        losses
    }

    /// Names the data that will not be of the snapshot's instant.
    fn note_other_data(&mut self, pairs: &BTreeMap<String, String>, kept: Vec<String>) {
        let warnings = &mut self.preview.warnings;
        warnings.extend(self.source.warnings.iter().cloned());
        let parts = &self.source.parts;
        let (foreign, kept): (Vec<String>, Vec<String>) = kept
            .into_iter()
            .partition(|it| self.source.snapshot.is_some() && parts.contains_key(it));
        if !foreign.is_empty() {
            warnings.push(format!(
                "these volumes belong to another stack, so they keep their present data: {}",
                foreign.join(", ")
            ));
        }
        let mut kept = Vec::from_iter(kept.into_iter().map(|name| format!("volume {name}")));
        if self.source.snapshot.is_some() {
            let present = self.state.stack_volumes(self.stack).into_keys();
            let added =
                present.filter(|it| !parts.contains_key(it) && !self.targets.written.contains(it));
            kept.extend(added.map(|name| format!("volume {name}")));
        }
        kept.extend(self.next.stack_data(self.stack, &[]).left_out);
        if !kept.is_empty() {
            warnings.push(format!(
                "the snapshot lacks these, so they keep their present data: {}",
                kept.join(", ")
            ));
        }
        let saved = parts.keys().filter(|it| !foreign.contains(*it));
        let unused = list(saved.filter(|name| pairs.values().all(|it| it != *name)));
        if !unused.is_empty() {
            warnings.push(format!(
                "the stack has no use for these volumes of the snapshot, so they are left out: {unused}"
            ));
        }
    }

    /// Returns the migrations that run again together with the restore's release.
    fn plan_jobs(&mut self) -> BTreeSet<ServiceId> {
        let Some(snapshot) = &self.source.snapshot else {
            return self.plan_jobs_of_copy();
        };
        let saved_at = Some(snapshot.time);
        self.restore.warnings = newer_secrets(self.next, &self.targets.services, saved_at);
        let code = match self.preview.rollback_to {
            Some(number) => format!("the stack runs release {number}, which served on this data"),
            None => {
                let chosen = migrations(self.state, self.stack, saved_at);
                self.restore.warnings.extend(chosen.warnings);
                self.note_migrations(&chosen.rerun);
                self.restore.rerun = chosen.rerun;
                "the stack keeps its present release".to_owned()
            }
        };
        self.preview.notes.push(code);
        BTreeSet::new()
    }

    fn plan_jobs_of_copy(&mut self) -> BTreeSet<ServiceId> {
        let services = self.targets.services.iter();
        let first = services.filter(|it| it.spec.runs_on_copy());
        self.restore.first = first.map(|it| it.id).collect();
        let other = &self.source.stack;
        self.preview.notes.push(format!(
            "stack {other} pauses briefly for a snapshot, and is not changed"
        ));
        if self.restore.first.is_empty() {
            let note = format!("the servers get the data of stack {other} as it is");
            self.preview.notes.push(note);
        } else {
            let names = self.names(&self.restore.first);
            self.preview.notes.push(format!(
                "these jobs prepare the copy before the other services start on it: {names}"
            ));
        }
        self.restore.rerun = migrations(self.state, self.stack, None).rerun;
        let rerun = migrations(self.next, self.stack, None).rerun;
        self.note_migrations(&rerun);
        rerun
    }

    fn note_migrations(&mut self, jobs: &BTreeSet<ServiceId>) {
        if !jobs.is_empty() {
            let note = format!("these migrations run on the data: {}", self.names(jobs));
            self.preview.notes.push(note);
        }
    }

    fn names(&self, services: &BTreeSet<ServiceId>) -> String {
        let services = services.iter().filter_map(|id| self.next.service(*id));
        list(services.map(|it| &it.spec.name))
    }

    fn note_outage(&mut self) {
        if self.state.stack_services(self.stack).next().is_some() {
            let note = "all services stop while the data is replaced, and routes show the maintenance page";
            self.preview.notes.push(note.to_owned());
        }
        let failed_copy = self.state.unprepared_copy(self.stack);
        let services = self.targets.services.iter();
        let stopped = services.filter(|it| {
            it.stopped && failed_copy.is_none_or(|copy| !copy.stopped.contains(&it.id))
        });
        let stopped = list(stopped.map(|it| &it.spec.name));
        if !stopped.is_empty() {
            self.restore.warnings.push(format!(
                "these services are stopped, and stay so until `swarmr service start`: {stopped}"
            ));
        }
    }

    fn finish(self) -> (ReleasePlan, Restore) {
        let (mut preview, restore) = (self.preview, self.restore);
        preview.warnings.extend(restore.warnings.iter().cloned());
        let described = serde_json::to_vec(&(&preview.digest, &restore.volumes));
        preview.digest = payload_digest(&described.unwrap_or_default()).hex();
        (preview, restore)
    }
}

fn list<'a>(names: impl Iterator<Item = &'a String>) -> String {
    Vec::from_iter(names.map(String::as_str)).join(", ")
}
