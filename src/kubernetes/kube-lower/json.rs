//! Conversions of the fields of valid objects to native values.

use serde_json::Value;
use swarmr_kube_model::json::{entries, text};
use swarmr_kube_model::k8s::{self, IntOrString, checked};
use swarmr_spec::Nanos;
use swarmr_spec::extension::{Amount, PortRef};
use swarmr_spec::service::Protocol;
use swarmr_spec::validate::MAX_REPLICAS;

pub(crate) fn name_of(object: &Value) -> &str {
    k8s::metadata(object).name()
}

pub(crate) fn namespace_of(object: &Value) -> &str {
    k8s::metadata(object).namespace()
}

pub(crate) fn seconds(number: Option<i64>) -> Option<Nanos> {
    number.map(|it| Nanos::from_secs(it.max(0)))
}

/// Converts a number of pods or a percentage. Larger values than the limits mean the same as the limits.
pub(crate) fn amount(value: Option<IntOrString<'_>>) -> Option<Amount> {
    Some(match value?.amount()? {
        Amount::Count(count) => Amount::Count(count.min(MAX_REPLICAS)),
        Amount::Percent(percent) => Amount::Percent(percent.min(100)),
    })
}

pub(crate) fn port(number: Option<i64>) -> u16 {
    checked(number).unwrap_or(0)
}

pub(crate) fn port_ref(value: IntOrString<'_>) -> PortRef {
    match value {
        IntOrString::String(name) => PortRef::Name(name.to_owned()),
        IntOrString::Int(number) => PortRef::Number(port(Some(number))),
    }
}

pub(crate) fn protocol(name: &str) -> Protocol {
    name.parse().unwrap_or_default()
}

/// Returns the keys whose values differ between two maps, each with its new value.
pub(crate) fn changes<'a>(old: &'a Value, new: &'a Value) -> Vec<(&'a str, Option<&'a str>)> {
    let removed = entries(old).filter(|(key, _)| new.get(key).is_none());
    let written = entries(new).filter(|(key, value)| old.get(key) != Some(value));
    let keys = removed.chain(written).map(|(key, _)| key.as_str());
    keys.map(|key| (key, new.get(key).map(text))).collect()
}
