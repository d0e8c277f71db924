//! Samples of what format level 3 added for HTTP routes, users and webhook formats.

use std::collections::BTreeSet;

use golden::{Form, Group};
use serde_json::json;
use swarmr_protocol::load::{
    NodeLoad, ProxyStatus, RouteLoad, TaskRequests, Traffic, TrafficTotals,
};
use swarmr_spec::extension::AlertThresholds;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::routing::{CertificateSource, HttpRoute, Routing};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Role, SecretId, SecretSpec, ServiceSpec, Timestamp};
use swarmr_state::assignment::{AssignmentCache, AssignmentDelta, Stamp};
use swarmr_state::backup::{Backup, BackupKey, SALT_BYTES};
use swarmr_state::command::{NewTask, NodeObservation, RaiseLevel, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::routing::{
    AcmeAccount, CertificateChange, IssueFailure, IssuedCertificate, Renewal, RenewalReason,
    RouteAuthority,
};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::objects::webhook::{WebhookFormat, WebhookSpec};
use swarmr_state::testing::begun_by;
use swarmr_state::{Change, ClusterVersion, Command, Op, Rejected, Reply, Session, State};

use super::samples::{WEB, add_node, node, spec, task};
use super::{assert_all_variants_sampled, check_sample};

const HOST: &str = "shop.example.com";
const DIRECTORY: &str = "https://acme.test/directory";
/// The log indexes at which `state` creates the service and the user `alice`.
const WEB_VERSION: u64 = 4;
const ALICE_VERSION: u64 = 7;

fn web() -> ServiceSpec {
    let mut web: ServiceSpec = spec(json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
        "Swarmr": {"Update": {"Steps": ["10%"], "StepsBy": "requests", "MaxErrorRate": 0.05}}
    }));
    let routes = [
        "shop.example.com/api=8080,weight=3,sticky,strip-prefix,basic-auth=key,allow=10.0.0.0/8,\
         timeout=5s,idle-timeout=1m,max-body=1024,tls=acme,redirect=false,protocol=h2c",
        "*.shop.test=80,tls=secret:key",
    ];
    web.swarmr.get_or_insert_default().routes = routes.map(|it| it.parse().unwrap()).into();
    web
}

fn certificate_changes() -> Vec<CertificateChange> {
    let host = || HOST.to_owned();
    let key = || SecretPayload::new("a key");
    vec![
        CertificateChange::Remove { host: host() },
        CertificateChange::SetAuthority(RouteAuthority {
            certificate: "a root".to_owned(),
            key: key(),
        }),
        CertificateChange::SetAccount(AcmeAccount {
            directory: DIRECTORY.to_owned(),
            email: Some("ops@example.com".to_owned()),
            credentials: key(),
        }),
        CertificateChange::Issued {
            host: host(),
            source: CertificateSource::Acme,
            certificate: IssuedCertificate {
                chain: "a chain".to_owned(),
                key: key(),
                issuer: DIRECTORY.to_owned(),
                not_before: Timestamp(1_000),
                not_after: Timestamp(90_000),
            },
        },
        CertificateChange::Failed {
            host: host(),
            source: CertificateSource::Acme,
            failure: IssueFailure {
                message: "the server is busy".to_owned(),
                attempts: 2,
                retry_at: Timestamp(70_000),
                settings: "a digest".to_owned(),
            },
        },
        CertificateChange::SetChallenge {
            host: host(),
            token: "a token".to_owned(),
            answer: "an answer".to_owned(),
        },
    ]
}

pub(super) fn operations() -> Vec<Op> {
    let create_user = |name: &str| Op::CreateUser {
        name: name.to_owned(),
        role: ClientRole::Operator,
        password_hash: SecretPayload::new("a hash"),
        namespaces: swarmr_spec::namespace::NamespaceRoles::default(),
    };
    let mut operations = vec![
        create_user("alice"),
        create_user("bob"),
        Op::UpdateUser {
            name: "bob".to_owned(),
            role: Some(ClientRole::Viewer),
            password_hash: Some(SecretPayload::new("another hash")),
            namespaces: None,
        },
        Op::RemoveUser {
            name: "bob".to_owned(),
        },
        Op::CreateSession {
            session: Session {
                id: "ab".repeat(32),
                user: "alice".to_owned(),
                expires_at: Timestamp(80_000),
            },
            user_version: ALICE_VERSION,
        },
        Op::RemoveSession {
            id: "cd".repeat(32),
        },
        Op::FailRollout {
            id: WEB,
            spec_version: WEB_VERSION,
            reason: "too many requests failed".to_owned(),
        },
        Op::CreateWebhook {
            name: "chat".to_owned(),
            want: WebhookSpec {
                url: "https://chat.test/hook".to_owned(),
                events: vec!["alert".to_owned()],
                secret: None,
                format: WebhookFormat::Ntfy,
                authorization_secret: Some("key".to_owned()),
            },
        },
    ];
    let changes = certificate_changes().into_iter();
    operations.extend(changes.map(|it| Op::ChangeCertificates(Box::new(it))));
    operations
}

