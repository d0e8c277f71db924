//! HTTP routes and their certificates.

mod assignments;
mod certificates;
mod conflicts;
mod maintenance;
mod networks;
mod options;

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_spec::routing::{CertificateSource, LABEL};
use swarmr_spec::secret::SecretPayload;

use super::rules::{rejected, update};
use super::*;
use crate::assignment::{AssignedRouting, Stamp};
use crate::command::ServiceChange;
use crate::objects::routing::{CertificateChange, IssueFailure, IssuedCertificate, RouteAuthority};
use crate::{ClusterVersion, Rejected};

pub(super) fn routed(name: &str, routes: &[&str]) -> ServiceSpec {
    let mut spec = named(name);
    let routes = routes.iter().map(|route| route.parse().unwrap());
    spec.swarmr.get_or_insert_default().routes = routes.collect();
    spec
}

#[track_caller]
pub(super) fn accepted(reply: Reply) {
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

#[track_caller]
pub(super) fn refused(reply: Reply, reason: &str) {
    let why = rejected(reply).to_string();
    assert!(why.contains(reason), "{why}");
}

pub(super) fn update_spec(log: &mut Log, id: u128, spec: ServiceSpec) -> Reply {
    update(log, id, ServiceChange::Spec(spec))
}

fn fail_rollout(log: &Log, id: u128) -> Op {
    Op::FailRollout {
        id: service(id),
        spec_version: log.state.service(service(id)).unwrap().spec_version,
        reason: "9% of requests failed".to_owned(),
    }
}

fn configure(log: &Log, routing: &Value) -> Op {
    Op::UpdateCluster {
        version: log.state.cluster().unwrap().meta.version,
        spec: serde_json::from_value(json!({"Swarmr": {"Routing": routing}})).unwrap(),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    }
}

fn routing(log: &Log, of: u128) -> AssignedRouting {
    let state = &log.state;
    let assignment = state.assignment(node(of), Stamp::default(), &BTreeSet::new());
    assignment.unwrap().routing
}

fn change(log: &mut Log, change: CertificateChange) -> Reply {
    log.apply(Op::ChangeCertificates(Box::new(change)))
}

pub(super) fn authority(certificate: &str) -> CertificateChange {
    CertificateChange::SetAuthority(RouteAuthority {
        certificate: certificate.to_owned(),
        key: SecretPayload::new("root key"),
    })
}

pub(super) fn challenge(host: &str) -> CertificateChange {
    CertificateChange::SetChallenge {
        host: host.to_owned(),
        token: "token".to_owned(),
        answer: "answer".to_owned(),
    }
}

pub(super) fn issued(host: &str, source: CertificateSource) -> CertificateChange {
    let certificate = IssuedCertificate {
        chain: "chain".to_owned(),
        key: SecretPayload::new("key"),
        issuer: String::new(),
        not_before: Timestamp(1),
        not_after: Timestamp(9),
    };
    CertificateChange::Issued {
        host: host.to_owned(),
        source,
        certificate,
    }
}

pub(super) fn failed(host: &str, source: CertificateSource) -> CertificateChange {
    let failure = IssueFailure {
        message: "refused".to_owned(),
        attempts: 1,
        retry_at: Timestamp(5),
        settings: String::new(),
    };
    CertificateChange::Failed {
        host: host.to_owned(),
        source,
        failure,
    }
}

#[test]
fn a_failed_rollout_is_rolled_back_once_and_only_at_its_version() {
    let mut log = Log::started();
    log.create(1, image(named("web"), "web:1"));
    update_spec(&mut log, 1, image(named("web"), "web:2"));
    let outdated = fail_rollout(&log, 1);
    update_spec(&mut log, 1, image(named("web"), "web:3"));
    let mut status_after = |op: Option<Op>| {
        accepted(log.apply(op.unwrap_or_else(|| fail_rollout(&log, 1))));
        let web = log.state.service(service(1)).unwrap();
        let image = &web.spec.task_template.container_spec.image;
        format!("{image}, {}", web.rollout.as_ref().unwrap().message)
    };
    assert_eq!(status_after(Some(outdated)), "web:3, update in progress");
    for _ in 0..2 {
        let expected = "web:2, update rolled back: 9% of requests failed";
        assert_eq!(status_after(None), expected);
    }
}
