//! The object that an alert is about. An alert ends as soon as its object is removed.

use swarmr_api_types::alert_kind::*;
use swarmr_spec::Timestamp;
use swarmr_state::State;
use swarmr_state::objects::alert::Alert;

use crate::status::protection::DESTINATION_PREFIX;
use crate::status::{ingresses, name};

const NODE_ALERT_KINDS: &[&Kind] = &[
    MANAGER_SILENT,
    NODE_DOWN,
    ENGINE_DOWN,
    DISK_PRESSURE,
    MEMORY_PRESSURE,
    CPU_PRESSURE,
    NODE_CUT_OFF,
    CERTIFICATE,
    ROOT_HELD_UP,
    DISK_FILLING,
    VOLUME_PURGED,
    CLOCK_OFF,
    KEY_EXPOSED,
    DRAIN_BLOCKED,
    NETWORK_CONFLICT,
    NETWORK_FAULT,
    PROXY_FAILING,
    FLOATING_IP_FAILING,
];
const SERVICE_ALERT_KINDS: &[&Kind] = &[
    TASKS_PENDING,
    TASKS_FAILED,
    TASKS_NOT_READY,
    REFERENCE_MISSING,
    QUOTA_REACHED,
    CRASH_LOOP,
    SERVICE_FLAPPING,
    CPU_LIMIT,
    MEMORY_LIMIT,
    ROLLOUT_STUCK,
    JOB_FAILED,
    VOLUME_LEFT_BEHIND,
];
const PROTECTION_ALERT_KINDS: &[&Kind] = &[
    REPLICA_FAILING,
    REPLICA_OVERDUE,
    BACKUP_FAILING,
    BACKUP_OVERDUE,
    BACKUP_UNVERIFIED,
];

/// Returns whether the alert is about failing tasks of a service that a running release has changed. The
/// release reports those itself, and may roll them back.
pub(super) fn awaits_verdict(state: &State, alert: &Alert) -> bool {
    let kinds = [CRASH_LOOP, ROLLOUT_STUCK, SERVICE_FLAPPING, TASKS_FAILED];
    kinds.iter().any(|it| it.id == alert.id)
        && state
            .find_service_named(&alert.about)
            .is_some_and(|service| {
                let release = service.spec.stack().and_then(|it| state.active_release(it));
                release.is_some_and(|it| it.progress.changed.contains(&service.id))
            })
}

/// The alerts about tasks that ought to run.
const TASK_ALERT_KINDS: &[&Kind] = &[TASKS_PENDING, TASKS_NOT_READY, CRASH_LOOP, SERVICE_FLAPPING];

/// Whether the alert's object was removed, or replaced by another of the same name, or it is about the
/// tasks of a service that was stopped or scaled to 0.
pub(super) fn is_obsolete(state: &State, alert: &Alert) -> bool {
    let wants_no_tasks = || {
        let service = state.find_service_named(&alert.about);
        service.is_some_and(|it| it.stopped || it.spec.replicas() == Some(0))
    };
    let since = alert.raised_at.max(alert.since);
    !existed(state, &alert.id, &alert.about, since)
        || (TASK_ALERT_KINDS.iter().any(|it| it.id == alert.id) && wants_no_tasks())
}

/// Returns whether the object named `about` exists and was created no later than `by`. Always true
/// for alerts about the cluster as a whole.
pub(super) fn existed(state: &State, kind: &str, about: &str, by: Timestamp) -> bool {
    // An object can be dated in the future after the clock was set back. Its age is then unknown.
    let is_older = |created_at: Timestamp| created_at <= by || created_at > state.clock();
    let is_among = |kinds: &[&Kind]| kinds.iter().any(|it| it.id == kind);
    let meta = if is_among(NODE_ALERT_KINDS) {
        let mut nodes = state.nodes();
        return nodes.any(|it| name(it) == about && is_older(it.meta.created_at));
    } else if is_among(SERVICE_ALERT_KINDS) {
        state.find_service_named(about).map(|it| it.meta)
    } else if is_among(&[NETWORK_FULL]) {
        let mut networks = state.networks();
        networks.find(|it| it.name() == about).map(|it| it.meta)
    } else if is_among(&[FLOATING_IP_UNHELD, FLOATING_IP_DUPLICATE]) {
        return about
            .parse()
            .is_ok_and(|it| state.floating_ips().contains(&it));
    } else if is_among(&[KEEPALIVED_MISSING]) {
        return !state.floating_ips().is_empty() && state.nodes().any(|it| name(it) == about);
    } else if is_among(&[VOLUME_LOST]) {
        return state.volume_binding(about).is_some();
    } else if is_among(PROTECTION_ALERT_KINDS) {
        match about.strip_prefix(DESTINATION_PREFIX) {
            Some(destination) => state.destination(destination).map(|it| it.meta),
            None => return state.protection(about).is_some(),
        }
    } else if is_among(&[
        CERTIFICATE_FAILING,
        CERTIFICATE_EXPIRING,
        CERTIFICATE_EXPIRED,
    ]) {
        return !state.routes_for_host(about).is_empty() || state.ui_host() == Some(about);
    } else if is_among(&[ROUTE_WITHOUT_BACKENDS])
        && let Some(key) = ingresses::subject(state, about)
    {
        state.document(&key).map(|ingress| ingress.meta)
    } else if is_among(&[ROUTE_ERRORS, ROUTE_SLOW, ROUTE_WITHOUT_BACKENDS]) {
        let service = state.find_service_named(about).map(|it| it.meta);
        service.or_else(|| state.selector_service(about).map(|it| it.meta))
    } else if is_among(&[DRILL_FAILED]) {
        return state.drill(about).is_some();
    } else if is_among(&[SELECTOR_EMPTY]) {
        state.selector_service(about).map(|it| it.meta)
    } else if is_among(&[WEBHOOK_FAILING]) {
        state.webhook(about).map(|it| it.meta)
    } else {
        return true;
    };
    meta.is_some_and(|meta| is_older(meta.created_at))
}
