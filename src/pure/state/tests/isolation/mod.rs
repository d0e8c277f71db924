//! Namespaces, quotas, selector services, network policies and tasks of several containers.

mod adoption;
mod kubernetes_services;
mod namespaces;
mod pods;
mod policies;
mod quotas;
mod restricted;
mod selector_routes;
mod selectors;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde_json::json;
use swarmr_spec::extension::{EnvSource, NamedPort, ValueRef};
use swarmr_spec::file::FileKind;
use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::{Protocol, ResourceRequirements, Resources};

use super::routing::{accepted, refused, update_spec};
use super::rules::create_network;
use super::*;
use crate::assignment::{Assignment, Stamp};
use crate::command::{Change, TaskReport};
use crate::objects::task::{ContainerStatus, TaskDetail, TaskState};

/// The ID of the overlay `back` in [`cluster`].
const BACK: u128 = 2;

/// Returns a cluster of two nodes with an overlay.
pub(super) fn cluster() -> Log {
    let mut log = Log::started();
    log.worker(2);
    accepted(create_network(&mut log, BACK, "back", "10.9.0.0/16"));
    log
}

/// Creates or updates a namespace. `quota` has the CLI's syntax.
pub(super) fn write_namespace(state: &State, name: &str, quota: &str) -> Op {
    let mut spec = NamespaceSpec {
        name: name.to_owned(),
        ..NamespaceSpec::default()
    };
    if !quota.is_empty() {
        spec.quota.set(quota).unwrap();
    }
    Op::WriteNamespace {
        version: state.namespace(name).map(|it| it.meta.version),
        spec: Box::new(spec),
    }
}

/// Returns a selector service on the overlay `back`.
pub(super) fn selector(name: &str, labels: &str, ports: &[&str]) -> SelectorServiceSpec {
    SelectorServiceSpec {
        name: name.to_owned(),
        selector: labels.parse().unwrap(),
        network: "back".to_owned(),
        ports: ports.iter().map(|it| it.parse().unwrap()).collect(),
        ..SelectorServiceSpec::default()
    }
}

pub(super) fn write_selector(state: &State, spec: SelectorServiceSpec) -> Op {
    Op::WriteSelectorService {
        version: state.selector_service(&spec.name).map(|it| it.meta.version),
        spec: Box::new(spec),
    }
}

/// Creates or updates a policy. A direction without rules is unrestricted.
pub(super) fn write_policy(
    state: &State,
    (name, labels): (&str, &str),
    ingress: &[&str],
    egress: &[&str],
) -> Op {
    let rules = |texts: &[&str]| {
        (!texts.is_empty()).then(|| texts.iter().map(|it| it.parse().unwrap()).collect())
    };
    Op::WriteNetworkPolicy {
        version: state.network_policy(name).map(|it| it.meta.version),
        spec: Box::new(NetworkPolicySpec {
            name: name.to_owned(),
            selector: labels.parse().unwrap(),
            ingress: rules(ingress),
            egress: rules(egress),
            ..NetworkPolicySpec::default()
        }),
    }
}

/// Returns a service on the overlay `back` with the label `app`.
pub(super) fn app(name: &str, label: &str) -> ServiceSpec {
    let mut spec = on_network(named(name), BACK);
    spec.labels.insert("app".to_owned(), label.to_owned());
    spec
}

pub(super) fn with_http_port(mut spec: ServiceSpec, port: u16) -> ServiceSpec {
    let extension = spec.swarmr.get_or_insert_default();
    extension.container.get_or_insert_default().ports = vec![NamedPort {
        name: "http".to_owned(),
        port,
        protocol: Protocol::Tcp,
        ..NamedPort::default()
    }];
    spec
}

pub(super) fn with_variable(mut spec: ServiceSpec, secret: &str) -> ServiceSpec {
    let extension = spec.swarmr.get_or_insert_default();
    extension.container.get_or_insert_default().env_from = vec![EnvSource {
        name: "PASSWORD".to_owned(),
        from: ValueRef {
            kind: FileKind::Secret,
            name: secret.to_owned(),
            ..ValueRef::default()
        },
        ..EnvSource::default()
    }];
    spec
}

pub(super) fn with_volume(mut spec: ServiceSpec, name: &str) -> ServiceSpec {
    let mount = json!({"Type": "volume", "Source": name, "Target": "/data"});
    spec.task_template.container_spec.mounts = vec![serde_json::from_value(mount).unwrap()];
    spec
}

pub(super) fn cpus(count: i64) -> Option<ResourceRequirements> {
    let resources = Resources {
        nano_cpus: count * 1_000_000_000,
        ..Resources::default()
    };
    Some(ResourceRequirements {
        reservations: Some(resources.clone()),
        limits: Some(resources),
        ..ResourceRequirements::default()
    })
}

pub(super) fn operator_in(namespace: &str) -> NamespaceRoles {
    NamespaceRoles([(namespace.to_owned(), ClientRole::Operator)].into())
}

/// Returns a report by the task's node.
pub(super) fn readiness(
    state: &State,
    (task, reached): (TaskId, TaskState),
    sequence: u64,
    ready: bool,
) -> Op {
    let detail = TaskDetail {
        sequence,
        ready,
        ..TaskDetail::default()
    };
    Op::Report(vec![TaskReport {
        node: state.task(task).and_then(|it| it.node).unwrap_or(node(1)),
        task,
        state: reached,
        at: state.clock(),
        message: String::new(),
        err: String::new(),
        container: Some(ContainerStatus {
            detail: Some(Box::new(detail)),
            ..ContainerStatus::default()
        }),
    }])
}

impl Log {
    fn namespace(&mut self, name: &str, quota: &str) -> Reply {
        self.apply(write_namespace(&self.state, name, quota))
    }

    fn selector(&mut self, spec: SelectorServiceSpec) -> Reply {
        self.apply(write_selector(&self.state, spec))
    }

    fn policy(&mut self, policy: (&str, &str), ingress: &[&str], egress: &[&str]) -> Reply {
        self.apply(write_policy(&self.state, policy, ingress, egress))
    }

    fn set_ready(&mut self, task: TaskId, sequence: u64, ready: bool) {
        let running = (task, TaskState::Running);
        self.apply(readiness(&self.state, running, sequence, ready));
    }

    /// Creates a service with one running task on node 1, and returns that task's address.
    fn start(&mut self, id: u128, spec: ServiceSpec) -> Ipv4Addr {
        accepted(self.create(id, spec));
        self.running(1, id, 1);
        self.state.task(task_of(id, 1)).unwrap().attachments[0].address
    }

    fn assigned(&self, to: u128) -> Assignment {
        let assignment = self
            .state
            .assignment(node(to), Stamp::default(), &BTreeSet::new());
        assignment.unwrap()
    }
}
