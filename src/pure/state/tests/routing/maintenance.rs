//! The maintenance page of a stack.

use swarmr_spec::service::STACK_LABEL;

use super::super::assignment_deltas::Sessions;
use super::*;
use crate::objects::release::ReleaseChange;

fn set(log: &mut Log, is_on: bool) -> Reply {
    log.apply(Op::ChangeRelease(Box::new(ReleaseChange::SetMaintenance {
        stack: "shop".to_owned(),
        is_on,
    })))
}

fn member(name: &str, route: &str) -> ServiceSpec {
    let mut spec = routed(name, &[route]);
    spec.labels
        .insert(STACK_LABEL.to_owned(), "shop".to_owned());
    spec
}

#[test]
fn the_page_covers_a_stack_until_it_is_turned_off_or_the_stack_is_removed() {
    let mut log = Log::started();
    let mut sessions = Sessions::default();
    let mut shown = |log: &Log| {
        sessions.sync(&log.state);
        Vec::from_iter(routing(log, 1).maintenance)
    };
    refused(set(&mut log, true), "has no services");
    log.create(1, member("shop_web", "a.test=80"));
    log.create(2, routed("blog", &["b.test=80"]));
    log.running(1, 1, 1);
    assert!(shown(&log).is_empty());

    accepted(set(&mut log, true));
    assert_eq!(log.state.touched().assignments(), log.state.index());
    assert_eq!(shown(&log), [service(1)]);
    assert_eq!(routing(&log, 1).routes[0].backends.len(), 1);
    let restored = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert!(restored.is_stack_in_maintenance("shop"));
    accepted(set(&mut log, false));
    assert!(shown(&log).is_empty());

    accepted(set(&mut log, true));
    log.create(3, member("shop_api", "c.test=80"));
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(shown(&log), [service(3)]);
    log.apply(Op::RemoveService { id: service(3) });
    assert!(!log.state.is_stack_in_maintenance("shop"));
}
