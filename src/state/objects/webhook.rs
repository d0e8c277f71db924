//! Webhooks, which deliver events to URLs outside the cluster.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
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
    /// `http://…` or `https://…`. It may contain a password.
    pub url: String,
    /// The kinds of objects whose events it receives, such as `alert` or `service`.
    pub events: Vec<String>,
    /// The key with which deliveries are signed. If it is `None`, they are unsigned.
    pub secret: Option<SecretPayload>,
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

#[deprecated(note = "use `WebhookSpec`")]
pub type WebhookWant = WebhookSpec;
