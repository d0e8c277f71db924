//! Samples of the OpenID Connect provider and its sessions, from level 6 on.

use golden::{Form, Group};
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::oidc::OidcSpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ClientId, Timestamp};
use swarmr_state::command::{OidcChange, SessionEnd};
use swarmr_state::objects::oidc::{Confirmation, OidcProvider, OidcSession};

use super::{check_all_variants, check_sample};

#[test]
fn oidc_formats_are_compatible_with_releases() {
    const CODE: &str = "state/command/oidc.rs";
    let mut group = Group::open("oidc", Form::Named);
    let provider = OidcProvider {
        spec: OidcSpec {
            issuer: "https://id.test".to_owned(),
            client_id: "swarmr".to_owned(),
            groups_claim: "groups".to_owned(),
            groups: vec!["devs=shop:operator".parse().unwrap()],
            required: true,
        },
        client_secret: Some(SecretPayload::new("a secret")),
    };
    check_sample(&mut group, "provider", &provider);
    let session = OidcSession {
        id: "a".to_owned(),
        subject: "1".to_owned(),
        name: "alice".to_owned(),
        role: ClientRole::Operator,
        namespaces: NamespaceRoles([("shop".to_owned(), ClientRole::Operator)].into()),
        client: Some(ClientId::from_bits(1)),
        refresh_token: SecretPayload::new("a token"),
        confirmation: Confirmation {
            groups: vec!["devs".to_owned()],
            renew_at: Timestamp(1_000),
            valid_until: Timestamp(2_000),
        },
        expires_at: Timestamp(3_000),
    };
    let changes = [
        OidcChange::Set {
            spec: provider.spec.clone(),
            client_secret: provider.client_secret,
        },
        OidcChange::Remove,
        OidcChange::SignIn {
            issuer: provider.spec.issuer,
            session: Box::new(session.clone()),
        },
        OidcChange::Refresh {
            id: session.id.clone(),
            refresh_token: session.refresh_token,
            confirmation: Some(session.confirmation),
        },
        OidcChange::End {
            id: session.id,
            cause: SessionEnd::Revoked,
        },
    ];
    check_all_variants(&mut group, (CODE, "OidcChange"), &changes);
    let causes = [
        SessionEnd::SignedOut,
        SessionEnd::Revoked,
        SessionEnd::Expired,
    ];
    check_all_variants(&mut group, (CODE, "SessionEnd"), &causes);
    group.finish();
}
