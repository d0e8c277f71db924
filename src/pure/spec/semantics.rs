//! The rules in which Swarm services and Kubernetes workloads differ.

use crate::ServiceSpec;
use crate::kubernetes::WorkloadKind;

/// The rules that a service follows. They are derived from its spec, and never stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Semantics {
    /// A task is rejected when its node stops satisfying its constraints.
    pub enforces_constraints_after_placement: bool,
    /// The successor of a deleted task takes over its slot, and so its spec while a rollout is stuck.
    pub successor_keeps_slot: bool,
    /// A stop-first update prepares the successor before it stops the old task.
    pub prepares_successor: bool,
    /// A rollout monitors its new tasks, and pauses or rolls back if they fail or are overdue.
    /// Otherwise it keeps waiting for them.
    pub applies_failure_policy: bool,
    /// The previous spec is stored as the target of a rollback.
    pub keeps_rollback_target: bool,
    /// A job's newest run is reopened when there is more work.
    pub reopens_finished_jobs: bool,
    /// A job's tasks are kept as long as the job, whatever the task history limit.
    pub keeps_all_job_tasks: bool,
    /// Only the limits of a whole run end the attempts of a job's tasks.
    pub limits_attempts_per_run: bool,
    /// A job can be stopped, which deletes its unfinished tasks.
    pub suspends_jobs: bool,
    /// The service's name resolves, so no selector service can have the same name.
    pub has_dns_name: bool,
    /// Tasks have labels with the service's name, by which selectors can match them.
    pub has_name_labels: bool,
    /// Containers restart with the kubelet's delays instead of the restart policy's.
    pub uses_kubelet_backoff: bool,
    /// A task survives containers that cannot be created or started.
    pub outlives_container_failures: bool,
    /// A task without a health check is not running until it listens on its ports.
    pub waits_for_ports: bool,
    /// `$(NAME)` is expanded in variables, commands and probes.
    pub expands_variables: bool,
    /// Limits above the node's capacity are lowered to it.
    pub clamps_limits: bool,
    /// The quality of service, and so the OOM score, also depends on the CPU.
    pub counts_cpu_for_oom_score: bool,
}

impl Semantics {
    const SWARM: Self = Self {
        enforces_constraints_after_placement: true,
        successor_keeps_slot: false,
        prepares_successor: true,
        applies_failure_policy: true,
        keeps_rollback_target: true,
        reopens_finished_jobs: true,
        keeps_all_job_tasks: false,
        limits_attempts_per_run: false,
        suspends_jobs: false,
        has_dns_name: true,
        has_name_labels: true,
        uses_kubelet_backoff: false,
        outlives_container_failures: false,
        waits_for_ports: true,
        expands_variables: false,
        clamps_limits: false,
        counts_cpu_for_oom_score: false,
    };

    const KUBERNETES: Self = Self {
        enforces_constraints_after_placement: false,
        successor_keeps_slot: true,
        prepares_successor: false,
        applies_failure_policy: false,
        keeps_rollback_target: false,
        reopens_finished_jobs: false,
        keeps_all_job_tasks: true,
        limits_attempts_per_run: true,
        suspends_jobs: true,
        has_dns_name: false,
        has_name_labels: false,
        uses_kubelet_backoff: true,
        outlives_container_failures: true,
        waits_for_ports: false,
        expands_variables: true,
        clamps_limits: true,
        counts_cpu_for_oom_score: true,
    };
}

impl ServiceSpec {
    pub fn semantics(&self) -> &'static Semantics {
        if self.is_workload() {
            &Semantics::KUBERNETES
        } else {
            &Semantics::SWARM
        }
    }

    /// Returns whether a task outlasts a restart of its engine or its host, because its agent gives
    /// it a new sandbox. Nothing would replace a bare pod.
    pub fn survives_reboot(&self) -> bool {
        self.is_workload_of(WorkloadKind::Pod) && self.restarts_in_place()
    }
}
