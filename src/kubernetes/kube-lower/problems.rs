//! The errors of native validation, attributed to the Kubernetes fields that caused them.

use serde_json::Value;
use swarmr_kube_model::FieldError;
use swarmr_kube_model::k8s;
use swarmr_spec::validate::Problem;

/// Parts of native field paths, and the fields of a container that they come from.
const CONTAINER_FIELDS: [(&str, &str); 11] = [
    (".Image", "image"),
    (".StartupProbe", "startupProbe"),
    (".ReadinessProbe", "readinessProbe"),
    (".LivenessProbe", "livenessProbe"),
    (".PostStart", "lifecycle.postStart"),
    (".PreStop", "lifecycle.preStop"),
    (".Variables", "env"),
    (".VolumeMounts", "volumeMounts"),
    (".Mounts", "volumeMounts"),
    (".Ports", "ports"),
    (".Resources", "resources"),
];

const POD_FIELDS: [(&str, &str); 8] = [
    ("Swarmr.TaskVolumes", "volumes"),
    ("Swarmr.Tolerations", "tolerations"),
    ("Swarmr.Affinities", "affinity.podAffinity"),
    ("Swarmr.AntiAffinities", "affinity.podAntiAffinity"),
    ("TaskTemplate.Placement", "affinity.nodeAffinity"),
    ("Swarmr.Containers", "containers"),
    ("Swarmr.Ports", "containers"),
    ("EndpointSpec", "containers"),
];

const WORKLOAD_FIELDS: [(&str, &str); 6] = [
    ("Name", "metadata.name"),
    ("Mode.ReplicatedJob", "spec.parallelism"),
    ("Mode", "spec.replicas"),
    ("Swarmr.Schedule.TimeZone", "spec.timeZone"),
    ("Swarmr.Schedule", "spec.schedule"),
    ("Swarmr.Update", "spec.strategy"),
];

/// The suggested fix is left out, because it names swarmr's flags.
pub(crate) fn at(path: impl Into<String>, problem: &Problem) -> FieldError {
    let got = Value::from(problem.got.trim_matches('"'));
    FieldError::invalid(path, &got, problem.allowed.as_str())
}

/// Finds each problem's path by the start of its native one, in `paths`. The default is `spec`.
pub(crate) fn by_prefix(problems: &[Problem], paths: &[(&str, &str)]) -> Vec<FieldError> {
    let convert = |it: &Problem| at(find(paths, &it.field).unwrap_or("spec"), it);
    problems.iter().map(convert).collect()
}

/// Converts the problems of a service whose pod spec is `pod`, at `pod_path` of its workload.
pub(crate) fn of_service(
    problems: &[Problem],
    pod: k8s::PodSpec<'_>,
    pod_path: &str,
) -> Vec<FieldError> {
    let path = |field: &str| match container_path(field, pod) {
        Some(container) => {
            let mut fields = CONTAINER_FIELDS.iter();
            match fields.find(|(part, _)| field.contains(part)) {
                Some((_, name)) => format!("{pod_path}.{container}.{name}"),
                None => format!("{pod_path}.{container}"),
            }
        }
        None if field.starts_with("Swarmr.SnapshotCommand") => annotations_path(pod_path),
        None => match find(&POD_FIELDS, field) {
            Some(name) => format!("{pod_path}.{name}"),
            None => find(&WORKLOAD_FIELDS, field).unwrap_or("spec").to_owned(),
        },
    };
    problems.iter().map(|it| at(path(&it.field), it)).collect()
}

/// Returns the path of the annotations of the pod whose spec is at `pod_path`.
pub(crate) fn annotations_path(pod_path: &str) -> String {
    let template = pod_path.strip_suffix("spec").unwrap_or(pod_path);
    format!("{template}metadata.annotations")
}

fn find<'a>(paths: &[(&str, &'a str)], field: &str) -> Option<&'a str> {
    let found = paths.iter().find(|(prefix, _)| field.starts_with(prefix));
    found.map(|(_, path)| *path)
}

/// `Swarmr.Containers` holds the init containers, and then all other containers but the first.
fn container_path(field: &str, pod: k8s::PodSpec<'_>) -> Option<String> {
    let main = [
        "TaskTemplate.ContainerSpec",
        "TaskTemplate.Resources",
        "Swarmr.Container.",
    ];
    if main.iter().any(|it| field.starts_with(it)) {
        return Some("containers[0]".to_owned());
    }
    let (index, _) = field.strip_prefix("Swarmr.Containers[")?.split_once(']')?;
    let index: usize = index.parse().ok()?;
    Some(match index.checked_sub(pod.init_containers().len()) {
        Some(peer) => format!("containers[{}]", peer + 1),
        None => format!("initContainers[{index}]"),
    })
}
