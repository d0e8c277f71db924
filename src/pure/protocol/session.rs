//! The long-lived stream between a node's agent and the leader.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::assignment::{Assignment, ManagerAddr, Stamp, TableVersion};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::history::Position;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::protection::ProtectionReport;
use swarmr_state::objects::volume::TransferReport;

/// A message from the agent to the leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToManager {
    /// The first message of every session: the node's description and its latest applied
    /// assignment.
    Hello {
        addr: String,
        description: NodeDescription,
        applied: Stamp,
        /// Whether the sender knows that it is a clone of the node and is only reporting its
        /// presence.
        #[serde(default)]
        is_twin: bool,
        /// The tables that the agent has from its previous session.
        #[serde(default)]
        tables: Vec<TableVersion>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        held: Option<HeldAssignment>,
    },
    /// Shows that the agent is alive.
    Heartbeat,
    Reports(Vec<TaskReport>),
    /// The node has applied this assignment's load balancing and DNS tables.
    Applied(Stamp),
    Described(NodeDescription),
    /// Requests a lease for the node's strict tasks, which keep running only while the leader
    /// grants these requests. Carries the send time on the node's own clock.
    MayRun(u64),
    /// Requests the leader's time, and carries the node's own time.
    AskTime(Timestamp),
    /// A wake-up request: clients on this node are waiting for these services, which have no task.
    /// Repeated while the clients wait. Only services that can scale to zero are reported. Such a
    /// service can exist only if all managers support this message.
    Called(BTreeSet<ServiceId>),
    /// The progress of a volume that is being moved to this node.
    Transfer(TransferReport),
    /// The tasks that this node's proxy has removed as backends, but to which it still has requests in
    /// flight. Replaces the previous list.
    RequestsInFlight(BTreeSet<TaskId>),
    /// The state of a replica that this node holds, or the result of a backup. Sent only for work in
    /// the node's assignment.
    Protection(ProtectionReport),
}

/// Where the assignment that a node follows came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldAssignment {
    pub stamp: Stamp,
    pub position: Position,
    pub managers: Vec<NodeId>,
}

impl HeldAssignment {
    pub fn of(assignment: &Assignment) -> Self {
        Self {
            stamp: assignment.stamp,
            position: assignment.trust.position(),
            managers: assignment.managers.iter().map(|it| it.node).collect(),
        }
    }
}

/// A message from the leader to the agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToAgent {
    /// This manager is not the leader; connect to `leader` instead.
    Redirect { leader: Option<ManagerAddr> },
    /// A complete assignment, which only a leader below level 3 sends. Agents refuse it.
    Assign(Box<Assignment>),
    /// Shows that the sender is still the leader.
    Heartbeat,
    /// This node is not part of the cluster.
    Removed,
    /// Grants a `MayRun` request: this node has not been declared down.
    MayRun(u64),
    /// The recipient is a clone of the node at the address `of`. Sent only to agents that report a
    /// start ID.
    Twin { of: String },
    /// The response to `AskTime`.
    Time { asked: Timestamp, now: Timestamp },
    /// A piece of an encoded `AssignmentDelta`, which is relative to the previous one of this
    /// session.
    AssignChunk { bytes: Bytes, is_last: bool },
}

/// Maximum length in bytes of a task report's message and of its error.
pub const REPORT_TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum length of a container ID, which normally has 64 characters.
const CONTAINER_BYTES_MAX: usize = 128;
/// Maximum length in bytes of each name and reason in a task's detail.
const DETAIL_TEXT_BYTES_MAX: usize = 512;
/// Maximum size of a reason code, such as `CrashLoopBackOff`.
const CODE_BYTES_MAX: usize = 32;
/// Maximum number of containers in a task's detail, or in its usage. A valid spec has fewer.
pub(crate) const CONTAINERS_MAX: usize = 64;

/// The kubelet's limit on the termination messages of a pod, which its containers share evenly.
const POD_MESSAGE_BYTES_MAX: usize = 12 << 10;

