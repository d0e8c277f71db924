//! The releases of stacks: their status, retention and removal.

use std::sync::Arc;

use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{Nanos, NetworkSpec};

use super::*;
use crate::Rejected;
use crate::command::ServiceChange;
use crate::objects::protection::ProtectionChange;
use crate::objects::release::ReleaseStatus::{Deploying, Failed, Succeeded, Superseded};
use crate::objects::release::{ReleaseChange, ReleaseOrigin, ReleaseStatus};
use crate::objects::stack_snapshot::{SnapshotCause, StackSnapshot};
use crate::objects::task::TaskState;

const STACK: &str = "team_shop";

fn web(tag: &str) -> ServiceSpec {
    let mut spec = image(named("team_shop_web"), &format!("web:{tag}"));
    spec.labels.insert(STACK_LABEL.to_owned(), STACK.to_owned());
    spec
}

fn create_release(since: u64) -> Op {
    Op::ChangeRelease(Box::new(ReleaseChange::Create {
        stack: STACK.to_owned(),
        author: "ci".to_owned(),
        origin: ReleaseOrigin::Deploy(Arc::default()),
        since,
    }))
}

fn create_namespace(name: &str) -> Op {
    Op::WriteNamespace {
        version: None,
        spec: Box::new(NamespaceSpec {
            name: name.to_owned(),
            ..NamespaceSpec::default()
        }),
    }
}

impl Log {
    /// Service 1 with release 1, whose task has run for longer than the monitor time.
    fn released() -> Self {
        let mut log = Self::started();
        log.create(1, web("1"));
        log.apply(create_release(0));
        log.running(1, 1, 1);
        log.now += Nanos::from_secs(60).0;
        log
    }

    fn update_released_web(&mut self, tag: &str) {
        let reply = self.apply(Op::UpdateService {
            id: service(1),
            version: self.version_of(1),
            change: Box::new(ServiceChange::Spec(web(tag))),
            login: None,
        });
        assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
    }

    fn release_web(&mut self, tag: &str) {
        let since = self.state.index();
        self.update_released_web(tag);
        self.apply(create_release(since));
    }

    fn fail_released_web(&mut self) {
        self.apply(Op::FailRollout {
            id: service(1),
            spec_version: self.state.service(service(1)).unwrap().spec_version,
            reason: "it crashed".to_owned(),
        });
    }

    fn finish_release(&mut self, number: u64, converged: bool) {
        let reply = self.apply(Op::ChangeRelease(Box::new(ReleaseChange::Finish {
            stack: STACK.to_owned(),
            number,
            converged,
        })));
        assert_eq!(reply, Reply::Done);
    }

    fn release_statuses(&self) -> Vec<(u64, ReleaseStatus)> {
        let history = self.state.stack_history(STACK).into_iter();
        let releases = history.flat_map(|it| &it.releases);
        let now = Timestamp(self.now);
        releases
            .map(|it| (it.number, self.state.release_outcome(it, now).status))
            .collect()
    }
}

#[test]
fn release_succeeds_once_its_tasks_have_run_for_the_monitor_time() {
    let mut log = Log::started();
    log.create(1, web("1"));
    log.apply(create_release(0));
    // The client's word is not enough.
    log.finish_release(1, true);
    assert_eq!(log.release_statuses(), [(1, Deploying)]);
    log.running(1, 1, 1);
    assert_eq!(log.release_statuses(), [(1, Deploying)]);
    log.now += Nanos::from_secs(60).0;
    assert_eq!(log.release_statuses(), [(1, Succeeded)]);
}

#[test]
fn later_outage_does_not_undo_a_stored_success() {
    let mut log = Log::released();
    log.finish_release(1, true);
    log.report(task(1), TaskState::Failed);
    log.finish_release(1, false);
    log.release_web("2");
    assert_eq!(log.release_statuses(), [(1, Succeeded), (2, Deploying)]);
}

#[test]
fn outcome_is_stored_before_a_service_changes_again() {
    let mut log = Log::released();
    log.release_web("2");
    log.release_web("3");
    log.fail_released_web();
    let expected = [(1, Succeeded), (2, Superseded), (3, Failed)];
    assert_eq!(log.release_statuses(), expected);
    let failed = log.state.stack_history(STACK).unwrap().release(3).unwrap();
    assert_eq!(
        failed.outcome.as_ref().unwrap().message,
        "service team_shop_web: update rolled back: it crashed"
    );
    assert_eq!(*failed.services[0].spec, web("3"));
}

#[test]
fn update_that_is_rolled_back_before_its_release_is_recorded_fails_it() {
    let mut log = Log::released();
    let since = log.state.index();
    log.update_released_web("2");
    log.fail_released_web();
    log.apply(create_release(since));
    assert_eq!(log.release_statuses(), [(1, Succeeded), (2, Failed)]);
}

