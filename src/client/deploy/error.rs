//! Why a stack is not what its files say.

use std::io;

use crate::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum DeployError {
    #[error(transparent)]
    Asked(#[from] ClientError),
    #[error("{noun} {name} is external, and there is no such {noun} in the cluster")]
    Missing { noun: &'static str, name: String },
    #[error("timed out: {left} tasks of removed services have not stopped")]
    Slow { left: usize },
    /// Nobody hears any more what is done.
    #[error(transparent)]
    Unheard(#[from] io::Error),
}
