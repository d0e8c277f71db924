//! Changes that users can make in the web UI. Each is one API request, preceded by a confirmation
//! page whose preview also comes from the API.

mod ask;
mod node;
mod removal;
mod rotation;
mod service;

use hyper::Method;
use maud::{Markup, html};

pub(super) use self::ask::{ask, make};
pub(super) use self::node::NodeChange;
pub(super) use self::removal::Removal;
pub(super) use self::rotation::Rotation;
pub(super) use self::service::ServiceChange;
use super::parts::path;
use crate::api::Query;
use crate::spec::remote::ClientRole;
use crate::state::{FindError, State};

/// An action on a service, a node or another object.
pub(super) trait Change {
    /// Returns the object type: the path segment before the object's name.
    fn of(&self) -> &'static str;

    /// Returns the action's path segment.
    fn word(&self) -> &'static str;

    /// Returns the button's label.
    fn label(&self) -> String;

    /// Returns the minimum role, which the API enforces.
    fn needs(&self) -> ClientRole;

    /// Returns further parameters as a query string, including the leading `?`.
    fn query(&self) -> String {
        String::new()
    }
}

/// A change that awaits confirmation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) title: String,
    /// The effect, in one sentence.
    pub(super) effect: String,
    /// The method of the API request that applies the change.
    pub(super) method: Method,
    pub(super) target: String,
    pub(super) body: Vec<u8>,
    /// The target of the dry-run request, which takes the same body.
    pub(super) rehearsal: Option<String>,
    /// Names and values that the confirmation form must resubmit.
    pub(super) said: Vec<(&'static str, String)>,
    /// The current value of a number that the user is to choose.
    pub(super) choice: Option<u64>,
    /// The page to return to on cancellation.
    pub(super) back: String,
    /// The page to redirect to on success.
    pub(super) after: String,
}

/// Builds the change that a path and its parameters describe.
pub(super) fn wish(
    state: &State,
    [kind, name, word]: [&str; 3],
    said: &Query,
) -> Result<Option<Plan>, FindError> {
    if let Some(removal) = Removal::parse(kind, word) {
        return removal.plan(state, name).map(Some);
    }
    Ok(match kind {
        "services" => {
            let service = state.find_service(name)?;
            ServiceChange::parse(word, said).map(|change| change.plan(service, said))
        }
        "nodes" => {
            let node = state.find_node(name)?;
            NodeChange::parse(word).map(|change| change.plan(state, node, said))
        }
        "access" => Rotation::parse(name, word).and_then(|rotation| rotation.plan(state, said)),
        _ => None,
    })
}

/// Renders a button that links to the confirmation page, or nothing if the role is insufficient.
pub(super) fn button<C: Change>(role: ClientRole, change: &C, name: &str) -> Markup {
    let href = format!(
        "{}{}",
        path(&[change.of(), name, change.word()]),
        change.query()
    );
    html! { @if role >= change.needs() { a.button href=(href) { (change.label()) } } }
}

pub(super) fn buttons<C: Change>(role: ClientRole, changes: &[C], name: &str) -> Markup {
    html! { @for change in changes { (button(role, change, name)) } }
}
