//! A task: `GET /tasks`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_spec::service::{Labels, PortConfig, PublishMode};
use swarmr_spec::{NodeId, ServiceId, TaskId, TaskSpec, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::task::PAUSED;
pub use swarmr_state::objects::task::TaskState;

use crate::Meta;
use crate::attachment::AttachedNetwork;
use crate::job::JobIteration;
use crate::task_detail;
pub use crate::task_detail::{PreviousContainer, TaskContainerStatus, TaskExtension};
use crate::task_reason::TaskReason;
pub use swarmr_state::objects::task::ContainerPhase as TaskContainerState;

/// One task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Task {
    #[serde(rename = "ID")]
    pub id: TaskId,
    #[serde(flatten)]
    pub meta: Meta,
    #[serde(default, deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(default, deserialize_with = "nullable")]
    pub spec: TaskSpec,
    #[serde(rename = "ServiceID")]
    pub service_id: ServiceId,
    /// Absent for tasks of global services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot: Option<u64>,
    #[serde(
        rename = "NodeID",
        default,
        deserialize_with = "empty_is_none",
        skip_serializing_if = "Option::is_none"
    )]
    pub node_id: Option<NodeId>,
    pub status: TaskStatus,
    pub desired_state: DesiredState,
    /// The job run that the task belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_iteration: Option<JobIteration>,
    #[serde(
        default,
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub networks_attachments: Vec<NetworkAttachment>,
    /// Always `null`, because cluster volumes are not implemented yet.
    #[serde(default)]
    pub volumes: Option<Vec<serde_json::Value>>,
    /// Present only if the task has several containers or probes, restarts in place, was
    /// preempted, or has a `Reason`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarmr: Option<Box<TaskExtension>>,
}

impl Task {
    /// Returns whether it is running, and passes its readiness probes if it has any.
    pub fn is_ready(&self) -> bool {
        self.status.state == TaskState::Running && self.swarmr.as_ref().is_none_or(|it| it.ready)
    }

    /// Returns whether its node has paused it because it is idle.
    pub fn is_paused(&self) -> bool {
        self.status.state == TaskState::Running && self.status.message == PAUSED
    }

    /// Returns why it is not ready, if its agent has reported a reason.
    pub fn not_ready_reason(&self) -> Option<&str> {
        let reason = self.swarmr.as_ref()?.not_ready_reason.as_str();
        Some(reason).filter(|it| !it.is_empty())
    }

    /// Returns the meaning of `Status.Err`.
    pub fn reason(&self) -> Option<TaskReason> {
        let sent = self.swarmr.as_ref().and_then(|it| it.reason);
        sent.or_else(|| TaskReason::decode(&self.status.err))
    }

    /// Returns its containers. The list is empty for a task without the `Swarmr` field.
    pub fn containers(&self) -> &[TaskContainerStatus] {
        self.swarmr.as_ref().map_or(&[], |it| &it.containers)
    }

    /// Returns how often its containers were restarted in place.
    pub fn restarts(&self) -> u64 {
        let containers = self.containers().iter();
        containers.map(|it| u64::from(it.restarts)).sum()
    }
}

/// The desired state of a task, with Docker's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DesiredState {
    Ready,
    Running,
    /// The desired state of a job's task, which runs to completion.
    Complete,
    Shutdown,
    Remove,
}

impl DesiredState {
    pub const fn of(task: &swarmr_state::Task) -> Self {
        match task.desired {
            swarmr_state::objects::task::DesiredState::Ready => Self::Ready,
            swarmr_state::objects::task::DesiredState::Running if task.slot.run().is_some() => {
                Self::Complete
            }
            swarmr_state::objects::task::DesiredState::Running => Self::Running,
            swarmr_state::objects::task::DesiredState::Shutdown => Self::Shutdown,
            swarmr_state::objects::task::DesiredState::Remove => Self::Remove,
        }
    }

