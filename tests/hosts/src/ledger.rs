//! A client that writes continuously and records which writes were acknowledged.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::http::Api;
use crate::wait::eventually;

/// Pause between writes. The test is about durability, not throughput.
const PAUSE: Duration = Duration::from_millis(500);
/// Timeout for a response, after which the next manager is tried.
const DEADLINE: Duration = Duration::from_secs(20);
/// Timeout for a follower to catch up.
const WAIT_LIMIT: Duration = Duration::from_secs(120);

/// Writes new objects through each manager in turn until it is dropped.
#[derive(Debug)]
pub struct Ledger {
    shared: Arc<Shared>,
    writer: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    acknowledged: Mutex<BTreeSet<String>>,
    stop: AtomicBool,
}

impl Ledger {
    /// Starts writing configs whose names begin with `name`.
    #[must_use]
    pub fn start(managers: Vec<Api>, name: &str) -> Self {
        let shared = Arc::new(Shared::default());
        let writes = Arc::clone(&shared);
        let name = name.to_owned();
        Self {
            writer: Some(thread::spawn(move || writes.write(&managers, &name))),
            shared,
        }
    }

    /// Returns the number of writes acknowledged so far. Fails unless each of `managers` has all of
    /// them.
    pub fn audit(&self, managers: &[Api]) -> Result<usize> {
        let acknowledged = self.shared.acknowledged();
        for manager in managers {
            eventually("no write is lost", WAIT_LIMIT, || {
                let missing = manager.missing_configs(&acknowledged)?;
                ensure!(
                    missing.is_empty(),
                    "{} lacks {} of {} acknowledged writes, such as {:?}",
                    manager.socket().display(),
                    missing.len(),
                    acknowledged.len(),
                    missing.first()
                );
                Ok(())
            })?;
        }
        Ok(acknowledged.len())
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
    }
}

impl Shared {
    fn write(&self, managers: &[Api], name: &str) {
        for (number, manager) in managers.iter().cycle().enumerate() {
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            let name = format!("{name}-{number}");
            // A failed write was not acknowledged, so it may or may not exist.
            if manager.within(DEADLINE).create_config(&name).is_ok() {
                let mut acknowledged = self
                    .acknowledged
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner);
                acknowledged.insert(name);
            }
            thread::sleep(PAUSE);
        }
    }

    fn acknowledged(&self) -> BTreeSet<String> {
        let acknowledged = self.acknowledged.lock();
        acknowledged.unwrap_or_else(PoisonError::into_inner).clone()
    }
}
