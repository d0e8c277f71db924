//! The routing that nodes receive.

use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::extension::StepUnit;
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::service::STACK_LABEL;

use super::super::assignment_deltas::Sessions;
use super::super::files::{create as create_secret, renew, secret};
use super::super::rules::create_network;
use super::*;
use crate::assignment::changes::Changes;
use crate::command::{Change, ReleaseCommit, ReleaseStep, ReleaseVerdict, ServiceAction};
use crate::objects::node::NodeState;
use crate::objects::release::ReleaseOrigin;
use crate::objects::release_progress::{Baseline, ReleaseFailure, ReleaseFailureKind, StackObject};
use crate::objects::service::{Hold, Rollout};
use crate::objects::task::TaskState;

/// A cluster whose cached assignments are compared with the complete ones on every read.
struct CheckedCluster {
    log: Log,
    sessions: Sessions,
}

impl CheckedCluster {
    fn new() -> Self {
        Self {
            log: Log::started(),
            sessions: Sessions::default(),
        }
    }

    /// Makes a change that must trigger a pass, and returns the routing of node 1 after it.
    #[track_caller]
    fn after<R>(&mut self, change: impl FnOnce(&mut Log) -> R) -> AssignedRouting {
        let before = self.log.state.index();
        change(&mut self.log);
        assert!(self.log.state.touched().assignments() > before);
        self.sessions.sync(&self.log.state);
        routing(&self.log, 1)
    }
}

fn weights(routing: &AssignedRouting) -> Vec<u32> {
    let backends = routing.routes[0].backends.iter();
    backends.map(|it| it.weight).collect()
}

fn certificates(routing: &AssignedRouting) -> Vec<String> {
    let text = |pem: &SecretPayload| String::from_utf8(pem.expose().to_vec()).unwrap();
    let certificates = routing.certificates.iter();
    certificates
        .map(|it| format!("{} {}", it.host, text(&it.pem)))
        .collect()
}

#[test]
fn backends_are_the_serving_tasks_on_live_nodes() {
    let mut cluster = CheckedCluster::new();
    let routing = cluster.after(|log| {
        log.create(1, routed("web", &["A.test/api/=80"]));
        log.running(1, 1, 1);
        log.running(2, 1, 2);
        log.placed(3, 1, 3, 1);
    });
    let route = &routing.routes[0].route;
    assert_eq!((&*route.host, &*route.path), ("a.test", "/api"));
    assert_eq!(weights(&routing), [1, 1]);
    let stop = Change::SetDesired {
        task: task(1),
        desired: DesiredState::Shutdown,
    };
    let routing = cluster.after(|log| log.plan(vec![stop]));
    let backends = routing.routes[0].backends.iter();
    assert!(backends.map(|it| it.task).eq([task(2)]));
    let routing = cluster.after(|log| log.observe(1, NodeState::Down));
    assert_eq!(routing.routes[0].backends, []);
    let routing = cluster.after(|log| log.apply(configure(log, &json!({"Domain": "test"}))));
    assert_eq!(routing.settings.unwrap().domain.unwrap(), "test");
    let routing = cluster.after(|log| log.apply(Op::RemoveService { id: service(1) }));
    assert_eq!(routing, AssignedRouting::default());
}

#[test]
fn a_step_by_requests_gives_the_new_tasks_its_share() {
    let web = |tag: &str, unit| {
        let mut spec = image(routed("web", &["a.test=80"]), tag);
        let extension = spec.swarmr.get_or_insert_default();
        let update = extension.update.get_or_insert_default();
        update.steps = vec!["5%".parse().unwrap(), "50%".parse().unwrap()];
        update.steps_by = unit;
        spec
    };
    let promote = |log: &mut Log| {
        let web = log.state.service(service(1)).unwrap().clone();
        let rollout = Rollout {
            hold: Some(Hold::Promotion),
            ..web.rollout.clone().unwrap()
        };
        let steer = ServiceAction::Promote {
            from: rollout.step,
            to_the_end: false,
        };
        log.plan(vec![Change::SetRollout {
            service: web.id,
            spec_version: web.spec_version,
            rollout: Box::new(rollout),
        }]);
        accepted(log.apply(Op::SteerService { id: web.id, steer }));
    };
    let mut cluster = CheckedCluster::new();
    let routing = cluster.after(|log| {
        log.create(1, web("web:1", StepUnit::Tasks));
        log.running(1, 1, 1);
        log.running(2, 1, 2);
        update_spec(log, 1, web("web:2", StepUnit::Tasks));
        log.running(3, 1, 3);
    });
    assert_eq!(weights(&routing), [1, 1, 1]);
    let routing = cluster.after(|log| update_spec(log, 1, web("web:2", StepUnit::Requests)));
    assert_eq!(weights(&routing), [19, 19, 2]);
    let mut failed = cluster.log.clone();
    failed.apply(fail_rollout(&failed, 1));
    assert_eq!(weights(&super::routing(&failed, 1)), [1, 1, 1]);
    assert_eq!(weights(&cluster.after(promote)), [1, 1, 2]);
    assert_eq!(weights(&cluster.after(promote)), [1, 1, 1]);
}

