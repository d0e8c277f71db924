//! Lists the snapshots of a stack, and chooses the one that a restore reads.

use std::collections::BTreeMap;

use swarmr_api_types::stack_restore::{RestoredCode, Snapshot};
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::objects::release::{Release, ReleaseStatus};
use swarmr_state::objects::stack_snapshot::{SnapshotCause, StackSnapshot};
use swarmr_state::objects::volume::RestoreSource;
use swarmr_state::{Feature, State};

use crate::backups::Selector;
use crate::request::{RequestContext, RequestError};
use crate::snapshots;
use crate::volumes::stored_snapshots::{StoredSnapshot, stored_snapshots};

const MID_RELEASE: &str = "was taken after the job of a release had started and before a release succeeded, so its data may be half migrated";

/// The data that a user asks for.
#[derive(Debug, Clone, Copy)]
pub enum Wanted<'a> {
    /// What the last release began with, or the last that followed release `to`.
    BeforeRelease { to: Option<u64> },
    /// Without a destination, it is chosen among the nodes' snapshots and the volumes' own backups.
    Selected {
        selector: Selector<'a>,
        destination: Option<&'a str>,
    },
    /// The present data of another stack.
    CopyOf(&'a str),
}

/// The data that a restore reads.
#[derive(Debug, Clone)]
pub struct Source {
    pub(super) stack: String,
    /// `None` for a copy, whose parts lack the ID and the time until it takes one.
    pub(super) snapshot: Option<Snapshot>,
    /// By the names of the saved volumes.
    pub(super) parts: BTreeMap<String, RestoreSource>,
    pub(super) warnings: Vec<String>,
}

impl Source {
    fn kept(state: &State, snapshot: &StackSnapshot) -> Self {
        Self {
            stack: snapshot.stack.clone(),
            snapshot: Some(describe_kept(state, snapshot)),
            parts: parts_on_nodes(&snapshot.volumes, &snapshot.id, snapshot.taken_at),
            warnings: Vec::new(),
        }
    }

    fn stored(stack: &str, snapshot: &StoredSnapshot) -> Self {
        let parts = snapshot.backups.iter().map(|(volume, id)| {
            let part = RestoreSource::Backup {
                destination: snapshot.destination_of(volume).to_owned(),
                volume: volume.clone(),
                id: id.clone(),
                time: snapshot.time,
            };
            (volume.clone(), part)
        });
        Self {
            stack: stack.to_owned(),
            snapshot: Some(describe_stored(snapshot)),
            parts: parts.collect(),
            warnings: Vec::new(),
        }
    }

    /// Returns the release to bring back with the data. Unless `code` requires it, one that has not
    /// succeeded does not count.
    pub fn release<'a>(
        &self,
        state: &'a State,
        code: Option<RestoredCode>,
        now: Timestamp,
    ) -> Result<Option<&'a Release>, RequestError> {
        let number = self.snapshot.as_ref().and_then(|it| it.release);
        let history = state.stack_history(&self.stack);
        let release = number.and_then(|number| Some(&**history?.release(number)?));
        let has_succeeded =
            |it: &&Release| state.release_outcome(it, now).status == ReleaseStatus::Succeeded;
        match (code, &self.snapshot) {
            (Some(RestoredCode::Snapshot), Some(snapshot)) if release.is_none() => {
                Err(RequestError::Conflict(format!(
                    "the history of stack {0} lacks the release of snapshot {1}, so nothing was changed; \
                     `swarmr stack restore {0} --id {1} --code current` restores only the data",
                    self.stack, snapshot.id
                )))
            }
            (Some(RestoredCode::Snapshot), _) => Ok(release),
            (Some(RestoredCode::Current), _) => Ok(None),
            (None, _) => Ok(release.filter(has_succeeded)),
        }
    }
}

/// Lists the snapshots that the nodes keep, newest first.
pub async fn list_kept(api: &RequestContext, stack: &str) -> Result<Vec<Snapshot>, RequestError> {
    let state = api.read().await?;
    let kept = state.stack_snapshots(stack);
    if kept.is_empty() && state.stack_services(stack).next().is_none() {
        return Err(no_stack(stack));
    }
    Ok(Vec::from_iter(
        kept.iter().rev().map(|it| describe_kept(&state, it)),
    ))
}

