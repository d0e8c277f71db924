//! The format level that each operation needs, and when the cluster may raise its level.

use std::sync::Arc;

use swarmr_spec::Role;

use crate::command::{Change, Op, ReleaseStep, ReleaseVerdict, ServiceAction};
use crate::objects::level::{ClusterVersion, NotUnderstood};
use crate::objects::node::{Node, NodeState};
use crate::objects::protection::ProtectionChange;
use crate::objects::rejected::Rejected;
use crate::objects::webhook::is_mail_url;
use crate::store::find::Named as _;
use crate::{Feature, State};

impl State {
    /// Returns the cluster's format level, which all managers support.
    pub fn level(&self) -> ClusterVersion {
        let cluster = self.cluster.as_ref();
        cluster.map_or(ClusterVersion::FIRST, |cluster| cluster.level)
    }

    /// Returns whether the cluster's level has a feature.
    #[inline]
    pub fn supports(&self, feature: Feature) -> bool {
        self.level().supports(feature)
    }

    /// Checks that this build supports the state's level.
    pub fn check_level(&self) -> Result<(), NotUnderstood> {
        match self.level() {
            level if level > ClusterVersion::NEWEST => Err(NotUnderstood(level)),
            _ => Ok(()),
        }
    }

    /// Returns the nodes that have the manager role or are Raft members.
    pub fn managers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes()
            .filter(|node| node.is_manager() || node.member.is_some())
    }

    /// Returns the level to which the cluster can be raised now, if any.
    pub fn next_level(&self) -> Option<ClusterVersion> {
        // Return early, because this is called on every state change.
        if self.level() >= ClusterVersion::NEWEST {
            return None;
        }
        // Nothing runs below this level, so no hold applies, and no manager can report its release.
        if self.cluster()?.level < ClusterVersion::OLDEST_LIVE {
            return Some(ClusterVersion::OLDEST_LIVE);
        }
        let supported = self.managers().map(|node| node.description.level()).min()?;
        let supported = supported.min(ClusterVersion::NEWEST);
        let is_held = self.cluster()?.spec.holds_level();
        (supported > self.level() && !is_held && self.managers().all(|it| is_ready(it)))
            .then_some(supported)
    }

    /// Rejects operations that need a higher level, new nodes whose release is too old, and new managers
    /// that do not support the current level.
    pub fn permits(&self, op: &Op) -> Result<(), Rejected> {
        let needs = op.needs();
        let level = self.level();
        if needs > level {
            self.cluster().ok_or(Rejected::NoCluster)?;
            return Err(Rejected::LevelTooLow {
                needs,
                level,
                why: self.describe_level_blocker(needs),
            });
        }
        if let Op::AddNode(node) | Op::AddNodeByToken { node, .. } = op
            && let Err(error) = node.description.check_release()
        {
            let problem = error.to_string();
            return Err(Rejected::Conflict { problem });
        }
        let (name, known) = match op {
            Op::AddNode(node) | Op::AddNodeByToken { node, .. } if node.role == Role::Manager => {
                let description = &node.description;
                (description.hostname.as_str(), description.level())
            }
            Op::UpdateNode { id, spec, .. } if spec.role == Role::Manager => match self.node(*id) {
                Some(node) if !node.is_manager() => (node.name_text(), node.description.level()),
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        if known < level {
            Err(Rejected::ManagerTooOld {
                name: name.to_owned(),
                known,
                level,
            })
        } else {
            Ok(())
        }
    }

    /// Rejects a feature that every node must implement, while one of them does not.
    pub(crate) fn check_nodes_support(&self, feature: Feature, name: &str) -> Result<(), Rejected> {
        let mut present = self.nodes().filter(|node| !node.status.has_left());
        let older = present.find(|node| !node.description.supports(feature));
        older.map_or(Ok(()), |node| {
            Err(Rejected::Conflict {
                problem: format!(
                    "swarmr on node {} is too old for {name}; upgrade it there or remove the \
                     node, then try again",
                    node.name_text()
                ),
            })
        })
    }

    /// Describes what keeps the cluster below `needs`, and how to fix it.
    fn describe_level_blocker(&self, needs: ClusterVersion) -> String {
        if self.level() < ClusterVersion::OLDEST_LIVE {
            return "it rises once all running managers are upgraded; upgrade them, then try again"
                .to_owned();
        }
        let named = |matches_node: fn(&Node, ClusterVersion) -> bool| {
            let managers = self.managers().filter(|node| matches_node(node, needs));
            let names: Vec<&str> = managers.map(|node| node.name_text()).collect();
            names.join(", ")
        };
        let older = named(|node, needs| node.description.level() < needs);
        let missing = named(|node, _| !is_ready(node));
        if !older.is_empty() {
            format!("an older swarmr runs on manager {older}; upgrade it there, then try again")
        } else if !missing.is_empty() {
            format!("manager {missing} is not ready; start or demote it, then try again")
        } else if self.cluster().is_some_and(|it| it.spec.holds_level()) {
            "it is held; \"swarmr update --hold-level=false\" lets it rise".to_owned()
        } else {
            "it is about to rise; try again in a moment".to_owned()
        }
    }
}

pub(crate) fn is_ready(node: &Node) -> bool {
    node.status.state == NodeState::Ready
}

impl Op {
    /// Returns the lowest level at which this operation may be proposed. The matches here and below
    /// have no wildcard arm, so that every new operation must be classified.
    pub fn needs(&self) -> ClusterVersion {
        let oldest = ClusterVersion::OLDEST_LIVE;
        match self {
            // These bring a cluster to a level at which it runs.
            Self::InitCluster(_) | Self::RaiseLevel(_) | Self::Recover(_) => ClusterVersion::FIRST,
            Self::Conditional { op, .. } => op.needs(),
            Self::WriteDocuments(write) => {
                write.effects.iter().map(Self::needs).fold(oldest, Ord::max)
            }
            Self::Plan(changes) => changes.iter().map(Change::needs).fold(oldest, Ord::max),
            Self::SteerService { steer, .. } => steer.needs(),
            Self::NoteRewind { .. } => Feature::Rewinds.level(),
            Self::CreateWebhook { want, .. } if is_mail_url(&want.url) => {
                Feature::MailWebhooks.level()
            }
            Self::ChangeOidc(_) => Feature::Oidc.level(),
            Self::NoteAccesses(_) => Feature::AccessRecords.level(),
            Self::CreateService { .. } | Self::UpdateService { .. } => {
                let written = self.written_service();
                let mut dependencies = written.iter().flat_map(|(_, spec)| spec.depends_on());
                if written.is_some_and(|(_, spec)| spec.runs_on_copy()) {
                    Feature::VolumeOperations.level()
                } else if dependencies.any(|it| it.optional || it.restart) {
                    Feature::ServiceKinds.level()
                } else if written.is_some_and(|(_, spec)| spec.alert_thresholds().is_some()) {
                    Feature::AlertThresholds.level()
                } else {
                    oldest
                }
            }
            Self::AdvanceRelease(step) => step.needs(),
            Self::ChangeRelease(change) if change.is_maintenance() => Feature::Maintenance.level(),
            Self::WriteNamespace { spec, .. } if !spec.copy_sources.is_empty() => {
                Feature::StackSnapshots.level()
            }
            Self::ChangeOperation(_) => Feature::VolumeOperations.level(),
            Self::ChangeProtection(change) if change.is_stack_backup() => {
                Feature::StackBackups.level()
            }
            Self::ChangeProtection(change) if change.is_operator_backup() => {
                Feature::OperatorBackups.level()
            }
            Self::ChangeProtection(change)
                if matches!(**change, ProtectionChange::RecordSnapshot(_)) =>
            {
                Feature::StackSnapshots.level()
            }
            Self::UpdateCluster { .. }
            | Self::AddNode(_)
            | Self::UpdateNode { .. }
            | Self::RemoveNode { .. }
            | Self::ObserveNodes(_)
            | Self::NodeFenced { .. }
            | Self::SetMember { .. }
            | Self::RemoveService { .. }
            | Self::RunJob { .. }
            | Self::CreateNetwork { .. }
            | Self::RemoveNetwork { .. }
            | Self::CreateConfig { .. }
            | Self::UpdateConfig { .. }
            | Self::RemoveConfig { .. }
            | Self::RenewConfig { .. }
            | Self::CreateSecret { .. }
            | Self::UpdateSecret { .. }
            | Self::RemoveSecret { .. }
            | Self::RenewSecret { .. }
            | Self::CreateClient { .. }
            | Self::RemoveClient { .. }
            | Self::Rebalance { .. }
            | Self::Report(_)
            | Self::FormerManagerTold { .. }
            | Self::ChangeRoot { .. }
            | Self::EndRotation { .. }
            | Self::CreateToken(_)
            | Self::RemoveToken { .. }
            | Self::AddNodeByToken { .. }
            | Self::SetRegistry { .. }
            | Self::RemoveRegistry { .. }
            | Self::NoteRefusals(_)
            | Self::ScaleServices(_)
            | Self::ChangeAlerts { .. }
            | Self::NoteBackup
            | Self::CreateWebhook { .. }
            | Self::RemoveWebhook { .. }
            | Self::NoteDeliveries(_)
            | Self::NodeShutsDown { .. }
            | Self::CreateLocalNetwork { .. }
            | Self::ReserveAttachment { .. }
            | Self::ChangeAttachments { .. }
            | Self::ChangeVolume { .. }
            | Self::ReportTransfer { .. }
            | Self::NoteSilences(_)
            | Self::SetClockOffset(_)
            | Self::ChangeCertificates(_)
            | Self::FailRollout { .. }
            | Self::CreateUser { .. }
            | Self::UpdateUser { .. }
            | Self::RemoveUser { .. }
            | Self::CreateSession { .. }
            | Self::RemoveSession { .. }
            | Self::WriteNamespace { .. }
            | Self::RemoveNamespace { .. }
            | Self::WriteSelectorService { .. }
            | Self::RemoveSelectorService { .. }
            | Self::WriteNetworkPolicy { .. }
            | Self::RemoveNetworkPolicy { .. }
            | Self::DeleteTask { .. }
            | Self::SetTaskMetadata { .. }
            | Self::ChangeProtection(_)
            | Self::ChangeRelease(_)
            | Self::NoteBuild { .. }
            | Self::NoteUpgrade { .. } => oldest,
        }
    }
}

impl ReleaseStep {
    fn needs(&self) -> ClusterVersion {
        let oldest = ClusterVersion::OLDEST_LIVE;
        match self {
            Self::Commit(commit) if commit.inputs.is_some() => Feature::ReleaseInputs.level(),
            Self::Commit(commit) if commit.snapshot.is_some() => Feature::StackSnapshots.level(),
            Self::Commit(commit) if commit.skipped.is_empty() => {
                commit.effects.iter().map(Op::needs).fold(oldest, Ord::max)
            }
            Self::Stage { .. }
            | Self::CommitStaged { .. }
            | Self::Finish {
                verdict: ReleaseVerdict::Converged | ReleaseVerdict::Failed { skipped: None, .. },
                ..
            } => oldest,
            Self::RecordRoutes { .. } => Feature::RouteResults.level(),
            Self::Commit(_) | Self::Finish { .. } => Feature::ServiceKinds.level(),
        }
    }
}

impl Change {
    /// Returns the format level that this change needs, like [`Op::needs`]. The planner never emits
    /// a change that needs more than the cluster's level.
    const fn needs(&self) -> ClusterVersion {
        match self {
            Self::SetRollout { rollout, .. } if rollout.has_unmet_dependency => {
                Feature::RolloutDependencies.level()
            }
            Self::CreateTask(_)
            | Self::ReplaceTask { .. }
            | Self::Assign { .. }
            | Self::SetDesired { .. }
            | Self::SetState { .. }
            | Self::SetWaiting { .. }
            | Self::DeleteTask { .. }
            | Self::SetRollout { .. }
            | Self::SetJob { .. }
            | Self::EndRebalance { .. }
            | Self::RollBack { .. }
            | Self::BindVolumes { .. }
            | Self::SetDisplaced { .. }
            | Self::Reinstate { .. }
            | Self::Preempt { .. } => ClusterVersion::OLDEST_LIVE,
        }
    }
}

impl ServiceAction {
    const fn needs(self) -> ClusterVersion {
        match self {
            Self::Promote { .. }
            | Self::Pause
            | Self::Resume
            | Self::RollBackTo { .. }
            | Self::Restart { .. }
            | Self::Stop
            | Self::Start
            | Self::Suspend { .. }
            | Self::EndSuspension
            | Self::RemoveRun { .. } => ClusterVersion::OLDEST_LIVE,
        }
    }
}