/// Adds what a node reports about its proxy.
pub(super) fn load(mut load: NodeLoad) -> NodeLoad {
    load.usage.requests_per_s = Some(4.5);
    load.usage.errors_per_s = Some(0.5);
    load.usage.request_seconds_per_s = Some(0.25);
    load.proxy = Some(ProxyStatus {
        index: 7,
        problems: vec!["port 8080 is in use".to_owned()],
    });
    load.routes = vec![RouteLoad {
        host: HOST.to_owned(),
        path: "/api".to_owned(),
        service: WEB,
        traffic: Traffic {
            requests_per_s: 4.5,
            errors_per_s: 0.5,
            active: 2,
            latency: vec![4.0, 0.5],
        },
        totals: TrafficTotals {
            requests: 9,
            errors: 1,
            latency: vec![8, 1],
            latency_sum_us: 6_000,
        },
        tasks: vec![TaskRequests {
            task: task(1),
            requests: 9,
            errors: 1,
        }],
    }];
    load
}

/// Returns the operations that start a cluster with one task of a routed service.
fn setup() -> Vec<Op> {
    let mut first = add_node(1, Role::Manager);
    first.description.release = Some(Release {
        level: ClusterVersion::THIRD,
        version: "1.3.0".to_owned(),
    });
    first.description.condition.proxy_faults = vec!["port 8080 is in use".to_owned()];
    let mut init = begun_by(first);
    init.spec.swarmr.get_or_insert_default().routing = Some(Routing {
        domain: Some("example.com".to_owned()),
        http_port: Some(8080),
        https_port: Some(8443),
        trusted_proxies: vec!["192.0.2.0/24".to_owned()],
        access_log: true,
        acme_directory: Some(DIRECTORY.to_owned()),
        acme_email: Some("ops@example.com".to_owned()),
        acme_root: Some("a root".to_owned()),
        ..Default::default()
    });
    vec![
        Op::InitCluster(Box::new(init)),
        Op::ObserveNodes(vec![NodeObservation {
            node: node(1),
            state: Some((NodeState::Ready, String::new())),
            description: None,
            addr: None,
        }]),
        Op::CreateSecret {
            id: SecretId::from_bits(1),
            spec: Box::new(SecretSpec {
                name: "key".to_owned(),
                data: SecretPayload::new("a secret"),
                ..SecretSpec::default()
            }),
        },
        Op::CreateService {
            id: WEB,
            spec: Box::new(web()),
            login: None,
        },
        Op::Plan(vec![Change::CreateTask(NewTask {
            id: task(1),
            service: WEB,
            slot: Slot::Replica(1),
            spec_version: WEB_VERSION,
            node: Some(node(1)),
            desired: DesiredState::Running,
            gate: DefaultBox::default(),
            in_rollout: false,
            in_move: false,
            taken_at: None,
            restarts: DefaultBox::default(),
        })]),
        Op::Report(vec![TaskReport {
            node: node(1),
            task: task(1),
            state: TaskState::Running,
            at: Timestamp(1_000),
            message: String::new(),
            err: String::new(),
            container: None,
        }]),
    ]
}

