//! The inputs that a release keeps, and changes of its variables.

use std::collections::BTreeMap;

use proptest::prelude::*;
use swarmr_compose::{
    Content, Deployed, KeptProject, Request, Stack, convert, release_inputs, release_source,
};

use super::application::application;
use super::{render_findings, request, run_with_files};

const FILE: &str = "\
services:
  web:
    image: web:1
    build: {context: ., secrets: [token]}
    env_file: web.env
    environment: {NAME: '${A}-${B}', URL: '${URL}'}
    secrets: [login]
secrets:
  login: {content: 'user:${PW}'}
  token: {environment: TOKEN}
";
const FILES: [(&str, &str); 3] = [
    ("c.yml", FILE),
    (
        ".env",
        "A=x-y\nPW=overridden\nPW=one\nURL=\"db://$PW\n@db\"\nUNUSED=private\n",
    ),
    ("web.env", "# Logging.\nexport LEVEL=info\nCOPY=$LEVEL\n"),
];

fn reader<'a>(files: &'a [(&str, &str)]) -> impl Fn(&str) -> Content + 'a {
    move |path| {
        let name = path.trim_start_matches("/app/");
        let file = files.iter().find(|(other, _)| *other == name);
        file.map_or(Content::Missing, |(_, text)| {
            Content::Bytes(text.as_bytes().to_vec())
        })
    }
}

fn released(project: KeptProject, stack: Stack) -> (KeptProject, Deployed) {
    let deployed = Deployed {
        files: project.files(),
        variables: Some(project.request().environment),
        services: stack.services,
        ..Deployed::default()
    };
    (project, deployed)
}

fn deploy(request: &Request, files: &[(&str, &str)]) -> Option<(KeptProject, Deployed)> {
    let (stack, _) = run_with_files(request, reader(files), convert).ok()?;
    let (inputs, _) = run_with_files(request, reader(files), release_inputs).ok()?;
    let (source, _) = run_with_files(request, reader(files), release_source).ok()?;
    let name = "s".to_owned();
    Some(released(
        KeptProject {
            name,
            source,
            inputs,
        },
        stack,
    ))
}

/// Deploys as `swarmr deploy` does.
fn deploy_project(file: &str, shell: &[(&str, &str)]) -> (KeptProject, Deployed) {
    let application = application(Vec::new());
    let loaded = run_with_files(
        &request(&["c.yml"], shell),
        reader(&[("c.yml", file)]),
        |request, files| application.convert(request, files),
    );
    let ((mut stack, source), _) = loaded.unwrap();
    let (name, inputs) = ("s".to_owned(), stack.inputs.take().unwrap());
    released(
        KeptProject {
            name,
            source,
            inputs,
        },
        stack,
    )
}

fn shop() -> (KeptProject, Deployed) {
    let shell = [("B", "z"), ("TOKEN", "private"), ("OTHER", "private")];
    deploy(&request(&["c.yml"], &shell), &FILES).unwrap()
}

fn change(
    (project, deployed): &(KeptProject, Deployed),
    name: &str,
    value: Option<&str>,
) -> Result<Stack, String> {
    let mut project = project.clone();
    project.set(&BTreeMap::from([(
        name.to_owned(),
        value.map(str::to_owned),
    )]))?;
    let converted = project.convert(deployed);
    Ok(converted.map_err(|it| render_findings(&it))?.0.stack)
}

fn environment(stack: &Stack, index: usize) -> String {
    stack.services[index]
        .task_template
        .container_spec
        .env
        .join(" ")
}

#[test]
fn only_what_was_used_is_kept() {
    let (project, _) = shop();
    let stored = serde_json::to_string(&project.inputs).unwrap();
    assert!(
        !stored.contains("private") && !stored.contains("overridden"),
        "{stored}"
    );
    let variables = project.variables();
    assert_eq!(
        Vec::from_iter(variables.keys()),
        ["A", "B", "COPY", "LEVEL", "PW", "URL"]
    );
    assert!(variables["PW"].is_secret && !variables["A"].is_secret);
}

