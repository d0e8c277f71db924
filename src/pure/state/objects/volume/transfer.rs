//! Moves of volumes between nodes: their replicated progress, and the transfers that the source and
//! target nodes are assigned.
//!
//! The binding changes in the same log entry that records the verified copy of a move's last
//! volume. Until then the source is the only copy in use and the move never modifies it, so a move
//! can fail at any point without loss.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::PullPolicy;
use swarmr_spec::nullable::is_default;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec, Timestamp};

use crate::{Feature, State};

/// A move in progress. Volumes that a task mounts together move together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    /// The log index at which it began.
    pub id: u64,
    /// Identifies the current attempt. It changes whenever tasks that were stopped for the move are
    /// allowed to run again, which invalidates the reports of earlier attempts.
    pub attempt: u64,
    pub from: NodeId,
    pub to: NodeId,
    pub started_at: Timestamp,
    /// Set once the live copy is complete. From then on no task may mount the volumes.
    pub stopping_since: Option<Timestamp>,
    /// The latest report of the current pass, by volume.
    pub volumes: BTreeMap<String, Option<TransferStatus>>,
    /// Whether the move has stopped a task that was serving.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stopped_serving_task: bool,
    /// Set if this move undoes another, after which a task did not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_reason: Option<String>,
}

/// The outcome of a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveResult {
    pub id: u64,
    pub at: Timestamp,
    /// The error that ended the move, or `None` if it succeeded.
    pub error: Option<String>,
    /// The node to which the volume returns if the tasks that the move stopped do not start again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback: Option<NodeId>,
    /// See [`VolumeMove::return_reason`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_reason: Option<String>,
}

/// One volume that this node sends or receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedTransfer {
    pub volume: String,
    /// The current attempt of the move; see [`VolumeMove::attempt`].
    pub id: u64,
    pub source: NodeId,
    pub source_addr: String,
    pub target: NodeId,
    /// The pass that the target should perform. `None` while the tasks are stopping.
    pub pass: Option<Pass>,
    /// The images that the target fetches in the live pass, before the tasks are stopped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub images: Vec<AssignedImage>,
}

/// An image that a node fetches before it has a task that needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedImage {
    pub service: ServiceId,
    pub reference: String,
    pub policy: Option<PullPolicy>,
}

/// A phase of copying a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pass {
    /// The target copies the data while the tasks are still running.
    Live,
    /// The tasks have stopped. The target copies what changed, verifies it and makes it durable.
    Final,
}

/// The target's report on one volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferReport {
    pub volume: String,
    pub id: u64,
    pub pass: Pass,
    pub status: TransferStatus,
}

/// The state of one pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferStatus {
    /// The pass is in progress. Both amounts are in bytes.
    Progress {
        copied: u64,
        total: u64,
    },
    /// A transient error.
    Retrying(String),
    /// A permanent error, which ends the move.
    Failed(String),
    Done,
}

impl State {
    pub fn volume_moves(&self) -> impl Iterator<Item = &Arc<VolumeMove>> {
        self.volume_moves.values()
    }

    /// The move in progress that includes a volume.
    pub fn volume_move(&self, name: &str) -> Option<&Arc<VolumeMove>> {
        self.volume_moves().find(|it| it.volumes.contains_key(name))
    }

    /// The pass that the target should perform now; `None` while the tasks are stopping.
    pub fn move_pass(&self, volume_move: &VolumeMove) -> Option<Pass> {
        if volume_move.stopping_since.is_none() {
            return Some(Pass::Live);
        }
        let mut names = volume_move.volumes.keys();
        let is_in_use = names.any(|name| {
            self.is_volume_mounted_on(name, volume_move.from)
                || self.is_volume_mounted_on(name, volume_move.to)
        });
        (!is_in_use).then_some(Pass::Final)
    }

    pub(crate) fn assigned_transfers(&self, node: NodeId) -> Vec<AssignedTransfer> {
        let mut transfers = Vec::new();
        for volume_move in self.volume_moves() {
            let is_involved = node == volume_move.from || node == volume_move.to;
            let Some(source) = self.node(volume_move.from).filter(|_| is_involved) else {
                continue;
            };
            let pass = self.move_pass(volume_move);
            transfers.extend(volume_move.volumes.keys().map(|volume| AssignedTransfer {
                volume: volume.clone(),
                id: volume_move.attempt,
                source: volume_move.from,
                source_addr: source.addr.clone(),
                target: volume_move.to,
                pass,
                images: images_of(self.incoming_specs(volume_move, volume, node)),
            }));
        }
        transfers
    }

    /// Returns the specs of the tasks that will run on `node` once the move of `volume` has finished.
    /// Tasks that do not run now are left out, so that a broken service cannot block the move.
    pub(crate) fn incoming_specs<'a>(
        &'a self,
        volume_move: &VolumeMove,
        volume: &'a str,
        node: NodeId,
    ) -> Vec<(ServiceId, &'a ServiceSpec)> {
        if node != volume_move.to || !self.supports(Feature::IncomingSpecs) {
            return Vec::new();
        }
        self.volume_tasks(volume)
            .filter(|(task, used)| task.is_serving() && used.bound_node() == Some(volume_move.from))
            .filter_map(|(task, _)| Some((task.service, &**self.spec_of(task)?)))
            .collect()
    }
}

pub(crate) fn images_of(specs: Vec<(ServiceId, &ServiceSpec)>) -> Vec<AssignedImage> {
    let mut images: Vec<AssignedImage> = Vec::new();
    for (service, spec) in specs {
        for reference in spec.images() {
            let container = spec.containers().find(|it| it.spec.image == reference);
            let image = AssignedImage {
                service,
                reference: reference.to_owned(),
                policy: container.and_then(|it| it.options.pull_policy),
            };
            if !images.contains(&image) {
                images.push(image);
            }
        }
    }
    images
}
