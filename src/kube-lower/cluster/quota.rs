//! ResourceQuotas. Limits on what pods use become the namespace's native quota, and limits on stored
//! objects are checked when one is written.

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::namespace::{Quota, QuotaResource};

use super::namespace;
use crate::json::name_of;
use crate::lowering::Lowering;
use crate::pod::resources::nano_cpus;

const CLASS_INFIX: &str = ".storageclass.storage.k8s.io/";
const CLAIMS: &str = "persistentvolumeclaims";
const OF_PODS: [QuotaResource; 5] = [
    QuotaResource::Cpu,
    QuotaResource::Memory,
    QuotaResource::LimitCpu,
    QuotaResource::LimitMemory,
    QuotaResource::Tasks,
];

/// How a key of `spec.hard` is enforced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tracked<'a> {
    Native(QuotaResource),
    /// A sum over the documents of a resource, or only over the claims of one class.
    Documents {
        resource: &'a str,
        class: Option<&'a str>,
        measure: Measure,
    },
    /// Nothing that uses it can be created.
    Unused,
    Ignored,
    Unsupported,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Measure {
    Count,
    Storage,
    LoadBalancers,
    NodePorts,
}

impl<'a> Tracked<'a> {
    pub(crate) fn of(key: &'a str) -> Self {
        let (class, key) = match key.split_once(CLASS_INFIX) {
            Some((class, rest)) => (Some(class), rest),
            None => (None, key),
        };
        let documents = |resource, measure| Self::Documents {
            resource,
            class,
            measure,
        };
        match key {
            "requests.storage" => documents(CLAIMS, Measure::Storage),
            CLAIMS => documents(CLAIMS, Measure::Count),
            _ if class.is_some() => Self::Unsupported,
            "cpu" | "requests.cpu" => Self::Native(QuotaResource::Cpu),
            "memory" | "requests.memory" => Self::Native(QuotaResource::Memory),
            "limits.cpu" => Self::Native(QuotaResource::LimitCpu),
            "limits.memory" => Self::Native(QuotaResource::LimitMemory),
            "pods" | "count/pods" => Self::Native(QuotaResource::Tasks),
            "configmaps" | "resourcequotas" | "secrets" | "services" => {
                documents(key, Measure::Count)
            }
            "services.loadbalancers" => documents("services", Measure::LoadBalancers),
            "services.nodeports" => documents("services", Measure::NodePorts),
            "replicationcontrollers" => Self::Unused,
            "count/replicasets.apps" | "count/controllerrevisions.apps" => Self::Ignored,
            _ if key.ends_with("ephemeral-storage") => Self::Ignored,
            _ if key.contains("hugepages-") => Self::Unused,
            _ => match key.strip_prefix("count/") {
                Some(resource) => documents(resource, Measure::Count),
                None => Self::Unsupported,
            },
        }
    }
}

impl Measure {
    fn of(self, object: &Value) -> i64 {
        let service = k8s::Service::new(object).spec();
        match self {
            Self::Count => 1,
            Self::Storage => {
                let requests = k8s::PersistentVolumeClaim::new(object)
                    .spec()
                    .resources()
                    .requests();
                requests.get("storage").whole().unwrap_or(0)
            }
            Self::LoadBalancers => (service.type_() == "LoadBalancer").into(),
            Self::NodePorts => service
                .ports()
                .map(|it| i64::from(it.node_port().is_some()))
                .sum(),
        }
    }

    fn format(self, amount: i64) -> String {
        match self {
            Self::Storage => Quantity::from_bytes(amount).to_string(),
            _ => amount.to_string(),
        }
    }
}

/// Refuses a write that takes a sum above a quota. One that does not raise it is always accepted.
pub(crate) fn admit(lowering: &mut Lowering<'_>, object: &Value) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    let stored = lowering.stored();
    let can_grow = matches!(
        lowering.resource.kind,
        Kind::Service | Kind::PersistentVolumeClaim
    );
    if namespace.is_empty() || (stored.is_some() && !can_grow) {
        return Ok(());
    }
    for quota in lowering.stored_documents(Kind::ResourceQuota.key(), &namespace) {
        let quota = quota.json();
        for (key, limit) in k8s::ResourceQuota::new(&quota).spec().hard().iter() {
            let Tracked::Documents {
                resource,
                class,
                measure,
            } = Tracked::of(key)
            else {
                continue;
            };
            if resource != lowering.resource.key() {
                continue;
            }
            let amount = |it: &Value| match class {
                Some(class)
                    if k8s::PersistentVolumeClaim::new(it)
                        .spec()
                        .storage_class_name()
                        != Some(class) =>
                {
                    0
                }
                _ => measure.of(it),
            };
            let more = amount(object) - stored.map_or(0, |it| amount(&it.json()));
            if more <= 0 {
                continue;
            }
            let documents = lowering.stored_documents(resource, &namespace).into_iter();
            let is_plain_count = measure == Measure::Count && class.is_none();
            let amounts = documents.map(|it| {
                if is_plain_count {
                    1
                } else {
                    amount(&it.json())
                }
            });
            let used = amounts.fold(0, i64::saturating_add);
            if Some(used.saturating_add(more)) > limit.whole() {
                return Err(lowering.forbidden(format!(
                    "exceeded quota: {}, requested: {key}={}, used: {key}={}, limited: {key}={}",
                    name_of(&quota),
                    measure.format(more),
                    measure.format(used),
                    limit.as_str()
                )));
            }
        }
    }
    Ok(())
}

/// Returns the lowest limit that any of the quotas puts on a resource, in its native unit.
fn lowest(quotas: &[Value], resource: QuotaResource) -> Option<i64> {
    let limits = quotas
        .iter()
        .flat_map(|it| k8s::ResourceQuota::new(it).spec().hard().iter());
    let limits = limits.filter(|(key, _)| Tracked::of(key) == Tracked::Native(resource));
    let is_cpu = matches!(resource, QuotaResource::Cpu | QuotaResource::LimitCpu);
    limits
        .filter_map(|(_, it)| if is_cpu { nano_cpus(it) } else { it.whole() })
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
