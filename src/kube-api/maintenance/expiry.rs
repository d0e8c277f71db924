//! The removal of what has expired: Events, finished Jobs, and the documents of nodes and namespaces
//! that were removed through another front end.

use std::time::Duration;

use swarmr_kube_model::Kind;
use swarmr_spec::{Nanos, Timestamp};

use super::pass::Pass;
use crate::request::Propagation;
use crate::store::{replacement, write_of};

/// As in Kubernetes, counted from an Event's last update.
const EVENT_LIFETIME: Nanos = Nanos::from_secs(3600);
/// Added to a Job's lifetime. Helm starts to watch a hook after creating it, and waits forever for one
/// that is already gone.
const JOB_GRACE: Nanos = Nanos::from_secs(3);
const JOB_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn remove_expired(pass: &mut Pass<'_>) {
    let state = pass.state;
    for event in state.documents(Kind::Event.key(), None) {
        if event.meta.updated_at + EVENT_LIFETIME <= pass.now {
            pass.delete(event, None);
        }
    }
    let before_grace = Timestamp(pass.now.0 - JOB_GRACE.0);
    for key in swarmr_kube_lower::expired_jobs(state, before_grace) {
        if let Some(job) = state.document(&key) {
            pass.delete(job, Some(Propagation::Background));
        }
    }
    let mut jobs = state.documents(Kind::Job.key(), None);
    let has_lifetime = |body| str::from_utf8(body).is_ok_and(|it| it.contains("\"ttlSecondsAfter"));
    if jobs.any(|it| has_lifetime(it.content.body.expose())) {
        pass.wake_after = pass.wake_after.min(JOB_INTERVAL);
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
