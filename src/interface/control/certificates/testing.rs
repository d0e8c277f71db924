//! States with routes and certificates, for this crate's tests.

use std::ops::Range;

use swarmr_spec::routing::{CertificateSource, Routing};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, Role, SecretId, SecretSpec, ServiceId, ServiceSpec, Timestamp};
use swarmr_state::objects::routing::{CertificateChange, IssuedCertificate};
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Command, Op, Reply, State};

use super::authority;
use super::schedule::Provider;

pub(crate) const DAY: i64 = 24 * 3600;

/// Returns the time `seconds` after the start of a test.
pub(crate) fn at(seconds: i64) -> Timestamp {
    Timestamp(Nanos::from_secs(1_800_000_000 + seconds).0)
}

pub(crate) fn apply(state: &mut State, op: Op) {
    let reply = state.apply(state.index() + 1, Command::new(at(0), op));
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

pub(crate) fn cluster() -> State {
    let mut state = State::default();
    let init = begun_by(add_node(1, Role::Manager));
    apply(&mut state, Op::InitCluster(Box::new(init)));
    set_routing(&mut state, |it| {
        it.acme_directory = Some("https://acme.test/".into())
    });
    state
}

pub(crate) fn update_routing(state: &State, edit: impl FnOnce(&mut Routing)) -> Op {
    let cluster = state.cluster().unwrap();
    let mut spec = cluster.spec.clone();
    edit(
        spec.swarmr
            .get_or_insert_default()
            .routing
            .get_or_insert_default(),
    );
    Op::UpdateCluster {
        version: cluster.meta.version,
        spec: Box::new(spec),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    }
}

pub(crate) fn set_routing(state: &mut State, edit: impl FnOnce(&mut Routing)) {
    let op = update_routing(state, edit);
    apply(state, op);
}

pub(crate) fn create_service(state: &State, name: &str, routes: &[&str]) -> Op {
    let mut spec = ServiceSpec {
        name: name.to_owned(),
        ..ServiceSpec::default()
    };
    spec.task_template.container_spec.image = "nginx".to_owned();
    let routes = routes.iter().map(|route| route.parse().unwrap());
    spec.swarmr.get_or_insert_default().routes = routes.collect();
    Op::CreateService {
        id: ServiceId::from_bits(state.index().into()),
        spec: Box::new(spec),
        login: None,
    }
}

/// Replaces the service `web` by one with these routes.
pub(crate) fn set_routes(state: &mut State, routes: &[&str]) {
    if let Some(id) = state.find_service_named("web").map(|it| it.id) {
        apply(state, Op::RemoveService { id });
    }
    let op = create_service(state, "web", routes);
    apply(state, op);
}

pub(crate) fn secret(name: &str, value: &str) -> Box<SecretSpec> {
    Box::new(SecretSpec {
        name: name.to_owned(),
        data: SecretPayload::new(value.to_owned()),
        ..SecretSpec::default()
    })
}

pub(crate) fn create_secret(state: &mut State, name: &str, value: &str) {
    let id = SecretId::from_bits(state.index().into());
    apply(
        state,
        Op::CreateSecret {
            id,
            spec: secret(name, value),
        },
    );
}

/// Returns a certificate and its key, valid for 90 days from an hour before the start.
pub(crate) fn pem_for(host: &str) -> String {
    let root = authority::create("c", at(0)).unwrap();
    let leaf = authority::issue(&root, host, at(0)).unwrap();
    leaf.chain + std::str::from_utf8(leaf.key.expose()).unwrap()
}

pub(crate) fn change(state: &mut State, change: CertificateChange) {
    apply(state, Op::ChangeCertificates(Box::new(change)));
}

pub(crate) fn issue(state: &mut State, host: &str, source: CertificateSource, valid: Range<i64>) {
    let certificate = IssuedCertificate {
        chain: "chain".to_owned(),
        key: SecretPayload::new("key"),
        issuer: Provider::new(state, &source).issuer,
        not_before: at(valid.start),
        not_after: at(valid.end),
    };
    let host = host.to_owned();
    change(
        state,
        CertificateChange::Issued {
            host,
            source,
            certificate,
        },
    );
}

/// Records a failed ACME order.
pub(crate) fn fail(state: &mut State, host: &str, message: &str, seconds: i64) {
    let host = host.to_owned();
    let source = CertificateSource::Acme;
    let failure = Provider::of_host(state, &source, &host).next_failure(
        state,
        &host,
        message,
        None,
        at(seconds),
    );
    change(
        state,
        CertificateChange::Failed {
            host,
            source,
            failure,
        },
    );
}
