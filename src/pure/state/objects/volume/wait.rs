//! The reason for which a volume keeps a task from running or from leaving its node.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::{Availability, NodeId};

use crate::objects::task::NodeRejection;
use crate::{Feature, State};

/// The start of [`VolumeWait::volume`] for a PersistentVolume. No local volume's name has a slash.
const PERSISTENT: &str = "pv/";

/// A volume that a task waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeWait {
    pub volume: String,
    pub node: NodeId,
    pub hostname: String,
    pub problem: VolumeProblem,
    /// Always `None` below format level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<VolumeRemedy>,
    /// See [`State::loss_advice`]. Always `None` below format level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_advice: Option<String>,
}

/// Where the data of a volume can be recovered from without its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeRemedy {
    Replica,
    Backup,
}

/// Why the node of a volume cannot run the task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeProblem {
    Down,
    Drained,
    Paused,
    /// The node was removed, or has left the cluster.
    Removed,
    /// The node's engine no longer has the volume.
    Missing,
    Moving {
        to: String,
    },
    /// Another volume of the task is on a different node.
    Conflict {
        volume: String,
        hostname: String,
    },
    Rejected(NodeRejection),
    /// The volume is not bound, and every eligible node has a copy that the task must not use.
    Outdated,
    /// The node's engine has another volume under this name.
    Recreated,
    /// A restored state binds the volume to this node, but another node used its copy later.
    Diverged {
        hostname: String,
    },
    /// The node has not reported its volumes since the cluster was restored or recovered.
    Unreported,
    /// No node can mount the PersistentVolume. The wait's node has no meaning.
    NoNode,
}

impl State {
    pub fn volume_wait(&self, name: &str, node: NodeId, problem: VolumeProblem) -> VolumeWait {
        let persistent = self.claim_of(name).and_then(|it| it.claimed_volume());
        let is_loss = self.supports(Feature::VolumeLossAdvice)
            && persistent.is_none()
            && self.volume_node(name) == Some(node)
            && matches!(
                problem,
                VolumeProblem::Down
                    | VolumeProblem::Removed
                    | VolumeProblem::Missing
                    | VolumeProblem::Recreated
            );
        let loss_advice = match problem {
            VolumeProblem::Diverged { .. } => self.later_replica_advice(name),
            _ => is_loss.then(|| self.loss_advice(name)).flatten(),
        };
        VolumeWait {
            volume: persistent.map_or_else(|| name.to_owned(), |it| format!("{PERSISTENT}{it}")),
            node,
            hostname: self.volume_host(name, node),
            problem,
            remedy: self.volume_remedy(name),
            loss_advice,
        }
    }

    pub(crate) fn volume_remedy(&self, name: &str) -> Option<VolumeRemedy> {
        if self.protection(name)?.newest_snapshot().is_some() {
            Some(VolumeRemedy::Replica)
        } else {
            self.may_have_backup(name).then_some(VolumeRemedy::Backup)
        }
    }

    /// Returns why tasks must not use the copy that a volume is bound to, if there is a reason.
    pub fn bound_copy_problem(&self, name: &str) -> Option<VolumeProblem> {
        if self.is_volume_recreated(name) {
            Some(VolumeProblem::Recreated)
        } else if self.is_volume_missing(name) {
            Some(VolumeProblem::Missing)
        } else {
            let replica = || Some(self.later_replica(name)?.0);
            let hostname = self.volume_host(name, self.newer_copy(name).or_else(replica)?);
            Some(VolumeProblem::Diverged { hostname })
        }
    }

    /// Returns whether another copy or a replica is newer than the copy that a restored state binds.
    pub fn is_volume_diverged(&self, name: &str) -> bool {
        self.newer_copy(name).is_some() || self.later_replica(name).is_some()
    }

    /// Why the node of a volume takes no new tasks; `None` if it does.
    pub fn volume_node_problem(&self, node: NodeId) -> Option<VolumeProblem> {
        let Some(node) = self.node(node).filter(|node| !node.status.has_left()) else {
            return Some(VolumeProblem::Removed);
        };
        match node.spec.availability {
            _ if node.takes_tasks() => None,
            _ if !node.responds() => Some(VolumeProblem::Down),
            Availability::Drain => Some(VolumeProblem::Drained),
            Availability::Pause => Some(VolumeProblem::Paused),
            Availability::Active => Some(VolumeProblem::Down),
        }
    }
}

