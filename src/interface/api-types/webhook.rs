//! Webhooks: `/swarmr/v1/webhooks`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_io::http::Target;
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::is_default;
pub use swarmr_state::objects::webhook::WebhookFormat;

use crate::mail::MailTarget;

/// A webhook.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Webhook {
    pub name: String,
    /// The URL without its path, which may contain a secret.
    pub server: String,
    pub events: Vec<String>,
    /// Whether deliveries are signed.
    pub signed: bool,
    pub format: WebhookFormat,
    /// The name of the secret that holds the `Authorization` header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorization_secret: Option<String>,
    /// All events up to this time were delivered or dropped.
    pub delivered_until: Timestamp,
    /// Why the last delivery attempt failed.
    #[serde(skip_serializing_if = "is_default")]
    pub trouble: String,
    pub created_at: Timestamp,
}

/// The body of `POST /swarmr/v1/webhooks`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct WebhookCreate {
    pub name: String,
    /// `http://…` or `https://…`, or for e-mail `smtp://[USER@]HOST[:PORT]?from=ADDRESS&to=ADDRESS` or
    /// `smtps://…`.
    #[serde(rename = "URL")]
    pub url: String,
    /// Event types to deliver. Defaults to `alert`, `job`, `operation` and `release`.
    #[serde(skip_serializing_if = "is_default")]
    pub events: Vec<String>,
    /// The signing secret: `whsec_` followed by 24 to 64 bytes in base64, as in Standard Webhooks.
    /// If empty, deliveries are not signed.
    #[serde(skip_serializing_if = "is_default")]
    pub secret: String,
    /// The format of the requests. Defaults to `json`, which is the event itself.
    #[serde(skip_serializing_if = "is_default")]
    pub format: WebhookFormat,
    /// The name of a secret whose value is sent as the `Authorization` header, or is the password of the
    /// mail server's user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorization_secret: Option<String>,
}

impl fmt::Debug for WebhookCreate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookCreate")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// The result of `POST /swarmr/v1/webhooks/NAME/test`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct WebhookTested {
    /// Why the delivery failed. Empty on success.
    pub trouble: String,
}

pub fn render(webhook: &swarmr_state::Webhook) -> Webhook {
    let swarmr_state::Webhook {
        name,
        meta,
        want,
        progress,
    } = webhook;
    let server = match want.url.parse::<MailTarget>() {
        Ok(target) => target.to_string(),
        Err(_) => {
            let target = want.url.parse::<Target>();
            target.map_or_else(|error| error.to_string(), |it| it.to_string())
        }
    };
    Webhook {
        name: name.clone(),
        server,
        events: want.events.clone(),
        signed: want.secret.is_some(),
        format: want.format,
        authorization_secret: want.authorization_secret.clone(),
        delivered_until: progress.until,
        trouble: progress.trouble.clone(),
        created_at: meta.created_at,
    }
}
