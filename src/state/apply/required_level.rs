//! The format level that each operation needs, and when the cluster may raise its level.

use std::sync::Arc;

use swarmr_spec::container::Mount;
use swarmr_spec::extension::RollingExtension;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ClusterSpec, Role, ServiceSpec};

use crate::State;
use crate::command::{Change, Op, ServiceAction, ServiceChange};
use crate::objects::level::{ClusterVersion, NotUnderstood};
use crate::objects::node::{Node, NodeState};
use crate::objects::rejected::Rejected;
use crate::objects::routing::CertificateChange;
use crate::objects::volume::VolumeAction;
use crate::objects::webhook::WebhookFormat;
use crate::store::find::Named as _;

impl State {
    /// Returns the cluster's format level, which all managers support.
    pub fn level(&self) -> ClusterVersion {
        let cluster = self.cluster.as_ref();
        cluster.map_or(ClusterVersion::FIRST, |cluster| cluster.level)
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
        let supported = self.managers().map(|node| node.description.level()).min()?;
        let supported = supported.min(ClusterVersion::NEWEST);
        let is_held = self.cluster()?.spec.holds_level();
        (supported > self.level() && !is_held && self.managers().all(|it| is_ready(it)))
            .then_some(supported)
    }

    /// Rejects operations that need a higher level, and new managers that do not support the
    /// current one.
    pub fn permits(&self, op: &Op) -> Result<(), Rejected> {
        let needs = op.needs();
        let level = self.level();
        if needs > level {
            return Err(Rejected::LevelTooLow {
                needs,
                level,
                why: self.describe_level_blocker(needs),
            });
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

    /// Rejects a feature that every node must implement, while one of them is below level 3.
    pub(super) fn check_nodes_support(&self, feature: &str) -> Result<(), Rejected> {
        self.check_nodes_reach(ClusterVersion::THIRD, feature)
    }

    /// Rejects a feature that every node must implement, while one of them is below `level`.
    pub(crate) fn check_nodes_reach(
        &self,
        level: ClusterVersion,
        feature: &str,
    ) -> Result<(), Rejected> {
        let mut present = self.nodes().filter(|node| !node.status.has_left());
        let older = present.find(|node| node.description.level() < level);
        older.map_or(Ok(()), |node| {
            Err(Rejected::Conflict {
                problem: format!(
                    "swarmr on node {} is too old for {feature}; upgrade it there or remove the \
                     node, then try again",
                    node.name_text()
                ),
            })
        })
    }

    /// Describes what keeps the cluster below `needs`, and how to fix it.
    fn describe_level_blocker(&self, needs: ClusterVersion) -> String {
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

/// Returns the lowest format level at which all managers handle a service with this spec
/// identically.
pub(crate) fn needs_of(spec: &ServiceSpec) -> ClusterVersion {
    let pins_a_volume = spec.named_volumes().any(|mount| mount.pin() == Some(true));
    match spec.autoscale() {
        _ if spec.backup_test().is_some() || spec.is_one_off() => ClusterVersion::FIFTH,
        _ if spec.is_orphaned() => ClusterVersion::FIFTH,
        _ if spec.workload().is_some_and(|it| it.job_policy.is_some()) => ClusterVersion::FOURTH,
        Some(autoscale) if autoscale.pauses() => ClusterVersion::FOURTH,
        _ if spec.token_audiences().next().is_some() => ClusterVersion::FOURTH,
        _ if spec.snapshot_command().is_some() => ClusterVersion::FOURTH,
        _ if spec.named_volumes().any(Mount::has_protection_labels) => ClusterVersion::FOURTH,
        _ if spec.has_affinity_expressions() => ClusterVersion::FOURTH,
        _ if spec.limits_scratch_on_disk() => ClusterVersion::FOURTH,
        _ if spec.drain_timeout() != RollingExtension::DRAIN_TIMEOUT => ClusterVersion::FOURTH,
        _ if spec.routes().iter().any(HttpRoute::needs_fourth_level) => ClusterVersion::FOURTH,
        _ if spec.uses_routing() || spec.uses_pod_features() || spec.uses_scheduling_features() => {
            ClusterVersion::THIRD
        }
        _ if spec.combines_default_bridge() || spec.replace_after().is_some() || pins_a_volume => {
            ClusterVersion::THIRD
        }
        Some(_) => ClusterVersion::SECOND,
        None => ClusterVersion::FIRST,
    }
}

impl Op {
    /// Returns the lowest level at which all managers apply this operation identically. The matches
    /// here and below have no wildcard arm, so that every new operation must be classified.
    pub fn needs(&self) -> ClusterVersion {
        match self {
            Self::UpdateCluster { spec, .. } | Self::ChangeRoot { spec, .. }
                if spec.sets_entry_point() || spec.routing().ui_host.is_some() =>
            {
                ClusterVersion::FIFTH
            }
            Self::UpdateCluster { spec, .. } | Self::ChangeRoot { spec, .. }
                if spec.volume_retention() != ClusterSpec::VOLUME_RETENTION
                    || spec.default_log_driver().is_some()
                    || spec.routing().needs_fourth_level()
                    || spec.backup_policy().is_some() =>
            {
                ClusterVersion::FOURTH
            }
            Self::WriteDocuments(write) if write.effects.iter().any(|effect| effect.needs() == ClusterVersion::FIFTH) => ClusterVersion::FIFTH,
            Self::WriteDocuments(write)
                if write.changes.iter().flat_map(|change| &change.content).any(|content| content.by_admin) =>
            {
                ClusterVersion::FIFTH
            }
            Self::WriteDocuments(write)
                if (write.changes.iter().flat_map(|it| &it.content))
                    .any(|it| it.storage.is_some() || !it.protection.is_empty()) =>
            {
                ClusterVersion::FOURTH
            }
            Self::WriteSelectorService { spec, .. } if !spec.endpoints.is_empty() => ClusterVersion::FOURTH,
            Self::WriteSelectorService { spec, .. } if spec.routes.iter().any(HttpRoute::needs_fourth_level) => ClusterVersion::FOURTH,
            Self::WriteDocuments(write) if write.effects.iter().any(|it| it.needs() == ClusterVersion::FOURTH) => ClusterVersion::FOURTH,
            Self::ChangeVolume {
                action: VolumeAction::Undelete { .. } | VolumeAction::Purge,
                ..
            } => ClusterVersion::FOURTH,
            Self::ChangeProtection(change) if change.needs_fifth_level() => ClusterVersion::FIFTH,
            Self::ChangeProtection(_) | Self::ChangeRelease(_) | Self::NoteBuild { .. } | Self::NoteUpgrade { .. } => ClusterVersion::FOURTH,
            Self::ChangeCertificates(change) if matches!(**change, CertificateChange::Renew { .. }) => ClusterVersion::FOURTH,
            Self::UpdateCluster { spec, .. } | Self::ChangeRoot { spec, .. }
                if spec.denies_task_host_access()
                    || spec.sets_routing() || spec.kubernetes_api().is_some()
                    || !spec.operator_log_destinations().is_empty()
                    || spec.daemon_timeout() != ClusterSpec::DAEMON_TIMEOUT =>
            {
                ClusterVersion::THIRD
            }
            Self::UpdateCluster {
                spec, unlock_key, ..
            } if unlock_key.is_some() || spec.locks_managers() || spec.autopilot().is_some() => {
                ClusterVersion::SECOND
            }
            Self::CreateWebhook { want, .. }
                if want.format != WebhookFormat::Json || want.authorization_secret.is_some() =>
            {
                ClusterVersion::THIRD
            }
            Self::CreateClient { namespaces, .. } if !namespaces.is_cluster_wide() => {
                ClusterVersion::THIRD
            }
            Self::UpdateNode { spec, .. } if spec.taints().next().is_some() => {
                ClusterVersion::THIRD
            }
            Self::SetTaskMetadata { metadata, .. } if !metadata.ephemeral_containers.is_empty() => ClusterVersion::FOURTH,
            Self::SteerService { steer, .. } => steer.needs(),
            Self::Conditional { op, .. } => op.needs().max(ClusterVersion::THIRD),
            Self::WriteNamespace { spec, .. } if spec.adopt => ClusterVersion::FIFTH,
            Self::AdvanceRelease(_) => ClusterVersion::FIFTH,
            Self::CreateService { spec, .. } => needs_of(spec),
            Self::UpdateService { change, .. } => match &**change {
                ServiceChange::Spec(spec) => needs_of(spec),
                ServiceChange::RollBack => ClusterVersion::FIRST,
            },
            Self::Plan(changes) => {
                let needs = changes.iter().map(Change::needs);
                needs.max().unwrap_or_default()
            }
            Self::InitCluster(_)
            | Self::UpdateCluster { .. }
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
            // `RaiseLevel` is proposed only after all managers have confirmed that they support the
            // new level.
            | Self::RaiseLevel(_) => ClusterVersion::FIRST,
            Self::Recover(_)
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
            | Self::NodeShutsDown { .. } => ClusterVersion::SECOND,
            Self::CreateLocalNetwork { .. }
            | Self::ReserveAttachment { .. }
            | Self::ChangeAttachments { .. }
            | Self::ChangeVolume { .. }
            | Self::ReportTransfer { .. }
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
            | Self::RemoveNetworkPolicy { .. } | Self::WriteDocuments(_) | Self::DeleteTask { .. } | Self::SetTaskMetadata { .. }
            | Self::NoteSilences(_) => ClusterVersion::THIRD,
        }
    }
}

impl Change {
    /// Returns the format level that this change needs, like [`Op::needs`]. The planner never emits
    /// a change that needs more than the cluster's level.
    const fn needs(&self) -> ClusterVersion {
        match self {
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
            | Self::RollBack { .. } => ClusterVersion::FIRST,
            Self::BindVolumes { .. }
            | Self::SetDisplaced { .. }
            | Self::Reinstate { .. }
            | Self::Preempt { .. } => ClusterVersion::THIRD,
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
            | Self::Start => ClusterVersion::FIRST,
            Self::Suspend { .. } | Self::EndSuspension | Self::RemoveRun { .. } => {
                ClusterVersion::FOURTH
            }
        }
    }
}
