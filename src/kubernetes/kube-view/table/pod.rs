//! The columns of pods.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, is_condition_true, or, since};
use crate::json::number;

pub(super) fn columns(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Ready", |pod| {
            let spec = k8s::Pod::new(pod).spec();
            let sidecars = spec.init_containers().filter(|it| it.is_sidecar());
            let total = spec.containers().len() + sidecars.count();
            format!("{}/{total}", Summary::of(k8s::Pod::new(pod)).ready)
        }),
        Column::new("Status", |pod| Summary::of(k8s::Pod::new(pod)).status),
        Column::new("Restarts", move |pod| {
            match Summary::of(k8s::Pod::new(pod)).restarts {
                Restarts {
                    count: count @ 1..,
                    last: last @ Some(_),
                } => format!("{count} ({} ago)", since(last, now)),
                Restarts { count, .. } => count.to_string(),
            }
        }),
        Column::age(now),
        Column::text("IP", |it| k8s::Pod::new(it).status().pod_ip())
            .or(NONE)
            .wide(),
        Column::text("Node", |it| k8s::Pod::new(it).spec().node_name())
            .or(NONE)
            .wide(),
        Column::text("Nominated Node", |it| {
            k8s::Pod::new(it).status().nominated_node_name()
        })
        .or(NONE)
        .wide(),
        // Pods with readiness gates are refused.
        Column::new("Readiness Gates", |_| NONE).wide(),
    ]
}

/// Returns the condition that marks the row of a finished pod.
pub(super) fn row_condition(pod: k8s::Pod<'_>) -> Option<Value> {
    let (reason, message) = match pod.status().phase() {
        "Succeeded" => ("Succeeded", "The pod has completed successfully."),
        "Failed" => ("Failed", "The pod failed."),
        _ => return None,
    };
    Some(json!({"type": "Completed", "status": "True", "reason": reason, "message": message}))
}

struct Summary {
    ready: u64,
    status: String,
    restarts: Restarts,
}

#[derive(Default)]
struct Restarts {
    count: u64,
    last: Option<Timestamp>,
}

impl Restarts {
    fn add(&mut self, container: k8s::ContainerStatus<'_>) {
        self.count += number(container.restart_count());
        self.last = self
            .last
            .max(container.last_state().terminated().finished_at());
    }
}

impl Summary {
    fn of(pod: k8s::Pod<'_>) -> Self {
        let phase = pod.status().phase();
        let mut summary = Self {
            ready: 0,
            status: or(pod.status().reason(), phase),
            restarts: Restarts::default(),
        };
        let mut sidecar_restarts = Restarts::default();
        if summary.add_init_containers(pod, &mut sidecar_restarts)
            || is_condition_true(pod.json(), "Initialized")
        {
            summary.restarts = sidecar_restarts;
            summary.add_containers(pod);
        }
        if pod.metadata().is_deleting() && !matches!(phase, "Succeeded" | "Failed") {
            "Terminating".clone_into(&mut summary.status);
        }
        summary
    }

    /// Returns whether all init containers are done. The restarts of sidecars also go to `sidecar_restarts`.
    fn add_init_containers(&mut self, pod: k8s::Pod<'_>, sidecar_restarts: &mut Restarts) -> bool {
        let specs = pod.spec().init_containers();
        let containers = pod.status().init_container_statuses();
        for (done, container) in containers.enumerate() {
            let mut sidecars = specs.clone().filter(|it| it.is_sidecar());
            let is_sidecar = sidecars.any(|it| it.name() == container.name());
            self.restarts.add(container);
            if is_sidecar {
                sidecar_restarts.add(container);
            }
            let state = container.state();
            if state.terminated().exit_code() == Some(0) {
                continue;
            }
            if is_sidecar && container.started() == Some(true) {
                self.ready += u64::from(container.ready());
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

    fn add_containers(&mut self, pod: k8s::Pod<'_>) {
        let mut is_running = false;
        // The first container's reason wins.
        for container in pod.status().container_statuses().rev() {
            self.restarts.add(container);
            let state = container.state();
            if let Some(reason) = reason(state) {
                self.status = reason;
            } else if container.ready() && state.running().is_set() {
                is_running = true;
                self.ready += 1;
            }
        }
        if self.status == "Completed" && is_running {
            let is_ready = is_condition_true(pod.json(), "Ready");
            self.status = if is_ready { "Running" } else { "NotReady" }.to_owned();
        }
    }
}

/// Returns why a container is not running.
fn reason(state: k8s::ContainerState<'_>) -> Option<String> {
    let terminated = state.terminated();
    match state.waiting().reason() {
        "" => terminated.is_set().then(|| {
            let code = format!("ExitCode:{}", terminated.exit_code().unwrap_or(0));
            or(terminated.reason(), &code)
        }),
        reason => Some(reason.to_owned()),
    }
}
