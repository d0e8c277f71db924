//! The OpenID Connect provider and its sessions.

use swarmr_spec::ClientId;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::oidc::OidcSpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;

use super::rules::rejected;
use super::*;
use crate::command::OidcChange;
use crate::objects::oidc::{Confirmation, OidcSession};

const ISSUER: &str = "https://id.test";

fn set(issuer: &str, group: &str, secret: Option<&'static str>) -> Op {
    let spec = OidcSpec {
        issuer: issuer.to_owned(),
        client_id: "swarmr".to_owned(),
        groups_claim: "groups".to_owned(),
        groups: vec![group.parse().unwrap()],
        required: false,
    };
    Op::from(OidcChange::Set {
        spec,
        client_secret: secret.map(SecretPayload::new),
    })
}

fn confirmation(until: i64) -> Confirmation {
    Confirmation {
        groups: vec!["ops".to_owned()],
        renew_at: Timestamp(until - 1),
        valid_until: Timestamp(until),
    }
}

fn sign_in(number: u8) -> Op {
    let session = OidcSession {
        id: number.to_string(),
        subject: "1".to_owned(),
        name: "alice".to_owned(),
        role: ClientRole::Operator,
        namespaces: NamespaceRoles::default(),
        client: Some(ClientId::from_bits(number.into())),
        refresh_token: SecretPayload::new("first"),
        confirmation: confirmation(100),
        expires_at: Timestamp(1_000 + i64::from(number)),
    };
    Op::from(OidcChange::SignIn {
        issuer: ISSUER.to_owned(),
        session: Box::new(session),
    })
}

fn signed_in() -> Log {
    let mut log = Log::started();
    log.apply(set(ISSUER, "ops=operator", Some("secret")));
    log.apply(sign_in(1));
    log
}

fn counts(log: &Log) -> (usize, usize) {
    (log.state.oidc_sessions().len(), log.state.clients().len())
}

#[test]
fn a_certificate_holds_as_long_as_its_confirmation() {
    let mut log = signed_in();
    let id = ClientId::from_bits(1);
    for (until, expected) in [(None, 100), (Some(200), 200), (Some(5_000), 1_001)] {
        log.apply(Op::from(OidcChange::Refresh {
            id: "1".to_owned(),
            refresh_token: SecretPayload::new("second"),
            confirmation: until.map(confirmation),
        }));
        let client = log.state.client(id).unwrap();
        assert_eq!(client.expires_at, Timestamp(expected));
    }
    let restored = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(restored.oidc_session("1"), log.state.oidc_session("1"));
    assert_eq!(restored.oidc_provider(), log.state.oidc_provider());
    log.apply(Op::RemoveClient { id });
    assert_eq!(counts(&log), (0, 0));
}

#[test]
fn new_settings_end_the_sessions_that_they_do_not_justify() {
    for (issuer, group, sessions, keeps_secret) in [
        (ISSUER, "ops=operator", 1, true),
        (ISSUER, "ops=viewer", 0, true),
        (ISSUER, "others=operator", 0, true),
        ("https://other.test", "ops=operator", 0, false),
    ] {
        let mut log = signed_in();
        log.apply(set(issuer, group, None));
        assert_eq!(counts(&log), (sessions, sessions), "{issuer} {group}");
        let provider = log.state.oidc_provider().unwrap();
        assert_eq!(provider.client_secret.is_some(), keeps_secret);
        if sessions == 0 {
            let error = rejected(log.apply(sign_in(2))).to_string();
            assert!(error.contains("have just changed"), "{error}");
        }
    }
}

#[test]
fn a_further_sign_in_ends_the_oldest_session() {
    let mut log = signed_in();
    for number in 2..=11 {
        log.apply(sign_in(number));
    }
    assert_eq!(counts(&log), (10, 10));
    assert!(log.state.oidc_session("1").is_none());
}
