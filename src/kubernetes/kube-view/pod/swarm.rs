//! The pod template that describes a Swarm service's tasks.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_spec::extension::{ContainerRef, ContainerRole};
use swarmr_spec::namespace::short_name;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::service::{Labels, Protocol, PublishMode};
use swarmr_spec::{ContainerSpec, ServiceSpec};
use swarmr_state::objects::task_labels::{SHORT_NAME_LABEL, selectable_label};

use super::template::quantities;
use crate::json::compact;

/// Returns a service's labels, with the one that names it.
pub(crate) fn labels(spec: &ServiceSpec, namespace: &str) -> Labels {
    let mut labels = spec.labels.clone();
    let name = short_name(namespace, &spec.name);
    labels.insert(SHORT_NAME_LABEL.to_owned(), name.to_owned());
    let (key, value) = selectable_label(name);
    labels.insert(key.to_owned(), value);
    labels
}

pub(super) fn template(spec: &ServiceSpec, namespace: &str) -> Value {
    let main = spec.main_container();
    let restart = spec
        .task_template
        .restart_policy
        .clone()
        .unwrap_or_default();
    let mut pod = json!({
        "restartPolicy": match restart.condition() {
            RestartCondition::None => "Never",
            RestartCondition::Any if !spec.mode.is_job() => "Always",
            _ => "OnFailure",
        },
        "terminationGracePeriodSeconds": main.spec.stop_grace_period().to_std().as_secs(),
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
    });
    let mut editor = k8s::PodSpec::edit(&mut pod);
    editor
        .host_network()
        .set_unless_empty(spec.networks().iter().any(|it| it.target == "host"));
    for init in spec.inheriting_init_containers() {
        let container = process(&init.name, &init.container(main.spec));
        editor.init_containers().push(container);
    }
    for native in spec.containers() {
        let mut container = container(spec, native);
        if native.role == ContainerRole::Sidecar {
            k8s::Container::edit(&mut container)
                .restart_policy()
                .set("Always");
        }
        match native.role {
            ContainerRole::Init | ContainerRole::Sidecar => {
                editor.init_containers().push(container)
            }
            ContainerRole::Main | ContainerRole::Peer => editor.containers().push(container),
        }
    }
    let mut labels = labels(spec, namespace);
    let container_labels = main
        .spec
        .labels
        .iter()
        .filter(|it| it.0 != SHORT_NAME_LABEL);
    labels.extend(container_labels.map(|(key, value)| (key.clone(), value.clone())));
    json!({"metadata": {"labels": labels}, "spec": pod})
}

fn process(name: &str, spec: &ContainerSpec) -> Value {
    let env = spec.env.iter().map(|it| {
        let (name, value) = it.split_once('=').unwrap_or((it, ""));
        compact(json!({"name": name, "value": value}), &[])
    });
    let container = json!({
        "name": name,
        "image": spec.image,
        "command": spec.command,
        "args": spec.args,
        "workingDir": spec.dir,
        "env": Value::from_iter(env),
        "stdin": spec.open_stdin,
        "tty": spec.tty,
    });
    compact(container, &[])
}

fn container(spec: &ServiceSpec, native: ContainerRef<'_>) -> Value {
    let mut container = process(native.name, native.spec);
    let mut editor = k8s::Container::edit(&mut container);
    for (bound, resource, amount) in quantities(native) {
        editor.resources().list(bound).insert(resource, amount);
    }
    let mut ports = BTreeMap::new();
    let is_main = native.role == ContainerRole::Main;
    for port in spec.ports().iter().filter(|_| is_main) {
        let on_host = (port.publish_mode == PublishMode::Host).then_some(port.published_port);
        ports.insert((port.target_port, port.protocol), (&port.name, on_host));
    }
    for port in &native.options.ports {
        let entry = ports.entry((port.port, port.protocol));
        entry.or_insert((&port.name, None)).0 = &port.name;
    }
    for ((port, protocol), (name, on_host)) in ports {
        let port = json!({
            "name": name,
            "containerPort": port,
            "hostPort": on_host,
            "protocol": protocol_name(protocol),
        });
        editor.ports().push(compact(port, &[]));
    }
    container
}

pub(crate) const fn protocol_name(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "TCP",
        Protocol::Udp => "UDP",
        Protocol::Sctp => "SCTP",
    }
}
