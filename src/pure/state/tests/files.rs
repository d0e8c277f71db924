//! Secrets and configs: versions, references and distribution to nodes.

use std::collections::BTreeSet;

use serde_json::json;
use swarmr_spec::file::FileId;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{SecretId, SecretSpec};

use super::rules::rejected;
use super::*;
use crate::assignment::Stamp;
use crate::command::{Change, ServiceAction, ServiceChange};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::service::{Rollout, RolloutState};
use crate::objects::task::TaskState;
use crate::store::check::check;

pub(super) fn secret(id: u128) -> SecretId {
    SecretId::from_bits(id)
}

pub(super) fn secret_spec(name: &str, data: &'static str) -> Box<SecretSpec> {
    Box::new(SecretSpec {
        name: name.to_owned(),
        data: SecretPayload::new(data),
        ..SecretSpec::default()
    })
}

/// Adds a reference to a secret to the spec.
pub(super) fn with_secret(mut spec: ServiceSpec, id: u128, name: &str) -> ServiceSpec {
    spec.task_template.container_spec.secrets.push(json!({
        "File": {"Name": name, "UID": "0", "GID": "0", "Mode": 292},
        "SecretID": secret(id).to_string(), "SecretName": name
    }));
    spec
}

pub(super) fn create(log: &mut Log, id: u128, name: &str, data: &'static str) {
    let spec = secret_spec(name, data);
    let id = secret(id);
    assert!(matches!(
        log.apply(Op::CreateSecret { id, spec }),
        Reply::Written { .. }
    ));
}

pub(super) fn renew(log: &mut Log, former: u128, id: u128, name: &str) -> Reply {
    let former = secret(former);
    let version = log.state.secret(former).expect("the former").meta.version;
    log.apply(Op::RenewSecret {
        former,
        version,
        id: secret(id),
        spec: secret_spec(name, "new"),
    })
}

/// Returns the files that a service refers to.
fn referenced_files(state: &State, id: u128) -> Vec<FileId> {
    let spec = &state.service(service(id)).expect("the service").spec;
    let files = spec.task_template.container_spec.files();
    files.map(|file| file.id).collect()
}

fn assigned_files(state: &State, to: u128) -> BTreeSet<FileId> {
    let assignment = state.assignment(node(to), Stamp::default(), &BTreeSet::new());
    let files = assignment.expect("an assignment").files;
    files.into_iter().map(|file| file.id).collect()
}

#[test]
fn secret_is_assigned_only_until_the_container_is_created() {
    let mut log = Log::started();
    log.worker(2);
    create(&mut log, 1, "a", "one");
    create(&mut log, 2, "b", "two");
    log.create(1, with_secret(named("web"), 1, "a"));
    log.create(2, with_secret(named("api"), 2, "b"));
    log.placed(1, 1, 1, 1);
    log.placed(1, 2, 1, 2);
    assert_eq!(assigned_files(&log.state, 1), [secret(1).into()].into());
    assert_eq!(assigned_files(&log.state, 2), [secret(2).into()].into());
    log.report(task(1), TaskState::Ready);
    assert_eq!(assigned_files(&log.state, 1).len(), 1);
    log.report(task(1), TaskState::Starting);
    assert!(assigned_files(&log.state, 1).is_empty());
}

#[test]
fn secret_renewal_updates_services_atomically_and_allows_rollback() {
    let mut log = Log::started();
    create(&mut log, 1, "a", "old");
    for (id, name) in [(1, "web"), (2, "api")] {
        log.create(id, with_secret(named(name), 1, "a"));
    }
    log.create(3, named("other"));
    let before = log.version_of(3);
    assert!(matches!(renew(&mut log, 1, 2, "a"), Reply::Written { .. }));
    for id in [1, 2] {
        assert_eq!(referenced_files(&log.state, id), [secret(2).into()]);
        let rollout = log.state.service(service(id)).unwrap().rollout.clone();
        assert!(rollout.is_some_and(|rollout| rollout.state.is_active()));
    }
    assert_eq!(log.version_of(3), before);
    assert_eq!(log.state.secrets().count(), 1);
    assert!(matches!(
        rejected(renew(&mut log, 1, 3, "a")),
        Rejected::Immutable { .. }
    ));
    assert!(matches!(
        rejected(renew(&mut log, 2, 3, "b")),
        Rejected::Immutable { .. }
    ));

    // Roll one service back to the first version. The next renewal moves all services to the third.
    let id = service(1);
    let steer = ServiceAction::RollBackTo { revision: 1 };
    log.apply(Op::SteerService { id, steer });
    assert_eq!(referenced_files(&log.state, 1), [secret(1).into()]);
    renew(&mut log, 2, 3, "a");
    for id in [1, 2] {
        assert_eq!(referenced_files(&log.state, id), [secret(3).into()]);
    }
    let used = rejected(log.apply(Op::RemoveSecret { id: secret(3) }));
    let services = vec!["web".to_owned(), "api".to_owned()];
    let kind = Kind::Secret;
    let name = "a".to_owned();
    assert_eq!(
        used,
        Rejected::FileInUse {
            kind,
            name,
            services
        }
    );
    assert_eq!(check(&log.state), []);

    // Without the services, nothing can roll back to the older versions.
    for id in [1, 2] {
        assert!(log.state.secret(secret(1)).is_some());
        log.apply(Op::RemoveService { id: service(id) });
    }
    assert!(log.state.secret(secret(1)).is_none() && log.state.secret(secret(3)).is_some());
    assert_eq!(log.apply(Op::RemoveSecret { id: secret(3) }), Reply::Done);
    assert_eq!(check(&log.state), []);
}

#[test]
fn secret_is_removable_after_rollout_and_then_blocks_rollback() {
    let mut log = Log::started();
    create(&mut log, 1, "a", "old");
    log.create(1, with_secret(named("web"), 1, "a"));
    let id = service(1);
    let version = log.version_of(1);
    let change = Box::new(ServiceChange::Spec(named("web")));
    log.apply(Op::UpdateService {
        login: None,
        id,
        version,
        change,
    });
    let refused = rejected(log.apply(Op::RemoveSecret { id: secret(1) }));
    assert!(matches!(refused, Rejected::FileInUse { .. }), "{refused}");
    let web = log.state.service(id).unwrap();
    let completed = Change::SetRollout {
        service: id,
        spec_version: web.spec_version,
        rollout: Box::new(Rollout {
            state: RolloutState::Completed,
            ..web.rollout.clone().unwrap()
        }),
    };
    log.plan(vec![completed]);
    assert_eq!(log.apply(Op::RemoveSecret { id: secret(1) }), Reply::Done);
    let version = log.version_of(1);
    let change = Box::new(ServiceChange::RollBack);
    let refused = rejected(log.apply(Op::UpdateService {
        login: None,
        id,
        version,
        change,
    }));
    assert!(matches!(refused, Rejected::NotFound { .. }), "{refused}");
}
