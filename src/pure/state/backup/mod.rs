//! The backup format: a cluster's whole state in one encrypted file.

mod key;
mod plain;
mod sealed;
mod summary;

use std::io::{self, Read, Write};

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use key::{BackupKey, InvalidKey};
pub use sealed::{SALT_BYTES, SealedError};
use swarmr_spec::{ClusterId, Timestamp};

use crate::encoding::codec;
use crate::objects::level::NotUnderstood;
use crate::{Cluster, ClusterVersion, State};
use sealed::{Opener, Sealer};
use summary::Summary;

/// A backup's content before encryption.
#[derive(Debug, Serialize, Deserialize)]
pub struct Backup {
    pub taken_at: Timestamp,
    /// The leader's term at the time of the backup. A restored cluster starts above it.
    pub term: u64,
    /// The encoded state. [`Backup::read_from`] leaves it empty.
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

/// Writes a backup in chunks, so that its memory use does not grow with the size of the objects.
#[derive(Debug)]
pub struct BackupWriter {
    state: State,
    header: Vec<u8>,
}

impl BackupWriter {
    /// Fails if the state is too large for a backup. Takes a pass over the state to find out.
    pub fn new(state: &State, term: u64, now: Timestamp) -> io::Result<Self> {
        Ok(Self {
            header: plain::header(state, term, now)?,
            state: state.clone(),
        })
    }

    /// Serializes and encrypts the state. `salt` must be newly generated random bytes.
    pub fn write_to(
        &self,
        out: &mut dyn Write,
        key: &BackupKey,
        salt: [u8; SALT_BYTES],
    ) -> io::Result<()> {
        let mut sealer = Sealer::new(out, key, salt)?;
        sealer.write_all(&self.header)?;
        let written = self.state.write_snapshot(&mut sealer);
        written.map_err(io::Error::other)?;
        sealer.finish()
    }
}

impl Backup {
    /// Like [`BackupWriter`], but returns the whole file.
    pub fn write(
        state: &State,
        term: u64,
        now: Timestamp,
        key: &BackupKey,
        salt: [u8; SALT_BYTES],
    ) -> Result<Vec<u8>, BackupError> {
        let mut file = Vec::new();
        let writer = BackupWriter::new(state, term, now).map_err(unreadable)?;
        writer.write_to(&mut file, key, salt).map_err(unreadable)?;
        Ok(file)
    }

    /// Like [`Backup::read_from`], but from a whole file, and it keeps the encoded state.
    pub fn read(mut bytes: &[u8], key: &BackupKey) -> Result<(Self, State), BackupError> {
        let (backup, snapshot) = Self::open(&mut bytes, key, |input| {
            let mut snapshot = Vec::new();
            input.read_to_end(&mut snapshot).map_err(unreadable)?;
            Ok(Bytes::from(snapshot))
        })?;
        let state = State::from_snapshot(&snapshot).map_err(unreadable)?;
        restorable(state.cluster().map(AsRef::as_ref))?;
        let backup = Self {
            state: snapshot,
            ..backup
        };
        Ok((backup, state))
    }

    /// Decrypts and fully validates a backup, so that the result can be restored.
    pub fn read_from(file: &mut dyn Read, key: &BackupKey) -> Result<(Self, State), BackupError> {
        let decode = |input: &mut dyn Read| State::read_snapshot(input).map_err(unreadable);
        let (backup, state) = Self::open(file, key, decode)?;
        restorable(state.cluster().map(AsRef::as_ref))?;
        Ok((backup, state))
    }

    /// Checks that a backup is intact and that this version understands it, without keeping its
    /// objects in memory.
    pub fn verify(file: &mut dyn Read, key: &BackupKey) -> Result<Contents, BackupError> {
        let decode = |input: &mut dyn Read| codec::decode_from(input).map_err(unreadable);
        let (backup, summary): (Self, Summary) = Self::open(file, key, decode)?;
        Ok(Contents {
            cluster: restorable(summary.cluster.as_ref())?.id,
            taken_at: backup.taken_at,
            index: summary.index,
            nodes: summary.nodes.0,
            services: summary.services.0,
            tasks: summary.tasks.0,
            networks: summary.networks.0,
            secrets: summary.secrets.0,
            configs: summary.configs.0,
        })
    }

