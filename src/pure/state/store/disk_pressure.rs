//! Disk pressure: refuses non-essential writes when managers' disks are nearly full, so that no log
//! write fails.

use std::fmt;
use std::sync::Arc;

use swarmr_spec::NodeId;

use super::find::Named as _;
use crate::State;
use crate::command::{Op, ReleaseStep, ServiceAction};
use crate::objects::condition::Shortage;
use crate::objects::node::{Node, NodeState};

/// The error for a write that is refused because too few managers have free disk space. Every
/// change is written by a majority, so a majority must be ready and have space.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskPressure(Vec<(String, Shortage)>);

impl fmt::Display for DiskPressure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "the disks of too many managers are nearly full, so non-essential writes are rejected: ",
        )?;
        for (index, (name, shortage)) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            write!(f, "{separator}{name} has {shortage}")?;
        }
        f.write_str(
            ". Writes resume automatically once you free disk space there. \
             Until then, existing objects can be read, stopped and removed",
        )
    }
}

impl State {
    /// Returns the reason for refusing writes that need disk space, if there is one.
    pub fn no_room(&self) -> Option<DiskPressure> {
        let managers: Vec<_> = self.nodes().filter(|it| it.member.is_some()).collect();
        let with_space = managers.iter().filter(|it| has_disk_space(it)).count();
        let shortages = managers.iter().filter_map(|it| {
            let shortage = it.description.condition.shortage.clone()?;
            Some((it.name_text().to_owned(), shortage))
        });
        let shortages: Vec<_> = shortages.collect();
        let is_majority = 2 * with_space > managers.len();
        (!is_majority && !shortages.is_empty()).then_some(DiskPressure(shortages))
    }

    /// Returns a manager with free disk space that can take over from `leader`, if the leader's
    /// disk is nearly full.
    pub fn roomier_than(&self, leader: NodeId) -> Option<NodeId> {
        // Return early, because this is called on every state change.
        self.node(leader)?.description.condition.shortage.as_ref()?;
        let mut others = self.nodes();
        let successor = others.find(|it| it.member.is_some() && has_disk_space(it));
        successor.map(|it| it.id)
    }
}

/// Returns whether the node is ready and has free disk space.
fn has_disk_space(node: &Arc<Node>) -> bool {
    node.status.state == NodeState::Ready && node.description.condition.shortage.is_none()
}

impl Op {
    /// Returns whether the operation is refused under disk pressure.
    ///
    /// Operations that free space, revoke access or change the managers are always allowed. So are
    /// the managers' internal operations, because containers and their DNS names must keep working.
    /// Those entries are small, and the next snapshot removes them from the disk.
    pub const fn takes_room(&self) -> bool {
        match self {
            Self::CreateService { .. }
            | Self::UpdateService { .. }
            | Self::RunJob { .. }
            | Self::Rebalance { .. }
            | Self::CreateNetwork { .. }
            | Self::CreateLocalNetwork { .. }
            | Self::ReserveAttachment { .. }
            | Self::CreateConfig { .. }
            | Self::UpdateConfig { .. }
            | Self::RenewConfig { .. }
            | Self::CreateSecret { .. }
            | Self::UpdateSecret { .. }
            | Self::RenewSecret { .. }
            | Self::CreateClient { .. }
            | Self::CreateToken(_)
            | Self::SetRegistry { .. }
            | Self::CreateUser { .. }
            | Self::WriteNamespace { version: None, .. }
            | Self::WriteSelectorService { .. }
            | Self::SetTaskMetadata { .. } | Self::CreateWebhook { .. } => true,
Self::WriteDocuments(write) => match write.changes.as_slice() {
[first, ..] => matches!(&first.content, Some(content) if !content.deleting),
[] => false,
},
            Self::Conditional { op, .. } => op.takes_room(),
            Self::ChangeRelease(change) => !change.is_maintenance(),
            Self::AdvanceRelease(step) => !matches!(
                **step,
                ReleaseStep::Finish { .. } | ReleaseStep::RecordRoutes { .. }
            ),
            // What can be stopped must be able to start again, for example after a backup.
            Self::SteerService { steer, .. } => !matches!(
                steer,
                ServiceAction::Pause
                    | ServiceAction::Stop
                    | ServiceAction::Start
                    | ServiceAction::Suspend { .. }
                    | ServiceAction::EndSuspension
                    | ServiceAction::RemoveRun { .. }
            ),
            Self::InitCluster(_)
            | Self::UpdateCluster { .. }
            | Self::AddNode(_)
            | Self::UpdateNode { .. }
            | Self::RemoveNode { .. }
            | Self::ObserveNodes(_)
            | Self::NodeFenced { .. }
            | Self::NodeShutsDown { .. }
            | Self::SetMember { .. }
            | Self::RemoveService { .. }
            | Self::RemoveNetwork { .. }
            | Self::ChangeAttachments { .. }
            | Self::ChangeVolume { .. }
            // Backups and failovers are needed most when a disk is in trouble.
            | Self::ChangeProtection(_)
            | Self::ChangeOperation(_)
            | Self::ReportTransfer { .. }
            | Self::NoteSilences(_)
            | Self::SetClockOffset(_)
            | Self::ChangeCertificates(_)
            | Self::FailRollout { .. }
            | Self::UpdateUser { .. }
            | Self::RemoveUser { .. }
            // A lower quota or a new policy may be needed to contain a service.
            | Self::WriteNamespace { .. }
            | Self::WriteNetworkPolicy { .. }
            | Self::RemoveNamespace { .. }
            | Self::RemoveSelectorService { .. }
            | Self::RemoveNetworkPolicy { .. }
| Self::DeleteTask { .. }
            // An admin may have to sign in to free space.
            | Self::CreateSession { .. }
            | Self::RemoveSession { .. }
            | Self::ChangeOidc(_)
            | Self::RemoveConfig { .. }
            | Self::RemoveSecret { .. }
            | Self::RemoveClient { .. }
            | Self::Report(_)
            | Self::Plan(_)
            | Self::Recover(_)
            | Self::NoteRewind { .. }
            | Self::FormerManagerTold { .. }
            | Self::ChangeRoot { .. }
            | Self::EndRotation { .. }
            | Self::RemoveToken { .. }
            | Self::AddNodeByToken { .. }
            | Self::RemoveRegistry { .. }
            | Self::RaiseLevel(_)
            | Self::NoteRefusals(_)
            | Self::NoteAccesses(_)
            | Self::ScaleServices(_)
            | Self::ChangeAlerts { .. }
            | Self::NoteBackup
            | Self::NoteBuild { .. }
            | Self::NoteUpgrade { .. }
            | Self::RemoveWebhook { .. }
            | Self::NoteDeliveries(_) => false,
        }
    }
}
