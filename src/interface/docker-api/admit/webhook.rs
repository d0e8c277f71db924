//! Admission of new webhooks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swarmr_api_types::webhook::WebhookCreate;
use swarmr_control::events::changes::{DEFAULT_TYPES, OURS};
use swarmr_control::webhooks::mail_target;
use swarmr_http_server::error::ApiError;
use swarmr_io::http::Target;
use swarmr_spec::remote::validate_client_name;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::validate::Problem;
use swarmr_state::objects::webhook::{WebhookFormat, WebhookSpec, is_mail_url};

use super::problem;
use crate::http::lenient::{decode, parse};

/// Prefix of signing secrets.
const SECRET_PREFIX: &str = "whsec_";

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
    if is_mail_url(url) {
        let is_signed = secret.as_ref().is_some_and(|it| it.as_str() != Some(""));
        problems.extend(mail_problem(url, &req, is_signed));
    } else if let Err(error) = url.parse::<Target>() {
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
        events.extend(DEFAULT_TYPES.map(str::to_owned));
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

fn mail_problem(url: &str, req: &WebhookCreate, is_signed: bool) -> Option<Problem> {
    let reason = match mail_target(url) {
        Err(error) => error.to_string(),
        Ok(target) if target.user.is_some() != req.authorization_secret.is_some() => {
            "a login needs both smtp://USER@HOST and the password in --authorization-secret"
                .to_owned()
        }
        Ok(_) if is_signed || req.format != WebhookFormat::default() => {
            "e-mail has no signature and only one format; omit --secret and --format".to_owned()
        }
        Ok(_) => return None,
    };
    Some(problem("URL", "an invalid value", &reason))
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
        assert_eq!(spec.events, ["alert", "job", "operation", "release"]);
        assert_eq!(spec.secret, None);
        for invalid in [
            r#"{"Name":"ops"}"#,
            r#"{"Name":"o p","URL":"http://a.example"}"#,
            r#"{"Name":"ops","URL":"hunter2"}"#,
            r#"{"Name":"ops","URL":"smtp://me:hunter2@m?from=a@a.test&to=b@a.test"}"#,
            r#"{"Name":"ops","URL":"smtp://me@m?from=a@a.test&to=b@a.test"}"#,
            r#"{"Name":"ops","URL":"smtp://m?from=a@a.test&to=b@a.test","Format":"slack"}"#,
            r#"{"Name":"ops","URL":"http://a.example","Events":["containers"]}"#,
            r#"{"Name":"ops","URL":"http://a.example","Secret":"hunter2"}"#,
            r#"{"Name":"ops","URL":"http://a.example","Secret":["hunter2"]}"#,
        ] {
            let refused = read(invalid).unwrap_err();
            assert!(!refused.body.message.contains("hunter2"), "{refused:?}");
        }
    }
}
