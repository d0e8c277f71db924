//! Compares a deployed service with the spec from a file.

use serde_json::Value;
use swarmr_spec::{Mode, ServiceSpec};

/// Returns whether two specs are equivalent, as written by a client or as stored by the daemon.
/// Both must refer to networks, secrets and configs in the same way.
pub fn same(left: &ServiceSpec, right: &ServiceSpec) -> bool {
    normalized(left) == normalized(right)
}

/// Returns the spec with the defaults that the daemon fills in.
pub fn filled(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.task_template
        .runtime
        .get_or_insert("container".to_owned());
    for container in spec.container_specs_mut() {
        if container.isolation.as_deref().is_none_or(str::is_empty) {
            container.isolation = Some("default".to_owned());
        }
    }
    if let Mode::Replicated(replicated) = &mut spec.mode {
        replicated.replicas.get_or_insert(1);
    }
    if let Mode::ReplicatedJob(job) = &mut spec.mode {
        let max_concurrent = job.max_concurrent();
        let total = job.total_completions();
        job.max_concurrent = Some(max_concurrent);
        job.total_completions = Some(total);
    }
    let endpoint = spec.endpoint_spec.get_or_insert_default();
    endpoint.mode.get_or_insert_default();
    spec.fill_update_configs(spec.has_routes());
    spec
}

/// Normalizes a spec: fills in defaults and removes empty values.
fn normalized(spec: &ServiceSpec) -> Value {
    let mut spec = filled(spec);
    spec.task_template.force_update = 0;
    // Normalize image names, mount sources and aliases, which Docker's client and swarmr's write
    // differently.
    for image in spec.images_mut() {
        let name = image.trim_start_matches("docker.io/");
        *image = name.strip_prefix("library/").unwrap_or(name).to_owned();
    }
    for container in spec.container_specs_mut() {
        for mount in &mut container.mounts {
            if mount.source.len() > 1 && mount.source.ends_with('/') {
                mount.source.pop();
            }
        }
    }
    for network in &mut spec.task_template.networks {
        if network.target == "host" {
            network.aliases.clear();
        }
    }
    let mut value = serde_json::to_value(&spec).unwrap_or_default();
    // Docker's client sends an object with no privileges set.
    let privileges = value.pointer_mut("/TaskTemplate/ContainerSpec/Privileges");
    if let Some(Value::Object(privileges)) = privileges {
        privileges.retain(|_, value| *value != Value::Bool(false));
    }
    strip(&mut value);
    value
}

/// Removes empty values. Numbers and booleans stay, because a delay of 0 differs from the default.
fn strip(value: &mut Value) {
    let is_empty = |value: &Value| match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    };
    match value {
        Value::Object(fields) => {
            fields.values_mut().for_each(strip);
            // Keep the global modes and `Ordered`, which have a meaning as empty objects, and the empty
            // value of a toleration.
            let matters =
                |key: &str| key.starts_with("Global") || ["Ordered", "Value"].contains(&key);
            fields.retain(|key, value| !is_empty(value) || matters(key));
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(value: Value) -> ServiceSpec {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn specs_from_docker_and_swarmr_compare_equal() {
        let written = |image: &str, source: &str, aliases: &[&str]| {
            spec(
                json!({"TaskTemplate": {"Networks": [{"Target": "host", "Aliases": aliases}],
                "ContainerSpec": {"Image": image, "Mounts": [{"Type": "bind", "Source": source}]}}}),
            )
        };
        let docker = written("mysql:8", "/data/", &[]);
        assert!(same(
            &docker,
            &written("docker.io/library/mysql:8", "/data", &["db"])
        ));
        assert!(!same(&docker, &written("mysql:8@sha256:a", "/data", &[])));
        assert!(!same(
            &docker,
            &written("registry.example/mysql:8", "/data", &[])
        ));
    }

    #[test]
    fn image_names_of_init_containers_are_normalized() {
        let written = |image: &str| spec(json!({"Swarmr": {"InitContainers": [{"Image": image}]}}));
        assert!(same(&written("a:1"), &written("docker.io/library/a:1")));
        assert!(!same(&written("a:1"), &written("a:2")));
    }

    #[test]
    fn empty_values_make_no_difference() {
        let written = spec(
            json!({"Name": "a", "Mode": {"Replicated": {}}, "Swarmr": {},
            "UpdateConfig": {"Parallelism": 1}, "TaskTemplate": {"Placement": {}, "ForceUpdate": 3}}),
        );
        let kept = spec(json!({"Name": "a", "Mode": {"Replicated": {"Replicas": 1}},
            "EndpointSpec": {"Mode": "vip"},
            "UpdateConfig": {"Parallelism": 1, "FailureAction": "pause", "Order": "stop-first"},
            "TaskTemplate": {"Runtime": "container", "ContainerSpec": {"Isolation": "default",
                "Privileges": {"CredentialSpec": null, "NoNewPrivileges": false}}}}));
        assert!(same(&written, &kept));
        let ordered = spec(json!({"Swarmr": {"Ordered": {}}}));
        assert!(!same(&ordered, &spec(json!({}))));
        for (pointer, value) in [
            ("/Mode", json!({"Global": {}})),
            ("/Mode", json!({"Replicated": {"Replicas": 0}})),
            ("/TaskTemplate", json!({"RestartPolicy": {"Delay": 0}})),
            ("/Labels", json!({"a": "b"})),
        ] {
            let mut other = serde_json::to_value(&kept).unwrap();
            *other.pointer_mut(pointer).unwrap() = value.clone();
            assert!(!same(&written, &spec(other)), "{value}");
        }
    }
}
