//! Requests that wait for a service that was scaled to zero.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::limits::HOLD_TIMEOUT;
use crate::proxy::Shared;
use crate::refusal::Refusal;
use crate::table::Route;

#[derive(Default)]
pub(crate) struct HeldRequests {
    counts: Mutex<BTreeMap<String, usize>>,
    services: watch::Sender<BTreeSet<String>>,
}

/// One request's place among those held.
struct HoldGuard<'a> {
    held: &'a HeldRequests,
    service: &'a str,
}

impl HeldRequests {
    pub(crate) fn subscribe(&self) -> watch::Receiver<BTreeSet<String>> {
        self.services.subscribe()
    }

    fn try_acquire<'a>(&'a self, service: &'a str, limit: usize) -> Option<HoldGuard<'a>> {
        let mut counts = self.counts.lock();
        let count = counts.entry(service.to_owned()).or_default();
        if *count >= limit {
            return None;
        }
        *count += 1;
        self.services
            .send_if_modified(|services| services.insert(service.to_owned()));
        Some(HoldGuard {
            held: self,
            service,
        })
    }
}

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        let mut counts = self.held.counts.lock();
        match counts.get_mut(self.service) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                counts.remove(self.service);
                let services = &self.held.services;
                services.send_if_modified(|services| services.remove(self.service));
            }
        }
    }
}

/// Returns when the service no longer sleeps on this route, usually because it has a backend.
pub(crate) async fn hold(shared: &Shared, route: &Route, service: &str) -> Result<(), Refusal> {
    let guard = shared
        .held
        .try_acquire(service, shared.limits.held_requests);
    let _guard = guard.ok_or(Refusal::TOO_MANY_HELD)?;
    let mut configured = shared.configured.subscribe();
    let is_awake = |(): &()| {
        let table = shared.table.load();
        let current = table.current(route);
        !current.is_some_and(|route| route.lacks_backends(service))
    };
    let limit = route.timeout.map_or(HOLD_TIMEOUT, |t| t.min(HOLD_TIMEOUT));
    let woken = timeout(limit, configured.wait_for(is_awake)).await.is_ok();
    woken.then_some(()).ok_or(Refusal::NOT_AWAKE)
}
