//! Quotas on tasks and on the numbers of objects.

use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::service::Replicated;

use super::super::files::{self, secret, secret_spec};
use super::*;

fn two_cpus(name: &str) -> ServiceSpec {
    let mut spec = named(name);
    spec.task_template.resources = cpus(2);
    spec
}

#[test]
fn a_task_over_quota_waits_until_usage_falls_or_the_quota_rises() {
    let mut log = cluster();
    log.namespace("team", "cpu=3");
    log.create(1, two_cpus("team_web"));
    log.create(2, two_cpus("team_db"));
    log.running(1, 1, 1);
    log.placed(1, 2, 1, 2);
    let waiting = log.state.task(task_of(2, 1)).unwrap().clone();
    assert_eq!(waiting.node, None);
    let reason = waiting.waiting.as_ref().unwrap().to_string();
    assert!(
        reason.starts_with("quota cpu of namespace team exceeded"),
        "{reason}"
    );

    let assign = || {
        vec![Change::Assign {
            task: waiting.id,
            node: node(2),
        }]
    };
    assert_eq!(log.plan(assign()), 0);
    let frees: [fn(&mut Log); 2] = [
        |log| log.report(task(1), TaskState::Failed),
        |log| accepted(log.namespace("team", "cpu=4")),
    ];
    for free in frees {
        let (mut log, before) = (log.clone(), log.state.index());
        free(&mut log);
        assert!(
            log.state
                .touched()
                .services_since(before)
                .any(|it| it == service(2))
        );
        log.plan(assign());
        assert!(log.state.task(waiting.id).unwrap().occupies_node());
    }
}

#[test]
fn a_lowered_quota_stops_nothing_and_blocks_only_what_it_limits() {
    let mut log = cluster();
    log.create(1, two_cpus("web"));
    log.running(1, 1, 1);
    let unindexed = log.state.namespace_usage("default");
    assert_eq!(
        (unindexed.tasks, unindexed.limit_nano_cpus),
        (1, 2_000_000_000)
    );
    accepted(log.namespace("default", "cpu=1"));
    assert_eq!(log.state.namespace_usage("default"), unindexed);
    assert!(log.state.task(task(1)).unwrap().is_serving());
    assert!(log.state.quota_wait(&two_cpus("db")).is_some());
    assert_eq!(log.state.quota_wait(&named("db")), None);
    // Each of the two nodes has four CPUs.
    let share = unindexed.dominant_share(&log.state.cluster_capacity());
    assert!((share - 0.25).abs() < 1e-9, "{share}");
}

#[test]
fn shared_devices_are_excluded_from_cluster_capacity() {
    let mut node = add_node(1, Role::Manager);
    let devices = serde_json::json!([{"Kind": "gpu"}, {"Kind": "tun", "Shared": true}]);
    node.description.devices = serde_json::from_value(devices).unwrap();
    let mut state = State::default();
    let init = Op::InitCluster(Box::new(begun_by(node)));
    state.apply(1, Command::new(state.clock(), init));
    assert_eq!(
        Vec::from_iter(state.cluster_capacity().generic.keys()),
        ["gpu"]
    );
}

#[test]
fn writes_over_a_count_quota_are_refused() {
    let mut log = cluster();
    log.namespace("team", "services=1,secrets=1,networks=0,ports=1,volumes=2");
    let published = publishing(named("team_web"), 80, PublishMode::Ingress);
    accepted(log.create(1, published));
    refused(
        log.create(2, named("team_db")),
        "quota services of namespace team exceeded: 1 of 1 in use, 1 more requested",
    );
    accepted(log.create(2, named("db")));
    refused(
        log.selector(selector("team_front", "app=web", &["80,published=0"])),
        "quota ports",
    );
    refused(
        create_network(&mut log, 3, "team_net", ""),
        "quota networks",
    );

    files::create(&mut log, 1, "team_key", "x");
    accepted(files::renew(&mut log, 1, 2, "team_key"));
    let id = secret(3);
    let spec = secret_spec("team_other", "x");
    refused(log.apply(Op::CreateSecret { id, spec }), "quota secrets");

    let slots = |replicas| ServiceSpec {
        mode: swarmr_spec::Mode::Replicated(Replicated {
            replicas: Some(replicas),
        }),
        ..with_volume(named("team_web"), "team_data-{{.Task.Slot}}")
    };
    accepted(update_spec(&mut log, 1, slots(2)));
    assert_eq!(log.state.quota_used("team", QuotaResource::Volumes), 2);
    refused(update_spec(&mut log, 1, slots(3)), "quota volumes");
    log.namespace("team", "volumes=1");
    accepted(update_spec(&mut log, 1, image(slots(2), "newer")));
}
