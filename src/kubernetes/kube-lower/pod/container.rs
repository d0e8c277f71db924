//! Translation of one container.

use swarmr_kube_model::k8s;
use swarmr_spec::ContainerSpec;
use swarmr_spec::extension::{ContainerOptions, ContainerRole, PullPolicy, TaskContainer};

use super::{Pod, absolute, ports, probes, resources, security, variables, volumes};

pub(super) fn lower(
    pod: &Pod<'_>,
    container: k8s::Container<'_>,
    role: ContainerRole,
) -> TaskContainer {
    let lifecycle = container.lifecycle();
    let probe = |probe| probes::probe(probe, container);
    let hooks = |handler| Vec::from_iter(probes::hook(handler, container));
    let mut lowered = TaskContainer {
        name: container.name().to_owned(),
        role,
        container_spec: ContainerSpec {
            image: container.image().to_owned(),
            command: container.command().to_strings(),
            args: container.args().to_strings(),
            dir: match container.working_dir() {
                "" => String::new(),
                path => absolute(path),
            },
            stop_signal: lifecycle.stop_signal().unwrap_or_default().to_owned(),
            tty: container.tty(),
            open_stdin: container.stdin(),
            ..ContainerSpec::default()
        },
        resources: resources::requirements(container),
        options: ContainerOptions {
            startup_probe: probe(container.startup_probe()),
            readiness_probe: probe(container.readiness_probe()),
            liveness_probe: probe(container.liveness_probe()),
            post_start: hooks(lifecycle.post_start()),
            pre_stop: hooks(lifecycle.pre_stop()),
            ephemeral_storage_bytes: resources::ephemeral_storage_limit(container),
            ports: ports::named(pod.spec, container),
            pull_policy: Some(match container.image_pull_policy() {
                "Always" => PullPolicy::Always,
                "Never" => PullPolicy::Never,
                _ => PullPolicy::IfNotPresent,
            }),
            stdin_once: container.stdin_once(),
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
