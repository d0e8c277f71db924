//! The leader's capture of the volumes that a stack's backup run uploads.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::objects::protection::{BackupSnapshot, ProtectionChange, ReleaseStamp};

use crate::daemon::Control;
use crate::snapshots::{self, CapturePurpose, CaptureRequest, Captured};

/// Captures as many of the run's volumes as it can, and returns the report that lets all of them go on.
pub(super) async fn capture(control: &dyn Control, stack: &str, run: u64) -> ProtectionChange {
    let state = control.local_state();
    let pending = state.pending_captures().remove(&(stack.to_owned(), run));
    let (volumes, mut problem) = reachable(&state, pending.unwrap_or_default());
    let request = CaptureRequest {
        id: snapshots::fresh_id(control),
        groups: state.snapshot_groups(&volumes),
        purpose: CapturePurpose::Backup,
    };
    drop(state);
    let mut snapshot = None;
    if !volumes.is_empty() {
        let id = request.id.clone();
        let was_mid_release = snapshots::is_mid_release(control, stack);
        match snapshots::capture(control, request).await {
            Ok(Captured { taken_at }) => {
                let state = control.local_state();
                let volumes = BTreeSet::from_iter(volumes.into_keys());
                snapshot = Some(BackupSnapshot {
                    id,
                    time: taken_at,
                    is_partial: !state.backed_up_volumes(stack).is_subset(&volumes),
                    volumes,
                    release: serving_release(control, &state, stack),
                    is_mid_release: was_mid_release || snapshots::is_mid_release(control, stack),
                });
            }
            Err(error) => {
                tracing::warn!(stack, %error, "cannot capture a stack for its backup");
                problem = error.to_string();
            }
        }
    }
    ProtectionChange::ReportCapture {
        stack: stack.to_owned(),
        run,
        snapshot,
        problem,
    }
}

/// Returns the volumes that can take part, each with its node, and a reason why others cannot.
fn reachable(state: &State, pending: BTreeSet<String>) -> (BTreeMap<String, NodeId>, String) {
    let mut volumes = BTreeMap::new();
    let mut problem = String::new();
    for name in pending {
        let Some(node) = state.capture_node(&name) else {
            problem = format!("the data of volume {name} was moving or not available");
            continue;
        };
        match snapshots::check_nodes(state, &[node]) {
            Ok(()) => volumes.extend([(name, node)]),
            Err(error) => problem = error.to_string(),
        }
    }
    (volumes, problem)
}

fn serving_release(control: &dyn Control, state: &State, stack: &str) -> Option<ReleaseStamp> {
    let number = state.serving_release(stack, control.cluster_time(state))?;
    let release = state.stack_history(stack)?.release(number)?;
    Some(ReleaseStamp {
        number,
        created_at: release.meta.created_at,
    })
}
