//! Changes that users can make in the web UI. Each is one API request, preceded by a confirmation
//! page whose preview also comes from the API, and `after` leads to its outcome.

mod after;
mod confirm;
pub(crate) mod file;
pub(crate) mod form;
mod maintenance;
mod node;
pub(crate) mod object;
pub(crate) mod operation;
pub(crate) mod rehearsal;
mod removal;
mod rotation;
pub(crate) mod secret;
mod service;
mod volume;

use hyper::Method;
use maud::{Html, html};

pub(crate) use self::after::After;
pub(crate) use self::confirm::{apply, show_confirmation};
pub(crate) use self::maintenance::Maintenance;
pub(crate) use self::node::NodeChange;
pub(crate) use self::removal::Removal;
pub(crate) use self::rotation::Rotation;
pub(crate) use self::service::ServiceChange;
pub(crate) use self::volume::VolumeChange;
use swarmr_http_server::Query;
use swarmr_spec::NodeId;
use swarmr_spec::remote::ClientRole;
use swarmr_state::{FindError, State};

use crate::parts::{find_volume, path};

/// An action on a service, a node or another object.
pub(crate) trait Change {
    /// Returns the object type: the path segment before the object's name.
    fn of(&self) -> &'static str;

    /// Returns the action's path segment.
    fn path_segment(&self) -> &'static str;

    /// Returns the button's label.
    fn label(&self) -> String;

    /// Returns the minimum role, which the API enforces.
    fn required_role(&self) -> ClientRole;

    /// Returns further parameters as a query string, including the leading `?`.
    fn query(&self) -> String {
        String::new()
    }
}

/// A change that awaits confirmation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingChange {
    pub(crate) title: String,
    /// The effect, in one sentence.
    pub(crate) effect: String,
    /// The method of the API request that applies the change.
    pub(crate) method: Method,
    pub(crate) target: String,
    pub(crate) body: Vec<u8>,
    /// The path and query of the dry-run request, which takes the same body. `None` if the change
    /// has no dry run.
    pub(crate) dry_run: Option<String>,
    /// Names and values that the confirmation form must resubmit.
    pub(crate) params: Vec<(&'static str, String)>,
    pub(crate) choice: Option<Choice>,
    /// The page to return to on cancellation.
    pub(crate) back: String,
    pub(crate) after: After,
}

impl PendingChange {
    /// Returns a `POST` without a body or a dry run, which begins and ends on `page`.
    fn post(title: String, effect: String, target: String, page: String) -> Self {
        Self {
            title,
            effect,
            method: Method::POST,
            target,
            body: Vec::new(),
            dry_run: None,
            params: Vec::new(),
            choice: None,
            after: After::Page(page.clone()),
            back: page,
        }
    }
}

/// What the user selects on the confirmation page, before the change can be previewed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Choice {
    /// A number of replicas, with the field's initial value.
    Replicas(u64),
    Node {
        /// The candidates and their names.
        nodes: Vec<(NodeId, String)>,
        selected: Option<NodeId>,
        /// Whether the user has submitted the selection.
        is_submitted: bool,
        /// Why the change would be refused.
        refusal: Option<String>,
    },
}

/// Builds the change that a path and its parameters describe.
pub(crate) fn from_path(
    state: &State,
    [kind, name, path_segment]: [&str; 3],
    params: &Query,
) -> Result<Option<PendingChange>, FindError> {
    if let Some(removal) = Removal::parse(kind, path_segment) {
        return removal.plan(state, name).map(Some);
    }
    Ok(match kind {
        "services" => {
            let service = state.find_service(name)?;
            ServiceChange::parse(path_segment, params)
                .map(|change| change.plan(state, service, params))
        }
        "nodes" => {
            let node = state.find_node(name)?;
            NodeChange::parse(path_segment).map(|change| change.plan(node))
        }
        "volumes" => volume::plan(state, find_volume(state, name)?, path_segment, params)?,
        "stacks" => Maintenance::parse(path_segment).map(|change| change.plan(name)),
        "operations" if path_segment == "cancel" => operation::cancel(state, name),
        "access" => {
            Rotation::parse(name, path_segment).and_then(|rotation| rotation.plan(state, params))
        }
        _ => None,
    })
}

/// Renders a button that links to the confirmation page, or nothing if the role is insufficient.
pub(crate) fn button<C: Change>(role: ClientRole, change: &C, name: &str) -> Html {
    let href = format!(
        "{}{}",
        path(&[change.of(), name, change.path_segment()]),
        change.query()
    );
    html! { @if role >= change.required_role() { a.button href=(href) { (change.label()) } } }
}

/// Renders a button that opens a service's form, or nothing if the role is insufficient.
pub(crate) fn edit_button(role: ClientRole, service: &str) -> Html {
    html! { @if role >= form::required_role() { a.button href=(path(&["services", service, "edit"])) { "Edit" } } }
}

pub(crate) fn buttons<C: Change>(role: ClientRole, changes: &[C], name: &str) -> Html {
    html! { @for change in changes { (button(role, change, name)) } }
}