#[test]
fn history_is_bounded_and_keeps_the_last_success() {
    let mut log = Log::released();
    for tag in 2..=15 {
        log.release_web(&tag.to_string());
    }
    let numbers = log.release_statuses().into_iter().map(|it| it.0);
    assert_eq!(
        Vec::from_iter(numbers),
        [1, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    );
    let restored = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    let history = restored.stack_history(STACK).unwrap();
    assert_eq!(Some(history), log.state.stack_history(STACK));
    assert_eq!(*history.releases[0].services[0].spec, web("1"));
}

#[test]
fn history_is_removed_with_the_last_service_and_network() {
    let mut log = Log::released();
    let mut without_network = log.clone();
    without_network.apply(Op::RemoveService { id: service(1) });
    assert_eq!(without_network.release_statuses(), []);

    log.apply(Op::CreateNetwork {
        id: network(7),
        spec: Box::new(NetworkSpec {
            name: "custom".to_owned(),
            labels: web("1").labels,
            ..NetworkSpec::default()
        }),
    });
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.release_statuses(), [(1, Succeeded)]);
    // The namespace's clients could read the files.
    let reply = log.apply(create_namespace("team"));
    assert!(
        format!("{reply:?}").contains("stack team_shop"),
        "{reply:?}"
    );
    log.apply(Op::RemoveNetwork { id: network(7) });
    assert_eq!(log.release_statuses(), []);
}

#[test]
fn release_is_confined_to_its_namespace() {
    let mut log = Log::started();
    log.apply(create_namespace("team"));
    log.create(1, web("1"));
    let outsider = ServiceSpec {
        name: "outsider".to_owned(),
        ..web("1")
    };
    log.create(2, outsider);
    log.apply(create_release(0));
    let services_seen_from = |namespace: &str| {
        let roles = NamespaceRoles([(namespace.to_owned(), ClientRole::Viewer)].into());
        let view = log.state.restricted_to(&roles);
        view.stack_history(STACK)
            .map(|it| it.releases[0].services.len())
    };
    assert_eq!(services_seen_from("team"), Some(1));
    assert_eq!(services_seen_from("default"), None);
}

#[test]
fn release_needs_a_service() {
    let reply = Log::started().apply(create_release(0));
    let problem = "stack team_shop has no services".to_owned();
    assert_eq!(reply, Reply::Rejected(Rejected::Conflict { problem }));
}

fn record_snapshot(id: u64, release: Option<u64>) -> Op {
    let snapshot = StackSnapshot {
        id: id.to_string(),
        stack: STACK.to_owned(),
        taken_at: Timestamp(1),
        cause: SnapshotCause::BeforeRelease,
        release,
        is_mid_release: false,
        volumes: [("team_shop_rows".to_owned(), node(1))].into(),
    };
    Op::ChangeProtection(Box::new(ProtectionChange::RecordSnapshot(snapshot)))
}

#[test]
fn a_release_stays_as_long_as_a_snapshot_names_it() {
    let mut log = Log::released();
    log.release_web("2");
    log.apply(record_snapshot(0, Some(2)));
    for number in 3..20 {
        log.release_web(&number.to_string());
    }
    let has_second = |log: &Log| log.state.stack_history(STACK).unwrap().release(2).is_some();
    assert!(has_second(&log));
    for id in [1, 2, 3, 4, 5, 5] {
        log.apply(record_snapshot(id, None));
    }
    let kept = log.state.stack_snapshots(STACK).iter();
    assert_eq!(
        Vec::from_iter(kept.map(|it| it.id.as_str())),
        ["1", "2", "3", "4", "5"]
    );
    log.release_web("20");
    assert!(!has_second(&log));
}

#[test]
fn requested_snapshots_do_not_displace_the_one_before_the_last_release() {
    let mut log = Log::released();
    log.apply(record_snapshot(0, Some(1)));
    let first = log.state.stack_snapshots(STACK)[0].clone();
    for id in 1..=6 {
        let change = ProtectionChange::RecordSnapshot(StackSnapshot {
            id: id.to_string(),
            cause: SnapshotCause::Requested,
            ..first.clone()
        });
        log.apply(Op::ChangeProtection(Box::new(change)));
    }
    let kept = log.state.stack_snapshots(STACK).iter();
    assert_eq!(
        Vec::from_iter(kept.map(|it| it.id.as_str())),
        ["0", "3", "4", "5", "6"]
    );
}

#[test]
fn copies_displace_only_the_snapshots_of_copies() {
    let mut log = Log::released();
    log.apply(record_snapshot(0, Some(1)));
    let first = log.state.stack_snapshots(STACK)[0].clone();
    let causes = [[SnapshotCause::Requested; 4], [SnapshotCause::Copied; 4]];
    for (id, cause) in (1..=8).zip(causes.concat()) {
        let change = ProtectionChange::RecordSnapshot(StackSnapshot {
            id: id.to_string(),
            cause,
            ..first.clone()
        });
        log.apply(Op::ChangeProtection(Box::new(change)));
    }
    let kept = log.state.stack_snapshots(STACK).iter();
    assert_eq!(
        Vec::from_iter(kept.map(|it| it.id.as_str())),
        ["0", "1", "2", "3", "4", "7", "8"]
    );
}

#[test]
fn the_snapshots_of_a_removed_stack_lose_their_release_and_begin_to_expire() {
    let mut log = Log::released();
    log.apply(record_snapshot(0, Some(1)));
    let removed_at = |log: &Log| log.state.assigned_snapshots()[&node(1)][0].removed_at;
    assert_eq!(removed_at(&log), None);
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.state.stack_snapshots(STACK)[0].release, None);
    assert!(removed_at(&log).is_some());
    log.create(2, web("1"));
    assert_eq!(removed_at(&log), None);
}

#[test]
fn a_new_namespace_has_no_claim_to_earlier_snapshots() {
    let mut log = Log::started();
    log.apply(record_snapshot(0, None));
    assert_eq!(log.state.stack_snapshots(STACK).len(), 1);
    log.apply(create_namespace("team"));
    assert!(log.state.stack_snapshots(STACK).is_empty());
}
