//! Translation of one container.

use serde_json::Value;
use swarmr_spec::ContainerSpec;
use swarmr_spec::extension::{ContainerOptions, ContainerRole, PullPolicy, TaskContainer};

use super::{Pod, absolute, ports, probes, resources, security, variables, volumes};
use crate::json::{strings, text};

pub(super) fn lower(pod: &Pod<'_>, container: &Value, role: ContainerRole) -> TaskContainer {
    let lifecycle = &container["lifecycle"];
    let probe = |name: &str| probes::probe(&container[name], container);
    let hooks = |name: &str| Vec::from_iter(probes::hook(&lifecycle[name], container));
    let mut lowered = TaskContainer {
        name: text(&container["name"]).to_owned(),
        role,
        container_spec: ContainerSpec {
            image: text(&container["image"]).to_owned(),
            command: strings(&container["command"]),
            args: strings(&container["args"]),
            dir: match text(&container["workingDir"]) {
                "" => String::new(),
                path => absolute(path),
            },
            stop_signal: text(&lifecycle["stopSignal"]).to_owned(),
            tty: container["tty"] == true,
            open_stdin: container["stdin"] == true,
            ..ContainerSpec::default()
        },
        resources: resources::requirements(container),
        options: ContainerOptions {
            startup_probe: probe("startupProbe"),
            readiness_probe: probe("readinessProbe"),
            liveness_probe: probe("livenessProbe"),
            post_start: hooks("postStart"),
            pre_stop: hooks("preStop"),
            ephemeral_storage_bytes: resources::ephemeral_storage_limit(container),
            ports: ports::named(pod.spec, container),
            pull_policy: Some(match text(&container["imagePullPolicy"]) {
                "Always" => PullPolicy::Always,
                "Never" => PullPolicy::Never,
                _ => PullPolicy::IfNotPresent,
            }),
            stdin_once: container["stdinOnce"] == true,
            variables: variables::of_container(pod.spec, container),
            ..ContainerOptions::default()
        },
        ..TaskContainer::default()
    };
    security::apply(pod, container, &mut lowered);
    volumes::mount(pod, container, &mut lowered);
    pod.account.mount(container, &mut lowered.options);
    lowered
}
