//! Background work. Every manager first creates the built-in objects. The leader then runs a pass
//! whenever the state has changed: each step is a function of the state that yields writes.

pub(crate) mod bootstrap;
mod claims;
mod contents;
mod expiry;
mod owners;
mod pass;
mod replication_controllers;
mod services;
mod settled;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use swarmr_control::compute;
use swarmr_control::request::WriteError;
use swarmr_state::{DocumentWrite, State};
use tokio::time::{Instant, sleep, timeout};

use self::pass::Pass;
use self::settled::Settled;
use crate::api::{Api, Bootstrap};
use crate::store::{dry_run_op, operation};

/// The shortest pause between two passes, however often the state changes.
const PASS_INTERVAL: Duration = Duration::from_millis(50);
/// A pause is at least so many times as long as computing the pass took.
const PAUSE_FACTOR: u32 = 10;
/// The longest pause of a follower. It can become the leader without a change of the state.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The longest delay before the nodes are asked again to delete a volume. It doubles from `RETRY_DELAY`,
/// because a release that is installed again cannot create its claim until the old one is gone.
const VOLUME_RETRY: Duration = Duration::from_secs(30);
/// Maximum number of documents in one log entry, and of their bytes.
const BATCH: usize = 128;
const BATCH_BYTES: usize = 512 << 10;
/// For how many log entries the last state without work is kept in memory.
const SETTLED_ENTRIES_MAX: u64 = 1_000;
/// Debug builds check a pass against a full one, in clusters of up to this many documents.
const CHECKED_DOCUMENTS_MAX: usize = 200;

const ACTIVITY: &str = "maintaining Kubernetes objects";

/// The next attempt to delete a volume.
struct VolumeRetry {
    due: Instant,
    delay: Duration,
}

/// Creates the built-in objects, for which the requests of a listener wait.
pub(crate) async fn prepare(api: Arc<Api>) {
    while let Err(error) = bootstrap::run(&api).await {
        let why = error.to_string();
        let failing = Bootstrap::Failing(why.clone());
        if api.bootstrap.send_replace(failing.clone()) != failing {
            tracing::warn!(why, "cannot create the built-in Kubernetes objects");
        }
        sleep(RETRY_DELAY).await;
    }
    api.bootstrap.send_replace(Bootstrap::Done);
}

/// Runs passes whenever the API is on. This does not depend on the listener, because the other
/// managers still serve the API if the leader cannot bind its port.
pub(crate) async fn run(api: Arc<Api>) {
    let mut states = api.context.control.watch_state();
    while states.wait_for(|it| is_enabled(it)).await.is_ok() {
        // A listener is about to create them, and racing it would leave rejections in the audit log.
        let created = async {
            states
                .wait_for(|it| bootstrap::has_objects(it))
                .await
                .is_ok()
        };
        let _ = timeout(FOLLOWER_INTERVAL, created).await;
        Box::pin(run_while_enabled(&api)).await;
        api.context
            .control
            .conditions()
            .record_attempt(ACTIVITY, None);
    }
}

fn is_enabled(state: &State) -> bool {
    state
        .cluster()
        .is_some_and(|it| it.spec.kubernetes_api().is_some())
}

async fn run_while_enabled(api: &Api) {
    let mut states = api.context.control.watch_state();
    let mut volumes_tried = BTreeMap::new();
    let mut settled = None;
    let mut settled_services = None;
    loop {
        // `run` reads the same channel, so that it does not start this again at once.
        if !is_enabled(&states.borrow_and_update()) {
            return;
        }
        let leader = api.context.control.consensus().leader;
        if leader.is_none() || leader != api.context.here() {
            api.context
                .control
                .conditions()
                .record_attempt(ACTIVITY, None);
            settled = None;
            settled_services = None;
            sleep(FOLLOWER_INTERVAL).await;
            continue;
        }
        let (pause, wake_after) =
            run_leader_pass(api, &mut volumes_tried, &mut settled, &mut settled_services).await;
        sleep(pause).await;
        if let Ok(Err(_)) = timeout(wake_after, states.changed()).await {
            return;
        }
    }
}

