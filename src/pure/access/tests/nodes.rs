//! Changes to nodes that would select managers.

use swarmr_spec::{Availability, NodeSpec};

use super::*;

fn update(cluster: &Cluster, node: u128, edit: impl FnOnce(&mut NodeSpec)) -> Op {
    let node = cluster.0.node(NodeId::from_bits(node)).unwrap();
    let mut spec = node.spec.clone();
    edit(&mut spec);
    Op::UpdateNode {
        id: node.id,
        version: node.meta.version,
        spec,
        drain_limit: None,
    }
}

fn label(cluster: &Cluster, node: u128, key: &str, value: &str) -> Op {
    update(cluster, node, |spec| {
        spec.labels.insert(key.to_owned(), value.to_owned());
    })
}

#[test]
fn only_admins_change_the_labels_that_select_managers() {
    let mut cluster = Cluster::new();
    let never = label(&cluster, 1, "swarmr.manager", "never");
    assert_denied(cluster.authorize(&never), "label swarmr.manager");
    cluster.apply(never);
    let cleared = update(&cluster, 1, |spec| spec.labels.clear());
    assert_denied(cluster.authorize(&cleared), "label swarmr.manager");
    let renamed = update(&cluster, 1, |spec| spec.name = "n2".to_owned());
    assert_denied(cluster.authorize(&renamed), "renames");
    let zone = label(&cluster, 1, "zone", "b");
    assert_eq!(cluster.authorize(&zone), Ok(()));
    cluster.configure(&json!({"Autopilot": {"Managers": 1}}));
    assert_denied(cluster.authorize(&zone), "label zone");
    assert_eq!(
        cluster.authorize(&label(&cluster, 1, "disk", "ssd")),
        Ok(())
    );
}

#[test]
fn only_admins_activate_a_node_that_would_then_be_promoted() {
    // The zones of three managers and a worker.
    for (zones, is_promoted) in [
        (["a", "a", "b", "c"], true),
        (["a", "b", "c", "d"], false),
        (["a", "a", "a", "b"], false),
        (["a", "a", "a", "a"], false),
    ] {
        let mut cluster = Cluster::new();
        for (id, role) in [(2, Role::Manager), (3, Role::Manager), (4, Role::Worker)] {
            cluster.apply(Op::AddNode(Box::new(add_node(id, role))));
        }
        for (id, zone) in (1..).zip(zones) {
            cluster.apply(label(&cluster, id, "zone", zone));
        }
        cluster.configure(&json!({"Autopilot": {"Managers": 3}}));
        let drain = update(&cluster, 4, |spec| spec.availability = Availability::Drain);
        assert_eq!(cluster.authorize(&drain), Ok(()));
        cluster.apply(drain);
        let activate = update(&cluster, 4, |spec| spec.availability = Availability::Active);
        if is_promoted {
            assert_denied(cluster.authorize(&activate), "would be promoted")
        } else {
            assert_eq!(cluster.authorize(&activate), Ok(()), "{zones:?}")
        }
    }
}
