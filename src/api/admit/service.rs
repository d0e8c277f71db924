//! Services: brought to the one form in which they are stored, networks by id.

use serde_json::Value;

use super::{problem, unknown_field};
use crate::api::error::ApiError;
use crate::api::lenient::{decode, is_trivial, parse, shape};
use crate::spec::network::is_nodes_own;
use crate::spec::policy::{FailureAction, UpdateConfig, UpdateOrder};
use crate::spec::service::{EndpointMode, NetworkAttachmentConfig};
use crate::spec::validate::{Problem, allow_stored, validate, warnings};
use crate::spec::{Mode, ServiceSpec};
use crate::state::{AnyNetwork, FindError, State};

/// A service as it is stored, but for the ids of its networks.
/// `stored` is the spec that it replaces.
pub(in crate::api) fn service(
    mut value: Value,
    stored: Option<&ServiceSpec>,
) -> Result<ServiceSpec, ApiError> {
    shape::SERVICE.conform(&mut value)?;
    refuse_unbuilt_service(&value)?;
    let mut problems = read_mode(&mut value);
    let mut spec: ServiceSpec = decode(value)?;
    normalise(&mut spec);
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

/// The probable mistakes in a body that [`service`] has accepted.
pub(in crate::api) fn service_warnings(body: &[u8]) -> Result<Vec<String>, ApiError> {
    let mut sent = parse(body)?;
    let mut unknown = shape::SERVICE.conform(&mut sent)?;
    read_mode(&mut sent);
    let mut spec: ServiceSpec = decode(sent.clone())?;
    let template = &mut spec.task_template;
    template.other.clear();
    template
        .container_spec
        .other
        .retain(|name, _| name == "Privileges");
    let mut kept = serde_json::to_value(&spec).unwrap_or_default();
    // Unknown settings of swarmr's own are refused.
    kept["Swarmr"] = sent["Swarmr"].take();
    unknown.extend(shape::dropped(&sent, &kept, ""));
    normalise(&mut spec);
    let mistakes = warnings(&spec).into_iter().map(|it| it.to_string());
    Ok(mistakes
        .chain(unknown.iter().map(|path| unknown_field(path)))
        .collect())
}

/// The same body with a name, if it has none.
pub(in crate::api) fn with_name(
    body: &[u8],
    name: impl FnOnce() -> String,
) -> Result<Value, ApiError> {
    let mut value = parse(body)?;
    let named = value.get("Name").is_some_and(|name| name != "");
    if let (false, Some(body)) = (named, value.as_object_mut()) {
        body.insert("Name".to_owned(), Value::String(name()));
    }
    Ok(value)
}

/// Puts the ids of networks where the client wrote names.
pub(in crate::api) fn resolve_networks(
    spec: &mut ServiceSpec,
    state: &State,
) -> Result<(), ApiError> {
    for network in &mut spec.task_template.networks {
        let found = match state.find_any_network(&network.target) {
            Err(FindError::NotFound { .. }) if is_nodes_own(&network.target) => continue,
            found => found?,
        };
        if matches!(&*found, AnyNetwork::Overlay(overlay) if overlay.spec.ingress) {
            return Err(ApiError::bad_request(format!(
                "Service cannot be explicitly attached to the ingress network \"{}\": publish a port instead",
                found.name()
            )));
        }
        network.target = found.id().to_string();
    }
    let mut distinct: Vec<NetworkAttachmentConfig> = Vec::new();
    for network in std::mem::take(&mut spec.task_template.networks) {
        match distinct.iter_mut().find(|it| it.target == network.target) {
            Some(first) => {
                first.aliases.extend(network.aliases);
                first.driver_opts.extend(network.driver_opts);
            }
            None => distinct.push(network),
        }
    }
    spec.task_template.networks = distinct;
    Ok(())
}

/// Brings a service to the form in which it is stored and shown.
fn normalise(spec: &mut ServiceSpec) {
    let template = &mut spec.task_template;
    let former: Vec<NetworkAttachmentConfig> = std::mem::take(&mut spec.networks);
    if template.networks.is_empty() {
        template.networks = former;
    }
    for mount in &mut template.container_spec.mounts {
        // Docker's default type is bind. Other sources stay the names of volumes, which Docker fails to mount.
        let is_volume = mount
            .options
            .get("VolumeOptions")
            .is_some_and(|it| !is_trivial(it));
        if mount.kind.is_none() && mount.source.starts_with('/') && !is_volume {
            mount.kind = Some("bind".to_owned());
        }
    }
    let isolation = &mut template.container_spec.isolation;
    if isolation.as_deref().is_none_or(str::is_empty) {
        *isolation = Some("default".to_owned());
    }
    if template.runtime.as_deref().is_none_or(str::is_empty) {
        template.runtime = Some("container".to_owned());
    }
    match &mut spec.mode {
        Mode::Replicated(replicated) => {
            replicated.replicas.get_or_insert(1);
        }
        Mode::ReplicatedJob(job) => {
            let (most, total) = (job.max_concurrent(), job.total_completions());
            (job.max_concurrent, job.total_completions) = (Some(most), Some(total));
        }
        Mode::Global(_) | Mode::GlobalJob(_) => {}
    }
    spec.endpoint_spec
        .get_or_insert_default()
        .mode
        .get_or_insert(EndpointMode::Vip);
    for config in [&mut spec.update_config, &mut spec.rollback_config]
        .into_iter()
        .flatten()
    {
        fill_words(config);
    }
}

fn fill_words(config: &mut UpdateConfig) {
    config.failure_action.get_or_insert(FailureAction::Pause);
    config.order.get_or_insert(UpdateOrder::StopFirst);
}

/// Takes an empty mode for none, and says what is wrong with one that names several.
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

fn refuse_unbuilt_service(value: &Value) -> Result<(), ApiError> {
    let said = |pointer: &str| {
        value
            .pointer(pointer)
            .is_some_and(|value| !is_trivial(value))
    };
    for (pointer, name) in [
        (
            "/TaskTemplate/PluginSpec",
            "plugins as services (PluginSpec)",
        ),
        (
            "/TaskTemplate/NetworkAttachmentSpec",
            "attachment tasks (NetworkAttachmentSpec)",
        ),
        (
            "/TaskTemplate/ContainerSpec/Privileges/CredentialSpec",
            "credential specs, which are for Windows (Privileges.CredentialSpec)",
        ),
    ] {
        if said(pointer) {
            return Err(ApiError::not_built(name));
        }
    }
    let configs = value.pointer("/TaskTemplate/ContainerSpec/Configs");
    let mut configs = configs.and_then(Value::as_array).into_iter().flatten();
    if configs.any(|config| config.get("Runtime").is_some()) {
        return Err(ApiError::not_built(
            "configs for the runtime instead of a file (Configs.Runtime)",
        ));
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
