//! Webhooks, which deliver events to URLs outside the cluster.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::is_default;
use swarmr_spec::parse::ParseError;
use swarmr_spec::secret::SecretPayload;

use super::meta::Meta;

/// A webhook, identified by its unique name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    pub name: String,
    pub meta: Meta,
    pub want: WebhookSpec,
    pub progress: Delivered,
}

/// The settings of a webhook.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookSpec {
    /// `http://…` or `https://…`, which may contain a password. From format level 6 also `smtp://…` or
    /// `smtps://…`.
    pub url: String,
    /// The kinds of objects whose events it receives, such as `alert` or `service`.
    pub events: Vec<String>,
    /// The key with which deliveries are signed. If it is `None`, they are unsigned.
    pub secret: Option<SecretPayload>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub format: WebhookFormat,
    /// The name of the secret whose value is sent as the `Authorization` header, or to a mail server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization_secret: Option<String>,
}

/// Returns whether a webhook with this URL sends e-mail.
pub fn is_mail_url(url: &str) -> bool {
    matches!(url.split_once("://"), Some(("smtp" | "smtps", _)))
}

/// The format of a webhook's requests: swarmr's own JSON, or the message format of a chat or
/// notification service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    #[default]
    Json,
    Slack,
    Discord,
    Ntfy,
}

impl WebhookFormat {
    pub const ALL: [Self; 4] = [Self::Json, Self::Slack, Self::Discord, Self::Ntfy];
}

impl fmt::Display for WebhookFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Json => "json",
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
        })
    }
}

impl FromStr for WebhookFormat {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let found = Self::ALL.into_iter().find(|it| it.to_string() == text);
        found.ok_or_else(|| ParseError::new("format", text, "json, slack, discord or ntfy"))
    }
}

/// A webhook's delivery progress. The leader records it periodically, so that the next leader can
/// resume from there.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    /// All events up to this steady time have been delivered or abandoned.
    pub until: Timestamp,
    /// Why the last delivery attempt failed.
    pub trouble: String,
}

impl fmt::Debug for WebhookSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookWant")
            .field("events", &self.events)
            .finish_non_exhaustive()
    }
}