/// Lists the snapshots in a destination, or in those of the stack's volumes, newest first.
pub async fn list_stored(
    api: &RequestContext,
    stack: &str,
    destination: Option<&str>,
) -> Result<Vec<Snapshot>, RequestError> {
    api.authorize_stack(stack, &*api.read_unrestricted().await?)?;
    let stored = stored_snapshots(api, stack, destination).await?;
    Ok(stored.iter().rev().map(describe_stored).collect())
}

/// Takes a snapshot that the nodes keep.
pub async fn take_snapshot(api: &RequestContext, stack: &str) -> Result<Snapshot, RequestError> {
    let volumes = readable_volumes(api, stack).await?;
    let taken = take(api, stack, volumes, SnapshotCause::Requested).await?;
    Ok(describe_kept(&api.control.local_state(), &taken))
}

pub(super) async fn take(
    api: &RequestContext,
    stack: &str,
    volumes: BTreeMap<String, NodeId>,
    cause: SnapshotCause,
) -> Result<StackSnapshot, RequestError> {
    let origin = (api.here()).map(|here| api.new_write(None).origin(&api.caller, here));
    let taking = snapshots::take(&*api.control, stack, volumes, cause, origin);
    Box::pin(taking).await.map_err(|error| {
        let reason = api.conceal(&error.to_string());
        RequestError::Conflict(format!("cannot take a snapshot of stack {stack}: {reason}"))
    })
}

/// Returns what a snapshot of the stack covers, if the caller may read all of it and pause its writers.
async fn readable_volumes(
    api: &RequestContext,
    stack: &str,
) -> Result<BTreeMap<String, NodeId>, RequestError> {
    let state = api.read_unrestricted().await?;
    api.authorize_stack(stack, &state)?;
    check_level(&state)?;
    let volumes = covered_volumes(&state, stack)?;
    api.check_policy(|policy| volumes.keys().try_for_each(|it| policy.change_volume(it)))
        .await?;
    Ok(volumes)
}

/// Like [`readable_volumes`], but an admin's grant to the namespace of `target` is enough.
async fn copied_volumes(
    api: &RequestContext,
    state: &State,
    source: &str,
    target: &str,
) -> Result<BTreeMap<String, NodeId>, RequestError> {
    let prefix = format!("{target}_");
    let namespace = state.namespace(state.namespace_of(&prefix));
    if namespace.is_some_and(|it| it.spec.copy_sources.iter().any(|it| it == source)) {
        return covered_volumes(state, source);
    }
    readable_volumes(api, source).await
}

fn covered_volumes(state: &State, stack: &str) -> Result<BTreeMap<String, NodeId>, RequestError> {
    if state.stack_services(stack).next().is_none() {
        return Err(no_stack(stack));
    }
    let volumes = state.stack_volumes(stack);
    if volumes.is_empty() {
        return Err(RequestError::Conflict(format!(
            "stack {stack} has no volume that a snapshot can cover"
        )));
    }
    Ok(volumes)
}

/// Chooses the data for `stack`, and authorizes reading it.
pub async fn choose(
    api: &RequestContext,
    stack: &str,
    wanted: Wanted<'_>,
) -> Result<Source, RequestError> {
    let state = api.read_unrestricted().await?;
    api.authorize_stack(stack, &state)?;
    check_level(&state)?;
    let source = match wanted {
        Wanted::CopyOf(other) if other == stack => {
            return Err(RequestError::Invalid(format!(
                "stack {stack} cannot copy its own data"
            )));
        }
        Wanted::CopyOf(other) => Source {
            stack: other.to_owned(),
            snapshot: None,
            parts: parts_on_nodes(
                &copied_volumes(api, &state, other, stack).await?,
                "",
                Timestamp::default(),
            ),
            warnings: Vec::new(),
        },
        _ if state.stack_services(stack).next().is_none() => {
            return Err(RequestError::NotFound(format!(
                "stack {stack} has no services; deploy it, and then restore its data"
            )));
        }
        Wanted::BeforeRelease { to } => {
            let snapshot = before_release(&state, stack, to)?;
            check_not_retry(&state, snapshot)?;
            Source::kept(&state, snapshot)
        }
        Wanted::Selected {
            selector,
            destination,
        } => select(api, &state, stack, selector, destination).await?,
    };
    match &source.snapshot {
        Some(Snapshot { id, problem, .. }) if !problem.is_empty() => {
            Err(RequestError::Conflict(format!(
                "snapshot {id} cannot be restored: {problem}; {}",
                list_hint(stack)
            )))
        }
        _ => Ok(source),
    }
}

