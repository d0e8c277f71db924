//! Builds the spans of a service request from the events of its tasks. Performs no I/O.

use std::collections::BTreeMap;

use swarmr_api_types::Event;
use swarmr_spec::{ServiceId, Timestamp};

use super::otlp::Span;

/// The span name for each of Docker's task states.
const STEPS: [(&str, &str); 7] = [
    ("new", "plan"),
    ("pending", "choose a node"),
    ("assigned", "reach the node"),
    ("accepted", "begin"),
    ("preparing", "pull the image and create the container"),
    ("ready", "wait to start"),
    ("starting", "start until it is healthy"),
];
const SERVICE: &str = "com.docker.swarm.service.id";
/// Maximum number of tasks in a trace. Collectors reject oversized traces, which are unreadable
/// anyway.
const MAX_TASKS: usize = 500;

/// Collects the timelines of the tasks that a request created.
#[derive(Debug)]
pub(super) struct SpanBuilder {
    service: String,
    since: Timestamp,
    tasks: BTreeMap<String, TaskTimeline>,
}

#[derive(Debug)]
struct TaskTimeline {
    name: String,
    node: String,
    created_at: Timestamp,
    /// Each step with its start time.
    steps: Vec<(&'static str, Timestamp)>,
    end: Option<(Timestamp, Option<String>)>,
}

impl SpanBuilder {
    pub(super) fn new(service: ServiceId, since: Timestamp) -> Self {
        Self {
            service: service.to_string(),
            since,
            tasks: BTreeMap::new(),
        }
    }

    /// Records an event if it belongs to this trace, and returns whether it did.
    pub(super) fn observe(&mut self, event: &Event) -> bool {
        let attrs = |key: &str| event.actor.attributes.get(key).cloned().unwrap_or_default();
        let at = Timestamp(event.time_nano);
        if event.kind != "task" || attrs(SERVICE) != self.service || at < self.since {
            return false;
        }
        let id = &event.actor.id;
        if event.action == "create" && self.tasks.len() < MAX_TASKS {
            let task = TaskTimeline {
                name: attrs("name"),
                node: String::new(),
                created_at: at,
                steps: Vec::new(),
                end: None,
            };
            self.tasks.insert(id.clone(), task);
        }
        // Ignore older tasks, for which only the final events arrive.
        let Some(task) = self.tasks.get_mut(id).filter(|task| task.end.is_none()) else {
            return false;
        };
        task.node = attrs("node");
        let state = attrs("state.new");
        match STEPS.iter().find(|(of, _)| *of == state) {
            Some((_, step)) => task.steps.push((*step, at)),
            None if state.is_empty() => {}
            None => {
                let is_ok = matches!(&*state, "running" | "complete");
                let error_message = (!is_ok).then(|| format!("{state}: {}", attrs("error")));
                task.end = Some((at, error_message));
            }
        }
        true
    }

    /// Returns whether any task is still starting.
    pub(super) fn is_in_progress(&self) -> bool {
        self.tasks.values().any(|task| task.end.is_none())
    }

    /// Appends a span for each task, as a child of `parent`, and one for each of its steps.
    pub(super) fn append_spans(&self, parent: usize, now: Timestamp, spans: &mut Vec<Span>) {
        for task in self.tasks.values() {
            let (end, error_message) = task.end.clone().unwrap_or((now, None));
            let task_span = spans.len();
            spans.push(Span {
                name: format!("task {}", task.name),
                parent: Some(parent),
                begin: task.created_at,
                end,
                attrs: vec![("swarmr.node", task.node.clone())],
                error_message,
            });
            let ends = task.steps.iter().skip(1).map(|(_, at)| *at).chain([end]);
            for ((step, begin), end) in task.steps.iter().zip(ends) {
                spans.push(Span {
                    name: (*step).to_owned(),
                    parent: Some(task_span),
                    begin: *begin,
                    end,
                    attrs: Vec::new(),
                    error_message: None,
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::Actor;

    use super::*;

    fn event(task: &str, service: ServiceId, at: i64, action: &str, state: &str) -> Event {
        let attrs = [
            (SERVICE, service.to_string()),
            ("state.new", state.to_owned()),
        ];
        let attrs = attrs.into_iter().chain([("name", format!("web.{task}"))]);
        Event {
            kind: "task".to_owned(),
            action: action.to_owned(),
            actor: Actor {
                id: task.to_owned(),
                attributes: attrs.map(|(key, value)| (key.to_owned(), value)).collect(),
            },
            time_nano: at,
            ..Event::default()
        }
    }

    #[test]
    fn task_spans_are_capped() {
        let web = ServiceId::from_bits(1);
        let mut builder = SpanBuilder::new(web, Timestamp(0));
        for task in 0..2 * MAX_TASKS {
            builder.observe(&event(&task.to_string(), web, 1, "create", "running"));
        }
        let mut spans = Vec::new();
        builder.append_spans(0, Timestamp(2), &mut spans);
        assert_eq!(spans.len(), MAX_TASKS);
    }

    #[test]
    fn each_new_task_has_spans_for_its_steps() {
        let web = ServiceId::from_bits(1);
        let db = ServiceId::from_bits(2);
        let mut builder = SpanBuilder::new(web, Timestamp(10));
        for event in [
            event("0", web, 5, "create", "pending"),
            event("1", web, 11, "create", "assigned"),
            event("2", db, 12, "create", "assigned"),
            event("0", web, 13, "update", "shutdown"),
            event("1", web, 14, "update", "preparing"),
            event("1", web, 20, "update", "starting"),
        ] {
            builder.observe(&event);
        }
        assert!(builder.is_in_progress());
        builder.observe(&event("1", web, 25, "update", "running"));
        builder.observe(&event("1", web, 90, "update", "shutdown"));
        assert!(!builder.is_in_progress());
        let mut spans = Vec::new();
        builder.append_spans(0, Timestamp(99), &mut spans);
        let actual = spans.iter().map(|it| (&*it.name, it.begin.0, it.end.0));
        assert_eq!(
            actual.collect::<Vec<_>>(),
            [
                ("task web.1", 11, 25),
                ("reach the node", 11, 14),
                ("pull the image and create the container", 14, 20),
                ("start until it is healthy", 20, 25),
            ]
        );
    }
}