/// Cuts a report down to the size that the leader records.
pub fn shortened(mut report: TaskReport) -> TaskReport {
    for text in [&mut report.message, &mut report.err] {
        text.truncate(text.floor_char_boundary(REPORT_TEXT_BYTES_MAX));
    }
    // A task without a detail counts as ready, so a detail is cut down but never dropped.
    if let Some(container) = &mut report.container
        && let Some(detail) = &mut container.detail
    {
        let mut ids = vec![&mut container.id];
        let mut texts = vec![&mut detail.reason];
        let mut codes = Vec::new();
        detail.containers.truncate(CONTAINERS_MAX);
        let ephemeral = &mut detail.ephemeral_containers;
        ephemeral.truncate(CONTAINERS_MAX - detail.containers.len());
        let count = detail.containers.len() + ephemeral.len();
        let message_bytes = REPORT_TEXT_BYTES_MAX.min(POD_MESSAGE_BYTES_MAX / count.max(1));
        let cut_message = |it: &mut String| it.truncate(it.floor_char_boundary(message_bytes));
        for member in detail.containers.iter_mut().chain(ephemeral) {
            cut_message(&mut member.message);
            ids.push(&mut member.id);
            texts.extend([&mut member.name, &mut member.reason, &mut member.image_id]);
            codes.push(&mut member.code);
            if let Some(previous) = &mut member.previous {
                cut_message(&mut previous.message);
                ids.push(&mut previous.id);
                texts.push(&mut previous.reason);
                codes.push(&mut previous.code);
            }
        }
        for text in texts {
            text.truncate(text.floor_char_boundary(DETAIL_TEXT_BYTES_MAX));
        }
        for code in codes {
            code.truncate(code.floor_char_boundary(CODE_BYTES_MAX));
        }
        for id in ids
            .into_iter()
            .filter(|id| id.to_string().len() > CONTAINER_BYTES_MAX)
        {
            *id = "".into();
        }
    }
    let container = report.container.take();
    report.container = container.filter(|it| it.id.to_string().len() <= CONTAINER_BYTES_MAX);
    report
}

/// Returns the greatest size of a [`shortened`] report, as a multiple of that of one without a
/// detail.
pub fn report_weight(report: &TaskReport) -> usize {
    let Some(detail) = report.container.as_ref().and_then(|it| it.detail.as_ref()) else {
        return 1;
    };
    let message_bytes = detail.all_containers().map(|container| {
        let previous = container.previous.as_ref();
        container.message.len() + previous.map_or(0, |it| it.message.len())
    });
    let message_bytes = message_bytes.sum::<usize>().min(2 * POD_MESSAGE_BYTES_MAX);
    let containers = detail.all_containers().count().min(CONTAINERS_MAX);
    2 + containers / 3 + message_bytes.div_ceil(2 * REPORT_TEXT_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use swarmr_spec::extension::ContainerRole;
    use swarmr_state::encoding::codec;
    use swarmr_state::objects::task::{
        ContainerPhase, ContainerReport, ContainerStatus, PreviousContainer, TaskDetail, TaskState,
    };

    use super::*;

    #[test]
    fn an_oversized_detail_is_kept_and_cut_down_to_its_weight() {
        let long = "x".repeat(10_000);
        let member = ContainerReport {
            name: long.clone(),
            role: ContainerRole::Sidecar,
            id: long.as_str().into(),
            phase: ContainerPhase::Waiting,
            ready: false,
            reason: long.clone(),
            restarts: 1,
            started_at: None,
            exit_code: None,
            previous: Some(PreviousContainer {
                id: long.as_str().into(),
                exit_code: 1,
                reason: long.clone(),
                finished_at: Timestamp(0),
                code: long.clone(),
                message: long.clone(),
                ..PreviousContainer::default()
            }),
            code: long.clone(),
            image_id: long.clone(),
            message: long.clone(),
            ..ContainerReport::default()
        };
        let report = shortened(TaskReport {
            node: NodeId::from_bits(1),
            task: TaskId::from_bits(1),
            state: TaskState::Running,
            at: Timestamp(0),
            message: long.clone(),
            err: long.clone(),
            container: Some(ContainerStatus {
                id: long.as_str().into(),
                detail: Some(Box::new(TaskDetail {
                    sequence: 7,
                    ready: false,
                    reason: long.clone(),
                    containers: vec![member.clone(); 60],
                    ephemeral_containers: vec![member; 40],
                })),
                ..ContainerStatus::default()
            }),
        });
        let bytes = codec::encode(&report).unwrap().len();
        assert!(bytes <= report_weight(&report) * 2 * REPORT_TEXT_BYTES_MAX);
        assert_eq!(report.container.unwrap().detail.unwrap().sequence, 7);
    }

    #[test]
    fn the_containers_of_a_pod_share_the_limit_on_termination_messages() {
        for (count, kept) in [(1, 4096), (3, 4096), (12, 1024)] {
            let member = ContainerReport {
                message: "x".repeat(10_000),
                ..ContainerReport::default()
            };
            let report = shortened(TaskReport {
                node: NodeId::from_bits(1),
                task: TaskId::from_bits(1),
                state: TaskState::Running,
                at: Timestamp(0),
                message: String::new(),
                err: String::new(),
                container: Some(ContainerStatus {
                    detail: Some(Box::new(TaskDetail {
                        containers: vec![member; count],
                        ..TaskDetail::default()
                    })),
                    ..ContainerStatus::default()
                }),
            });
            let detail = report.container.unwrap().detail.unwrap();
            assert_eq!(detail.containers[0].message.len(), kept);
        }
    }
}
