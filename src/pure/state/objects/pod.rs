//! The identity of a task as a Kubernetes pod: its name, UID, host name, annotations and node name.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use swarmr_spec::extension::EphemeralContainer;
use swarmr_spec::kubernetes::{Workload, WorkloadKind, uid};
use swarmr_spec::namespace::short_name;
use swarmr_spec::service::Labels;
use swarmr_spec::template::ORDINAL;
use swarmr_spec::{ServiceSpec, TaskId};

use super::document::{CLAIMS, DocumentKey};
use super::node::Node;
use super::task::{Slot, Task};
use crate::{Feature, State};

/// The label and annotation that hold the slot of a pod of an indexed Job.
pub(super) const COMPLETION_INDEX: &str = "batch.kubernetes.io/job-completion-index";

/// Maximum length of a host name, and so of a generated name.
const NAME_LENGTH_MAX: usize = 63;
/// Number of characters of an ID in a generated name.
const ID_LENGTH: usize = 8;

/// What was set on one pod. `None` hides a label or an annotation of its template.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskMetadata {
    pub labels: BTreeMap<String, Option<String>>,
    pub annotations: BTreeMap<String, Option<String>>,
    /// In the order in which they were added. Needs format level 4.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ephemeral_containers: Vec<EphemeralContainer>,
}

/// Applies one map of a [`TaskMetadata`].
pub(super) fn overlay(values: &mut Labels, changes: &BTreeMap<String, Option<String>>) {
    for (key, value) in changes {
        match value {
            Some(value) => values.insert(key.clone(), value.clone()),
            None => values.remove(key),
        };
    }
}

/// Returns the name of the Job that represents a run of a CronJob.
pub fn run_job_name(workload: &Workload, run: u64) -> String {
    format!("{}-{run}", workload.name)
}

/// Returns the UID of the Job that represents a run of a CronJob.
pub fn run_job_uid(workload: &Workload, run: u64) -> String {
    uid(hash_128(&format!("{}/{run}", workload.uid)))
}

/// Returns 128 bits of the SHA-256 of `text`.
pub(crate) fn hash_128(text: &str) -> u128 {
    let hash = Sha256::digest(text);
    hash.iter()
        .take(16)
        .fold(0, |bits, byte| bits << 8 | u128::from(*byte))
}

/// Returns a StatefulSet's number for a slot.
pub(super) fn ordinal(slot: Slot) -> u64 {
    slot.number().unwrap_or(0).saturating_sub(1)
}

/// Returns the name of the Job that owns a task, followed by the task's index if it has one.
fn job_prefix(workload: &Workload, slot: Slot) -> (String, String) {
    let job = match (workload.kind, slot.run()) {
        (WorkloadKind::CronJob, Some(run)) => run_job_name(workload, run),
        _ => workload.name.clone(),
    };
    let index = workload.is_indexed().then(|| format!("-{slot}"));
    (job, index.unwrap_or_default())
}

/// Joins the two, and shortens `base` so that the result is a valid host name.
fn join_truncated(base: &str, suffix: &str) -> String {
    let max_length = NAME_LENGTH_MAX.saturating_sub(suffix.len());
    let mut name: String = dns_characters(base).take(max_length).collect();
    name.truncate(name.trim_end_matches(['-', '.']).len());
    name + suffix
}

pub(crate) fn dns_characters(name: &str) -> impl Iterator<Item = char> {
    name.chars().map(|char| {
        if char.is_ascii_alphanumeric() || char == '.' {
            char.to_ascii_lowercase()
        } else {
            '-'
        }
    })
}

/// Returns a dash and the start of an ID, which is the part that varies among a service's tasks.
fn id_suffix(id: impl std::fmt::Display) -> String {
    let mut suffix = format!("-{id}");
    suffix.truncate(1 + ID_LENGTH);
    suffix
}

impl State {
    /// Returns whether a paused node gets new tasks of a spec. DaemonSets tolerate a cordon.
    pub fn tolerates_pause(&self, spec: &ServiceSpec) -> bool {
        spec.is_workload_of(WorkloadKind::DaemonSet)
            && self.supports(Feature::DaemonSetsOnPausedNodes)
    }

    /// Returns the workload in the spec that a task runs.
    pub fn workload_of(&self, task: &Task) -> Option<&Workload> {
        self.spec_of(task)?.workload()
    }

    /// Returns the name of a task's pod. The tasks of one slot of a StatefulSet share theirs.
    pub fn pod_name(&self, task: &Task) -> String {
        let id = id_suffix(task.id);
        let Some(workload) = self.workload_of(task) else {
            let service = self.service_or_departed(task.service);
            let name = service.map_or("task", |it| it.name());
            return join_truncated(short_name(self.namespace_of(name), name), &id);
        };
        match workload.kind {
            WorkloadKind::Pod => workload.name.clone(),
            WorkloadKind::StatefulSet => format!("{}-{}", workload.name, ordinal(task.slot)),
            WorkloadKind::Deployment => join_truncated(
                &format!("{}-{}", workload.name, workload.template_hash),
                &id,
            ),
            WorkloadKind::DaemonSet => join_truncated(&workload.name, &id),
            WorkloadKind::Job | WorkloadKind::CronJob => {
                let (job, index) = job_prefix(workload, task.slot);
                join_truncated(&job, &format!("{index}{id}"))
            }
        }
    }

