//! Namespace quotas, which bound the tasks that occupy nodes, including those that are stopping.

use swarmr_spec::namespace::Quota;
use swarmr_state::objects::task::Waiting;
use swarmr_state::{NamespaceUsage, Task};

use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::reconciler::ServiceReconciler;

/// Returns the quota that one more task of a spec version would exceed.
pub(crate) fn exceeded(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    version: u64,
) -> Option<Waiting> {
    exceeded_without(reconciler, capacity, version, [])
}

/// Like [`exceeded`], for the time when the service's tasks in `excluded` have stopped.
pub(crate) fn exceeded_without<'t>(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    version: u64,
    excluded: impl IntoIterator<Item = &'t Task>,
) -> Option<Waiting> {
    let state = reconciler.state;
    let service = reconciler.service;
    if !state.has_namespaces() {
        return None;
    }
    let namespace = state.namespace_of(service.name());
    let quota = &state.namespace(namespace)?.spec.quota;
    if *quota == Quota::default() {
        return None;
    }
    let mut used = capacity.namespace_usage(namespace);
    for task in excluded {
        let freed = NamespaceUsage::of_task(reconciler.spec_of(task));
        used.nano_cpus -= freed.nano_cpus;
        used.memory_bytes -= freed.memory_bytes;
        used.limit_nano_cpus -= freed.limit_nano_cpus;
        used.limit_memory_bytes -= freed.limit_memory_bytes;
        used.tasks -= freed.tasks;
    }
    let needed = NamespaceUsage::of_task(service.spec_at(version).unwrap_or(&service.spec));
    let wait = used.exceeded(&needed, quota)?.in_namespace(namespace);
    Some(Waiting::Quota(Box::new(wait)))
}
