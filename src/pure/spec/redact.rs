//! Removes what viewers may not read from specs and Kubernetes objects.
//!
//! That is the value of every variable, and the places to which a Compose file usually passes one:
//! commands, the headers of probes, and the options of log and volume drivers. Names stay. Nothing is
//! decided from a name or a value, so that a password needs no particular name to be safe.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::config::{Payload, RUN_LABEL};
use crate::extension::{ContainerOptions, HttpAction, TaskContainer, VariableValue};
use crate::file::SHIPPED_LABEL;
use crate::mount_options::OptionGroup;
use crate::service::{Labels, STACK_LABEL};
use crate::{ConfigSpec, ContainerSpec, ServiceSpec};

/// The placeholder for a value.
pub const REDACTED: &str = "<redacted>";

/// The labels of the configs that hold a project's files. Earlier releases gave a shipped file only
/// that of its stack, and any config of a stack can contain the values of variables.
const PROJECT_FILE_LABELS: [&str; 3] = [SHIPPED_LABEL, STACK_LABEL, RUN_LABEL];

impl ServiceSpec {
    pub fn redact(&mut self) {
        redact_container(&mut self.task_template.container_spec);
        if let Some(driver) = &mut self.task_template.log_driver {
            redact_values(&mut driver.options);
        }
        let Some(extension) = &mut self.swarmr else {
            return;
        };
        for init in &mut extension.init_containers {
            redact_variables(&mut init.env);
            redact_command(&mut init.command);
            redact_command(&mut init.args);
        }
        for container in &mut extension.containers {
            container.redact();
        }
        if let Some(options) = &mut extension.container {
            redact_options(options);
        }
        if let Some(snapshot) = &mut extension.snapshot_command {
            redact_command(&mut snapshot.command);
        }
        if let Some(test) = &mut extension.backup_test {
            redact_command(&mut test.command);
        }
        if let Some(workload) = &mut extension.kubernetes {
            workload.template = redacted_json(&workload.template).into();
            let annotations = workload.annotations.values_mut();
            for text in annotations.chain(workload.revision_annotations.values_mut()) {
                *text = redacted_json(text);
            }
        }
    }

    /// Returns whether this spec has a placeholder where `stored` has a value or a command, as it does
    /// if a viewer has read it.
    pub fn has_placeholder_for(&self, stored: &Self) -> bool {
        let is_replaced = |new: &[String], old: &[String]| new == [REDACTED] && new != old;
        let mut containers = self.container_specs().zip(stored.container_specs());
        containers.any(|(new, old)| {
            let values = BTreeMap::from_iter(old.env.iter().filter_map(|it| it.split_once('=')));
            let mut variables = new.env.iter().filter_map(|it| it.split_once('='));
            is_replaced(&new.command, &old.command)
                || is_replaced(&new.args, &old.args)
                || variables.any(|(name, value)| {
                    value == REDACTED && values.get(name).is_some_and(|it| *it != REDACTED)
                })
        })
    }
}

impl TaskContainer {
    pub fn redact(&mut self) {
        redact_container(&mut self.container_spec);
        redact_options(&mut self.options);
    }
}

impl ConfigSpec {
    /// Empties a config that holds a project's file. No stored config is empty.
    pub fn redact(&mut self) {
        if PROJECT_FILE_LABELS
            .iter()
            .any(|label| self.labels.contains_key(*label))
        {
            self.data = Payload::default();
        }
    }
}

fn redact_container(container: &mut ContainerSpec) {
    redact_variables(&mut container.env);
    redact_command(&mut container.command);
    redact_command(&mut container.args);
    // The first word is the kind of check.
    if let Some(check) = &mut container.healthcheck
        && check.test.len() > 1
    {
        check.test.truncate(1);
        check.test.push(REDACTED.to_owned());
    }
    for mount in &mut container.mounts {
        let volume = mount.options.get_mut(OptionGroup::Volume.key());
        if let Some(options) = volume.and_then(|it| it.pointer_mut("/DriverConfig/Options")) {
            redact_volume_options(options);
        }
    }
}

fn redact_options(options: &mut ContainerOptions) {
    let probes = [
        &mut options.startup_probe,
        &mut options.readiness_probe,
        &mut options.liveness_probe,
    ];
    for probe in probes.into_iter().flatten() {
        redact_action(&mut probe.command, probe.http.as_mut());
    }
    for hook in options.post_start.iter_mut().chain(&mut options.pre_stop) {
        redact_variables(&mut hook.env);
        redact_action(&mut hook.command, hook.http.as_mut());
    }
    for variable in &mut options.variables {
        if let VariableValue::Literal(text) = &mut variable.value {
            REDACTED.clone_into(text);
        }
    }
}

fn redact_action(command: &mut Vec<String>, request: Option<&mut HttpAction>) {
    redact_command(command);
    if let Some(request) = request {
        redact_values(&mut request.headers);
    }
}

fn redact_command(words: &mut Vec<String>) {
    if !words.is_empty() {
        *words = vec![REDACTED.to_owned()];
    }
}

fn redact_values(pairs: &mut Labels) {
    for value in pairs.values_mut() {
        REDACTED.clone_into(value);
    }
}

fn redact_variables(entries: &mut [String]) {
    entries.iter_mut().for_each(redact_variable);
}

/// Replaces the value in `NAME=VALUE`.
pub fn redact_variable(entry: &mut String) {
    if let Some(at) = entry.find('=') {
        entry.replace_range(at + 1.., REDACTED);
    }
}

