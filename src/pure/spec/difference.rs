//! Short descriptions of the differences between two service specs.

use crate::ServiceSpec;
use crate::container::ContainerSpec;
use crate::extension::{ContainerOptions, Extension, TaskContainer};
use crate::routing::HttpRoute;

/// Describes each change from `previous` to `spec` in a few words. The result is empty if nothing
/// changed.
pub fn differences(previous: &ServiceSpec, spec: &ServiceSpec) -> Vec<String> {
    let mut changes = Vec::new();
    let old = &previous.task_template;
    let new = &spec.task_template;
    container(&old.container_spec, &new.container_spec, &mut changes);
    options(
        previous.main_container().options,
        spec.main_container().options,
        &mut changes,
    );
    containers(
        previous.other_containers(),
        spec.other_containers(),
        &mut changes,
    );
    let replicas = |spec: &ServiceSpec| spec.replicas();
    if let (Some(old), Some(new)) = (replicas(previous), replicas(spec))
        && old != new
    {
        changes.push(format!("replicas {old} to {new}"));
    }
    for (name, differs) in [
        ("resources", old.resources != new.resources),
        ("restart policy", old.restart_policy != new.restart_policy),
        ("placement", old.placement != new.placement),
        (
            "networks",
            old.networks != new.networks || previous.networks != spec.networks,
        ),
        ("log driver", old.log_driver != new.log_driver),
        ("forced", old.force_update != new.force_update),
        (
            "other task settings",
            old.other != new.other || old.runtime != new.runtime,
        ),
        ("labels", previous.labels != spec.labels),
        (
            "update policy",
            previous.update_config != spec.update_config,
        ),
        (
            "rollback policy",
            previous.rollback_config != spec.rollback_config,
        ),
        ("ports", previous.endpoint_spec != spec.endpoint_spec),
        (
            "task volumes",
            previous.task_volumes() != spec.task_volumes(),
        ),
        ("ordering", previous.ordered() != spec.ordered()),
        (
            "disruption budget",
            previous.disruption_budget() != spec.disruption_budget(),
        ),
        ("tolerations", previous.tolerations() != spec.tolerations()),
        (
            "snapshot command",
            previous.snapshot_command() != spec.snapshot_command(),
        ),
        ("backup test", previous.backup_test() != spec.backup_test()),
        (
            "alerts",
            previous.alert_thresholds() != spec.alert_thresholds(),
        ),
        ("readiness", previous.readiness() != spec.readiness()),
        ("priority", previous.priority() != spec.priority()),
        ("swarmr settings", other_settings_differ(previous, spec)),
    ] {
        if differs {
            changes.push(name.to_owned());
        }
    }
    routes(previous, spec, &mut changes);
    changes
}

/// Returns whether swarmr's settings differ in anything that has no description of its own.
fn other_settings_differ(previous: &ServiceSpec, spec: &ServiceSpec) -> bool {
    if previous.swarmr == spec.swarmr {
        return false;
    }
    let rest = |spec: &ServiceSpec| Extension {
        routes: Vec::new(),
        container: None,
        containers: Vec::new(),
        task_volumes: Vec::new(),
        ordered: None,
        disruption_budget: None,
        tolerations: Vec::new(),
        priority: 0,
        snapshot_command: None,
        backup_test: None,
        alerts: None,
        readiness: None,
        ..spec.extension()
    };
    // Two settings that differ only in their form, such as an empty and an absent one, still count.
    rest(previous) != rest(spec) || previous.extension() == spec.extension()
}

/// Describes the containers besides the main one that were added, changed or removed.
fn containers(old: &[TaskContainer], new: &[TaskContainer], found: &mut Vec<String>) {
    let count = found.len();
    for after in new {
        let Some(before) = old.iter().find(|it| it.name == after.name) else {
            found.push(format!("container {} added", after.name));
            continue;
        };
        let mut changes = Vec::new();
        container(&before.container_spec, &after.container_spec, &mut changes);
        options(&before.options, &after.options, &mut changes);
        for (name, differs) in [
            ("role", before.role != after.role),
            ("start order", before.wait_for != after.wait_for),
            ("resources", before.resources != after.resources),
            ("host settings", before.host_config != after.host_config),
        ] {
            changes.extend(differs.then(|| name.to_owned()));
        }
        found.extend(
            changes
                .iter()
                .map(|it| format!("{it} in container {}", after.name)),
        );
    }
    let removed = old
        .iter()
        .filter(|before| new.iter().all(|it| it.name != before.name));
    found.extend(removed.map(|it| format!("container {} removed", it.name)));
    if found.len() == count && old != new {
        found.push("order of containers".to_owned());
    }
}

