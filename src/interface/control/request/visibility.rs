//! The part of the cluster that a caller may see: only its namespaces, and a redacted state wherever
//! its role is viewer. Who may write an object therefore never reads a redacted form of it.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use swarmr_spec::OperationId;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_state::store::redaction::Redactor;
use swarmr_state::{Op, Rejected, State};

use super::RequestContext;
use super::caller::Forbidden;
use crate::compute;

/// Number of restricted states that are kept.
const CACHED_STATES_MAX: usize = 32;

/// The latest restricted states. Callers poll and stream, and so need the same one many times.
#[derive(Debug, Default)]
pub(crate) struct RestrictedStates {
    entries: Mutex<VecDeque<Restricted>>,
    redactor: Mutex<Redactor>,
}

#[derive(Debug)]
struct Restricted {
    unrestricted: Weak<State>,
    namespaces: NamespaceRoles,
    state: Arc<State>,
}

impl RestrictedStates {
    /// Without namespaces, returns the state for a viewer of the whole cluster.
    fn get(&self, unrestricted: &Arc<State>, namespaces: &NamespaceRoles) -> Arc<State> {
        let unrestricted_ref = Arc::downgrade(unrestricted);
        let is_match = |it: &&Restricted| {
            it.unrestricted.ptr_eq(&unrestricted_ref) && it.namespaces == *namespaces
        };
        if let Some(found) = self.entries.lock().iter().find(is_match) {
            return found.state.clone();
        }
        let state = Arc::new(compute::in_place(|| self.build(unrestricted, namespaces)));
        let mut entries = self.entries.lock();
        entries.retain(|it| it.unrestricted.strong_count() > 0);
        entries.truncate(CACHED_STATES_MAX - 1);
        entries.push_front(Restricted {
            unrestricted: unrestricted_ref,
            namespaces: namespaces.clone(),
            state: state.clone(),
        });
        state
    }

    fn build(&self, unrestricted: &State, namespaces: &NamespaceRoles) -> State {
        let redacted = || self.redactor.lock().redact(unrestricted);
        if namespaces.is_cluster_wide() {
            return redacted();
        }
        let state = unrestricted.restricted_to(namespaces);
        let is_viewed = |name: &str| namespaces.role_in(name) == Some(ClientRole::Viewer);
        if namespaces.0.keys().any(|name| is_viewed(name)) {
            state.with_redacted(&redacted(), is_viewed)
        } else {
            state
        }
    }
}

impl RequestContext {
    /// Returns what the caller may see of a state.
    pub fn restrict(&self, state: Arc<State>) -> Arc<State> {
        match self.caller.namespaces() {
            Some(namespaces) => self.restricted.get(&state, namespaces),
            None if self.caller.role() == ClientRole::Viewer => self.redacted(&state),
            None => state,
        }
    }

    /// Returns a state as a viewer of all namespaces sees it.
    pub fn redacted(&self, unrestricted: &Arc<State>) -> Arc<State> {
        self.restricted
            .get(unrestricted, &NamespaceRoles::default())
    }

    /// Returns whether the object with this name is redacted for the caller.
    pub fn is_viewer_of(&self, state: &State, name: &str) -> bool {
        let role = self.caller.role_in(state.namespace_of(name));
        role.is_none_or(|role| role == ClientRole::Viewer)
    }

    /// Returns what the caller may see of this manager's latest state, which may be stale.
    pub fn local_state(&self) -> Arc<State> {
        self.restrict(self.control.local_state())
    }

    /// Authorizes the dry run of an operation against the whole `state`. Viewers may simulate any
    /// change, but only with objects of their own namespaces.
    pub fn authorize_unrestricted(&self, op: &Op, state: &State) -> Result<(), Forbidden> {
        self.caller.namespaces().map_or(Ok(()), |namespaces| {
            self.caller
                .check(|| swarmr_access::dry_run(namespaces, op, state))
        })
    }

    /// Removes the names and IDs of other namespaces' objects from a text that was derived from the
    /// whole state. It must not repeat the caller's input; see [`swarmr_access::conceal`].
    pub fn conceal(&self, text: &str) -> String {
        match self.caller.namespaces() {
            Some(namespaces) => {
                swarmr_access::conceal(text, namespaces, &self.control.local_state())
            }
            None => text.to_owned(),
        }
    }

    /// Like [`Self::conceal`], for the reason why the whole state rejects an operation.
    pub fn conceal_rejection(&self, rejected: Rejected) -> Rejected {
        match self.caller.namespaces() {
            Some(namespaces) => {
                swarmr_access::conceal_rejection(rejected, namespaces, &self.control.local_state())
            }
            None => rejected,
        }
    }

    /// Returns the operation ID for an idempotency key. A caller that is limited to namespaces has
    /// its own keys, so that it can neither guess nor take those of others.
    pub fn operation_id(&self, key: &str) -> OperationId {
        match self.caller.namespaces() {
            Some(_) => key
                .parse()
                .unwrap_or_else(|_| OperationId::of_key(&format!("{} {key}", self.caller.name()))),
            None => OperationId::of_key(key),
        }
    }
}
