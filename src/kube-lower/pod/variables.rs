//! Translation of environment variables, and of the downward API.

use serde_json::Value;
use swarmr_kube_model::names::ROOT_CA;
use swarmr_spec::extension::{PodField, ValueRef, Variable, VariableValue};
use swarmr_spec::file::FileKind;

use crate::json::{all_containers, items, milli, text, whole};

pub(super) const ROOT_CA_KEY: &str = "ca.crt";

/// Returns the variables of `envFrom` and then those of `env`, which take precedence.
pub(super) fn of_container(pod: &Value, container: &Value) -> Vec<Variable> {
    let sources = items(&container["envFrom"]).iter().map(|source| {
        let from = match source.get("secretRef") {
            Some(secret) => reference(FileKind::Secret, secret),
            None => reference(FileKind::Config, &source["configMapRef"]),
        };
        let prefix = text(&source["prefix"]);
        let (name, value) = if is_root_ca(&from) {
            (
                format!("{prefix}{ROOT_CA_KEY}"),
                VariableValue::Field(PodField::ClusterCa),
            )
        } else {
            (prefix.to_owned(), VariableValue::AllKeys(from))
        };
        Variable { name, value }
    });
    let listed = items(&container["env"]).iter().map(|variable| Variable {
        name: text(&variable["name"]).to_owned(),
        value: value(pod, container, variable),
    });
    sources.chain(listed).collect()
}

fn value(pod: &Value, container: &Value, variable: &Value) -> VariableValue {
    let source = &variable["valueFrom"];
    if let Some(secret) = source.get("secretKeyRef") {
        return VariableValue::Key(reference(FileKind::Secret, secret));
    }
    if let Some(config) = source.get("configMapKeyRef") {
        return match reference(FileKind::Config, config) {
            from if is_root_ca(&from) => VariableValue::Field(PodField::ClusterCa),
            from => VariableValue::Key(from),
        };
    }
    match downward_field(pod, container, source) {
        Some(field) => VariableValue::Field(field),
        None => VariableValue::Literal(text(&variable["value"]).to_owned()),
    }
}

/// Converts a selector of a ConfigMap or Secret, or of one of its keys.
pub(super) fn reference(kind: FileKind, selector: &Value) -> ValueRef {
    let name = selector.get("secretName").unwrap_or(&selector["name"]);
    ValueRef {
        kind,
        name: text(name).to_owned(),
        key: text(&selector["key"]).to_owned(),
        optional: selector["optional"] == true,
        kubernetes: true,
        ..ValueRef::default()
    }
}

pub(super) fn is_root_ca(from: &ValueRef) -> bool {
    from.kind == FileKind::Config
        && from.name == ROOT_CA
        && matches!(from.key.as_str(), "" | ROOT_CA_KEY)
}

/// Converts the `fieldRef` or `resourceFieldRef` of a variable's source or of a file.
pub(super) fn downward_field(pod: &Value, container: &Value, source: &Value) -> Option<PodField> {
    if let Some(selector) = source.get("resourceFieldRef") {
        let named = all_containers(pod).find(|it| it["name"] == selector["containerName"]);
        return Some(resource_field(named.unwrap_or(container), selector));
    }
    let path = source["fieldRef"]["fieldPath"].as_str()?;
    let subscript = |map: &str| {
        let key = path
            .strip_prefix(map)?
            .strip_prefix("['")?
            .strip_suffix("']")?;
        Some(key.to_owned())
    };
    Some(match path {
        "metadata.name" => PodField::Name,
        "metadata.namespace" => PodField::Namespace,
        "metadata.uid" => PodField::Uid,
        "metadata.labels" => PodField::Labels,
        "metadata.annotations" => PodField::Annotations,
        "spec.nodeName" | "spec.host" => PodField::NodeName,
        "spec.serviceAccountName" => PodField::ServiceAccount,
        "status.podIP" | "status.podIPs" => PodField::PodIp,
        "status.hostIP" | "status.hostIPs" => PodField::HostIp,
        _ => match subscript("metadata.labels") {
            Some(key) => PodField::Label(key),
            None => PodField::Annotation(subscript("metadata.annotations")?),
        },
    })
}

fn resource_field(container: &Value, selector: &Value) -> PodField {
    let (list, resource) = text(&selector["resource"])
        .split_once('.')
        .unwrap_or_default();
    let read = |quantity: &Value| {
        let amount = if resource == "cpu" {
            milli(quantity)
        } else {
            whole(quantity)
        };
        amount
            .and_then(|it| u64::try_from(it).ok())
            .filter(|it| *it > 0)
    };
    let divisor = read(&selector["divisor"]).unwrap_or(if resource == "cpu" { 1000 } else { 1 });
    match (
        read(&container["resources"][list][resource]),
        list,
        resource,
    ) {
        (None, "limits", "cpu") => PodField::NodeCpu {
            divisor_milli: divisor,
        },
        (None, "limits", "memory") => PodField::NodeMemory { divisor },
        (amount, ..) => PodField::Text(amount.unwrap_or(0).div_ceil(divisor).to_string()),
    }
}
