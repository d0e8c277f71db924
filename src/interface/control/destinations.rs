//! Backup destinations and their backups, as requests name and list them.

use swarmr_api_types::destination::StoredBackup;
use swarmr_state::State;
use swarmr_state::objects::protection::Destination;

use crate::backups;
use crate::request::RequestError;

pub fn find<'a>(state: &'a State, name: &str) -> Result<&'a Destination, RequestError> {
    let destination = state.destination(name).ok_or_else(|| {
        let message = format!(
            "backup destination {name} not found; `swarmr backup destination ls` lists them"
        );
        RequestError::NotFound(message)
    })?;
    Ok(destination.as_ref())
}

pub fn render_backup(destination: &str, backup: &backups::StoredBackup) -> StoredBackup {
    StoredBackup {
        id: backup.id.clone(),
        destination: destination.to_owned(),
        time: backup.time,
        size: backup.size,
        lineage: backup.lineage(),
        node: backup.node.clone().unwrap_or_default(),
        snapshot: backup
            .snapshot
            .as_ref()
            .map(|it| it.id.clone())
            .unwrap_or_default(),
    }
}
