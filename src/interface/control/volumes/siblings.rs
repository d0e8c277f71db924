//! Keeps a restore from starting a database on volumes of different times. It would replay a later
//! log on earlier files, or lack the log that its files need.

use std::collections::BTreeSet;

use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::{Service, State};

use super::refused;
use super::users::stays_finished_after_restore;
use crate::request::RequestError;

/// The last words in the names of directories with a write-ahead log, as in `pg_wal` or `mysql-redo`.
const LOG_NAMES: [&str; 8] = [
    "commitlog",
    "pgwal",
    "pgxlog",
    "redo",
    "redolog",
    "wal",
    "waldir",
    "xlog",
];

/// Checks whether a service would start on the restored volume and on the present data of others. That is
/// an error if one of them is a log. Most others are independent, and get a warning if they were backed
/// up together. A tar archive has no `backup_at`.
pub(super) fn check_siblings(
    state: &State,
    name: &str,
    node: NodeId,
    backup_at: Option<Timestamp>,
) -> Result<Option<String>, RequestError> {
    // Lost volumes are restored one after the other, and their tasks wait for the last.
    if state.volume_node(name) != Some(node) || state.is_volume_lost(name) {
        return Ok(None);
    }
    let group = state.protection_group(name);
    let mut warning = None;
    for (service, _) in state.volume_users(name) {
        let is_off = service.stopped || service.spec.replicas() == Some(0);
        if is_off || service.spec.mode.is_job() || stays_finished_after_restore(state, service) {
            continue;
        }
        let mut siblings = siblings_in(state, service, name);
        let has_log = is_log(service, name) || siblings.iter().any(|it| is_log(service, it));
        if has_log && !siblings.is_empty() {
            return Err(refused(name, explain(service, &siblings, backup_at)).into());
        }
        siblings.retain(|other| group.contains(other) && state.backup_policy(other).is_some());
        if backup_at.is_some() && !siblings.is_empty() {
            warning.get_or_insert_with(|| explain(service, &siblings, backup_at));
        }
    }
    Ok(warning)
}

/// Returns the other volumes that a task of `service` mounts beside `name`.
fn siblings_in(state: &State, service: &Service, name: &str) -> Vec<String> {
    let slots = state.slot_volumes(service.id, &service.spec).into_iter();
    let beside = slots.filter(|uses| uses.iter().any(|used| used.name == name));
    let mut names = BTreeSet::from_iter(beside.flatten().map(|used| used.name));
    names.remove(name);
    Vec::from_iter(names)
}

fn is_log(service: &Service, volume: &str) -> bool {
    let mounts = service.spec.named_volumes();
    let mut own = mounts.filter(|mount| mount.source == volume);
    has_log_name(volume) || own.any(|mount| has_log_name(&mount.target))
}

fn has_log_name(name: &str) -> bool {
    // The volumes of replicas end in their numbers.
    let mut words = name.rsplit(|letter: char| !letter.is_ascii_alphabetic());
    let last = words.find(|word| !word.is_empty()).unwrap_or_default();
    LOG_NAMES.iter().any(|log| last.eq_ignore_ascii_case(log))
}

fn explain(service: &Service, siblings: &[String], backup_at: Option<Timestamp>) -> String {
    let user = service.name();
    let (stop, start) = if service.spec.is_workload() {
        (format!("scale {user} to 0"), "scale it up".to_owned())
    } else {
        (
            format!("run `swarmr service stop {user}`"),
            format!("run `swarmr service start {user}`"),
        )
    };
    let time = backup_at.map_or_else(String::new, |at| format!(" with `--time {at}`"));
    format!(
        "{user} also mounts {}, and a database breaks if it starts on volumes of different times. To \
         restore them together, {stop}, restore each{time}, and {start}",
        siblings.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_recognized_by_the_last_word_of_its_name() {
        for name in ["shop_pgwal", "/var/lib/postgresql/pg_wal/", "db-WAL-2"] {
            assert!(has_log_name(name), "{name}");
        }
        for name in ["wal_archive", "/wal/archive", "renewal", "logs", "1"] {
            assert!(!has_log_name(name), "{name}");
        }
    }
}
