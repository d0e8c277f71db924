//! Applies a jump of the clock to the timestamps in the state.
//!
//! A *timer* is a timestamp from which a duration is measured. It moves with every jump, so that
//! elapsed and remaining times stay the same. A *record* only says when something happened. It
//! keeps its value, unless the jump shows that it was written by a wrong clock. Audit records are
//! hashed, and the expiry of certificates is signed, so those never change.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use swarmr_spec::{Nanos, ServiceId, TaskId, Timestamp};

use crate::command::Reply;
use crate::objects::clock::ClockAdjustment;
use crate::objects::cluster::Cluster;
use crate::objects::document::Document;
use crate::objects::drain_blocker::DrainBlocker;
use crate::objects::job::{Job, Record};
use crate::objects::meta::Meta;
use crate::objects::node::Node;
use crate::objects::protection::BackupStatus;
use crate::objects::rejected::Rejected;
use crate::objects::routing::RenewalReason;
use crate::objects::service::Service;
use crate::objects::task::{Replacement, Task, Waiting};
use crate::{State, Table};

/// A jump in the opposite direction within this time is taken as the correction of the one before.
const CORRECTION_WINDOW: Nanos = Nanos::from_secs(24 * 3600);
/// A jump back within this time after the upgrade to level 3 is taken as the correction of a clock
/// that the earlier level left in the future.
const UPGRADE_CORRECTION_WINDOW: Nanos = Nanos::from_secs(60);

impl State {
    /// Changes the offset of cluster time. Unlike other operations, this one sets the state's clock
    /// itself, because `at` is still on the old scale.
    pub(super) fn set_clock_offset(&mut self, index: u64, at: Timestamp, offset: Nanos) -> Reply {
        let Some(cluster) = self.cluster.as_mut().map(Arc::make_mut) else {
            return Reply::Rejected(Rejected::NoCluster);
        };
        let by = Nanos(offset.0.saturating_sub(cluster.clock.offset.0));
        self.clock = at + by;
        if by == Nanos::ZERO {
            return Reply::Done;
        }
        let (correction, suspected_error) = Correction::of(cluster.clock, at, by);
        cluster.clock = ClockAdjustment {
            offset,
            jumped_at: Some(self.clock),
            index,
            suspected_error,
            upgraded_at: None,
        };
        let jump = ClockJump {
            index,
            now: self.clock,
            by,
            correction,
        };
        jump.cluster(cluster);
        self.shift_objects(&jump);
        // The planner's wake-up times are on the old scale.
        let services = self.services.keys().copied().chain(self.tasks.services());
        for service in services.collect::<BTreeSet<ServiceId>>() {
            self.touched.service(service, index);
        }
        Reply::Done
    }

