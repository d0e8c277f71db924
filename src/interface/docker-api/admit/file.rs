//! Admission of secrets and configs.

use base64::Engine as _;
use serde_json::{Value, json};
use swarmr_http_server::error::ApiError;
use swarmr_spec::config::Templating;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::validate::{template_warnings, validate_config, validate_secret};
use swarmr_spec::{ConfigSpec, SecretSpec};

use super::{refuse_swarmr_extension, unknown_field};
use crate::http::lenient::{decode, is_trivial, parse, shape};

/// Decodes and validates a new config. Also returns warnings about probable mistakes.
pub(crate) fn config(body: &[u8]) -> Result<(ConfigSpec, Vec<String>), ApiError> {
    let sent = parse_file(body)?;
    let unknown = unknown_fields(&sent);
    let spec = read_config(sent)?;
    let problems = validate_config(&spec);
    if !problems.is_empty() {
        return Err(ApiError::invalid("config", problems));
    }
    let warnings = warnings(spec.templating.as_ref(), &spec.data.0, &unknown);
    Ok((spec, warnings))
}

/// Decodes a config update, which changes the labels. An omitted name or templating driver keeps
/// its value from `former`.
pub(crate) fn config_update(body: &[u8], previous: &ConfigSpec) -> Result<ConfigSpec, ApiError> {
    let mut spec = read_config(parse_file(body)?)?;
    if spec.name.is_empty() {
        spec.name.clone_from(&previous.name);
    }
    if spec.templating.is_none() {
        spec.templating.clone_from(&previous.templating);
    }
    Ok(spec)
}

/// Returns the paths of the fields that a secret or config does not have.
fn unknown_fields(sent: &Value) -> Vec<String> {
    let fields = sent.as_object().into_iter().flatten();
    fields
        .flat_map(|(name, value)| match name.as_str() {
            "Name" | "Labels" | "Data" => Vec::new(),
            "Templating" => shape::dropped(value, &json!({"Name": ""}), name),
            _ => shape::dropped(value, &Value::Null, name),
        })
        .collect()
}

fn warnings(templating: Option<&Templating>, data: &[u8], unknown: &[String]) -> Vec<String> {
    let template_problems = template_warnings(templating, data);
    let template_problems = template_problems.iter().map(ToString::to_string);
    template_problems
        .chain(unknown.iter().map(|path| unknown_field(path)))
        .collect()
}

fn parse_file(body: &[u8]) -> Result<Value, ApiError> {
    let mut value = parse(body)?;
    // The `base64` command wraps its output, and Docker accepts that because Go's decoder skips
    // line breaks.
    if let Some(Value::String(data)) = value.get_mut("Data")
        && (data.contains('\n') || data.contains('\r'))
    {
        data.retain(|char| !matches!(char, '\r' | '\n'));
    }
    let driver = &value["Templating"];
    let is_unnamed = driver.get("Name").is_none_or(|name| name == "");
    if driver.is_object()
        && is_unnamed
        && let Some(fields) = value.as_object_mut()
    {
        fields.remove("Templating");
    }
    Ok(value)
}

fn read_config(value: Value) -> Result<ConfigSpec, ApiError> {
    refuse_swarmr_extension(&value)?;
    decode(value)
}

/// Decodes and validates a new secret. Also returns warnings about probable mistakes.
pub(crate) fn secret(body: &[u8]) -> Result<(SecretSpec, Vec<String>), ApiError> {
    let sent = parse_file(body)?;
    let unknown = unknown_fields(&sent);
    let spec = read_secret(sent)?;
    let problems = validate_secret(&spec);
    if !problems.is_empty() {
        return Err(ApiError::invalid("secret", problems));
    }
    let warnings = warnings(spec.templating.as_ref(), spec.data.expose(), &unknown);
    Ok((spec, warnings))
}

/// Decodes a secret update, which changes the labels. An omitted name or templating driver keeps
/// its value from `former`.
pub(crate) fn secret_update(body: &[u8], previous: &SecretSpec) -> Result<SecretSpec, ApiError> {
    let mut spec = read_secret(parse_file(body)?)?;
    if spec.name.is_empty() {
        spec.name.clone_from(&previous.name);
    }
    if spec.templating.is_none() {
        spec.templating.clone_from(&previous.templating);
    }
    Ok(spec)
}

/// Decodes a secret spec. The payload is removed before the rest is decoded, because decoding
/// errors quote their input.
fn read_secret(mut value: Value) -> Result<SecretSpec, ApiError> {
    let data = value.as_object_mut().and_then(|spec| spec.remove("Data"));
    let data = payload(data.as_ref())?;
    refuse_swarmr_extension(&value)?;
    if value.get("Driver").is_some_and(|it| !is_trivial(it)) {
        return Err(ApiError::not_built("secret drivers (Driver)"));
    }
    Ok(SecretSpec {
        data,
        ..decode(value)?
    })
}

fn payload(data: Option<&Value>) -> Result<SecretPayload, ApiError> {
    let invalid =
        || ApiError::bad_request("invalid request: Data: expected a base64-encoded string");
    let Some(data) = data else {
        return Ok(SecretPayload::default());
    };
    let text = data.as_str().ok_or_else(invalid)?;
    let bytes = base64::engine::general_purpose::STANDARD
        .decode(text)
        .or_else(|_| base64::engine::general_purpose::URL_SAFE.decode(text));
    bytes.map(SecretPayload::new).map_err(|_| invalid())
}
