//! The autoscaling loop. It polls the nodes for their tasks' resource usage, receives wake-up
//! requests for services that are scaled to zero, and proposes the planner's decisions. All
//! progress is in the replicated state, so a new leader can continue.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_plan::{autoscale, wake};
use swarmr_spec::ServiceId;
use swarmr_state::command::{Op, ServiceScaling};
use swarmr_state::{Reply, ServiceFeature, State};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::batch;
use super::failures::Failures;
use crate::loads::LoadReader;
use crate::store::Store;

pub(super) const ACTIVITY: &str = "autoscaling";
/// Polling interval, equal to the nodes' sampling interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Capacity of the wake-up queue. Nodes repeat their requests every second.
const WAKE_QUEUE: usize = 64;

/// The sender of wake-up requests. Each names services that are scaled to zero and have clients
/// waiting on some node.
pub(super) type WakeRequests = mpsc::Sender<BTreeSet<ServiceId>>;

pub(super) fn wake_requests() -> (WakeRequests, mpsc::Receiver<BTreeSet<ServiceId>>) {
    mpsc::channel(WAKE_QUEUE)
}

pub(super) async fn run(
    store: Store,
    loads: Arc<LoadReader>,
    wake_receiver: mpsc::Receiver<BTreeSet<ServiceId>>,
    failures: Failures,
    term_ended: CancellationToken,
) {
    // Run both concurrently, so that a wake-up does not wait for the polling of nodes.
    let loops = async {
        tokio::join!(
            autoscale_loop(&store, &loads, &failures),
            wake_requested_services(&store, wake_receiver, &failures)
        )
    };
    tokio::select! {
        () = term_ended.cancelled() => {}
        _ = loops => {}
    }
}

async fn autoscale_loop(store: &Store, loads: &LoadReader, failures: &Failures) {
    let mut ticks = tokio::time::interval_at(tick::next(tick::PERIOD), CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        let state = store.state();
        let services = scaling(&state);
        if services.is_empty() {
            failures.clear(ACTIVITY);
            continue;
        }
        let measured = loads.of_tasks(&state, &services).await;
        let state = store.state();
        let now = store.cluster_time(&state);
        let change = |id: &ServiceId| autoscale(&state, *id, &measured, now)?.change;
        propose(
            store,
            services.iter().filter_map(change).collect(),
            failures,
        )
        .await;
    }
}

async fn wake_requested_services(
    store: &Store,
    mut wake_receiver: mpsc::Receiver<BTreeSet<ServiceId>>,
    failures: &Failures,
) {
    while let Some(services) = wake_receiver.recv().await {
        let state = store.state();
        let now = store.cluster_time(&state);
        let woken = services.iter().filter_map(|id| wake(&state, *id, now));
        propose(store, woken.collect(), failures).await;
    }
}

/// Returns the services that have autoscaling enabled.
fn scaling(state: &State) -> Vec<ServiceId> {
    let scaling = state.services_with(ServiceFeature::Autoscaled);
    scaling.map(|service| service.id).collect()
}

async fn propose(store: &Store, mut changes: VecDeque<ServiceScaling>, failures: &Failures) {
    for ServiceScaling { service, scale, .. } in &changes {
        if let Some((replicas, why)) = scale {
            tracing::info!(%service, replicas, why, "scaling service");
        }
    }
    while !changes.is_empty() {
        let op = Op::ScaleServices(batch::take(&mut changes));
        // No retry is needed, because the next pass reaches the same decisions.
        match store.propose_local(op).await {
            Ok((Reply::Rejected(rejection), _)) => return failures.failed(ACTIVITY, rejection),
            Ok(_) => {}
            Err(error) => return failures.failed(ACTIVITY, error),
        }
    }
    failures.clear(ACTIVITY);
}
