//! The format level that each operation needs, and when the cluster may raise its level.

use std::sync::Arc;

use swarmr_spec::container::Mount;
use swarmr_spec::extension::RollingExtension;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ClusterSpec, Role, ServiceSpec};

use crate::command::{Change, DocumentWrite, Op, ServiceAction, ServiceChange};
use crate::objects::level::{ClusterVersion, NotUnderstood};
use crate::objects::node::{Node, NodeState};
use crate::objects::rejected::Rejected;
use crate::objects::routing::CertificateChange;
use crate::objects::volume::VolumeAction;
use crate::objects::webhook::WebhookFormat;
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
    let level = ClusterVersion::required_by(&[
        (Feature::Drills, spec.backup_test().is_some()),
        (Feature::OneOffJobs, spec.is_one_off()),
        (Feature::OrphanedPods, spec.is_orphaned()),
        (
            Feature::JobPolicies,
            spec.workload()
                .is_some_and(|workload| workload.job_policy.is_some()),
        ),
        (
            Feature::IdlePause,
            spec.autoscale().is_some_and(|autoscale| autoscale.pauses()),
        ),
        (
            Feature::TokenAudiences,
            spec.token_audiences().next().is_some(),
        ),
        (Feature::VolumeProtection, spec.snapshot_command().is_some()),
        (
            Feature::VolumeProtection,
            spec.named_volumes().any(Mount::has_protection_labels),
        ),
        (
            Feature::AffinityExpressions,
            spec.has_affinity_expressions(),
        ),
        (Feature::ScratchDiskLimits, spec.limits_scratch_on_disk()),
        (
            Feature::DrainTimeout,
            spec.drain_timeout() != RollingExtension::DRAIN_TIMEOUT,
        ),
        (Feature::Routes, spec.uses_routing()),
        (Feature::Pods, spec.uses_pod_features()),
        (
            Feature::SchedulingExtensions,
            spec.uses_scheduling_features(),
        ),
        (Feature::LocalNetworks, spec.combines_default_bridge()),
        (Feature::DelayedReplacement, spec.replace_after().is_some()),
        (Feature::VolumeBindings, pins_a_volume),
        (Feature::Autoscaling, spec.autoscale().is_some()),
    ]);
    spec.routes()
        .iter()
        .map(needs_of_route_options)
        .fold(level, Ord::max)
}

fn needs_of_route_options(route: &HttpRoute) -> ClusterVersion {
    ClusterVersion::required_by(&[
        (Feature::ExtendedRouteOptions, route.has_extended_options()),
        (Feature::DnsChallenge, route.uses_dns_challenge()),
    ])
}

fn needs_of_cluster(spec: &ClusterSpec) -> ClusterVersion {
    ClusterVersion::required_by(&[
        (Feature::ReadinessPort, spec.sets_entry_point()),
        (Feature::UiHost, spec.routing().ui_host.is_some()),
        (
            Feature::VolumeRetention,
            spec.volume_retention() != ClusterSpec::VOLUME_RETENTION,
        ),
        (
            Feature::DefaultLogDriver,
            spec.default_log_driver().is_some(),
        ),
        (
            Feature::ProxyProtocol,
            !spec.routing().proxy_protocol_from.is_empty(),
        ),
        (Feature::DnsChallenge, spec.routing().acme_dns.is_some()),
        (Feature::VolumeProtection, spec.backup_policy().is_some()),
        (Feature::HostAccess, spec.denies_task_host_access()),
        (Feature::Routes, spec.sets_routing()),
        (Feature::KubernetesApi, spec.kubernetes_api().is_some()),
        (
            Feature::OperatorLogDestinations,
            !spec.operator_log_destinations().is_empty(),
        ),
        (
            Feature::DaemonTimeout,
            spec.daemon_timeout() != ClusterSpec::DAEMON_TIMEOUT,
        ),
        (Feature::Autolock, spec.locks_managers()),
        (Feature::AutomaticManagers, spec.autopilot().is_some()),
    ])
}

fn needs_of_documents(write: &DocumentWrite) -> ClusterVersion {
    let contents = || write.changes.iter().flat_map(|change| &change.content);
    let level = ClusterVersion::required_by(&[
        (
            Feature::TrustedControllers,
            contents().any(|content| content.by_admin),
        ),
        (
            Feature::PersistentVolumes,
            contents().any(|content| content.storage.is_some()),
        ),
        (
            Feature::VolumeProtection,
            contents().any(|content| !content.protection.is_empty()),
        ),
        (Feature::KubernetesApi, true),
    ]);
    write.effects.iter().map(Op::needs).fold(level, Ord::max)
}

