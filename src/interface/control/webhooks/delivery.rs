//! Delivery of one event to one URL. It follows Standard Webhooks, so receivers can verify it with
//! existing libraries.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use sha2::{Digest as _, Sha256};
use swarmr_api_types::Event;
use swarmr_io::http::{PostError, Target};
use swarmr_io::retry_after;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::webhook::{WebhookFormat, WebhookSpec, is_mail_url};

use super::format;
use super::mail::{Letter, MailError};
use crate::admission::webhook::authorization;
use crate::events::changes::RELEASE;

const ID: HeaderName = HeaderName::from_static("webhook-id");
const TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");
const SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Delivery {
    /// The message ID, which is the same across retries and managers.
    pub(super) id: String,
    /// The headers that belong to the format.
    content_headers: HeaderMap,
    body: Vec<u8>,
    letter: Letter,
}

/// The reason why a delivery failed.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryError {
    #[error(transparent)]
    Post(#[from] PostError),
    #[error(transparent)]
    Mail(#[from] MailError),
    /// The receiver asks for a pause.
    #[error("server returned {status}")]
    Throttled { status: StatusCode, delay: Nanos },
    /// The secret for the `Authorization` header is unusable.
    #[error("{0}")]
    Secret(String),
}

impl Delivery {
    pub(super) fn new(webhook: &str, format: WebhookFormat, event: &Event) -> Self {
        let Event {
            kind,
            action,
            actor,
            time_nano,
            ..
        } = event;
        // Include the alert's subject in the ID, because several alerts of one kind may be raised
        // at the same time.
        let about = actor.attributes.get("about").map_or("", String::as_str);
        // Managers date the end of a release differently if it is not recorded.
        let time = match actor.attributes.get("since") {
            Some(since) if kind == RELEASE => since.clone(),
            _ => time_nano.to_string(),
        };
        let mut all = Sha256::new();
        for part in [webhook, kind, action, &actor.id, about, &time] {
            all.update(part);
            all.update("\n");
        }
        let hash = all.finalize();
        let (content_headers, body) = format::render(format, event);
        Self {
            id: format!("msg_{}", hex::encode(&hash[..16])),
            content_headers,
            body,
            letter: format::letter(event),
        }
    }

    /// Sends the delivery once. The `Authorization` header is read from `state`, so that a retry uses
    /// the newest version of its secret.
    pub(super) async fn send(
        &self,
        spec: &WebhookSpec,
        state: &State,
        now: Timestamp,
    ) -> Result<(), DeliveryError> {
        let secret = spec.authorization_secret.as_ref().map(|name| {
            let value = state.route_secret(name);
            let value = value.ok_or_else(|| format!("secret {name} not found"));
            value.and_then(|value| authorization(name, value))
        });
        let secret = secret.transpose().map_err(DeliveryError::Secret)?;
        if is_mail_url(&spec.url) {
            let password = secret.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
            return Ok(Box::pin(self.letter.send(&spec.url, &self.id, password)).await?);
        }
        let target = spec.url.parse::<Target>();
        let target = target.map_err(|error| PostError::Unreachable(error.to_string()))?;
        let mut headers = self.headers(spec, now);
        headers.extend(secret.map(|value| (AUTHORIZATION, value)));
        let response = target.post_any(headers, self.body.clone()).await?;
        match (response.status, retry_after::delay(&response.headers)) {
            (status, _) if status.is_success() => Ok(()),
            (
                status @ (StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE),
                Some(delay),
            ) => Err(DeliveryError::Throttled { status, delay }),
            (status, _) => Err(PostError::Refused(status).into()),
        }
    }

    fn headers(&self, spec: &WebhookSpec, now: Timestamp) -> HeaderMap {
        let second = now.0 / 1_000_000_000;
        let signature = spec.secret.as_ref().map(|secret| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, secret.expose());
            let mut signed = hmac::Context::with_key(&key);
            signed.update(format!("{}.{second}.", self.id).as_bytes());
            signed.update(&self.body);
            format!("v1,{}", STANDARD.encode(signed.sign()))
        });
        let all = [
            (ID, Some(self.id.clone())),
            (TIMESTAMP, Some(second.to_string())),
            (SIGNATURE, signature),
        ];
        let pairs = all.into_iter().filter_map(|(name, value)| {
            let value = HeaderValue::from_str(&value?).ok()?;
            Some((name, value))
        });
        let mut headers = self.content_headers.clone();
        headers.extend(pairs);
        headers
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::secret::SecretPayload;

    use super::*;

    /// Uses the example from the specification (standard-webhooks/spec).
    #[test]
    fn signature_matches_the_standard_webhooks_example() {
        let secret = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let spec = WebhookSpec {
            url: String::new(),
            events: Vec::new(),
            secret: Some(SecretPayload::new(secret)),
            format: WebhookFormat::Json,
            authorization_secret: None,
        };
        let delivery = Delivery {
            id: "msg_p5jXN8AQM9LWM0D4loKWxJek".to_owned(),
            content_headers: HeaderMap::new(),
            body: br#"{"test": 2432232314}"#.to_vec(),
            letter: Letter::default(),
        };
        let headers = delivery.headers(&spec, Timestamp(1_614_265_330_000_000_000));
        let pairs = |name: HeaderName| headers.get(name).unwrap().to_str().unwrap().to_owned();
        assert_eq!(pairs(TIMESTAMP), "1614265330");
        assert_eq!(
            pairs(SIGNATURE),
            "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
        );
    }

    #[test]
    fn a_delivery_has_one_id_for_each_event_and_webhook() {
        let event = |time_nano| Event {
            time_nano,
            ..Event::default()
        };
        let id = |webhook: &str, time| Delivery::new(webhook, WebhookFormat::Json, &event(time)).id;
        assert_eq!(id("a", 1), id("a", 1));
        assert_ne!(id("a", 1), id("a", 2));
        assert_ne!(id("a", 1), id("b", 1));
        let alert = |about: &str| {
            let mut event = event(1);
            let attributes = &mut event.actor.attributes;
            attributes.insert("about".to_owned(), about.to_owned());
            Delivery::new("a", WebhookFormat::Json, &event).id
        };
        assert_ne!(alert("h1"), alert("h2"));
    }
}
