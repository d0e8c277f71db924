//! The tasks and documents that appear as pods, by name and by change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_kube_model::Kind;
use swarmr_spec::id::ID_LENGTH;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{ServiceId, ServiceSpec, TaskId, Timestamp};
use swarmr_state::objects::task::{DesiredState, TaskState, Waiting};
use swarmr_state::{Document, Service, State, Task};

use super::template::Template;
use crate::delta::Delta;
use crate::json;
use crate::workload::job::shown_runs;

/// A pod: a task, a document, or both.
#[derive(Clone)]
pub(crate) struct Pod<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) name: String,
    pub(crate) task: Option<&'a Arc<Task>>,
    pub(crate) document: Option<&'a Document>,
}

impl<'a> Pod<'a> {
    fn of_task(state: &'a State, namespace: &'a str, task: &'a Arc<Task>) -> Self {
        Self {
            namespace,
            name: state.pod_name(task),
            task: Some(task),
            document: None,
        }
    }

    fn of_document(state: &'a State, document: &'a Document) -> Self {
        let services = document.content.service.into_iter();
        let tasks = services.flat_map(|service| state.tasks_of(service));
        Self {
            namespace: &document.key.namespace,
            name: document.key.name.clone(),
            task: tasks.max_by_key(|task| task.meta.created_at),
            document: Some(document),
        }
    }

    /// Of several candidates for one name, the highest is shown. A terminating pod keeps its name
    /// until its successor may start.
    fn rank(&self) -> (u8, Option<(Timestamp, TaskId)>) {
        let class = match self.task.filter(|_| self.document.is_none()) {
            None => 3,
            Some(task) if task.desired == DesiredState::Running && task.occupies_node() => 2,
            Some(task) => u8::from(!task.is_wanted()),
        };
        (class, self.task.map(|it| (it.meta.created_at, it.id)))
    }
}

/// Returns whether Kubernetes would not have created the task's pod yet. The workload's events
/// give the reason.
pub(crate) fn is_withheld(task: &Task) -> bool {
    let is_early = matches!(
        task.waiting.as_deref(),
        Some(Waiting::Quota(_) | Waiting::Ordered(_) | Waiting::Recreate)
    );
    is_early && (task.node.is_none() || task.desired == DesiredState::Ready)
}

/// Decides which of a service's tasks are pods. Only jobs show their history.
struct Visibility {
    runs: BTreeSet<u64>,
}

impl Visibility {
    fn of(state: &State, service: &Service) -> Self {
        let runs = shown_runs(state, service).into_iter();
        Self {
            runs: runs.map(|run| run.number).collect(),
        }
    }

    fn shows(&self, task: &Task) -> bool {
        match task.status.state {
            _ if task.is_force_deleted => false,
            _ if !task.has_ended() => !is_withheld(task),
            TaskState::Complete | TaskState::Failed | TaskState::Rejected => {
                task.desired != DesiredState::Remove
                    && task.slot.run().is_some_and(|run| self.runs.contains(&run))
            }
            _ => false,
        }
    }
}

/// Returns whether the pods' names do not contain their task IDs, and so are reused.
fn has_fixed_names(spec: &ServiceSpec) -> bool {
    spec.is_workload_of(WorkloadKind::Pod) || spec.is_workload_of(WorkloadKind::StatefulSet)
}

pub(crate) fn visible_tasks<'a>(
    state: &'a State,
    service: &Service,
) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
    let visibility = Visibility::of(state, service);
    let tasks = state.tasks_of(service.id);
    tasks.filter(move |task| visibility.shows(task))
}