#[test]
fn an_issued_certificate_is_sent_while_a_route_needs_its_source() {
    let mut cluster = CheckedCluster::new();
    let web = |tls: &str| routed("web", &[&format!("*.a.test=80{tls}"), "b.test=80"]);
    let routing = cluster.after(|log| {
        log.create(1, web(""));
        change(log, challenge("b.test"));
        change(log, challenge("unrouted.test"));
    });
    assert_eq!(routing.challenges, [("token".into(), "answer".into())]);
    let routing = cluster.after(|log| change(log, issued("b.test", CertificateSource::Acme)));
    assert!(routing.challenges.is_empty() && routing.certificates.is_empty());
    let routing = cluster.after(|log| change(log, issued("*.a.test", CertificateSource::Cluster)));
    assert_eq!(certificates(&routing), ["*.a.test chain\nkey"]);
    let routing = cluster.after(|log| update_spec(log, 1, web(",tls=off")));
    assert_eq!(routing.certificates, []);
    let routing = cluster.after(|log| update_spec(log, 1, web("")));
    assert_eq!(certificates(&routing), ["*.a.test chain\nkey"]);
}

#[test]
fn a_supplied_certificate_is_sent_until_acme_has_replaced_it() {
    let mut cluster = CheckedCluster::new();
    let waiting = cluster.after(|log| {
        create_secret(log, 1, "pem", "old");
        log.create(1, routed("web", &["a.test=80,tls=secret:pem"]));
        accepted(update_spec(log, 1, routed("web", &["a.test=80,tls=acme"])));
        change(log, failed("a.test", CertificateSource::Acme));
    });
    assert_eq!(certificates(&waiting), ["a.test old"]);
    let renewed = cluster.after(|log| renew(log, 1, 2, "pem"));
    assert_eq!(certificates(&renewed), ["a.test new"]);
    let replaced = cluster.after(|log| change(log, issued("a.test", CertificateSource::Acme)));
    assert_eq!(certificates(&replaced), ["a.test chain\nkey"]);
}

#[test]
fn the_newest_secrets_reach_only_nodes_at_level_3() {
    let mut cluster = CheckedCluster::new();
    let route = "a.test=80,tls=secret:pem,basic-auth=staff";
    let passwords = |text| [("staff".to_owned(), SecretPayload::new(text))];
    let first = cluster.after(|log| {
        log.apply(Op::AddNode(Box::new(level::older(2, Role::Worker))));
        create_secret(log, 1, "pem", "old");
        create_secret(log, 2, "staff", "old");
        log.create(1, routed("web", &[route]));
    });
    assert_eq!(certificates(&first), ["a.test old"]);
    assert_eq!(first.passwords, passwords("old"));
    let renewed = cluster.after(|log| renew(log, 1, 3, "pem"));
    assert_eq!(certificates(&renewed), ["a.test new"]);
    let renewed = cluster.after(|log| renew(log, 2, 4, "staff"));
    assert_eq!(renewed.passwords, passwords("new"));
    assert_eq!(routing(&cluster.log, 2), AssignedRouting::default());
    cluster.after(|log| log.upgrade(2));
    assert_eq!(routing(&cluster.log, 2), renewed);

    let missing = cluster.after(|log| {
        update_spec(log, 1, image(named("web"), "web:2"));
        accepted(log.apply(Op::RemoveSecret { id: secret(4) }));
        log.apply(fail_rollout(log, 1));
    });
    assert_eq!(missing.passwords, passwords(""));
    let recreated = cluster.after(|log| create_secret(log, 5, "staff", "again"));
    assert_eq!(recreated.passwords, passwords("again"));
}

