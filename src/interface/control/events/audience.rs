//! The events that a caller may see whose roles are limited to namespaces. Performs no I/O.

use std::borrow::Cow;

use swarmr_api_types::Event;
use swarmr_spec::namespace::{DEFAULT, NAME_LABEL, NamespaceRoles};
use swarmr_state::State;

use super::changes::{ALERT, BUILD};
use super::tasks::PREEMPTED_BY;

/// Returns an event of the cluster or of an engine as such a caller may see it, if at all. `state`
/// is the whole cluster's.
pub fn visible<'a>(
    event: &'a Event,
    roles: &NamespaceRoles,
    state: &State,
) -> Option<Cow<'a, Event>> {
    let attribute = |key: &str| event.actor.attributes.get(key).map(String::as_str);
    let has_access = |namespace: &str| roles.role_in(namespace).is_some();
    let namespace = match (event.scope.as_str(), event.kind.as_str()) {
        ("swarm", "node") => return Some(Cow::Borrowed(event)),
        ("swarm", ALERT) => {
            let about = attribute("about")?;
            let is_workload =
                state.find_service_named(about).is_some() || state.volume_binding(about).is_some();
            is_workload.then(|| state.namespace_of(about))?
        }
        // An admin's image is in no namespace.
        ("swarm", BUILD) => attribute(NAME_LABEL)?,
        ("swarm", _) => attribute(NAME_LABEL).unwrap_or(DEFAULT),
        (_, "container") => {
            // A container's first events precede the report of its ID. Labels can come from an
            // image, but only the agent names a container after its task.
            let task = attribute("com.docker.swarm.task.id")?;
            let cluster = state.cluster()?.id.to_string();
            let is_of_task = attribute("name")?.split('.').any(|part| part == task)
                && attribute("io.swarmr.cluster") == Some(&cluster);
            let service = attribute("com.docker.swarm.service.name").filter(|_| is_of_task)?;
            state.namespace_of(service)
        }
        _ => return None,
    };
    if is_of_predecessor(event, namespace, state) {
        return None;
    }
    let mut visible_event = has_access(namespace).then_some(Cow::Borrowed(event))?;
    if attribute(PREEMPTED_BY).is_some_and(|by| !has_access(state.namespace_of(by))) {
        visible_event.to_mut().actor.attributes.remove(PREEMPTED_BY);
    }
    if event.kind == ALERT {
        for text in visible_event.to_mut().actor.attributes.values_mut() {
            *text = swarmr_access::conceal(text, roles, state);
        }
    }
    Some(visible_event)
}

/// Returns whether an event belongs to an earlier namespace of the same name.
fn is_of_predecessor(event: &Event, namespace: &str, state: &State) -> bool {
    // The time of a container's event comes from its node's clock, which may be behind.
    let task = event.actor.attributes.get("com.docker.swarm.task.id");
    namespace != DEFAULT
        && state
            .namespace(namespace)
            .is_some_and(|current| event.time_nano < current.meta.created_at.0)
        && task.and_then(|id| state.task(id.parse().ok()?)).is_none()
}
