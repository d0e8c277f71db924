//! Admission of routes, of the secrets that routes and webhooks use, of users and of named objects.

use serde_json::{Value, json};
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{SecretId, ServiceId};
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::webhook::{WebhookFormat, WebhookSpec};
use swarmr_state::{
    Command, DocumentChange, DocumentContent, DocumentKey, DocumentWrite, Op, State,
};

use super::limits::{self, CLUSTER, ClusterLimits};
use crate::certificates::testing::{
    DAY, apply, at, cluster, create_secret, create_service, pem_for, secret, set_routes,
    update_routing,
};

const PASSWORDS: &str = "ann:$2y$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyoeW\n";

fn check(op: &Op, state: &State) -> Result<(), String> {
    super::check(op, state).map_err(|error| error.to_string())
}

fn renew(state: &State, name: &str, value: &str) -> Op {
    let previous = state.find_secret(name).unwrap();
    Op::RenewSecret {
        former: previous.id,
        version: previous.meta.version,
        id: SecretId::from_bits(999),
        spec: secret(name, value),
    }
}

fn with_secrets() -> State {
    let mut state = cluster();
    create_secret(&mut state, "tls", &pem_for("a.test"));
    create_secret(&mut state, "users", PASSWORDS);
    create_secret(&mut state, "plain", "ann:hunter2");
    create_secret(
        &mut state,
        "huge",
        &(pem_for("a.test") + &"\n".repeat(64 << 10)),
    );
    state
}