#[test]
fn the_cost_of_a_change_does_not_depend_on_other_backends_or_certificates() {
    let cost = |count: u64| {
        let mut log = Log::started();
        create_network(&mut log, 2, "back", "10.9.0.0/16");
        for id in 1..=count {
            let host = format!("h{id}.test");
            let spec = routed(&format!("web{id}"), &[&format!("{host}=80")]);
            accepted(log.create(id.into(), on_network(spec, 2)));
            change(&mut log, issued(&host, CertificateSource::Cluster));
            log.running(id.into(), 1, id);
        }
        let mut sessions = Sessions::default();
        let before = log.state.clone();
        sessions.sync(&before);
        log.report(task(2), TaskState::Failed);
        change(&mut log, challenge("h3.test"));
        let changes = Changes::between(&before, &log.state);
        assert_eq!(changes.services, BTreeSet::from([service(1)]));
        assert_eq!(changes.hosts, BTreeSet::from(["h3.test".to_owned()]));
        sessions.sync(&log.state)
    };
    let small = cost(3);
    let large = cost(200);
    assert!(large < small + 30, "{small} and {large} bytes");
}

#[test]
fn the_host_of_the_web_ui_gets_challenges_but_no_routes() {
    let name = |log: &Log, host: &str| configure(log, &json!({"UiHost": host}));
    let mut cluster = CheckedCluster::new();
    cluster.after(|log| accepted(log.apply(name(log, "ui.a.test"))));
    let routing = cluster.after(|log| change(log, challenge("ui.a.test")));
    assert_eq!(routing.challenges.len(), 1);
    let routing = cluster.after(|log| change(log, issued("ui.a.test", CertificateSource::Acme)));
    assert_eq!(routing.certificates, []);

    let log = &mut cluster.log;
    log.create(1, routed("web", &["b.test=80"]));
    for route in ["UI.a.test/x=80", "*.a.test=80"] {
        refused(update_spec(log, 1, routed("web", &[route])), "cannot share");
    }
    refused(log.apply(name(log, "b.test")), "cannot share");
}

#[test]
fn old_tasks_keep_their_protection_while_they_serve() {
    for old in [
        &["a.test=80,basic-auth=staff"][..],
        &["a.test=80", "a.test/admin=80,basic-auth=staff"],
    ] {
        let mut cluster = CheckedCluster::new();
        let before = cluster.after(|log| {
            create_secret(log, 1, "staff", "old");
            log.create(1, routed("web", old));
            log.running(1, 1, 1);
        });
        let open = image(routed("web", &["a.test=80"]), "web:2");
        assert_eq!(cluster.after(|log| update_spec(log, 1, open)), before);
        let mixed = cluster.after(|log| log.running(2, 1, 2));
        assert_eq!(mixed.passwords, before.passwords);
        let after = cluster.after(|log| log.report(task(1), TaskState::Shutdown));
        assert_eq!(after.routes.len(), 1);
        assert!(after.routes[0].route.basic_auth.is_none() && after.passwords.is_empty());
    }
}

#[test]
fn tasks_get_requests_only_in_the_form_of_their_own_route() {
    for option in ["strip-prefix", "protocol=h2c", "backend-tls=insecure"] {
        let mut cluster = CheckedCluster::new();
        let before = cluster.after(|log| {
            log.create(1, routed("web", &["a.test/api=80"]));
            log.running(1, 1, 1);
        });
        let new = image(
            routed("web", &[&format!("a.test/api=80,{option}")]),
            "web:2",
        );
        assert_eq!(cluster.after(|log| update_spec(log, 1, new)), before);
        let after = cluster.after(|log| log.running(2, 1, 2));
        assert_ne!(after.routes[0].route, before.routes[0].route);
        let backends = after.routes[0].backends.iter();
        assert!(backends.map(|backend| backend.task).eq([task(2)]));
    }
}