fn options(old: &ContainerOptions, new: &ContainerOptions, changes: &mut Vec<String>) {
    for (name, differs) in [
        ("container name", old.name != new.name),
        ("startup probe", old.startup_probe != new.startup_probe),
        (
            "readiness probe",
            old.readiness_probe != new.readiness_probe,
        ),
        ("liveness probe", old.liveness_probe != new.liveness_probe),
        (
            "hooks",
            old.post_start != new.post_start || old.pre_stop != new.pre_stop,
        ),
        ("env sources", old.env_from != new.env_from),
        ("task volume mounts", old.volume_mounts != new.volume_mounts),
        ("named ports", old.ports != new.ports),
    ] {
        changes.extend(differs.then(|| name.to_owned()));
    }
}

/// Lists the addresses of the routes that were added or changed, and of those that were removed.
fn routes(previous: &ServiceSpec, spec: &ServiceSpec, changes: &mut Vec<String>) {
    let old = previous.routes();
    let new = spec.routes();
    let changed = new.iter().filter(|route| !old.contains(route));
    let mut names: Vec<String> = changed.map(HttpRoute::address).collect();
    let kept: Vec<String> = new.iter().map(HttpRoute::address).collect();
    let all = old.iter().map(HttpRoute::address);
    let removed = all.filter(|address| !kept.contains(address));
    names.extend(removed.map(|address| format!("-{address}")));
    if !names.is_empty() {
        changes.push(format!("routes {}", names.join(",")));
    } else if previous.listed_routes() != spec.listed_routes() {
        changes.push("order of routes".to_owned());
    }
}

fn container(old: &ContainerSpec, new: &ContainerSpec, changes: &mut Vec<String>) {
    if old.image != new.image {
        changes.push(format!("image {} to {}", old.image, new.image));
    }
    environment(&old.env, &new.env, changes);
    let mut rest = old.clone();
    rest.image.clone_from(&new.image);
    rest.env.clone_from(&new.env);
    for (name, differs) in [
        (
            "command",
            old.command != new.command || old.args != new.args,
        ),
        ("mounts", old.mounts != new.mounts),
        ("secrets", old.secrets != new.secrets),
        ("configs", old.configs != new.configs),
        ("health check", old.healthcheck != new.healthcheck),
        ("container labels", old.labels != new.labels),
    ] {
        if differs {
            changes.push(name.to_owned());
        }
    }
    rest.command.clone_from(&new.command);
    rest.args.clone_from(&new.args);
    rest.mounts.clone_from(&new.mounts);
    rest.secrets.clone_from(&new.secrets);
    rest.configs.clone_from(&new.configs);
    rest.healthcheck.clone_from(&new.healthcheck);
    rest.labels.clone_from(&new.labels);
    if rest != *new {
        changes.push("other container settings".to_owned());
    }
}

/// Lists only the names of changed variables, because values may be secret.
fn environment(old: &[String], new: &[String], changes: &mut Vec<String>) {
    let name = |entry: &String| entry.split('=').next().unwrap_or(entry).to_owned();
    let mut names: Vec<String> = new
        .iter()
        .filter(|entry| !old.contains(entry))
        .map(name)
        .collect();
    let kept: Vec<String> = new.iter().map(name).collect();
    let removed = old.iter().map(name).filter(|name| !kept.contains(name));
    names.extend(removed.map(|name| format!("-{name}")));
    if !names.is_empty() {
        changes.push(format!("env {}", names.join(",")));
    } else if old != new {
        changes.push("order of env".to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Mode;
    use crate::service::Replicated;

    #[test]
    fn differences_are_named_without_secrets() {
        let mut previous = ServiceSpec::default();
        let container = &mut previous.task_template.container_spec;
        container.image = "web:1".to_owned();
        container.env = vec!["KEY=secret".to_owned(), "OLD=1".to_owned()];
        let mut spec = previous.clone();
        assert_eq!(differences(&previous, &spec), Vec::<String>::new());
        let container = &mut spec.task_template.container_spec;
        container.image = "web:2".to_owned();
        container.env = vec!["KEY=better".to_owned()];
        container.user = "nobody".to_owned();
        spec.mode = Mode::Replicated(Replicated { replicas: Some(3) });
        spec.labels.insert("a".to_owned(), "b".to_owned());
        assert_eq!(
            differences(&previous, &spec),
            [
                "image web:1 to web:2",
                "env KEY,-OLD",
                "other container settings",
                "replicas 1 to 3",
                "labels"
            ]
        );
    }

    #[test]
    fn routes_are_named_by_their_address() {
        let with = |routes: &[&str]| {
            let mut spec = ServiceSpec::default();
            let routes = routes.iter().map(|text| text.parse().unwrap());
            spec.swarmr.get_or_insert_default().routes = routes.collect();
            spec
        };
        let first = with(&["a.test=80", "b.test=80", "c.test=80"]);
        let second = with(&["a.test=80", "b.test=81", "c.test/api=80"]);
        assert_eq!(
            differences(&first, &second),
            ["routes b.test,c.test/api,-c.test"]
        );
        assert_eq!(
            differences(&ServiceSpec::default(), &with(&["a.test=80"])),
            ["routes a.test"]
        );
    }
}
