//! The conditions that nodes report, from level 4 on.

use golden::{Form, Group};
use swarmr_spec::{ServiceId, TaskId};
use swarmr_state::objects::condition::{Condition, EngineOutage, FailingRoute, LowDisk, Scarce};

use super::check_sample;

#[test]
fn condition_format_is_compatible_with_releases() {
    let condition = Condition {
        engine_outage: Some(EngineOutage {
            reason: "connection refused".to_owned(),
            running_tasks: [TaskId::from_bits(1)].into(),
        }),
        low_disks: vec![LowDisk {
            path: "/var/lib/docker".to_owned(),
            resource: Scarce::Bytes,
            threshold: 1 << 30,
        }],
        memory_pressure: true,
        failing_routes: vec![FailingRoute {
            host: "shop.test".to_owned(),
            path: "/api".to_owned(),
            service: ServiceId::from_bits(2),
            percent: 40,
        }],
        ..Condition::default()
    };
    let mut group = Group::open("conditions", Form::Named);
    check_sample(&mut group, "impaired", &condition);
    group.finish();
}
