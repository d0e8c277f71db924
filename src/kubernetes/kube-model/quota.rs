//! The keys of a ResourceQuota, and Kubernetes' wording of quota errors, which tools match on.

use serde_json::Value;
use swarmr_spec::namespace::QuotaResource;

use crate::names::ROOT_CA;
use crate::quantity::Quantity;
use crate::{Kind, k8s};

const CLASS_INFIX: &str = ".storageclass.storage.k8s.io/";
const CLAIMS: &str = "persistentvolumeclaims";
const NANOS_PER_MILLI: i64 = 1_000_000;

/// How a key of `spec.hard` is enforced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tracked<'a> {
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
pub enum Measure {
    Count,
    Storage,
    LoadBalancers,
    NodePorts,
}

impl<'a> Tracked<'a> {
    pub fn of(key: &'a str) -> Self {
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
            "configmaps" | "replicationcontrollers" | "resourcequotas" | "secrets" | "services" => {
                documents(key, Measure::Count)
            }
            "services.loadbalancers" => documents("services", Measure::LoadBalancers),
            "services.nodeports" => documents("services", Measure::NodePorts),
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
    /// Returns how much an object uses. With a class, only the claims of that class use anything.
    pub fn of(self, object: &Value, class: Option<&str>) -> i64 {
        let service = k8s::Service::new(object).spec();
        let claim = k8s::PersistentVolumeClaim::new(object).spec();
        match self {
            _ if class.is_some() && claim.storage_class_name() != class => 0,
            Self::Count => 1,
            Self::Storage => (claim.resources().requests().get("storage").whole()).unwrap_or(0),
            Self::LoadBalancers => (service.type_() == "LoadBalancer").into(),
            Self::NodePorts => service
                .ports()
                .map(|it| i64::from(it.node_port().is_some()))
                .sum(),
        }
    }

    /// Returns how much some documents use. A plain count reads none of them.
    pub fn sum<T>(
        self,
        documents: impl Iterator<Item = T>,
        read: impl Fn(T) -> Value,
        class: Option<&str>,
    ) -> i64 {
        let is_plain_count = self == Self::Count && class.is_none();
        let amounts = documents.map(|it| {
            if is_plain_count {
                1
            } else {
                self.of(&read(it), class)
            }
        });
        amounts.fold(0, i64::saturating_add)
    }

    pub fn format(self, amount: i64) -> String {
        match self {
            Self::Storage => format_bytes(amount),
            _ => amount.to_string(),
        }
    }
}

/// Returns the object of a resource that every namespace has, also while it has no document.
pub fn built_in_name(resource: &str) -> Option<&'static str> {
    let built_in = [
        (Kind::ConfigMap, ROOT_CA),
        (Kind::ServiceAccount, "default"),
    ];
    let found = built_in.into_iter().find(|it| it.0.key() == resource);
    found.map(|it| it.1)
}

/// Formats bytes in the shorter of the binary and the decimal notation. A sum has lost the notation
/// of its parts, and this recovers the usual ones, such as `600Mi` and `500M`.
pub fn format_bytes(bytes: i64) -> String {
    let binary = Quantity::from_bytes(bytes).to_string();
    let decimal = bytes
        .checked_mul(1000)
        .map(|it| Quantity::from_milli(it).to_string());
    decimal
        .filter(|it| it.len() < binary.len())
        .unwrap_or(binary)
}

/// Formats an amount in the unit of the native quota.
pub fn format_native(resource: QuotaResource, amount: i64) -> String {
    match resource {
        QuotaResource::Cpu | QuotaResource::LimitCpu => {
            let milli = amount.saturating_add(NANOS_PER_MILLI - 1) / NANOS_PER_MILLI;
            Quantity::from_milli(milli).to_string()
        }
        QuotaResource::Memory | QuotaResource::LimitMemory => format_bytes(amount),
        _ => amount.to_string(),
    }
}

/// Converts a limit to the unit of the native quota.
pub fn native_limit(resource: QuotaResource, limit: k8s::Quantity<'_>) -> Option<i64> {
    match resource {
        QuotaResource::Cpu | QuotaResource::LimitCpu => {
            Some(limit.milli()?.saturating_mul(NANOS_PER_MILLI))
        }
        _ => limit.whole(),
    }
}

/// Returns the key under which errors name a limit that no ResourceQuota has set.
pub fn native_key(resource: QuotaResource) -> String {
    match resource {
        QuotaResource::Cpu => "requests.cpu".to_owned(),
        QuotaResource::Memory => "requests.memory".to_owned(),
        QuotaResource::LimitCpu => "limits.cpu".to_owned(),
        QuotaResource::LimitMemory => "limits.memory".to_owned(),
        QuotaResource::Tasks => "pods".to_owned(),
        _ => format!("swarmr.io/{resource}"),
    }
}

/// A request for more of something than a quota has left, with formatted amounts.
#[derive(Debug)]
pub struct Excess {
    pub key: String,
    pub requested: String,
    pub used: String,
    pub limit: String,
}

/// A request for more of a resource of the native quota, in that quota's unit.
#[derive(Debug, Clone, Copy)]
pub struct Demand {
    pub resource: QuotaResource,
    pub requested: i64,
    pub used: i64,
}

impl Demand {
    fn excess(self, key: String, limit: String) -> Excess {
        Excess {
            key,
            requested: format_native(self.resource, self.requested),
            used: format_native(self.resource, self.used),
            limit,
        }
    }

    /// Describes the excess over a limit of the namespace itself, which then names the quota.
    pub fn exceeded(self, namespace: &str, limit: i64) -> String {
        let limit = format_native(self.resource, limit);
        exceeded(namespace, &[self.excess(native_key(self.resource), limit)])
    }
}

/// Describes the excesses over one quota.
pub fn exceeded(quota: &str, excesses: &[Excess]) -> String {
    let list = |amount: fn(&Excess) -> &String| {
        let entries = excesses
            .iter()
            .map(|it| format!("{}={}", it.key, amount(it)));
        Vec::from_iter(entries).join(",")
    };
    format!(
        "exceeded quota: {quota}, requested: {}, used: {}, limited: {}",
        list(|it| &it.requested),
        list(|it| &it.used),
        list(|it| &it.limit)
    )
}

/// Describes how a pod exceeds a ResourceQuota, if it does.
pub fn exceeded_by_pod(
    quota: k8s::ResourceQuota<'_>,
    demand: impl Fn(QuotaResource) -> Option<Demand>,
) -> Option<String> {
    let excesses = quota.spec().hard().iter().filter_map(|(key, limit)| {
        let Tracked::Native(resource) = Tracked::of(key) else {
            return None;
        };
        let demand = demand(resource).filter(|it| it.requested > 0)?;
        (demand.used.saturating_add(demand.requested) > native_limit(resource, limit)?)
            .then(|| demand.excess(key.to_owned(), limit.as_str().to_owned()))
    });
    let excesses = Vec::from_iter(excesses);
    (!excesses.is_empty()).then(|| exceeded(quota.metadata().name(), &excesses))
}
