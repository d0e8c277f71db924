//! Service types: the response to `GET /services`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::container::DnsConfig;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_spec::policy::{
    FailureAction, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder, UpdatePolicy,
};
use swarmr_spec::service::{EndpointSpec, PortConfig};
use swarmr_spec::{Mode, Nanos, NetworkId, ServiceId, ServiceSpec, Timestamp};
use swarmr_state::judge::convergence::{self as judge, Phase};
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::{DesiredState, TaskState, Waiting};
use swarmr_state::{Job, State, Task};

use crate::{JobStatus, Meta, task_detail};

/// One service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: ServiceId,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: Arc<ServiceSpec>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_spec: Option<Arc<ServiceSpec>>,
    #[serde(default, deserialize_with = "nullable")]
    pub endpoint: Endpoint,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update_status: Option<UpdateStatus>,
    /// Present only if requested with `status=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_status: Option<ServiceStatus>,
    /// Present only for jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_status: Option<JobStatus>,
    /// Present only if the service is in a state that Docker's fields cannot express.
    #[serde(default, skip_serializing_if = "is_default")]
    pub swarmr: ServiceCondition,
}

/// A service's `Swarmr` field: status that Docker's fields cannot express.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Standing")]
pub struct ServiceCondition {
    /// The service is stopped, and has no tasks until it is started.
    #[serde(skip_serializing_if = "is_default")]
    pub stopped: bool,
    /// Its routes show the maintenance page.
    #[serde(skip_serializing_if = "is_default")]
    pub maintenance: bool,
    /// Why the service's update is on hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<HoldReason>,
    /// Present only if requested with `settled=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settled: Option<Settled>,
    /// Present only if requested with `settled=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub convergence: Option<Convergence>,
}

/// How far a service's tasks are from running its spec. `UpdateStatus` says whether an update has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Convergence {
    /// Every task has run for the monitor time, or has completed.
    Converged,
    /// Tasks are being replaced, stopped or monitored.
    Progressing,
    /// A task is running that is meant to exit.
    Migrating,
    Starting,
    AwaitingDependency,
    CrashLooping,
    Failed,
    /// A phase of a later release.
    #[serde(other)]
    Unknown,
}

/// What a client that waits for a service is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assessment {
    pub convergence: Convergence,
    pub settled: Option<Settled>,
}

impl From<judge::Assessment> for Assessment {
    fn from(assessment: judge::Assessment) -> Self {
        Self {
            convergence: match assessment.phase {
                Phase::Converged(_) => Convergence::Converged,
                Phase::Progressing | Phase::AwaitingPromotion | Phase::PausedByUser => {
                    Convergence::Progressing
                }
                Phase::Migrating(_) => Convergence::Migrating,
                Phase::Starting => Convergence::Starting,
                Phase::AwaitingDependency => Convergence::AwaitingDependency,
                Phase::CrashLooping(_) => Convergence::CrashLooping,
                Phase::Failed(_) => Convergence::Failed,
            },
            settled: assessment.settled.map(|settled| match settled {
                judge::Settled::Completed => Settled::Completed,
                judge::Settled::Failed => Settled::Failed,
                judge::Settled::Idle => Settled::Idle,
            }),
        }
    }
}

/// The reason why a service is stable although not all of its tasks are running, so that a client
/// can stop waiting for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Settled {
    /// The tasks that are not running have completed, and will not be restarted.
    Completed,
    /// A task has failed and will not be restarted.
    Failed,
    /// No task needs to run: no node is eligible, or a scheduled job is between runs.
    Idle,
}

/// The reason why an update is on hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "HoldWord")]
pub enum HoldReason {
    /// A step of the update is complete, and the update waits to be promoted to the next step.
    Promotion,
    /// A user paused the update.
    User,
    /// New tasks failed.
    Failure,
    /// New tasks did not reach the running state before the deadline.
    Deadline,
}