fn before_release<'a>(
    state: &'a State,
    stack: &str,
    to: Option<u64>,
) -> Result<&'a StackSnapshot, RequestError> {
    let missing = |problem: String| {
        RequestError::NotFound(format!(
            "{problem}, so nothing was changed. Without --data, only the code returns; {}",
            list_hint(stack)
        ))
    };
    let history = state.stack_history(stack);
    if let Some(to) = to {
        let mut kept = state.stack_snapshots(stack).iter();
        let found =
            kept.rfind(|it| it.cause == SnapshotCause::BeforeRelease && it.release == Some(to));
        return found.ok_or_else(|| {
            missing(format!(
                "stack {stack} keeps no snapshot from the end of release {to}"
            ))
        });
    }
    let last = history.and_then(|it| it.last_change());
    let last = last.ok_or_else(|| missing(format!("stack {stack} has no releases")))?;
    let number = last.number;
    let id = last.snapshot.as_ref();
    if let Some((first, earlier)) = state.first_attempt(stack) {
        let earlier = format!("{} (release {first})", choice(earlier, "first"));
        let later = id.and_then(|id| state.stack_snapshot(stack, id));
        let later = later.map_or_else(
            || format!("no snapshot from just before release {number} is kept"),
            |it| format!("{} (release {number})", choice(it, "last")),
        );
        return Err(RequestError::Conflict(format!(
            "release {number} of stack {stack} follows an unsuccessful release, which may have damaged the data, \
             so nothing was changed. Choose how far to go back: {earlier}; {later}"
        )));
    }
    let id = id.ok_or_else(|| {
        missing(format!(
            "release {number} of stack {stack} took no snapshot"
        ))
    })?;
    state.stack_snapshot(stack, id).ok_or_else(|| {
        missing(format!(
            "the snapshot before release {number} of stack {stack} is no longer kept"
        ))
    })
}

/// Refuses what a retry began with. Only the user knows whether that or the older data is worth more.
fn check_not_retry(state: &State, snapshot: &StackSnapshot) -> Result<(), RequestError> {
    if !snapshot.is_mid_release {
        return Ok(());
    }
    let StackSnapshot { id, stack, .. } = snapshot;
    let kept = state.stack_snapshots(stack).iter();
    let earlier = kept.take_while(|it| it.id != *id);
    let first = earlier
        .filter(|it| {
            it.cause == SnapshotCause::BeforeRelease
                && it.release == snapshot.release
                && !it.is_mid_release
        })
        .last();
    let first = first.map_or_else(|| list_hint(stack), |it| choice(it, "first"));
    Err(RequestError::Conflict(format!(
        "snapshot {id} {MID_RELEASE}, and nothing was changed. Choose how far to go back: {first}; {}",
        choice(snapshot, "last")
    )))
}

fn choice(snapshot: &StackSnapshot, attempt: &str) -> String {
    format!(
        "`swarmr stack restore {} --id {}` returns to {}, before the {attempt} attempt",
        snapshot.stack,
        snapshot.id,
        snapshot.taken_at.whole_seconds()
    )
}

async fn select(
    api: &RequestContext,
    state: &State,
    stack: &str,
    selector: Selector<'_>,
    destination: Option<&str>,
) -> Result<Source, RequestError> {
    let kept = state.stack_snapshots(stack).iter();
    let kept = kept.filter(|_| destination.is_none());
    let kept = Vec::from_iter(kept.map(|it| Source::kept(state, it)));
    // This must work while a destination is unreachable.
    let is_named =
        |snapshot: &Snapshot| selector == Selector::Id(&snapshot.id) && snapshot.problem.is_empty();
    let mut sources = kept.iter();
    if let Some(named) = sources.find(|it| it.snapshot.as_ref().is_some_and(is_named)) {
        return Ok(named.clone());
    }
    let mut stored = match stored_snapshots(api, stack, destination).await {
        Ok(stored) => stored,
        Err(RequestError::Backup { kind, mut message }) if !kept.is_empty() => {
            message.push_str("; --id with the whole ID restores a snapshot that the nodes keep");
            return Err(RequestError::Backup { kind, message });
        }
        Err(error) => return Err(error),
    };
    if selector == Selector::Newest(None) {
        stored.retain(|it| !it.is_discarded);
    }
    let mut sources = Vec::from_iter(stored.iter().map(|it| Source::stored(stack, it)));
    sources.extend(kept);
    let snapshots = Vec::from_iter(sources.iter().filter_map(|it| it.snapshot.as_ref()));
    let (position, warnings) = pick(&snapshots, selector)
        .map_err(|problem| RequestError::NotFound(format!("{problem}; {}", list_hint(stack))))?;
    Ok(Source {
        warnings,
        ..sources.swap_remove(position)
    })
}

