//! The membership, creation and removal of namespaces, and roles in them.

use super::super::files;
use super::super::routing::routed;
use super::super::users::create_user;
use super::*;
use crate::Rejected;

fn remove(name: &str) -> Op {
    Op::RemoveNamespace {
        name: name.to_owned(),
    }
}

#[test]
fn a_name_belongs_to_the_namespace_of_its_prefix_if_that_exists() {
    let mut log = cluster();
    assert_eq!(log.state.namespace_of("team_web"), "default");
    assert!(!log.state.has_namespaces());
    for name in ["team", "apps"] {
        accepted(log.namespace(name, ""));
    }
    for (name, namespace) in [
        ("team_web", "team"),
        ("TEAM_web", "team"),
        ("team_", "team"),
        ("team_apps_web", "team"),
        ("team", "default"),
        ("teams_web", "default"),
        ("default_web", "default"),
    ] {
        assert_eq!(log.state.namespace_of(name), namespace, "{name}");
    }
    let names: Vec<&str> = log.state.namespaces().map(|it| it.name()).collect();
    assert_eq!(names, ["apps", "default", "team"]);
    refused(log.namespace("a_b", ""), "no underscore");
    refused(log.apply(remove("default")), "built in");
}

#[test]
fn new_namespace_is_rejected_if_its_prefix_is_in_use() {
    let assert_prefix_conflict = |spec, reason| {
        let mut log = cluster();
        accepted(log.create(1, spec));
        refused(log.namespace("team", ""), reason);
    };
    assert_prefix_conflict(named("Team_web"), "service Team_web");
    assert_prefix_conflict(
        with_variable(named("web"), "team_key"),
        "team_key in the spec of service web",
    );
    assert_prefix_conflict(
        with_volume(named("team"), "{{.Service.Name}}_data"),
        "team_data",
    );

    let mut log = cluster();
    files::create(&mut log, 1, "team_key", "x");
    refused(log.namespace("team", ""), "secret team_key");
}

#[test]
fn a_namespace_is_removed_only_after_its_tasks_and_roles() {
    let mut log = cluster();
    log.namespace("team", "");
    log.start(1, app("team_web", "web"));
    log.apply(create_user("alice"));
    let update = |role, namespaces| Op::UpdateUser {
        name: "alice".to_owned(),
        role,
        password_hash: None,
        namespaces,
    };
    refused(
        log.apply(update(None, Some(operator_in("other")))),
        "namespace other not found",
    );
    accepted(log.apply(update(None, Some(operator_in("team")))));
    assert_eq!(log.state.user("alice").unwrap().role, ClientRole::Operator);
    refused(
        log.apply(update(Some(ClientRole::Admin), None)),
        "an admin cannot be limited",
    );
    accepted(log.apply(update(Some(ClientRole::Viewer), None)));
    let roles = &log.state.user("alice").unwrap().namespaces;
    assert_eq!(roles.role_in("team"), Some(ClientRole::Viewer));

    refused(log.apply(remove("team")), "service team_web, user alice");
    log.apply(update(None, Some(NamespaceRoles::default())));
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.state.namespace_of_service(service(1)), "team");
    refused(
        log.apply(remove("team")),
        "the stopping tasks of service team_web",
    );
    log.plan(vec![Change::DeleteTask { task: task(1) }]);
    accepted(log.apply(remove("team")));
    assert!(!log.state.has_namespaces());
}

#[test]
fn a_write_is_authorized_again_after_a_namespace_appears() {
    let mut log = cluster();
    let seen = log.state.index();
    log.namespace("team", "");
    let op = Box::new(Op::CreateService {
        id: service(1),
        spec: Box::new(named("team_web")),
        login: None,
    });
    let reply = log.apply(Op::Conditional { seen, op });
    assert!(
        matches!(reply, Reply::Rejected(Rejected::ConditionFailed { .. })),
        "{reply:?}"
    );
}

#[test]
fn a_host_is_served_by_one_namespace() {
    let mut log = cluster();
    log.namespace("team", "");
    accepted(log.create(1, routed("team_web", &["shop.test=80"])));
    accepted(log.create(2, routed("team_api", &["shop.test/api=80"])));
    for route in ["shop.test/admin=80", "*.test=80"] {
        refused(log.create(3, routed("web", &[route])), "another namespace");
    }
    accepted(log.create(3, routed("web", &["blog.test=80"])));
}
