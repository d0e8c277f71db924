//! Authorization of the operations that clients propose.

use swarmr_spec::ServiceSpec;
use swarmr_spec::file::FileId;
use swarmr_spec::remote::ClientRole;
use swarmr_state::command::ServiceChange;
use swarmr_state::{Op, State};

use crate::Denied;
use crate::service::service;

/// Authorizes an operation that a client proposes. Every client change passes this check,
/// regardless of its API route.
pub fn proposal(role: ClientRole, op: &Op, state: &State) -> Result<(), Denied> {
    match role {
        ClientRole::Admin => Ok(()),
        ClientRole::Operator => of_operator(op, state),
        ClientRole::Viewer => Err(Denied {
            needs: ClientRole::Operator,
            why: "it changes the cluster".to_owned(),
        }),
    }
}

fn of_operator(op: &Op, state: &State) -> Result<(), Denied> {
    let spec = |spec: &ServiceSpec| service(spec, state.operator_mounts());
    match op {
        Op::CreateService { spec: made, .. } => spec(made),
        Op::UpdateService { change, .. } => match &**change {
            ServiceChange::Spec(made) => spec(made),
            // The previous spec was created by a caller who was authorized to do so.
            ServiceChange::RollBack => Ok(()),
        },
        Op::RemoveService { .. }
        | Op::RunJob { .. }
        | Op::SteerService { .. }
        | Op::Rebalance { .. }
        | Op::ChangeVolume { .. }
        | Op::CreateNetwork { .. }
        | Op::RemoveNetwork { .. }
        | Op::CreateConfig { .. }
        | Op::UpdateConfig { .. }
        | Op::RemoveConfig { .. }
        | Op::CreateSecret { .. }
        | Op::UpdateSecret { .. }
        | Op::RemoveSecret { .. } => Ok(()),
        Op::RenewConfig { former, .. } => users_of((*former).into(), state),
        Op::RenewSecret { former, .. } => users_of((*former).into(), state),
        Op::UpdateNode { id, spec, .. } => {
            let role = state.node(*id).map(|node| node.spec.role);
            match role.is_none_or(|role| role == spec.role) {
                true => Ok(()),
                false => Err(Denied::unless_admin("it promotes or demotes a node")),
            }
        }
        Op::CreateLocalNetwork { .. } => Err(Denied::unless_admin(
            "a node-local network connects containers to the networks of the hosts",
        )),
        Op::InitCluster(_)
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
        | Op::FormerManagerTold { .. }
        | Op::RaiseLevel(_)
        | Op::NoteRefusals(_)
        | Op::ScaleServices(_)
        | Op::ChangeAlerts { .. }
        | Op::NoteBackup
        | Op::ReportTransfer { .. }
        | Op::NoteSilences(_)
        | Op::CreateWebhook { .. }
        | Op::RemoveWebhook { .. }
        | Op::NoteDeliveries(_) => Err(Denied::unless_admin(
            "it changes the cluster's configuration",
        )),
    }
}

/// Authorizes replacing a secret or config. The operator must be allowed to create every service
/// that uses the file or can roll back to a spec that does. Otherwise it could replace a script
/// that runs as root on the node.
fn users_of(file: FileId, state: &State) -> Result<(), Denied> {
    let files = [file].into();
    let specs = state.services().flat_map(|service| service.all_specs());
    let mut users = specs.filter(|spec| spec.task_template.container_spec.refers_to(&files));
    users.try_for_each(|spec| {
        service(spec, state.operator_mounts()).map_err(|denied| Denied {
            why: format!("it is used by service {}: {}", spec.name, denied.why),
            ..denied
        })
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
    fn renews([first, then]: [ServiceSpec; 2]) -> Result<(), Denied> {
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
    fn an_operator_renews_no_file_of_a_container_that_it_could_not_make() {
        assert_eq!(renews([web(true, false), web(true, false)]), Ok(()));
        assert_eq!(renews([web(true, false), web(false, true)]), Ok(()));
        for specs in [
            [web(false, false), web(true, true)],
            [web(true, true), web(false, false)],
        ] {
            let denied = renews(specs).unwrap_err();
            assert!(
                denied.why.starts_with("it is used by service web"),
                "{denied}"
            );
        }
    }
}