/// Returns the position of the selected snapshot, and a warning for each better one that is unusable. Of
/// equals, the last wins.
fn pick(snapshots: &[&Snapshot], selector: Selector<'_>) -> Result<(usize, Vec<String>), String> {
    let mut matching = Vec::from_iter(snapshots.iter().copied().enumerate());
    matching.retain(|(_, it)| match selector {
        Selector::Id(prefix) => it.id.starts_with(prefix),
        // What a restore has replaced may be only some of the volumes, and was unwanted.
        Selector::Newest(time) => {
            it.cause != Some(SnapshotCause::Replaced) && time.is_none_or(|time| it.time <= time)
        }
    });
    matching.sort_by_key(|(_, it)| it.time);
    let Some(&(best, newest)) = matching.last() else {
        return Err(match selector {
            Selector::Id(prefix) => format!("no snapshot has the ID {prefix}"),
            Selector::Newest(Some(time)) => {
                format!("no snapshot is as old as {}", time.whole_seconds())
            }
            Selector::Newest(None) => "the stack has no snapshot".to_owned(),
        });
    };
    if let Selector::Id(prefix) = selector
        && matching.iter().any(|(_, it)| it.id != newest.id)
    {
        return Err(format!("the IDs of several snapshots begin with {prefix}"));
    }
    let skips_mid_release = selector == Selector::Newest(None);
    let mut warnings = Vec::new();
    // A long time after a failed release has many of them.
    let mut newest_skipped = None;
    for (position, snapshot) in matching.into_iter().rev() {
        let Snapshot { id, problem, .. } = snapshot;
        if !problem.is_empty() {
            warnings.push(format!(
                "snapshot {id} is newer, but cannot be restored: {problem}"
            ));
        } else if snapshot.mid_release && skips_mid_release {
            newest_skipped = newest_skipped.or(Some(id));
        } else if let Some(newest) = newest_skipped {
            return Err(format!(
                "snapshot {newest} is the newest, but {MID_RELEASE}; --id {newest} restores it, and --id {id} \
                 the last one before"
            ));
        } else {
            warnings.extend(
                snapshot
                    .mid_release
                    .then(|| format!("snapshot {id} {MID_RELEASE}")),
            );
            return Ok((position, warnings));
        }
    }
    match newest_skipped {
        Some(id) => Err(format!(
            "each usable snapshot {MID_RELEASE}; --id {id} restores the newest"
        )),
        None => Ok((best, Vec::new())),
    }
}

fn parts_on_nodes(
    volumes: &BTreeMap<String, NodeId>,
    id: &str,
    time: Timestamp,
) -> BTreeMap<String, RestoreSource> {
    let parts = volumes.iter().map(|(volume, node)| {
        let part = RestoreSource::Snapshot {
            id: id.to_owned(),
            volume: volume.clone(),
            node: *node,
            time,
        };
        (volume.clone(), part)
    });
    parts.collect()
}

fn describe_kept(state: &State, snapshot: &StackSnapshot) -> Snapshot {
    let problem = snapshot.volumes.iter().find_map(|(volume, id)| {
        let node = state.node(*id).filter(|it| !it.status.has_left());
        let Some(node) = node else {
            return Some(format!("the node that kept volume {volume} is gone"));
        };
        let hostname = &node.description.hostname;
        if !node.responds() {
            return Some(format!("node {hostname} does not respond"));
        }
        (state.snapshot_part(snapshot, volume).is_none())
            .then(|| format!("node {hostname} no longer keeps its part of volume {volume}"))
    });
    Snapshot {
        id: snapshot.id.clone(),
        time: snapshot.taken_at,
        cause: Some(snapshot.cause),
        release: snapshot.release,
        mid_release: snapshot.is_mid_release,
        destination: String::new(),
        volumes: snapshot.volumes.keys().cloned().collect(),
        problem: problem.unwrap_or_default(),
    }
}

