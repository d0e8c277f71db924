//! One event for each release, volume operation and failed run of a job, when it has ended. Performs no I/O.
//!
//! Each has what a person on call needs first: who began it, its outcome, the cause of a failure, and
//! where to look. A release that is rolled back ends with its rollback.

use swarmr_api_types::uri::encode;
use swarmr_api_types::{Event, UI_PATH, host_of, join_host_port};
use swarmr_spec::Timestamp;
use swarmr_spec::service::Labels;
use swarmr_state::objects::job::{Cause, End, Outcome, Run};
use swarmr_state::objects::release::{Release, ReleaseStatus};
use swarmr_state::objects::volume::{VolumeOperation, Work};
use swarmr_state::{Feature, Service, State};

use super::changes::{JOB, OPERATION, RELEASE, new_event};
use super::conceal::conceal;

/// The attribute with the type of the event that reports this one's outcome too.
pub(crate) const PART_OF: &str = "partOf";
pub(crate) const ROLLED_BACK: &str = "rolledBack";
pub(crate) const FAILED: &str = ReleaseStatus::Failed.word();
const OPERATIONS: &str = "swarmr operation ls";

/// Attributes without empty values.
#[derive(Default)]
struct Attributes(Labels);

impl Attributes {
    fn set(&mut self, key: &str, value: impl Into<String>) {
        let value = value.into();
        if !value.is_empty() {
            self.0.insert(key.to_owned(), value);
        }
    }

    fn set_commit(&mut self, release: &Release) {
        if let Some(git) = &release.source.git {
            self.set("commit", git.short());
        }
    }

    /// Links to a page of the web UI, if other computers can reach it, or else names the command that
    /// shows the same.
    fn set_link(&mut self, page: &[&str], command: &str, state: &State) {
        if let Some(link) = ui_link(page, state) {
            self.set("link", link);
        } else {
            self.set("next", command);
        }
    }
}

/// Returns the URL of a page of the web UI, if other computers can reach it.
pub(super) fn ui_link(page: &[&str], state: &State) -> Option<String> {
    let remote = state.cluster()?.spec.remote_api()?;
    let mut names = remote.names.iter().map(String::as_str);
    let name = state
        .ui_host()
        .or_else(|| names.find(|it| !it.contains('*')));
    let manager = state.managers().find(|it| it.responds());
    let host = name.or(manager.map(|it| host_of(&it.addr)))?;
    let server = join_host_port(host, remote.port);
    let page = page.iter().map(|it| format!("/{}", encode(it)));
    let page = Vec::from_iter(page).concat();
    Some(format!("https://{server}{UI_PATH}{page}"))
}

pub(super) fn between(previous: &State, state: &State) -> Vec<Event> {
    let mut events = releases(previous, state);
    let ended = state.operations_ended_since(previous);
    events.extend(ended.map(|it| of_operation(it, previous, state)));
    events.extend(failed_runs(previous, state));
    events
}

fn releases(previous: &State, state: &State) -> Vec<Event> {
    let has_ended = |release: &Release| release.outcome.is_some() && release.progress.is_none();
    let mut events = Vec::new();
    for (old, new) in state.changed_stack_histories(previous) {
        if let Some(new) = new {
            for release in new.releases.iter().filter(|it| has_ended(it)) {
                let known = old.and_then(|it| it.release(release.number));
                if known.is_none_or(|it| !has_ended(it)) {
                    events.extend(of_release(&new.stack, release, state));
                }
            }
        } else if let Some(active) = old.and_then(|it| previous.active_release(&it.stack)) {
            // The rollback of a first release may leave nothing of the stack, not even its history.
            let mut release = active.release.clone();
            release.was_rolled_back = true;
            release.meta.updated_at = state.clock();
            events.extend(of_release(active.stack, &release, state));
        }
    }
    events
}

fn of_release(stack: &str, release: &Release, state: &State) -> Option<Event> {
    let outcome = release.outcome.as_ref()?;
    let number = release.number.to_string();
    let specs = Vec::from_iter(release.services.iter().map(|it| &*it.spec));
    let mut attributes = Attributes::default();
    attributes.set("name", stack);
    attributes.set("release", number.as_str());
    attributes.set("since", release.meta.created_at.to_string());
    attributes.set("by", release.author.as_str());
    attributes.set("outcome", outcome.status.word());
    attributes.set("cause", conceal(&outcome.message, &specs, state));
    attributes.set_commit(release);
    let history = format!("swarmr stack history {stack}");
    attributes.set_link(&["stacks", stack, "releases", &number], &history, state);
    if let Some(to) = release.rollback_to {
        attributes.set("to", to.to_string());
    }
    if outcome.status == ReleaseStatus::Failed {
        attributes.set(ROLLED_BACK, release.was_rolled_back.to_string());
        attributes.set("next", history);
    }
    if let Some(failure) = &release.failure {
        attributes.set("service", failure.service.as_str());
        attributes.set("next", format!("swarmr service logs {}", failure.service));
    }
    let restore = state.operations().find(|it| {
        it.release_number == Some(release.number)
            && it.spec.stacks.contains(stack)
            && it.requested_at <= release.meta.created_at
            && it.since >= release.meta.created_at
    });
    if let Some(restore) = restore {
        attributes.set("restored", list(&restore.replaced));
    }
    let action = match release.rollback_to {
        Some(_) => "rollback",
        None if release.is_rotation => "rotate",
        None => "deploy",
    };
    let at = if state.supports(Feature::ReleaseEnds)
        && release.meta.updated_at > release.meta.created_at
    {
        release.meta.updated_at
    } else {
        state.clock()
    };
    Some(new_event(
        RELEASE,
        action,
        stack.to_owned(),
        at,
        attributes.0,
    ))
}