fn state() -> State {
    let mut state = State::default();
    for op in [setup(), operations()].concat() {
        let text = format!("{op:?}");
        let reply = state.apply(state.index() + 1, Command::new(Timestamp(1_000), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{text}: {reply:?}");
    }
    state
}

#[test]
fn routing_state_format_is_compatible_with_releases() {
    let state = state();
    let mut group = Group::open("routing", Form::Named);
    let source_file = ("state/objects/routing.rs", "CertificateChange");
    // `state` is at level 3, which has no renewals.
    let renew = CertificateChange::Renew {
        host: HOST.to_owned(),
        renewal: Renewal {
            at: Timestamp(60_000),
            reason: RenewalReason::Requested,
        },
    };
    check_sample(&mut group, "renew", &renew);
    assert_all_variants_sampled(source_file, &[certificate_changes(), vec![renew]].concat());
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        Ok(State::from_snapshot(bytes)?.to_snapshot()?)
    };
    group.check_sample("snapshot", state.to_snapshot().unwrap(), reencode);
    let assignment = state.assignment(node(1), Stamp::default(), &BTreeSet::new());
    let assignment = assignment.unwrap();
    let routing = &assignment.routing;
    let counts = [
        routing.routes[0].backends.len(),
        routing.certificates.len(),
        routing.challenges.len(),
        routing.passwords.len(),
    ];
    assert_eq!(counts, [1, 2, 1, 1]);
    check_sample(&mut group, "assignment", &assignment);
    let mut cache = AssignmentCache::default();
    cache.update(&state, &BTreeSet::new());
    let parts = cache.assignment(&state, node(1), Stamp::default()).unwrap();
    check_sample(&mut group, "delta", &AssignmentDelta::between(None, &parts));
    let problem = "a conflict".to_owned();
    check_sample(&mut group, "rejected", &Rejected::RouteConflict { problem });
    let routes = [
        "a.com=443,challenge=dns,request-header=A:b,remove-request-header=C,response-header=D:e,\
         hsts=1h,hsts-subdomains,hsts-preload,compress,rate-limit=5/m,rate-burst=9,\
         forward-auth=login:80/a,forward-auth-header=F,backend-tls=ca:key,backend-name=b.lan",
        "b.com=443,backend-tls=insecure",
        "c.com,redirect-to=a.com,redirect-status=301,redirect-drop-path",
    ];
    let routes: Vec<HttpRoute> = routes.map(|it| it.parse().unwrap()).into();
    check_sample(&mut group, "route-options", &routes);
    let settings = json!({
        "ProxyProtocolFrom": ["192.0.2.0/24"],
        "AcmeDns": {"Provider": "pdns", "Secret": "key", "Resolvers": ["192.0.2.53"]},
    });
    let settings: Routing = serde_json::from_value(settings).unwrap();
    check_sample(&mut group, "dns-and-proxy-protocol", &settings);
    group.finish();
}

#[test]
fn a_backup_contains_certificates_and_users() {
    let state = state();
    let key = BackupKey::new([7; 32]);
    let backup = Backup::write(&state, 3, Timestamp(50_000), &key, [9; SALT_BYTES]).unwrap();
    let (_, restored) = Backup::read(&backup, &key).unwrap();
    assert!(restored.route_certificates().eq(state.route_certificates()));
    assert!(restored.users().eq(state.users()));
    assert_eq!(restored.acme_account().unwrap().directory, DIRECTORY);
    assert_eq!(restored.route_authority().unwrap().certificate, "a root");
}

#[test]
fn assigned_thresholds_are_compatible_with_releases() {
    let thresholds = Box::new(AlertThresholds {
        ignore_paths: vec!["/poll".to_owned()],
        ..AlertThresholds::default()
    });
    let mut operations = setup();
    for op in &mut operations {
        if let Op::CreateService { spec, .. } = op {
            spec.swarmr.get_or_insert_default().alerts = Some(thresholds.clone());
            assert_eq!(op.needs(), ClusterVersion::SIXTH);
        } else if let Op::Plan(changes) = op
            && let [Change::CreateTask(task)] = changes.as_mut_slice()
        {
            // The new level takes one entry.
            task.spec_version += 1;
        }
    }
    let raise = RaiseLevel {
        level: ClusterVersion::SIXTH,
        seen: 1,
        nodes: Vec::new(),
    };
    operations.insert(1, Op::RaiseLevel(Box::new(raise)));
    let mut state = State::default();
    for op in operations {
        let reply = state.apply(state.index() + 1, Command::new(Timestamp(1_000), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }
    let assignment = state
        .assignment(node(1), Stamp::default(), &BTreeSet::new())
        .unwrap();
    assert_eq!(assignment.specs[0].alerts.as_ref(), Some(&thresholds));
    assert_eq!(assignment.routing.routes[0].alerts, Some(thresholds));
    let mut group = Group::open("assigned-thresholds", Form::Named);
    check_sample(&mut group, "assignment", &assignment);
    let mut cache = AssignmentCache::default();
    cache.update(&state, &BTreeSet::new());
    let parts = cache.assignment(&state, node(1), Stamp::default()).unwrap();
    check_sample(&mut group, "delta", &AssignmentDelta::between(None, &parts));
    group.finish();
}