impl VolumeWait {
    /// Describes the problem, without the advice.
    pub fn summary(&self) -> String {
        let Self {
            volume, hostname, ..
        } = self;
        let location = format!("volume {volume} is on node {hostname}");
        match &self.problem {
            VolumeProblem::Down => format!("{location}, which is down"),
            VolumeProblem::Drained => format!("{location}, which is drained"),
            VolumeProblem::Paused => format!("{location}, which is paused"),
            VolumeProblem::Removed => format!("{location}, which is no longer in the cluster"),
            VolumeProblem::Missing => {
                format!("volume {volume} has disappeared from node {hostname}")
            }
            VolumeProblem::Moving { to } => {
                format!("volume {volume} is moving from node {hostname} to {to}")
            }
            VolumeProblem::Conflict { volume, hostname } => {
                format!("{location}, but volume {volume} is on node {hostname}")
            }
            VolumeProblem::Outdated => {
                format!(
                    "volume {volume} was released, and node {hostname} has a copy that may be outdated or incomplete"
                )
            }
            VolumeProblem::Recreated => format!(
                "volume {volume} has disappeared from node {hostname}, and another volume has taken its name"
            ),
            VolumeProblem::Diverged { hostname } if self.loss_advice.is_some() => {
                format!("{location}, but a replica on node {hostname} has later data")
            }
            VolumeProblem::Diverged { hostname } => {
                format!("{location}, but the copy on node {hostname} was used later")
            }
            VolumeProblem::Unreported => format!(
                "volume {volume} may be on another node, such as {hostname}, because the cluster was just restored"
            ),
            VolumeProblem::NoNode => format!("no node can mount volume {volume}"),
            VolumeProblem::Rejected(why) => {
                format!("{location}, which cannot run the task ({why})")
            }
        }
    }

    /// Suggests the commands that resolve the problem.
    pub fn advice(&self) -> String {
        self.loss_advice
            .clone()
            .or_else(|| self.recovery_advice())
            .unwrap_or_else(|| self.general_advice())
    }

    /// Suggests a replica or a backup, if the volume has one and its node has failed or lost it.
    /// `apply` stores these texts at format level 4, so they cannot change.
    fn recovery_advice(&self) -> Option<String> {
        let Self {
            volume, hostname, ..
        } = self;
        let remedy = self.remedy?;
        let recovery = match remedy {
            VolumeRemedy::Replica => {
                format!("switch to its replica with `swarmr volume failover {volume}`")
            }
            VolumeRemedy::Backup => {
                "restore its backup with `swarmr volume restore --lost`".to_owned()
            }
        };
        match (&self.problem, remedy) {
            (VolumeProblem::Down, VolumeRemedy::Replica) => {
                Some(format!("bring the node back, or {recovery}"))
            }
            (VolumeProblem::Down, VolumeRemedy::Backup) => Some(format!(
                "bring the node back, or run `swarmr node rm {hostname}` and {recovery}"
            )),
            (VolumeProblem::Removed | VolumeProblem::Missing, _) => Some(recovery),
            (VolumeProblem::Recreated, _) => Some(format!(
                "{recovery}, or accept the new volume with `swarmr volume bind {volume} {hostname}`"
            )),
            _ => None,
        }
    }

    fn general_advice(&self) -> String {
        let Self {
            volume, hostname, ..
        } = self;
        let release = format!("give up the data with `swarmr volume release {volume}`");
        let moving = format!("move the data with `swarmr volume move {volume} NODE`");
        let is_persistent = volume.starts_with(PERSISTENT);
        match &self.problem {
            VolumeProblem::NoNode => {
                "add a node that satisfies its node affinity, or upgrade swarmr on such a node"
                    .to_owned()
            }
            // swarmr can neither move nor release the data of a PersistentVolume.
            VolumeProblem::Down if is_persistent => "bring the node back".to_owned(),
            VolumeProblem::Drained | VolumeProblem::Paused if is_persistent => {
                format!("run `swarmr node activate {hostname}`")
            }
            _ if is_persistent => "change the workload or the node".to_owned(),
            VolumeProblem::Down => format!("bring the node back, or {release}"),
            VolumeProblem::Drained | VolumeProblem::Paused => {
                format!("{moving}, or run `swarmr node activate {hostname}`")
            }
            VolumeProblem::Removed => format!(
                "select a node that has the data with `swarmr volume bind {volume} NODE`, or {release}"
            ),
            VolumeProblem::Missing => {
                format!("restore it with `swarmr volume restore {volume}`, or {release}")
            }
            VolumeProblem::Moving { .. } => {
                format!("wait, or run `swarmr volume move --cancel {volume}`")
            }
            VolumeProblem::Conflict { hostname, .. } => {
                format!("run `swarmr volume move {volume} {hostname}`")
            }
            VolumeProblem::Outdated => format!(
                "use that copy with `swarmr volume bind {volume} {hostname}`, or make a node without \
                 a copy available"
            ),
            VolumeProblem::Recreated => format!(
                "accept the new volume with `swarmr volume bind {volume} {hostname}`, or restore the \
                 data with `swarmr volume restore {volume}`"
            ),
            VolumeProblem::Diverged { hostname: later } => format!(
                "run `swarmr volume bind {volume} {later}` to use the later copy, or name {hostname} to \
                 keep the earlier one"
            ),
            // A new host often has the name of the one that it replaces, so this gives the ID.
            VolumeProblem::Unreported => format!(
                "bring that node and its engine back, or run `swarmr node rm --force {}` if it is gone. \
                 If the volume is new, choose its node with `swarmr volume bind --force {volume} NODE`",
                self.node
            ),
            VolumeProblem::Rejected(_) => format!("change the service or the node, or {moving}"),
        }
    }
}

impl fmt::Display for VolumeWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.summary(), self.advice())
    }
}
