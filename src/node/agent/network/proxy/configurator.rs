//! Combines the routes and the node's readiness, which change independently, into the proxy's
//! configuration.

use std::sync::Arc;

use parking_lot::Mutex;
use swarmr_proxy::{Config, Readiness};

use super::driver::ProxyDriver;
use super::readiness::Verdict;

#[derive(Debug)]
pub(super) struct Configurator {
    driver: Arc<dyn ProxyDriver>,
    /// Locked until the driver has the result, so that an older one cannot overtake it.
    latest: Mutex<Latest>,
}

#[derive(Debug, Default)]
struct Latest {
    verdict: Verdict,
    /// The configuration, if it has a readiness port.
    config: Option<Arc<Config>>,
}

impl Configurator {
    pub(super) fn new(driver: Arc<dyn ProxyDriver>) -> Self {
        Self {
            driver,
            latest: Mutex::default(),
        }
    }

    /// Returns the version of the configuration.
    pub(super) fn set_routes(
        &self,
        mut config: Option<Config>,
        readiness: Option<Readiness>,
    ) -> u64 {
        let mut latest = self.latest.lock();
        if let Some(mut readiness) = readiness {
            fill_in(&mut readiness, latest.verdict);
            config.get_or_insert_default().readiness = Some(readiness);
        }
        let config = config.map(Arc::new);
        latest.config = config.clone().filter(|it| it.readiness.is_some());
        self.driver.configure(config)
    }

    pub(super) fn set_verdict(&self, verdict: Verdict) {
        let mut latest = self.latest.lock();
        latest.verdict = verdict;
        if let Some(config) = &mut latest.config {
            if let Some(readiness) = &mut Arc::make_mut(config).readiness {
                fill_in(readiness, verdict);
            }
            self.driver.configure(Some(config.clone()));
        }
    }
}

fn fill_in(readiness: &mut Readiness, verdict: Verdict) {
    readiness.unready_reason = verdict.unready_reason().map(str::to_owned);
    readiness.score = verdict.score.points;
    readiness.presumes_better_nodes = verdict.presumes_better_nodes;
}
