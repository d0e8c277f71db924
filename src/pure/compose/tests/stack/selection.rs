//! Deployments of some of a stack's services.

use swarmr_compose::{Content, Deployed, Stack, convert_again, record_selection};
use swarmr_spec::ServiceSpec;
use swarmr_spec::release::{ReleaseFile, ReleaseSource};

use super::routes::convert;
use super::{request, run_with_files};

const FILE: &str = "
services:
  db: {image: 'db:1', secrets: [root, key], networks: [default, backup]}
  schema: {image: 'app:1', depends_on: [db]}
  migrate: {image: 'app:1', depends_on: {schema: {condition: service_completed_successfully}}}
  web: {image: 'app:1', secrets: [key], depends_on: {migrate: {condition: service_completed_successfully}}}
  front: {image: 'front:1', depends_on: [web]}
  tunnel: {image: 'tunnel:1', network_mode: 'service:front'}
  debug: {image: 'app:1', profiles: [debug]}
networks: {backup: {}}
secrets: {root: {content: a}, key: {content: b}}
";

fn select(name: &str, deployed: &[ServiceSpec]) -> Result<Stack, String> {
    let mut stack = convert(&[FILE]);
    stack.select(&[name.to_owned()], deployed).map(|()| stack)
}

fn names(stack: &Stack) -> Vec<&str> {
    stack
        .services
        .iter()
        .map(|spec| spec.name.as_str())
        .collect()
}

#[test]
fn a_service_brings_its_jobs_and_the_dependencies_that_are_missing() {
    let all = convert(&[FILE]).services;
    let stack = select("web", &all).unwrap();
    assert_eq!(names(&stack), ["s_schema", "s_migrate", "s_web"]);
    assert_eq!(stack.disabled_services, ["s_debug", "s_db", "s_front"]);
    assert_eq!(
        Vec::from_iter(stack.secrets.iter().map(|it| &it.name)),
        ["s_key"]
    );
    assert_eq!(stack.networks.len(), 1);
    let first = select("web", &[]).unwrap();
    assert_eq!(names(&first), ["s_db", "s_schema", "s_migrate", "s_web"]);
    assert_eq!(names(&select("tunnel", &all).unwrap()), ["s_front"]);
}

#[test]
fn a_name_that_cannot_be_deployed_is_an_error() {
    let unknown = select("wbe", &[]).unwrap_err();
    assert!(
        unknown.ends_with("expected one of db, front, migrate, schema, web"),
        "{unknown}"
    );
    assert!(select("debug", &[]).unwrap_err().contains("--profile"));
}

#[test]
fn the_files_of_the_release_select_the_same_services() {
    let file = ReleaseFile {
        path: "c.yml".to_owned(),
        content: FILE.to_owned(),
        included: false,
    };
    let mut source = ReleaseSource {
        files: vec![file],
        ..ReleaseSource::default()
    };
    record_selection(&mut source, &["front".to_owned()]);
    let read = |path: &str| {
        let file = source.files.iter().find(|file| file.path == path);
        file.map_or(Content::Missing, |file| {
            Content::Bytes(file.content.clone().into_bytes())
        })
    };
    let deployed = Deployed {
        services: convert(&[FILE]).services,
        ..Deployed::default()
    };
    let paths = Vec::from_iter(source.files.iter().map(|file| file.path.as_str()));
    let (again, _) = run_with_files(&request(&paths, &[]), read, |request, files| {
        convert_again(request, files, &deployed)
    })
    .unwrap();
    assert_eq!(names(&again.stack), ["s_front"]);
}
