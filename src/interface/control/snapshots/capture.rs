//! The manager's side of a capture across nodes.
//!
//! No node takes a step before all have finished the one before. All are therefore paused at the moment
//! when the last has copied, which each confirms after it. A node ends its pause by itself at the
//! deadline, or when its stream closes, and the capture has then failed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use swarmr_protocol::volume::{ArchiveMessage, CapturePurpose};
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::objects::protection::SnapshotGroup;
use tokio::sync::Mutex;

use super::SnapshotError;
use super::stream::NodeStream;
use super::survey::check_nodes;
use crate::daemon::Control;

/// The least pause that the second attempt at a kept snapshot may take.
const RETRY_PAUSE: Nanos = Nanos::from_secs(10);
/// A node sends `Progress` more often than this while it works.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A node pauses for one snapshot at a time, so two captures could each wait for a node that the other holds.
static PAUSING: Mutex<()> = Mutex::const_new(());

/// What to capture.
#[derive(Debug, Clone)]
pub struct CaptureRequest {
    /// See [`super::fresh_id`].
    pub id: String,
    /// All groups of a node share one pause, of the longest `max_pause` among them.
    pub groups: BTreeMap<NodeId, Vec<SnapshotGroup>>,
    pub purpose: CapturePurpose,
}

/// A capture that has succeeded on all nodes.
#[derive(Debug, Clone, Copy)]
pub struct Captured {
    /// Every write that was acknowledged before this time is in the snapshot.
    pub taken_at: Timestamp,
}

/// Captures the groups at one instant. After a failure it tries once more, and a kept snapshot may then
/// pause for longer. Dropping the future resumes all containers.
pub async fn capture(
    control: &dyn Control,
    mut request: CaptureRequest,
) -> Result<Captured, SnapshotError> {
    let nodes = Vec::from_iter(request.groups.keys().copied());
    check_nodes(&control.local_state(), &nodes)?;
    match attempt(control, &request, false).await {
        Ok(captured) => return Ok(captured),
        Err(error) => tracing::info!(snapshot = request.id, %error, "repeating a snapshot"),
    }
    if request.purpose == CapturePurpose::Keep {
        for group in request.groups.values_mut().flatten() {
            group.max_pause = group.max_pause.max(RETRY_PAUSE);
        }
    }
    attempt(control, &request, true).await
}

async fn attempt(
    control: &dyn Control,
    request: &CaptureRequest,
    is_retry: bool,
) -> Result<Captured, SnapshotError> {
    let mut opening = Vec::new();
    for (node, groups) in &request.groups {
        let message = ArchiveMessage::Capture {
            id: request.id.clone(),
            groups: groups.clone(),
            purpose: request.purpose,
            walks_all: is_retry,
        };
        opening.push(NodeStream::open(control, *node, message));
    }
    let mut streams = try_join_all(opening).await?;
    // The nodes copy while their containers run.
    step(&mut streams, None).await?;
    let pausing = PAUSING.lock().await;
    // Those that have had to wait catch up.
    step(&mut streams, Some(&ArchiveMessage::Proceed)).await?;
    let taken_at = control.now();
    // They pause, and copy the rest.
    step(&mut streams, Some(&ArchiveMessage::Proceed)).await?;
    drop(pausing);
    // They confirm that they are still paused, resume, and verify.
    step(&mut streams, Some(&ArchiveMessage::Proceed)).await?;
    // They keep what they have.
    step(&mut streams, Some(&ArchiveMessage::Proceed)).await?;
    Ok(Captured { taken_at })
}

/// Sends `message` to all nodes, and waits until each has finished the step that it starts.
async fn step(
    streams: &mut [NodeStream<'_>],
    message: Option<&ArchiveMessage>,
) -> Result<(), SnapshotError> {
    let mut steps = Vec::new();
    for stream in streams {
        steps.push(step_on_node(stream, message));
    }
    try_join_all(steps).await.map(drop)
}

async fn step_on_node(
    stream: &mut NodeStream<'_>,
    message: Option<&ArchiveMessage>,
) -> Result<(), SnapshotError> {
    if let Some(message) = message {
        stream.send(message).await?;
    }
    loop {
        match stream.receive(SILENCE_MAX).await? {
            ArchiveMessage::Progress { .. } => {}
            ArchiveMessage::Ready { .. } | ArchiveMessage::End => return Ok(()),
            _ => return Err(stream.out_of_order()),
        }
    }
}
