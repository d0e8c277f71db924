//! Describes an operation for the audit log, as a CLI command and its target. It uses only names
//! and IDs, never the content of secrets, tokens or credentials.

use std::borrow::Cow;

use swarmr_spec::{Availability, NodeId, NodeSpec, Role, ServiceId, TaskId};

use crate::State;
use crate::command::{
    DocumentChange, OidcChange, Op, ReleaseStep, ServiceAction, ServiceChange, SessionEnd,
};

use crate::objects::protection::ProtectionChange;
use crate::objects::release::{ReleaseChange, ReleaseOrigin};
use crate::objects::rotation::RootChange;
use crate::objects::stack_snapshot::SnapshotCause;
use crate::objects::volume::{OperationChange, RestoreSource, VolumeAction, Work};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    pub action: Cow<'static, str>,
    /// The object's ID. For a new object, the proposer generated it.
    pub id: String,
    pub name: String,
}

impl Subject {
    fn new(action: &'static str, id: &impl ToString, name: impl Into<String>) -> Self {
        Self {
            action: action.into(),
            id: id.to_string(),
            name: name.into(),
        }
    }

    fn of_document(change: &DocumentChange) -> Self {
        let verb = match (&change.content, change.version) {
            (Some(content), Some(_)) if !content.deleting => "update",
            (Some(_), None) => "create",
            _ => "delete",
        };
        Self {
            action: format!("{} {verb}", change.key.resource).into(),
            id: change
                .content
                .as_ref()
                .map(|it| it.uid.clone())
                .unwrap_or_default(),
            name: change.key.path(),
        }
    }

    fn of_oidc(change: &OidcChange, state: &State) -> Self {
        let of_session = |action: &'static str, id: &str| match state.oidc_session(id) {
            Some(session) => Self::new(action, &session.subject, &*session.name),
            None => Self::new(action, &"", ""),
        };
        match change {
            OidcChange::Set { spec, .. } => Self::new("oidc set", &"", &*spec.issuer),
            OidcChange::Remove => Self::new("oidc rm", &"", ""),
            OidcChange::SignIn { session, .. } => {
                Self::new("sign-in", &session.subject, &*session.name)
            }
            OidcChange::Refresh { id, .. } => of_session("session renew", id),
            OidcChange::End { id, cause } => match cause {
                SessionEnd::SignedOut => of_session("sign-out", id),
                SessionEnd::Revoked => of_session("session revoke", id),
                SessionEnd::Expired => of_session("session expire", id),
            },
        }
    }

    fn of_release_step(step: &ReleaseStep) -> Self {
        let (stack, is_rollback) = match step {
            ReleaseStep::Commit(commit) => (
                &commit.stack,
                matches!(commit.origin, ReleaseOrigin::Rollback { .. }),
            ),
            ReleaseStep::CommitStaged {
                stack, is_rollback, ..
            } => (stack, *is_rollback),
            ReleaseStep::Stage { .. }
            | ReleaseStep::Finish { .. }
            | ReleaseStep::RecordRoutes { .. } => {
                return Self::new("manage", &"", "");
            }
        };
        let action = if is_rollback {
            "stack rollback"
        } else {
            "stack deploy"
        };
        Self::new(action, &"", stack.as_str())
    }

    fn of_release(change: &ReleaseChange) -> Self {
        let action = match change {
            ReleaseChange::Create { origin, .. } => match origin {
                ReleaseOrigin::Deploy(_) => "stack deploy",
                ReleaseOrigin::Rollback { .. } => "stack rollback",
            },
            ReleaseChange::Finish { .. } => "manage",
            ReleaseChange::SetMaintenance { is_on: true, .. } => "stack maintenance on",
            ReleaseChange::SetMaintenance { is_on: false, .. } => "stack maintenance off",
        };
        Self::new(action, &"", change.stack())
    }

    fn of_operation(change: &OperationChange, state: &State) -> Self {
        match change {
            OperationChange::Request { spec, .. } => {
                if let Some(drain) = &spec.drain {
                    let nodes = drain.nodes.iter().filter_map(|id| state.node(*id));
                    let names = Vec::from_iter(nodes.map(|it| it.description.hostname.as_str()));
                    return Self::new("node drain", &"", names.join(", "));
                }
                let action = match &spec.work {
                    Work::Archive { .. } => "volume backup",
                    Work::Restore(restore) if restore.stops_stacks => {
                        let stack = spec.stacks.first().map_or("", String::as_str);
                        return Self::new("stack restore", &"", stack);
                    }
                    Work::Restore(restore) => match restore.volumes.first().map(|it| &it.source) {
                        Some(RestoreSource::Deleted { .. }) => "volume undelete",
                        _ => "volume restore",
                    },
                    Work::Move { .. } => "volume move",
                    Work::Failover { .. } => "volume failover",
                };
                let names = Vec::from_iter(spec.work.copies().into_iter().map(|(name, _)| name));
                Self::new(action, &"", names.join(", "))
            }
            OperationChange::Cancel { id } => Self::new("operation cancel", id, ""),
            OperationChange::Advance { .. } => Self::new("manage", &"", ""),
        }
    }

    fn of_protection(change: &ProtectionChange) -> Self {
        let (action, name) = match change {
            ProtectionChange::CreateDestination { name, .. }
            | ProtectionChange::CreateReadOnlyDestination { name, .. } => {
                ("backup destination create", name)
            }
            ProtectionChange::UpdateDestination { name, .. }
            | ProtectionChange::TakeOverDestination { name } => ("backup destination update", name),
            ProtectionChange::RemoveDestination { name } => ("backup destination rm", name),
            ProtectionChange::UpdateVolume { name, .. } => ("volume update", name),
            ProtectionChange::Failover { name, .. } => ("volume failover", name),
            ProtectionChange::Drill { stack, .. } => ("backup test", stack),
            ProtectionChange::RequestSync { name } => ("volume sync", name),
            ProtectionChange::RequestBackup { name, .. } => ("backup run", name),
            ProtectionChange::RequestClusterBackup { destination, .. } => {
                return Self::new("backup run", destination, "");
            }
            ProtectionChange::RecordSnapshot(snapshot) => {
                let action = match snapshot.cause {
                    SnapshotCause::Requested => "stack snapshot create",
                    SnapshotCause::Copied => "stack snapshot copy",
                    SnapshotCause::BeforeRelease | SnapshotCause::Replaced => "manage",
                };
                return Self::new(action, &snapshot.id, snapshot.stack.as_str());
            }
            ProtectionChange::RepositoryPrepared { .. }
            | ProtectionChange::ReportClusterBackup { .. }
            | ProtectionChange::ReportImages { .. }
            | ProtectionChange::ReportCapture { .. }
            | ProtectionChange::BackupRestored { .. }
            | ProtectionChange::Report { .. }
            | ProtectionChange::ContentReplaced { .. }
            | ProtectionChange::Plan(_) => return Self::new("manage", &"", ""),
        };
        Self::new(action, &"", name.as_str())
    }

    /// Describes a write that creates an object if it has no `version`, and otherwise updates it.
    fn of_write([create, update]: [&'static str; 2], version: Option<u64>, name: &str) -> Self {
        Self::new(version.map_or(create, |_| update), &"", name)
    }
}

