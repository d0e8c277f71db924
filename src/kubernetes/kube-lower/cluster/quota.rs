//! ResourceQuotas. Limits on what pods use become the namespace's native quota, and limits on stored
//! objects are checked when one is written.

use serde_json::Value;
use swarmr_kube_model::k8s::{self, Bound};
pub(crate) use swarmr_kube_model::quota::Tracked;
use swarmr_kube_model::quota::{self, Demand, Excess};
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::ServiceSpec;
use swarmr_spec::namespace::{NamespaceSpec, Quota, QuotaResource};
use swarmr_spec::selector::{DNS_NAMESPACE, DNS_SERVICE};
use swarmr_state::{NamespaceUsage, State};

use super::namespace;
use crate::json::name_of;
use crate::lowering::Lowering;

const OF_PODS: [QuotaResource; 5] = [
    QuotaResource::Cpu,
    QuotaResource::Memory,
    QuotaResource::LimitCpu,
    QuotaResource::LimitMemory,
    QuotaResource::Tasks,
];

/// Refuses a write that takes a sum above a quota. One that does not raise it is always accepted.
pub(crate) fn admit(lowering: &mut Lowering<'_>, object: &Value) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    let exists = lowering.stored().is_some()
        || quota::built_in_name(lowering.resource.key()) == Some(&lowering.name);
    let can_grow = matches!(
        lowering.resource.kind,
        Kind::Service | Kind::PersistentVolumeClaim
    );
    // The API does not start without this Service, and an upgrade adds it under existing quotas.
    let is_new_dns = lowering.resource.kind == Kind::Service
        && namespace == DNS_NAMESPACE
        && lowering.name == DNS_SERVICE
        && !exists;
    if namespace.is_empty() || (exists && !can_grow) || is_new_dns {
        return Ok(());
    }
    for document in lowering.stored_documents(Kind::ResourceQuota.key(), &namespace) {
        let json = document.json();
        let hard = k8s::ResourceQuota::new(&json).spec().hard().iter();
        let excesses = hard.filter_map(|(key, limit)| excess(lowering, object, key, limit));
        let excesses = Vec::from_iter(excesses);
        if !excesses.is_empty() {
            return Err(lowering.forbidden(quota::exceeded(name_of(&json), &excesses)));
        }
    }
    Ok(())
}

/// Returns how the write of `object` exceeds one entry of a quota, if it does.
fn excess(
    lowering: &mut Lowering<'_>,
    object: &Value,
    key: &str,
    limit: k8s::Quantity<'_>,
) -> Option<Excess> {
    let Tracked::Documents {
        resource,
        class,
        measure,
    } = Tracked::of(key)
    else {
        return None;
    };
    if resource != lowering.resource.key() {
        return None;
    }
    let before = lowering
        .stored()
        .map_or(0, |it| measure.of(&it.json(), class));
    let more = Some(measure.of(object, class) - before).filter(|it| *it > 0)?;
    let namespace = lowering.namespace.clone();
    let documents = lowering.stored_documents(resource, &namespace).into_iter();
    let built_in = quota::built_in_name(resource);
    let others = documents.filter(|it| built_in != Some(&it.key.name));
    let used = measure.sum(others, |it| it.json(), class) + i64::from(built_in.is_some());
    (Some(used.saturating_add(more)) > limit.whole()).then(|| Excess {
        key: key.to_owned(),
        requested: measure.format(more),
        used: measure.format(used),
        limit: limit.as_str().to_owned(),
    })
}

/// Describes the quota that one more pod of `spec` would exceed.
pub(crate) fn exceeded_by_pod(state: &State, spec: &ServiceSpec) -> Option<String> {
    let wait = state.quota_wait(spec)?;
    let used = state.namespace_usage(&wait.namespace);
    let requested = NamespaceUsage::of_task(spec);
    let demand = |resource| {
        Some(Demand {
            resource,
            requested: requested.amount(resource)?,
            used: used.amount(resource)?,
        })
    };
    let mut quotas = state.documents(Kind::ResourceQuota.key(), Some(&wait.namespace));
    quotas
        .find_map(|it| quota::exceeded_by_pod(k8s::ResourceQuota::new(&it.json()), demand))
        .or_else(|| Some(demand(wait.resource)?.exceeded(&wait.namespace, wait.limit)))
}

