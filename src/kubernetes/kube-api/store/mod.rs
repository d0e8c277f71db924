//! Writes. A [`Plan`] is computed from one state and names the versions that it relies on, so it can
//! be based on this manager's own state, and is computed again if it loses a race.

mod deletion;
mod documents;
mod replication_controller;
mod update;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use swarmr_control::request::{RequestContext, WriteError};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource, Status};
use swarmr_state::{Command, DocumentKey, DocumentWrite, Op, Reply, State};
use tokio::time::{Instant, sleep};

pub(crate) use self::deletion::{
    DEFINITION_CLEANUP, FOREGROUND, ORPHAN, check_no_swarm_objects, delete,
};
pub(crate) use self::documents::{creation, edit, removal, replacement, write_of};
pub(crate) use self::update::{Current, Draft, Update};
pub(crate) use self::versions::is_current_version;
use crate::api::Api;
use crate::error;
use crate::object::object_version;
use crate::queues::QueueGuard;
use crate::token_secrets;

/// How long a write is retried while it loses races.
const RETRY_DEADLINE: Duration = Duration::from_secs(20);
const BACKOFF_MAX: Duration = Duration::from_millis(32);
/// Number of rejections, other than lost races, that end a write although its trial succeeds.
const REJECTIONS_MAX: u32 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Created,
    Updated,
    Removed,
}

/// A write, and its result if it succeeds.
pub(crate) struct Plan {
    /// `None` if nothing changes.
    pub(crate) write: Option<DocumentWrite>,
    /// A write that the leader may make because of this one, and that the caller must therefore be
    /// allowed to make.
    pub(crate) implied: Option<DocumentWrite>,
    /// In the stored version. After a commit, it is the view.
    pub(crate) object: Value,
    pub(crate) outcome: Outcome,
    pub(crate) warnings: Vec<String>,
}

impl Plan {
    pub(crate) const fn unchanged(object: Value) -> Self {
        Self {
            write: None,
            implied: None,
            object,
            outcome: Outcome::Updated,
            warnings: Vec::new(),
        }
    }

    /// Replaces the object with its view in `state`.
    fn read_back(&mut self, resource: &Resource, state: &State) {
        let namespace = k8s::metadata(&self.object).namespace();
        let name = k8s::metadata(&self.object).name();
        let view = swarmr_kube_view::get(state, resource, namespace, name);
        if let Some(view) = view.filter(|_| self.outcome != Outcome::Removed) {
            self.object = view;
        }
    }
}

/// One client's write of one object.
pub(crate) struct Transaction<'a> {
    pub(crate) api: &'a Api,
    pub(crate) context: &'a RequestContext,
    pub(crate) resource: &'a Resource,
    pub(crate) namespace: &'a str,
    /// Empty for a creation.
    pub(crate) name: &'a str,
    pub(crate) is_dry_run: bool,
    /// Whether planning calls webhooks, and so should not be repeated only to confirm an answer.
    pub(crate) calls_webhooks: bool,
}

