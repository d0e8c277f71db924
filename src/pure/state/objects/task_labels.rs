//! The labels by which selector services, network policies and Kubernetes clients select tasks.

use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::namespace::short_name;
use swarmr_spec::selector::LabelSelector;
use swarmr_spec::service::Labels;

use super::pod::{
    COMPLETION_INDEX, TaskMetadata, hash_128, ordinal, overlay, run_job_name, run_job_uid,
};
use super::service::Service;
use super::task::{Slot, Task};
use crate::State;

/// The label of a Swarm service's tasks that holds the service's name.
const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";
/// The same without the namespace's prefix.
pub const SHORT_NAME_LABEL: &str = "swarmr.io/service";
/// Stands in for it in lists of pods, if the name is longer than the value of a Kubernetes label may be.
const NAME_HASH_LABEL: &str = "swarmr.io/service-hash";
const LABEL_VALUE_LENGTH_MAX: usize = 63;

const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
const POD_INDEX: &str = "apps.kubernetes.io/pod-index";
const JOB_NAME: &str = "batch.kubernetes.io/job-name";
const LEGACY_JOB_NAME: &str = "job-name";
const JOB_UID: &str = "batch.kubernetes.io/controller-uid";
const LEGACY_JOB_UID: &str = "controller-uid";

/// Returns the label by which Kubernetes clients can select the tasks of a Swarm service.
pub fn selectable_label(short_name: &str) -> (&'static str, String) {
    hash_label(short_name).unwrap_or_else(|| (SHORT_NAME_LABEL, short_name.to_owned()))
}

fn hash_label(short_name: &str) -> Option<(&'static str, String)> {
    (short_name.len() > LABEL_VALUE_LENGTH_MAX)
        .then(|| (NAME_HASH_LABEL, format!("{:032x}", hash_128(short_name))))
}

/// The labels of one task, or those that all tasks of a spec share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TaskLabels<'a> {
    /// The service's newest spec.
    pub(crate) current: &'a ServiceSpec,
    /// The spec that the tasks run.
    pub(crate) spec: &'a ServiceSpec,
    short_name: &'a str,
    slot: Option<Slot>,
    metadata: Option<&'a TaskMetadata>,
}

impl<'a> TaskLabels<'a> {
    pub(crate) fn satisfy(self, selector: &LabelSelector) -> bool {
        let generated = self.generated();
        selector.matches(|key| {
            if let Some(value) = self.metadata.and_then(|it| it.labels.get(key)) {
                return value.as_deref();
            }
            let own = generated.iter().find(|it| it.0 == key);
            own.map(|it| it.1.as_str()).or_else(|| self.shared(key))
        })
    }

    fn shared(self, key: &str) -> Option<&'a str> {
        let mut names = self.names().into_iter().flatten();
        let name = names.find(|it| it.0 == key).map(|it| it.1);
        let mut sources = self.sources().into_iter().rev().flatten();
        name.or_else(|| sources.find_map(|it| it.get(key)).map(String::as_str))
    }

    pub(crate) fn in_first_slot(self) -> Self {
        Self {
            slot: Some(Slot::Replica(1)),
            ..self
        }
    }

    pub(crate) fn all(self) -> Labels {
        let sources = self.sources().into_iter().flatten();
        let mut labels: Labels = sources
            .flatten()
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let names = self
            .names()
            .into_iter()
            .flatten()
            .map(|(key, name)| (key, name.to_owned()));
        let hash = self.names().and_then(|_| hash_label(self.short_name));
        labels.extend(
            names
                .chain(self.generated())
                .chain(hash)
                .map(|(key, value)| (key.to_owned(), value)),
        );
        if let Some(metadata) = self.metadata {
            overlay(&mut labels, &metadata.labels);
        }
        labels
    }

    /// Returns the labels of the service and then those of the main container, as far as they apply.
    fn sources(self) -> [Option<&'a Labels>; 2] {
        let one_off = self.current.one_off();
        let service = one_off.map_or(&self.current.labels, |one_off| &one_off.labels);
        let own = &self.spec.task_template.container_spec.labels;
        match self.spec.workload().map(|it| it.kind) {
            None => [Some(service), Some(own)],
            Some(WorkloadKind::Pod) => [Some(service), None],
            Some(_) => [None, Some(own)],
        }
    }

    fn names(self) -> Option<[(&'static str, &'a str); 2]> {
        let names = [
            (SERVICE_NAME_LABEL, self.current.original_name()),
            (SHORT_NAME_LABEL, self.short_name),
        ];
        self.spec.semantics().has_name_labels.then_some(names)
    }

    /// Returns the labels that Kubernetes' controllers give to each pod.
    fn generated(self) -> Vec<(&'static str, String)> {
        let (Some(workload), Some(slot)) = (self.spec.workload(), self.slot) else {
            return Vec::new();
        };
        let mut labels = match (workload.kind, slot.run()) {
            (WorkloadKind::StatefulSet, _) => vec![
                (POD_NAME, format!("{}-{}", workload.name, ordinal(slot))),
                (POD_INDEX, ordinal(slot).to_string()),
            ],
            (WorkloadKind::CronJob, Some(run)) => {
                let name = run_job_name(workload, run);
                let uid = run_job_uid(workload, run);
                vec![
                    (JOB_NAME, name.clone()),
                    (LEGACY_JOB_NAME, name),
                    (JOB_UID, uid.clone()),
                    (LEGACY_JOB_UID, uid),
                ]
            }
            _ => Vec::new(),
        };
        labels.extend(
            workload
                .is_indexed()
                .then(|| (COMPLETION_INDEX, slot.to_string())),
        );
        labels
    }
}

