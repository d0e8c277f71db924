//! Snapshots of all of a stack's volumes at one instant, across nodes. Any manager can take one.
//!
//! `capture` leads the nodes through their pause, and `survey` asks them beforehand what it would cost.

mod capture;
mod stream;
mod survey;

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_spec::NodeId;
use swarmr_state::objects::protection::ProtectionChange;
use swarmr_state::objects::stack_snapshot::{SnapshotCause, StackSnapshot};
use swarmr_state::{Op, Origin, Reply, State};
use tokio::time::timeout;

pub use self::capture::{CaptureRequest, Captured, capture};
pub use self::survey::{check_nodes, survey};
pub use swarmr_protocol::volume::CapturePurpose;

use crate::daemon::Control;

const PROPOSAL_DEADLINE: Duration = Duration::from_secs(20);
/// How long a caller that is about to read a snapshot waits until the nodes list it.
const LISTING_DEADLINE: Duration = Duration::from_secs(10);

/// The reason why a snapshot was not taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// It may name objects of other namespaces.
    #[error("node {hostname}: {reason}")]
    Node { hostname: String, reason: String },
    #[error("cannot record the snapshot: {0}")]
    NotRecorded(String),
    #[error("{0}")]
    Unprepared(String),
}

impl SnapshotError {
    fn on_node(state: &State, node: NodeId, reason: impl ToString) -> Self {
        let hostname = state.node(node).map(|it| it.description.hostname.clone());
        Self::Node {
            hostname: hostname.unwrap_or_else(|| node.to_string()),
            reason: reason.to_string(),
        }
    }
}

/// Generates the ID of a snapshot.
pub fn fresh_id(control: &dyn Control) -> String {
    format!("{:012x}", control.fresh_id() & 0xffff_ffff_ffff)
}

/// Applies [`State::is_mid_release`] now. A job may start, or a release succeed, during a capture, so ask both
/// before and after it.
pub(crate) fn is_mid_release(control: &dyn Control, stack: &str) -> bool {
    let state = control.local_state();
    state.is_mid_release(stack, control.cluster_time(&state))
}

/// Takes a snapshot of a stack's `volumes` that their nodes keep, and records it. The caller must have
/// authorized that. `volumes` are usually [`State::stack_volumes`]. With an `origin`, it is audited.
pub async fn take(
    control: &dyn Control,
    stack: &str,
    volumes: BTreeMap<String, NodeId>,
    cause: SnapshotCause,
    origin: Option<Origin>,
) -> Result<StackSnapshot, SnapshotError> {
    let state = control.local_state();
    (volumes.keys())
        .try_for_each(|name| state.check_volume_prepared(name))
        .map_err(|rejected| SnapshotError::Unprepared(rejected.to_string()))?;
    let id = fresh_id(control);
    let request = CaptureRequest {
        id: id.clone(),
        groups: state.snapshot_groups(&volumes),
        purpose: CapturePurpose::Keep,
    };
    let was_mid_release = is_mid_release(control, stack);
    let Captured { taken_at } = capture(control, request).await?;
    let snapshot = StackSnapshot {
        id,
        stack: stack.to_owned(),
        taken_at,
        cause,
        release: state.serving_release(stack, control.cluster_time(&state)),
        is_mid_release: was_mid_release || is_mid_release(control, stack),
        volumes,
    };
    record_from(control, snapshot.clone(), origin).await?;
    if cause != SnapshotCause::BeforeRelease {
        let mut states = control.watch_state();
        let listed = states.wait_for(|it| it.missing_snapshot_volumes(&snapshot).is_empty());
        // A part that is still not listed is reported when it is needed.
        drop(timeout(LISTING_DEADLINE, listed).await);
    }
    Ok(snapshot)
}

/// Records a snapshot whose parts the nodes have. Repeating it has no effect.
pub async fn record(control: &dyn Control, snapshot: StackSnapshot) -> Result<(), SnapshotError> {
    record_from(control, snapshot, None).await
}

async fn record_from(
    control: &dyn Control,
    snapshot: StackSnapshot,
    origin: Option<Origin>,
) -> Result<(), SnapshotError> {
    let op = Op::ChangeProtection(Box::new(ProtectionChange::RecordSnapshot(snapshot)));
    let reason = match timeout(PROPOSAL_DEADLINE, control.propose(op, origin)).await {
        Ok(Ok(Reply::Rejected(rejected))) => rejected.to_string(),
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the managers did not respond".to_owned(),
    };
    Err(SnapshotError::NotRecorded(reason))
}