    /// Returns the UID of a task's pod: the task's ID, unless the pod is a document of its own.
    pub fn pod_uid(&self, task: &Task) -> String {
        match self
            .workload_of(task)
            .filter(|it| it.kind == WorkloadKind::Pod)
        {
            Some(pod) => pod.uid.clone(),
            None => uid(task.id.bits()),
        }
    }

    pub fn pod_hostname(&self, task: &Task) -> String {
        match self.workload_of(task) {
            Some(it) if it.kind == WorkloadKind::StatefulSet => {
                join_truncated(&it.name, &format!("-{}", ordinal(task.slot)))
            }
            Some(it) if !it.hostname.is_empty() => it.hostname.clone(),
            Some(it) if it.is_indexed() => {
                let (job, index) = job_prefix(it, task.slot);
                join_truncated(&job, &index)
            }
            _ => join_truncated(&self.pod_name(task), ""),
        }
    }

    pub fn pod_annotations(&self, task: &Task) -> Labels {
        let mut annotations = Labels::new();
        if let Some(own) = self.workload_of(task) {
            // The annotations of a bare pod change without a new task.
            let service = self.service_or_departed(task.service);
            let current = service.and_then(|it| it.spec.workload());
            let source = current
                .filter(|it| it.kind == WorkloadKind::Pod)
                .unwrap_or(own);
            annotations.clone_from(&source.annotations);
            if own.is_indexed() {
                annotations.insert(COMPLETION_INDEX.to_owned(), task.slot.to_string());
            }
        }
        if let Some(metadata) = self.task_metadata(task.id) {
            overlay(&mut annotations, &metadata.annotations);
        }
        annotations
    }

    pub fn task_metadata(&self, id: TaskId) -> Option<&Arc<TaskMetadata>> {
        self.task_metadata.get(&id)
    }

    pub fn ephemeral_containers(&self, id: TaskId) -> &[EphemeralContainer] {
        self.task_metadata(id)
            .map_or(&[], |it| &it.ephemeral_containers)
    }

    /// Returns a task of a removed StatefulSet that has the same pod name as `task`, and has not stopped.
    pub fn departed_namesake(&self, task: &Task) -> Option<&Arc<Task>> {
        let workload = self
            .workload_of(task)
            .filter(|it| it.kind == WorkloadKind::StatefulSet)?;
        let namespace = self.namespace_of_service(task.service);
        let namesakes = self.departed.values().filter(|service| {
            let other = service.spec.workload();
            other.is_some_and(|it| (it.kind, &it.name) == (workload.kind, &workload.name))
                && self.namespace_of(service.name()) == namespace
        });
        let mut tasks = namesakes.flat_map(|service| self.tasks_of(service.id));
        tasks.find(|it| it.slot == task.slot && it.service != task.service && it.occupies_node())
    }

    /// Returns the name of a PersistentVolumeClaim that a task needs, and that does not exist, waits
    /// for a PersistentVolume or is being deleted.
    pub fn missing_claim(&self, task: &Task) -> Option<String> {
        let claims = self.workload_of(task)?.claims.iter();
        let mut claims = claims.map(|it| it.replace(ORDINAL, &ordinal(task.slot).to_string()));
        let namespace = self.namespace_of_service(task.service);
        claims.find(|name| {
            let claim = self.document(&DocumentKey::new(CLAIMS, namespace, name));
            claim.is_none_or(|it| it.content.deleting || self.is_unbound(it))
        })
    }

    /// Returns a node's name in the Kubernetes API, which is its host name in lower case. If several
    /// nodes have that name, the oldest one that has not left keeps it, and the others add their IDs.
    pub fn kubernetes_node_name(&self, node: &Node) -> String {
        let name: String = dns_characters(&node.description.hostname).collect();
        let rank = |it: &Node| (it.status.has_left(), it.meta.created_at, it.id);
        let is_taken = self
            .nodes_with_dns_name(&name)
            .into_iter()
            .any(|other| rank(other) < rank(node));
        match (name.is_empty(), is_taken) {
            (true, _) => join_truncated("node", &id_suffix(node.id)),
            (false, true) => name + &id_suffix(node.id),
            (false, false) => name,
        }
    }

    /// Reverses [`Self::kubernetes_node_name`].
    pub fn kubernetes_node(&self, name: &str) -> Option<&Arc<Node>> {
        let without_id = name.rsplit_once('-').map_or("", |(host, _)| host);
        [name, without_id, ""]
            .into_iter()
            .flat_map(|host| self.nodes_with_dns_name(host))
            .filter(|node| self.kubernetes_node_name(node) == name)
            .min_by_key(|node| node.id)
    }
}
