//! Detects Docker Swarm services that swarmr does not support.

use swarmr_spec::ServiceSpec;
use swarmr_spec::nullable::is_trivial;

/// Returns why swarmr cannot run the service, or `None` if it can.
pub(super) fn of(spec: &ServiceSpec) -> Option<String> {
    let task = &spec.task_template;
    let runtime = task.runtime.as_deref().unwrap_or_default();
    let is_plugin = runtime == "plugin"
        || task
            .other
            .get("PluginSpec")
            .is_some_and(|it| !is_trivial(it));
    let reason = if is_plugin {
        "it is an engine plugin, and swarmr runs only containers: install it on each node with \"docker \
         plugin install\""
    } else if !matches!(runtime, "" | "container") {
        return Some(format!(
            "its runtime is {runtime}, and swarmr runs containers only"
        ));
    } else if task.container_spec.privileges().credential_spec.is_some() {
        "its credential spec is for Windows, where swarmr does not run"
    } else if task.container_spec.has_runtime_config() {
        "it has a runtime config, which is used for Windows credential specs and is not supported"
    } else {
        return None;
    };
    Some(reason.to_owned())
}
