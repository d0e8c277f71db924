//! Errors of a stack's deployment or rollback.

use std::io;

use crate::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum DeployError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{noun} {name} is declared as external, but the cluster has no such {noun}")]
    Missing { noun: &'static str, name: String },
    #[error(
        "the external network {name} is not {protection}, and a network cannot be changed: name one that is, or remove that setting from the Compose file"
    )]
    UnprotectedNetwork {
        name: String,
        protection: &'static str,
    },
    #[error(
        "service {service} has no image yet: build it from the directory of the Compose file with \"swarmr stack deploy --build {stack}\""
    )]
    NotBuilt { service: String, stack: String },
    #[error(
        "service {service} becomes a container of {owner}, and would also go on running on its own: remove it, or deploy with --prune"
    )]
    Joined { service: String, owner: String },
    #[error(
        "image {image} is not pulled because of its pull_policy, but {reason}: build or load it, or change the policy"
    )]
    NotPulled { image: String, reason: String },
    #[error("{}; nothing was changed: try again, or {remedy}", reasons.join("; "))]
    Unresolved {
        reasons: Vec<String>,
        remedy: &'static str,
    },
    #[error(
        "releases keep their variables only at format level 6; upgrade all managers and run \"swarmr update --hold-level=false\", or change them in the project and deploy that"
    )]
    NoInputs,
    #[error("timed out: {left} tasks of removed services have not stopped")]
    TimedOut { left: usize },
    /// Progress could not be reported, for example because standard output is closed.
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// The reason why a stack was not rolled back.
#[derive(Debug, thiserror::Error)]
pub enum RollbackError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(
        "cannot roll back stack {stack} to release {release}, so nothing was changed: {}",
        problems.join("; ")
    )]
    Impossible {
        stack: String,
        release: u64,
        problems: Vec<String>,
    },
}