/// Orders pods by namespace and name, and keeps one of each name.
fn sort_and_dedup(mut pods: Vec<Pod<'_>>) -> Vec<Pod<'_>> {
    pods.sort_unstable_by(|a, b| {
        let by_name = (a.namespace, &a.name).cmp(&(b.namespace, &b.name));
        by_name.then_with(|| b.rank().cmp(&a.rank()))
    });
    pods.dedup_by(|a, b| a.namespace == b.namespace && a.name == b.name);
    pods
}

pub(crate) fn all<'a>(state: &'a State, scope: Option<&str>) -> Vec<Pod<'a>> {
    let documents = state.documents(Kind::Pod.key(), scope);
    let mut pods = Vec::from_iter(documents.map(|it| Pod::of_document(state, it)));
    let services = match scope {
        Some(namespace) => state.services_and_departed_in(namespace),
        None => state.services_and_departed().collect(),
    };
    for service in services {
        let namespace = state.namespace_of(service.name());
        pods.extend(visible_tasks(state, service).map(|it| Pod::of_task(state, namespace, it)));
    }
    sort_and_dedup(pods)
}

pub(crate) fn one<'a>(state: &'a State, namespace: &str, name: &str) -> Option<Pod<'a>> {
    let fixed = with_fixed_names(state, namespace, &BTreeSet::from([name.to_owned()]));
    (fixed.into_iter().next()).or_else(|| with_generated_name(state, namespace, name))
}

fn with_generated_name<'a>(state: &'a State, namespace: &str, name: &str) -> Option<Pod<'a>> {
    let (_, id_start) = name.rsplit_once('-')?;
    let lowest: TaskId = format!("{id_start:0<ID_LENGTH$}").parse().ok()?;
    state
        .services_that_may_own_pod(namespace, name)
        .into_iter()
        .find_map(|service| {
            let service_namespace =
                Some(state.namespace_of(service.name())).filter(|it| *it == namespace)?;
            let tasks = visible_tasks(state, service).skip_while(|task| task.id < lowest);
            let tasks = tasks.take_while(|task| task.id.to_string().starts_with(id_start));
            (tasks.map(|task| Pod::of_task(state, service_namespace, task)))
                .find(|pod| pod.name == name)
        })
}

/// Returns the bare pods and the pods of StatefulSets that have one of these names.
fn with_fixed_names<'a>(
    state: &'a State,
    namespace: &str,
    names: &BTreeSet<String>,
) -> Vec<Pod<'a>> {
    let mut pods = Vec::new();
    let mut bare = BTreeSet::new();
    let mut slots: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
    for name in names {
        if let Some(document) = json::document(state, Kind::Pod, namespace, name) {
            pods.push(Pod::of_document(state, document));
            continue;
        }
        bare.insert(name.as_str());
        if let Some((set, ordinal)) = name.rsplit_once('-')
            && let Ok(ordinal) = ordinal.parse::<u64>()
        {
            slots
                .entry(set)
                .or_default()
                .insert(ordinal.saturating_add(1));
        }
    }
    let owners = bare
        .iter()
        .flat_map(|name| state.services_that_may_own_pod(namespace, name));
    let owners = BTreeMap::from_iter(owners.map(|service| (service.id, service)));
    for service in owners.into_values() {
        let slots = match service.spec.workload() {
            Some(it) if it.kind == WorkloadKind::Pod && bare.contains(&*it.name) => None,
            Some(it) if it.kind == WorkloadKind::StatefulSet && slots.contains_key(&*it.name) => {
                slots.get(&*it.name)
            }
            _ => continue,
        };
        let service_namespace = state.namespace_of(service.name());
        if service_namespace == namespace {
            let tasks = visible_tasks(state, service).filter(|task| {
                slots.is_none_or(|slots| task.slot.number().is_some_and(|it| slots.contains(&it)))
            });
            let found = tasks.map(|task| Pod::of_task(state, service_namespace, task));
            pods.extend(found.filter(|pod| names.contains(&pod.name)));
        }
    }
    sort_and_dedup(pods)
}

