//! Checks for settings that would prevent every node from creating or starting the container.

use super::task_volumes::{INNER_PATH, is_inner_path};
use super::{Findings, Problem, is_name_char, quoted};
use crate::ServiceSpec;
use crate::container::{ContainerSpec, Mount, RESERVED_LABELS};
use crate::template::{ORDINAL, expansion_steps, invalid_placeholder};

pub(super) fn check_launch(spec: &ServiceSpec, findings: &mut Findings) {
    for (container, fields) in spec.containers_with_fields() {
        check_container(&fields.spec, container.spec, findings);
    }
    for (index, init) in spec.inheriting_init_containers().iter().enumerate() {
        check_environment(
            &format!("Swarmr.InitContainers[{index}]"),
            &init.env,
            findings,
        );
    }
}

fn check_container(at: &str, container: &ContainerSpec, findings: &mut Findings) {
    check_template(format!("{at}.Hostname"), &container.hostname, findings);
    check_environment(at, &container.env, findings);
    for label in RESERVED_LABELS
        .into_iter()
        .filter(|it| container.labels.contains_key(*it))
    {
        findings.add(
            format!("{at}.Labels"),
            quoted(label),
            "only swarmr sets this label",
            "remove it",
        );
    }
    for (index, mount) in container.mounts.iter().enumerate() {
        check_mount(&format!("{at}.Mounts[{index}]"), mount, findings);
    }
    if !container.dir.is_empty() && !container.dir.starts_with('/') {
        findings.warn(
            format!("{at}.Dir"),
            quoted(&container.dir),
            "the working directory must be an absolute path",
            "start it with /",
        );
    }
}

/// Removes from `problems` the errors that this module's checks also find in the `stored` spec.
/// Earlier releases accepted specs with these errors, and users must still be able to scale those
/// services and to fix the errors one at a time.
pub fn allow_stored(problems: &mut Vec<Problem>, stored: &ServiceSpec) {
    let mut known = Findings::default();
    check_launch(stored, &mut known);
    for known in known.problems {
        // Do not compare field paths, because a list entry's index changes when another entry is
        // added or removed.
        let is_same = |it: &Problem| it.got == known.got && it.allowed == known.allowed;
        if let Some(index) = problems.iter().position(is_same) {
            problems.remove(index);
        }
    }
}

fn check_environment(at: &str, env: &[String], findings: &mut Findings) {
    for (index, entry) in env.iter().enumerate() {
        if let Some((_, value)) = entry.split_once('=') {
            check_template(format!("{at}.Env[{index}]"), value, findings);
        }
    }
}

/// Validates the template in `text`. The error quotes only the invalid placeholder, because the
/// rest of an environment variable may be a password.
fn check_template(field: String, text: &str, findings: &mut Findings) {
    // In a workload, braces are plain text, except in the names of volumes.
    if !findings.is_workload {
        check_placeholders(field, text, findings);
    }
}

fn check_placeholders(field: String, text: &str, findings: &mut Findings) {
    if findings.budget.check().is_err() {
        return;
    }
    if findings.budget.charge_steps(expansion_steps(text)).is_err() {
        let allowed = "the service's templates take too much work to expand";
        let fix = "use fewer or shorter templates with functions or loops";
        return findings.add(field, "a template".to_owned(), allowed, fix);
    }
    if let Some((placeholder, reason)) = invalid_placeholder(text) {
        let allowed = format!("invalid Go template: {reason}");
        let fix = r#"correct it, or write literal braces as {{"{{"}}"#;
        findings.add(field, quoted(&placeholder), &allowed, fix);
    }
}

fn check_mount(at: &str, mount: &Mount, findings: &mut Findings) {
    check_template(format!("{at}.Source"), &mount.source, findings);
    if findings.is_workload && mount.is_named_volume() {
        check_placeholders(
            format!("{at}.Source"),
            &mount.source.replace(ORDINAL, "0"),
            findings,
        );
    }
    check_template(format!("{at}.Target"), &mount.target, findings);
    for value in mount.clone().volume_templates() {
        check_template(format!("{at}.VolumeOptions"), value, findings);
    }
    if let Some(path) = mount.sub_path().filter(|path| !is_inner_path(path)) {
        findings.add(
            format!("{at}.VolumeOptions.Subpath"),
            quoted(path),
            INNER_PATH,
            "",
        );
    }
    if mount.target == "/" {
        findings.warn(
            format!("{at}.Target"),
            quoted(&mount.target),
            "nothing can be mounted over the container's root directory",
            "choose a directory such as /data",
        );
    }
    // Other drivers have their own rules for names.
    let is_local = matches!(mount.kind.as_deref(), None | Some("volume"))
        && matches!(mount.volume_driver(), "" | "local");
    if is_local && !mount.source.contains("{{") && !mount.source.chars().all(is_name_char) {
        findings.warn(
            format!("{at}.Source"),
            quoted(&mount.source),
            "a local volume name may contain only letters, digits, '_', '.' and '-'",
            "use type=bind to mount a host path",
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::validate::{validate, warnings};

    fn spec(mut container: Value) -> ServiceSpec {
        container["Image"] = json!("app:1");
        let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": container}});
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn settings_that_fail_on_every_node_are_reported() {
        let mount =
            |source: &str, target: &str| json!({"Mounts": [{"Source": source, "Target": target}]});
        for (container, field) in [
            (json!({"Hostname": "{{.Node.Name}}"}), "Hostname"),
            (json!({"Env": ["A=1", "B=hunter2{{.Task.Slot"]}), "Env[1]"),
            (json!({"Env": ["B=hunter2{{.Task.slot}}"]}), "Env[0]"),
            (json!({"Dir": "srv"}), "Dir"),
            (mount("data-{{.Slot}}", "/data"), "Mounts[0].Source"),
            (mount("./data", "/data"), "Mounts[0].Source"),
            (mount("data", "/{{}}"), "Mounts[0].Target"),
            (mount("data", "/"), "Mounts[0].Target"),
        ] {
            let spec = spec(container);
            let problems = [validate(&spec), warnings(&spec)].concat();
            assert_eq!(problems.len(), 1, "{field}: {problems:?}");
            assert_eq!(
                problems[0].field,
                format!("TaskTemplate.ContainerSpec.{field}")
            );
            assert!(!problems[0].to_string().contains("hunter2"));
        }
        let valid = json!({
            "Hostname": "{{.Node.Hostname}}",
            "Env": ["A={{index .Service.Labels \"absent\"}}", "JSON={\"a\":{\"b\":1}}"],
            "Mounts": [
                {"Source": "data-{{.Task.Slot}}", "Target": "/data"},
                {"Source": "a/b", "Target": "/b", "VolumeOptions": {"DriverConfig": {"Name": "nas"}}}
            ]
        });
        assert_eq!(validate(&spec(valid)), []);
    }

    #[test]
    fn a_stored_problem_is_allowed_and_a_new_one_is_not() {
        let stored = spec(json!({"Env": ["B={{.Old}}"]}));
        let mut problems = validate(&spec(json!({"Env": ["A={{.New}}", "B={{.Old}}"]})));
        allow_stored(&mut problems, &stored);
        assert_eq!(problems.len(), 1);
        assert!(problems[0].got.contains("{{.New}}"), "{problems:?}");
    }
}
