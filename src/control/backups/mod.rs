//! The managers' use of backup destinations.
//!
//! `repositories` creates and lists restic repositories, and `cluster` stores and reads the
//! cluster's state. `leader` is the loop that does what the state shows as due.

mod cluster;
mod error;
mod leader;
mod repositories;

pub use swarmr_restic::StoredBackup;

pub use self::cluster::{ClusterBackup, read_cluster_backup};
pub use self::error::{BackupError, BackupErrorKind};
pub(crate) use self::leader::follow;
pub use self::repositories::{list, test_destination};