/// Runs one pass. Returns the pause before the next one, and how long that may wait for a change.
async fn run_leader_pass(
    api: &Api,
    volumes_tried: &mut BTreeMap<String, VolumeRetry>,
    settled: &mut Option<Settled>,
    settled_services: &mut Option<Arc<State>>,
) -> (Duration, Duration) {
    let mut failure = bootstrap::run(api)
        .await
        .err()
        .map(|error| error.to_string());
    let state = api.local_state();
    let registry = api.registry(&state);
    let earlier = settled.take();
    let mut pass = Pass::new(&state, &registry, api.context.control.cluster_time(&state));
    let started = Instant::now();
    pass.settled = earlier.as_ref().map(|earlier| &*earlier.state);
    let idle_until = earlier
        .as_ref()
        .filter(|earlier| earlier.holds_in(&state))
        .map(|earlier| earlier.until);
    let are_services_settled = compute::in_place(|| {
        if idle_until.is_none() {
            run_steps(&mut pass);
            expiry::remove_expired(&mut pass);
        }
        services::refresh(&mut pass, settled_services.as_deref())
    });
    *settled_services = are_services_settled.then(|| state.clone());
    let until = idle_until.unwrap_or(started + pass.wake_after);
    *settled = if pass.writes.is_empty() && pass.unused_claims.is_empty() && !pass.has_failures {
        debug_assert!(
            !has_missed_work(&pass),
            "maintenance skipped work at index {}",
            state.index()
        );
        Some(Settled {
            state: state.clone(),
            until,
        })
    } else {
        // The steps run again, but only for what has changed since.
        earlier
            .as_ref()
            .filter(|earlier| state.index() < earlier.state.index() + SETTLED_ENTRIES_MAX)
            .map(|earlier| Settled {
                state: earlier.state.clone(),
                until: started,
            })
    };
    let pause = PASS_INTERVAL.max(started.elapsed() * PAUSE_FACTOR);
    let mut wake_after = until - started;
    for write in batches(pass.writes) {
        match commit(api, write).await {
            Ok(()) => {}
            // The state has changed since the pass, or has to change before this write can succeed.
            Err(WriteError::Rejected(_) | WriteError::Inadmissible(_)) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot commit the maintenance of Kubernetes objects");
                failure = Some(error.to_string());
                break;
            }
        }
    }
    let mut tried = mem::take(volumes_tried);
    for claim in pass.unused_claims {
        let retry = match tried.remove(&claim.content.uid) {
            Some(retry) if Instant::now() < retry.due => retry,
            previous => {
                claims::remove_volume(api, &claim).await;
                let delay = previous.map_or(RETRY_DELAY, |it| VOLUME_RETRY.min(it.delay * 2));
                let due = Instant::now() + delay;
                VolumeRetry { due, delay }
            }
        };
        wake_after = wake_after.min(retry.due.saturating_duration_since(Instant::now()));
        volumes_tried.insert(claim.content.uid.clone(), retry);
    }
    api.context
        .control
        .conditions()
        .record_attempt(ACTIVITY, failure.as_deref());
    if failure.is_some() {
        (RETRY_DELAY, Duration::ZERO)
    } else {
        (pause, wake_after)
    }
}

/// Repeats a pass that found nothing to do, without skipping anything.
fn has_missed_work(pass: &Pass<'_>) -> bool {
    let mut full = Pass::new(pass.state, pass.registry, pass.now);
    if pass
        .state
        .all_documents()
        .nth(CHECKED_DOCUMENTS_MAX)
        .is_none()
    {
        run_steps(&mut full);
        services::refresh(&mut full, None);
    }
    !full.writes.is_empty()
}

fn run_steps(pass: &mut Pass<'_>) {
    owners::collect(pass);
    // A dependent's owner can be looked up only while the owner's definition exists.
    let are_dependents_collected = pass.writes.is_empty();
    owners::finalize(pass);
    owners::remove_orphaned_services(pass);
    contents::empty_deleted_namespaces(pass);
    contents::empty_deleted_definitions(pass, are_dependents_collected);
    claims::reconcile(pass);
    volumes::reconcile(pass);
    replication_controllers::reconcile(pass);
    pass.add_pending_load_balancers();
}

/// Proposes a write unless a trial shows that it would fail, which would only fill the audit log.
async fn commit(api: &Api, write: DocumentWrite) -> Result<(), WriteError> {
    let op = operation(write);
    dry_run_op(&api.context, &api.local_state(), op.clone())?;
    api.context.propose(op).await.map(drop)
}

/// Combines the writes that change only documents. Others may depend on each other's effects.
fn batches(writes: Vec<DocumentWrite>) -> Vec<DocumentWrite> {
    let is_plain = |it: &DocumentWrite| it.effects.is_empty() && it.guards.is_empty();
    let size = |it: &DocumentWrite| -> usize {
        let contents = it.changes.iter().filter_map(|it| it.content.as_ref());
        contents.map(|it| it.body.expose().len()).sum()
    };
    let mut seen = BTreeSet::new();
    let mut batches: Vec<DocumentWrite> = Vec::new();
    for write in writes {
        // A second write of a document is based on an outdated version, and left to the next pass.
        if !write.changes.iter().all(|it| seen.insert(it.key.clone())) {
            continue;
        }
        let fits = |batch: &&mut DocumentWrite| {
            is_plain(batch)
                && batch.changes.len() < BATCH
                && size(batch) + size(&write) < BATCH_BYTES
        };
        match batches.last_mut().filter(|_| is_plain(&write)).filter(fits) {
            Some(batch) => batch.changes.extend(write.changes),
            None => batches.push(write),
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use swarmr_state::{DocumentChange, DocumentKey, Op};

    use super::*;

    fn removal(name: usize, effects: Vec<Op>) -> DocumentWrite {
        let change = DocumentChange {
            key: DocumentKey::new("configmaps", "a", &name.to_string()),
            version: Some(1),
            content: None,
        };
        DocumentWrite {
            changes: vec![change],
            effects,
            ..DocumentWrite::default()
        }
    }

    #[test]
    fn only_writes_without_effects_share_an_entry() {
        let mut writes: Vec<_> = (0..130).map(|name| removal(name, Vec::new())).collect();
        writes.push(removal(0, Vec::new()));
        writes.push(removal(200, vec![Op::NoteBackup]));
        writes.push(removal(201, Vec::new()));
        let sizes: Vec<_> = batches(writes).iter().map(|it| it.changes.len()).collect();
        assert_eq!(sizes, [BATCH, 2, 1, 1]);
    }
}
