//! Actions on a node.

use hyper::Method;
use swarmr_client::api;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Availability, Role};
use swarmr_state::{Named as _, Node, State};

use super::{After, Change, PendingChange};
use crate::parts::path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeChange {
    Activate,
    Pause,
    Drain,
    Promote,
    Demote,
}

impl Change for NodeChange {
    fn of(&self) -> &'static str {
        "nodes"
    }

    fn path_segment(&self) -> &'static str {
        match self {
            Self::Activate => "activate",
            Self::Pause => "pause",
            Self::Drain => "drain",
            Self::Promote => "promote",
            Self::Demote => "demote",
        }
    }

    fn label(&self) -> String {
        match self {
            Self::Activate => "Activate",
            Self::Pause => "Pause",
            Self::Drain => "Drain",
            Self::Promote => "Promote",
            Self::Demote => "Demote",
        }
        .to_owned()
    }

    fn required_role(&self) -> ClientRole {
        match self {
            Self::Activate | Self::Pause | Self::Drain => api::nodes::update("any").required_role(),
            // The endpoint refuses an operator's update if it selects managers.
            Self::Promote | Self::Demote => ClientRole::Admin,
        }
    }
}

impl NodeChange {
    const ALL: [Self; 5] = [
        Self::Activate,
        Self::Pause,
        Self::Drain,
        Self::Promote,
        Self::Demote,
    ];

    /// Parses an action from its path segment.
    pub(crate) fn parse(path_segment: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|change| change.path_segment() == path_segment)
    }

    /// Returns the actions that would change the node. Autopilot takes the choice of roles away.
    pub(crate) fn applicable(state: &State, node: &Node) -> Vec<Self> {
        let mut actions = Self::ALL.to_vec();
        if state.autopilot().is_some() {
            actions.retain(|change| change.after(node).1 == node.spec.role);
        }
        actions.retain(|change| change.after(node) != (node.spec.availability, node.spec.role));
        actions
    }

    /// Returns the node's availability and role after the action.
    const fn after(self, node: &Node) -> (Availability, Role) {
        let availability = node.spec.availability;
        let role = node.spec.role;
        match self {
            Self::Activate => (Availability::Active, role),
            Self::Pause => (Availability::Pause, role),
            Self::Drain => (Availability::Drain, role),
            Self::Promote => (availability, Role::Manager),
            Self::Demote => (availability, Role::Worker),
        }
    }

    /// Builds the update for a node as it is now. Its version also changes with its status, so that of the
    /// preview would refuse it needlessly.
    pub(crate) fn plan(self, node: &Node) -> PendingChange {
        let name = node.name_text();
        let id = node.id.to_string();
        let (title, effect) = match self {
            Self::Activate => (
                format!("Activate {name}"),
                "The node will accept new tasks again.".to_owned(),
            ),
            Self::Pause => (
                format!("Pause {name}"),
                "The node will keep its tasks but accept no new ones.".to_owned(),
            ),
            Self::Drain => (
                format!("Drain {name}"),
                "The node will accept no new tasks. Those that can run elsewhere move, as in a rolling update.".to_owned(),
            ),
            Self::Promote => (
                format!("Promote {name} to manager"),
                "The node will become a Raft voter and store the whole cluster state, including secrets.".to_owned(),
            ),
            Self::Demote => (
                format!("Demote {name} to worker"),
                "The node will leave the Raft quorum and delete its copy of the cluster state.".to_owned(),
            ),
        };
        let version = node.meta.version.to_string();
        let mut spec = node.spec.clone();
        (spec.availability, spec.role) = self.after(node);
        let back = path(&["nodes", &id]);
        PendingChange {
            title,
            effect,
            method: Method::POST,
            target: api::nodes::update(&id).version(&version).target(),
            body: serde_json::to_vec(&spec).unwrap_or_default(),
            dry_run: None,
            params: Vec::new(),
            choice: None,
            after: match self {
                Self::Drain => After::Drain(id),
                _ => After::Page(back.clone()),
            },
            back,
        }
    }
}
