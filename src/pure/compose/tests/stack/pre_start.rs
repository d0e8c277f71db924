//! `pre_start`: the jobs and init containers that its steps become.

use serde_json::json;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::extension::dependency::Condition;
use swarmr_spec::policy::RestartCondition;

use super::compatibility::{SERVICE, load};
use super::routes::convert;

const FILE: &str = "
services:
  db: {image: 'db:1'}
  app:
    image: 'app:1'
    entrypoint: serve
    user: app
    working_dir: /srv
    cap_drop: [ALL]
    environment: {A: service, B: service}
    volumes: ['data:/data']
    deploy: {replicas: 3}
    depends_on: {db: {condition: service_healthy}}
    pre_start:
      - {command: manage migrate, environment: [B=step]}
      - {image: busybox, command: [chown, app, /data], privileged: true}
      - {command: warm, working_dir: /tmp, per_replica: true}
  debug: {image: 'app:1', profiles: [debug], pre_start: [{command: prepare}]}
volumes: {data: {}}
";

#[test]
fn steps_are_jobs_that_follow_each_other() {
    let stack = convert(&[FILE]);
    let [_, app, first, second] = stack.services.as_slice() else {
        panic!("{:?}", stack.services);
    };
    assert_eq!(first.depends_on(), &app.depends_on()[..1]);
    for (spec, awaited) in [(second, "s_app-pre-start-1"), (app, "s_app-pre-start-2")] {
        let last = spec.depends_on().last().unwrap();
        assert_eq!(last.service, awaited);
        assert!(last.condition == Condition::Completed && last.on_update);
    }
    for job in [first, second] {
        let policy = job.task_template.restart_policy.as_ref().unwrap();
        assert_eq!(policy.condition(), RestartCondition::None);
        assert_eq!(job.replicas(), Some(1));
        assert!(job.mounts().eq(&app.task_template.container_spec.mounts));
        assert_eq!(json!(job.networks()), json!([{"Target": "s_default"}]));
    }
    assert_eq!(stack.disabled_services, ["s_debug", "s_debug-pre-start-1"]);
}

#[test]
fn a_step_inherits_what_the_specification_lists() {
    let stack = convert(&[FILE]);
    let first = &stack.services[2].task_template.container_spec;
    assert_eq!(
        [&first.image, &first.user, &first.dir],
        ["app:1", "app", "/srv"]
    );
    assert_eq!(first.args, ["manage", "migrate"]);
    assert_eq!(first.env, ["A=service", "B=step"]);
    assert!(first.command.is_empty() && first.capability_drop.is_empty());
    let second = stack.services[3].main_container();
    assert_eq!(
        [&second.spec.image, &second.spec.user],
        ["busybox:latest", ""]
    );
    assert!(second.host_config.unwrap().privileged);
    let [third] = stack.services[1].other_containers() else {
        panic!("{:?}", stack.services[1]);
    };
    assert_eq!(third.role, ContainerRole::Init);
    assert_eq!(third.container_spec.dir, "/tmp");
}

#[test]
fn steps_that_cannot_run_as_written_are_refused() {
    for (keys, problem) in [
        (
            "pre_start: [{per_replica: true}, {command: b}]",
            "list it before",
        ),
        ("pre_start: [{image: UPPER}]", "services.a.pre_start[0]: "),
        (
            "pre_start: [{command: b}]\n  a-pre-start-1: {image: b}",
            "rename the service",
        ),
        (
            "pre_start: [{command: b}]\n    network_mode: service:b\n  b: {image: b}",
            "set this there",
        ),
    ] {
        let (services, findings) = load(&[("c.yml", format!("{SERVICE}{keys}"))], &[]);
        assert!(
            services.is_null() && findings.contains(problem),
            "{keys}: {findings}"
        );
    }
}
