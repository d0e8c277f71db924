//! The view of a client whose role holds in one namespace.

use super::super::files;
use super::super::monitoring::{alert, create_webhook};
use super::super::users::create_user;
use super::*;
use crate::store::check::check;

#[test]
fn restricted_view_hides_other_namespaces_and_cluster_keys() {
    let mut log = cluster();
    let shared_networks = vec!["rival_shared".to_owned()];
    let spec = Box::new(NamespaceSpec {
        name: "team".to_owned(),
        shared_networks,
        ..NamespaceSpec::default()
    });
    log.apply(Op::WriteNamespace {
        version: None,
        spec,
    });
    log.namespace("rival", "");
    for (id, name) in [(3, "rival_shared"), (4, "rival_hidden"), (5, "team_net")] {
        accepted(create_network(&mut log, id, name, ""));
    }
    let own = log.start(1, with_volume(app("team_web", "web"), "team_data"));
    log.start(2, with_volume(app("rival_hidden", "web"), "rival_hidden"));
    log.start(3, app("hidden", "web"));
    files::create(&mut log, 1, "team_key", "x");
    files::create(&mut log, 2, "rival_hidden", "x");
    for name in ["team_front", "rival_hidden-front"] {
        accepted(log.selector(selector(name, "app=web", &[])));
        accepted(log.policy((name, "app=web"), &["nodes"], &[]));
    }
    log.apply(create_user("hidden"));
    log.apply(create_webhook("hidden"));
    let raised = ["team_web", "rival_hidden"]
        .map(|about| alert("failing", about))
        .into();
    log.apply(Op::ChangeAlerts {
        raised,
        ended: Vec::new(),
    });

    let view = log.state.restricted_to(&operator_in("team"));
    assert_eq!(check(&view), []);
    let stored = String::from_utf8_lossy(&view.to_snapshot().unwrap()).into_owned();
    assert!(!stored.contains("hidden"), "{stored}");
    let cluster = view.cluster().unwrap();
    assert_eq!(
        [&cluster.authority.key_pem, &cluster.join_tokens.manager],
        [""; 2]
    );

    let networks: Vec<&str> = view.networks().map(|it| it.name()).collect();
    assert_eq!(networks, ["ingress", "back", "rival_shared", "team_net"]);
    assert_eq!(view.namespace_of("rival_shared"), "rival");
    assert!(view.namespaces().map(|it| it.name()).eq(["team"]));
    let counts = [
        view.task_count(),
        view.secrets().count(),
        view.alerts().len(),
    ];
    assert_eq!(counts, [1; 3]);
    assert_eq!(view.volume_names(), ["team_data"].into());
    assert_eq!(
        view.namespace_usage("team"),
        log.state.namespace_usage("team")
    );
    let front = view.assigned_selector(view.selector_service("team_front").unwrap());
    assert_eq!(front.unwrap().members[0].address, own);
}

#[test]
fn a_redactor_follows_changes_and_keeps_what_has_not_changed() {
    let mut log = cluster();
    log.namespace("team", "");
    let with_key = |name: &str| {
        let mut spec = app(name, "web");
        spec.task_template.container_spec.env = vec!["KEY=hunter2".to_owned()];
        spec
    };
    let reveals =
        |state: &State, id| format!("{:?}", state.service(service(id))).contains("hunter2");
    let mut redactor = crate::store::redaction::Redactor::default();
    accepted(log.create(1, with_key("web")));
    let first = redactor.redact(&log.state);
    accepted(log.create(2, with_key("team_web")));
    let second = redactor.redact(&log.state);
    assert!(!reveals(&second, 1) && !reveals(&second, 2));
    assert!(second.service(service(2)).is_some());
    let web = |state: &State| std::sync::Arc::as_ptr(state.service(service(1)).unwrap());
    assert_eq!(web(&first), web(&second));

    let mixed = log.state.clone().with_redacted(&second, |it| it == "team");
    assert!(reveals(&mixed, 1) && !reveals(&mixed, 2));
    log.apply(Op::RemoveService { id: service(1) });
    assert!(redactor.redact(&log.state).service(service(1)).is_none());
}
