//! Authorization of the operations that clients propose.

use std::sync::Arc;

use swarmr_spec::ServiceSpec;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::network::NetworkSpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Labels;
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::objects::protection::ProtectionChange;
use swarmr_state::objects::volume::{OperationChange, Work};
use swarmr_state::{AnyNetwork, Op, State};

use crate::node_update::node_update;
use crate::{Denied, Policy};

/// Authorizes an operation that a client proposes. Every client change passes this check,
/// regardless of its API route.
pub fn proposal(role: ClientRole, op: &Op, state: &State) -> Result<(), Denied> {
    match role {
        _ if is_internal(op) => Err(Denied::admin_required(
            "only a manager's daemon makes this change",
        )),
        ClientRole::Admin => Ok(()),
        ClientRole::Operator => authorize_operator(op, &Policy::new(state)),
        ClientRole::Viewer => Err(Denied {
            needs: ClientRole::Operator,
            why: "it changes the cluster".to_owned(),
        }),
    }
}

/// Like [`proposal`], for a client whose roles are limited to namespaces. `state` must be the whole
/// cluster's.
pub fn namespaced_proposal(roles: &NamespaceRoles, op: &Op, state: &State) -> Result<(), Denied> {
    if roles.0.values().any(|role| *role >= ClientRole::Operator) && !is_internal(op) {
        authorize_operator(op, &Policy::new(state).limited_to(Some(roles)))
    } else {
        proposal(ClientRole::Viewer, op, state)
    }
}

/// Like [`proposal`], for a service account that is not an admin, after RBAC has allowed its request.
/// `account` is its user name, and `roles` limits it to the request's namespace.
pub fn account_proposal(
    account: &str,
    roles: Option<&NamespaceRoles>,
    op: &Op,
    state: &State,
) -> Result<(), Denied> {
    Policy::new(state)
        .limited_to(roles)
        .acting_as(Some(account))
        .proposal(op)
}

impl Policy<'_> {
    /// Authorizes an operation of the caller that this policy is limited to.
    pub fn proposal(&self, op: &Op) -> Result<(), Denied> {
        if is_internal(op) {
            proposal(ClientRole::Operator, op, self.state)
        } else {
            authorize_operator(op, self)
        }
    }
}

/// Returns whether an operation rests on a check by the daemon, such as that of a password, which
/// no role can replace.
fn is_internal(op: &Op) -> bool {
    match op {
        Op::Conditional { op, .. } => is_internal(op),
        Op::ChangeCertificates(change) => change.requested_host().is_none(),
        Op::ChangeOidc(change) => change.is_internal(),
        Op::ChangeProtection(change) => change.is_internal(),
        Op::ChangeOperation(change) => matches!(**change, OperationChange::Advance { .. }),
        Op::AdvanceRelease(_)
        | Op::FailRollout { .. }
        | Op::NoteBuild { .. }
        | Op::NoteUpgrade { .. }
        | Op::CreateSession { .. }
        | Op::RemoveSession { .. } => true,
        _ => op.effects().iter().any(is_internal),
    }
}

