//! Admission of service specs: decoding, validation and normalization.

use serde::Serialize;
use serde_json::Value;
use swarmr_control::admission::limits::check_service_spec;
use swarmr_control::admission::service::normalise;
use swarmr_http_server::error::ApiError;
use swarmr_spec::validate::{Problem, allow_stored, validate, warnings};
use swarmr_spec::{ServiceSpec, privileges};

use super::{problem, unknown_field};
use crate::http::lenient::{decode, is_trivial, shape};

/// A service spec in its stored form, except that network names are not resolved.
#[derive(Debug)]
pub(crate) struct AdmittedService {
    pub(crate) spec: ServiceSpec,
    /// Probable mistakes in the request.
    pub(crate) warnings: Vec<String>,
}

/// Decodes and validates a service spec. `stored` is the spec that it replaces.
pub(crate) fn service(
    mut sent: Value,
    stored: Option<&ServiceSpec>,
) -> Result<AdmittedService, ApiError> {
    let mut unknown = shape::SERVICE.conform(&mut sent)?;
    refuse_unsupported_service(&sent)?;
    let mut problems = read_mode(&mut sent);
    let decoded: ServiceSpec = decode(sent.clone())?;
    if decoded.is_one_off() || stored.is_some_and(ServiceSpec::is_one_off) {
        return Err(ApiError::bad_request(
            "a job with Swarmr.OneOff cannot be written; use \"swarmr exec\" to run a command",
        ));
    }
    let mut spec = decoded.clone();
    if let Some(stored) = stored.filter(|_| spec.swarmr.is_none()) {
        // Docker's clients omit the extension, which stays in force and decides the defaults.
        spec.swarmr.clone_from(&stored.swarmr);
        spec.fill_update_configs(spec.has_routes());
        spec.swarmr = None;
    }
    normalise(&mut spec);
    check_service_spec(&spec, stored)?;
    problems.extend(validate(&spec));
    problems.extend(unknown_settings(
        &sent,
        "SnapshotCommand",
        spec.snapshot_command(),
    ));
    problems.extend(unknown_settings(&sent, "BackupTest", spec.backup_test()));
    problems.extend(unknown_settings(&sent, "Alerts", spec.alert_thresholds()));
    if let Some(stored) = stored {
        allow_stored(&mut problems, stored);
    }
    if !problems.is_empty() {
        return Err(ApiError::invalid("service", problems));
    }
    unknown.extend(ignored_fields(sent, decoded));
    let spec_warnings = warnings(&spec).into_iter().map(|it| it.to_string());
    let warnings = spec_warnings
        .chain(unknown.iter().map(|path| unknown_field(path)))
        .collect();
    Ok(AdmittedService { spec, warnings })
}

/// Decodes and normalizes a service spec without validating it.
pub(crate) fn decode_service(mut value: Value) -> Result<ServiceSpec, ApiError> {
    shape::SERVICE.conform(&mut value)?;
    refuse_unsupported_service(&value)?;
    read_mode(&mut value);
    let mut spec = decode(value)?;
    normalise(&mut spec);
    Ok(spec)
}

/// Returns the paths of the fields that were sent, and that have no effect on the `decoded` spec.
fn ignored_fields(mut sent: Value, mut decoded: ServiceSpec) -> Vec<String> {
    decoded.task_template.other.clear();
    for container in decoded.container_specs_mut() {
        container.other.retain(|name, _| name == privileges::KEY);
    }
    let kept = serde_json::to_value(&decoded).unwrap_or_default();
    let mut ignored = Vec::new();
    // The other containers have Docker's types too, which ignore fields that they do not know.
    for (index, (sent, kept)) in other_containers(&sent)
        .zip(other_containers(&kept))
        .enumerate()
    {
        for key in ["ContainerSpec", "Resources"] {
            let path = format!("Swarmr.Containers[{index}].{key}");
            ignored.extend(shape::dropped(&sent[key], &kept[key], &path));
        }
    }
    // Unknown swarmr settings have already been rejected.
    if let Some(fields) = sent.as_object_mut() {
        fields.remove("Swarmr");
    }
    ignored.extend(shape::dropped(&sent, &kept, ""));
    ignored
}

/// Reports the fields of `Swarmr.NAME` that decoding dropped. It is for those of swarmr's settings
/// whose types do not keep unknown fields.
pub(super) fn unknown_settings(
    sent: &Value,
    name: &str,
    decoded: Option<&impl Serialize>,
) -> Vec<Problem> {
    let Some(sent) = sent.pointer(&format!("/Swarmr/{name}")) else {
        return Vec::new();
    };
    let kept = serde_json::to_value(decoded).unwrap_or_default();
    let dropped = shape::dropped(sent, &kept, &format!("Swarmr.{name}"));
    let to_problem = |field: &String| problem(field, "a value", "unknown setting in this version");
    dropped.iter().map(to_problem).collect()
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

fn refuse_unsupported_container(container: &Value) -> Result<(), ApiError> {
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

fn refuse_unsupported_service(value: &Value) -> Result<(), ApiError> {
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
        refuse_unsupported_container(&holder["ContainerSpec"])?;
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
