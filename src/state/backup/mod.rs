//! The backup format: a cluster's whole state in one encrypted file.

mod key;
mod sealed;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use key::{BackupKey, InvalidKey};
pub use sealed::{SALT_BYTES, SealedError};
use swarmr_spec::{ClusterId, Timestamp};

use crate::State;
use crate::encoding::codec;
use sealed::{open, seal};

/// A backup's content before encryption.
#[derive(Debug, Serialize, Deserialize)]
pub struct Backup {
    pub taken_at: Timestamp,
    /// The leader's term at the time of the backup. A restored cluster starts above it.
    pub term: u64,
    pub state: Bytes,
}

/// A summary of a backup's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Contents {
    pub cluster: ClusterId,
    pub taken_at: Timestamp,
    /// Index of the last log entry that the backup includes.
    pub index: u64,
    pub nodes: usize,
    pub services: usize,
    pub tasks: usize,
    pub networks: usize,
    pub secrets: usize,
    pub configs: usize,
}

/// An error writing or reading a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Sealed(#[from] SealedError),
    #[error("this version of swarmr cannot decode the backup: {0}")]
    Unreadable(String),
    #[error("the backup contains no cluster")]
    Empty,
}

impl Backup {
    /// Serializes and encrypts `state`. `salt` must be newly generated random bytes.
    pub fn write(
        state: &State,
        term: u64,
        now: Timestamp,
        key: &BackupKey,
        salt: [u8; SALT_BYTES],
    ) -> Result<Vec<u8>, BackupError> {
        let unreadable =
            |error: rmp_serde::encode::Error| BackupError::Unreadable(error.to_string());
        let backup = Self {
            taken_at: now,
            term,
            state: state.to_snapshot().map_err(unreadable)?.into(),
        };
        let bytes = codec::encode(&backup).map_err(unreadable)?;
        Ok(seal(&bytes, key, salt)?)
    }

    /// Decrypts and fully validates a backup, so that the result can be restored.
    pub fn read(bytes: &[u8], key: &BackupKey) -> Result<(Self, State), BackupError> {
        let plain = open(bytes, key)?;
        let unreadable = |error: codec::DecodeError| BackupError::Unreadable(error.to_string());
        let backup: Self = codec::decode(&plain).map_err(unreadable)?;
        let state = State::from_snapshot(&backup.state).map_err(unreadable)?;
        // A newer state may hold data that this version would silently drop.
        let understood = state.check_level();
        understood.map_err(|error| BackupError::Unreadable(error.to_string()))?;
        match state.cluster() {
            Some(_) => Ok((backup, state)),
            None => Err(BackupError::Empty),
        }
    }

    pub fn contents(&self, state: &State) -> Contents {
        Contents {
            cluster: state
                .cluster()
                .map_or_else(|| ClusterId::from_bits(0), |cluster| cluster.id),
            taken_at: self.taken_at,
            index: state.index(),
            nodes: state.nodes().count(),
            services: state.services().count(),
            tasks: state.tasks().filter(|task| !task.has_ended()).count(),
            networks: state.networks().count(),
            secrets: state.secrets().count(),
            configs: state.configs().count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Role;

    use super::*;
    use crate::command::{Command, Op};
    use crate::objects::level::{ClusterVersion, Release};
    use crate::testing::{add_node, begun_by};

    const KEY: BackupKey = BackupKey::new([7; 32]);

    /// Builds a cluster whose manager supports levels up to `level`.
    fn cluster(level: &str) -> State {
        let release = Release {
            level: level.parse().unwrap(),
            version: String::new(),
        };
        let mut first = add_node(1, Role::Manager);
        first.description.release = Some(release);
        let mut state = State::default();
        let op = Op::InitCluster(Box::new(begun_by(first)));
        state.apply(1, Command::new(Timestamp(1), op));
        state
    }

    fn read_back(state: &State) -> Result<Contents, BackupError> {
        let written = Backup::write(state, 3, Timestamp(5), &KEY, [9; SALT_BYTES])?;
        let (backup, state) = Backup::read(&written, &KEY)?;
        assert_eq!((backup.term, backup.taken_at), (3, Timestamp(5)));
        Ok(backup.contents(&state))
    }

    #[test]
    fn parsed_backup_can_be_restored() {
        let contents = read_back(&cluster(&ClusterVersion::NEWEST.to_string())).unwrap();
        let found = (contents.cluster, contents.nodes, contents.networks);
        assert_eq!(found, (ClusterId::from_bits(1), 1, 1));
        let newer = read_back(&cluster("99")).unwrap_err().to_string();
        assert!(newer.contains("level 99"), "{newer}");
        let nothing = read_back(&State::default());
        assert!(matches!(nothing, Err(BackupError::Empty)), "{nothing:?}");
    }
}