fn authorize_operator(op: &Op, policy: &Policy<'_>) -> Result<(), Denied> {
    let state = policy.state;
    // An operation on a missing object or revision passes, and `apply` rejects it.
    let affected_services = || {
        let mut services = state.affected_services(op).into_iter();
        services.try_for_each(|service| policy.existing_service(service))
    };
    let roll_back_to = |spec: Option<&Arc<ServiceSpec>>| {
        let checked = spec.map_or(Ok(()), |spec| policy.service(spec));
        checked.map_err(|it| it.about("the spec to roll back to is reserved for admins"))
    };
    let is_local = |id| matches!(state.any_network(id), Some(AnyNetwork::Local(_)));
    let result = match op {
        Op::CreateService { spec, .. } => policy.service(spec),
        Op::UpdateService { id, change, .. } => {
            affected_services()?;
            match &**change {
                ServiceChange::Spec(spec) if policy.may_reconfigure(*id, spec) => Ok(()),
                ServiceChange::Spec(spec) => policy.service(spec),
                ServiceChange::RollBack => {
                    let previous = state.service(*id).and_then(|it| it.previous.as_ref());
                    roll_back_to(previous.map(|previous| &previous.spec))
                }
            }
        }
        Op::SteerService { id, steer } => {
            affected_services()?;
            match steer {
                ServiceAction::RollBackTo { revision } => {
                    let target = state.service(*id).and_then(|it| it.revision_at(*revision));
                    roll_back_to(target.map(|target| &target.spec))
                }
                ServiceAction::Promote { .. }
                | ServiceAction::Pause
                | ServiceAction::Resume
                | ServiceAction::Restart { .. }
                | ServiceAction::Stop
                | ServiceAction::Start
                | ServiceAction::Suspend { .. }
                | ServiceAction::EndSuspension
                | ServiceAction::RemoveRun { .. } => Ok(()),
            }
        }
        Op::RemoveService { .. } | Op::RunJob { .. } | Op::Rebalance { .. } => affected_services(),
        Op::ChangeVolume { name, .. } => {
            policy.read_volume(name)?;
            affected_services()
                .map_err(|it| it.about(format_args!("volume {name} affects a service")))
        }
        Op::ChangeProtection(change) => {
            if let ProtectionChange::Drill { stack, .. } = &**change {
                policy.own("stack", &format!("{stack}_"))?;
                return affected_services();
            }
            let name = change.requested_volume().ok_or_else(|| {
                Denied::admin_required("backup destinations hold the cluster's state and keys")
            })?;
            policy.read_volume_group(name)?;
            affected_services()
                .map_err(|it| it.about(format_args!("volume {name} affects a service")))
        }
        // The source of a restore, and its release, are authorized when they are chosen.
        Op::ChangeOperation(change) => {
            let spec = state.changed_operation(change);
            // The nodes and the volumes of a drain are authorized when they are chosen.
            if spec.is_some_and(|it| it.drain.is_some()) {
                policy.cluster_wide("draining a node")?;
            }
            for name in spec.iter().flat_map(|it| it.work.volumes()) {
                if spec.is_some_and(|it| matches!(it.work, Work::Failover { .. })) {
                    policy.read_volume_group(&name)?;
                } else {
                    policy.read_volume(&name)?;
                }
            }
            affected_services().map_err(|it| it.about("its volumes affect a service"))
        }
        Op::ChangeRelease(change) if change.is_maintenance() => {
            stack(change.stack(), policy)?;
            let services = policy.state.stack_services(change.stack());
            let mut routed = services.filter(|service| service.spec.has_routes());
            routed.try_for_each(|service| policy.existing_service(service))
        }
        Op::ChangeRelease(change) => stack(change.stack(), policy),
        Op::CreateConfig { .. }
        | Op::UpdateConfig { .. }
        | Op::RenewConfig { .. }
        | Op::RemoveConfig { .. } => {
            check_file_namespace(op, policy)?;
            let name = state.affected_config(op);
            name.map_or(Ok(()), |name| policy.config(name))
        }
        Op::CreateSecret { .. }
        | Op::UpdateSecret { .. }
        | Op::RenewSecret { .. }
        | Op::RemoveSecret { .. } => {
            check_file_namespace(op, policy)?;
            let name = state.affected_secret(op);
            name.map_or(Ok(()), |name| policy.secret(name))
        }
        Op::WriteSelectorService { spec, .. } => {
            selector_service(spec, policy)?;
            existing_selector_service(&spec.name, policy)
        }
        Op::RemoveSelectorService { name } => existing_selector_service(name, policy),
        // A policy selects only tasks of its own namespace, and its peers grant nothing there.
        Op::WriteNetworkPolicy { spec, .. } => {
            check_labelled_object("network policy", &spec.name, &spec.labels, policy)
        }
        Op::RemoveNetworkPolicy { name } => policy.own("network policy", name).map(drop),
        Op::UpdateNode { id, spec, .. } => {
            policy.cluster_wide("changing a node")?;
            state.node(*id).map_or(Ok(()), |node| {
                node_update(node, spec, state).map_err(Denied::admin_required)
            })
        }
        Op::CreateNetwork { spec, .. } => network(spec, policy),
        Op::RemoveNetwork { id } if !is_local(*id) => state.network(*id).map_or(Ok(()), |it| {
            policy.own("network", it.name())?;
            ingress(&it.spec, policy)
        }),
        Op::CreateLocalNetwork { .. } | Op::RemoveNetwork { .. } => Err(Denied::admin_required(
            "a node-local network connects containers to the networks of the hosts",
        )),
        Op::Conditional { op, .. } => authorize_operator(op, policy),
        Op::WriteDocuments(write) => {
            (write.changes.iter()).try_for_each(|change| policy.document(change))?;
            (write.effects.iter()).try_for_each(|effect| authorize_operator(effect, policy))
        }
        Op::DeleteTask {
            task,
            respect_budget: true,
            force: false,
        } if policy.may_drain(*task) => Ok(()),
        Op::DeleteTask { task, .. } => policy.task(*task),
        Op::SetTaskMetadata { task, metadata } => {
            policy.task_metadata(*task, metadata)?;
            policy.relabelled_task(*task, metadata)
        }
        Op::InitCluster(_)
        | Op::WriteNamespace { .. }
        | Op::RemoveNamespace { .. }
        | Op::ReserveAttachment { .. }
        | Op::ChangeAttachments { .. }
        | Op::UpdateCluster { .. }
        | Op::AddNode(_)
        | Op::RemoveNode { .. }
        | Op::ObserveNodes(_)
        | Op::NodeFenced { .. }
        | Op::NodeShutsDown { .. }
        | Op::SetMember { .. }
        | Op::CreateClient { .. }
        | Op::RemoveClient { .. }
        | Op::ChangeRoot { .. }
        | Op::EndRotation { .. }
        | Op::CreateToken(_)
        | Op::RemoveToken { .. }
        | Op::AddNodeByToken { .. }
        | Op::SetRegistry { .. }
        | Op::RemoveRegistry { .. }
        | Op::Report(_)
        | Op::Plan(_)
        | Op::Recover(_)
        | Op::NoteRewind { .. }
        | Op::FormerManagerTold { .. }
        | Op::RaiseLevel(_)
        | Op::NoteRefusals(_)
        | Op::NoteAccesses(_)
        | Op::ScaleServices(_)
        | Op::ChangeAlerts { .. }
        | Op::NoteBackup
        | Op::NoteBuild { .. }
        | Op::NoteUpgrade { .. }
        | Op::ReportTransfer { .. }
        | Op::NoteSilences(_)
        | Op::AdvanceRelease(_)
        | Op::SetClockOffset(_)
        | Op::ChangeCertificates(_)
        | Op::FailRollout { .. }
        | Op::ChangeOidc(_)
        | Op::CreateUser { .. }
        | Op::UpdateUser { .. }
        | Op::RemoveUser { .. }
        | Op::CreateSession { .. }
        | Op::RemoveSession { .. }
        | Op::CreateWebhook { .. }
        | Op::RemoveWebhook { .. }
        | Op::NoteDeliveries(_) => Err(Denied::admin_required(
            "it changes the cluster's configuration",
        )),
    };
    // Routes come last, because their reasons describe the users of the secrets that they name.
    result.and_then(|()| policy.added_routes(op))
}