impl From<Hold> for HoldReason {
    fn from(hold: Hold) -> Self {
        match hold {
            Hold::Promotion => Self::Promotion,
            Hold::User => Self::User,
            Hold::Failure(_) => Self::Failure,
            Hold::Deadline(_) => Self::Deadline,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Endpoint {
    /// Empty until the endpoint is allocated.
    pub spec: EndpointSpec,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ports: Vec<PortConfig>,
    #[serde(
        rename = "VirtualIPs",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub virtual_ips: Vec<VirtualIp>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct VirtualIp {
    #[serde(rename = "NetworkID")]
    pub network_id: NetworkId,
    /// In CIDR notation: `10.0.1.2/24`. Empty for `dnsrr`.
    #[serde(default)]
    pub addr: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateStatus {
    pub state: RolloutState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Timestamp>,
    #[serde(default)]
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceStatus {
    pub running_tasks: u64,
    pub desired_tasks: u64,
    pub completed_tasks: u64,
    /// Tasks that keep failing and wait for their next restart.
    #[serde(skip_serializing_if = "is_default")]
    pub crash_looping: u64,
    /// Tasks that were ready and no longer are. `RunningTasks` does not include them.
    #[serde(skip_serializing_if = "is_default")]
    pub not_ready: u64,
    /// Tasks that are paused because they are idle. `RunningTasks` includes them.
    #[serde(skip_serializing_if = "is_default")]
    pub paused: u64,
    /// Replicas of a service that is not a job which have exited with 0 and are not restarted.
    /// `DesiredTasks` includes them.
    #[serde(skip_serializing_if = "is_default")]
    pub completed_replicas: u64,
}

impl ServiceStatus {
    /// Returns the number of tasks that should be running now.
    pub const fn expected_tasks(&self) -> u64 {
        self.desired_tasks.saturating_sub(self.completed_replicas)
    }
}

/// The response to a service update.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceUpdated {
    #[serde(deserialize_with = "nullable")]
    pub warnings: Option<Vec<String>>,
}

/// Converts a service, without its task counts.
pub fn render(service: &swarmr_state::Service, state: &State) -> Service {
    Service {
        id: service.id,
        meta: service.meta.into(),
        spec: service.spec.clone(),
        previous_spec: service
            .previous
            .as_ref()
            .map(|previous| previous.spec.clone()),
        endpoint: endpoint(service, state),
        update_status: service.rollout.as_ref().map(|rollout| UpdateStatus {
            state: rollout.shown_state(),
            started_at: Some(rollout.started_at),
            completed_at: rollout.completed_at,
            message: rollout.message.clone(),
        }),
        service_status: None,
        swarmr: ServiceCondition {
            stopped: service.stopped,
            maintenance: state.is_in_maintenance(service),
            settled: None,
            convergence: None,
            hold: service
                .rollout
                .as_ref()
                .and_then(|rollout| rollout.hold)
                .map(HoldReason::from),
        },
        job_status: crate::job::render(service),
    }
}

fn endpoint(service: &swarmr_state::Service, state: &State) -> Endpoint {
    let allocated = &service.endpoint;
    if allocated.ports.is_empty() && allocated.virtual_addresses.is_empty() {
        return Endpoint::default();
    }
    let mut virtual_ips: Vec<(bool, VirtualIp)> = allocated
        .virtual_addresses
        .iter()
        .filter_map(|(id, address)| {
            let network = state.network(*id)?;
            let vip = VirtualIp {
                network_id: *id,
                addr: format!("{address}/{}", network.subnet.prefix()),
            };
            Some((!network.spec.ingress, vip))
        })
        .collect();
    // Clients assume that the first address is on the ingress network.
    virtual_ips.sort_by_key(|(not_ingress, _)| *not_ingress);
    Endpoint {
        spec: service.spec.endpoint_spec.clone().unwrap_or_default(),
        ports: allocated.ports.clone(),
        virtual_ips: virtual_ips.into_iter().map(|(_, vip)| vip).collect(),
    }
}

/// Counts a service's running, desired and completed tasks.
pub fn status(service: &swarmr_state::Service, state: &State) -> ServiceStatus {
    if let Some(job) = &service.job {
        return job_counts(service, job, state);
    }
    let mut counts = ServiceStatus::default();
    for task in state.tasks_of(service.id) {
        let desired = task.desired == DesiredState::Running;
        let is_node_live = state.is_on_live_node(task);
        counts.running_tasks += u64::from(task.is_serving() && is_node_live);
        counts.desired_tasks += u64::from(desired && (task.node.is_none() || is_node_live));
        let backs_off = matches!(task.waiting.as_deref(), Some(Waiting::CrashLoop(_)))
            || (is_node_live && task_detail::crash_looping(task).next().is_some());
        counts.crash_looping += u64::from(backs_off);
        let runs = desired && is_node_live && task.status.state == TaskState::Running;
        counts.not_ready += u64::from(runs && !task.is_ready() && !backs_off);
        counts.paused += u64::from(runs && task.is_paused());
    }
    let completed = final_tasks(service, state).filter(|it| it.status.state == TaskState::Complete);
    counts.completed_replicas = completed.count() as u64;
    let global_tasks = counts.desired_tasks + counts.completed_replicas;
    counts.desired_tasks = service.spec.replicas().unwrap_or(global_tasks);
    if service.is_skipped() {
        counts.completed_replicas = counts.desired_tasks.saturating_sub(counts.running_tasks);
    }
    counts
}

/// Returns the tasks that have completed or failed, and that the restart policy does not replace.
pub fn final_tasks<'a>(
    service: &swarmr_state::Service,
    state: &'a State,
) -> impl Iterator<Item = &'a Task> {
    let policy = service.spec.task_template.restart_policy.as_ref();
    let always_restarts = policy
        .is_none_or(|it| it.condition() == RestartCondition::Any && it.max_attempts().is_none());
    let newest = if always_restarts || service.stopped || service.is_skipped() {
        BTreeMap::new()
    } else {
        state.newest_tasks(service.id)
    };
    let is_bare_pod = service.spec.is_workload_of(WorkloadKind::Pod);
    newest.into_values().filter(move |task| {
        let has_slot = task.slot.node().is_none_or(|id| state.node(id).is_some());
        // The planner leaves the desired state of a bare pod that has ended.
        let is_final = task.desired == DesiredState::Shutdown || is_bare_pod;
        has_slot && task.ended_by_itself() && is_final
    })
}

/// Counts the tasks that a rollout has brought up to date.
pub fn arrived(service: &swarmr_state::Service, rollout: &Rollout, state: &State) -> usize {
    let tasks = state.tasks_of(service.id);
    let arrived =
        tasks.filter(|task| state.is_serving(task) && task.spec_version == rollout.target);
    arrived.count()
}

/// Counts a job's running tasks over all runs, and the completed tasks of the latest run. A global
/// job's desired count leaves out its completed tasks, because Docker's client adds them.
fn job_counts(service: &swarmr_state::Service, job: &Job, state: &State) -> ServiceStatus {
    let mut done = BTreeSet::new();
    let mut desired = BTreeSet::new();
    let mut counts = ServiceStatus::default();
    for task in state.tasks_of(service.id) {
        counts.running_tasks += u64::from(state.is_serving(task));
        if task.slot.run() != Some(job.iteration) || task.desired == DesiredState::Remove {
            continue;
        }
        if task.status.state == TaskState::Complete {
            done.insert(task.slot);
        } else if task.is_wanted() {
            desired.insert(task.slot);
        }
    }
    counts.completed_tasks = done.len() as u64;
    counts.desired_tasks = match &service.spec.mode {
        Mode::ReplicatedJob(job) => job.max_concurrent().min(job.total_completions()),
        _ => desired.len() as u64,
    };
    counts
}

/// Fills unset fields with their defaults, for `insertDefaults=true`.
pub fn insert_defaults(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    let template = &mut spec.task_template;
    template
        .container_spec
        .stop_grace_period
        .get_or_insert(Nanos::from_secs(10));
    template
        .container_spec
        .dns_config
        .get_or_insert_with(DnsConfig::default);
    template.resources.get_or_insert_default();
    template.placement.get_or_insert_default();
    let defaults = RestartPolicy::default();
    let restart = template
        .restart_policy
        .get_or_insert_with(RestartPolicy::default);
    restart.condition.get_or_insert(RestartCondition::Any);
    restart.delay.get_or_insert(defaults.delay());
    restart.max_attempts.get_or_insert(0);
    if !spec.mode.is_job() {
        fill_update_config(&mut spec.update_config);
        fill_update_config(&mut spec.rollback_config);
    }
    spec
}

fn fill_update_config(config: &mut Option<UpdateConfig>) {
    let config = config.get_or_insert_with(|| UpdateConfig {
        parallelism: 1,
        ..UpdateConfig::default()
    });
    config.failure_action.get_or_insert(FailureAction::Pause);
    let monitor = config.monitor.filter(|it| *it != Nanos::ZERO);
    config.monitor = monitor.or(Some(UpdatePolicy::MONITOR));
    config.order.get_or_insert(UpdateOrder::StopFirst);
}
