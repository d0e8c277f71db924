//! Keeps a restore from starting a database on volumes of different times. It would replay a later
//! log on earlier files, or lack the log that its files need.

use swarmr_control::volumes::refused;
use swarmr_http_server::error::ApiError;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::{Service, State};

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

/// Checks whether a service would start on the restored volume and on the present data of others in its
/// snapshot. That is an error if one of them is a log. Most others are independent, and get a warning.
pub(super) fn check_siblings(
    state: &State,
    name: &str,
    node: NodeId,
    backup_at: Timestamp,
) -> Result<Option<String>, ApiError> {
    // Lost volumes are restored one after the other, and their tasks wait for the last.
    if state.volume_node(name) != Some(node) || state.is_volume_lost(name) {
        return Ok(None);
    }
    let group = state.protection_group(name);
    let mut warning = None;
    for (service, _) in state.volume_users(name) {
        if service.stopped || service.spec.replicas() == Some(0) || service.spec.mode.is_job() {
            continue;
        }
        let siblings = Vec::from_iter(group.iter().map(String::as_str).filter(|other| {
            let users = state.volume_users(other);
            *other != name
                && state.backup_policy(other).is_some()
                && users.iter().any(|(user, _)| user.id == service.id)
        }));
        if siblings.is_empty() {
            continue;
        }
        let explanation = explain(service, &siblings, backup_at);
        let mut volumes = siblings.iter().copied().chain([name]);
        if volumes.any(|volume| is_log(service, volume)) {
            return Err(refused(name, explanation).into());
        }
        warning.get_or_insert(explanation);
    }
    Ok(warning)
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

fn explain(service: &Service, siblings: &[&str], backup_at: Timestamp) -> String {
    let user = service.name();
    let (stop, start) = if service.spec.is_workload() {
        (format!("scale {user} to 0"), "scale it up".to_owned())
    } else {
        (
            format!("run `swarmr service stop {user}`"),
            format!("run `swarmr service start {user}`"),
        )
    };
    format!(
        "{user} also mounts {}, and a database breaks if it starts on volumes of different times. To \
         restore them together, {stop}, restore each with `--time {backup_at}`, and {start}",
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