/// Authorizes a change to the history of a stack. New releases push out old ones, so the operator must be
/// able to change at least one of its services.
fn stack(name: &str, policy: &Policy<'_>) -> Result<(), Denied> {
    policy.own("stack", &format!("{name}_"))?;
    let mut verdict = Ok(());
    for service in policy.state.stack_services(name) {
        verdict = policy.existing_service(service);
        if verdict.is_ok() {
            break;
        }
    }
    verdict
}

/// Checks the namespace of an object that refers to nothing but its stack.
fn check_labelled_object(
    kind: &str,
    name: &str,
    labels: &Labels,
    policy: &Policy<'_>,
) -> Result<(), Denied> {
    let references = policy.own(kind, name)?;
    references.map_or(Ok(()), |it| it.labels(labels))
}

/// Checks the namespace of a secret or config, as it is and as it will be.
fn check_file_namespace(op: &Op, policy: &Policy<'_>) -> Result<(), Denied> {
    let state = policy.state;
    let (kind, stored) = match op {
        Op::CreateConfig { spec, .. } => {
            return check_labelled_object("config", &spec.name, &spec.labels, policy);
        }
        Op::CreateSecret { spec, .. } => {
            return check_labelled_object("secret", &spec.name, &spec.labels, policy);
        }
        Op::UpdateConfig { .. } | Op::RenewConfig { .. } | Op::RemoveConfig { .. } => {
            ("config", state.affected_config(op))
        }
        _ => ("secret", state.affected_secret(op)),
    };
    let labels = match op {
        Op::UpdateConfig { spec, .. } | Op::RenewConfig { spec, .. } => &spec.labels,
        Op::UpdateSecret { spec, .. } | Op::RenewSecret { spec, .. } => &spec.labels,
        _ => &Labels::new(),
    };
    // `apply` rejects a change of the name.
    stored.map_or(Ok(()), |name| {
        check_labelled_object(kind, name, labels, policy)
    })
}

