//! Deploys, rolls back, restores and removes stacks, each after a dry run, with the same code as `swarmr stack`.

pub(crate) mod deploy;
mod draft;
pub(crate) mod history;
mod page;
mod progress;
pub(crate) mod remove;
pub(crate) mod restore;
pub(crate) mod rollback;
pub(crate) mod rotation;

use swarmr_client::api;
use swarmr_spec::remote::ClientRole;

/// Returns the role that the API requires to change a stack.
pub(crate) fn required_role() -> ClientRole {
    api::stacks::apply("any").required_role()
}

/// Returns the prefix of a stack's objects, which determines its namespace.
pub(crate) fn prefix(stack: &str) -> String {
    format!("{stack}_")
}
