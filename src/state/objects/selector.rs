//! Selector services, and the labels by which they and network policies select tasks.

use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::selector::{LabelSelector, SelectorServiceSpec};
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, ServiceSpec};

use super::meta::Meta;
use super::service::Service;
use super::task::Task;
use crate::State;

/// The label of every task that holds its service's name.
const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";

/// A stable name and address for the tasks with certain labels, identified by its name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SelectorService {
    pub meta: Meta,
    pub spec: SelectorServiceSpec,
    /// The overlay that the spec names.
    pub network: NetworkId,
    /// Its virtual IP. `None` if it is headless.
    pub address: Option<Ipv4Addr>,
    /// The allocated published port for each of the spec's ports.
    pub published: Vec<Option<u16>>,
}

impl SelectorService {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Returns the ports that it holds on every node.
    pub fn published_ports(&self) -> impl Iterator<Item = (Protocol, u16)> {
        let ports = self.spec.ports.iter().zip(&self.published);
        ports.filter_map(|(port, published)| Some((port.protocol, (*published)?)))
    }
}

/// The labels of the tasks that run `spec` while their service's spec is `current`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TaskLabels<'a> {
    pub(crate) current: &'a ServiceSpec,
    pub(crate) spec: &'a ServiceSpec,
}

impl<'a> TaskLabels<'a> {
    /// Returns the labels for each stored spec of a service.
    pub(crate) fn all_of(service: &'a Service) -> impl Iterator<Item = Self> {
        let current = &*service.spec;
        service.specs.values().map(|spec| Self { current, spec })
    }

    fn get(self, key: &str) -> Option<&'a str> {
        if key == SERVICE_NAME_LABEL {
            return Some(&self.current.name);
        }
        let own = self.spec.task_template.container_spec.labels.get(key);
        own.or_else(|| self.current.labels.get(key))
            .map(String::as_str)
    }

    pub(crate) fn satisfy(self, selector: &LabelSelector) -> bool {
        selector.matches(|key| self.get(key))
    }
}

impl State {
    pub fn selector_service(&self, name: &str) -> Option<&Arc<SelectorService>> {
        self.selector_services.get(name)
    }

    /// Returns all selector services, ordered by name.
    pub fn selector_services(&self) -> impl ExactSizeIterator<Item = &Arc<SelectorService>> {
        self.selector_services.values()
    }

    /// Returns a label of a task: its main container's, or else its service's current one.
    pub fn task_label<'a>(&'a self, task: &Task, key: &str) -> Option<&'a str> {
        self.task_labels(task)?.get(key)
    }

    /// Returns whether a task's labels match. The caller compares the namespaces.
    pub fn selects(&self, selector: &LabelSelector, task: &Task) -> bool {
        self.task_labels(task)
            .is_some_and(|it| it.satisfy(selector))
    }

    /// Returns whether a selector service sends connections to a task before it is ready.
    pub fn is_published_before_ready(&self, task: &Task) -> bool {
        self.selector_services().any(|it| {
            it.spec.publish_not_ready
                && self.namespace_of(it.name()) == self.namespace_of_service(task.service)
                && self.selects(&it.spec.selector, task)
        })
    }

    pub(crate) fn task_labels(&self, task: &Task) -> Option<TaskLabels<'_>> {
        let service = self.service_or_departed(task.service)?;
        Some(TaskLabels {
            current: &service.spec,
            spec: service.spec_at(task.spec_version)?,
        })
    }
}
