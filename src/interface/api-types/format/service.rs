//! Formats a service's mode and replica counts for lists.

use swarmr_spec::Mode;

use crate::Service;

/// Returns the mode's name, such as `replicated` or `global job`.
pub const fn mode(mode: &Mode) -> &'static str {
    match mode {
        Mode::Replicated(_) => "replicated",
        Mode::Global(_) => "global",
        Mode::ReplicatedJob(_) => "replicated job",
        Mode::GlobalJob(_) => "global job",
    }
}

/// Formats the task counts: `4/6`, `4/6 (max 2 per node)`, `4/4 (autoscaled 2-20)`, `1/1 (3/5
/// completed)`.
pub fn replicas(service: &Service) -> String {
    let status = service.service_status.unwrap_or_default();
    let mut counts = format!("{}/{}", status.running_tasks, status.expected_tasks());
    if status.completed_replicas > 0 {
        let completed = status.completed_replicas;
        counts.push_str(&format!(
            " ({completed}/{} completed)",
            status.desired_tasks
        ));
    }
    if service.swarmr.stopped {
        counts.push_str(" (stopped)");
    }
    if status.paused > 0 {
        counts.push_str(" (paused)");
    }
    if status.crash_looping > 0 {
        counts.push_str(&format!(" ({} in restart backoff)", status.crash_looping));
    }
    if status.not_ready > 0 {
        counts.push_str(&format!(" ({} not ready)", status.not_ready));
    }
    if let Some(autoscale) = service.spec.autoscale() {
        counts.push_str(&format!(" (autoscaled {})", autoscale.widest()));
    }
    match &service.spec.mode {
        Mode::Replicated(_) => match service.spec.task_template.placement().max_replicas {
            0 => counts,
            max_replicas => format!("{counts} (max {max_replicas} per node)"),
        },
        Mode::Global(_) => counts,
        Mode::ReplicatedJob(job) => format!(
            "{counts} ({}/{} completed)",
            status.completed_tasks,
            job.total_completions()
        ),
        Mode::GlobalJob(_) => format!(
            "{counts} ({}/{} completed)",
            status.completed_tasks,
            status.completed_tasks.saturating_add(status.desired_tasks)
        ),
    }
}
