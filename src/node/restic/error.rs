//! The errors of restic calls, each with its remedy.

use std::fmt;
use std::time::Duration;

const FIRST_RETRY: Duration = Duration::from_secs(5);
const LONGEST_RETRY: Duration = Duration::from_secs(30 * 60);
/// Damage does not heal, and every verification downloads the whole repository.
const DAMAGED_RETRY: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    NotInstalled,
    /// The destination or a name is not valid. restic was not run.
    Invalid,
    NoRepository,
    WrongPassword,
    /// The server refused the S3 keys or the SSH key, or access to a file.
    Denied,
    /// The server's certificate or host key is not the expected one.
    Untrusted,
    Unreachable,
    Locked,
    Full,
    /// restic could not read every file of a backup.
    Incomplete,
    Damaged,
    Cancelled,
    Other,
}

/// A failed operation on a repository. It never holds a credential.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {action} {repository}: {failure}")]
pub struct Error {
    pub(crate) action: &'static str,
    pub(crate) repository: String,
    pub(crate) failure: Failure,
}

impl Error {
    pub const fn kind(&self) -> ErrorKind {
        self.failure.kind
    }
}

/// The cause of an [`Error`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: ErrorKind,
    /// restic's own words. It may be empty.
    pub(crate) detail: String,
}

impl Failure {
    pub(crate) fn new(kind: ErrorKind, detail: impl ToString) -> Self {
        Self {
            kind,
            detail: detail.to_string(),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::new(ErrorKind::Other, error)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let summary = match self.kind {
            ErrorKind::Invalid | ErrorKind::Other => return f.write_str(&self.detail),
            ErrorKind::NotInstalled => {
                "restic is not installed on this node; install version 0.14 or later, for example \
                 with `apt-get install restic`"
            }
            ErrorKind::NoRepository => "there is no repository at that location",
            ErrorKind::WrongPassword => {
                "wrong password; use the one with which the destination was created"
            }
            ErrorKind::Denied => {
                "access denied; check the destination's credentials and their permissions"
            }
            ErrorKind::Untrusted => {
                "the server's identity cannot be verified; check the destination's --ca-file or \
                 --known-hosts-file"
            }
            ErrorKind::Unreachable => {
                "the destination is unreachable; check its address, its server and the network"
            }
            ErrorKind::Locked => {
                "another restic process has locked it; if that process was killed, the lock is \
                 removed after 30 minutes, or at once by `restic unlock --remove-all`"
            }
            ErrorKind::Full => {
                "no space is left; free some at the destination, or keep fewer backups and run \
                 `swarmr backup run`"
            }
            ErrorKind::Incomplete => "some files could not be read; check this node's disk",
            ErrorKind::Damaged => {
                "the repository is damaged, so no old backup is removed; run `restic check --read-data` \
                 on it, follow its advice, and then run `swarmr backup run --verify`"
            }
            ErrorKind::Cancelled => "cancelled",
        };
        f.write_str(summary)?;
        if !self.detail.is_empty() {
            write!(f, " ({})", self.detail)?;
        }
        Ok(())
    }
}

/// Returns the delay before the next attempt at a backup, after `failures` in a row. `kind` is that
/// of the last one, if restic caused it.
pub fn retry_delay(failures: u32, kind: Option<ErrorKind>) -> Duration {
    if kind == Some(ErrorKind::Damaged) {
        return DAMAGED_RETRY;
    }
    let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
    FIRST_RETRY.saturating_mul(factor).min(LONGEST_RETRY)
}
