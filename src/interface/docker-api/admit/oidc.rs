//! Admission of the OpenID Connect provider's settings. No error quotes the client secret.

use serde_json::Value;
use swarmr_api_types::oidc::OidcSet;
use swarmr_http_server::error::ApiError;

use crate::http::lenient::{decode, parse};

const SECRET: &str = "ClientSecret";
const SECRET_BYTES_MAX: usize = 4096;

pub(crate) fn oidc(body: &[u8]) -> Result<OidcSet, ApiError> {
    let value = parse(body)?;
    let is_secret = |value: &Value| {
        let text = value.as_str();
        text.is_some_and(|it| (1..=SECRET_BYTES_MAX).contains(&it.len()))
    };
    if !value.get(SECRET).is_none_or(is_secret) {
        return Err(ApiError::bad_request(format!(
            "invalid request: {SECRET}: expected a string of 1 to {SECRET_BYTES_MAX} bytes"
        )));
    }
    let set: OidcSet = decode(value)?;
    let problems = set.spec.problems();
    if problems.is_empty() {
        Ok(set)
    } else {
        Err(ApiError::invalid("provider", problems))
    }
}

/// Returns a body in which only the presence of a secret remains.
pub(crate) fn without_client_secret(body: &[u8]) -> Vec<u8> {
    super::user::without_value(body, SECRET)
}