fn network(spec: &NetworkSpec, policy: &Policy<'_>) -> Result<(), Denied> {
    check_labelled_object("network", &spec.name, &spec.labels, policy)?;
    ingress(spec, policy)
}

fn ingress(spec: &NetworkSpec, policy: &Policy<'_>) -> Result<(), Denied> {
    if spec.ingress {
        policy.cluster_wide("changing the ingress network")
    } else {
        Ok(())
    }
}

fn selector_service(spec: &SelectorServiceSpec, policy: &Policy<'_>) -> Result<(), Denied> {
    let references = policy.own("selector service", &spec.name)?;
    references.map_or(Ok(()), |it| it.selector_service(spec))?;
    let namespace = policy.state.namespace_of(&spec.name);
    policy.authentication(namespace, |name| name == spec.name)?;
    if spec.api_server {
        Err(Denied::admin_required(
            "all pods reach the Kubernetes API through it",
        ))
    } else {
        Ok(())
    }
}

fn existing_selector_service(name: &str, policy: &Policy<'_>) -> Result<(), Denied> {
    policy.own("selector service", name)?;
    let stored = policy.state.selector_service(name);
    let checked = stored.map_or(Ok(()), |it| selector_service(&it.spec, policy));
    checked.map_err(|it| {
        it.about(format_args!(
            "selector service {name} is reserved for admins"
        ))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_spec::{ConfigId, ConfigSpec, Role, ServiceId, Timestamp};
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Reply};

    use super::*;

    const SCRIPT: ConfigId = ConfigId::from_bits(1);
    const WEB: ServiceId = ServiceId::from_bits(1);

    fn apply(state: &mut State, op: Op) {
        let index = state.index() + 1;
        let reply = state.apply(index, Command::new(Timestamp(1_000), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    fn web(has_script: bool, is_privileged: bool) -> ServiceSpec {
        let id = SCRIPT.to_string();
        let script = json!({"ConfigID": id, "ConfigName": "run", "File": {"Name": "run"}});
        let scripts = if has_script { vec![script] } else { Vec::new() };
        let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "a", "Configs": scripts}},
            "Swarmr": {"HostConfig": {"Privileged": is_privileged}}});
        serde_json::from_value(spec).unwrap()
    }

    /// Checks whether an operator may renew the script of a service that had these two specs in
    /// turn.
    fn authorize_renewal([first, then]: [ServiceSpec; 2]) -> Result<(), Denied> {
        let mut state = State::default();
        let init = begun_by(add_node(1, Role::Manager));
        apply(&mut state, Op::InitCluster(Box::new(init)));
        let spec = ConfigSpec {
            name: "run".to_owned(),
            ..ConfigSpec::default()
        };
        let create = Op::CreateConfig {
            id: SCRIPT,
            spec: Box::new(spec.clone()),
        };
        apply(&mut state, create);
        let create = Op::CreateService {
            id: WEB,
            spec: Box::new(first),
            login: None,
        };
        apply(&mut state, create);
        let update = Op::UpdateService {
            id: WEB,
            version: state.service(WEB).unwrap().meta.version,
            change: Box::new(ServiceChange::Spec(then)),
            login: None,
        };
        apply(&mut state, update);
        let renew = Op::RenewConfig {
            former: SCRIPT,
            version: state.config(SCRIPT).unwrap().meta.version,
            id: ConfigId::from_bits(2),
            spec: Box::new(spec),
        };
        proposal(ClientRole::Operator, &renew, &state)
    }

    #[test]
    fn operator_cannot_renew_files_of_privileged_containers() {
        assert_eq!(
            authorize_renewal([web(true, false), web(true, false)]),
            Ok(())
        );
        assert_eq!(
            authorize_renewal([web(true, false), web(false, true)]),
            Ok(())
        );
        for specs in [
            [web(false, false), web(true, true)],
            [web(true, true), web(false, false)],
        ] {
            let denied = authorize_renewal(specs).unwrap_err();
            assert!(
                denied.why.starts_with("it is used by service web"),
                "{denied}"
            );
        }
    }
}
