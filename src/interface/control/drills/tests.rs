use serde_json::{Value, json};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::validate::validate;
use swarmr_spec::{Nanos, NetworkId, NodeId, ServiceId, ServiceSpec};
use swarmr_state::objects::drill::{DrillResult, RunningDrill};

use super::isolate::Isolation;
use super::*;
use crate::certificates::testing::{apply, cluster};

fn isolation() -> Isolation {
    Isolation {
        namespace: "default".to_owned(),
        attempt: 1,
        network: NetworkId::from_bits(9),
        services: vec!["shop_db".to_owned()],
    }
}

fn database(extension: Value) -> ServiceSpec {
    let spec = json!({"Name": "shop_db", "Labels": {STACK_LABEL: "shop"}, "Swarmr": extension,
        "TaskTemplate": {"ContainerSpec": {"Image": "db:1"}}});
    serde_json::from_value(spec).unwrap()
}

fn create(id: u128, spec: ServiceSpec) -> Op {
    Op::CreateService {
        id: ServiceId::from_bits(id),
        spec: Box::new(spec),
        login: None,
    }
}

fn begin(attempt: u32) -> Op {
    step(
        "shop",
        DrillStep::Begin(RunningDrill {
            attempt,
            ..RunningDrill::default()
        }),
    )
}

fn finish(attempt: u32, request: u64) -> Op {
    let result = DrillResult {
        request,
        ..DrillResult::default()
    };
    step("shop", DrillStep::Finish { attempt, result })
}

/// Returns a state in which attempt 1 has created its network and service 2.
fn drilling(original: ServiceSpec) -> State {
    let mut state = cluster();
    let isolation = isolation();
    let copy = isolation.service(&original, NodeId::from_bits(1)).unwrap();
    let network = Op::CreateNetwork {
        id: isolation.network,
        spec: Box::new(isolation.network_spec()),
    };
    for op in [
        create(1, original),
        step("shop", DrillStep::Request),
        begin(1),
        network,
        create(2, copy),
    ] {
        apply(&mut state, op);
    }
    state
}

#[test]
fn a_copy_keeps_nothing_that_reaches_production_or_the_host() {
    let nfs = json!({"DriverConfig": {"Options": {"type": "nfs", "device": ":/outside"}}});
    let container = json!({"Image": "db:1", "Labels": {"outside": ""}, "Hosts": ["127.0.0.1 outside"],
    "CapabilityAdd": ["CAP_SYS_ADMIN"], "Privileges": {"Seccomp": {"Mode": "unconfined"}},
    "Mounts": [
        {"Type": "bind", "Source": "/outside", "Target": "/bind"},
        {"Source": "data", "Target": "/named", "VolumeOptions": nfs},
        {"Target": "/anonymous", "VolumeOptions": nfs},
    ]});
    let host = json!({"Privileged": true, "PidMode": "host"});
    let original = json!({"Name": "shop_db", "Labels": {STACK_LABEL: "shop", "swarmr.route": "outside.test=80"},
        "TaskTemplate": {"ContainerSpec": container, "Networks": [{"Target": "host"}], "LogDriver": {"Name": "outside"}},
        "EndpointSpec": {"Ports": [{"Name": "outside", "TargetPort": 80}]},
        "Swarmr": {"HostConfig": host, "Devices": [{"PathOnHost": "/dev/outside"}], "DependsOn": [{"Service": "outside"}],
            "Containers": [{"Name": "side", "ContainerSpec": container, "HostConfig": host}]}});
    let copy = isolation()
        .service(
            &serde_json::from_value(original).unwrap(),
            NodeId::from_bits(1),
        )
        .unwrap();
    assert!(!json!(copy).to_string().contains("outside"), "{copy:?}");
    assert_eq!(swarmr_access::service(&copy, &[]), Ok(()));
    assert_eq!(copy.stack(), None);
    let volumes = Vec::from_iter(copy.named_volumes().map(|it| it.source.as_str()));
    assert_eq!(volumes, ["swarmr-drill-00000001-data"; 2]);
}

#[test]
fn an_operator_has_the_same_rights_to_a_copy_as_to_its_original() {
    for is_reserved in [false, true] {
        let state = drilling(database(json!({"HostConfig": {"Privileged": is_reserved}})));
        let is_denied = |op| swarmr_access::proposal(ClientRole::Operator, &op, &state).is_err();
        assert_eq!(is_denied(step("shop", DrillStep::Request)), is_reserved);
        assert_eq!(
            is_denied(Op::RemoveService {
                id: ServiceId::from_bits(2)
            }),
            is_reserved
        );
        assert!(is_denied(finish(1, 1)));
    }
}

#[test]
fn no_client_creates_a_service_in_a_drill() {
    let state = drilling(database(json!({})));
    let mut spec = ServiceSpec::clone(&state.service(ServiceId::from_bits(2)).unwrap().spec);
    spec.name = "guest".to_owned();
    let error = crate::admission::check(&create(3, spec), &state).unwrap_err();
    assert!(error.to_string().contains("reserved for drills"), "{error}");
}

#[test]
fn a_replaced_attempt_has_no_result_and_its_objects_are_leftovers() {
    let mut state = drilling(database(json!({})));
    assert!(Leftovers::find(&state, None).is_empty());
    apply(&mut state, begin(2));
    apply(&mut state, finish(1, u64::MAX));
    assert!(state.drill("shop").unwrap().is_due());
    assert!(!Leftovers::find(&state, None).is_empty());
}

#[test]
fn a_request_during_a_drill_needs_another() {
    let mut state = drilling(database(json!({})));
    let first = state.drill("shop").unwrap().request;
    apply(&mut state, step("shop", DrillStep::Request));
    apply(&mut state, finish(1, first));
    let drill = state.drill("shop").unwrap();
    assert!(drill.result_of(first).is_some() && drill.is_due());
}

#[test]
fn a_schedule_waits_for_its_time_and_for_the_running_drill() {
    let mut state = drilling(database(json!({"BackupTest": {"Schedule": "@daily"}})));
    let tomorrow = state.clock() + Nanos::from_secs(24 * 3600);
    assert!(scheduled_stacks(&state, tomorrow).is_empty());
    apply(&mut state, finish(1, u64::MAX));
    assert!(scheduled_stacks(&state, state.clock()).is_empty());
    assert!(scheduled_stacks(&state, tomorrow).contains("shop"));
}

#[test]
fn invalid_settings_are_refused() {
    for (test, field) in [
        (json!({"Schedule": "often"}), "Schedule"),
        (json!({"Timeout": 0}), "Timeout"),
        (json!({"Command": [" "]}), "Command"),
        (json!({"Command": ["true"], "Start": false}), "Start"),
    ] {
        let problems = validate(&database(json!({"BackupTest": test})));
        assert_eq!(problems[0].field, format!("Swarmr.BackupTest.{field}"));
    }
}
