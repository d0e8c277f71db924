//! The single write path of all front ends.
//!
//! [`RequestContext::propose`] authorizes an operation, checks that its spec is admissible, and
//! commits it with the origin that the audit log records and that makes a retry idempotent. Its
//! errors carry no HTTP status, so each front end maps them to its own protocol.

pub mod access;
pub(crate) mod audit_queue;
pub mod caller;
mod checks;
mod conditional;
pub(crate) mod denials;
mod error;
mod foreign_images;
pub mod idempotency;
mod namespace_images;
mod namespace_volumes;
mod release;
mod sessions;
pub mod traces;
pub(crate) mod visibility;

use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Digest, NodeId, OperationId};
use swarmr_state::command::origin::Refusal;
use swarmr_state::command::{BuildStage, UpgradeStage};
use swarmr_state::{Op, Origin, Rejected, Reply, State};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::access::AccessLog;
use self::caller::{Caller, Forbidden};
pub use self::error::RequestError;
use self::idempotency::IdempotentWrite;
use self::traces::Tracer;
use self::visibility::RestrictedStates;
use crate::admission::{self, AdmissionError};
use crate::daemon::Control;
use crate::events::hub::EventHub;
use crate::one_off::OneOffLeases;

/// Deadline for a read or a proposal to the managers. Docker uses the same value.
const MANAGER_DEADLINE: Duration = Duration::from_secs(20);

/// A caller's access to the cluster for one request. [`crate::start`] creates the first context, and
/// all others are derived from it.
#[derive(Debug, Clone)]
pub struct RequestContext {
    pub control: Arc<dyn Control>,
    pub events: Arc<EventHub>,
    pub caller: Caller,
    /// Set if the request changes the cluster.
    pub write: Option<Arc<IdempotentWrite>>,
    /// Whether reads are served from this manager's state without contacting the leader.
    pub is_stale: bool,
    /// Set if the daemon exports traces.
    pub tracer: Option<Tracer>,
    /// Cancelled when the daemon stops.
    pub shutdown: CancellationToken,
    pub one_offs: OneOffLeases,
    pub(crate) denials: mpsc::Sender<Refusal>,
    pub(crate) access_log: Arc<AccessLog>,
    pub(crate) restricted: Arc<RestrictedStates>,
}