/// Returns the part of a label's value that is the same in all slots, if there is one.
pub(crate) fn shared_part<'a>(key: &str, value: &'a str) -> Option<&'a str> {
    match key {
        POD_NAME => Some(value.rsplit_once('-').map_or(value, |(set, _)| set)),
        POD_INDEX | COMPLETION_INDEX | JOB_NAME | LEGACY_JOB_NAME | JOB_UID | LEGACY_JOB_UID => {
            None
        }
        _ => Some(value),
    }
}

/// Returns whether the labels of a spec's tasks depend on their slots.
fn has_generated_labels(spec: &ServiceSpec) -> bool {
    spec.workload().is_some_and(|it| {
        it.is_indexed() || matches!(it.kind, WorkloadKind::StatefulSet | WorkloadKind::CronJob)
    })
}

impl State {
    /// Returns the labels that selectors see on a task.
    pub fn pod_labels(&self, task: &Task) -> Labels {
        self.task_labels(task)
            .map(TaskLabels::all)
            .unwrap_or_default()
    }

    /// Returns whether a task's labels match. The caller compares the namespaces.
    pub fn selects(&self, selector: &LabelSelector, task: &Task) -> bool {
        self.task_labels(task)
            .is_some_and(|it| it.satisfy(selector))
    }

    /// Like [`Self::selects`], if the task had this metadata.
    pub fn would_select(
        &self,
        selector: &LabelSelector,
        task: &Task,
        metadata: &TaskMetadata,
    ) -> bool {
        let metadata = Some(metadata);
        self.task_labels(task)
            .is_some_and(|labels| TaskLabels { metadata, ..labels }.satisfy(selector))
    }

    pub(crate) fn task_labels(&self, task: &Task) -> Option<TaskLabels<'_>> {
        let service = self.service_or_departed(task.service)?;
        Some(TaskLabels {
            slot: Some(task.slot),
            metadata: self.task_metadata(task.id).map(AsRef::as_ref),
            ..self.spec_labels(&service.spec, service.spec_at(task.spec_version)?)
        })
    }

    /// Returns the labels that the tasks of `spec` share while their service's spec is `current`.
    pub(crate) fn spec_labels<'a>(
        &self,
        current: &'a ServiceSpec,
        spec: &'a ServiceSpec,
    ) -> TaskLabels<'a> {
        let short_name = short_name(self.namespace_of(&current.name), current.original_name());
        TaskLabels {
            current,
            spec,
            short_name,
            slot: None,
            metadata: None,
        }
    }

    /// Returns the labels of each stored spec of a service, and of each task that occupies a node and
    /// has labels of its own.
    pub(crate) fn possible_labels<'a>(
        &'a self,
        service: &'a Service,
    ) -> impl Iterator<Item = TaskLabels<'a>> {
        let shared = service
            .specs
            .values()
            .map(|spec| self.spec_labels(&service.spec, spec));
        let may_differ = has_generated_labels(&service.spec) || !self.task_metadata.is_empty();
        let tasks = may_differ
            .then(|| self.tasks_of(service.id))
            .into_iter()
            .flatten();
        let own =
            tasks.filter(move |task| task.occupies_node() && self.has_own_labels(service, task));
        shared.chain(own.filter_map(|task| self.task_labels(task)))
    }

    pub(crate) fn has_own_labels(&self, service: &Service, task: &Task) -> bool {
        self.task_metadata.contains_key(&task.id)
            || (service.spec.is_workload()
                && service
                    .spec_at(task.spec_version)
                    .is_some_and(|it| has_generated_labels(it)))
    }
}