    fn shift_objects(&mut self, jump: &ClockJump) {
        let tasks: Vec<TaskId> = self.tasks.iter().map(|task| task.id).collect();
        for task in tasks {
            self.tasks.change(task, |task| jump.task(task));
        }
        update_each(&mut self.nodes, |node| jump.node(node));
        update_each(&mut self.services, |service| jump.service(service));
        update_each(&mut self.departed, |service| jump.service(service));
        update_each(&mut self.volume_moves, |volume_move| {
            jump.timer(&mut volume_move.started_at);
            jump.timers(&mut volume_move.stopping_since);
        });
        for operations in [&mut self.operations, &mut self.ended_operations] {
            update_each(operations, |operation| {
                jump.record(u64::MAX, &mut operation.requested_at);
                jump.timer(&mut operation.since);
            });
        }
        update_each(&mut self.alerts, |alert| {
            jump.timer(&mut alert.since);
            jump.record(u64::MAX, &mut alert.raised_at);
        });
        update_each(&mut self.sessions, |it| jump.timer(&mut it.expires_at));
        update_each(&mut self.certificates.by_host, |certificate| {
            jump.timers(certificate.failure.as_mut().map(|it| &mut it.retry_at));
            // A suggested time is the ACME server's, and does not depend on this clock.
            let renewal = certificate.renewal.as_mut();
            jump.timers(
                renewal
                    .filter(|it| it.reason != RenewalReason::Suggested)
                    .map(|it| &mut it.at),
            );
        });
        jump.timers(&mut self.backed_up_at);
        update_each(&mut self.drills, |drill| {
            drill.requested_at = drill.requested_at.map(|at| at.min(jump.now));
            jump.timers(drill.last.as_mut().map(|it| &mut it.ended_at));
        });
        update_each(&mut self.destinations, |destination| {
            jump.meta(&mut destination.meta);
            jump.backup(&mut destination.cluster_backup);
        });
        // The times of snapshots are by the nodes' clocks, and identify the snapshots.
        update_each(&mut self.protections, |protection| {
            jump.backup(&mut protection.backup);
            for replica in protection.replicas.values_mut() {
                jump.timer(&mut replica.since);
                jump.timers(&mut replica.reported_at);
                jump.timers(&mut replica.failing_since);
            }
            if let Some(failover) = &mut protection.last_failover {
                jump.record(u64::MAX, &mut failover.at);
            }
        });
        if jump.correction.is_none() {
            return;
        }
        update_each(&mut self.volumes, |volume| {
            jump.meta(&mut volume.meta);
            if let Some(result) = &mut volume.last_move {
                jump.record(volume.meta.version, &mut result.at);
            }
        });
        update_each(&mut self.networks, |it| jump.meta(&mut it.meta));
        update_each(&mut self.local_networks, |it| jump.meta(&mut it.meta));
        update_each(&mut self.secrets.all, |it| jump.meta(&mut it.meta));
        update_each(&mut self.configs.all, |it| jump.meta(&mut it.meta));
        update_each(&mut self.clients, |it| jump.meta(&mut it.meta));
        update_each(&mut self.registries, |it| jump.meta(&mut it.meta));
        update_each(&mut self.webhooks, |it| jump.meta(&mut it.meta));
        update_each(&mut self.users, |it| jump.meta(&mut it.meta));
        update_each(&mut self.namespaces, |it| jump.meta(&mut it.meta));
        update_each(&mut self.selector_services, |it| jump.meta(&mut it.meta));
        update_each(&mut self.network_policies, |it| jump.meta(&mut it.meta));
        update_each(&mut self.releases, |history| {
            for release in &mut history.releases {
                let release = Arc::make_mut(release);
                jump.meta(&mut release.meta);
                jump.timers(
                    release
                        .progress
                        .as_mut()
                        .map(|it| &mut Arc::make_mut(it).since),
                );
            }
        });
        update_each(&mut self.staged_commits, |it| jump.timer(&mut it.since));
        for document in self.all_documents().cloned().collect::<Vec<_>>() {
            let mut meta = document.meta;
            jump.meta(&mut meta);
            if meta != document.meta {
                self.documents.insert(Arc::new(Document {
                    meta,
                    ..Document::clone(&document)
                }));
            }
        }
    }
}

/// Changes every object of a table. Unchanged objects stay shared with earlier states.
fn update_each<K: Ord + Clone, V: Clone + PartialEq>(
    table: &mut Table<K, V>,
    change: impl Fn(&mut V),
) {
    for (key, object) in &table.clone() {
        let mut changed = V::clone(object);
        change(&mut changed);
        if changed != **object {
            table.insert(key.clone(), Arc::new(changed));
        }
    }
}

/// The records that a wrong clock wrote, and how to correct them.
struct Correction {
    /// Only objects that were written after this log index have such records.
    after: u64,
    written: RangeInclusive<Timestamp>,
    by: Nanos,
}

impl Correction {
    /// Returns the correction that a jump at `at` implies, and the part of the jump that is not a
    /// correction.
    fn of(before: ClockAdjustment, at: Timestamp, by: Nanos) -> (Option<Self>, Nanos) {
        let recent = |time: Option<Timestamp>, limit| time.filter(|time| at - *time <= limit);
        if by < Nanos::ZERO && recent(before.upgraded_at, UPGRADE_CORRECTION_WINDOW).is_some() {
            let future = Self {
                after: 0,
                written: at + by..=at,
                by,
            };
            return (Some(future), Nanos::ZERO);
        }
        let error = before.suspected_error.0;
        match recent(before.jumped_at, CORRECTION_WINDOW) {
            Some(since) if error.signum() == -by.0.signum() => {
                let correction = Self {
                    after: before.index,
                    written: since..=at,
                    by: Nanos(by.0.signum() * by.0.saturating_abs().min(error.saturating_abs())),
                };
                (Some(correction), Nanos(error + by.0))
            }
            _ => (None, by),
        }
    }
}

struct ClockJump {
    index: u64,
    /// The cluster time after the jump.
    now: Timestamp,
    by: Nanos,
    correction: Option<Correction>,
}

impl ClockJump {
    fn timer(&self, time: &mut Timestamp) {
        // Zero stands for a time that an older release did not store.
        if *time != Timestamp::default() {
            *time = *time + self.by;
        }
    }

