//! Event filters. Performs no I/O.

use swarmr_api_types::Event;
use swarmr_api_types::route::filters;
use swarmr_control::events::changes::{
    ALERT, BACKUP, BUILD, JOB, NAMESPACE, NETWORK_POLICY, OPERATION, OURS, RELEASE,
    SELECTOR_SERVICE, TASK,
};
use swarmr_control::events::hub::Interest;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::{Filters, has_label};
use swarmr_http_server::query::Query;
use swarmr_spec::Timestamp;

/// Event types that Docker does not have. Docker's clients may not understand them, so they are
/// sent only if requested explicitly.
const UNKNOWN_TO_DOCKER: [&str; 10] = [
    ALERT,
    BACKUP,
    BUILD,
    JOB,
    NAMESPACE,
    NETWORK_POLICY,
    OPERATION,
    RELEASE,
    SELECTOR_SERVICE,
    TASK,
];
/// A client's selection of events.
#[derive(Debug, Clone)]
pub(super) struct EventFilter {
    filters: Filters,
    /// For each type in `UNKNOWN_TO_DOCKER`, whether the client requested it.
    unknown_to_docker: [bool; UNKNOWN_TO_DOCKER.len()],
}

impl EventFilter {
    pub(super) fn read(query: &Query) -> Result<Self, ApiError> {
        let allowed = filters::EVENTS;
        let filters = Filters::parse(query.get("filters"), allowed)?;
        let is_requested = |kind: &str| {
            let mut types = filters.values("type").iter();
            filters.has(kind) || types.any(|it| it == kind) || query.loose_flag("tasks")
        };
        Ok(Self {
            unknown_to_docker: UNKNOWN_TO_DOCKER.map(is_requested),
            filters,
        })
    }

    /// Returns whether cluster events are selected.
    pub(super) fn selects_cluster_events(&self) -> bool {
        self.filters.fits("scope", |scope| scope == "swarm")
    }

    /// Returns the cluster events whose loss this client would notice.
    pub(super) fn interest(&self, since: Option<Timestamp>) -> Interest {
        let may_match = |kind: &str| {
            let applies =
                |key: &str| key == kind || (kind == TASK && matches!(key, "service" | "node"));
            self.selects_cluster_events()
                && self.has_kind(kind)
                && filters::EVENT_TYPES
                    .iter()
                    .all(|key| !self.filters.has(key) || applies(key))
        };
        Interest {
            objects: OURS.into_iter().any(|kind| kind != TASK && may_match(kind)),
            tasks: may_match(TASK),
            since,
        }
    }

    fn has_kind(&self, kind: &str) -> bool {
        let mut requested = UNKNOWN_TO_DOCKER.iter().zip(self.unknown_to_docker);
        requested.all(|(unknown, is_requested)| *unknown != kind || is_requested)
            && self.filters.fits("type", |value| value == kind)
    }

    /// Returns the filters for the local engine, if its events are selected.
    pub(super) fn local_engine_filters(&self) -> Option<String> {
        let fits = self.filters.fits("scope", |scope| scope == "local");
        let is_of_engine = !UNKNOWN_TO_DOCKER.iter().any(|kind| self.filters.has(kind));
        (fits && is_of_engine).then(|| self.filters.to_json())
    }

    /// Returns the filters for other nodes' engines, which contribute only container events.
    pub(super) fn remote_engine_filters(&self) -> Option<String> {
        let fits = self.filters.fits("type", |kind| kind == "container");
        let mut filters = self.filters.clone();
        filters.take("type");
        filters.add("type", "container");
        self.local_engine_filters()
            .filter(|_| fits)
            .map(|_| filters.to_json())
    }

    /// Returns whether a cluster event matches the filters.
    pub(super) fn fits(&self, event: &Event) -> bool {
        let filters = &self.filters;
        let attributes = &event.actor.attributes;
        let has_name_prefix = |kind: &str, start: &str| {
            let attribute_matches =
                |key: &str| attributes.get(key).is_some_and(|it| it.starts_with(start));
            match (event.kind.as_str(), kind) {
                (TASK, "service") => {
                    attribute_matches("com.docker.swarm.service.id")
                        || attribute_matches("com.docker.swarm.service.name")
                }
                (TASK, "node") => {
                    attribute_matches("com.docker.swarm.node.id") || attribute_matches("node")
                }
                (of, kind) => {
                    of == kind && (event.actor.id.starts_with(start) || attribute_matches("name"))
                }
            }
        };
        self.has_kind(&event.kind)
            && filters.fits("event", |action| event.action == action)
            && filters
                .values("label")
                .iter()
                .all(|label| has_label(attributes, label))
            && filters::EVENT_TYPES
                .iter()
                .all(|kind| filters.fits(kind, |start| has_name_prefix(kind, start)))
    }
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::uri::encode;

    use super::*;

    fn event_filter(filters: &str, more: &str) -> EventFilter {
        let query = format!("filters={}{more}", encode(filters));
        EventFilter::read(&Query::parse(Some(&query))).unwrap()
    }

    fn event(kind: &str) -> Event {
        let mut event = Event {
            kind: kind.to_owned(),
            action: "create".to_owned(),
            ..Event::default()
        };
        for (key, value) in [
            ("name", "web"),
            ("com.docker.swarm.service.name", "web"),
            ("node", "h2"),
        ] {
            let attributes = &mut event.actor.attributes;
            attributes.insert(key.to_owned(), value.to_owned());
        }
        event
    }

    #[test]
    fn task_events_are_sent_on_request() {
        let task = event("task");
        assert!(!event_filter("{}", "").fits(&task));
        assert!(event_filter("{}", "&tasks=1").fits(&task));
        assert!(event_filter(r#"{"type":["task"]}"#, "").fits(&task));
        assert!(event_filter(r#"{"task":["we"]}"#, "").fits(&task));
        assert!(event_filter(r#"{"service":["web"],"node":["h2"]}"#, "&tasks=1").fits(&task));
        assert!(!event_filter(r#"{"service":["db"]}"#, "&tasks=1").fits(&task));
        assert!(!event_filter(r#"{"task":["web"]}"#, "").fits(&event("service")));
    }

    #[test]
    fn other_nodes_are_queried_only_for_containers() {
        let req = |filters: &str| event_filter(filters, "").remote_engine_filters();
        assert_eq!(req("{}").as_deref(), Some(r#"{"type":{"container":true}}"#));
        assert!(req(r#"{"type":["network","container"]}"#).is_some());
        for filters in [
            r#"{"type":["service"]}"#,
            r#"{"scope":["swarm"]}"#,
            r#"{"task":["web"]}"#,
        ] {
            assert_eq!(req(filters), None, "{filters}");
        }
    }

    #[test]
    fn only_events_that_can_match_are_missed() {
        for (filters, more, expected) in [
            ("{}", "", (true, false)),
            ("{}", "&tasks=1", (true, true)),
            (r#"{"service":["web"]}"#, "&tasks=1", (true, true)),
            (r#"{"config":["c"]}"#, "&tasks=1", (true, false)),
            (r#"{"type":["task"]}"#, "", (false, true)),
            (r#"{"type":["container"]}"#, "&tasks=1", (false, false)),
            (r#"{"scope":["local"]}"#, "&tasks=1", (false, false)),
        ] {
            let interest = event_filter(filters, more).interest(None);
            assert_eq!((interest.objects, interest.tasks), expected, "{filters}");
        }
    }
}
