//! The I/O driver that runs [`gossip`](crate::gossip) with a real clock, QUIC connections and
//! kernel probes.
//!
//! The caller supplies the member list ([`Members`]) and the phases of this node's tasks
//! ([`LocalFacts`]). The driver publishes which nodes and tasks should get no traffic ([`View`]). All
//! three are complete values in watch channels, so nothing queues, and a slow reader skips
//! intermediate states but always sees the latest.
//!
//! `driver` is the task, `links` manages its connections, and `kernel` probes whether a host still
//! answers when its daemon does not.

mod driver;
mod hosts;
mod kernel;
mod links;
mod member;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::driver::{Driver, Input};
use crate::critical::SpawnCritical as _;
use crate::gossip::{NodeId, Phase, TaskId, Timing};
use crate::quic::{Connection, Pool};

pub use member::{Member, Members};
pub use view::{Absence, View};

/// Capacity of the task's input queue. Further datagrams and probe results are dropped, as on any
/// network.
const INPUT_QUEUE_CAPACITY: usize = 1_024;

/// The phases that this node announces for its own tasks.
pub type LocalFacts = BTreeMap<TaskId, Phase>;

/// A node's gossip settings.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    pub me: NodeId,
    /// The start time of this process in milliseconds, which identifies its incarnation. Must
    /// increase with every start of the process.
    pub start: u64,
    /// Seed of this node's random generator.
    pub seed: u64,
    /// The ALPN protocol of gossip connections.
    pub alpn: &'static str,
    pub timing: Timing,
}

/// A handle to this node's gossip task, which stops when `stop` is cancelled or the handle is
/// dropped.
#[derive(Debug)]
pub struct Membership {
    inputs: mpsc::Sender<Input>,
    view: watch::Receiver<Arc<View>>,
    _stop_guard: tokio_util::sync::DropGuard,
}

impl Membership {
    /// Starts gossip, with its tasks spawned on `tracker`. Must be called in a tokio runtime.
    pub fn start(
        settings: Settings,
        pool: Pool,
        members: watch::Receiver<Arc<Members>>,
        local_facts: watch::Receiver<Arc<LocalFacts>>,
        tracker: &TaskTracker,
        stop: &CancellationToken,
    ) -> Self {
        let (inputs, received) = mpsc::channel(INPUT_QUEUE_CAPACITY);
        let (published, view) = watch::channel(Arc::default());
        let stop = stop.child_token();
        let driver = Driver::new(
            settings,
            pool,
            inputs.clone(),
            published,
            tracker.clone(),
            stop.clone(),
        );
        tracker.spawn_critical(driver.run(received, members, local_facts));
        Self {
            inputs,
            view,
            _stop_guard: stop.drop_guard(),
        }
    }

    /// Subscribes to the absent nodes and the announced task phases.
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.clone()
    }

    /// Reports evidence from outside gossip that `node` has failed, or that it is alive although it
    /// counts as dead, so that it is probed immediately.
    pub fn doubt(&self, node: NodeId) {
        // Dropping the hint only delays detection until gossip notices by itself.
        let _ = self.inputs.try_send(Input::Verify(node));
    }

    /// Serves a connection that another node has opened. Use it as the router's handler.
    pub fn serve(&self, connection: Connection) -> impl Future<Output = ()> + Send + use<> {
        links::read(connection, self.inputs.clone())
    }
}
