//! The plan by which a stack takes the place of a Docker Compose project.

use std::collections::BTreeMap;

use swarmr_compose::import::{ProjectPlan, ProjectSite, plan_project};
use swarmr_compose::{Stack, StackPullPolicy};
use swarmr_spec::NodeId;
use swarmr_spec::import::ComposeMountKind::{Anonymous, Bind, Image, Named};
use swarmr_spec::import::{ComposeContainer, ComposeMount, ComposeMountKind, ComposeProject};

use super::application::{application, load};
use super::request;

const NODE: NodeId = NodeId::from_bits(1);
const SHOP: &str = "
services:
  db: {image: db, restart: always, volumes: [./pg:/data]}
  web: {image: web, restart: always, depends_on: [db], volumes: [uploads:/uploads, /state]}
volumes: {uploads: {}}
";

fn stack(file: &str) -> Stack {
    let files = [("c.yml", file)];
    let loaded = load(&application(Vec::new()), request(&["c.yml"], &[]), &files);
    loaded.unwrap().0
}

fn container(
    service: &str,
    number: u64,
    mounts: &[(ComposeMountKind, &str, &str)],
) -> ComposeContainer {
    let mounts = mounts.iter().map(|(kind, source, target)| ComposeMount {
        kind: *kind,
        source: (*source).to_owned(),
        target: (*target).to_owned(),
        is_writable: true,
        other_writer: None,
    });
    ComposeContainer {
        id: format!("{service}{number}0123"),
        name: format!("s-{service}-{number}"),
        hostname: format!("{service}{number}"),
        service: service.to_owned(),
        number,
        is_running: true,
        mounts: mounts.collect(),
        ..ComposeContainer::default()
    }
}

fn project(containers: Vec<ComposeContainer>) -> ComposeProject {
    ComposeProject {
        containers,
        ..ComposeProject::default()
    }
}

fn shop() -> ComposeProject {
    let web = [
        (Named, "s_uploads", "/uploads"),
        (Anonymous, "a1", "/state"),
    ];
    project(vec![
        container("db", 1, &[(Bind, "/srv/s/pg", "/data")]),
        container("web", 1, &web),
    ])
}

fn site(project: &ComposeProject) -> ProjectSite<'_> {
    ProjectSite {
        project,
        node: NODE,
        directories: BTreeMap::new(),
        volumes: BTreeMap::new(),
        jobs: ["s_migrate".to_owned()].into(),
    }
}

fn volume_at(stack: &Stack, target: &str) -> String {
    let mut mounts = stack.services.iter().flat_map(|spec| spec.mounts());
    mounts
        .find(|it| it.target == target)
        .unwrap()
        .source
        .clone()
}

fn transfers(plan: &ProjectPlan) -> BTreeMap<&str, &str> {
    let transfers = plan.order.transfers.iter();
    transfers
        .map(|it| (it.source.as_str(), it.volume.as_str()))
        .collect()
}

#[test]
fn a_service_does_not_lose_replicas() {
    let project = project(vec![container("web", 1, &[]), container("web", 2, &[])]);
    let mut stack = stack("services: {web: {image: web}}");
    let refusals = plan_project(&mut stack, &site(&project)).unwrap_err();
    assert!(refusals[0].contains("deploy.replicas to 2"), "{refusals:?}");
}

#[test]
fn a_running_service_keeps_the_values_of_its_variables() {
    let file = "
services:
  web:
    image: web
    environment: ['MODE=${MODE:-dev}', 'FORMAT={{ level }}', 'SLOT={{.Task.Slot}}', NEW=1]
";
    let plan = |mode: &str, is_running: bool| {
        let mut web = container("web", 1, &[]);
        let others = [
            "FORMAT={{ level }}",
            "SLOT={{.Task.Slot}}",
            "BARE",
            "PATH=/bin",
        ];
        web.variables = Vec::from(others.map(str::to_owned));
        web.variables.push(format!("MODE={mode}"));
        web.is_running = is_running;
        plan_project(&mut stack(file), &site(&project(vec![web])))
    };
    plan("dev", true).unwrap();
    plan("prod", false).unwrap();
    let refusal = plan("prod", true).unwrap_err().join("\n");
    assert!(refusal.contains("give it: MODE;"), "{refusal}");
    assert!(!refusal.contains("prod") && !refusal.contains("dev"));
}

#[test]
fn a_service_does_not_follow_a_tag_that_has_moved() {
    let mut db = container("db", 1, &[]);
    db.image = "4af".to_owned();
    db.moved_tag = Some("docker.io/library/db".to_owned());
    let project = project(vec![db]);
    let mut same = stack("services: {db: {image: db}}");
    let refusals = plan_project(&mut same, &site(&project)).unwrap_err();
    assert!(refusals[0].contains("docker tag 4af "), "{refusals:?}");
    let mut other = stack("services: {db: {image: 'db:2'}}");
    plan_project(&mut other, &site(&project)).unwrap();
}

#[test]
fn nested_directories_are_copied_once() {
    let mut stack = stack(
        "services: {db: {image: db, volumes: [./pg:/data]}, web: {image: web, volumes: [./pg/a:/in]}}",
    );
    let volume = volume_at(&stack, "/data");
    let project = project(vec![
        container("db", 1, &[(Bind, "/srv/s/pg", "/data")]),
        container("web", 1, &[(Bind, "/srv/s/pg/a", "/in")]),
    ]);
    let mut site = site(&project);
    site.directories
        .insert(volume.clone(), "/srv/s/pg".to_owned());
    let plan = plan_project(&mut stack, &site).unwrap();
    assert_eq!(
        transfers(&plan),
        BTreeMap::from([("/srv/s/pg", volume.as_str())])
    );
}

