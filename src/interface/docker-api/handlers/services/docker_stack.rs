//! Adjusts the specs that `docker stack deploy` sends. `swarmr stack deploy` does the same on the client.

use hyper::header::HeaderMap;
use swarmr_spec::ServiceSpec;

use super::docker_wait::is_docker_cli;

pub(super) fn adjust_new(headers: &HeaderMap, spec: &mut ServiceSpec) {
    if is_docker_cli(headers) && spec.stack().is_some() {
        spec.apply_safe_update_defaults();
    }
}

/// `docker service scale` also sends a spec, and must change nothing else.
pub(super) fn adjust_update(headers: &HeaderMap, stored: &ServiceSpec, spec: &mut ServiceSpec) {
    if !is_docker_cli(headers) || spec.stack().is_none() {
        return;
    }
    let has_same_template = spec.task_template == stored.task_template;
    if !has_same_template || stored.update_config.is_some() {
        spec.apply_safe_update_defaults();
    }
    // Docker Swarm runs a job again on every update.
    if has_same_template
        && spec.mode.is_job()
        && spec.mode == stored.mode
        && spec.schedule().is_none()
    {
        let forced = &mut spec.task_template.force_update;
        *forced = forced.wrapping_add(1);
    }
}
