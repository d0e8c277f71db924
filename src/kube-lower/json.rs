//! Accessors for the fields of valid objects. A missing field reads as its zero value.

use serde_json::Value;
use swarmr_kube_model::quantity::Quantity;
use swarmr_spec::Nanos;
use swarmr_spec::extension::{Amount, PortRef};
use swarmr_spec::service::{Labels, Protocol};
use swarmr_spec::validate::MAX_REPLICAS;

pub(crate) use swarmr_kube_model::json::{entries, is_zero, items, lookup, strings, text};

pub(crate) fn name_of(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub(crate) fn namespace_of(object: &Value) -> &str {
    text(&object["metadata"]["namespace"])
}

pub(crate) fn is_deleting(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

pub(crate) fn labels(value: &Value) -> Labels {
    let pairs = entries(value).map(|(key, value)| (key.clone(), text(value).to_owned()));
    pairs.collect()
}

pub(crate) fn seconds(value: &Value) -> Option<Nanos> {
    value.as_i64().map(|it| Nanos::from_secs(it.max(0)))
}

/// Reads a quantity in thousandths.
pub(crate) fn milli(value: &Value) -> Option<i64> {
    Quantity::from_json(value).map(|it| it.milli())
}

/// Reads a quantity in whole units.
pub(crate) fn whole(value: &Value) -> Option<i64> {
    Quantity::from_json(value).map(|it| it.whole())
}

/// Reads a number of pods or a percentage. Larger values than the limits mean the same as the limits.
pub(crate) fn amount(value: &Value) -> Option<Amount> {
    let parsed = value.as_u64().map(Amount::Count);
    Some(match parsed.or_else(|| text(value).parse().ok())? {
        Amount::Count(count) => Amount::Count(count.min(MAX_REPLICAS)),
        Amount::Percent(percent) => Amount::Percent(percent.min(100)),
    })
}

pub(crate) fn port(value: &Value) -> u16 {
    let number = value.as_u64().and_then(|it| it.try_into().ok());
    number.unwrap_or(0)
}

pub(crate) fn port_ref(value: &Value) -> PortRef {
    match value.as_str() {
        Some(name) => PortRef::Name(name.to_owned()),
        None => PortRef::Number(port(value)),
    }
}

pub(crate) fn protocol(port: &Value) -> Protocol {
    text(&port["protocol"]).parse().unwrap_or_default()
}

/// Returns the init containers and then the other containers of a pod spec.
pub(crate) fn all_containers(pod: &Value) -> impl Iterator<Item = &Value> + Clone {
    let init = items(&pod["initContainers"]).iter();
    init.chain(items(&pod["containers"]))
}

/// Returns the keys whose values differ between two maps, each with its new value.
pub(crate) fn changes<'a>(old: &'a Value, new: &'a Value) -> Vec<(&'a str, Option<&'a str>)> {
    let removed = entries(old).filter(|(key, _)| new.get(key).is_none());
    let written = entries(new).filter(|(key, value)| old.get(key) != Some(value));
    let keys = removed.chain(written).map(|(key, _)| key.as_str());
    keys.map(|key| (key, new.get(key).map(text))).collect()
}
