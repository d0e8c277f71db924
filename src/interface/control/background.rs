//! Starts the background tasks that all front ends share.

use std::sync::Arc;

use swarmr_net::critical::SpawnCritical as _;
use swarmr_state::Op;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::daemon::Control;
use crate::events::hub::{self, EventHub};
use crate::request::caller::Caller;
use crate::request::traces::Tracer;
use crate::request::{RequestContext, access, audit_queue, denials};
use crate::status::alerts;
use crate::{backups, certificates, drills, oidc, one_off, operations, webhooks};

/// Starts the event hub, alert evaluation, webhook delivery, the certificate issuer, the leader's
/// part in backups and restores, and the queues of the audit log on `tasks`, until `shutdown`. Call it once per
/// daemon, and give each front end a clone of the result, whose caller is a local administrator.
pub fn start(
    control: Arc<dyn Control>,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> RequestContext {
    let events = Arc::new(EventHub::default());
    tasks.spawn_critical(hub::follow(
        events.clone(),
        control.clone(),
        shutdown.clone(),
    ));
    let (denials, denied) = mpsc::channel(denials::QUEUE_CAPACITY);
    tasks.spawn_critical(audit_queue::commit(
        denied,
        denials::BATCH,
        |batch, _| Op::NoteRefusals(batch),
        control.clone(),
        shutdown.clone(),
    ));
    let (accesses, accessed) = mpsc::channel(access::QUEUE_CAPACITY);
    tasks.spawn_critical(audit_queue::commit(
        accessed,
        access::BATCH,
        access::operation,
        control.clone(),
        shutdown.clone(),
    ));
    tasks.spawn_critical(alerts::follow(control.clone(), shutdown.clone()));
    tasks.spawn_critical(certificates::follow(control.clone(), shutdown.clone()));
    tasks.spawn_critical(backups::follow(control.clone(), shutdown.clone()));
    tasks.spawn_critical(drills::follow(control.clone(), shutdown.clone()));
    tasks.spawn_critical(oidc::follow(control.clone(), shutdown.clone()));
    let one_offs = one_off::OneOffLeases::default();
    tasks.spawn_critical(one_off::follow(
        control.clone(),
        one_offs.clone(),
        shutdown.clone(),
    ));
    let context = RequestContext {
        tracer: control
            .traces()
            .map(|target| Tracer::new(target, tasks.clone())),
        control,
        events,
        caller: Caller::Socket {
            uid: None,
            person: None,
        },
        write: None,
        is_stale: false,
        shutdown,
        one_offs,
        denials,
        access_log: Arc::new(access::AccessLog::new(accesses)),
        restricted: Arc::default(),
    };
    tasks.spawn_critical(operations::follow(context.clone()));
    tasks.spawn_critical(webhooks::follow(context.clone()));
    context
}
