//! Determines from the engine's event history when a container exited, whether it was signalled,
//! and whether the engine has restarted since.
//!
//! The engine keeps its latest events in memory. If they reach back to the time of the exit but
//! contain no event for it, the engine has been restarted since.

use std::time::{SystemTime, UNIX_EPOCH};

use bollard::models::EventMessage;
use bollard::query_parameters::{
    EventsOptionsBuilder, InspectContainerOptions, InspectNetworkOptions,
};
use futures::TryStreamExt as _;
use swarmr_runtime::{ExitRecord, RuntimeError};
use swarmr_spec::Timestamp;
use swarmr_spec::network::DEFAULT_BRIDGE;

use crate::Client;
use crate::error::{Call, runtime_error};

/// The number of events that an engine keeps.
const EVENT_HISTORY_SIZE: usize = 256;

pub(crate) async fn record(client: &Client, container: &str) -> Result<ExitRecord, RuntimeError> {
    let options = None::<InspectContainerOptions>;
    let found = client.bollard.inspect_container(container, options).await;
    let found = found.map_err(|error| runtime_error(Call::Container, error))?;
    let finished_at = found.state.and_then(|it| it.finished_at?.parse().ok());
    let finished_at: Timestamp = finished_at.unwrap_or_default();
    let events = history(client).await?;
    let id = found.id.unwrap_or_default();
    let precedes_engine = match has_missed(&events, &id, finished_at) {
        Some(has_missed) => has_missed,
        None => started_at(client).await > Some(finished_at),
    };
    Ok(ExitRecord {
        finished_at,
        signalled_at: latest(&events, &id, "kill"),
        precedes_engine: precedes_engine && !has_live_restore(client).await?,
    })
}

async fn history(client: &Client) -> Result<Vec<EventMessage>, RuntimeError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default();
    let options = EventsOptionsBuilder::default()
        .since("1")
        .until(&format!("{}.{:09}", now.as_secs(), now.subsec_nanos()))
        .build();
    let events = client.bollard.events(Some(options)).try_collect().await;
    events.map_err(|error| runtime_error(Call::Other, error))
}

/// Returns whether the engine's event history lacks the container's exit, or `None` if newer events
/// may have displaced it.
fn has_missed(events: &[EventMessage], container: &str, finished_at: Timestamp) -> Option<bool> {
    if latest(events, container, "die").is_some() {
        return Some(false);
    }
    let oldest = events.first().and_then(|event| event.time_nano);
    let reaches_back =
        events.len() < EVENT_HISTORY_SIZE || oldest.is_some_and(|at| at < finished_at.0);
    reaches_back.then_some(true)
}

fn latest(events: &[EventMessage], container: &str, action: &str) -> Option<Timestamp> {
    let event = events.iter().rfind(|event| {
        let actor = event.actor.as_ref().and_then(|actor| actor.id.as_deref());
        actor == Some(container) && event.action.as_deref() == Some(action)
    });
    event?.time_nano.map(Timestamp)
}

/// Returns when the engine started. The API does not report that, so this uses the creation time of
/// the default bridge network, which the engine recreates on every start.
async fn started_at(client: &Client) -> Option<Timestamp> {
    let options = None::<InspectNetworkOptions>;
    let network = client.bollard.inspect_network(DEFAULT_BRIDGE, options);
    network.await.ok()?.created?.parse().ok()
}

/// Returns whether live restore is enabled, with which the engine leaves its containers running
/// when it shuts down.
async fn has_live_restore(client: &Client) -> Result<bool, RuntimeError> {
    let info = client.bollard.info().await;
    let info = info.map_err(|error| runtime_error(Call::Other, error))?;
    Ok(info.live_restore_enabled == Some(true))
}

#[cfg(test)]
mod tests {
    use bollard::models::EventActor;

    use super::*;

    fn event(container: &str, action: &str, at: i64) -> EventMessage {
        EventMessage {
            action: Some(action.to_owned()),
            actor: Some(EventActor {
                id: Some(container.to_owned()),
                attributes: None,
            }),
            time_nano: Some(at),
            ..EventMessage::default()
        }
    }

    #[test]
    fn a_missing_exit_counts_only_if_the_history_reaches_back_to_it() {
        let seen = [event("a", "kill", 9), event("a", "die", 10)];
        assert_eq!(has_missed(&seen, "a", Timestamp(10)), Some(false));
        assert_eq!(latest(&seen, "a", "kill"), Some(Timestamp(9)));
        assert_eq!(has_missed(&seen, "b", Timestamp(5)), Some(true));
        let full = vec![event("a", "exec_start", 20); EVENT_HISTORY_SIZE];
        assert_eq!(has_missed(&full, "b", Timestamp(10)), None);
        assert_eq!(has_missed(&full, "b", Timestamp(30)), Some(true));
    }
}
