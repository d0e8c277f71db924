//! Who may add to the history of a stack.

use std::sync::Arc;

use swarmr_spec::service::STACK_LABEL;
use swarmr_state::objects::release::{ReleaseChange, ReleaseOrigin};

use super::*;

#[test]
fn operator_cannot_push_out_the_releases_of_a_privileged_stack() {
    let member = |name: &str, is_privileged| ServiceSpec {
        name: name.to_owned(),
        labels: [(STACK_LABEL.to_owned(), "shop".to_owned())].into(),
        ..web(json!({}), is_privileged)
    };
    let release = Op::ChangeRelease(Box::new(ReleaseChange::Create {
        stack: "shop".to_owned(),
        author: "ci".to_owned(),
        origin: ReleaseOrigin::Deploy(Arc::default()),
        since: 0,
    }));
    let mut cluster = Cluster::with(&[member("shop_agent", true)]);
    let denied = proposal(ClientRole::Operator, &release, &cluster.0).unwrap_err();
    assert_eq!(denied.needs, ClientRole::Admin);
    cluster.apply(create(OTHER, member("shop_web", false)));
    assert_eq!(proposal(ClientRole::Operator, &release, &cluster.0), Ok(()));
}

#[test]
fn an_operator_turns_the_maintenance_page_on_and_a_viewer_does_not() {
    let member = ServiceSpec {
        name: "shop_web".to_owned(),
        labels: [(STACK_LABEL.to_owned(), "shop".to_owned())].into(),
        ..web(json!({}), false)
    };
    let op = Op::ChangeRelease(Box::new(ReleaseChange::SetMaintenance {
        stack: "shop".to_owned(),
        is_on: true,
    }));
    let cluster = Cluster::with(&[member]);
    assert_eq!(proposal(ClientRole::Operator, &op, &cluster.0), Ok(()));
    proposal(ClientRole::Viewer, &op, &cluster.0).unwrap_err();
}
