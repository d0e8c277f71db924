//! Webhooks and their delivery progress.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use super::{Applied, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::webhook::{Delivered, Webhook, WebhookSpec};

/// Maximum number of webhooks. The leader delivers to each of them.
const WEBHOOKS_MAX: usize = 100;

impl State {
    pub(super) fn create_webhook(
        &mut self,
        index: u64,
        at: Timestamp,
        name: String,
        want: WebhookSpec,
    ) -> Applied {
        if self.webhooks.contains_key(&name) {
            let kind = Kind::Webhook;
            return Err(Rejected::NameTaken { kind, name });
        }
        if self.webhooks.len() >= WEBHOOKS_MAX {
            return Err(Rejected::Invalid {
                field: "webhook".to_owned(),
                problem: format!("there are {WEBHOOKS_MAX} already: remove some first"),
            });
        }
        if let Some(secret) = &want.authorization_secret {
            self.check_secret_exists(secret)?;
        }
        let webhook = Webhook {
            name: name.clone(),
            meta: Meta::new(index, at),
            want,
            // Events from before the webhook's creation are not delivered.
            progress: Delivered {
                until: self.to_steady_time(at),
                trouble: String::new(),
            },
        };
        self.webhooks.insert(name, Arc::new(webhook));
        Ok(Reply::Written { version: index })
    }

    /// Returns the webhooks that send this secret as their `Authorization` header.
    pub fn webhooks_using(&self, secret: &str) -> Vec<&Arc<Webhook>> {
        let uses = |it: &&Arc<Webhook>| it.want.authorization_secret.as_deref() == Some(secret);
        self.webhooks().filter(uses).collect()
    }

    pub(super) fn remove_webhook(&mut self, name: &str) -> Applied {
        match self.webhooks.remove(name) {
            Some(_) => Ok(Reply::Done),
            None => Err(not_found(Kind::Webhook, &name)),
        }
    }

    /// Records delivery progress. It never moves backwards, so a webhook that was recreated in the
    /// meantime starts at its creation time.
    pub(super) fn record_deliveries(&mut self, deliveries: Vec<(String, Delivered)>) -> Applied {
        for (name, progress) in deliveries {
            if let Some(webhook) = self.webhooks.get_mut(&name)
                && webhook.progress.until <= progress.until
            {
                Arc::make_mut(webhook).progress = progress;
            }
        }
        Ok(Reply::Done)
    }
}
