//! Generates, rotates and stores this node's WireGuard keys. The private keys never leave the node.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmr_io::clock::Clock;
use swarmr_net::tunnel::PrivateKey;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::tunnel::{TunnelEnd, TunnelKey};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Store;

/// Interval between rotations of the node's WireGuard key. WireGuard itself changes the session
/// keys that encrypt packets every two minutes.
const LIFETIME: Nanos = Nanos::from_secs(24 * 3600);
/// How long the previous key stays valid, so that other nodes can learn the new one.
const OVERLAP: Nanos = Nanos::from_secs(3600);
/// Interval between checks for a due rotation.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const ROTATE_ACTIVITY: &str = "rotating its WireGuard keys";

/// The keys of one node, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct TunnelKeys(Vec<StoredKey>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StoredKey {
    key: PrivateKey,
    since: Timestamp,
}

impl TunnelKeys {
    /// Returns the keys that this node should have at `now`. `known` holds the public keys that the
    /// managers have. No key is rotated or dropped until the managers have the newest one, because
    /// other nodes learn keys only from the managers.
    fn at(&self, now: Timestamp, known: &[TunnelKey], fresh: impl FnOnce() -> PrivateKey) -> Self {
        let mut keys = self.0.clone();
        let add_new_key = |keys: &mut Vec<StoredKey>| {
            keys.insert(
                0,
                StoredKey {
                    key: fresh(),
                    since: now,
                },
            );
        };
        let Some(newest) = keys.first() else {
            add_new_key(&mut keys);
            return Self(keys);
        };
        if !known.contains(&public(&newest.key)) {
            return Self(keys);
        }
        // A key that was made while the clock was ahead must not live until that time comes.
        if now >= newest.since + LIFETIME || now + LIFETIME < newest.since {
            keys.truncate(1);
            add_new_key(&mut keys);
        } else if now >= newest.since + OVERLAP {
            keys.truncate(1);
        }
        Self(keys)
    }

    /// Returns the private keys.
    pub(crate) fn secrets(&self) -> Vec<PrivateKey> {
        self.0.iter().map(|stored| stored.key.clone()).collect()
    }

    /// Returns the port and public keys to advertise.
    pub(crate) fn end(&self, port: u16) -> TunnelEnd {
        TunnelEnd {
            port,
            keys: self.0.iter().map(|stored| public(&stored.key)).collect(),
        }
    }
}

fn public(key: &PrivateKey) -> TunnelKey {
    let text = key.public().to_string();
    TunnelKey::try_from(text).expect("both key types are 64 hexadecimal digits")
}

/// Rotates the keys when they are due.
pub(crate) struct KeyRotator {
    pub(crate) store: Store,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) port: u16,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) keys: watch::Sender<Arc<TunnelKeys>>,
    /// This node's description, which includes the public keys.
    pub(crate) node_description: watch::Sender<NodeDescription>,
}

impl KeyRotator {
    /// Loads the stored keys, or generates a key if there are none.
    pub(crate) fn first(store: &Store, now: Timestamp) -> TunnelKeys {
        let stored: TunnelKeys = store.read_keys().unwrap_or_default();
        let keys = stored.at(now, &[], PrivateKey::generate);
        if keys != stored {
            // The failure is logged, and the key works until the daemon restarts.
            let _ = store.write_keys(&keys);
        }
        keys
    }

    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut ticker = tokio::time::interval(CHECK_INTERVAL);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = self.assignment.changed() => {}
                _ = ticker.tick() => {}
            }
            self.renew().await;
        }
    }

    async fn renew(&mut self) {
        let before = self.keys.borrow().clone();
        let known = {
            let assignment = self.assignment.borrow_and_update();
            let tunnel = assignment.as_ref().and_then(|it| it.tunnel.as_ref());
            tunnel.map_or_else(Vec::new, |tunnel| tunnel.keys.clone())
        };
        let keys = before.at(self.clock.now(), &known, PrivateKey::generate);
        if keys == *before {
            return;
        }
        let keys = Arc::new(keys);
        let store = self.store.clone();
        let stored = keys.clone();
        // Persist the key before advertising it, so that a restart cannot lose a key that peers
        // use.
        let written = tokio::task::spawn_blocking(move || store.write_keys(&stored)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        let error = written.err().map(|error| format!("{error:#}"));
        self.node_description.send_if_modified(|it| {
            it.condition
                .record_attempt(ROTATE_ACTIVITY, error.as_deref())
        });
        if error.is_some() {
            tracing::warn!("cannot save new WireGuard keys; keeping the current ones");
            return;
        }
        tracing::info!("rotated the WireGuard keys");
        let end = keys.end(self.port);
        self.keys.send_replace(keys);
        self.node_description
            .send_modify(|node_description| node_description.tunnel = Some(end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u8) -> PrivateKey {
        format!("{number:064x}").parse().unwrap()
    }

    fn at(hours: i64) -> Timestamp {
        Timestamp::default() + Nanos::from_secs(hours * 3600)
    }

    fn known(keys: &TunnelKeys) -> Vec<TunnelKey> {
        keys.end(0).keys
    }

    #[test]
    fn keys_rotate_and_the_previous_one_is_kept_briefly() {
        let first = TunnelKeys::default().at(at(0), &[], || key(1));
        assert_eq!(first.secrets(), [key(1)]);
        let published = known(&first);
        assert_eq!(first.at(at(23), &published, || key(2)), first);
        assert_eq!(first.at(at(-23), &published, || key(2)), first);
        assert_eq!(
            first.at(at(-25), &published, || key(2)).secrets(),
            [key(2), key(1)]
        );
        let second = first.at(at(24), &published, || key(2));
        assert_eq!(second.secrets(), [key(2), key(1)]);
        assert_eq!(second.at(at(24), &known(&second), || key(3)), second);
        let alone = second.at(at(25), &known(&second), || key(3));
        assert_eq!(alone.secrets(), [key(2)]);
        let third = alone.at(at(49), &known(&alone), || key(3));
        assert_eq!(third.secrets(), [key(3), key(2)]);
    }

    #[test]
    fn key_rotation_waits_until_managers_know_the_newest_key() {
        let first = TunnelKeys::default().at(at(0), &[], || key(1));
        assert_eq!(first.at(at(99), &[], || key(2)), first);
        let published = known(&first);
        let second = first.at(at(24), &published, || key(2));
        assert_eq!(second.at(at(99), &published, || key(3)), second);
    }
}
