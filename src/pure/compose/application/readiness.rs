//! The default of `x-swarmr.readiness`.

use super::{set_default, set_text};
use crate::node::{Node, Value};

/// Sets it at the top level, so that it also covers a service that is added in the web UI.
pub(super) fn enable(tree: &mut Node) {
    set_default(tree, "x-swarmr", Value::Map(Vec::new()));
    let is_unset = |node: &Node| node.value == Value::Null || node.as_text() == Some("");
    if let Some(own) = tree.get_mut("x-swarmr")
        && own.get("readiness").is_none_or(is_unset)
    {
        set_text(own, "readiness", "auto");
    }
}