/// Describes the requests and limits that a pod's containers lack for a quota to count them.
pub(crate) fn missing_resources(
    state: &State,
    namespace: &NamespaceSpec,
    pod: k8s::PodSpec<'_>,
) -> String {
    let entry = |key: &str| {
        let (bound, name) = match Tracked::of(key) {
            Tracked::Native(QuotaResource::Cpu) => (Bound::Request, "cpu"),
            Tracked::Native(QuotaResource::Memory) => (Bound::Request, "memory"),
            Tracked::Native(QuotaResource::LimitCpu) => (Bound::Limit, "cpu"),
            Tracked::Native(QuotaResource::LimitMemory) => (Bound::Limit, "memory"),
            _ => return None,
        };
        let is_missing = |it: &k8s::Container<'_>| {
            matches!(it.resources().list(bound).get(name).as_str(), "" | "0")
        };
        let mut names = Vec::from_iter(pod.all_containers().filter(is_missing).map(|it| it.name()));
        names.sort_unstable();
        (!names.is_empty()).then(|| format!("{key} for: {}", names.join(",")))
    };
    let mut quotas = state.documents(Kind::ResourceQuota.key(), Some(&namespace.name));
    let found = quotas.find_map(|document| {
        let json = document.json();
        let hard = k8s::ResourceQuota::new(&json).spec().hard().iter();
        let entries = Vec::from_iter(hard.filter_map(|(key, _)| entry(key)));
        (!entries.is_empty()).then_some((&document.key.name, entries))
    });
    let (name, mut entries) = found.unwrap_or_else(|| {
        let limited = OF_PODS
            .into_iter()
            .filter(|it| namespace.quota.limit(*it).is_some());
        let entries = limited.filter_map(|it| entry(&quota::native_key(it)));
        (&namespace.name, entries.collect())
    });
    entries.sort_unstable();
    format!("failed quota: {name}: must specify {}", entries.join("; "))
}

/// Returns the lowest limit that any of the quotas puts on a resource, in its native unit.
fn lowest(quotas: &[Value], resource: QuotaResource) -> Option<i64> {
    let limits = quotas
        .iter()
        .flat_map(|it| k8s::ResourceQuota::new(it).spec().hard().iter());
    limits
        .filter(|(key, _)| Tracked::of(key) == Tracked::Native(resource))
        .filter_map(|(_, it)| quota::native_limit(resource, it))
        .min()
}

/// Updates the native quota. A limit that swarmr's own API set stays until a ResourceQuota names it.
pub(crate) fn changed(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let name = lowering.namespace.clone();
    let Some(existing) = lowering.state.namespace(&name) else {
        return Ok(());
    };
    let versions = lowering.versions();
    let quotas = lowering.objects(Kind::ResourceQuota, &name);
    let mut spec = existing.spec.clone();
    for resource in OF_PODS
        .into_iter()
        .filter(|it| lowest(&versions, *it).is_some())
    {
        set(&mut spec.quota, resource, lowest(&quotas, resource));
    }
    namespace::put(lowering, spec, "spec.hard")
}

fn set(quota: &mut Quota, resource: QuotaResource, limit: Option<i64>) {
    match resource {
        QuotaResource::Cpu => quota.nano_cpus = limit,
        QuotaResource::Memory => quota.memory_bytes = limit,
        QuotaResource::LimitCpu => quota.limit_nano_cpus = limit,
        QuotaResource::LimitMemory => quota.limit_memory_bytes = limit,
        _ => quota.tasks = limit.map(i64::unsigned_abs),
    }
}