    fn timers<'a>(&self, times: impl IntoIterator<Item = &'a mut Timestamp>) {
        for time in times {
            self.timer(time);
        }
    }

    /// Corrects a record of an object that was last written at log index `version`.
    fn record(&self, version: u64, time: &mut Timestamp) {
        if let Some(correction) = &self.correction
            && version > correction.after
            && correction.written.contains(time)
        {
            *time = *time + correction.by;
        }
    }

    fn meta(&self, meta: &mut Meta) {
        self.record(meta.version, &mut meta.created_at);
        self.record(meta.version, &mut meta.updated_at);
    }

    fn cluster(&self, cluster: &mut Cluster) {
        self.meta(&mut cluster.meta);
        self.timers(cluster.rotation.as_mut().map(|it| &mut it.began_at));
        for token in &mut cluster.tokens {
            let token = Arc::make_mut(token);
            self.record(u64::MAX, &mut token.created_at);
            self.timers(&mut token.expires_at);
        }
        for revocation in &mut cluster.revoked {
            self.record(u64::MAX, &mut revocation.removed_at);
            // A revocation must outlast the certificate, whichever of the two clocks is right.
            revocation.until = revocation.until + self.by.max(Nanos::ZERO);
        }
    }

    fn backup(&self, status: &mut BackupStatus) {
        self.timers(&mut status.since);
        self.timers(&mut status.last_verified);
        self.timers(status.run.as_mut().map(|run| &mut run.requested_at));
        // Schedules follow the wall clock, and must not wait for a time that it has already shown.
        status.last_requested = status.last_requested.map(|at| at.min(self.now));
    }

    fn node(&self, node: &mut Node) {
        self.record(node.meta.version, &mut node.meta.created_at);
        // The autopilot measures from `updated_at`.
        self.timers([
            &mut node.meta.updated_at,
            &mut node.availability_since,
            &mut node.status.since,
        ]);
        self.timers(&mut node.status.silent_since);
        self.timers(&mut node.drain_deadline);
        self.timers(&mut node.engine_down_since);
        self.timers(node.shutdown.as_mut().map(|it| &mut it.deadline));
    }

    fn service(&self, service: &mut Service) {
        self.meta(&mut service.meta);
        for revision in &mut service.revisions {
            self.record(service.meta.version, &mut revision.at);
        }
        self.timers(&mut service.started_at);
        if let Some(rollout) = &mut service.rollout {
            self.timers([&mut rollout.started_at, &mut rollout.counted_until]);
            self.timers(&mut rollout.completed_at);
            self.timers(&mut rollout.settled_at);
            self.timers(&mut rollout.resumed_at);
        }
        let scaling = &mut service.scaling;
        self.timers(scaling.peaks.iter_mut().map(|peak| &mut peak.at));
        self.timers(scaling.steps.iter_mut().map(|step| &mut step.at));
        if service.spec.autoscale().is_some() {
            // Rejects a decision that was made before the jump and is committed after it.
            scaling.written = self.index;
        }
        if let Some(job) = &mut service.job {
            self.job(job);
            let specified_at = service.revisions.last().map(|revision| revision.at);
            job.follow_clock(self.now, specified_at);
        }
    }

    fn job(&self, job: &mut Job) {
        job.revision += 1;
        self.timers(&mut job.last_started_at);
        for record in &mut job.records {
            if let Record::Run(run) = record {
                self.timer(&mut run.started_at);
                self.timers(run.end.as_mut().map(|end| &mut end.at));
            }
        }
    }

    fn task(&self, task: &mut Task) {
        self.record(task.meta.version, &mut task.status.at);
        // The planner orders a slot's tasks by `created_at`, and measures deadlines from it.
        self.timers([
            &mut task.meta.created_at,
            &mut task.meta.updated_at,
            &mut task.status.applied_at,
        ]);
        self.timers(&mut task.running_since);
        self.timers(&mut task.taken_at);
        // Mutable access would allocate the default values that most tasks share.
        if task.gate.not_before.is_some() {
            self.timers(&mut task.gate.not_before);
        }
        if !task.restarts.recent.is_empty() {
            self.timers(&mut task.restarts.recent);
        }
        self.timers(task.waiting.as_deref_mut().and_then(deadline_of));
    }
}

/// Returns the time at which a wait ends, if it has one.
fn deadline_of(waiting: &mut Waiting) -> Option<&mut Timestamp> {
    match waiting {
        Waiting::RestartDelay(until)
        | Waiting::MinReady(until)
        | Waiting::Leaving(DrainBlocker::Delay(until))
        | Waiting::NodeDown(Replacement::At(until)) => Some(until),
        Waiting::CrashLoop(crash_loop) => Some(&mut crash_loop.until),
        Waiting::Fence(fence) => Some(&mut fence.until),
        Waiting::Leaving(DrainBlocker::NowhereElse(why)) => deadline_of(why),
        Waiting::NoSuitableNode(_)
        | Waiting::Predecessor(_)
        | Waiting::AddressesExhausted(_)
        | Waiting::Dependency(_)
        | Waiting::Leaving(_)
        | Waiting::Volume(_)
        | Waiting::Quota(_)
        | Waiting::Ordered(_)
        | Waiting::Recreate
        | Waiting::Claim(_)
        | Waiting::Preempting { .. }
        | Waiting::NodeDown(_) => None,
    }
}
