//! Validates the settings of services that were created from Kubernetes workloads.

use super::extension::check_unknown_fields;
use super::task_volumes::check_value_ref;
use super::{Findings, is_name_char, quoted};
use crate::extension::{ContainerOptions, PodField, VariableValue};
use crate::kubernetes::{MAX_NAME_LENGTH, Workload, WorkloadKind};
use crate::{Mode, ServiceSpec};

const FIELD: &str = "Swarmr.Kubernetes";

/// Checks the name of a native object that Kubernetes owns.
pub(super) fn check_owned_name(name: &str, findings: &mut Findings) {
    let is_edge = |char: char| char.is_ascii_alphanumeric();
    if name.len() > MAX_NAME_LENGTH
        || !name.chars().all(is_name_char)
        || !name.starts_with(is_edge)
        || !name.ends_with(is_edge)
    {
        let allowed = format!(
            "expected 1 to {MAX_NAME_LENGTH} letters, digits, '_', '.' and '-', beginning and ending with a letter or digit"
        );
        findings.name("Name", name, is_name_char, &allowed);
    }
}

pub(super) fn check_workload(spec: &ServiceSpec, findings: &mut Findings) {
    let Some(workload) = spec.workload() else {
        return reject_pod_settings(spec, findings);
    };
    check_unknown_fields(FIELD, &workload.other, findings);
    if !has_matching_mode(spec, workload) {
        let allowed = "the service's mode does not fit this kind of workload";
        findings.add(
            format!("{FIELD}.Kind"),
            workload.kind.to_string(),
            allowed,
            "",
        );
    }
    findings.non_negative_duration(format!("{FIELD}.MinReady"), workload.min_ready);
    if let Some(deadline) = workload.job.and_then(|it| it.deadline) {
        findings.non_negative_duration(format!("{FIELD}.Job.Deadline"), deadline);
    }
    for (container, fields) in spec.containers_with_fields() {
        check_variables(container.options, &fields.options, findings);
    }
    let has_no_divisor = |field: &PodField| {
        matches!(
            field,
            PodField::NodeCpu { divisor_milli: 0 } | PodField::NodeMemory { divisor: 0 }
        )
    };
    if spec.pod_fields().any(has_no_divisor) {
        findings.add(FIELD, "a divisor of 0".to_owned(), "expected 1 or more", "");
    }
}

fn has_matching_mode(spec: &ServiceSpec, workload: &Workload) -> bool {
    match workload.kind {
        WorkloadKind::Deployment | WorkloadKind::StatefulSet => spec.replicas().is_some(),
        WorkloadKind::DaemonSet => matches!(spec.mode, Mode::Global(_)),
        WorkloadKind::Job | WorkloadKind::CronJob => matches!(spec.mode, Mode::ReplicatedJob(_)),
        WorkloadKind::Pod => spec.replicas() == Some(1),
    }
}

fn check_variables(options: &ContainerOptions, at: &str, findings: &mut Findings) {
    let is_allowed = |char: char| char != '=' && !char.is_control();
    for (index, variable) in options.variables.iter().enumerate() {
        let at = format!("{at}.Variables[{index}]");
        let name = &variable.name;
        let is_prefix = matches!(variable.value, VariableValue::AllKeys(_));
        if (name.is_empty() && !is_prefix) || !name.chars().all(is_allowed) {
            findings.name(
                format!("{at}.Name"),
                name,
                is_allowed,
                "expected printable characters other than '='",
            );
        }
        if let Some(reference) = variable.value.reference() {
            check_value_ref(&format!("{at}.Value"), reference, findings);
        }
    }
}

