//! Resolves the names that a user typed to log sources. Performs no I/O.

use swarmr_http_server::Query;
use swarmr_http_server::logs::{LogQuery, LogSubject};
use swarmr_state::State;

use crate::parts::{find_task_by_slot, stack_of};

/// Selected log sources: services, including those of stacks, nodes and tasks.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LogSources {
    pub(crate) subjects: Vec<LogSubject>,
    /// The names under which nodes may have retained logs.
    pub(crate) names: Vec<String>,
    /// Names that match nothing that exists.
    pub(crate) unknown: Vec<String>,
}

impl LogSources {
    /// Resolves the names in the `of` parameter, separated by spaces or commas.
    pub(crate) fn requested(state: &State, query: &Query) -> Self {
        let mut log_sources = Self::default();
        let names = query.get("of").unwrap_or_default();
        for name in names.split([' ', ',']).filter(|name| !name.is_empty()) {
            let found = resolve_name(state, name);
            if found.is_empty() {
                log_sources.unknown.push(name.to_owned());
            }
            if found.iter().all(|it| matches!(it, LogSubject::Service(_))) {
                let service = state.find_service(name).ok();
                let service = service.filter(|it| found == [LogSubject::Service(it.id)]);
                log_sources
                    .names
                    .push(service.map_or(name, |it| it.name()).to_owned());
            }
            log_sources.subjects.extend(found);
        }
        // Read a source only once, even if it is named twice.
        log_sources.subjects.sort_unstable();
        log_sources.subjects.dedup();
        log_sources
    }

    /// Returns the query for all their lines, or for those of the revision in the `revision` parameter.
    pub(crate) fn into_query(self, query: &Query) -> LogQuery {
        LogQuery {
            subjects: self.subjects,
            names: self.names,
            revision: query.get("revision").and_then(|it| it.trim().parse().ok()),
            ..LogQuery::default()
        }
    }
}

/// Resolves one name. An exact name takes precedence over an ID prefix.
fn resolve_name(state: &State, name: &str) -> Vec<LogSubject> {
    let service = state.find_service(name).ok();
    if let Some(service) = service.filter(|service| service.name() == name) {
        return vec![LogSubject::Service(service.id)];
    }
    let members = state.services().filter(|service| stack_of(service) == name);
    let members: Vec<_> = members
        .map(|service| LogSubject::Service(service.id))
        .collect();
    if !members.is_empty() {
        return members;
    }
    let node = state.find_node(name).ok();
    let found = node.map(|node| LogSubject::Node(node.id));
    let found = found.or_else(|| service.map(|service| LogSubject::Service(service.id)));
    let task = || find_task_by_slot(state, name).or_else(|| state.find_task(name).ok());
    let found = found.or_else(|| task().map(|task| LogSubject::Task(task.id)));
    found.into_iter().collect()
}