#[test]
fn wildcards_need_a_dns_provider_with_usable_credentials() {
    let mut state = with_secrets();
    create_secret(&mut state, "dns", "TOKEN=hunter2");
    let wildcard = create_service(&state, "web", &["*.example.com=80"]);
    let error = check(&wildcard, &state).unwrap_err();
    assert!(error.contains("swarmr update --acme-dns"), "{error}");
    let provider = |secret: &str| {
        let dns = json!({"Provider": "pdns", "Secret": secret});
        update_routing(&state, |it| {
            it.acme_dns = serde_json::from_value(dns).unwrap()
        })
    };
    let error = check(&provider("plain"), &state).unwrap_err();
    assert!(error.contains("line 1 is not NAME=VALUE"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
    let usable = provider("dns");
    assert_eq!(check(&usable, &state), Ok(()));
    apply(&mut state, usable);
    assert_eq!(check(&wildcard, &state), Ok(()));
    assert!(check(&renew(&state, "dns", "hunter3"), &state).is_err());
}

#[test]
fn a_backend_ca_holds_only_certificates() {
    let mut state = with_secrets();
    let pem = pem_for("a.test");
    let (certificate, _) = pem.split_once("-----BEGIN PRIVATE KEY").unwrap();
    create_secret(&mut state, "root", certificate);
    let with_ca = |name: &str| {
        let route = format!("a.test=443,backend-tls=ca:{name}");
        check(&create_service(&state, "web", &[&route]), &state)
    };
    assert_eq!(with_ca("root"), Ok(()));
    assert!(with_ca("tls").unwrap_err().contains("a private key"));
    assert!(with_ca("plain").unwrap_err().contains("BackendTls.Ca"));
}

#[test]
fn naming_the_volumes_of_all_tasks_must_fit_the_budget() {
    let state = cluster();
    let mounts = Vec::from_iter((0..400).map(|number| {
        json!({"Type": "volume", "Source": format!("v{number}-{{{{.Task.Slot}}}}"), "Target": format!("/{number}")})
    }));
    let create = |replicas: u32| {
        let spec = json!({
            "Name": "web",
            "TaskTemplate": {"ContainerSpec": {"Image": "web:1", "Mounts": mounts}},
            "Mode": {"Replicated": {"Replicas": replicas}},
        });
        let op = Op::CreateService {
            id: ServiceId::from_bits(7),
            spec: serde_json::from_value(spec).unwrap(),
            login: None,
        };
        check(&op, &state)
    };
    assert_eq!(create(100), Ok(()));
    let error = create(100_000).unwrap_err();
    assert!(error.contains("25000000 steps"), "{error}");
}

#[test]
fn a_route_needs_secrets_that_the_proxy_can_use() {
    let state = with_secrets();
    let create = |route: &str| check(&create_service(&state, "web", &[route]), &state);
    assert_eq!(create("a.test=80,tls=secret:tls,basic-auth=users"), Ok(()));
    for (route, problem) in [
        ("b.test=80,tls=secret:tls", "Tls: got secret tls"),
        ("a.test=80,tls=secret:plain", "Tls: got secret plain"),
        ("a.test=80,tls=secret:huge", "larger than 64 KiB"),
        ("a.test=80,basic-auth=plain", "BasicAuth: got secret plain"),
    ] {
        let error = create(route).unwrap_err();
        assert!(
            error.contains(problem) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn an_expired_certificate_is_refused() {
    let mut state = with_secrets();
    state.apply(
        state.index() + 1,
        Command::new(at(90 * DAY), Op::NoteBackup),
    );
    let create = create_service(&state, "web", &["a.test=80,tls=secret:tls"]);
    let error = check(&create, &state).unwrap_err();
    assert!(
        error.contains("its certificate expired at 2027-"),
        "{error}"
    );
}

#[test]
fn an_update_checks_only_newly_used_secrets() {
    let mut state = with_secrets();
    set_routes(&mut state, &["a.test=80,basic-auth=plain"]);
    let update = |routes: &[&str]| {
        let Op::CreateService { spec, .. } = create_service(&state, "web", routes) else {
            unreachable!()
        };
        let service = state.find_service("web").unwrap();
        let op = Op::UpdateService {
            id: service.id,
            version: service.meta.version,
            change: Box::new(ServiceChange::Spec(*spec)),
            login: None,
        };
        check(&op, &state)
    };
    assert_eq!(update(&["a.test=8080,basic-auth=plain"]), Ok(()));
    let error = update(&["b.test=80,tls=secret:tls"]).unwrap_err();
    assert!(error.contains("certificate chain for b.test"), "{error}");
}

#[test]
fn a_new_version_of_a_secret_must_suit_its_routes() {
    let mut state = with_secrets();
    set_routes(&mut state, &["a.test=80,tls=secret:tls,basic-auth=users"]);
    let renew = |name: &str, value: &str| check(&renew(&state, name, value), &state);
    assert_eq!(renew("tls", &pem_for("a.test")), Ok(()));
    assert_eq!(renew("users", PASSWORDS), Ok(()));
    assert_eq!(renew("plain", "anything"), Ok(()));
    for (name, value) in [("tls", &*pem_for("b.test")), ("users", "ann:hunter2")] {
        let error = renew(name, value).unwrap_err();
        let start = format!("a route of service web cannot use the new version of secret {name}");
        assert!(
            error.starts_with(&start) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn a_renewal_under_another_name_reveals_nothing_about_that_secret() {
    let mut state = with_secrets();
    set_routes(&mut state, &["a.test=80,tls=secret:tls"]);
    let previous = state.find_secret("plain").unwrap();
    let renamed = Op::RenewSecret {
        former: previous.id,
        version: previous.meta.version,
        id: SecretId::from_bits(999),
        spec: secret("tls", "no certificate"),
    };
    assert_eq!(check(&renamed, &state), Ok(()));
}

#[test]
fn the_authorization_secret_of_a_webhook_must_be_one_line() {
    let mut state = cluster();
    create_secret(&mut state, "good", "Bearer hunter2\n");
    create_secret(&mut state, "bad", "Bearer hunter2\r\nX-Other: 1");
    let create = |secret: &str| Op::CreateWebhook {
        name: "ops".to_owned(),
        want: WebhookSpec {
            url: "https://hooks.test/".to_owned(),
            events: vec!["alert".to_owned()],
            secret: None,
            format: WebhookFormat::Json,
            authorization_secret: Some(secret.to_owned()),
        },
    };
    let error = check(&create("bad"), &state).unwrap_err();
    assert!(
        error.starts_with("secret bad cannot be") && !error.contains("hunter2"),
        "{error}"
    );
    assert_eq!(check(&create("good"), &state), Ok(()));
    apply(&mut state, create("good"));
    assert_eq!(check(&renew(&state, "good", "Bearer new"), &state), Ok(()));
    let error = check(&renew(&state, "good", " \n"), &state).unwrap_err();
    assert!(error.ends_with("webhook ops uses it"), "{error}");
}

#[test]
fn the_acme_root_must_be_a_certificate() {
    let state = cluster();
    let set = |pem: String| {
        check(
            &update_routing(&state, |it| it.acme_root = Some(pem)),
            &state,
        )
    };
    assert_eq!(set(pem_for("acme.test")), Ok(()));
    let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let error = set(pem.to_owned()).unwrap_err();
    assert!(
        error.contains("AcmeRoot") && error.contains("malformed"),
        "{error}"
    );
}

#[test]
fn routes_and_the_remote_api_cannot_share_a_port() {
    let move_api = |state: &State| {
        let mut op = update_routing(state, |_| {});
        if let Op::UpdateCluster { spec, .. } = &mut op {
            let api = serde_json::from_str(r#"{"Port": 443}"#).unwrap();
            spec.swarmr.get_or_insert_default().remote_api = Some(api);
        }
        op
    };
    let mut routed = cluster();
    let mut other = cluster();
    set_routes(&mut routed, &["a.test=80"]);
    let error = check(&move_api(&routed), &routed).unwrap_err();
    assert!(error.contains("cannot both use port 443"), "{error}");
    let op = move_api(&other);
    assert_eq!(check(&op, &other), Ok(()));
    apply(&mut other, op);
    assert_eq!(
        check(&create_service(&other, "web", &["a.test=80"]), &other),
        Err(error)
    );
}

#[test]
fn routes_and_their_backends_are_limited_per_cluster() {
    let mut state = cluster();
    set_routes(&mut state, &["a.test=80", "b.test=80"]);
    let routes = ClusterLimits {
        routes: 3,
        ..CLUSTER
    };
    let backends = ClusterLimits {
        route_backends: 3,
        ..CLUSTER
    };
    for (limits, text) in [
        (routes, "3 routes per cluster"),
        (backends, "3 route backends"),
    ] {
        let create = |routes: &[&str]| {
            limits::check(&create_service(&state, "api", routes), &state, &limits)
        };
        assert_eq!(create(&["c.test=80"]), Ok(()));
        let error = create(&["c.test=80", "d.test=80"]).unwrap_err().to_string();
        assert!(
            error.contains(&format!("got 4: the limit is {text}")),
            "{error}"
        );
    }
}

#[test]
fn users_are_limited_per_cluster() {
    let mut state = cluster();
    let limits = ClusterLimits {
        users: 1,
        ..CLUSTER
    };
    let create = |name: &str| Op::CreateUser {
        name: name.to_owned(),
        role: ClientRole::Viewer,
        namespaces: NamespaceRoles::default(),
        password_hash: SecretPayload::new("hash"),
    };
    assert_eq!(limits::check(&create("ann"), &state, &limits), Ok(()));
    apply(&mut state, create("ann"));
    let error = limits::check(&create("bob"), &state, &limits)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("the limit is 1 users per cluster"),
        "{error}"
    );
}

#[test]
fn policies_are_limited_in_number_and_size() {
    let mut state = cluster();
    let limits = ClusterLimits {
        network_policies: 1,
        ..CLUSTER
    };
    let write = |spec: Value| Op::WriteNetworkPolicy {
        version: None,
        spec: serde_json::from_value(spec).unwrap(),
    };
    apply(&mut state, write(json!({"Name": "a", "Ingress": []})));
    let check = |spec| limits::check(&write(spec), &state, &limits).map_err(|it| it.to_string());
    assert_eq!(check(json!({"Name": "a"})), Ok(()));
    let error = check(json!({"Name": "b"})).unwrap_err();
    assert!(error.contains("1 network policies per cluster"), "{error}");
    let error = check(json!({"Name": "a", "Labels": {"a": "x".repeat(32 << 10)}})).unwrap_err();
    assert!(error.contains("the limit is 32 KiB"), "{error}");
}

#[test]
fn a_selector_service_publishes_no_reserved_port() {
    let publish = |port: u16| {
        let spec = json!({"Name": "a", "Network": "n", "Selector": {"MatchLabels": {"a": "b"}},
            "Ports": [{"Port": 53, "Protocol": "udp", "Published": port}]});
        let spec = serde_json::from_value(spec).unwrap();
        check(
            &Op::WriteSelectorService {
                version: None,
                spec,
            },
            &cluster(),
        )
    };
    assert_eq!(publish(53), Ok(()));
    let error = publish(2378).unwrap_err();
    assert!(
        error.contains("Ports[0].Published: got 2378/udp"),
        "{error}"
    );
}

#[test]
fn documents_are_limited_in_size_and_their_effects_are_admitted() {
    let state = with_secrets();
    let write = |bytes: usize, effects: Vec<Op>| {
        let content = DocumentContent {
            body: SecretPayload::new("x".repeat(bytes)),
            ..DocumentContent::default()
        };
        let write = DocumentWrite {
            changes: vec![DocumentChange {
                key: DocumentKey::new("services", "default", "web"),
                version: None,
                content: Some(content),
            }],
            effects,
            seen: state.index(),
            guards: Vec::new(),
        };
        check(&Op::WriteDocuments(Box::new(write)), &state)
    };
    assert_eq!(write(3 << 20, Vec::new()), Ok(()));
    let error = write((3 << 20) + 1, Vec::new()).unwrap_err();
    assert!(error.contains("the limit is 3 MiB"), "{error}");
    let guarded_by = |secret: &str| {
        let spec = json!({"Name": "web", "Network": "n", "Selector": {"MatchLabels": {"a": "b"}},
            "Ports": [{"Port": 80}], "Routes": [{"Host": "a.test", "Port": 80, "BasicAuth": secret}]});
        vec![Op::WriteSelectorService {
            version: None,
            spec: serde_json::from_value(spec).unwrap(),
        }]
    };
    assert_eq!(write(0, guarded_by("users")), Ok(()));
    let error = write(0, guarded_by("plain")).unwrap_err();
    assert!(error.contains("BasicAuth: got secret plain"), "{error}");
}