#[test]
fn each_task_gets_only_the_addresses_that_it_was_started_for() {
    let served = |routing: AssignedRouting| {
        let mut lines = Vec::new();
        for it in routing.routes {
            let tasks = Vec::from_iter(it.backends.iter().map(|backend| backend.task));
            assert!(
                it.backends
                    .iter()
                    .all(|backend| backend.port(&it.route) == Some(80))
            );
            lines.push((it.route.address(), it.route.is_protected(), tasks));
        }
        lines
    };
    let mut cluster = CheckedCluster::new();
    let mixed = cluster.after(|log| {
        log.create(
            1,
            routed("web", &["a.test=80", "old.test=80,allow=10.0.0.0/8"]),
        );
        log.running(1, 1, 1);
        accepted(update_spec(
            log,
            1,
            image(routed("web", &["a.test=80", "new.test=80"]), "web:2"),
        ));
        log.running(2, 1, 2);
    });
    let expected = [
        ("a.test".to_owned(), false, vec![task(1), task(2)]),
        ("new.test".to_owned(), false, vec![task(2)]),
        ("old.test".to_owned(), true, vec![task(1)]),
    ];
    assert_eq!(served(mixed), expected);
}

#[test]
fn a_path_that_is_given_up_gets_the_protection_of_the_shorter_one() {
    let mut cluster = CheckedCluster::new();
    let routing = cluster.after(|log| {
        log.create(1, routed("web", &["a.test=80", "a.test/api=80"]));
        log.running(1, 1, 1);
        let protected = routed("web", &["a.test=80,allow=10.0.0.0/8"]);
        accepted(update_spec(log, 1, image(protected, "web:2")));
    });
    assert_eq!(routing.routes.len(), 2);
    assert!(routing.routes.iter().all(|it| it.route.is_protected()));
}

#[test]
fn an_open_offer_that_wins_a_tie_does_not_lead_to_protected_tasks() {
    let protected = "a.test/api=80,allow=10.0.0.0/8";
    let open = "a.test/api=80,strip-prefix";
    for (old, new) in [(protected, open), (open, protected)] {
        let mut cluster = CheckedCluster::new();
        let ahead = cluster.after(|log| {
            log.create(1, routed("web", &[old]));
            log.running(1, 1, 1);
            accepted(update_spec(log, 1, image(routed("web", &[new]), "web:2")));
        });
        let tied = cluster.after(|log| log.running(2, 1, 2));
        for (routing, is_protected, backend) in [(ahead, true, 1), (tied, new == protected, 2)] {
            assert_eq!(routing.routes.len(), 1);
            let entry = &routing.routes[0];
            assert_eq!(entry.route.is_protected(), is_protected, "{old} to {new}");
            assert!(entry.backends.iter().map(|it| it.task).eq([task(backend)]));
        }
    }
}

#[test]
fn a_new_port_does_not_lead_to_old_tasks_behind_an_access_rule() {
    for (old, backends) in [("a.test=80", 1), ("a.test=80,allow=10.0.0.0/8", 0)] {
        let mut log = Log::started();
        log.create(1, routed("web", &[old]));
        log.running(1, 1, 1);
        let new = publishing(routed("web", &["a.test=80"]), 8080, PublishMode::Ingress);
        accepted(update_spec(&mut log, 1, image(new, "web:2")));
        assert_eq!(log.state.published_ports()[0].backends.len(), backends);
    }
}

#[test]
fn a_port_keeps_its_addresses_while_only_old_tasks_serve() {
    let loopback = std::net::IpAddr::from([127, 0, 0, 1]);
    for (number, host_ips, backends) in [(8080, vec![loopback], 1), (9090, Vec::new(), 0)] {
        let mut log = Log::started();
        let mut old = publishing(routed("web", &[]), 8080, PublishMode::Ingress);
        let mut extension = swarmr_spec::extension::PortExtension::about(&old.ports()[0]);
        extension.host_ips.push(loopback);
        old.swarmr.get_or_insert_default().ports.push(extension);
        accepted(log.create(1, old));
        log.running(1, 1, 1);
        let new = publishing(routed("web", &[]), number, PublishMode::Ingress);
        accepted(update_spec(&mut log, 1, image(new, "web:2")));
        let port = log.state.published_ports().remove(0);
        assert_eq!((port.host_ips, port.backends.len()), (host_ips, backends));
        log.running(2, 1, 2);
        let port = log.state.published_ports().remove(0);
        assert_eq!((port.host_ips.len(), port.backends.len()), (0, 1));
    }
}

#[test]
fn a_redirect_is_temporary_during_a_release() {
    let statuses = |log: &Log| {
        let routes = log.state.assigned_routes().into_iter();
        Vec::from_iter(routes.filter_map(|it| Some(it.route.redirect_to.as_ref()?.status())))
    };
    let mut log = Log::started();
    let routes = ["a.test=80", "b.test,redirect-to=a.test"];
    accepted(log.create(2, in_stack("app", &routes)));
    assert_eq!(statuses(&log), [308]);
    let create = Op::CreateService {
        id: service(1),
        spec: Box::new(in_stack("worker", &[])),
        login: None,
    };
    begin_release(&mut log, vec![create], Vec::new());
    assert_eq!(statuses(&log), [307]);
}

