//! Routes, the secrets that they use, and users.

use swarmr_state::Session;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::objects::routing::CertificateChange;
use swarmr_state::objects::webhook::{WebhookFormat, WebhookSpec};

use super::conditions::race;
use super::*;

const SECRET: SecretId = SecretId::from_bits(1);

fn routed(mut spec: ServiceSpec, route: &str) -> ServiceSpec {
    spec.swarmr.get_or_insert_default().routes = vec![route.parse().unwrap()];
    spec
}

/// Returns the operation that creates the service `other` with a route.
fn create_other(mut spec: ServiceSpec, route: &str) -> Op {
    "other".clone_into(&mut spec.name);
    create(OTHER, routed(spec, route))
}

fn secret() -> Box<SecretSpec> {
    Box::new(SecretSpec {
        name: "key".to_owned(),
        ..SecretSpec::default()
    })
}

fn with_secret() -> Cluster {
    let mut cluster = Cluster::new();
    let id = SECRET;
    let spec = secret();
    cluster.apply(Op::CreateSecret { id, spec });
    cluster
}

fn renew_secret(cluster: &Cluster) -> Op {
    Op::RenewSecret {
        former: SECRET,
        version: cluster.0.secret(SECRET).unwrap().meta.version,
        id: SecretId::from_bits(2),
        spec: secret(),
    }
}

fn create_webhook() -> Op {
    Op::CreateWebhook {
        name: "chat".to_owned(),
        want: WebhookSpec {
            url: "https://chat.test/hook".to_owned(),
            events: Vec::new(),
            secret: None,
            format: WebhookFormat::Slack,
            authorization_secret: Some("key".to_owned()),
        },
    }
}

#[test]
fn the_hosts_of_a_reserved_service_are_reserved() {
    for (existing, requested, is_shared) in [
        ("a.shop.test=80,weight=1", "a.shop.test=80,weight=1", true),
        ("a.shop.test=80", "A.shop.test/login=80", true),
        ("*.shop.test=80", "a.shop.test=80", true),
        ("a.shop.test/api=80", "*.shop.test=80", true),
        ("a.shop.test=80", "b.shop.test=80", false),
        ("*.shop.test=80", "shop.test=80", false),
        ("a.shop.test=80", "*.test=80", false),
    ] {
        let op = create_other(plain(), requested);
        let ordinary = Cluster::with(&[routed(plain(), existing)]);
        assert_eq!(ordinary.authorize(&op), Ok(()), "{requested}");
        let reserved = Cluster::with(&[routed(privileged(), existing)]);
        if is_shared {
            assert_denied(reserved.authorize(&op), "service web is reserved")
        } else {
            assert_eq!(reserved.authorize(&op), Ok(()), "{requested}")
        }
    }
}

#[test]
fn an_operator_keeps_or_removes_a_route_on_a_reserved_host_but_does_not_change_it() {
    let route = "a.test=80,weight=1";
    let mut cluster = Cluster::with(&[routed(plain(), route)]);
    cluster.apply(create_other(privileged(), route));
    let keep = cluster.update(routed(web(json!({"Image": "web:2"}), false), route));
    assert_eq!(cluster.authorize(&keep), Ok(()));
    let change = cluster.update(routed(plain(), "a.test=80,weight=99"));
    assert_denied(cluster.authorize(&change), "service other is reserved");
    let remove = cluster.update(plain());
    assert_eq!(cluster.authorize(&remove), Ok(()));
    cluster.apply(remove);
    for back in [
        cluster.change(ServiceChange::RollBack),
        steer(ServiceAction::RollBackTo { revision: 1 }),
    ] {
        assert_denied(cluster.authorize(&back), "another service's host");
    }
}

#[test]
fn a_secret_of_a_reserved_service_or_a_webhook_is_closed_to_operators() {
    let file =
        json!({"SecretID": SECRET.to_string(), "SecretName": "key", "File": {"Name": "key"}});
    let mounts = |is_privileged| create(WEB, web(json!({"Secrets": [file]}), is_privileged));
    let in_route = |spec| create(WEB, routed(spec, "a.test=80,basic-auth=key"));
    for (user, reason) in [
        (mounts(false), None),
        (in_route(plain()), None),
        (mounts(true), Some("used by service web")),
        (in_route(privileged()), Some("used by service web")),
        (create_webhook(), Some("used by webhook chat")),
    ] {
        let mut cluster = with_secret();
        cluster.apply(user);
        for op in [
            create_other(plain(), "b.test=80,basic-auth=key"),
            create_other(plain(), "b.test=80,tls=secret:key"),
            renew_secret(&cluster),
        ] {
            match reason {
                Some(reason) => assert_denied(cluster.authorize(&op), reason),
                None => assert_eq!(cluster.authorize(&op), Ok(())),
            }
        }
    }
}

