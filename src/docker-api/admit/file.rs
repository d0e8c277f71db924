//! Admission of secrets and configs.

use base64::Engine as _;
use serde_json::{Value, json};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::validate::{template_warnings, validate_config, validate_secret};
use swarmr_spec::{ConfigSpec, SecretSpec};

use super::{refuse_own_object, unknown_field};
use crate::http::error::ApiError;
use crate::http::lenient::{decode, is_trivial, parse, shape};

/// Decodes and validates a new config.
pub(crate) fn config(body: &[u8]) -> Result<ConfigSpec, ApiError> {
    let spec = read_config(body)?;
    match validate_config(&spec) {
        problems if problems.is_empty() => Ok(spec),
        problems => Err(ApiError::invalid("config", problems)),
    }
}

/// Decodes a config update, which changes the labels. An omitted name or templating driver keeps
/// its value from `former`.
pub(crate) fn config_update(body: &[u8], former: &ConfigSpec) -> Result<ConfigSpec, ApiError> {
    let mut spec = read_config(body)?;
    if spec.name.is_empty() {
        spec.name.clone_from(&former.name);
    }
    if spec.templating.is_none() {
        spec.templating.clone_from(&former.templating);
    }
    Ok(spec)
}

/// Returns warnings about probable mistakes in the body of a new config or secret.
pub(crate) fn file_warnings(body: &[u8]) -> Result<Vec<String>, ApiError> {
    let sent = parse_file(body)?;
    let spec = read_secret(body)?;
    let mistakes = template_warnings(spec.templating.as_ref(), spec.data.expose());
    let kept = json!({"Name": spec.name, "Labels": spec.labels, "Templating": spec.templating, "Data": ""});
    let unknown = shape::dropped(&sent, &kept, "");
    let mistakes = mistakes.iter().map(ToString::to_string);
    Ok(mistakes
        .chain(unknown.iter().map(|path| unknown_field(path)))
        .collect())
}

fn parse_file(body: &[u8]) -> Result<Value, ApiError> {
    let mut value = parse(body)?;
    // The `base64` command wraps its output, and Docker accepts that because Go's decoder skips
    // line breaks.
    if let Some(Value::String(data)) = value.get_mut("Data") {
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

fn read_config(body: &[u8]) -> Result<ConfigSpec, ApiError> {
    let value = parse_file(body)?;
    refuse_own_object(&value)?;
    decode(value)
}

/// Decodes and validates a new secret.
pub(crate) fn secret(body: &[u8]) -> Result<SecretSpec, ApiError> {
    let spec = read_secret(body)?;
    match validate_secret(&spec) {
        problems if problems.is_empty() => Ok(spec),
        problems => Err(ApiError::invalid("secret", problems)),
    }
}

/// Decodes a secret update, which changes the labels. An omitted name or templating driver keeps
/// its value from `former`.
pub(crate) fn secret_update(body: &[u8], former: &SecretSpec) -> Result<SecretSpec, ApiError> {
    let mut spec = read_secret(body)?;
    if spec.name.is_empty() {
        spec.name.clone_from(&former.name);
    }
    if spec.templating.is_none() {
        spec.templating.clone_from(&former.templating);
    }
    Ok(spec)
}

/// Decodes a secret spec. The payload is removed before the rest is decoded, because decoding
/// errors quote their input.
fn read_secret(body: &[u8]) -> Result<SecretSpec, ApiError> {
    let mut value = parse_file(body)?;
    let data = value.as_object_mut().and_then(|spec| spec.remove("Data"));
    let data = payload(data.as_ref())?;
    refuse_own_object(&value)?;
    if value.get("Driver").is_some_and(|it| !is_trivial(it)) {
        return Err(ApiError::not_built("secret drivers (Driver)"));
    }
    Ok(SecretSpec {
        data,
        ..decode(value)?
    })
}

fn payload(data: Option<&Value>) -> Result<SecretPayload, ApiError> {
    let wrong = || ApiError::bad_request("invalid request: Data: expected a base64-encoded string");
    let Some(data) = data else {
        return Ok(SecretPayload::default());
    };
    let text = data.as_str().ok_or_else(wrong)?;
    let bytes = base64::engine::general_purpose::STANDARD
        .decode(text)
        .or_else(|_| base64::engine::general_purpose::URL_SAFE.decode(text));
    bytes.map(SecretPayload::new).map_err(|_| wrong())
}
