//! The removal of what has expired: Events, finished Jobs, and the documents of nodes and namespaces
//! that were removed through another front end.

use swarmr_kube_model::Kind;
use swarmr_spec::Nanos;

use super::pass::Pass;
use crate::request::Propagation;
use crate::store::{replacement, write_of};

/// As in Kubernetes, counted from an Event's last update.
const EVENT_LIFETIME: Nanos = Nanos::from_secs(3600);
/// Added to a Job's lifetime. Helm starts to watch a hook after creating it, and waits forever for one
/// that is already gone.
const JOB_GRACE: Nanos = Nanos::from_secs(3);

pub(super) fn remove_expired(pass: &mut Pass<'_>) {
    let state = pass.state;
    for event in state.documents(Kind::Event.key(), None) {
        if event.meta.updated_at + EVENT_LIFETIME <= pass.now {
            pass.delete(event, None);
        }
    }
    for (key, expires_at) in swarmr_kube_lower::job_expiries(state) {
        let due_at = expires_at + JOB_GRACE;
        if due_at > pass.now {
            pass.wake_after = pass.wake_after.min((due_at - pass.now).to_std());
        } else if let Some(job) = state.document(&key) {
            pass.delete(job, Some(Propagation::Background));
        }
    }
    let nodes = state.documents(Kind::Node.key(), None);
    let nodes = nodes.filter(|it| state.kubernetes_node(&it.key.name).is_none());
    let namespaces = state.documents(Kind::Namespace.key(), None);
    let namespaces = namespaces.filter(|it| state.namespace(&it.key.name).is_none());
    for document in nodes.chain(namespaces) {
        pass.writes
            .push(write_of(state, vec![replacement(document, None)]));
    }
}