#[test]
fn a_moved_port_stays_with_the_old_tasks_until_its_new_service_serves() {
    let publishers = |cluster: &mut CheckedCluster| {
        cluster.sessions.sync(&cluster.log.state);
        let ports = cluster.log.state.published_ports().into_iter();
        Vec::from_iter(ports.map(|it| (it.service, it.backends.len())))
    };
    let with_port = |name: &str| publishing(in_stack(name, &[]), 8080, PublishMode::Ingress);
    let mut cluster = CheckedCluster::new();
    let log = &mut cluster.log;
    accepted(log.create(2, with_port("app")));
    log.running(1, 2, 1);
    let update = Op::UpdateService {
        id: service(2),
        version: log.version_of(2),
        change: Box::new(ServiceChange::Spec(in_stack("app", &[]))),
        login: None,
    };
    let create = Op::CreateService {
        id: service(1),
        spec: Box::new(with_port("front")),
        login: None,
    };
    begin_release(log, vec![update, create], Vec::new());
    assert_eq!(publishers(&mut cluster), [(service(2), 1)]);
    cluster.log.running(2, 1, 1);
    assert_eq!(publishers(&mut cluster), [(service(1), 1)]);
}

fn in_stack(name: &str, routes: &[&str]) -> ServiceSpec {
    let mut spec = routed(&format!("shop_{name}"), routes);
    spec.labels
        .insert(STACK_LABEL.to_owned(), "shop".to_owned());
    spec
}

/// Begins a release that replaces service 2 with service 1, and has further effects.
fn begin_rename(log: &mut Log, successor: ServiceSpec, mut effects: Vec<Op>) {
    effects.push(Op::CreateService {
        id: service(1),
        spec: Box::new(successor),
        login: None,
    });
    begin_release(log, effects, vec![StackObject::Service(service(2))]);
}

fn begin_release(log: &mut Log, effects: Vec<Op>, removals: Vec<StackObject>) {
    let commit = ReleaseCommit {
        stack: "shop".to_owned(),
        author: "ci".to_owned(),
        origin: ReleaseOrigin::Deploy(Arc::default()),
        seen: log.state.index(),
        effects,
        removals,
        skips_migrations: false,
        skipped: [].into(),
        baseline: Baseline::default(),
        always_rolls_back: false,
        timeout: None,
        is_rotation: false,
        snapshot: None,
        inputs: None,
    };
    accepted(log.apply(ReleaseStep::Commit(commit).into()));
}

fn rollback() -> ReleaseVerdict {
    ReleaseVerdict::Failed {
        failure: ReleaseFailure {
            kind: ReleaseFailureKind::CrashLoop,
            service: "shop_new".to_owned(),
            task: None,
        },
        message: String::new(),
        rolls_back: true,
        stops_task: false,
        skipped: None,
    }
}

fn finish_release(log: &mut Log, verdict: ReleaseVerdict) {
    let step = ReleaseStep::Finish {
        stack: "shop".to_owned(),
        index: log.state.active_release("shop").unwrap().progress.index,
        verdict,
    };
    accepted(log.apply(step.into()));
}

