//! The columns of pods.

use serde_json::{Value, json};
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, holds, is_terminating, or, since};
use crate::json::{items, number, text};

pub(super) fn columns(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Ready", |pod| {
            let spec = &pod["spec"];
            let sidecars = items(&spec["initContainers"]).iter().filter(is_sidecar);
            let total = items(&spec["containers"]).len() + sidecars.count();
            format!("{}/{total}", Summary::of(pod).ready)
        }),
        Column::new("Status", |pod| Summary::of(pod).status),
        Column::new("Restarts", move |pod| match Summary::of(pod).restarts {
            Restarts {
                count: count @ 1..,
                last: Some(last),
            } => format!("{count} ({} ago)", since(last, now)),
            Restarts { count, .. } => count.to_string(),
        }),
        Column::age(now),
        Column::field_or("IP", "status.podIP", NONE).wide(),
        Column::field_or("Node", "spec.nodeName", NONE).wide(),
        Column::field_or("Nominated Node", "status.nominatedNodeName", NONE).wide(),
        // Pods with readiness gates are refused.
        Column::new("Readiness Gates", |_| NONE).wide(),
    ]
}

/// Returns the condition that marks the row of a finished pod.
pub(super) fn row_condition(pod: &Value) -> Option<Value> {
    let (reason, message) = match text(&pod["status"]["phase"]) {
        "Succeeded" => ("Succeeded", "The pod has completed successfully."),
        "Failed" => ("Failed", "The pod failed."),
        _ => return None,
    };
    Some(json!({"type": "Completed", "status": "True", "reason": reason, "message": message}))
}

struct Summary<'a> {
    ready: u64,
    status: String,
    restarts: Restarts<'a>,
}

#[derive(Default)]
struct Restarts<'a> {
    count: u64,
    last: Option<&'a Value>,
}

impl<'a> Restarts<'a> {
    fn add(&mut self, container: &'a Value) {
        self.count += number(&container["restartCount"]);
        let finished = &container["lastState"]["terminated"]["finishedAt"];
        if finished.as_str() > self.last.and_then(Value::as_str) {
            self.last = Some(finished);
        }
    }
}

impl<'a> Summary<'a> {
    fn of(pod: &'a Value) -> Self {
        let phase = text(&pod["status"]["phase"]);
        let mut summary = Self {
            ready: 0,
            status: or(text(&pod["status"]["reason"]), phase),
            restarts: Restarts::default(),
        };
        let mut lasting = Restarts::default();
        if summary.add_init_containers(pod, &mut lasting) || holds(pod, "Initialized") {
            summary.restarts = lasting;
            summary.add_containers(pod);
        }
        if is_terminating(pod) && !matches!(phase, "Succeeded" | "Failed") {
            "Terminating".clone_into(&mut summary.status);
        }
        summary
    }

    /// Returns whether all init containers are done. The restarts of sidecars also go to `lasting`.
    fn add_init_containers(&mut self, pod: &'a Value, lasting: &mut Restarts<'a>) -> bool {
        let specs = items(&pod["spec"]["initContainers"]);
        let containers = items(&pod["status"]["initContainerStatuses"]);
        for (done, container) in containers.iter().enumerate() {
            let mut sidecars = specs.iter().filter(is_sidecar);
            let is_sidecar = sidecars.any(|it| it["name"] == container["name"]);
            self.restarts.add(container);
            if is_sidecar {
                lasting.add(container);
            }
            let state = &container["state"];
            if state["terminated"]["exitCode"] == 0 {
                continue;
            }
            if is_sidecar && container["started"] == true {
                self.ready += u64::from(container["ready"] == true);
                continue;
            }
            self.status = match reason(state).filter(|it| it != "PodInitializing") {
                Some(reason) => format!("Init:{reason}"),
                None => format!("Init:{done}/{}", specs.len()),
            };
            return false;
        }
        true
    }

    fn add_containers(&mut self, pod: &'a Value) {
        let mut is_running = false;
        // The first container's reason wins.
        for container in items(&pod["status"]["containerStatuses"]).iter().rev() {
            self.restarts.add(container);
            let state = &container["state"];
            if let Some(reason) = reason(state) {
                self.status = reason;
            } else if container["ready"] == true && state["running"].is_object() {
                is_running = true;
                self.ready += 1;
            }
        }
        if self.status == "Completed" && is_running {
            let is_ready = holds(pod, "Ready");
            self.status = if is_ready { "Running" } else { "NotReady" }.to_owned();
        }
    }
}

fn is_sidecar(container: &&Value) -> bool {
    container["restartPolicy"] == "Always"
}

/// Returns why a container is not running.
fn reason(state: &Value) -> Option<String> {
    let terminated = &state["terminated"];
    match text(&state["waiting"]["reason"]) {
        "" => terminated.is_object().then(|| {
            let code = format!("ExitCode:{}", terminated["exitCode"]);
            or(text(&terminated["reason"]), &code)
        }),
        reason => Some(reason.to_owned()),
    }
}
