//! Groups of tasks that have the same labels, so that a selector is evaluated once for each group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::selector::LabelSelector;
use swarmr_spec::{ServiceId, ServiceSpec};

use crate::State;
use crate::objects::task::Task;
use crate::store::difference::between;

/// Placed, unfinished tasks of one spec that no selector can distinguish. It is never empty.
pub(super) struct LabelGroup<'a> {
    state: &'a State,
    pub(super) service: ServiceId,
    pub(super) namespace: &'a str,
    pub(super) spec: &'a ServiceSpec,
    pub(super) tasks: Vec<&'a Task>,
}

impl LabelGroup<'_> {
    pub(super) fn satisfies(&self, selector: &LabelSelector) -> bool {
        let first = self.tasks.first();
        first.is_some_and(|task| self.state.selects(selector, task))
    }
}

impl State {
    /// Groups the tasks of these services.
    pub(super) fn label_groups(
        &self,
        services: impl Iterator<Item = ServiceId>,
    ) -> Vec<LabelGroup<'_>> {
        self.group_by_labels(services.flat_map(|id| self.tasks_of(id)))
    }

    /// Groups the tasks of `services` that a selector may match now although it did not in `old`.
    pub(super) fn changed_label_groups<'a>(
        &'a self,
        old: &'a Self,
        services: &BTreeSet<ServiceId>,
    ) -> Vec<LabelGroup<'a>> {
        let respecified = self
            .changed_services(old)
            .chain(between(&old.departed, &self.departed));
        let respecified = respecified.filter_map(|(before, after)| {
            let after = after?;
            before
                .is_none_or(|it| !Arc::ptr_eq(&it.spec, &after.spec))
                .then_some(after.id)
        });
        let respecified: BTreeSet<ServiceId> = respecified.collect();
        let changed = self.changed_tasks(old).into_iter().filter_map(|it| it.1);
        let tasks = changed.filter(|task| !respecified.contains(&task.service));
        let tasks = tasks.chain(respecified.iter().flat_map(|id| self.tasks_of(*id)));
        self.group_by_labels(tasks.filter(|task| services.contains(&task.service)))
    }

    fn group_by_labels<'a>(
        &'a self,
        tasks: impl Iterator<Item = &'a Arc<Task>>,
    ) -> Vec<LabelGroup<'a>> {
        let mut by_spec: BTreeMap<(ServiceId, u64), Vec<&Task>> = BTreeMap::new();
        for task in tasks.filter(|task| task.occupies_node()) {
            by_spec
                .entry((task.service, task.spec_version))
                .or_default()
                .push(task);
        }
        let mut groups = Vec::new();
        for ((id, version), tasks) in by_spec {
            let Some(service) = self.service_or_departed(id) else {
                continue;
            };
            let Some(spec) = service.spec_at(version) else {
                continue;
            };
            let namespace = self.namespace_of(service.name());
            let group = |tasks| LabelGroup {
                state: self,
                service: id,
                namespace,
                spec,
                tasks,
            };
            let is_labelled_alone = |task: &&Task| self.has_own_labels(service, task);
            let (individual, shared): (Vec<_>, Vec<_>) =
                tasks.into_iter().partition(is_labelled_alone);
            groups.extend((!shared.is_empty()).then(|| group(shared)));
            groups.extend(individual.into_iter().map(|task| group(vec![task])));
        }
        groups
    }
}
