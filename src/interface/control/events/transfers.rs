//! The events of moves, backups and restores of volumes, one when each has ended. Performs no I/O.

use swarmr_api_types::Event;
use swarmr_spec::Timestamp;
use swarmr_spec::service::Labels;
use swarmr_state::State;
use swarmr_state::objects::volume::Work;

use super::changes::{TRANSFER, new_event};

pub(super) fn between(previous: &State, state: &State) -> Vec<Event> {
    let mut events = Vec::new();
    let mut add = |action, volume: &str, error: Option<&String>, at: Timestamp| {
        let node = state.volume_node(volume);
        let attributes = [
            ("name", Some(volume.to_owned())),
            ("node", node.map(|node| state.volume_host(volume, node))),
            ("error", error.cloned()),
        ];
        let attributes: Labels = attributes
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .collect();
        events.push(new_event(
            TRANSFER,
            action,
            volume.to_owned(),
            at,
            attributes,
        ));
    };
    for (old, new) in state.changed_volumes(previous) {
        let known = old.and_then(|it| it.last_move.as_ref()).map(|it| it.id);
        if let Some(volume) = new
            && let Some(last) = volume.last_move.as_ref().filter(|it| Some(it.id) != known)
        {
            add("move", &volume.name, last.error.as_ref(), last.at);
        }
    }
    for (old, new) in state.changed_protections(previous) {
        let Some(record) = new else {
            continue;
        };
        let backup = &record.backup;
        let (completed, failed) =
            old.map_or((0, 0), |it| (it.backup.completed_run, it.backup.failed_run));
        if backup.completed_run > completed {
            add("backup", &record.name, None, state.clock());
        } else if backup.failed_run > failed && backup.error.is_some() {
            add("backup", &record.name, backup.error.as_ref(), state.clock());
        }
    }
    for operation in state.operations_ended_since(previous) {
        if let Work::Restore(restore) = &operation.spec.work {
            for restored in &restore.volumes {
                add(
                    "restore",
                    &restored.volume,
                    operation.error.as_ref(),
                    state.clock(),
                );
            }
        }
    }
    events
}
