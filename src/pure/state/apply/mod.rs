//! Applies commands to the state, with one file per kind of object. `apply` is total and
//! deterministic: it has no clock, no randomness and no panics, and a rejected command changes no
//! object.

mod adoption;
mod alerts;
mod clients;
mod clock;
mod cluster;
mod condition;
mod condition_documents;
mod documents;
mod drills;
mod files;
mod indexes;
mod jobs;
mod level;
mod maintenance;
mod namespaces;
mod network_policies;
mod networks;
mod nodes;
mod oidc;
mod ownership;
mod placement;
mod plan;
mod protection;
mod quotas;
mod recovery;
mod registries;
mod registry_auth;
mod releases;
mod replay;
mod reports;
pub(crate) mod required_level;
mod restricted;
mod rollback;
mod rotation;
mod route_certificates;
mod routes;
mod scaling;
mod selector_services;
mod service_actions;
mod service_checks;
mod services;
mod stack_snapshots;
mod standalone;
mod task_actions;
mod tasks;
mod tokens;
mod users;
mod volumes;
mod webhooks;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use swarmr_spec::{Nanos, Timestamp};

use crate::command::{Command, Op, Reply, ServiceChange};
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};
use files::Renewal;

pub(crate) type Applied = Result<Reply, Rejected>;

impl State {
    /// Applies the command of log entry `index`. A client's operation takes effect only once, even
    /// if it is proposed several times, and leaves an audit record even if it is rejected.
    pub fn apply(&mut self, index: u64, command: Command) -> Reply {
        self.index = index;
        let steady = command.at.max(self.steady_clock() + Nanos(1));
        let at = self.to_cluster_time(steady);
        let Some(origin) = command.origin else {
            return self.execute_unless_owned(index, at, command.op);
        };
        let subject = self.subject(&command.op);
        if let Some(reply) = self.trail.answered(&origin, &subject) {
            return reply;
        }
        let reply = self.execute_unless_owned(index, at, command.op);
        // Not recorded, so that the proposer can authorize the operation again and retry it.
        if matches!(
            reply,
            Reply::Rejected(Rejected::ConditionFailed { .. } | Rejected::DocumentChanged { .. })
        ) {
            return reply;
        }
        self.clock = self.to_cluster_time(steady);
        self.trail.add(at, *origin, subject, &reply);
        reply
    }

    fn execute_unless_owned(&mut self, index: u64, at: Timestamp, op: Op) -> Reply {
        match self.check_ownership(&op) {
            Ok(()) => self.execute(index, at, op),
            Err(rejected) => Reply::Rejected(rejected),
        }
    }

