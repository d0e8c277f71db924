//! One-off jobs, which exist only while their client is connected. `spec` derives them from services.

mod spec;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::status::LocalNodeState;
use swarmr_spec::{NodeId, ServiceId};
use swarmr_state::{Op, Service, ServiceFeature, State};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

pub use self::spec::job_spec;
use crate::daemon::Control;

const PASS_INTERVAL: Duration = Duration::from_secs(1);
const PROPOSAL_DEADLINE: Duration = Duration::from_secs(30);

/// The one-off jobs whose clients are connected to this daemon.
#[derive(Debug, Clone, Default)]
pub struct OneOffLeases(watch::Sender<BTreeSet<ServiceId>>);

/// Keeps a job from being removed until it is dropped.
#[derive(Debug)]
pub struct OneOffLease {
    leases: OneOffLeases,
    job: ServiceId,
}

impl OneOffLeases {
    /// Must be called before the job is proposed.
    pub fn acquire(&self, job: ServiceId) -> OneOffLease {
        self.0.send_if_modified(|jobs| jobs.insert(job));
        let leases = self.clone();
        OneOffLease { leases, job }
    }

    fn is_abandoned(&self, service: &Service, state: &State, local_node: NodeId) -> bool {
        match service.spec.one_off() {
            None => false,
            Some(one_off) if one_off.manager == local_node => {
                !self.0.borrow().contains(&service.id)
            }
            Some(one_off) => state
                .node(one_off.manager)
                .is_none_or(|node| node.is_down() || !node.is_manager()),
        }
    }
}

impl Drop for OneOffLease {
    fn drop(&mut self) {
        self.leases
            .0
            .send_if_modified(|jobs| jobs.remove(&self.job));
    }
}

/// Removes the jobs whose client or manager is gone, until the server shuts down.
pub(crate) async fn follow(
    control: Arc<dyn Control>,
    leases: OneOffLeases,
    shutdown: CancellationToken,
) {
    shutdown.run_until_cancelled(run(&*control, &leases)).await;
}

async fn run(control: &dyn Control, leases: &OneOffLeases) {
    let mut states = control.watch_state();
    let mut leased = leases.0.subscribe();
    loop {
        let state = states.borrow_and_update().clone();
        let abandoned: Vec<ServiceId> = match control.standing() {
            LocalNodeState::Member { node, .. } => state
                .services_with(ServiceFeature::OneOff)
                .filter(|service| leases.is_abandoned(service, &state, node))
                .map(|service| service.id)
                .collect(),
            _ => Vec::new(),
        };
        drop(state);
        if abandoned.is_empty() {
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                _ = leased.changed() => {}
            }
        }
        for id in abandoned {
            let removal = control.propose(Op::RemoveService { id }, None);
            if !matches!(timeout(PROPOSAL_DEADLINE, removal).await, Ok(Ok(_))) {
                tracing::debug!(service = %id, "cannot remove an abandoned one-off job yet");
            }
        }
        sleep(PASS_INTERVAL).await;
    }
}
