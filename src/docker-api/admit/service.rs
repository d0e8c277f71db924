//! Admission of service specs: decoding, validation and normalization.

use serde_json::Value;
use swarmr_control::admission::limits::check_service_spec;
use swarmr_control::admission::service::normalise;
use swarmr_spec::ServiceSpec;
use swarmr_spec::validate::{Problem, allow_stored, validate, warnings};

use super::{problem, unknown_field};
use crate::http::error::ApiError;
use crate::http::lenient::{decode, is_trivial, parse, shape};

/// Decodes a service spec into its stored form, except that network names are not resolved.
/// `stored` is the spec that it replaces.
pub(crate) fn service(value: Value, stored: Option<&ServiceSpec>) -> Result<ServiceSpec, ApiError> {
    let (spec, mut problems) = decode_service(value)?;
    check_service_spec(&spec, stored)?;
    problems.extend(validate(&spec));
    if let Some(stored) = stored {
        allow_stored(&mut problems, stored);
    }
    if problems.is_empty() {
        Ok(spec)
    } else {
        Err(ApiError::invalid("service", problems))
    }
}

/// Decodes and normalizes a service spec without validating it. Also returns the problems of its mode.
pub(crate) fn decode_service(mut value: Value) -> Result<(ServiceSpec, Vec<Problem>), ApiError> {
    shape::SERVICE.conform(&mut value)?;
    refuse_unbuilt_service(&value)?;
    let problems = read_mode(&mut value);
    let mut spec: ServiceSpec = decode(value)?;
    normalise(&mut spec);
    Ok((spec, problems))
}

/// Returns warnings about probable mistakes in a body that [`service`] has accepted.
pub(crate) fn service_warnings(body: &[u8]) -> Result<Vec<String>, ApiError> {
    let mut sent = parse(body)?;
    let mut unknown = shape::SERVICE.conform(&mut sent)?;
    read_mode(&mut sent);
    let mut spec: ServiceSpec = decode(sent.clone())?;
    spec.task_template.other.clear();
    for container in spec.container_specs_mut() {
        container.other.retain(|name, _| name == "Privileges");
    }
    let mut kept = serde_json::to_value(&spec).unwrap_or_default();
    // The other containers have Docker's types too, which ignore fields that they do not know.
    for (index, container) in other_containers(&sent).enumerate() {
        for key in ["ContainerSpec", "Resources"] {
            let kept = &kept["Swarmr"]["Containers"][index][key];
            let path = format!("Swarmr.Containers[{index}].{key}");
            unknown.extend(shape::dropped(&container[key], kept, &path));
        }
    }
    // Unknown swarmr settings have already been rejected.
    kept["Swarmr"] = sent["Swarmr"].take();
    unknown.extend(shape::dropped(&sent, &kept, ""));
    normalise(&mut spec);
    let mistakes = warnings(&spec).into_iter().map(|it| it.to_string());
    Ok(mistakes
        .chain(unknown.iter().map(|path| unknown_field(path)))
        .collect())
}

/// Adds a name to a parsed body that has none.
pub(crate) fn with_name(
    value: &mut Value,
    name: impl FnOnce() -> Result<String, ApiError>,
) -> Result<(), ApiError> {
    let named = value.get("Name").is_some_and(|name| name != "");
    if let (false, Some(body)) = (named, value.as_object_mut()) {
        body.insert("Name".to_owned(), Value::String(name()?));
    }
    Ok(())
}

/// Treats an empty mode as unset, and reports a problem if several modes are specified.
fn read_mode(value: &mut Value) -> Vec<Problem> {
    let Some(body) = value.as_object_mut() else {
        return Vec::new();
    };
    let Some(mode) = body.get("Mode").and_then(Value::as_object) else {
        return Vec::new();
    };
    let names: Vec<String> = mode.keys().cloned().collect();
    if names.is_empty() || names.len() > 1 {
        body.remove("Mode");
    }
    if names.len() > 1 {
        return vec![problem(
            "Mode",
            &names.join(" and "),
            "must specify only one service mode",
        )];
    }
    Vec::new()
}

fn other_containers(value: &Value) -> impl Iterator<Item = &Value> {
    value["Swarmr"]["Containers"]
        .as_array()
        .into_iter()
        .flatten()
}

fn is_set(value: &Value, pointer: &str) -> bool {
    value.pointer(pointer).is_some_and(|it| !is_trivial(it))
}

fn refuse_unbuilt_container(container: &Value) -> Result<(), ApiError> {
    if is_set(container, "/Privileges/CredentialSpec") {
        return Err(ApiError::not_built(
            "credential specs, which are for Windows (Privileges.CredentialSpec)",
        ));
    }
    let mut configs = container["Configs"].as_array().into_iter().flatten();
    if configs.any(|config| config.get("Runtime").is_some()) {
        return Err(ApiError::not_built("runtime configs (Configs.Runtime)"));
    }
    Ok(())
}

fn refuse_unbuilt_service(value: &Value) -> Result<(), ApiError> {
    for (pointer, name) in [
        ("/TaskTemplate/PluginSpec", "plugin services (PluginSpec)"),
        (
            "/TaskTemplate/NetworkAttachmentSpec",
            "attachment tasks (NetworkAttachmentSpec)",
        ),
    ] {
        if is_set(value, pointer) {
            return Err(ApiError::not_built(name));
        }
    }
    for holder in std::iter::once(&value["TaskTemplate"]).chain(other_containers(value)) {
        refuse_unbuilt_container(&holder["ContainerSpec"])?;
    }
    match value
        .pointer("/TaskTemplate/Runtime")
        .and_then(Value::as_str)
    {
        None | Some("" | "container") => Ok(()),
        Some("plugin") => Err(ApiError::not_built("the runtime plugin")),
        Some(other) => Err(ApiError::bad_request(format!(
            "unsupported runtime {other:?}: TaskTemplate.Runtime must be container"
        ))),
    }
}