    fn execute(&mut self, index: u64, at: Timestamp, op: Op) -> Reply {
        let applied = match op {
            Op::InitCluster(init) => {
                let before = self.clone();
                let applied = self.init_cluster(index, at, *init);
                if applied.is_err() {
                    *self = before;
                }
                applied
            }
            Op::UpdateCluster {
                version,
                spec,
                worker_token,
                manager_token,
                unlock_key,
            } => {
                let tokens = (worker_token, manager_token);
                self.update_cluster(index, at, version, *spec, tokens, unlock_key)
            }
            Op::AddNode(node) => match self.nodes.get(&node.id) {
                // If the node exists, this is a retry of a request whose reply was lost, because
                // two nodes never get the same ID.
                Some(known) => Ok(Reply::Written {
                    version: known.meta.version,
                }),
                None => self.add_node(index, at, *node),
            },
            Op::UpdateNode {
                id,
                version,
                spec,
                drain_limit,
            } => self.update_node(index, at, id, version, spec, drain_limit),
            Op::RemoveNode { id, force } => self.remove_node(index, at, id, force),
            Op::ObserveNodes(updates) => self.observe_nodes(index, at, updates),
            Op::NodeFenced { node, since } => self.node_fenced(index, node, since),
            Op::SetMember { node, raft_id } => self.set_member(index, at, node, raft_id),
            Op::CreateService { id, spec, login } => {
                let applied = self.create_service(index, at, id, *spec);
                self.store_registry_auth(applied, id, login)
            }
            Op::UpdateService {
                id,
                version,
                change,
                login,
            } => {
                let applied = match *change {
                    ServiceChange::Spec(spec) => {
                        let applied = self.update_service(index, at, id, version, spec);
                        self.prune_unused_files(applied)
                    }
                    ServiceChange::RollBack => self.roll_back_service(index, at, id, version),
                };
                self.store_registry_auth(applied, id, login)
            }
            Op::SteerService { id, steer } => self.apply_service_action(index, at, id, steer),
            Op::RunJob { id, request } => self.run_job(index, at, id, request),
            Op::RemoveService { id } => {
                let applied = self.remove_service(index, at, id);
                self.prune_unused_files(applied)
            }
            Op::Rebalance { service } => self.set_rebalance(index, at, service, true),
            Op::CreateNetwork { id, spec } => self.create_network(index, at, id, *spec),
            Op::RemoveNetwork { id } => self.remove_network(id),
            Op::CreateConfig { id, spec } => {
                self.create_file(index, at, |state| &mut state.configs, id, *spec)
            }
            Op::UpdateConfig { id, version, spec } => {
                self.configs.update(index, at, id, version, *spec)
            }
            Op::RemoveConfig { id } => self.remove_file(|state| &mut state.configs, id),
            Op::RenewConfig {
                former,
                version,
                id,
                spec,
            } => {
                let renewal = Renewal {
                    former,
                    version,
                    id,
                    spec: *spec,
                    except: BTreeSet::new(),
                    revokes: false,
                };
                self.renew_file(index, at, |state| &mut state.configs, renewal)
            }
            Op::CreateSecret { id, spec } => {
                let applied = self.create_file(index, at, |state| &mut state.secrets, id, *spec);
                applied.inspect(|_| self.secret_written(index, id))
            }
            Op::UpdateSecret { id, version, spec } => {
                self.secrets.update(index, at, id, version, *spec)
            }
            Op::RemoveSecret { id } => self.remove_secret(id),
            Op::RenewSecret {
                former,
                version,
                id,
                spec,
            } => {
                let renewal = Renewal {
                    former,
                    version,
                    id,
                    spec: *spec,
                    except: BTreeSet::new(),
                    revokes: self.supports(Feature::RotationReleases),
                };
                let applied = self.renew_file(index, at, |state| &mut state.secrets, renewal);
                applied.inspect(|_| self.secret_written(index, id))
            }
            Op::CreateClient {
                id,
                name,
                role,
                expires_at,
                namespaces,
            } => self.create_client(index, at, id, name, (role, namespaces), expires_at),
            Op::RemoveClient { id } => self.remove_client(id),
            Op::Report(reports) => self.report(index, at, reports),
            Op::Plan(changes) => Ok(self.apply_plan(index, at, changes)),
            Op::Recover(recovery) => self.recover(index, at, *recovery),
            Op::NoteRewind { witness, id } => self.note_rewind(index, at, witness, id),
            Op::FormerManagerTold { node } => self.former_manager_notified(node),
            Op::ChangeRoot {
                version,
                spec,
                change,
            } => self.change_root(index, at, version, *spec, *change),
            Op::EndRotation { since, digest } => self.end_rotation(index, at, since, &digest),
            Op::CreateToken(token) => self.create_token(index, at, *token),
            Op::RemoveToken { id } => self.remove_token(id),
            Op::AddNodeByToken { token, node } => match self.nodes.get(&node.id) {
                Some(known) => Ok(Reply::Written {
                    version: known.meta.version,
                }),
                None => self.add_node_by_token(index, at, token, *node),
            },
            Op::SetRegistry { name, credential } => self.set_registry(index, at, name, credential),
            Op::RemoveRegistry { name } => self.remove_registry(index, &name),
            Op::RaiseLevel(raise) => self.raise_level(index, at, *raise),
            Op::NoteRefusals(refusals) => {
                for refusal in refusals {
                    self.trail.add_refusal(at, refusal);
                }
                Ok(Reply::Done)
            }
            Op::NoteAccesses(accesses) => {
                for access in accesses {
                    self.trail.add_access(at, access);
                }
                Ok(Reply::Done)
            }
            Op::ScaleServices(decisions) => Ok(self.scale_services(index, at, decisions)),
            Op::ChangeAlerts { raised, ended } => self.change_alerts(at, raised, ended),
            Op::NoteBackup => {
                self.backed_up_at = Some(at);
                Ok(Reply::Done)
            }
            Op::CreateWebhook { name, want } => self.create_webhook(index, at, name, want),
            Op::RemoveWebhook { name } => self.remove_webhook(&name),
            Op::NoteDeliveries(updates) => self.record_deliveries(updates),
            Op::NodeShutsDown { node, limit } => self.record_node_shutdown(index, at, node, limit),
            Op::CreateLocalNetwork { id, spec } => self.create_local_network(index, at, id, *spec),
            Op::ReserveAttachment { node, request } => {
                self.reserve_attachment(index, node, &request)
            }
            Op::ChangeAttachments { node, changes } => {
                self.change_attachments(index, node, *changes)
            }
            Op::ChangeVolume { name, action } => self.change_volume(index, at, &name, action),
            Op::ReportTransfer { node, report } => {
                Ok(self.report_transfer(index, at, node, *report))
            }
            Op::NoteSilences(silences) => Ok(self.note_silences(index, silences)),
            Op::Conditional { seen, op } => match self.check_unchanged(&op, seen) {
                Ok(()) => return self.execute(index, at, *op),
                Err(rejected) => Err(rejected),
            },
            Op::SetClockOffset(offset) => return self.set_clock_offset(index, at, offset),
            Op::ChangeCertificates(change) => self.change_certificates(index, *change),
            Op::FailRollout {
                id,
                spec_version,
                reason,
            } => self.fail_rollout(index, at, id, spec_version, &reason),
            Op::CreateUser {
                name,
                role,
                password_hash,
                namespaces,
            } => self.create_user(index, at, name, (role, namespaces), password_hash),
            Op::UpdateUser {
                name,
                role,
                password_hash,
                namespaces,
            } => self.update_user(index, at, &name, (role, namespaces), password_hash),
            Op::RemoveUser { name } => self.remove_user(&name),
            Op::CreateSession {
                session,
                user_version,
            } => self.create_session(at, session, user_version),
            Op::RemoveSession { id } => {
                self.sessions.remove(&id);
                Ok(Reply::Done)
            }
            Op::ChangeOidc(change) => self.change_oidc(index, at, *change),
            Op::WriteNamespace { version, spec } => self.write_namespace(index, at, version, *spec),
            Op::RemoveNamespace { name } => self.remove_namespace(index, at, &name),
            Op::WriteSelectorService { version, spec } => {
                self.write_selector_service(index, at, version, *spec)
            }
            Op::RemoveSelectorService { name } => self.remove_selector_service(index, &name),
            Op::WriteNetworkPolicy { version, spec } => {
                self.write_network_policy(index, at, version, *spec)
            }
            Op::RemoveNetworkPolicy { name } => self.remove_network_policy(index, &name),
            Op::WriteDocuments(write) => self.write_documents(index, at, *write),
            Op::DeleteTask {
                task,
                respect_budget,
                force,
            } => self.remove_task(index, at, task, respect_budget, force),
            Op::SetTaskMetadata { task, metadata } => {
                self.set_task_metadata(index, at, task, *metadata)
            }
            Op::ChangeProtection(change) => self.change_protection(index, at, *change),
            Op::ChangeOperation(change) => self.change_operation(index, at, *change),
            Op::AdvanceRelease(step) => self.advance_release(index, at, *step),
            Op::ChangeRelease(change) => self.change_release(index, at, *change),
            Op::NoteBuild { .. } | Op::NoteUpgrade { .. } => Ok(Reply::Done),
        };
        match applied {
            Ok(reply) => {
                self.clock = at;
                reply
            }
            Err(rejected) => Reply::Rejected(rejected),
        }
    }
}

