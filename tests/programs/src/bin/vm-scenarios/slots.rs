//! Polls the engines to detect two containers in one slot of a service.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use testhosts::http::Api;

const PAUSE: Duration = Duration::from_secs(2);
const DEADLINE: Duration = Duration::from_secs(20);

/// A watcher that polls until it is dropped.
#[derive(Debug)]
pub(crate) struct SlotWatcher {
    shared: Arc<Shared>,
    watcher: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    duplicates: Mutex<Vec<String>>,
    stop: AtomicBool,
}

impl SlotWatcher {
    pub(crate) fn watch(engines: Vec<Api>, service: &str) -> Self {
        let shared = Arc::new(Shared::default());
        let watcher_state = Arc::clone(&shared);
        let label = format!("com.docker.swarm.service.name={service}");
        let watcher = thread::spawn(move || {
            while !watcher_state.stop.load(Ordering::Relaxed) {
                // Engines are queried in sequence, so a task that moves meanwhile may be seen
                // twice. A real duplicate is still there at the next poll.
                let previous = duplicates(&engines, &label);
                if !previous.is_empty() {
                    let now = duplicates(&engines, &label);
                    let mut found = watcher_state
                        .duplicates
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner);
                    found.extend(now.into_iter().filter(|slot| previous.contains(slot)));
                }
                thread::sleep(PAUSE);
            }
        });
        Self {
            shared,
            watcher: Some(watcher),
        }
    }

    /// Returns the duplicates seen since the last call, with the names of their containers.
    pub(crate) fn duplicates(&self) -> Vec<String> {
        let found = self.shared.duplicates.lock();
        std::mem::take(&mut *found.unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for SlotWatcher {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(watcher) = self.watcher.take() {
            let _ = watcher.join();
        }
    }
}

/// Returns one line for each slot that has several containers.
fn duplicates(engines: &[Api], label: &str) -> Vec<String> {
    let mut slots: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for engine in engines {
        // An engine that does not respond has no power or is still starting.
        let containers = engine.within(DEADLINE).containers(Some(label));
        for container in containers.unwrap_or_default() {
            slots.entry(slot(&container)).or_default().push(container);
        }
    }
    slots.retain(|_, containers| containers.len() > 1);
    slots.into_values().map(|all| all.join(" and ")).collect()
}

/// Returns the container's name without the task ID at its end.
fn slot(container: &str) -> String {
    let slot = container
        .rsplit_once('.')
        .map_or(container, |(slot, _)| slot);
    slot.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_of_one_slot_are_identified_by_name() {
        assert_eq!(slot("shop_web.2.x7k"), slot("shop_web.2.p0q"));
        assert_ne!(slot("shop_web.2.x7k"), slot("shop_web.3.x7k"));
    }
}