#[test]
fn a_renamed_service_keeps_its_port_and_certificate_until_its_release_succeeds() {
    let web = |name: &str| {
        let spec = in_stack(name, &[&format!("a.test=80,tls=secret:{name}")]);
        publishing(spec, 8080, PublishMode::Ingress)
    };
    let assert_served_by = |cluster: &mut CheckedCluster, name: &str| {
        cluster.sessions.sync(&cluster.log.state);
        let expected = [format!("shop_{name}")];
        let ports = cluster.log.state.published_ports();
        assert_eq!(
            Vec::from_iter(ports.into_iter().map(|port| port.service_name)),
            expected
        );
        let routing = routing(&cluster.log, 1);
        assert_eq!(certificates(&routing), [format!("a.test {name}")]);
        let routes = routing.routes.into_iter();
        assert_eq!(
            Vec::from_iter(routes.map(|route| route.service_name)),
            expected
        );
    };
    let renaming = || {
        let mut cluster = CheckedCluster::new();
        create_secret(&mut cluster.log, 1, "old", "old");
        create_secret(&mut cluster.log, 2, "new", "new");
        accepted(cluster.log.create(2, web("old")));
        cluster.log.running(1, 2, 1);
        begin_rename(&mut cluster.log, web("new"), Vec::new());
        assert_served_by(&mut cluster, "old");
        cluster.log.running(2, 1, 1);
        assert_served_by(&mut cluster, "old");
        cluster
    };
    for (verdict, winner) in [(ReleaseVerdict::Converged, "new"), (rollback(), "old")] {
        let mut cluster = renaming();
        let third = publishing(in_stack("third", &[]), 8080, PublishMode::Ingress);
        refused(cluster.log.create(3, third), "8080");

        finish_release(&mut cluster.log, verdict);
        assert_served_by(&mut cluster, winner);
    }

    // A manual change supersedes the release, which leaves both services.
    let mut cluster = renaming();
    let mut labelled = web("new");
    labelled.labels.insert("team".to_owned(), "web".to_owned());
    accepted(update_spec(&mut cluster.log, 1, labelled));
    assert!(cluster.log.state.active_release("shop").is_none());
    cluster.sessions.sync(&cluster.log.state);
    assert_eq!(cluster.log.state.published_ports().len(), 1);
}

#[test]
fn a_renamed_authentication_service_is_asked_until_its_release_succeeds() {
    let guarded = |login: &str| {
        let route = format!("a.test=80,forward-auth=shop_{login}:9091");
        in_stack("web", &[&route])
    };
    let asked = |routing: AssignedRouting| {
        let mut routes = routing.routes.into_iter();
        routes
            .find_map(|assigned| assigned.route.forward_auth)
            .unwrap()
            .service
    };
    let mut cluster = CheckedCluster::new();
    cluster.after(|log| {
        accepted(log.create(2, in_stack("old", &["login.test=80"])));
        accepted(log.create(3, guarded("old")));
        log.running(1, 2, 1);
        log.running(2, 3, 1);
    });
    cluster.after(|log| {
        let update = Op::UpdateService {
            id: service(3),
            version: log.version_of(3),
            change: Box::new(ServiceChange::Spec(guarded("new"))),
            login: None,
        };
        begin_rename(log, in_stack("new", &["login.test=80"]), vec![update]);
    });
    let state = &cluster.log.state;
    let assignment = state.assignment(node(1), Stamp::default(), &BTreeSet::new());
    let ports = assignment.unwrap().auth_ports();
    assert_eq!(ports.get(&service(1)), Some(&BTreeSet::from([9091])));

    assert_eq!(asked(cluster.after(|log| log.running(3, 1, 1))), "shop_old");
    let finished = cluster.after(|log| finish_release(log, ReleaseVerdict::Converged));
    assert_eq!(asked(finished), "shop_new");
}

#[test]
fn nodes_learn_whether_others_await_a_service() {
    let is_awaited = |cluster: &mut CheckedCluster| {
        let state = &cluster.log.state;
        cluster.sessions.sync(state);
        let assignment = state.assignment(node(1), Stamp::default(), &BTreeSet::new());
        assignment.unwrap().specs[0].is_awaited
    };
    let mut cluster = CheckedCluster::new();
    let mut migration = in_stack("migrate", &[]);
    let policy = migration
        .task_template
        .restart_policy
        .get_or_insert_default();
    policy.condition = Some(RestartCondition::None);
    accepted(cluster.log.create(1, migration));
    cluster.log.running(1, 1, 1);
    assert!(!is_awaited(&mut cluster));

    let mut web = in_stack("web", &[]);
    web.swarmr.get_or_insert_default().depends_on = vec![Dependency {
        service: "shop_migrate".to_owned(),
        condition: Condition::Completed,
        on_update: true,
        ..Dependency::default()
    }];
    accepted(cluster.log.create(2, web));
    assert!(is_awaited(&mut cluster));

    accepted(cluster.log.apply(Op::RemoveService { id: service(2) }));
    assert!(!is_awaited(&mut cluster));
}

