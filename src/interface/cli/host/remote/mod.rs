//! Other hosts, reached through the user's `ssh`.
//!
//! `shell` runs commands on one, and `facts` describes it. `plan` and `firewall` decide without I/O
//! which steps make it a node, `preflight` runs `swarmr check` there, and `change` runs a step.

pub(crate) mod change;
pub(crate) mod facts;
mod firewall;
pub(crate) mod plan;
pub(crate) mod preflight;
mod shell;
#[cfg(test)]
mod tests;

pub(crate) use self::shell::{Login, Shell, Staged};