#[test]
fn a_change_reaches_everything_that_is_made_of_the_variable() {
    let shop = shop();
    let stack = change(&shop, "B", Some("prod")).unwrap();
    assert_eq!(
        environment(&stack, 0),
        "COPY=info LEVEL=info NAME=x-y-prod URL=db://one\n@db"
    );
    assert!(stack.secrets.iter().all(|it| it.external));

    let stack = change(&shop, "PW", Some("t'w$o")).unwrap();
    assert!(environment(&stack, 0).ends_with("URL=db://t'w$o\n@db"));
    let login = stack
        .secrets
        .iter()
        .find(|it| it.name == "s_login")
        .unwrap();
    assert_eq!(login.data.as_ref().unwrap().0, "user:t'w$o");

    let stack = change(&shop, "LEVEL", Some("a #b")).unwrap();
    assert!(environment(&stack, 0).starts_with("COPY=a #b LEVEL=a #b "));
    let stack = change(&shop, "LEVEL", None).unwrap();
    assert!(environment(&stack, 0).starts_with("COPY= NAME="));

    for (name, expected) in [
        ("LEVLE", "no file of stack s"),
        ("A B", "invalid variable name"),
    ] {
        let error = change(&shop, name, Some("1")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_new_service_gets_the_kept_env_file() {
    let (mut project, deployed) = shop();
    let file = &mut project.source.files[0].content;
    *file = file.replace(
        "services:\n",
        "services:\n  worker: {image: 'web:2', env_file: web.env}\n",
    );
    let stack = project.convert(&deployed).unwrap().0.stack;
    let worker = stack.services.iter().position(|it| it.name == "s_worker");
    assert_eq!(environment(&stack, worker.unwrap()), "COPY=info LEVEL=info");
}

#[test]
fn a_setting_that_was_derived_from_the_old_value_refuses_the_change() {
    let file =
        "services: {db: {image: 'postgres:17', ports: ['${PORT}:5432'], environment: [LEVEL]}}";
    let database = deploy_project(file, &[("PORT", "5432"), ("LEVEL", "info")]);
    let error = change(&database, "PORT", Some("5433")).unwrap_err();
    assert!(
        error.contains("services.db.ports") && error.contains("old value"),
        "{error}"
    );
    let stack = change(&database, "LEVEL", Some("warn")).unwrap();
    assert_eq!(environment(&stack, 0), "LEVEL=warn");
}

const PROJECT: &str = "\
services:
  db:
    image: db:1
    expose: [5432]
    volumes: ['rows:/rows', 'files:/files']
    #db
  admin:
    image: admin:1
    volumes: [{type: bind, source: /srv/shared, target: /shared, x-swarmr: {pin: false}}]
    x-swarmr: {routes: [{host: admin.test, port: 8000, allow: [10.0.0.0/8]}]}
    #admin
volumes:
  rows: {}
  files: {name: 'files-${SET}'}
";

fn edit(
    (project, deployed): &(KeptProject, Deployed),
    from: &str,
    to: &str,
) -> Result<Stack, String> {
    let mut project = project.clone();
    let file = &mut project.source.files[0].content;
    *file = file.replace(from, to);
    let converted = project.convert(deployed);
    Ok(converted.map_err(|it| render_findings(&it))?.0.stack)
}

#[test]
fn the_edited_files_of_a_project_give_what_its_deployment_would() {
    let shell = [("SET", "1")];
    let project = deploy_project(PROJECT, &shell);
    for (from, to) in [
        ("#db", ""),
        ("#db", "ports: ['5432:5432']"),
        (
            "#admin",
            "\n  worker: {image: 'worker:1', volumes: ['/srv/spool:/spool']}",
        ),
    ] {
        let edited = edit(&project, from, to).unwrap().services;
        let (_, expected) = deploy_project(&PROJECT.replace(from, to), &shell);
        assert_eq!(edited, expected.services, "{to}");
    }
}

#[test]
fn an_edit_of_a_project_neither_leaves_data_behind_nor_bypasses_a_route() {
    let project = deploy_project(PROJECT, &[("SET", "1")]);
    for (result, expected) in [
        (
            edit(&project, "rows: {}", "rows: {name: other}"),
            "without its data in s_rows",
        ),
        (
            change(&project, "SET", Some("2")),
            "without its data in files-1",
        ),
        (
            edit(&project, "#admin", "ports: ['8000:8000']"),
            "bypass the protection",
        ),
        (
            edit(&project, "#admin", "restart: \"no\""),
            "make it in swarmr.generated.yaml too",
        ),
        (
            edit(&project, "#admin", "volumes_from: [db]"),
            "without those volumes",
        ),
    ] {
        let error = result.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn projects_differ_by_their_settings_and_values_but_not_by_their_comments() {
    let project = |service: &str, value: &str| {
        let file = format!("services:\n  web:\n    image: web\n    {service}\n");
        deploy_project(&file, &[("PW", value)]).0
    };
    let variable = project("environment: [PW]", "one");
    assert!(variable.says_the_same_as(&project("environment:\n      - PW # Login", "one")));
    assert!(!variable.says_the_same_as(&project("environment: [PW]", "two")));
    assert!(!variable.says_the_same_as(&project("environment: [PW=one]", "one")));
}

proptest! {
    #[test]
    fn kept_inputs_give_the_same_services(
        lines in prop::collection::vec("(export )?[A-C](=(x|\\$[A-C]|'\\$A\n'|\"y\\$B\"( C=z)?))?\n", 0..8),
        split in 0_usize..8,
    ) {
        let file = "services: {web: {image: web, env_file: web.env, command: ['a$A']}}";
        let (own, of_service) = lines.split_at(split.min(lines.len()));
        let (own, of_service) = (own.concat(), of_service.concat());
        let files = [("c.yml", file), (".env", own.as_str()), ("web.env", of_service.as_str())];
        let (project, deployed) = deploy(&request(&["c.yml"], &[("B", "shell")]), &files).unwrap();
        let stack = project.convert(&deployed).unwrap().0.stack;
        prop_assert_eq!(stack.services, deployed.services);
    }
}