/// The reason why a write failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    #[error(transparent)]
    Forbidden(#[from] Forbidden),
    #[error(transparent)]
    Inadmissible(#[from] AdmissionError),
    /// The operation was committed, but the state machine refused it.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// The proposal failed. `operation` names it for `swarmr op`, in case its outcome is unknown.
    #[error("{error}")]
    Failed {
        error: ProposeError,
        operation: String,
    },
}

impl RequestContext {
    /// Returns what the caller may see of a state that contains every write acknowledged before the
    /// call, unless the request is a stale read.
    pub async fn read(&self) -> Result<Arc<State>, Unavailable> {
        Ok(self.restrict(self.read_unrestricted().await?))
    }

    /// Like [`Self::read`], but includes the namespaces in which the caller has no role, and the values
    /// that viewers may not read. Neither may appear in a response, or decide it.
    pub async fn read_unrestricted(&self) -> Result<Arc<State>, Unavailable> {
        if self.is_stale && self.control.standing().is_manager() {
            let state = self.control.local_state();
            if state.cluster().is_some() {
                return Ok(state);
            }
        }
        self.read_linearizable().await
    }

    async fn read_linearizable(&self) -> Result<Arc<State>, Unavailable> {
        timeout(MANAGER_DEADLINE, self.control.read())
            .await
            .unwrap_or_else(|_| Err(Unavailable::NoQuorum(timed_out())))
    }

    /// Checks early that the caller's role permits an operation. This uses the local state, so only
    /// the check in [`Self::propose`] is authoritative.
    pub fn authorize(&self, op: &Op) -> Result<(), Forbidden> {
        self.authorize_in(&self.control.local_state(), op)
    }

    /// Checks an operation's spec as [`Self::propose`] would, for a dry run.
    pub fn admit(op: &Op, state: &State) -> Result<(), AdmissionError> {
        admission::check(op, state)
    }

    fn authorize_in(&self, state: &State, op: &Op) -> Result<(), Forbidden> {
        let caller = &self.caller;
        let account = (caller.account()).filter(|_| caller.role() >= ClientRole::Operator);
        caller.check(|| match (account, caller.namespaces()) {
            (Some(_), _) => caller.limit(swarmr_access::Policy::new(state)).proposal(op),
            (None, Some(roles)) => swarmr_access::namespaced_proposal(roles, op, state),
            (None, None) => swarmr_access::proposal(caller.role(), op, state),
        })
    }

    /// Authorizes, admits and commits an operation. If [`Self::write`] is `None`, a new operation
    /// ID is generated for it.
    pub async fn propose(&self, op: Op) -> Result<Reply, WriteError> {
        let write = self.write.clone().unwrap_or_else(|| self.new_write(None));
        if self.caller.role() < ClientRole::Admin {
            return self.propose_conditionally(op, &write).await;
        }
        admission::check(&op, &self.control.local_state())?;
        self.check_unreported_volumes(&op).await?;
        self.check_leftover_images(&op).await?;
        let origin = self.origin(&op, &write);
        let removed = namespace_images::removed_namespace(&op);
        let reply = self.commit(op, origin, &write).await?;
        if let Some(namespace) = removed {
            self.remove_images_of(&namespace).await;
        }
        Ok(reply)
    }

    /// Returns the origin for the audit log. Leases and Events are written too often to have one.
    fn origin(&self, op: &Op, write: &IdempotentWrite) -> Option<Origin> {
        let local_node = self.here().filter(|_| op.is_audited());
        local_node.map(|local_node| write.origin(&self.caller, local_node))
    }

    async fn commit(
        &self,
        op: Op,
        origin: Option<Origin>,
        write: &IdempotentWrite,
    ) -> Result<Reply, WriteError> {
        let begin = self.control.now();
        let proposed = timeout(MANAGER_DEADLINE, self.control.propose(op, origin))
            .await
            .unwrap_or_else(|_| Err(ProposeError::Unknown(timed_out())));
        write.record_proposal(begin, self.control.now());
        match proposed {
            Ok(Reply::Rejected(rejected)) => {
                write.record_rejection(&rejected);
                Err(self.conceal_rejection(rejected).into())
            }
            Ok(reply) => Ok(reply),
            Err(error) => Err(WriteError::Failed {
                error,
                operation: write.name(),
            }),
        }
    }

    /// Starts a write, whose operation ID is derived from the client's idempotency key or generated.
    pub fn new_write(&self, key: Option<String>) -> Arc<IdempotentWrite> {
        let id = key.as_deref().map_or_else(
            || OperationId::fresh(self.control.now(), self.control.fresh_id()),
            |key| self.operation_id(key),
        );
        Arc::new(IdempotentWrite::new(id, key))
    }

    /// Records that a backup was taken, which suppresses the reminder to take one.
    pub async fn record_backup(&self) -> Result<(), ProposeError> {
        self.control.propose(Op::NoteBackup, None).await.map(drop)
    }

    /// Records a stage of the caller's build in the audit log. The build must have been authorized.
    pub async fn record_build(
        &self,
        node: NodeId,
        image: &str,
        stage: BuildStage,
    ) -> Result<(), WriteError> {
        let image = image.to_owned();
        let op = Op::NoteBuild { node, image, stage };
        let write = self.new_write(None);
        let origin = self.origin(&op, &write);
        self.commit(op, origin, &write).await.map(drop)
    }

    /// Records in the audit log that the caller, an admin, has a node run another program.
    pub async fn record_upgrade(
        &self,
        node: NodeId,
        artifact: Digest,
        stage: UpgradeStage,
    ) -> Result<(), WriteError> {
        let op = Op::NoteUpgrade {
            node,
            artifact,
            stage,
        };
        let write = self.new_write(None);
        let origin = self.origin(&op, &write);
        self.commit(op, origin, &write).await.map(drop)
    }

    /// Returns this node's ID, if it is a member of a cluster.
    pub fn here(&self) -> Option<NodeId> {
        self.control.member().map(|(node, _)| node)
    }
}

fn timed_out() -> String {
    format!(
        "the managers did not respond within {} s",
        MANAGER_DEADLINE.as_secs()
    )
}
