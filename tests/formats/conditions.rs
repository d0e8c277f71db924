//! The conditions that nodes report, from level 4 on.

use golden::{Form, Group};
use swarmr_spec::extension::AlertThresholds;
use swarmr_spec::service::Protocol;
use swarmr_spec::{Nanos, ServiceId, TaskId};
use swarmr_state::objects::condition::{Condition, EngineOutage, FailingRoute, LowDisk, Scarce};
use swarmr_state::objects::strain::{LimitKind, SlowRoute, Strain, StrainedTask};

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
    let task = |limit| StrainedTask {
        task: TaskId::from_bits(1),
        container: "main".to_owned(),
        limit,
        percent: 90,
        has_oom_kill: limit == LimitKind::Memory,
    };
    let strain = Strain {
        slow_routes: vec![SlowRoute {
            host: "shop.test".to_owned(),
            path: "/api".to_owned(),
            service: ServiceId::from_bits(2),
            has_timeouts: true,
        }],
        tasks: vec![task(LimitKind::Memory), task(LimitKind::Cpu)],
        lacks_cpu: true,
    };
    let strained = Condition {
        strain,
        ..Condition::default()
    };
    check_sample(&mut group, "strained", &strained);
    let thresholds = AlertThresholds {
        latency: Some(Nanos::from_secs(1)),
        ignore_paths: vec!["/poll".to_owned()],
        cpu_percent: Some(0),
        memory_percent: Some(80),
    };
    check_sample(&mut group, "thresholds", &thresholds);
    let unbound = Condition {
        unbound_ports: [(Protocol::Tcp, 22)].into(),
        ..Condition::default()
    };
    check_sample(&mut group, "unbound", &unbound);
    group.finish();
}
