//! Admission of new webhooks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swarmr_api_types::webhook::WebhookCreate;
use swarmr_control::events::changes::OURS;
use swarmr_http_server::error::ApiError;
use swarmr_io::http::Target;
use swarmr_spec::remote::validate_client_name;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::validate::Problem;
use swarmr_state::objects::webhook::WebhookSpec;

use super::problem;
use crate::http::lenient::{decode, parse};

/// Prefix of signing secrets.
const SECRET_PREFIX: &str = "whsec_";
/// Event type that a webhook receives by default.
const DEFAULT_EVENTS: &str = "alert";

/// Parses and validates a new webhook, and returns its name and settings.
pub(crate) fn webhook(body: &[u8]) -> Result<(String, WebhookSpec), ApiError> {
    let mut value = parse(body)?;
    // Remove the secret and the URL before decoding, because decoding errors quote their input.
    let mut take = |key: &str| value.as_object_mut().and_then(|it| it.remove(key));
    let secret = take("Secret");
    let url = take("URL");
    let req: WebhookCreate = decode(value)?;
    let mut problems: Vec<Problem> = validate_client_name(&req.name).into_iter().collect();
    let url = url.as_ref().and_then(Value::as_str).unwrap_or_default();
    if let Err(error) = url.parse::<Target>() {
        problems.push(problem("URL", "an invalid value", &error.to_string()));
    }
    let secret = match secret.as_ref().map(Value::as_str) {
        None | Some(Some("")) => None,
        Some(text) => {
            let key = text.and_then(key);
            if key.is_none() {
                let allowed =
                    "expected whsec_ followed by 24 to 64 base64-encoded bytes, or no secret";
                problems.push(problem("Secret", "an invalid value", allowed));
            }
            key
        }
    };
    for kind in req.events.iter().filter(|it| !OURS.contains(&it.as_str())) {
        let allowed = format!("expected {}", OURS.join(", "));
        problems.push(problem("Events", &format!("{kind:?}"), &allowed));
    }
    if !problems.is_empty() {
        return Err(ApiError::invalid("webhook", problems));
    }
    let mut events = req.events;
    if events.is_empty() {
        events.push(DEFAULT_EVENTS.to_owned());
    }
    events.sort();
    events.dedup();
    let url = url.to_owned();
    Ok((
        req.name,
        WebhookSpec {
            url,
            events,
            secret,
            format: req.format,
            authorization_secret: req.authorization_secret,
        },
    ))
}

fn key(text: &str) -> Option<SecretPayload> {
    let key = STANDARD.decode(text.strip_prefix(SECRET_PREFIX)?).ok()?;
    (24..=64)
        .contains(&key.len())
        .then(|| SecretPayload::new(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn webhook_requires_name_and_url_and_secret_is_optional() {
        let read = |body: &str| webhook(body.as_bytes());
        let secret = format!("whsec_{}", STANDARD.encode([7; 24]));
        let (name, spec) = read(&format!(
            r#"{{"Name":"ops","URL":"https://a.example/x","Secret":"{secret}","Events":["service","volume","node","service"]}}"#
        ))
        .unwrap();
        assert_eq!((&*name, &*spec.url), ("ops", "https://a.example/x"));
        assert_eq!(spec.events, ["node", "service", "volume"]);
        assert_eq!(spec.secret.unwrap().expose()[..], [7; 24]);
        let (_, spec) = read(r#"{"Name":"ops","URL":"http://a.example"}"#).unwrap();
        assert_eq!((spec.events, spec.secret), (vec!["alert".to_owned()], None));
        for invalid in [
            r#"{"Name":"ops"}"#,
            r#"{"Name":"o p","URL":"http://a.example"}"#,
            r#"{"Name":"ops","URL":"hunter2"}"#,
            r#"{"Name":"ops","URL":"http://a.example","Events":["containers"]}"#,
            r#"{"Name":"ops","URL":"http://a.example","Secret":"hunter2"}"#,
            r#"{"Name":"ops","URL":"http://a.example","Secret":["hunter2"]}"#,
        ] {
            let refused = read(invalid).unwrap_err();
            assert!(!refused.body.message.contains("hunter2"), "{refused:?}");
        }
    }
}