    /// Passes a backup's snapshot to `decode`, and authenticates the file to its end.
    fn open<T>(
        file: &mut dyn Read,
        key: &BackupKey,
        decode: impl FnOnce(&mut dyn Read) -> Result<T, BackupError>,
    ) -> Result<(Self, T), BackupError> {
        let mut opener = Opener::new(file, key);
        let header = plain::read_header(&mut opener).map_err(unreadable);
        let read = header.and_then(|(backup, mut snapshot)| Ok((backup, decode(&mut snapshot)?)));
        let rest = io::copy(&mut opener, &mut io::sink());
        match opener.failure() {
            Some(failure) => Err(failure.into()),
            None => rest.map_err(unreadable).and(read),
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

/// Returns a backup's cluster, if this version can restore it.
fn restorable(cluster: Option<&Cluster>) -> Result<&Cluster, BackupError> {
    let cluster = cluster.ok_or(BackupError::Empty)?;
    // A newer state may hold data that this version would silently drop.
    if cluster.level > ClusterVersion::NEWEST {
        Err(unreadable(NotUnderstood(cluster.level)))
    } else {
        Ok(cluster)
    }
}

fn unreadable(error: impl ToString) -> BackupError {
    BackupError::Unreadable(error.to_string())
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Role;

    use super::*;
    use crate::command::{Command, Op, Recovery};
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
        let verified = Backup::verify(&mut &written[..], &KEY).map_err(|it| it.to_string());
        let read = Backup::read_from(&mut &written[..], &KEY);
        let contents = read.as_ref().map(|(backup, state)| backup.contents(state));
        assert_eq!(verified, contents.map_err(ToString::to_string));
        let (backup, state) = read?;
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

    #[test]
    fn a_backup_of_every_level_opens_whole_and_is_restored_at_the_newest() {
        for level in 1..=ClusterVersion::NEWEST.number() {
            let original = cluster(&level.to_string());
            let written = Backup::write(&original, 3, Timestamp(5), &KEY, [9; SALT_BYTES]).unwrap();
            let (_, mut state) = Backup::read(&written, &KEY).unwrap();
            assert_eq!(state.level().number(), level);
            assert_eq!(
                state.to_snapshot().unwrap(),
                original.to_snapshot().unwrap()
            );

            let recovery = Recovery {
                node: add_node(1, Role::Manager),
                raft_id: 2,
            };
            state.apply(
                2,
                Command::new(Timestamp(6), Op::Recover(Box::new(recovery))),
            );
            assert_eq!(state.level(), ClusterVersion::NEWEST);
        }
    }

    /// Remembers the size of the largest write.
    #[derive(Default)]
    struct Recorder {
        file: Vec<u8>,
        largest: usize,
    }

    impl Write for Recorder {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.largest = self.largest.max(bytes.len());
            self.file.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn large_backup_is_chunked_and_corruption_is_detected() {
        let mut state = cluster(&ClusterVersion::NEWEST.to_string());
        for number in 2..6 {
            let spec =
                serde_json::json!({"Name": format!("c{number}"), "Data": "AAAA".repeat(300_000)});
            let op = Op::CreateConfig {
                id: swarmr_spec::ConfigId::from_bits(number.into()),
                spec: serde_json::from_value(spec).unwrap(),
            };
            state.apply(number, Command::new(Timestamp(2), op));
        }
        let mut out = Recorder::default();
        let writer = BackupWriter::new(&state, 3, Timestamp(5)).unwrap();
        writer.write_to(&mut out, &KEY, [9; SALT_BYTES]).unwrap();
        assert_eq!(out.largest, (1 << 20) + 16);
        assert_eq!(Backup::verify(&mut &out.file[..], &KEY).unwrap().configs, 4);
        let (_, read) = Backup::read_from(&mut &out.file[..], &KEY).unwrap();
        assert!(read.to_snapshot().unwrap() == state.to_snapshot().unwrap());
        for end in [2 << 20, out.file.len() - 1] {
            let error = Backup::verify(&mut &out.file[..end], &KEY).unwrap_err();
            assert!(
                matches!(error, BackupError::Sealed(SealedError::Damaged(_))),
                "{error}"
            );
        }
    }
}