fn of_operation(operation: &VolumeOperation, previous: &State, state: &State) -> Event {
    let spec = &operation.spec;
    let volumes = spec.work.volumes();
    let name = volumes.first().map_or("", String::as_str);
    let mut attributes = Attributes::default();
    attributes.set("name", name);
    attributes.set("volumes", list(&volumes));
    attributes.set("since", operation.requested_at.to_string());
    attributes.set("by", spec.author.as_str());
    attributes.set("outcome", ReleaseStatus::Succeeded.word());
    attributes.set_link(&["volumes", name], OPERATIONS, state);
    if let Some(release) = spec.stacks.iter().find_map(|it| state.newest_release(it)) {
        attributes.set_commit(release);
    }
    let mut causes = Vec::new();
    let saved_at: Option<Timestamp> = match &spec.work {
        Work::Restore(restore) => restore
            .volumes
            .iter()
            .filter_map(|it| it.source.time())
            .min(),
        Work::Failover { groups, .. } => {
            if spec.author.is_empty()
                && let Some(group) = groups.first()
            {
                attributes.set("by", "automatic failover");
                causes.push(format!(
                    "node {} has failed",
                    previous.volume_host(name, group.from)
                ));
            }
            groups.iter().map(|it| it.snapshot_at).min()
        }
        Work::Archive { .. } | Work::Move { .. } => None,
    };
    if let Some(at) = saved_at {
        attributes.set("snapshot", at.whole_seconds().to_string());
    }
    if let Some(error) = &operation.error {
        let members = operation.members.services.keys();
        let specs = Vec::from_iter(members.filter_map(|id| Some(&*state.service(*id)?.spec)));
        causes.push(conceal(error, &specs, state));
        attributes.set(
            "outcome",
            if operation.is_cancelled {
                "cancelled"
            } else {
                FAILED
            },
        );
        attributes.set("next", OPERATIONS);
    }
    attributes.set("cause", causes.join("; "));
    if operation.release_number.is_some() {
        attributes.set(PART_OF, RELEASE);
    }
    let id = operation.id.to_string();
    new_event(
        OPERATION,
        spec.work.noun(),
        id,
        operation.since,
        attributes.0,
    )
}

fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(", ")
}

fn failed_runs(previous: &State, state: &State) -> Vec<Event> {
    let mut events = Vec::new();
    for (old, new) in state.changed_services(previous) {
        let Some((service, job)) = new.and_then(|it| Some((it, it.job.as_ref()?))) else {
            continue;
        };
        for run in job.runs() {
            let known = old.and_then(|it| it.job.as_ref()?.run(run.number)?.end.as_ref());
            if let Some(end) = &run.end
                && end.outcome == Outcome::Failed
                && known.is_none_or(|it| it.outcome != Outcome::Failed)
            {
                let mut attributes = of_run(service, run, end, state);
                let owner = [previous, state]
                    .into_iter()
                    .find_map(|it| owner(service, run, it));
                attributes.set(PART_OF, owner.unwrap_or_default());
                events.push(new_event(
                    JOB,
                    "fail",
                    service.id.to_string(),
                    end.at,
                    attributes.0,
                ));
            }
        }
    }
    events
}

fn of_run(service: &Service, run: &Run, end: &End, state: &State) -> Attributes {
    let name = service.name();
    let spec = service.spec_at(run.spec_version).unwrap_or(&service.spec);
    let release = spec.stack().and_then(|it| state.newest_release(it));
    let mut attributes = Attributes::default();
    attributes.set("name", name);
    attributes.set("run", run.number.to_string());
    attributes.set("outcome", FAILED);
    attributes.set("cause", conceal(&end.err, &[&**spec], state));
    let logs = format!("swarmr service logs {name}");
    attributes.set_link(&["services", name], &logs, state);
    attributes.set("next", logs);
    if let Some(release) = release {
        attributes.set_commit(release);
    }
    let id = service.id.to_string();
    let records = state.trail().after(0).map(|it| &it.record);
    let writes =
        records.filter(|it| it.object == id && it.refused.is_none() && it.at == run.started_at);
    let by = match run.cause {
        Cause::Due(_) => Some("its schedule"),
        _ => writes
            .last()
            .map(|it| it.by.as_str())
            .or(release.map(|it| it.author.as_str())),
    };
    attributes.set("by", by.unwrap_or_default());
    attributes
}

/// Returns the type of the event of the release or operation that has started a run, and judges it.
fn owner(service: &Service, run: &Run, state: &State) -> Option<&'static str> {
    if matches!(run.cause, Cause::Due(_)) {
        return None;
    }
    if state.memberships(service.id).next().is_some() {
        return Some(OPERATION);
    }
    let release = state.newest_release(service.spec.stack()?)?;
    let is_awaited = release
        .progress
        .as_ref()
        .is_some_and(|it| it.changed.contains(&service.id));
    // The verdict may precede the end of the run.
    let is_blamed = release
        .failure
        .as_ref()
        .is_some_and(|it| it.service == service.name())
        && !matches!(run.cause, Cause::Requested(_))
        && release
            .service(service.name())
            .is_some_and(|it| it.revision == service.revision());
    (is_awaited || is_blamed).then_some(RELEASE)
}
