//! The status of a pod. It is made of typed values, because lists serialize thousands of them.

use std::borrow::Cow;
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::Serialize;
use swarmr_kube_model::k8s;
use swarmr_kube_model::time;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::Node;
use swarmr_state::Task;
use swarmr_state::objects::container::ContainerId;
use swarmr_state::objects::task::EVICTED;
use swarmr_state::objects::task::{ContainerPhase, ContainerReport, TaskState};

use super::template::{Container, Template};
use crate::json::condition_status;

/// The exit code that Kubernetes reports for a container whose exit was not observed.
const KILLED: i64 = 137;

/// The node of a pod.
pub(super) struct Host {
    pub(super) name: String,
    /// `None` if the node was removed.
    pub(super) address: Option<Ipv4Addr>,
    pub(super) node: Option<Arc<Node>>,
}

#[derive(Serialize, Default)]
#[serde(rename_all = "camelCase")]
pub(super) struct Status<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    observed_generation: Option<i64>,
    phase: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conditions: Vec<Condition<'a>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    message: &'a str,
    #[serde(rename = "hostIP", skip_serializing_if = "Option::is_none")]
    host_ip: Option<Ipv4Addr>,
    #[serde(rename = "hostIPs", skip_serializing_if = "Option::is_none")]
    host_ips: Option<[Address; 1]>,
    #[serde(rename = "podIP", skip_serializing_if = "Option::is_none")]
    pod_ip: Option<Ipv4Addr>,
    #[serde(rename = "podIPs", skip_serializing_if = "Option::is_none")]
    pod_ips: Option<[Address; 1]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_time: Option<Time>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    init_container_statuses: Vec<ContainerStatus<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    container_statuses: Vec<ContainerStatus<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ephemeral_container_statuses: Vec<ContainerStatus<'a>>,
    qos_class: &'static str,
}

#[derive(Serialize)]
struct Address {
    ip: Ipv4Addr,
}

#[derive(Clone, Copy)]
pub(super) struct Time(pub(super) Timestamp);

impl Serialize for Time {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&time::format(self.0))
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Condition<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    status: &'static str,
    observed_generation: i64,
    /// Kubernetes always sends this as null.
    last_probe_time: (),
    last_transition_time: Time,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    message: Cow<'a, str>,
}

