//! Operations on services, and on the configs that they mount.

use swarmr_spec::{RequestId, TaskId};
use swarmr_state::command::NewTask;
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::task::{DesiredState, Slot};

use swarmr_state::objects::job::Removal;

use super::*;

fn operations(cluster: &Cluster) -> Vec<Op> {
    vec![
        cluster.update(plain()),
        cluster.change(ServiceChange::RollBack),
        Op::RemoveService { id: WEB },
        Op::Rebalance { service: WEB },
        Op::RunJob {
            id: WEB,
            request: RequestId::from_bits(1),
        },
        steer(ServiceAction::Promote {
            from: 0,
            to_the_end: false,
        }),
        steer(ServiceAction::Pause),
        steer(ServiceAction::Resume),
        steer(ServiceAction::RollBackTo { revision: 1 }),
        steer(ServiceAction::Restart { seen: 0 }),
        steer(ServiceAction::Stop),
        steer(ServiceAction::Start),
        steer(ServiceAction::RemoveRun {
            run: 1,
            removal: Removal::Background,
        }),
    ]
}

#[test]
fn every_operation_depends_on_the_current_spec() {
    let ordinary = Cluster::with(&[plain(), web(json!({"Image": "web:2"}), false)]);
    for op in operations(&ordinary) {
        assert_eq!(ordinary.authorize(&op), Ok(()), "{op:?}");
    }
    let reserved = Cluster::with(&[plain(), privileged()]);
    for op in operations(&reserved) {
        assert_denied(
            reserved.authorize(&op),
            "service web is reserved for admins: ",
        );
        assert_eq!(proposal(ClientRole::Admin, &op, &reserved.0), Ok(()));
    }
}

#[test]
fn a_rollback_depends_on_its_target() {
    let cluster = Cluster::with(&[plain(), privileged(), web(json!({"Image": "web:2"}), false)]);
    let to = |revision| cluster.authorize(&steer(ServiceAction::RollBackTo { revision }));
    assert_eq!(to(1), Ok(()));
    assert_denied(to(2), "the spec to roll back to");
    let to_previous = cluster.authorize(&cluster.change(ServiceChange::RollBack));
    assert_denied(to_previous, "the spec to roll back to");
    assert_eq!(cluster.authorize(&cluster.update(plain())), Ok(()));
}

#[test]
fn a_service_stays_reserved_while_its_update_can_roll_back() {
    let mut cluster = Cluster::with(&[privileged()]);
    cluster.apply(cluster.update(plain()));
    assert_denied(cluster.authorize(&cluster.update(plain())), "earlier spec");
    cluster.complete_rollout();
    assert_eq!(cluster.authorize(&cluster.update(plain())), Ok(()));
}

#[test]
fn a_service_stays_reserved_while_a_privileged_task_is_left() {
    let mut cluster = Cluster::with(&[privileged()]);
    let task = TaskId::of(WEB, 1);
    cluster.apply(Op::Plan(vec![Change::CreateTask(NewTask {
        id: task,
        service: WEB,
        slot: Slot::Replica(1),
        spec_version: cluster.0.service(WEB).unwrap().spec_version,
        node: None,
        desired: DesiredState::Running,
        gate: DefaultBox::default(),
        restarts: DefaultBox::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
    })]));
    cluster.apply(cluster.update(plain()));
    cluster.complete_rollout();
    assert_denied(
        cluster.authorize(&steer(ServiceAction::Stop)),
        "earlier spec",
    );
}

#[test]
fn every_version_of_a_privileged_services_config_is_reserved() {
    let mut cluster = Cluster::new();
    cluster.apply(create_script());
    // This service keeps the first version from being deleted.
    cluster.apply(create(WEB, web(with_script(), false)));
    assert_eq!(cluster.authorize(&cluster.renew(1)), Ok(()));
    cluster.apply(cluster.renew(1));
    let mut agent = web(with_script(), true);
    agent.name = "agent".to_owned();
    cluster.apply(create(OTHER, agent));
    let id = ConfigId::from_bits(2);
    let relabel = Op::UpdateConfig {
        id,
        version: 0,
        spec: script(),
    };
    for op in [cluster.renew(2), relabel, Op::RemoveConfig { id }] {
        assert_denied(cluster.authorize(&op), "it is used by service agent");
    }
}

#[test]
fn logs_go_only_to_allowed_destinations() {
    const ALLOWED: &str = "tcp://logs.example:514";
    let logging = |driver: &str, key: &str, value: &str| {
        let mut spec = plain();
        let driver = json!({"Name": driver, "Options": {key: value, "tag": "web"}});
        spec.task_template.log_driver = serde_json::from_value(driver).unwrap();
        spec
    };
    for (driver, key) in [
        ("syslog", "syslog-address"),
        ("fluentd", "fluentd-address"),
        ("gelf", "gelf-address"),
        ("", "syslog-address"),
    ] {
        let mut cluster = Cluster::with(&[logging(driver, key, ALLOWED)]);
        let stop = steer(ServiceAction::Stop);
        assert_denied(cluster.authorize(&stop), "--operator-log-destination");
        cluster.configure(&json!({"OperatorLogDestinations": [ALLOWED]}));
        assert_eq!(cluster.authorize(&stop), Ok(()));
        let other = cluster.update(logging(driver, key, "tcp://logs.example:5140"));
        assert_denied(cluster.authorize(&other), "tcp://logs.example:5140");
    }
    let cluster = Cluster::new();
    for (driver, key, reason) in [
        ("syslog", "syslog-tls-key", "names a file on the host"),
        ("", "splunk-url", "splunk-url is not on the allow list"),
    ] {
        assert_denied(cluster.policy().service(&logging(driver, key, "a")), reason);
    }
}