impl Transaction<'_> {
    /// Plans and commits until the write succeeds or fails for good.
    pub(crate) async fn run<F: Future<Output = Result<Plan, Status>>>(
        &self,
        plan: impl Fn(Arc<State>) -> F,
    ) -> Result<Plan, Status> {
        let deadline = Instant::now() + RETRY_DEADLINE;
        let _object_guard = if self.name.is_empty() || self.is_dry_run {
            None
        } else {
            Some(self.lock_queue(self.name, deadline).await?)
        };
        let mut scope_guard = None;
        let mut is_fresh = self.calls_webhooks;
        let mut state = if is_fresh {
            self.api.read().await?
        } else {
            self.api.local_state()
        };
        let mut races = 0;
        let mut rejections = 0;
        loop {
            let planned = plan(state.clone()).await;
            let (op, planned) =
                match planned.and_then(|it| self.prepare(it, &state, rejections > 0)) {
                    Ok((Some(op), planned)) => (op, planned),
                    // The leader checks a proposal, but any other answer could rest on a stale state.
                    result => {
                        if !is_fresh {
                            let seen = state.index();
                            state = self.api.read().await?;
                            is_fresh = true;
                            if state.index() != seen {
                                continue;
                            }
                        }
                        return result.map(|(_, planned)| planned);
                    }
                };
            if scope_guard.is_none() && !self.calls_webhooks && self.would_overtake(&op) {
                scope_guard = Some(self.lock_queue("", deadline).await?);
                state = self.api.local_state();
                continue;
            }
            let failed = |error| {
                error::from_write_error(self.resource, k8s::metadata(&planned.object).name(), error)
            };
            let rejected = match self.context.propose(op).await {
                Ok(reply) => return Ok(self.committed(planned, &reply)),
                Err(WriteError::Rejected(rejected)) => rejected,
                Err(error) => return Err(failed(error)),
            };
            if error::is_lost_race(&rejected) {
                races += 1;
            } else {
                // A name or port may have been taken meanwhile, which a new plan avoids.
                rejections += 1;
            }
            if rejections == REJECTIONS_MAX || Instant::now() >= deadline {
                return Err(failed(rejected.into()));
            }
            // Writers of different objects collide on guards, such as those of a quota.
            if races == 2 && scope_guard.is_none() {
                scope_guard = Some(self.lock_queue("", deadline).await?);
            }
            sleep(backoff(races + rejections)).await;
            // This manager has applied the rejected entry, and so all that came before the request.
            state = self.api.local_state();
            is_fresh = true;
        }
    }

    /// Returns whether a write collides with those that queue after lost races. They would starve
    /// if new writers went ahead.
    fn would_overtake(&self, op: &Op) -> bool {
        let Op::WriteDocuments(write) = op else {
            return false;
        };
        let resource = self.resource.key();
        write.guards.iter().any(|guard| guard.resource == resource)
            && self
                .api
                .queues
                .has_writers(&DocumentKey::new(resource, self.namespace, ""))
    }

    /// Returns a plan's operation, unless there is nothing to propose.
    fn prepare(
        &self,
        mut planned: Plan,
        state: &State,
        dry_run_first: bool,
    ) -> Result<(Option<Op>, Plan), Status> {
        if let Some(write) = &mut planned.write {
            documents::record_author(write, &self.context.caller);
            planned
                .warnings
                .extend(token_secrets::warnings(state, write));
        }
        let write = planned.write.take();
        let implied = planned.implied.take();
        let Some(op) = write.map(operation) else {
            return Ok((None, planned));
        };
        let failed = |error| {
            error::from_write_error(self.resource, k8s::metadata(&planned.object).name(), error)
        };
        if let Some(implied) = implied {
            let authorized = self.context.authorize(&operation(implied));
            authorized.map_err(|error| failed(error.into()))?;
        }
        if !self.is_dry_run {
            if dry_run_first {
                dry_run_op(self.context, state, op.clone()).map_err(failed)?;
            }
            return Ok((Some(op), planned));
        }
        let after = dry_run_op(self.context, state, op).map_err(failed)?;
        let version = k8s::metadata(&planned.object).resource_version().to_owned();
        planned.read_back(self.resource, &after);
        k8s::Object::edit(&mut planned.object)
            .metadata()
            .resource_version()
            .set_unless_empty(version);
        Ok((None, planned))
    }

    fn committed(&self, mut planned: Plan, reply: &Reply) -> Plan {
        let mut state = self.api.local_state();
        if let Reply::Written { version } = *reply {
            k8s::Object::edit(&mut planned.object)
                .metadata()
                .resource_version()
                .set_unless_empty(object_version(version));
            // Their views are their documents.
            if matches!(self.resource.kind, Kind::ConfigMap | Kind::Secret) {
                return planned;
            }
            if state.index() != version {
                state = state_at(self.api, version).unwrap_or(state);
            }
        }
        planned.read_back(self.resource, &state);
        planned
    }

    async fn lock_queue(&self, name: &str, deadline: Instant) -> Result<QueueGuard, Status> {
        let key = DocumentKey::new(self.resource.key(), self.namespace, name);
        let is_shared = || self.context.control.consensus().voters.len() > 1;
        let guard = self.api.queues.wait(key, deadline, is_shared).await;
        guard.ok_or_else(|| {
            let why = "too many clients are writing this object; retry later";
            error::too_many_requests(why.to_owned(), 1)
        })
    }
}

fn backoff(races: u32) -> Duration {
    let max_delay = Duration::from_millis(1 << races.min(8)).min(BACKOFF_MAX);
    max_delay.mul_f64(rand::random())
}

pub(crate) fn operation(write: DocumentWrite) -> Op {
    Op::WriteDocuments(Box::new(write))
}

/// Authorizes and admits an operation, and applies it to a copy of the state.
pub(crate) fn dry_run_op(
    context: &RequestContext,
    state: &State,
    op: Op,
) -> Result<State, WriteError> {
    context.authorize(&op)?;
    RequestContext::admit(&op, state)?;
    let mut after = state.clone();
    let now = context.control.cluster_time(state);
    let command = Command::new(state.to_steady_time(now), op);
    match after.apply(state.index() + 1, command) {
        Reply::Rejected(rejected) => Err(context.conceal_rejection(rejected).into()),
        _ => Ok(after),
    }
}

/// Returns the state as of a log index, if this manager still has it.
pub(crate) fn state_at(api: &Api, index: u64) -> Option<Arc<State>> {
    api.context.control.states_since(index)?.into_iter().next()
}