/// Returns the tasks whose pods may have changed, each with the state that it is from.
pub(crate) fn affected_tasks<'a>(delta: &Delta<'a>) -> Vec<(&'a State, &'a Task)> {
    let mut tasks = delta.tasks();
    let mut services = BTreeSet::from_iter(delta.services().iter().map(|it| it.1.id));
    let cron_jobs = delta.documents(Kind::CronJob.key());
    services.extend(cron_jobs.iter().filter_map(|it| it.1.content.service));
    for id in services {
        // If the service is in only one state, all of its tasks have changed.
        let [Some(old), Some(new)] = delta.states().map(|it| it.service_or_departed(id)) else {
            continue;
        };
        let namespace = delta.after.namespace_of(new.name());
        let versions = changed_versions(old, new, namespace);
        let old_visibility = Visibility::of(delta.before, old);
        let new_visibility = Visibility::of(delta.after, new);
        if versions.is_empty() && old_visibility.runs == new_visibility.runs {
            continue;
        }
        for state in delta.states() {
            let affected = state.tasks_of(id).filter(|task| {
                versions.contains(&task.spec_version)
                    || old_visibility.shows(task) != new_visibility.shows(task)
            });
            tasks.extend(affected.map(|task| (state, &**task)));
        }
    }
    tasks
}

/// Returns the spec versions that were rewritten in a way that their pods show.
fn changed_versions(old: &Service, new: &Service, namespace: &str) -> BTreeSet<u64> {
    // Only the tasks of Swarm services and of bare pods follow their service's labels.
    let follows_service = match new.spec.workload() {
        None => old.spec.labels != new.spec.labels,
        Some(it) => it.kind == WorkloadKind::Pod && !Arc::ptr_eq(&old.spec, &new.spec),
    };
    let changes_owner = old.spec.is_orphaned() != new.spec.is_orphaned();
    let visible = |spec: &'_ ServiceSpec| {
        let labels = spec.task_template.container_spec.labels.clone();
        (Template::of_tasks(spec, namespace), labels)
    };
    let changed = new.specs.iter().filter(|(version, spec)| {
        let previous = old.spec_at(**version).filter(|it| !Arc::ptr_eq(it, spec));
        changes_owner
            || follows_service
            || previous.is_some_and(|previous| visible(previous) != visible(spec))
    });
    changed.map(|(version, _)| *version).collect()
}

/// Returns the pods that may have changed, as they are in each state.
pub(crate) fn candidates<'a>(delta: &Delta<'a>) -> Vec<[Option<Pod<'a>>; 2]> {
    let mut fixed: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let mut generated: BTreeMap<ServiceId, BTreeSet<TaskId>> = BTreeMap::new();
    for (_, document) in delta.documents(Kind::Pod.key()) {
        let names = fixed.entry(&document.key.namespace).or_default();
        names.insert(document.key.name.clone());
    }
    for (state, task) in affected_tasks(delta) {
        if state.spec_of(task).is_some_and(|it| has_fixed_names(it)) {
            let names = fixed.entry(state.namespace_of_service(task.service));
            names.or_default().insert(state.pod_name(task));
        } else {
            generated.entry(task.service).or_default().insert(task.id);
        }
    }
    let mut pairs: BTreeMap<(&str, String), [Option<Pod<'a>>; 2]> = BTreeMap::new();
    for (side, state) in delta.states().into_iter().enumerate() {
        let mut pods = Vec::new();
        for (namespace, names) in &fixed {
            pods.extend(with_fixed_names(state, namespace, names));
        }
        for (service, tasks) in &generated {
            let Some(service) = state.service_or_departed(*service) else {
                continue;
            };
            let namespace = state.namespace_of(service.name());
            let visibility = Visibility::of(state, service);
            let tasks = tasks.iter().filter_map(|id| state.task(*id));
            let visible = tasks.filter(|task| visibility.shows(task));
            pods.extend(visible.map(|task| Pod::of_task(state, namespace, task)));
        }
        for pod in pods {
            let key = (pod.namespace, pod.name.clone());
            pairs.entry(key).or_default()[side] = Some(pod);
        }
    }
    pairs.into_values().collect()
}
