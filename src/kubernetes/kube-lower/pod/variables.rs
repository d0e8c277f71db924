//! Translation of environment variables, and of the downward API.

use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::names::ROOT_CA;
use swarmr_spec::extension::{PodField, ValueRef, Variable, VariableValue};
use swarmr_spec::file::FileKind;

pub(super) const ROOT_CA_KEY: &str = "ca.crt";

/// Returns the variables of `envFrom` and then those of `env`, which take precedence.
pub(super) fn of_container(pod: k8s::PodSpec<'_>, container: k8s::Container<'_>) -> Vec<Variable> {
    let sources = container.env_from().map(|source| {
        let secret = source.secret_ref();
        let config = source.config_map_ref();
        let from = if secret.is_set() {
            reference(FileKind::Secret, secret.name(), "", secret.optional())
        } else {
            reference(FileKind::Config, config.name(), "", config.optional())
        };
        let prefix = source.prefix();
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
    let listed = container.env().map(|variable| Variable {
        name: variable.name().to_owned(),
        value: value(pod, container, variable),
    });
    sources.chain(listed).collect()
}

fn value(
    pod: k8s::PodSpec<'_>,
    container: k8s::Container<'_>,
    variable: k8s::EnvVar<'_>,
) -> VariableValue {
    let source = variable.value_from();
    if let Some(secret) = source.secret_key_ref().if_set() {
        return VariableValue::Key(reference(
            FileKind::Secret,
            secret.name(),
            secret.key(),
            secret.optional(),
        ));
    }
    if let Some(config) = source.config_map_key_ref().if_set() {
        return match reference(
            FileKind::Config,
            config.name(),
            config.key(),
            config.optional(),
        ) {
            from if is_root_ca(&from) => VariableValue::Field(PodField::ClusterCa),
            from => VariableValue::Key(from),
        };
    }
    if let Some(selector) = source.resource_field_ref().if_set() {
        return VariableValue::Field(resource_field(pod, container, selector));
    }
    match object_field(source.field_ref()) {
        Some(field) => VariableValue::Field(field),
        None => VariableValue::Literal(variable.value().to_owned()),
    }
}

/// Refers to one key of a ConfigMap or Secret. An empty key means all.
pub(super) fn reference(kind: FileKind, name: &str, key: &str, optional: Option<bool>) -> ValueRef {
    ValueRef {
        kind,
        name: name.to_owned(),
        key: key.to_owned(),
        optional: optional == Some(true),
        kubernetes: true,
        ..ValueRef::default()
    }
}

pub(super) fn is_root_ca(from: &ValueRef) -> bool {
    from.kind == FileKind::Config
        && from.name == ROOT_CA
        && matches!(from.key.as_str(), "" | ROOT_CA_KEY)
}

/// Converts a `fieldRef`.
pub(super) fn object_field(selector: k8s::ObjectFieldSelector<'_>) -> Option<PodField> {
    let path = selector.field_path();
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

/// Converts a `resourceFieldRef`. `own` is the container that it means unless it names another.
pub(super) fn resource_field<'a>(
    pod: k8s::PodSpec<'a>,
    own: k8s::Container<'a>,
    selector: k8s::ResourceFieldSelector<'_>,
) -> PodField {
    let named = pod
        .all_containers()
        .find(|it| it.name() == selector.container_name());
    let resources = named.unwrap_or(own).resources();
    let (list, resource) = selector.resource().split_once('.').unwrap_or_default();
    let read = |quantity: k8s::Quantity<'_>| {
        let amount = if resource == "cpu" {
            quantity.milli()
        } else {
            quantity.whole()
        };
        checked::<u64>(amount).filter(|it| *it > 0)
    };
    let divisor = read(selector.divisor()).unwrap_or(if resource == "cpu" { 1000 } else { 1 });
    let amounts = if list == "limits" {
        resources.limits()
    } else {
        resources.requests()
    };
    match (read(amounts.get(resource)), list, resource) {
        (None, "limits", "cpu") => PodField::NodeCpu {
            divisor_milli: divisor,
        },
        (None, "limits", "memory") => PodField::NodeMemory { divisor },
        (amount, ..) => PodField::Text(amount.unwrap_or(0).div_ceil(divisor).to_string()),
    }
}