/// Redacts the options of a volume driver, except those that say where the data is.
pub fn redact_volume_options(options: &mut Value) {
    for (name, value) in options.as_object_mut().into_iter().flatten() {
        match (name.as_str(), value) {
            ("type" | "device", _) => {}
            // Flags such as `bind` stay, up to the first option with a value.
            ("o", Value::String(list)) => redact_variable(list),
            (_, value) => *value = REDACTED.into(),
        }
    }
}

/// Redacts the containers in a Kubernetes object of any kind, at any depth.
pub fn redact_kubernetes(object: &mut Value) {
    let fields = match object {
        Value::Object(fields) => fields,
        Value::Array(items) => return items.iter_mut().for_each(redact_kubernetes),
        _ => return,
    };
    for (key, field) in fields {
        match (key.as_str(), field) {
            ("command" | "args", Value::Array(words)) if !words.is_empty() => {
                *words = vec![REDACTED.into()];
            }
            ("env" | "httpHeaders", Value::Array(entries)) => {
                for value in entries.iter_mut().filter_map(|it| it.get_mut("value")) {
                    *value = REDACTED.into();
                }
            }
            // `kubectl apply` and similar tools keep a copy of the object in one.
            ("annotations", Value::Object(annotations)) => {
                for annotation in annotations.values_mut() {
                    if let Value::String(text) = annotation {
                        *text = redacted_json(text);
                    }
                }
            }
            (_, field) => redact_kubernetes(field),
        }
    }
}

/// Like [`redact_kubernetes`], for a text that may be JSON. Other text is returned as it is.
pub fn redacted_json(text: &str) -> String {
    let original: Value = serde_json::from_str(text).unwrap_or_default();
    let mut object = original.clone();
    redact_kubernetes(&mut object);
    if object == original {
        text.to_owned()
    } else {
        object.to_string()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod() -> Value {
        let probe = json!({"httpGet": {"httpHeaders": [{"name": "Key", "value": "hunter2"}]}});
        let env = json!([{"name": "PASSWORD", "value": "hunter2"}, {"name": "B", "valueFrom": {}}]);
        json!({"spec": {"containers": [{"env": env, "args": ["hunter2"], "livenessProbe": probe}]}})
    }

    fn service() -> ServiceSpec {
        let env = json!(["PASSWORD=a=hunter2", "BARE"]);
        let words = json!(["hunter2"]);
        let driver = json!({"type": "cifs", "o": "rw,password=a,hunter2", "key": "hunter2"});
        let container = json!({
            "Image": "web:1", "Env": env, "Command": words, "Args": words,
            "Healthcheck": {"Test": ["CMD", "check", "hunter2"]},
            "Mounts": [{"VolumeOptions": {"DriverConfig": {"Options": driver}}}],
        });
        let options = json!({
            "ReadinessProbe": {"Http": {"Headers": {"Key": "hunter2"}}},
            "LivenessProbe": {"Command": words},
            "PreStop": [{"Command": words, "Env": env}],
            "Variables": [{"Name": "PASSWORD", "Value": {"Literal": "hunter2"}}],
        });
        let pod = pod().to_string();
        let spec = json!({
            "TaskTemplate": {
                "ContainerSpec": container,
                "LogDriver": {"Name": "splunk", "Options": {"splunk-token": "hunter2"}},
            },
            "Swarmr": {
                "InitContainers": [{"Env": env, "Command": words, "Args": words}],
                "Container": options,
                "Containers": [{"ContainerSpec": container, "Options": options}],
                "SnapshotCommand": {"Command": words},
                "BackupTest": {"Command": words},
                "Kubernetes": {"Template": pod, "Annotations": {"copy": pod}},
            },
        });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn a_redacted_spec_has_names_but_no_values() {
        let mut spec = service();
        spec.redact();
        let text = serde_json::to_string(&spec).unwrap();
        assert!(!text.contains("hunter2"), "{text}");
        let container = &spec.task_template.container_spec;
        assert_eq!(container.env, ["PASSWORD=<redacted>", "BARE"]);
        let check = container.healthcheck.as_ref().unwrap();
        assert_eq!(check.test, ["CMD", REDACTED]);
        assert!(text.contains("rw,password=<redacted>") && text.contains("cifs"));
    }

    #[test]
    fn a_placeholder_is_recognized_only_in_place_of_a_value() {
        let stored = service();
        let mut redacted = stored.clone();
        redacted.redact();
        assert!(redacted.has_placeholder_for(&stored));
        assert!(!redacted.has_placeholder_for(&redacted));
        let mut changed = stored.clone();
        let env = &mut changed.task_template.container_spec.env;
        env.push(format!("MASK={REDACTED}"));
        assert!(!changed.has_placeholder_for(&stored));
    }

    #[test]
    fn the_copy_in_an_annotation_is_redacted_with_its_object() {
        let mut object = pod();
        object["metadata"] =
            json!({"annotations": {"applied": pod().to_string(), "other": "{ \"a\": 1 }"}});
        redact_kubernetes(&mut object);
        assert!(!object.to_string().contains("hunter2"), "{object}");
        assert_eq!(object["metadata"]["annotations"]["other"], "{ \"a\": 1 }");
        assert_eq!(
            object["spec"]["containers"][0]["env"],
            json!([{"name": "PASSWORD", "value": REDACTED}, {"name": "B", "valueFrom": {}}])
        );
    }

    #[test]
    fn only_the_configs_of_projects_lose_their_content() {
        for (label, is_hidden) in [(STACK_LABEL, true), (RUN_LABEL, true), ("team", false)] {
            let spec = json!({"Labels": {label: "shop"}, "Data": "YQ=="});
            let mut spec: ConfigSpec = serde_json::from_value(spec).unwrap();
            spec.redact();
            assert_eq!(spec.data.0.is_empty(), is_hidden, "{label}");
        }
    }
}
