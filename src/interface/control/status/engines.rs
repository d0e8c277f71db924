//! Warnings about service settings that a node's engine is too old to support, but that do not
//! justify failing the task.

use std::collections::BTreeSet;

use swarmr_spec::Nanos;
use swarmr_state::{Node, State};

use super::name;

/// The first major version of Docker whose health checks have a start interval.
const START_INTERVAL_SINCE: u32 = 25;

pub(crate) fn warnings(state: &State) -> impl Iterator<Item = String> {
    state.services().filter_map(|service| {
        let check = service.spec.task_template.container_spec.healthcheck.as_ref();
        check.filter(|check| check.start_interval > Nanos::ZERO)?;
        let tasks = state.tasks_of(service.id).filter(|task| task.is_wanted());
        let nodes = tasks.filter_map(|task| state.node(task.node?));
        let old: BTreeSet<&str> = nodes.filter(|node| is_too_old(node)).map(|node| name(node)).collect();
        Some(format!(
            "service {} has a health check start interval, which needs Docker {START_INTERVAL_SINCE}; the normal \
             interval applies on {} of its nodes, such as {}",
            service.name(),
            old.len(),
            old.first()?
        ))
    })
}

fn is_too_old(node: &Node) -> bool {
    let major = node.description.engine_version.split('.').next();
    major
        .and_then(|it| it.parse::<u32>().ok())
        .is_some_and(|major| major < START_INTERVAL_SINCE)
}
