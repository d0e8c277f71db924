//! Generates arbitrary routes, and operations on certificates and users.

use swarmr_spec::remote::ClientRole;
use swarmr_spec::routing::{CertificateSource, LABEL};
use swarmr_spec::secret::SecretPayload;

use super::super::routing::{authority, challenge, failed, issued};
use super::super::users::{create_user, session};
use super::super::*;
use super::{pick, small_id, version};
use crate::objects::routing::CertificateChange;

const HOSTS: [&str; 3] = ["a.test", "b.test", "*.test"];

/// Sometimes adds a route. It is a label, so that it also occurs below level 3.
pub(super) fn some_routes(mut spec: ServiceSpec, [a, b, c, d, e, _]: [u8; 6]) -> ServiceSpec {
    let options = [
        "",
        ",weight=1",
        ",weight=2",
        ",tls=off",
        ",tls=secret:c1",
        ",basic-auth=c1",
        ",basic-auth=c2",
    ];
    if (a / 4).is_multiple_of(2) {
        let host = pick(&HOSTS, b / 4);
        let path = pick(&["", "/api"], c / 4);
        let route = format!("{host}{path}=80{}", pick(&options, d ^ e));
        spec.labels.insert(LABEL.to_owned(), route);
    }
    spec
}

pub(super) fn some_certificate_op([a, b, c, ..]: [u8; 6]) -> Op {
    let host = pick(&HOSTS, a);
    let source = match b % 8 {
        0 => CertificateSource::Secret("c1".to_owned()),
        1 => CertificateSource::Acme,
        _ => CertificateSource::Cluster,
    };
    Op::ChangeCertificates(Box::new(match c % 6 {
        0 => authority(pick(&["one", "other"], b)),
        1 => challenge(host),
        2 => failed(host, source),
        3 => CertificateChange::Remove {
            host: host.to_owned(),
        },
        _ => issued(host, source),
    }))
}

pub(super) fn some_user_op(state: &State, [a, b, c, d, ..]: [u8; 6]) -> Op {
    let name = format!("u{}", small_id(a, 2));
    let id = small_id(b, 4).to_string();
    match c % 8 {
        0 | 1 => create_user(&name),
        2 => Op::UpdateUser {
            name,
            role: (b % 2 == 0).then_some(ClientRole::Admin),
            password_hash: (d % 2 == 0).then(|| SecretPayload::new("another hash")),
            namespaces: None,
        },
        3 => Op::RemoveUser { name },
        4 => Op::RemoveSession { id },
        _ => Op::CreateSession {
            session: session(&id, &name, Timestamp(i64::from(d) * 100)),
            user_version: version(state.user(&name).map(|it| it.meta.version), d),
        },
    }
}