pub(crate) fn not_found(kind: Kind, id: &impl ToString) -> Rejected {
    Rejected::NotFound {
        kind,
        name: id.to_string(),
    }
}

/// Returns the metadata of an object after a write, which creates it if the client `sent` no version.
fn written_meta(
    kind: Kind,
    name: &str,
    stored: Option<Meta>,
    sent: Option<u64>,
    index: u64,
    at: Timestamp,
) -> Result<Meta, Rejected> {
    match (stored, sent) {
        (None, None) => Ok(Meta::new(index, at)),
        (None, Some(_)) => Err(not_found(kind, &name)),
        (Some(_), None) => Err(Rejected::NameTaken {
            kind,
            name: name.to_owned(),
        }),
        (Some(mut meta), Some(sent)) => {
            check_version(kind, name, meta.version..=meta.version, sent)?;
            meta.write(index, at);
            Ok(meta)
        }
    }
}

/// Rejects a write as stale if the object version that the client `sent` is not in the `current`
/// range.
pub(crate) fn check_version(
    kind: Kind,
    name: &str,
    current: RangeInclusive<u64>,
    sent: u64,
) -> Result<(), Rejected> {
    if current.contains(&sent) {
        return Ok(());
    }
    Err(Rejected::Stale {
        kind,
        name: name.to_owned(),
        current: *current.end(),
        sent,
    })
}
