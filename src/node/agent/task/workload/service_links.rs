//! The variables that describe the Services of a pod's namespace.
//!
//! They are derived when a container is created, from the Services that the node already has for
//! load balancing. Nothing is stored or sent for each pod, and a changed Service restarts none.

use serde::Deserialize;
use swarmr_spec::kubernetes::Workload;
use swarmr_spec::namespace::short_name;
use swarmr_state::assignment::{AssignedSelector, Assignment};

use crate::task::config::TaskConfig;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Template {
    spec: PodSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodSpec {
    enable_service_links: Option<bool>,
}

/// Returns the names and values of the variables for a task's next container.
pub(crate) fn variables(assignment: &Assignment, config: &TaskConfig) -> Vec<(String, String)> {
    if !config.spec.workload().is_some_and(are_enabled) {
        return Vec::new();
    }
    let services = assignment.selectors.iter();
    services
        .filter(|service| service.kubernetes && service.namespace == config.namespace)
        .filter_map(|service| of_service(service))
        .flatten()
        .collect()
}

/// Reads the template, because a workload keeps the spec to which an earlier release lowered it.
fn are_enabled(workload: &Workload) -> bool {
    let template: Template = serde_json::from_str(&workload.template).unwrap_or_default();
    template.spec.enable_service_links != Some(false)
}

/// Returns `None` for a Service without a cluster IP.
fn of_service(service: &AssignedSelector) -> Option<Vec<(String, String)>> {
    let name = short_name(&service.namespace, &service.name);
    // A dot marks the second selector service of a LoadBalancer.
    let address = service.address.filter(|_| !name.contains('.'))?;
    let mut variables = Vec::new();
    let mut set = |suffix: &str, value: String| {
        let variable = format!("{name}_{suffix}").replace('-', "_");
        variables.push((variable.to_ascii_uppercase(), value));
    };
    set("SERVICE_HOST", address.to_string());
    for (position, port) in service.ports.iter().enumerate() {
        let number = port.port;
        let protocol = port.protocol;
        let url = format!("{protocol}://{address}:{number}");
        if position == 0 {
            set("SERVICE_PORT", number.to_string());
            set("PORT", url.clone());
        }
        if !port.name.is_empty() {
            set(&format!("SERVICE_PORT_{}", port.name), number.to_string());
        }
        let link = format!("PORT_{number}_{protocol}");
        set(&link, url);
        set(&format!("{link}_PROTO"), protocol.to_string());
        set(&format!("{link}_PORT"), number.to_string());
        set(&format!("{link}_ADDR"), address.to_string());
    }
    Some(variables)
}