#[test]
fn only_the_tasks_of_a_running_release_must_pass_their_check_in_time() {
    let may_recover = |cluster: &mut CheckedCluster| {
        let state = &cluster.log.state;
        cluster.sessions.sync(state);
        let assignment = state.assignment(node(1), Stamp::default(), &BTreeSet::new());
        assignment.unwrap().tasks[0].may_recover
    };
    let mut cluster = CheckedCluster::new();
    let mut database = in_stack("db", &[]);
    database.swarmr.get_or_insert_default().readiness = Some(Box::default());
    let create = Op::CreateService {
        id: service(1),
        spec: Box::new(database),
        login: None,
    };
    begin_release(&mut cluster.log, vec![create], Vec::new());
    cluster.log.placed(1, 1, 1, 1);
    assert!(!may_recover(&mut cluster));

    cluster.after(|log| finish_release(log, ReleaseVerdict::Converged));
    assert!(may_recover(&mut cluster));
}

fn create_backend(id: u128, alias: &str) -> Op {
    let mut spec = on_network(in_stack(&format!("api{id}"), &[]), 2);
    spec.task_template.networks[0].aliases = vec![alias.to_owned()];
    Op::CreateService {
        id: service(id),
        spec: Box::new(spec),
        login: None,
    }
}

impl CheckedCluster {
    fn with_backend() -> Self {
        let mut cluster = Self::new();
        create_network(&mut cluster.log, 2, "app", "10.9.0.0/24");
        accepted(cluster.log.apply(create_backend(1, "backend")));
        cluster
    }

    /// Returns the addresses that lead to a service's tasks.
    fn virtual_addresses(&mut self, name: &str) -> BTreeSet<Ipv4Addr> {
        let state = &self.log.state;
        self.sessions.sync(state);
        let services = state.services_on(state.network(network(2)).unwrap());
        let service = services.iter().find(|service| service.name == name);
        service.unwrap().virtual_addresses().collect()
    }
}

#[test]
fn a_renamed_service_inherits_the_virtual_address_if_it_keeps_an_alias() {
    for (alias, inherits) in [("backend", true), ("other", false)] {
        let mut cluster = CheckedCluster::with_backend();
        let old = cluster.virtual_addresses("shop_api1");
        let removals = vec![StackObject::Service(service(1))];
        begin_release(&mut cluster.log, vec![create_backend(2, alias)], removals);
        let new = cluster.virtual_addresses("shop_api2");
        assert!(new.is_disjoint(&old));

        finish_release(&mut cluster.log, ReleaseVerdict::Converged);
        let expected = if inherits { &old | &new } else { new };
        assert_eq!(cluster.virtual_addresses("shop_api2"), expected);
    }
}

#[test]
fn the_old_name_as_an_alias_brings_back_its_virtual_address_in_a_later_release() {
    let mut cluster = CheckedCluster::with_backend();
    let old = cluster.virtual_addresses("shop_api1");
    let removals = vec![StackObject::Service(service(1))];
    begin_release(&mut cluster.log, vec![create_backend(2, "other")], removals);
    finish_release(&mut cluster.log, ReleaseVerdict::Converged);
    assert!(cluster.virtual_addresses("shop_api2").is_disjoint(&old));

    begin_release(
        &mut cluster.log,
        vec![create_backend(3, "api1")],
        Vec::new(),
    );
    assert!(cluster.virtual_addresses("shop_api3").is_superset(&old));
}

#[test]
fn a_rolled_back_rename_keeps_both_virtual_addresses() {
    let mut cluster = CheckedCluster::with_backend();
    let old = cluster.virtual_addresses("shop_api1");
    let effects = vec![
        Op::RemoveService { id: service(1) },
        create_backend(2, "backend"),
    ];
    begin_release(&mut cluster.log, effects, Vec::new());
    let both = cluster.virtual_addresses("shop_api2");
    assert!(both.len() == 2 && both.is_superset(&old));

    finish_release(&mut cluster.log, rollback());
    assert!(cluster.virtual_addresses("shop_api1").is_superset(&both));
}

#[test]
fn inherited_addresses_are_limited_and_released_with_the_network() {
    let mut cluster = CheckedCluster::with_backend();
    let free = |log: &Log| log.state.network(network(2)).unwrap().free();
    let at_first = free(&cluster.log);
    for id in 2..=20 {
        let removals = vec![StackObject::Service(service(id - 1))];
        begin_release(
            &mut cluster.log,
            vec![create_backend(id, "backend")],
            removals,
        );
        finish_release(&mut cluster.log, ReleaseVerdict::Converged);
    }
    assert_eq!(free(&cluster.log), at_first - 16);

    accepted(update_spec(&mut cluster.log, 20, in_stack("api20", &[])));
    assert_eq!(free(&cluster.log), at_first + 1);
}
