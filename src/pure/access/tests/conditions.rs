//! Changes between the authorization of an operation and its commit.

use swarmr_state::Rejected;
use swarmr_state::objects::rejected::Kind;

use super::*;

/// Authorizes `op`, lets an admin make a change, and then commits `op`.
pub(super) fn race(
    mut cluster: Cluster,
    op: Op,
    admin: impl FnOnce(&mut Cluster),
) -> Result<(), Kind> {
    assert_eq!(cluster.authorize(&op), Ok(()));
    let seen = cluster.0.index();
    let op = Box::new(op);
    admin(&mut cluster);
    match cluster.try_apply(Op::Conditional { seen, op }) {
        Reply::Rejected(Rejected::ConditionFailed { kind, .. }) => Err(kind),
        Reply::Rejected(other) => panic!("{other}"),
        _ => Ok(()),
    }
}

#[test]
fn an_operation_fails_if_its_service_or_the_allow_lists_have_changed() {
    let remove = |admin: fn(&mut Cluster)| {
        race(
            Cluster::with(&[plain()]),
            Op::RemoveService { id: WEB },
            admin,
        )
    };
    assert_eq!(
        remove(|it| it.apply(it.update(privileged()))),
        Err(Kind::Service)
    );
    assert_eq!(remove(|it| it.configure(&json!({}))), Err(Kind::Cluster));
    assert_eq!(remove(|it| it.apply(steer(ServiceAction::Stop))), Ok(()));
}

#[test]
fn a_renewal_fails_if_the_config_has_a_new_user() {
    for (container, expected) in [(with_script(), Err(Kind::Service)), (json!({}), Ok(()))] {
        let mut cluster = Cluster::new();
        cluster.apply(create_script());
        let renew = cluster.renew(1);
        let admin = |it: &mut Cluster| it.apply(create(WEB, web(container, true)));
        assert_eq!(race(cluster, renew, admin), expected);
    }
}