impl<'a> Condition<'a> {
    /// `failure` is the reason and the message if the condition does not hold.
    fn new(
        kind: &'static str,
        since: Timestamp,
        failure: Option<(&'static str, Cow<'a, str>)>,
    ) -> Self {
        let status = condition_status(failure.is_none());
        let (reason, message) = failure.unwrap_or_default();
        Self {
            kind,
            status,
            observed_generation: 1,
            last_probe_time: (),
            last_transition_time: Time(since),
            reason,
            message,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ContainerStatus<'a> {
    name: &'a str,
    state: ContainerState<'a>,
    last_state: LastState<'a>,
    ready: bool,
    restart_count: u32,
    image: &'a str,
    #[serde(rename = "imageID")]
    image_id: &'a str,
    #[serde(rename = "containerID", skip_serializing_if = "Option::is_none")]
    container_id: Option<String>,
    started: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum ContainerState<'a> {
    Waiting {
        reason: &'a str,
        #[serde(skip_serializing_if = "str::is_empty")]
        message: Cow<'a, str>,
    },
    Running {
        started_at: Time,
    },
    Terminated(Terminated<'a>),
}

#[derive(Serialize, Default)]
struct LastState<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    terminated: Option<Terminated<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Terminated<'a> {
    exit_code: i32,
    reason: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<Time>,
    finished_at: Time,
    #[serde(rename = "containerID", skip_serializing_if = "Option::is_none")]
    container_id: Option<String>,
}

impl<'a> Terminated<'a> {
    fn new(
        exit_code: i64,
        (reason, message): (&'a str, &'a str),
        (started_at, finished_at): (Option<Timestamp>, Timestamp),
        id: Option<&ContainerId>,
    ) -> Self {
        let reason = match (reason, exit_code) {
            ("", 0) => "Completed",
            ("", _) => "Error",
            (reason, _) => reason,
        };
        Self {
            // Clients fail to decode the whole list if one code exceeds 32 bits.
            exit_code: i32::try_from(exit_code).unwrap_or(i32::MAX),
            reason,
            message: if exit_code == 0 { "" } else { message },
            started_at: started_at.map(Time),
            finished_at: Time(finished_at),
            container_id: id.and_then(container_id),
        }
    }

    /// Shows the container's own message, or else what the agent knows beyond the exit code.
    fn with_message(mut self, own: &'a str) -> Self {
        let code = self.message.strip_prefix("task: non-zero exit (");
        let is_only_code = code.is_some_and(|it| !it.contains(':'));
        if !own.is_empty() || is_only_code {
            self.message = own;
        }
        self
    }
}

impl<'a> Status<'a> {
    /// The status of a pod that has no task yet.
    pub(super) fn pending(template: &Template) -> Self {
        Self {
            phase: "Pending",
            qos_class: template.qos_class,
            ..Self::default()
        }
    }

    pub(super) fn of(
        task: &'a Task,
        template: &'a Template,
        host: Option<&Host>,
        address: Option<Ipv4Addr>,
    ) -> Self {
        let mut status = Self::pending(template);
        let created_at = task.meta.created_at;
        if let Some(host) = host {
            let pod_ip = if template.uses_host_network {
                host.address
            } else {
                address
            };
            status.host_ip = host.address;
            status.host_ips = host.address.map(list);
            status.pod_ip = pod_ip;
            status.pod_ips = pod_ip.map(list);
            status.start_time = Some(Time(created_at));
            status.add_containers(task, template);
            status.add_conditions(task, template, host);
        } else if let Some(waiting) = &task.waiting {
            let failure = Some(("Unschedulable", waiting.to_string().into()));
            let condition = Condition::new("PodScheduled", created_at, failure);
            status.conditions.push(condition);
        }
        let has_started = |it: &ContainerStatus<'_>| {
            !matches!(it.state, ContainerState::Waiting { .. })
                || it.last_state.terminated.is_some()
        };
        status.phase = match task.status.state {
            TaskState::Complete => "Succeeded",
            _ if task.has_ended() => "Failed",
            _ if host.is_some() && status.container_statuses.iter().all(has_started) => "Running",
            _ => "Pending",
        };
        if status.phase == "Failed" {
            status.message = task.status.err.as_str();
            let deadline = k8s::PodSpec::new(&template.spec).active_deadline_seconds();
            let lifetime = task.status.applied_at - created_at;
            let is_overdue = deadline.is_some_and(|it| lifetime >= Nanos::from_secs(it));
            status.reason = match task.status.state {
                TaskState::Shutdown if is_overdue => "DeadlineExceeded",
                TaskState::Orphaned => "NodeLost",
                TaskState::Shutdown => "Evicted",
                TaskState::Failed if status.message.starts_with(EVICTED) => "Evicted",
                TaskState::Rejected => "Rejected",
                _ => "",
            };
        }
        status
    }

    /// Sets the generation of the pod that the status describes.
    pub(super) fn at(mut self, generation: i64) -> Self {
        // Only a node reports it for the pod as a whole.
        self.observed_generation = self.start_time.map(|_| generation);
        for condition in &mut self.conditions {
            condition.observed_generation = generation;
        }
        self
    }

    fn add_containers(&mut self, task: &'a Task, template: &'a Template) {
        let waiting = if template.init_containers.is_empty() {
            "ContainerCreating"
        } else {
            "PodInitializing"
        };
        let reports = task.detail().map_or(&[][..], |it| &it.containers);
        let status =
            |container: &'a Container| match reports.iter().find(|it| it.name == container.name) {
                Some(report) => ContainerStatus::reported(task, container, report, waiting),
                None => ContainerStatus::inferred(task, container, waiting),
            };
        self.init_container_statuses = template.init_containers.iter().map(status).collect();
        self.container_statuses = template.containers.iter().map(status).collect();
        let ephemeral = template.ephemeral_containers.iter();
        let ephemeral = ephemeral.map(|it| ContainerStatus::ephemeral(task, it, waiting));
        self.ephemeral_container_statuses = ephemeral.collect();
    }

