//! Whether the containers of a pod share a process namespace.
//!
//! It is read from the pod's template, because a workload keeps the native spec to which an earlier
//! release lowered it.

use serde::Deserialize;
use swarmr_spec::ServiceSpec;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Template {
    spec: PodSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodSpec {
    share_process_namespace: bool,
}

/// Returns whether the containers join the sandbox's process namespace.
pub(crate) fn shares_processes(spec: &ServiceSpec) -> bool {
    let Some(workload) = spec.workload() else {
        return false;
    };
    let template: Template = serde_json::from_str(&workload.template).unwrap_or_default();
    template.spec.share_process_namespace
}
