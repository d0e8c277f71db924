//! Namespaces that take over existing objects.

use super::super::routing::routed;
use super::*;
use crate::assignment::AssignmentCache;

fn adopt(shared_networks: &[&str]) -> Op {
    let spec = NamespaceSpec {
        name: "shop".to_owned(),
        adopt: true,
        shared_networks: shared_networks.iter().map(ToString::to_string).collect(),
        ..NamespaceSpec::default()
    };
    Op::WriteNamespace {
        version: None,
        spec: Box::new(spec),
    }
}

#[test]
fn nodes_learn_the_namespace_of_running_tasks() {
    let mut log = cluster();
    accepted(log.namespace("other", ""));
    log.start(1, app("shop_web", "web"));
    let mut cache = AssignmentCache::default();
    cache.update(&log.state, &BTreeSet::new());
    refused(log.apply(adopt(&[])), "--shared-network back");
    accepted(log.apply(adopt(&["back"])));
    cache.update(&log.state, &BTreeSet::new());
    let sent = cache.assignment(&log.state, node(1), Stamp::default());
    let sent = sent.unwrap().into_assignment();
    assert_eq!(sent.specs[0].namespace, "shop");
    assert_eq!(sent, log.assigned(1));
}

#[test]
fn earlier_backups_stay_the_volumes_own() {
    let mut log = cluster();
    accepted(log.create(1, with_volume(named("shop_db"), "shop_data")));
    let before = log.state.volume_namespace("shop_data");
    accepted(log.apply(adopt(&[])));
    accepted(log.namespace("shop", "tasks=5"));
    assert_eq!(log.state.volume_namespace("shop_data"), before);
}

#[test]
fn references_across_the_boundary_are_refused_in_both_directions() {
    for (spec, reason) in [
        (with_volume(named("shop_db"), "data"), "shop_db uses data"),
        (with_volume(named("db"), "shop_data"), "db uses shop_data"),
        (with_variable(named("shop_db"), "key"), "shop_db uses key"),
        (routed("shop_api", &["a.example/api=80"]), "shares a host"),
    ] {
        let mut log = cluster();
        accepted(log.create(1, routed("site", &["a.example=80"])));
        accepted(log.create(2, spec));
        refused(log.apply(adopt(&[])), reason);
    }
}

#[test]
fn no_task_leaves_its_policy_or_selector_service() {
    let mut log = cluster();
    log.start(1, app("shop_web", "web"));
    accepted(log.policy(("closed", "app=web"), &["nodes"], &[]));
    accepted(log.selector(selector("front", "app=web", &[])));
    for reason in ["network policy closed", "selector service front"] {
        refused(log.apply(adopt(&["back"])), reason);
    }
}
