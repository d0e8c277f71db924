//! Polls the nodes' request counts while an update has a maximum error rate, and proposes its
//! rollback when the planner decides on one.

use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_plan::{check_error_rate, error_rate_limit};
use swarmr_spec::ServiceId;
use swarmr_state::{Reply, ServiceFeature};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::failures::Failures;
use crate::loads::LoadReader;
use crate::store::Store;

pub(super) const ACTIVITY: &str = "rolling back updates with too many errors";
/// Polling interval. Together with the nodes' sampling interval, the reader's cache and its
/// deadline, it must fit into `RollingExtension::ERROR_RATE_MONITOR`.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(
    store: Store,
    loads: Arc<LoadReader>,
    failures: Failures,
    term_ended: CancellationToken,
) {
    let mut ticks = tokio::time::interval_at(tick::next(tick::PERIOD), CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let work = async {
        loop {
            ticks.tick().await;
            match check(&store, &loads).await {
                Ok(()) => failures.clear(ACTIVITY),
                Err(error) => failures.failed(ACTIVITY, error),
            }
        }
    };
    term_ended.run_until_cancelled(work).await;
}

/// Checks every update once. After a failed proposal, the next check decides again.
async fn check(store: &Store, loads: &LoadReader) -> anyhow::Result<()> {
    let state = store.state();
    let updating: Vec<ServiceId> = state
        .services_with(ServiceFeature::MaxErrorRate)
        .filter(|service| service.spec.has_routes() && error_rate_limit(service).is_some())
        .map(|service| service.id)
        .collect();
    if updating.is_empty() {
        return Ok(());
    }
    let counts = loads.request_counts(&state).await;
    let mut result = Ok(());
    for service in updating {
        let Some(op) = check_error_rate(&store.state(), service, &counts) else {
            continue;
        };
        tracing::info!(%service, "rolling back an update that exceeds its maximum error rate");
        match store.propose_local(op).await {
            Ok((Reply::Rejected(rejection), _)) => result = Err(rejection.into()),
            Ok(_) => {}
            Err(error) => result = Err(error.into()),
        }
    }
    result
}