impl Op {
    /// Returns the lowest level at which all managers apply this operation identically. The matches
    /// here and below have no wildcard arm, so that every new operation must be classified.
    pub fn needs(&self) -> ClusterVersion {
        match self {
            Self::UpdateCluster {
                spec, unlock_key, ..
            } if unlock_key.is_some() => needs_of_cluster(spec).max(Feature::Autolock.level()),
            Self::UpdateCluster { spec, .. } => needs_of_cluster(spec),
            Self::ChangeRoot { spec, .. } => {
                needs_of_cluster(spec).max(Feature::RootRotation.level())
            }
            Self::WriteDocuments(write) => needs_of_documents(write),
            Self::WriteSelectorService { spec, .. } => {
                let level = ClusterVersion::required_by(&[
                    (Feature::ExternalEndpoints, !spec.endpoints.is_empty()),
                    (Feature::SelectorServices, true),
                ]);
                spec.routes
                    .iter()
                    .map(needs_of_route_options)
                    .fold(level, Ord::max)
            }
            Self::ChangeVolume {
                action: VolumeAction::Undelete { .. } | VolumeAction::Purge,
                ..
            } => Feature::VolumeRetention.level(),
            Self::ChangeProtection(change) => change.feature().level(),
            Self::ChangeCertificates(change)
                if matches!(**change, CertificateChange::Renew { .. }) =>
            {
                Feature::EarlyRenewal.level()
            }
            Self::CreateWebhook { want, .. }
                if want.format != WebhookFormat::Json || want.authorization_secret.is_some() =>
            {
                Feature::WebhookFormats.level()
            }
            Self::CreateClient { namespaces, .. } if !namespaces.is_cluster_wide() => {
                Feature::Namespaces.level()
            }
            Self::UpdateNode { spec, .. } if spec.taints().next().is_some() => {
                Feature::Taints.level()
            }
            Self::SetTaskMetadata { metadata, .. } if !metadata.ephemeral_containers.is_empty() => {
                Feature::EphemeralContainers.level()
            }
            Self::SteerService { steer, .. } => steer.needs(),
            Self::Conditional { op, .. } => op.needs().max(Feature::ConditionalWrites.level()),
            Self::WriteNamespace { spec, .. } if spec.adopt => Feature::StackAdoption.level(),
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
            | Self::Report(_) => ClusterVersion::FIRST,
            // `RaiseLevel` is proposed only after all managers have confirmed that they support the
            // new level.
            Self::RaiseLevel(_) => ClusterVersion::FIRST,
            Self::Recover(_) | Self::FormerManagerTold { .. } => Feature::QuorumRecovery.level(),
            Self::EndRotation { .. } => Feature::RootRotation.level(),
            Self::CreateToken(_) | Self::RemoveToken { .. } | Self::AddNodeByToken { .. } => {
                Feature::ExpiringJoinTokens.level()
            }
            Self::SetRegistry { .. } | Self::RemoveRegistry { .. } => {
                Feature::RegistryLogins.level()
            }
            Self::NoteRefusals(_) | Self::NoteBackup => Feature::AuditLog.level(),
            Self::ScaleServices(_) => Feature::Autoscaling.level(),
            Self::ChangeAlerts { .. } => Feature::Alerts.level(),
            Self::CreateWebhook { .. } | Self::RemoveWebhook { .. } | Self::NoteDeliveries(_) => {
                Feature::Webhooks.level()
            }
            Self::NodeShutsDown { .. } => Feature::GracefulShutdown.level(),
            Self::CreateLocalNetwork { .. } => Feature::LocalNetworks.level(),
            Self::ReserveAttachment { .. } | Self::ChangeAttachments { .. } => {
                Feature::StandaloneContainers.level()
            }
            Self::ChangeVolume { .. } => Feature::VolumeBindings.level(),
            Self::ReportTransfer { .. } => Feature::VolumeMoves.level(),
            Self::SetClockOffset(_) => Feature::ClockJumps.level(),
            Self::ChangeCertificates(_) | Self::FailRollout { .. } => Feature::Routes.level(),
            Self::CreateUser { .. }
            | Self::UpdateUser { .. }
            | Self::RemoveUser { .. }
            | Self::CreateSession { .. }
            | Self::RemoveSession { .. } => Feature::Users.level(),
            Self::WriteNamespace { .. } | Self::RemoveNamespace { .. } => {
                Feature::Namespaces.level()
            }
            Self::RemoveSelectorService { .. } => Feature::SelectorServices.level(),
            Self::WriteNetworkPolicy { .. } | Self::RemoveNetworkPolicy { .. } => {
                Feature::NetworkPolicies.level()
            }
            Self::DeleteTask { .. } | Self::SetTaskMetadata { .. } => {
                Feature::KubernetesApi.level()
            }
            Self::NoteSilences(_) => Feature::DelayedReplacement.level(),
            Self::ChangeRelease(_) => Feature::StackHistory.level(),
            Self::NoteBuild { .. } => Feature::Builds.level(),
            Self::NoteUpgrade { .. } => Feature::UpgradeRecords.level(),
            Self::AdvanceRelease(_) => Feature::AtomicReleases.level(),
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
            | Self::RollBack { .. } => ClusterVersion::FIRST,
            Self::BindVolumes { .. } => Feature::VolumeBindings.level(),
            Self::SetDisplaced { .. } | Self::Reinstate { .. } => {
                Feature::DelayedReplacement.level()
            }
            Self::Preempt { .. } => Feature::Preemption.level(),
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
            Self::Suspend { .. } | Self::EndSuspension => Feature::ServiceSuspension.level(),
            Self::RemoveRun { .. } => Feature::JobRunRemoval.level(),
        }
    }
}
