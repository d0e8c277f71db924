//! Actions on a volume.

use swarmr_api_types::format::natural;
use swarmr_api_types::operation::OperationCreate;
use swarmr_api_types::volume::{self, Volume};
use swarmr_client::{Request, api};
use swarmr_http_server::Query;
use swarmr_spec::NodeId;
use swarmr_spec::remote::ClientRole;
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{Command, Feature, FindError, Named as _, Op, Reply, State};

use super::{After, Change, Choice, PendingChange, operation};
use crate::backup::has_data;
use crate::parts::path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VolumeChange {
    Move,
    CancelMove,
    /// Has its own page, in [`crate::backup`].
    Backup,
    /// Runs the volume's backup policy.
    RunBackup,
    /// Has its own preview, in [`operation`].
    Failover,
}

impl Change for VolumeChange {
    fn of(&self) -> &'static str {
        "volumes"
    }

    fn path_segment(&self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::CancelMove => "cancel-move",
            Self::Backup => "backup",
            Self::RunBackup => "backups",
            Self::Failover => "failover",
        }
    }

    fn label(&self) -> String {
        match self {
            Self::Move => "Move",
            Self::CancelMove => "Cancel move",
            Self::Backup => "Download",
            Self::RunBackup => "Back up now",
            Self::Failover => "Fail over",
        }
        .to_owned()
    }

    fn required_role(&self) -> ClientRole {
        self.request("any").required_role()
    }
}

impl VolumeChange {
    /// Returns the actions that apply to the volume in its current state.
    pub(crate) fn applicable(volume: &Volume) -> Vec<Self> {
        if volume.moving.is_some() {
            return vec![Self::CancelMove];
        }
        let mut actions = Vec::new();
        if volume.copies.iter().any(has_data) {
            actions.extend([Self::Move, Self::Backup]);
            actions.extend(volume.backups.is_some().then_some(Self::RunBackup));
        }
        let replica = volume.replication.as_ref().and_then(|it| it.newest());
        actions.extend(replica.map(|_| Self::Failover));
        actions
    }

    fn request(self, name: &str) -> Request<()> {
        api::volumes::action(name, self.path_segment())
    }

    fn pending(self, name: &str, title: String, effect: String) -> PendingChange {
        PendingChange::post(
            title,
            effect,
            self.request(name).target(),
            path(&["volumes", name]),
        )
    }
}

/// Builds the change that the action's path segment and parameters describe.
pub(super) fn plan(
    state: &State,
    name: &str,
    path_segment: &str,
    params: &Query,
) -> Result<Option<PendingChange>, FindError> {
    Ok(match path_segment {
        "move" => Some(plan_move(state, name, params)?),
        "cancel-move" => Some(VolumeChange::CancelMove.pending(
            name,
            format!("Cancel the move of volume {name}"),
            "The data stays on its current node, and tasks that were stopped start there again."
                .to_owned(),
        )),
        "backups" => Some(PendingChange {
            after: After::Backup(name.to_owned()),
            ..VolumeChange::RunBackup.pending(
                name,
                format!("Back up volume {name} now"),
                "The backup goes to the destination in the volume's policy.".to_owned(),
            )
        }),
        _ => None,
    })
}

fn plan_move(state: &State, name: &str, params: &Query) -> Result<PendingChange, FindError> {
    let chosen = params.get("node").map(|node| state.find_node(node));
    let chosen = chosen.transpose()?;
    let source = state.volume_node(name);
    let nodes = state.nodes();
    let nodes = nodes.filter(|node| node.takes_tasks() && Some(node.id) != source);
    let mut nodes: Vec<(NodeId, String)> = nodes
        .map(|node| (node.id, node.name_text().to_owned()))
        .collect();
    nodes.sort_by(|(_, one), (_, other)| natural::compare(one, other));
    let Some(node) = chosen else {
        // The default is the node that `swarmr volume move` would choose.
        let suggested = state.move_target(name);
        let effect = "Choose the node that will hold the data and run the tasks that mount it.";
        return Ok(PendingChange {
            choice: Some(Choice::Node {
                nodes,
                selected: suggested.as_ref().ok().copied(),
                is_submitted: false,
                refusal: suggested.err().map(|rejected| rejected.to_string()),
            }),
            ..VolumeChange::Move.pending(name, format!("Move volume {name}"), effect.to_owned())
        });
    };
    let id = node.id.to_string();
    let outcome = simulate(state, name, node.id);
    let title = format!("Move volume {name} to {}", node.name_text());
    let effect = outcome.clone().unwrap_or_default();
    let request = if state.supports(Feature::VolumeOperations) {
        let create = OperationCreate::Move {
            volume: name.to_owned(),
            node: Some(id.clone()),
            force: false,
        };
        operation::request(title, effect, &create, path(&["volumes", name]))
    } else {
        PendingChange {
            target: VolumeChange::Move
                .request(name)
                .query(&[("node", &id)])
                .target(),
            ..VolumeChange::Move.pending(name, title, effect)
        }
    };
    Ok(PendingChange {
        params: vec![("node", id)],
        choice: Some(Choice::Node {
            nodes,
            selected: Some(node.id),
            is_submitted: true,
            refusal: outcome.err(),
        }),
        ..request
    })
}

/// Starts the move in a copy of the state. Returns a description of it, or why it is refused.
fn simulate(state: &State, name: &str, to: NodeId) -> Result<String, String> {
    let op = Op::ChangeVolume {
        name: name.to_owned(),
        action: VolumeAction::Move { to },
    };
    let mut after = state.clone();
    let command = Command::new(state.steady_clock(), op);
    if let Reply::Rejected(rejected) = after.apply(state.index() + 1, command) {
        return Err(rejected.to_string());
    }
    let volume = volume::render(name, &after);
    let Some(moving) = volume.moving else {
        return Err(format!("volume {name} is already on that node"));
    };
    let from = &moving.from;
    let to = &moving.to;
    let mut effect = format!("The data will be copied from {from} to {to}.");
    if !volume.services.is_empty() {
        effect += &format!(
            " The tasks of {} that mount it keep running meanwhile. They then stop until the last changes are \
             copied, and start on {to}.",
            volume.services.join(", ")
        );
    }
    if moving.volumes.len() > 1 {
        let volumes = moving.volumes.join(", ");
        effect += &format!(" These volumes move together: {volumes}.");
    }
    Ok(format!("{effect} The old copy remains on {from}."))
}
