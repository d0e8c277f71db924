//! Tests of the choice of sources and targets.

use swarmr_spec::{Availability, Digest, Role, Timestamp};
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Command, Op};

use super::*;
use crate::image::{ImageDetails, ImagePlatform};

const ID: Digest = Digest::from_bytes([1; 32]);

/// Returns a cluster of four nodes, of which the third and the fourth are drained.
fn cluster() -> State {
    let first = begun_by(add_node(1, Role::Manager));
    let mut ops = vec![Op::InitCluster(Box::new(first))];
    for id in 2..=4 {
        let mut node = add_node(id, Role::Worker);
        if id > 2 {
            node.availability = Availability::Drain;
        }
        ops.push(Op::AddNode(Box::new(node)));
    }
    let mut state = State::default();
    for op in ops {
        state.apply(state.index() + 1, Command::new(Timestamp(1), op));
    }
    state
}

fn first_node() -> Node {
    Node::clone(cluster().node(NodeId::from_bits(1)).unwrap())
}

fn holder(is_trusted: bool) -> ImageHolder {
    ImageHolder {
        node: NodeId::from_bits(1),
        hostname: String::new(),
        image: ID,
        details: None,
        is_trusted,
    }
}

#[test]
fn copies_are_added_until_there_are_enough_and_one_is_not_drained() {
    let state = cluster();
    for (holders, count, target, expected) in [
        (&[1][..], 2, 2, true),
        (&[1], 2, 3, true),
        (&[1], 2, 1, false),
        (&[1], 1, 2, false),
        (&[1, 3], 2, 2, false),
        (&[3, 4], 2, 2, true),
        (&[3], 1, 2, true),
        (&[3], 1, 4, false),
        (&[], 1, 4, true),
    ] {
        let nodes = holders.iter().copied().map(NodeId::from_bits).collect();
        let node = state.node(NodeId::from_bits(target)).unwrap();
        let needed = needs_copy(&state, &nodes, count, node);
        assert_eq!(needed, expected, "{holders:?}, {count}, {target}");
    }
}

#[test]
fn a_worker_is_a_source_only_for_an_id_or_an_internal_name() {
    let alias = Digest::from_bytes([2; 32]);
    for (reference, expected) in [
        (format!("app:1@{ID}"), true),
        (format!("app:1@{alias}"), false),
        ("app:1".to_owned(), false),
        ("swarmr.internal/shop/app:1".to_owned(), true),
    ] {
        assert!(select_source(&reference, &[holder(true)]).is_some());
        let is_source = select_source(&reference, &[holder(false)]).is_some();
        assert_eq!(is_source, expected, "{reference}");
    }
}

#[test]
fn builders_of_other_namespaces_are_recognized() {
    let usage = ImageUse::of_build(&cluster(), "app:1", "shop");
    let mut node = first_node();
    assert!(!usage.is_foreign_builder(&node));
    for (scope, expected) in [("true", false), ("blog,shop", false), ("blog", true)] {
        let labels = &mut node.spec.labels;
        labels.insert(build::BUILDER_LABEL.to_owned(), scope.to_owned());
        assert_eq!(usage.is_foreign_builder(&node), expected, "{scope}");
    }
}

#[test]
fn a_target_has_the_platform_of_the_image() {
    for (built, reported, expected) in [
        ("amd64", "x86_64", true),
        ("amd64", "aarch64", false),
        ("arm", "armv7l", true),
        ("arm", "x86_64", false),
    ] {
        let mut node = first_node();
        node.description.os = "linux".to_owned();
        node.description.architecture = reported.to_owned();
        let mut source = holder(true);
        source.details = Some(ImageDetails {
            platforms: vec![ImagePlatform {
                architecture: built.to_owned(),
                os: "linux".to_owned(),
                variant: String::new(),
            }],
            ..ImageDetails::default()
        });
        assert_eq!(
            runs_image(&node, &source),
            expected,
            "{built} on {reported}"
        );
    }
}
