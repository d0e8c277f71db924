//! Records access to the inside of containers in the audit log.
//!
//! A request does not wait for its record, because shells are needed most when the cluster has no
//! quorum. The record is in this node's log at once, and is committed as soon as that is possible.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_state::command::origin::Access;
use swarmr_state::{Feature, Op, State};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::RequestContext;
use super::audit_queue::shortened;
use super::caller::Caller;

/// Capacity of the queue. Further records appear only in this node's log.
pub(crate) const QUEUE_CAPACITY: usize = 4096;
/// Maximum number of records in one proposal.
pub(crate) const BATCH: usize = 128;
/// A forwarded port has a request for each connection. Those within this time have one record.
const FORWARDING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of forwarded ports that are remembered for that.
const FORWARDINGS_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessKind {
    Exec,
    Attach,
    CopyFrom,
    CopyTo,
    Export,
    PortForward,
}

impl AccessKind {
    const fn action(self) -> &'static str {
        match self {
            Self::Exec => "exec",
            Self::Attach => "attach",
            Self::CopyFrom => "cp-from",
            Self::CopyTo => "cp-to",
            Self::Export => "export",
            Self::PortForward => "port-forward",
        }
    }
}

#[derive(Debug)]
pub(crate) struct AccessLog {
    queue: mpsc::Sender<Access>,
    /// When each caller's forwarding to a port was last recorded.
    forwardings: Mutex<BTreeMap<String, Instant>>,
}

impl AccessLog {
    pub(crate) fn new(queue: mpsc::Sender<Access>) -> Self {
        Self {
            queue,
            forwardings: Mutex::default(),
        }
    }

    fn is_repeated(&self, forwarding: String) -> bool {
        let mut recent = self.forwardings.lock();
        recent.retain(|_, at| at.elapsed() < FORWARDING_INTERVAL);
        let is_repeated = recent.contains_key(&forwarding);
        if !is_repeated && recent.len() < FORWARDINGS_MAX {
            recent.insert(forwarding, Instant::now());
        }
        is_repeated
    }
}

impl RequestContext {
    /// Records that the caller has entered a container. `name` must have nothing confidential.
    pub fn record_access(&self, kind: AccessKind, name: &str) {
        let by = self.caller.name();
        let from = self.caller.address();
        let is_skipped = || {
            // The daemon itself connects to the pods of admission webhooks.
            matches!(self.caller, Caller::Socket { uid: None, .. })
                || self.access_log.is_repeated(format!("{by} {from} {name}"))
        };
        if kind == AccessKind::PortForward && is_skipped() {
            return;
        }
        let action = kind.action();
        let container = shortened(name);
        tracing::info!(target: "swarmr::audit", by, from, action, container, "container access");
        let Some(manager) = self.here().filter(|_| self.control.standing().is_manager()) else {
            return;
        };
        let access = Access {
            origin: self.new_write(None).origin(&self.caller, manager),
            action: action.to_owned(),
            name: container,
        };
        if self.access_log.queue.try_send(access).is_err() {
            tracing::warn!(target: "swarmr::audit", "too many records wait for the audit log; this one is only here");
        }
    }
}

/// Returns the operation that records a batch at the cluster's format level.
pub(crate) fn operation(batch: Vec<Access>, state: &State) -> Op {
    if state.supports(Feature::AccessRecords) {
        Op::NoteAccesses(batch)
    } else {
        Op::NoteRefusals(batch.into_iter().map(Access::lowered).collect())
    }
}