impl State {
    /// Describes the action and target of `op` in this state.
    pub fn subject(&self, op: &Op) -> Subject {
        match op {
            Op::Conditional { op, .. } => self.subject(op),
            Op::InitCluster(init) => Subject::new("init", &init.id, ""),
            Op::UpdateCluster {
                worker_token,
                manager_token,
                ..
            } => {
                let rotates = worker_token.is_some() || manager_token.is_some();
                self.cluster_subject(if rotates {
                    "join-token --rotate"
                } else {
                    "swarm update"
                })
            }
            Op::ChangeRoot { change, .. } => self.cluster_subject(match **change {
                RootChange::Replace(_) => "ca --rotate",
                RootChange::Supplant { .. } => "ca --rotate --emergency",
                RootChange::Keep => "ca --abort",
            }),
            Op::EndRotation { .. } => self.cluster_subject("ca"),
            Op::AddNode(node) | Op::AddNodeByToken { node, .. } => {
                Subject::new("join", &node.id, &*node.description.hostname)
            }
            Op::Recover(recovery) => {
                let node = &recovery.node;
                Subject::new("recover", &node.id, &*node.description.hostname)
            }
            Op::UpdateNode { id, spec, .. } => {
                self.node_subject(self.node_update_action(*id, spec), *id)
            }
            Op::RemoveNode { id, .. } => self.node_subject("node rm", *id),
            Op::SetMember { node, .. }
            | Op::NodeFenced { node, .. }
            | Op::NodeShutsDown { node, .. }
            | Op::ReserveAttachment { node, .. }
            | Op::ChangeAttachments { node, .. }
            | Op::NoteRewind { witness: node, .. }
            | Op::FormerManagerTold { node } => self.node_subject("node", *node),

            Op::CreateService { id, spec, .. } => Subject::new("service create", id, &*spec.name),
            Op::UpdateService { id, change, .. } => {
                let action = match **change {
                    ServiceChange::Spec(_) => "service update",
                    ServiceChange::RollBack => "service rollback",
                };
                self.service_subject(action, *id)
            }
            Op::RemoveService { id } => self.service_subject("service rm", *id),
            Op::RunJob { id, .. } => self.service_subject("service run-now", *id),
            Op::Rebalance { service } => self.service_subject("service rebalance", *service),
            Op::SteerService { id, steer } => {
                let action = match steer {
                    ServiceAction::Promote { .. } => "service promote",
                    ServiceAction::RemoveRun { .. } => "jobs delete",
                    ServiceAction::Pause => "service pause",
                    ServiceAction::Resume => "service resume",
                    ServiceAction::RollBackTo { .. } => "service rollback",
                    ServiceAction::Restart { .. } => "service restart",
                    ServiceAction::Stop | ServiceAction::Suspend { .. } => "service stop",
                    ServiceAction::Start | ServiceAction::EndSuspension => "service start",
                };
                self.service_subject(action, *id)
            }

            Op::CreateNetwork { id, spec } => Subject::new("network create", id, &*spec.name),
            Op::CreateLocalNetwork { id, spec } => Subject::new("network create", id, &*spec.name),
            Op::RemoveNetwork { id } => {
                let network = self.any_network(*id);
                let name = network.as_ref().map_or("", |network| network.name());
                Subject::new("network rm", id, name)
            }
            Op::CreateConfig { id, spec } => Subject::new("config create", id, &*spec.name),
            Op::RenewConfig { id, spec, .. } => Subject::new("config update", id, &*spec.name),
            Op::UpdateConfig { id, spec, .. } => Subject::new("config update", id, &*spec.name),
            Op::RemoveConfig { id } => {
                let name = self.config(*id).map_or("", |config| &*config.spec.name);
                Subject::new("config rm", id, name)
            }
            Op::CreateSecret { id, spec } => Subject::new("secret create", id, &*spec.name),
            Op::RenewSecret { id, spec, .. } => Subject::new("secret update", id, &*spec.name),
            Op::UpdateSecret { id, spec, .. } => Subject::new("secret update", id, &*spec.name),
            Op::RemoveSecret { id } => {
                let name = self.secret(*id).map_or("", |secret| &*secret.spec.name);
                Subject::new("secret rm", id, name)
            }

            Op::CreateClient { id, name, .. } => Subject::new("client create", id, &**name),
            Op::RemoveClient { id } => {
                let name = self.client(*id).map_or("", |client| &*client.name);
                Subject::new("client rm", id, name)
            }
            Op::CreateToken(token) => Subject::new("token create", &token.id, &*token.label),
            Op::RemoveToken { id } => {
                let label = self.token(*id).map_or("", |token| &*token.label);
                Subject::new("token rm", id, label)
            }
            Op::SetRegistry { name, .. } => Subject::new("registry login", &"", &**name),
            Op::RemoveRegistry { name } => Subject::new("registry logout", &"", &**name),

            Op::CreateWebhook { name, .. } => Subject::new("webhook create", &"", &**name),
            Op::RemoveWebhook { name } => Subject::new("webhook rm", &"", &**name),

            Op::CreateUser { name, .. } => Subject::new("user create", &"", &**name),
            Op::UpdateUser { name, .. } => Subject::new("user update", &"", &**name),
            Op::RemoveUser { name } => Subject::new("user rm", &"", &**name),
            Op::ChangeOidc(change) => Subject::of_oidc(change, self),
            Op::CreateSession { session, .. } => Subject::new("sign-in", &"", &*session.user),
            Op::RemoveSession { id } => {
                let user = self.session(id).map_or("", |session| &*session.user);
                Subject::new("sign-out", &"", user)
            }

            Op::WriteNamespace { version, spec } => Subject::of_write(
                ["namespace create", "namespace update"],
                *version,
                &spec.name,
            ),
            Op::RemoveNamespace { name } => Subject::new("namespace rm", &"", &**name),
            Op::WriteSelectorService { version, spec } => {
                Subject::of_write(["selector create", "selector update"], *version, &spec.name)
            }
            Op::RemoveSelectorService { name } => Subject::new("selector rm", &"", &**name),
            Op::WriteNetworkPolicy { version, spec } => {
                let actions = ["network policy create", "network policy update"];
                Subject::of_write(actions, *version, &spec.name)
            }
            Op::RemoveNetworkPolicy { name } => Subject::new("network policy rm", &"", &**name),

            Op::WriteDocuments(write) => match (write.changes.first(), write.effects.first()) {
                (Some(change), _) => Subject::of_document(change),
                (None, Some(effect)) => self.subject(effect),
                (None, None) => Subject::new("manage", &"", ""),
            },
            Op::DeleteTask {
                task,
                respect_budget: true,
                ..
            } => self.task_subject("pods evict", *task),
            Op::DeleteTask { task, .. } => self.task_subject("pods delete", *task),
            Op::SetTaskMetadata { task, .. } => self.task_subject("pods update", *task),
            Op::ChangeVolume { name, action } => {
                let action = match action {
                    VolumeAction::Bind { .. } => "volume bind",
                    VolumeAction::Release => "volume release",
                    VolumeAction::Move { .. } => "volume move",
                    VolumeAction::Backup { .. } => "volume backup",
                    VolumeAction::Restore { .. } => "volume restore",
                    VolumeAction::Undelete { .. } => "volume undelete",
                    VolumeAction::Purge => "volume purge",
                    VolumeAction::CancelMove => "volume move --cancel",
                    VolumeAction::Remove { .. } => "volume rm",
                };
                Subject::new(action, &"", &**name)
            }

            Op::ChangeProtection(change) => Subject::of_protection(change),
            Op::ChangeOperation(change) => Subject::of_operation(change, self),
            Op::AdvanceRelease(step) => Subject::of_release_step(step),
            Op::ChangeRelease(change) => Subject::of_release(change),
            Op::NoteBuild { node, image, stage } => Subject::new(stage.action(), node, &**image),
            Op::NoteUpgrade {
                node,
                artifact,
                stage,
            } => {
                let subject = self.node_subject(stage.action(), *node);
                Subject {
                    name: format!("{} to {artifact}", subject.name),
                    ..subject
                }
            }

            // Internal operations, which no client requests.
            Op::ObserveNodes(_)
            | Op::Report(_)
            | Op::Plan(_)
            | Op::RaiseLevel(_)
            | Op::NoteRefusals(_)
            | Op::NoteAccesses(_)
            | Op::ScaleServices(_)
            | Op::ChangeAlerts { .. }
            | Op::NoteBackup
            | Op::ReportTransfer { .. }
            | Op::NoteSilences(_)
            | Op::SetClockOffset(_)
            | Op::FailRollout { .. }
            | Op::NoteDeliveries(_) => Subject::new("manage", &"", ""),
            Op::ChangeCertificates(change) => match change.requested_host() {
                Some(host) => Subject::new("route renew", &host, host),
                None => Subject::new("manage", &"", ""),
            },
        }
    }