    fn add_conditions(&mut self, task: &'a Task, template: &Template, host: &Host) {
        let init = &self.init_container_statuses;
        let containers = &self.container_statuses;
        let is_waiting = |it: &ContainerStatus<'_>| {
            matches!(it.state, ContainerState::Waiting { .. }) && it.last_state.terminated.is_none()
        };
        let incomplete = init.iter().filter(|it| !it.ready && !it.started);
        let incomplete = names(incomplete.filter(|_| containers.iter().all(is_waiting)));
        let not_initialized = (!incomplete.is_empty()).then(|| {
            let message = format!("containers with incomplete status: [{incomplete}]");
            ("ContainersNotInitialized", message.into())
        });
        let not_ready = match task.status.state {
            TaskState::Running if task.is_ready() => None,
            TaskState::Complete => Some(("PodCompleted", "".into())),
            _ if task.has_ended() => Some(("PodFailed", "".into())),
            _ => {
                let sidecars = init.iter().zip(&template.init_containers);
                let sidecars = sidecars.filter(|it| !it.1.completes).map(|it| it.0);
                let unready = names(sidecars.chain(containers).filter(|it| !it.ready));
                let message = format!("containers with unready status: [{unready}]");
                Some(("ContainersNotReady", message.into()))
            }
        };
        let created_at = task.meta.created_at;
        let changed_at = if task.status.state >= TaskState::Running {
            task.status.applied_at
        } else {
            created_at
        };
        let lost_since = match &host.node {
            Some(node) => node.lost_since(task.id),
            None => Some(Timestamp::default()),
        };
        let ready = match lost_since.filter(|_| !task.has_ended()) {
            Some(since) => {
                let failure = ("NodeNotReady", "the pod's node is down".into());
                Condition::new("Ready", since.max(changed_at), Some(failure))
            }
            None => Condition::new("Ready", changed_at, not_ready.clone()),
        };
        let has_sandbox = !task.has_ended() && !init.iter().chain(containers).all(is_waiting);
        let no_sandbox = (!has_sandbox).then(Default::default);
        self.conditions = vec![
            Condition::new("PodReadyToStartContainers", created_at, no_sandbox),
            Condition::new("Initialized", created_at, not_initialized),
            ready,
            Condition::new("ContainersReady", changed_at, not_ready),
            Condition::new("PodScheduled", created_at, None),
        ];
    }
}

impl<'a> ContainerStatus<'a> {
    fn new(container: &'a Container, state: ContainerState<'a>, id: Option<&ContainerId>) -> Self {
        let (is_running, has_completed) = match &state {
            ContainerState::Waiting { .. } => (false, false),
            ContainerState::Running { .. } => (true, false),
            ContainerState::Terminated(it) => (false, it.exit_code == 0),
        };
        Self {
            name: &container.name,
            state,
            last_state: LastState::default(),
            ready: if container.completes {
                has_completed
            } else {
                is_running
            },
            restart_count: 0,
            image: &container.image,
            image_id: "",
            container_id: id.and_then(container_id),
            started: is_running,
        }
    }