#[test]
fn the_secret_of_the_dns_provider_is_closed_to_operators() {
    let mut cluster = with_secret();
    cluster.configure(&json!({"Routing": {"AcmeDns": {"Provider": "pdns", "Secret": "key"}}}));
    let file =
        json!({"SecretID": SECRET.to_string(), "SecretName": "key", "File": {"Name": "key"}});
    for op in [
        create(WEB, web(json!({"Secrets": [file]}), false)),
        create_other(plain(), "b.test=80,backend-tls=ca:key"),
        renew_secret(&cluster),
    ] {
        assert_denied(cluster.authorize(&op), "the cluster's DNS provider");
    }
    assert_eq!(cluster.authorize(&create(WEB, plain())), Ok(()));
}

#[test]
fn the_secret_of_the_floating_ip_command_is_closed_to_operators() {
    let mut cluster = with_secret();
    let settings = json!({"FloatingIPs": ["203.0.113.9"], "Command": "/a", "Secret": "key"});
    cluster.configure(&json!({"EntryPoint": settings}));
    let file =
        json!({"SecretID": SECRET.to_string(), "SecretName": "key", "File": {"Name": "key"}});
    for op in [
        create(WEB, web(json!({"Secrets": [file]}), false)),
        renew_secret(&cluster),
    ] {
        assert_denied(cluster.authorize(&op), "--floating-ip-command");
    }
}

#[test]
fn an_operation_fails_if_its_host_or_secret_has_a_new_user() {
    let route = || create_other(plain(), "b.test/api=80,basic-auth=key");
    let reserved = |route| create(WEB, routed(privileged(), route));
    let renew = || renew_secret(&with_secret());
    for (op, admin, expected) in [
        (route(), reserved("a.test=80"), Ok(())),
        (route(), reserved("b.test=80"), Err(Kind::Service)),
        (
            route(),
            reserved("a.test=80,tls=secret:key"),
            Err(Kind::Service),
        ),
        (route(), create_webhook(), Err(Kind::Webhook)),
        (
            renew(),
            reserved("a.test=80,tls=secret:key"),
            Err(Kind::Service),
        ),
        (renew(), create_webhook(), Err(Kind::Webhook)),
    ] {
        assert_eq!(race(with_secret(), op, |it| it.apply(admin)), expected);
    }
}

#[test]
fn user_ops_require_admin_and_internal_ops_are_denied() {
    let cluster = Cluster::new();
    let name = || "alice".to_owned();
    let allowed = |op: &Op| {
        let roles = [ClientRole::Viewer, ClientRole::Operator, ClientRole::Admin];
        roles.map(|role| proposal(role, op, &cluster.0).is_ok())
    };
    for op in [
        Op::CreateUser {
            namespaces: swarmr_spec::namespace::NamespaceRoles::default(),
            name: name(),
            role: ClientRole::Viewer,
            password_hash: SecretPayload::default(),
        },
        Op::UpdateUser {
            namespaces: None,
            name: name(),
            role: None,
            password_hash: None,
        },
        Op::RemoveUser { name: name() },
    ] {
        assert_eq!(allowed(&op), [false, false, true], "{op:?}");
    }
    for op in [
        Op::CreateSession {
            session: Session {
                id: name(),
                user: name(),
                expires_at: Timestamp(1),
            },
            user_version: 1,
        },
        Op::RemoveSession { id: name() },
        Op::ChangeCertificates(Box::new(CertificateChange::Remove { host: name() })),
        Op::FailRollout {
            id: WEB,
            spec_version: 1,
            reason: String::new(),
        },
    ] {
        assert_eq!(allowed(&op), [false; 3], "{op:?}");
    }
}

#[test]
fn the_authentication_service_of_a_reserved_route_is_reserved() {
    for (spec, is_reserved) in [(plain(), false), (privileged(), true)] {
        let mut cluster = Cluster::with(&[routed(spec, "a.test=80,forward-auth=other:80")]);
        // Each authenticates the other.
        let login = create_other(plain(), "b.test=80,forward-auth=web:80");
        let selector = Op::WriteSelectorService {
            version: None,
            spec: serde_json::from_value(json!({"Name": "other"})).unwrap(),
        };
        let mut verdicts = vec![cluster.authorize(&login), cluster.authorize(&selector)];
        cluster.apply(login);
        verdicts.push(Policy::new(&cluster.0).existing_service(cluster.0.service(OTHER).unwrap()));
        for verdict in verdicts {
            if is_reserved {
                assert_denied(verdict, "authenticates a route of service web");
            } else {
                assert_eq!(verdict, Ok(()));
            }
        }
    }
}