fn describe_stored(snapshot: &StoredSnapshot) -> Snapshot {
    Snapshot {
        id: snapshot.id.clone(),
        time: snapshot.time,
        release: snapshot.release,
        mid_release: snapshot.is_mid_release,
        destination: snapshot.destination.clone(),
        volumes: snapshot.backups.keys().cloned().collect(),
        ..Snapshot::default()
    }
}

fn check_level(state: &State) -> Result<(), RequestError> {
    if state.supports(Feature::VolumeOperations) && state.supports(Feature::StackSnapshots) {
        return Ok(());
    }
    Err(RequestError::Conflict(
        "the snapshots of stacks need format level 6; upgrade all managers, and run \
         \"swarmr update --hold-level=false\""
            .to_owned(),
    ))
}

fn no_stack(stack: &str) -> RequestError {
    RequestError::NotFound(format!(
        "stack {stack} not found; `swarmr stack ls` lists the stacks"
    ))
}

fn list_hint(stack: &str) -> String {
    format!("`swarmr stack snapshot ls {stack}` lists what `swarmr stack restore` can bring back")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(id: &str, time: i64, cause: Option<SnapshotCause>, problem: &str) -> Snapshot {
        Snapshot {
            id: id.to_owned(),
            time: Timestamp(time),
            cause,
            problem: problem.to_owned(),
            ..Snapshot::default()
        }
    }

    #[test]
    fn data_from_the_middle_of_a_release_is_never_the_default() {
        let mid_release = |id, time, cause| Snapshot {
            mid_release: true,
            ..snapshot(id, time, cause, "")
        };
        let before = snapshot("before", 10, Some(SnapshotCause::BeforeRelease), "");
        let backup = mid_release("backup", 20, None);
        let retry = mid_release("retry", 30, Some(SnapshotCause::BeforeRelease));
        let all = [&before, &backup, &retry];
        for (selector, expected, warning) in [
            (Selector::Newest(Some(Timestamp(25))), 1, "half migrated"),
            (Selector::Id("retry"), 2, "half migrated"),
        ] {
            let (position, warnings) = pick(&all, selector).unwrap();
            assert_eq!((position, warnings.len()), (expected, 1));
            assert!(warnings[0].contains(warning), "{warnings:?}");
        }
        let refusal = pick(&all, Selector::Newest(None)).unwrap_err();
        assert!(
            refusal.contains("--id retry restores it, and --id before"),
            "{refusal}"
        );
        let refusal = pick(&all[1..], Selector::Newest(None)).unwrap_err();
        assert!(refusal.contains("--id retry"), "{refusal}");
    }

    #[test]
    fn a_time_selects_the_newest_usable_snapshot_and_an_id_any() {
        let all = [
            snapshot("a1", 10, None, ""),
            snapshot("a2", 30, None, ""),
            snapshot("b", 20, Some(SnapshotCause::BeforeRelease), ""),
            snapshot("c", 40, Some(SnapshotCause::Requested), "its node is gone"),
            snapshot("d", 50, Some(SnapshotCause::Replaced), ""),
        ];
        let all = Vec::from_iter(&all);
        let picked = |selector| {
            let (position, warnings) = pick(&all, selector)?;
            Ok::<_, String>((all[position].id.as_str(), warnings.len()))
        };
        let before = |time| Selector::Newest(Some(Timestamp(time)));
        assert_eq!(picked(before(29)), Ok(("b", 0)));
        assert_eq!(picked(before(30)), Ok(("a2", 0)));
        assert_eq!(picked(Selector::Newest(None)), Ok(("a2", 1)));
        assert_eq!(picked(Selector::Id("d")), Ok(("d", 0)));
        assert_eq!(picked(Selector::Id("c")), Ok(("c", 0)));
        assert!(picked(before(9)).unwrap_err().contains("as old as"));
        assert!(picked(Selector::Id("a")).unwrap_err().contains("several"));
    }
}
