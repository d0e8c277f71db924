//! Chooses among the backups of a repository, and refuses to guess between lineages.

use swarmr_api_types::format;
use swarmr_restic::{Lineage, StoredBackup};
use swarmr_spec::Timestamp;

use super::BackupError;

/// Maximum number of lineages in an error.
const LISTED_MAX: usize = 10;

/// The backup that a user asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Selector<'a> {
    /// The newest one, or the newest that is not after a time.
    Newest(Option<Timestamp>),
    /// The one whose ID begins with this.
    Id(&'a str),
}

pub(super) fn find_by_id<'a>(
    backups: &'a [StoredBackup],
    prefix: &str,
) -> Result<Option<&'a StoredBackup>, BackupError> {
    let mut matches = backups.iter().filter(|it| it.id.starts_with(prefix));
    match (matches.next(), matches.next()) {
        (found, None) => Ok(found),
        _ => Err(BackupError::Ambiguous(format!(
            "the IDs of several backups begin with {prefix}; give more of the ID"
        ))),
    }
}

/// Lists the newest backup of each lineage. `cause` says why there are several.
pub(super) fn ambiguous(cause: &str, lineages: &[Lineage<'_>]) -> BackupError {
    let describe = |lineage: &Lineage<'_>| {
        let StoredBackup {
            id,
            time,
            size,
            node,
            ..
        } = lineage.newest;
        let size = size.map(|bytes| format::size(bytes.try_into().unwrap_or(i64::MAX)));
        let node = node.as_ref().map(|name| format!("from node {name}"));
        let history = format!(
            "lineage {} since {}",
            lineage.newest.lineage(),
            lineage.backups[0].time.whole_seconds()
        );
        let facts = [
            Some(time.whole_seconds().to_string()),
            size,
            node,
            Some(history),
        ];
        format!(
            "--id {id:.8} ({})",
            Vec::from_iter(facts.into_iter().flatten()).join(", ")
        )
    };
    let listed = Vec::from_iter(lineages.iter().rev().take(LISTED_MAX).map(describe));
    BackupError::Ambiguous(format!(
        "{cause}. Nothing was restored; choose the last backup of one: {}",
        listed.join(", or ")
    ))
}