    fn reported(
        task: &'a Task,
        container: &'a Container,
        report: &'a ContainerReport,
        waiting: &'a str,
    ) -> Self {
        let id = Some(&report.id);
        let finished_at = report.finished_at.unwrap_or(task.status.at);
        let times = (report.started_at, finished_at);
        let state = match report.phase {
            ContainerPhase::Waiting => ContainerState::Waiting {
                reason: if report.code.is_empty() {
                    waiting
                } else {
                    &report.code
                },
                message: match report.reason.as_str() {
                    "" => wait_message(task),
                    reason => reason.into(),
                },
            },
            ContainerPhase::Running if task.has_ended() => {
                let why = ("ContainerStatusUnknown", task.status.err.as_str());
                ContainerState::Terminated(Terminated::new(KILLED, why, times, id))
            }
            ContainerPhase::Running => ContainerState::Running {
                started_at: Time(report.started_at.unwrap_or(task.meta.created_at)),
            },
            ContainerPhase::Exited => {
                let code = report.exit_code.unwrap_or(KILLED);
                let why = (&*report.code, &*report.reason);
                let terminated = Terminated::new(code, why, times, id);
                ContainerState::Terminated(terminated.with_message(&report.message))
            }
        };
        let mut status = Self::new(container, state, id);
        status.ready &= container.completes || report.ready;
        status.started &= container.completes || report.started || report.ready;
        status.restart_count = report.restarts;
        status.image_id = &report.image_id;
        status.last_state.terminated = report.previous.as_ref().map(|it| {
            let why = (&*it.code, &*it.reason);
            let times = (it.started_at, it.finished_at);
            Terminated::new(it.exit_code, why, times, Some(&it.id)).with_message(&it.message)
        });
        status
    }

    fn ephemeral(task: &'a Task, container: &'a Container, waiting: &'a str) -> Self {
        let reports = task.detail().map_or(&[][..], |it| &it.ephemeral_containers);
        let report = reports.iter().find(|it| it.name == container.name);
        // `kubectl debug` prints the message of a waiting container as a warning.
        let report = report.filter(|it| it.phase != ContainerPhase::Waiting || it.code != waiting);
        let Some(report) = report else {
            let state = ContainerState::Waiting {
                reason: waiting,
                message: "".into(),
            };
            return Self::new(container, state, None);
        };
        Self {
            ready: false,
            ..Self::reported(task, container, report, waiting)
        }
    }

    /// Returns the status of a container on which the agent has not reported separately.
    fn inferred(task: &'a Task, container: &'a Container, waiting: &'a str) -> Self {
        let main = task.status.container.as_ref();
        let id = main.map(|it| &it.id).filter(|_| !container.completes);
        let state = match (task.running_since, task.has_ended()) {
            (Some(since), _) if container.completes => {
                ContainerState::Terminated(Terminated::new(0, ("", ""), (None, since), None))
            }
            (Some(since), false) => ContainerState::Running {
                started_at: Time(since),
            },
            (since, true) => {
                let code = match (task.status.state, main.map(|it| it.exit_code)) {
                    (TaskState::Complete, _) => 0,
                    (_, code) => code.filter(|it| *it != 0).unwrap_or(KILLED),
                };
                let why = ("", task.status.err.as_str());
                let times = (since, task.status.at);
                ContainerState::Terminated(Terminated::new(code, why, times, id))
            }
            (None, false) => ContainerState::Waiting {
                reason: waiting,
                message: wait_message(task),
            },
        };
        Self::new(container, state, id)
    }
}

fn wait_message(task: &Task) -> Cow<'_, str> {
    let waiting = task.waiting.as_ref().map(|it| it.to_string().into());
    waiting.unwrap_or_else(|| task.status.err.as_str().into())
}

fn container_id(id: &ContainerId) -> Option<String> {
    (*id != ContainerId::default()).then(|| format!("docker://{id}"))
}

const fn list(ip: Ipv4Addr) -> [Address; 1] {
    [Address { ip }]
}

fn names<'a, 'b: 'a>(containers: impl Iterator<Item = &'a ContainerStatus<'b>>) -> String {
    Vec::from_iter(containers.map(|it| it.name)).join(" ")
}