    /// Returns the name used in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Remove => "remove",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct TaskStatus {
    pub timestamp: Timestamp,
    pub state: TaskState,
    #[serde(default, skip_serializing_if = "is_default")]
    pub message: String,
    /// The error, or the reason why the task is waiting.
    #[serde(default, skip_serializing_if = "is_default")]
    pub err: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_status: Option<ContainerStatus>,
    #[serde(default, deserialize_with = "nullable")]
    pub port_status: PortStatus,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerStatus {
    #[serde(rename = "ContainerID")]
    pub container_id: String,
    #[serde(rename = "PID")]
    pub pid: i64,
    pub exit_code: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PortStatus {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ports: Vec<PortConfig>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkAttachment {
    pub network: AttachedNetwork,
    /// Addresses with their prefix length: `10.0.1.3/24`.
    #[serde(default, deserialize_with = "nullable")]
    pub addresses: Vec<String>,
}

fn empty_is_none<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<NodeId>, D::Error> {
    let text: Option<String> = Option::deserialize(deserializer)?;
    text.filter(|text| !text.is_empty())
        .map(|text| text.parse().map_err(serde::de::Error::custom))
        .transpose()
}

/// Converts a task, with the spec that it runs.
pub fn render(task: &swarmr_state::Task, state: &State) -> Task {
    let service = state.service(task.service);
    let mut spec = service
        .and_then(|service| service.spec_at(task.spec_version))
        .map(|spec| spec.task_template.clone())
        .unwrap_or_default();
    // Docker shows the runtime on services only.
    spec.runtime = None;
    Task {
        id: task.id,
        meta: task.meta.into(),
        labels: Labels::new(),
        spec,
        service_id: task.service,
        slot: task.slot.number(),
        node_id: task.node,
        status: status(task, state),
        desired_state: DesiredState::of(task),
        job_iteration: task.slot.run().map(|index| JobIteration { index }),
        networks_attachments: task
            .attachments
            .iter()
            .filter_map(|attachment| {
                let network = state.network(attachment.network)?;
                Some(NetworkAttachment {
                    network: crate::attachment::render(network),
                    addresses: crate::network::addresses(network, attachment.address),
                })
            })
            .collect(),
        volumes: None,
        swarmr: task_detail::render(task, state).map(Box::new),
    }
}

fn status(task: &swarmr_state::Task, state: &State) -> TaskStatus {
    let status = &task.status;
    let err = match &task.waiting {
        Some(waiting) if status.err.is_empty() => waiting.to_string(),
        _ if task.displaced.is_some() && status.err.is_empty() => {
            "stopped because its node was declared down".to_owned()
        }
        _ if task.preempted_by.is_some() && status.err.is_empty() => {
            match task_detail::preemptor(task, state) {
                Some(service) => format!("preempted by service {service}"),
                None => "preempted by a task of higher priority".to_owned(),
            }
        }
        _ => status.err.to_string(),
    };
    TaskStatus {
        timestamp: status.at,
        state: status.state,
        message: status.message.to_string(),
        err,
        container_status: status.container.as_ref().map(|container| ContainerStatus {
            container_id: container.id.to_string(),
            pid: container.pid,
            exit_code: container.exit_code,
        }),
        port_status: PortStatus {
            ports: host_ports(task, state),
        },
    }
}

/// Returns the host-mode ports of a running task.
fn host_ports(task: &swarmr_state::Task, state: &State) -> Vec<PortConfig> {
    if task.status.state != TaskState::Running {
        return Vec::new();
    }
    state
        .service(task.service)
        .and_then(|service| service.spec_at(task.spec_version))
        .into_iter()
        .flat_map(|spec| spec.ports())
        .filter(|port| port.publish_mode == PublishMode::Host && port.published_port != 0)
        .cloned()
        .collect()
}

/// Returns Docker's name for a task: `web.1.<id>`, or `web.<node>.<id>` for a global service.
pub fn name(task: &swarmr_state::Task, state: &State) -> String {
    let service = state.service(task.service).map_or_else(
        || task.service.to_string(),
        |service| service.name().to_owned(),
    );
    format!("{service}.{}.{}", task.slot, task.id)
}
