//! The ages of a volume's last backup and newest replica, as lists show them.

use swarmr_spec::Timestamp;

use super::age::ago;
use crate::volume::Volume;

/// Returns `5 minutes ago` or `never`, followed by `, failing` if the backups are. It is empty if the
/// volume has no backup policy.
pub fn backup_age(volume: &Volume, now: Timestamp) -> String {
    volume.backups.as_ref().map_or_else(String::new, |backups| {
        let state = &backups.state;
        marked(age(state.last_success, now), state.is_failing())
    })
}

/// Like [`backup_age`], for the newest replica.
pub fn replica_age(volume: &Volume, now: Timestamp) -> String {
    let replication = volume.replication.as_ref();
    replication.map_or_else(String::new, |it| {
        marked(age(it.newest(), now), it.is_failing())
    })
}

fn age(time: Option<Timestamp>, now: Timestamp) -> String {
    time.map_or_else(|| "never".to_owned(), |time| ago(time, now))
}

fn marked(age: String, is_failing: bool) -> String {
    if is_failing {
        format!("{age}, failing")
    } else {
        age
    }
}
