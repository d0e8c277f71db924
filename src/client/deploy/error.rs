//! Errors of a stack deployment.

use std::io;

use crate::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum DeployError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{noun} {name} is declared as external, but the cluster has no such {noun}")]
    Missing { noun: &'static str, name: String },
    #[error("timed out: {left} tasks of removed services have not stopped")]
    TimedOut { left: usize },
    /// Progress could not be reported, for example because standard output is closed.
    #[error(transparent)]
    Output(#[from] io::Error),
}