/// Rejects the settings that agents implement only for workloads.
fn reject_pod_settings(spec: &ServiceSpec, findings: &mut Findings) {
    let mut reject = |field: String, got: String| {
        findings.add(
            field,
            got,
            "only pods of the Kubernetes API can have this setting",
            "remove it",
        );
    };
    for (container, fields) in spec.containers_with_fields() {
        let options = container.options;
        for (name, is_set) in [
            ("PullPolicy", options.pull_policy.is_some()),
            ("RunAsNonRoot", options.run_as_non_root),
            ("StdinOnce", options.stdin_once && !spec.is_one_off()),
            ("Variables", !options.variables.is_empty()),
            (
                "VolumeMounts.ExpandSubPath",
                options.volume_mounts.iter().any(|it| it.expand_sub_path),
            ),
        ] {
            if is_set {
                reject(format!("{}.{name}", fields.options), "a value".to_owned());
            }
        }
    }
    for (index, volume) in spec.task_volumes().iter().enumerate() {
        if !volume.fields.is_empty() {
            reject(
                format!("Swarmr.TaskVolumes[{index}].Fields"),
                "a value".to_owned(),
            );
        }
    }
    for reference in spec.value_refs().filter(|it| it.kubernetes) {
        reject("From.Kubernetes".to_owned(), quoted(&reference.subject()));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::ServiceSpec;
    use crate::file::FileKind;
    use crate::validate::validate;

    /// Returns the fields that validation rejects.
    fn rejected(spec: &Value) -> Vec<String> {
        let spec: ServiceSpec = serde_json::from_value(spec.clone()).unwrap();
        validate(&spec).into_iter().map(|it| it.field).collect()
    }

    fn pod() -> Value {
        let from =
            json!({"Kind": FileKind::Config, "Name": "a.".repeat(100) + "a", "Kubernetes": true});
        json!({
            "Name": format!("team_{}.v1", "w".repeat(200)),
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "web",
                    "Env": ["A={{ plain"],
                    "Mounts": [{"Source": "pvc-{{.Task.Ordinal}}", "Target": "/{{data"}],
                },
                "Resources": {"Reservations": {"NanoCPUs": 1, "MemoryBytes": 1}},
            },
            "Swarmr": {
                "Kubernetes": {"Kind": "StatefulSet", "Name": "web"},
                "Ordered": {},
                "Container": {
                    "Variables": [{"Name": "my var,1", "Value": {"Literal": "$(A)"}}, {"Name": "", "Value": {"AllKeys": from}}],
                    "VolumeMounts": [{"Name": "v", "Target": "/etc/a", "SubPath": "any"}, {"Name": "v", "Target": "/etc/a/b"}],
                },
                "TaskVolumes": [{"Name": "v", "Files": [{"From": from}, {"From": from}], "Fields": [{"Path": "name", "Field": "Name"}]}],
            },
        })
    }

    #[test]
    fn a_workload_has_the_limits_of_kubernetes() {
        assert_eq!(rejected(&pod()), [""; 0]);
    }

    #[test]
    fn a_swarm_service_has_neither_those_limits_nor_the_settings_of_pods() {
        let mut spec = pod();
        spec["Swarmr"]["Kubernetes"] = Value::Null;
        let fields = rejected(&spec);
        for field in [
            "Name",
            "TaskTemplate.ContainerSpec.Env[0]",
            "TaskTemplate.ContainerSpec.Mounts[0].Source",
            "TaskTemplate.Resources.Reservations.MemoryBytes",
            "Swarmr.Container.Variables",
            "Swarmr.TaskVolumes[0].Fields",
            "From.Kubernetes",
        ] {
            assert!(
                fields.iter().any(|it| it == field),
                "{field} is not in {fields:?}"
            );
        }
    }

    #[test]
    fn settings_unsupported_by_agents_are_rejected() {
        for (pointer, value, field) in [
            (
                "/Swarmr/Kubernetes/Kind",
                "DaemonSet",
                "Swarmr.Kubernetes.Kind",
            ),
            (
                "/Swarmr/Container/Variables/0/Name",
                "a=b",
                "Swarmr.Container.Variables[0].Name",
            ),
            (
                "/Swarmr/TaskVolumes/0/Fields/0/Path",
                "../x",
                "Swarmr.TaskVolumes[0].Fields[0].Path",
            ),
            (
                "/Swarmr/TaskVolumes/0/Files/0/From/Name",
                "other/db",
                "Swarmr.TaskVolumes[0].Files[0].From.Name",
            ),
        ] {
            let mut spec = pod();
            *spec.pointer_mut(pointer).unwrap() = value.into();
            assert_eq!(rejected(&spec), [field]);
        }
    }
}