    fn cluster_subject(&self, action: &'static str) -> Subject {
        let id = self.cluster().map(|cluster| cluster.id.to_string());
        Subject::new(action, &id.unwrap_or_default(), "")
    }

    fn node_subject(&self, action: &'static str, id: NodeId) -> Subject {
        let hostname = self.node(id).map(|node| &*node.description.hostname);
        Subject::new(action, &id, hostname.unwrap_or_default())
    }

    fn task_subject(&self, action: &'static str, id: TaskId) -> Subject {
        let name = self.task(id).map(|task| {
            format!(
                "{}/{}",
                self.namespace_of_service(task.service),
                self.pod_name(task)
            )
        });
        Subject::new(action, &id, name.unwrap_or_default())
    }

    fn service_subject(&self, action: &'static str, id: ServiceId) -> Subject {
        let name = self.service(id).map(|service| service.name());
        Subject::new(action, &id, name.unwrap_or_default())
    }

    /// Returns the CLI command that changes the node's spec to `spec`.
    fn node_update_action(&self, id: NodeId, spec: &NodeSpec) -> &'static str {
        let Some(node) = self.node(id) else {
            return "node update";
        };
        match (node.spec.role != spec.role, spec.availability) {
            (true, _) if spec.role == Role::Manager => "node promote",
            (true, _) => "node demote",
            (false, same) if same == node.spec.availability => "node update",
            (false, Availability::Active) => "node activate",
            (false, Availability::Pause) => "node pause",
            (false, Availability::Drain) => "node drain",
        }
    }
}
