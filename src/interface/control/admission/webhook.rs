//! The secret from which a webhook takes its `Authorization` header.

use hyper::header::HeaderValue;
use swarmr_spec::SecretSpec;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::State;
use swarmr_state::objects::webhook::WebhookSpec;

use super::AdmissionError;

/// Servers commonly refuse longer headers.
pub(super) const HEADER_BYTES_MAX: usize = 8 << 10;

/// Converts the value of the secret `name`. Surrounding white space, such as a file's last line
/// break, is dropped. The error never quotes the value.
pub(crate) fn authorization(name: &str, value: &SecretPayload) -> Result<HeaderValue, String> {
    let value = value.expose().trim_ascii();
    let header = HeaderValue::from_bytes(value).ok();
    let header = header.filter(|it| (1..=HEADER_BYTES_MAX).contains(&it.len()));
    let mut header = header.ok_or_else(|| {
        format!(
            "secret {name} cannot be an Authorization header: expected one line of up to 8 KiB, such as \
             \"Bearer TOKEN\""
        )
    })?;
    header.set_sensitive(true);
    Ok(header)
}

/// A missing secret is left to `apply`, which has the latest state.
pub(super) fn check(spec: &WebhookSpec, state: &State) -> Result<(), AdmissionError> {
    if let Some(name) = &spec.authorization_secret
        && let Some(value) = state.route_secret(name)
    {
        authorization(name, value).map_err(AdmissionError::Refused)?;
    }
    Ok(())
}

/// Checks a new version of a secret against the webhooks that use it.
pub(super) fn check_renewal(secret: &SecretSpec, state: &State) -> Result<(), AdmissionError> {
    let mut webhooks = state.webhooks();
    if let Some(user) =
        webhooks.find(|it| it.want.authorization_secret.as_ref() == Some(&secret.name))
    {
        authorization(&secret.name, &secret.data).map_err(|reason| {
            AdmissionError::Refused(format!("{reason}; webhook {} uses it", user.name))
        })?;
    }
    Ok(())
}
