//! The events of volumes' backups to their destinations, one for each run. Performs no I/O.

use swarmr_api_types::Event;
use swarmr_spec::service::Labels;
use swarmr_state::State;

use super::changes::{BACKUP, new_event};
use super::conceal::conceal;

pub(super) fn between(previous: &State, state: &State) -> Vec<Event> {
    let events = state
        .changed_protections(previous)
        .filter_map(|(old, new)| {
            let record = new?;
            let backup = &record.backup;
            let before = old.map(|it| &it.backup);
            let mut attributes = Labels::from([("name".to_owned(), record.name.clone())]);
            let action = if backup.completed_run > before.map_or(0, |it| it.completed_run) {
                "finish"
            } else if backup.failed_run > before.map_or(0, |it| it.failed_run) {
                let users = state.volume_users(&record.name);
                let specs = Vec::from_iter(users.iter().map(|(service, _)| &*service.spec));
                let error = conceal(backup.error.as_ref()?, &specs, state);
                attributes.insert("error".to_owned(), error);
                "fail"
            } else {
                return None;
            };
            if let Some(node) = state.volume_node(&record.name) {
                attributes.insert("node".to_owned(), state.volume_host(&record.name, node));
            }
            let id = record.name.clone();
            Some(new_event(BACKUP, action, id, state.clock(), attributes))
        });
    events.collect()
}