#[test]
fn a_project_hands_over_its_data_and_stops_dependents_first() {
    let mut stack = stack(SHOP);
    let plan = plan_project(&mut stack, &site(&shop())).unwrap();
    assert_eq!(plan.order.stages, [["web10123"], ["db10123"]]);
    let copy = volume_at(&stack, "/data");
    let moved = volume_at(&stack, "/state").replace("{{.Task.Slot}}", "1");
    assert_eq!(
        transfers(&plan),
        BTreeMap::from([("/srv/s/pg", copy.as_str()), ("a1", moved.as_str())])
    );
    for volume in [copy.as_str(), moved.as_str(), "s_uploads"] {
        assert!(plan.bound.contains(volume), "{volume}");
    }
    assert!(stack.services.iter().all(|it| it.has_kept_hostnames()));
    assert_eq!(stack.pull_policy("db"), Some(StackPullPolicy::Missing));
}

#[test]
fn each_replica_keeps_its_images_volume_and_a_dropped_one_is_named() {
    let mut stack = stack("services: {q: {image: q, restart: always, deploy: {replicas: 2}}}");
    let first = [(Image, "a1", "/queues"), (Anonymous, "a0", "/modules")];
    let project = project(vec![
        container("q", 5, &[(Image, "a5", "/queues")]),
        container("q", 1, &first),
    ]);
    let plan = plan_project(&mut stack, &site(&project)).unwrap();
    let found = transfers(&plan);
    assert_eq!(found.len(), 2);
    assert!(found["a1"].ends_with("-1") && found["a5"].ends_with("-2"));
    assert!(plan.lines.iter().any(|it| it.contains("leave a0 behind")));
}

#[test]
fn a_host_directory_binds_its_service_to_the_projects_node() {
    let mut stack = stack("services: {db: {image: db, volumes: [/srv/pg:/data]}}");
    let project = project(vec![container("db", 1, &[(Bind, "/srv/pg", "/data")])]);
    let plan = plan_project(&mut stack, &site(&project)).unwrap();
    assert!(plan.order.transfers.is_empty());
    assert_eq!(stack.services[0].directory_node(), Some(NODE));
}

#[test]
fn a_project_that_was_taken_down_replaces_no_existing_volume() {
    let copy = volume_at(&stack(SHOP), "/data");
    let mut project = project(Vec::new());
    project.volumes.insert("s_uploads".to_owned());
    let mut site = site(&project);
    site.directories
        .insert(copy.clone(), "/srv/s/pg".to_owned());
    let plan = plan_project(&mut stack(SHOP), &site).unwrap();
    assert_eq!(transfers(&plan)["/srv/s/pg"], copy);
    assert!(plan.bound.contains("s_uploads"));

    site.volumes.insert(copy, Some(NODE));
    let refusals = plan_project(&mut stack(SHOP), &site).unwrap_err();
    assert!(refusals[0].contains("may be newer"), "{refusals:?}");
}

#[test]
fn a_running_project_is_copied_again() {
    let project = shop();
    let mut site = site(&project);
    site.volumes
        .insert(volume_at(&stack(SHOP), "/data"), Some(NODE));
    plan_project(&mut stack(SHOP), &site).unwrap();
}

#[test]
fn a_finished_job_runs_again() {
    let mut job = container("migrate", 1, &[]);
    job.is_running = false;
    let mut stack = stack("services: {migrate: {image: m, restart: \"no\"}}");
    let plan = plan_project(&mut stack, &site(&project(vec![job]))).unwrap();
    assert!(plan.lines[0].starts_with("run job migrate again"));
}

#[test]
fn one_refusal_lists_all_that_would_be_lost_or_collide() {
    let file = "
services:
  db: {image: db, restart: always, volumes: [rows:/data, /srv/new:/files]}
  migrate: {image: m, restart: \"no\"}
volumes: {rows: {}}
networks: {default: {ipam: {config: [{subnet: 172.30.0.0/24}]}}}
";
    let mounts = [
        (Named, "s_rows", "/data"),
        (Named, "s_wal", "/wal"),
        (Bind, "/srv/old", "/files"),
    ];
    let mut db = container("db", 1, &mounts);
    db.mounts[0].other_writer = Some("backup".to_owned());
    let others = ["migrate", "debug"].map(|service| container(service, 1, &[]));
    let mut project = project([db].into_iter().chain(others).collect());
    project
        .subnets
        .insert("172.30.0.0/16".to_owned(), "s_default".to_owned());
    let mut site = site(&project);
    site.volumes
        .insert("s_rows".to_owned(), Some(NodeId::from_bits(2)));
    let refusals = plan_project(&mut stack(file), &site).unwrap_err();
    let refusals = refusals.join("\n");
    for reason in [
        "name: s_wal",
        "in /srv/old",
        "container backup writes to s_rows",
        "job migrate is running",
        "docker stop s-debug-1",
        "172.30.0.0/16",
        "bound to another node",
    ] {
        assert!(refusals.contains(reason), "{reason}: {refusals}");
    }
}
