//! The managers' use of backup destinations.
//!
//! `repositories` creates and lists restic repositories, and `cluster` stores and reads the
//! cluster's state, with its `images`. `choice` and `volume` find the backup that a restore means.
//! `leader` is the loop that does what the state shows as due, including the capture of a `stack`.

mod choice;
mod cluster;
mod error;
mod images;
mod leader;
mod repositories;
mod stack;
mod volume;

pub use swarmr_restic::StoredBackup;

pub use self::choice::Selector;
pub use self::cluster::{ClusterBackup, read_cluster_backup};
pub use self::error::{BackupError, BackupErrorKind};
pub use self::images::{ImageError, StoredImage};
pub(crate) use self::leader::follow;
pub use self::repositories::{belongs_to_another_cluster, list, test_destination};
pub use self::volume::{VolumeRepository, newest_backups};
