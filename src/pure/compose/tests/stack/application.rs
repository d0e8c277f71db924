//! The defaults of `swarmr deploy`: environments, and the settings of services.

use swarmr_compose::application::{
    Application, Environment, LocalFile, LocalPath, LocalPaths, outline,
};
use swarmr_compose::{Content, IndexedServices, Request, Stack, convert};
use swarmr_spec::ServiceSpec;
use swarmr_spec::config::Payload;

use super::{render_findings, request, run_with_files};

const LOCAL: [(&str, &str); 10] = [
    ("/app/site.conf", "site"),
    ("/app/start.sh", "#!/bin/sh"),
    ("/app/conf/a$b.conf", "a"),
    ("/app/conf/sub/empty", ""),
    ("/app/conf/tls.key", "key"),
    ("/app/rows/PG_VERSION", "17"),
    ("/app/kept/.gitkeep", ""),
    ("/app/state/home.db", "SQLite\0"),
    ("/app/db.sqlite3", "SQLite\0"),
    ("/shared/other.conf", "other"),
];

pub(super) fn inspect(source: &str, _: &str) -> LocalPath {
    let files = LOCAL.iter().filter_map(|(path, content)| {
        Some(LocalFile {
            suffix: path.strip_prefix(source)?.to_owned(),
            content: Payload(content.as_bytes().to_vec().into()),
            is_executable: path.ends_with(".sh"),
        })
    });
    match Vec::from_iter(files).as_slice() {
        [] => LocalPath::Missing,
        [file] if file.suffix.is_empty() => LocalPath::File(file.clone()),
        files => LocalPath::Directory(files.into()),
    }
}

pub(super) fn read(files: &[(&str, &str)], path: &str) -> Content {
    let found = files.iter().chain(&LOCAL).find(|(name, _)| *name == path);
    found.map_or(Content::Missing, |(_, text)| {
        Content::Bytes(text.as_bytes().to_vec())
    })
}

/// Also checks that the files of the release give the same stack without these defaults.
pub(super) fn load(
    application: &Application,
    mut request: Request,
    files: &[(&str, &str)],
) -> Result<(Stack, String), String> {
    let loaded = run_with_files(
        &request,
        |path| read(files, path),
        |request, files| application.convert(request, files),
    );
    let ((stack, source), warnings) = loaded.map_err(|findings| render_findings(&findings))?;
    request.files = source.files.iter().map(|file| file.path.clone()).collect();
    let mut kept = files.to_vec();
    kept.extend(
        source
            .files
            .iter()
            .map(|file| (file.path.as_str(), file.content.as_str())),
    );
    let (mut again, _) = run_with_files(&request, |path| read(&kept, path), convert).unwrap();
    again.inputs.clone_from(&stack.inputs);
    assert_eq!(again, stack, "{:?}", source.files);
    Ok((stack, render_findings(&warnings)))
}

pub(super) fn application(deployed: Vec<ServiceSpec>) -> Application {
    Application {
        local_paths: LocalPaths::new(inspect),
        deployed: IndexedServices::new(deployed),
        environment: None,
        existing_volumes: Default::default(),
        is_import: false,
        namespace: String::new(),
    }
}

pub(super) fn project(file: &str, deployed: Vec<ServiceSpec>) -> Result<(Stack, String), String> {
    load(
        &application(deployed),
        request(&["c.yml"], &[]),
        &[("c.yml", file)],
    )
}

#[test]
fn variables_of_a_missing_optional_env_file_are_missed() {
    let old = "services: {web: {image: web, env_file: [{path: web.env, required: false}], environment: {OLD: a}}}";
    let new = old.replace("OLD", "NEW");
    let request = request(&["c.yml"], &[]);
    for (env_file, expected) in [("/app/web.env", vec!["SMTP"]), ("/app/unused", Vec::new())] {
        let mut application = application(Vec::new());
        let ((first, previous), _) = run_with_files(
            &request,
            |path| read(&[("c.yml", old), (env_file, "SMTP=a")], path),
            |request, files| application.convert(request, files),
        )
        .unwrap();
        application.deployed = IndexedServices::new(first.services);
        let checkout = [("c.yml", new.as_str())];
        let (next, _) = load(&application, request.clone(), &checkout).unwrap();
        let (lost, _) = run_with_files(
            &request,
            |path| read(&checkout, path),
            |request, files| application.lost_env_files(request, files, &next, &previous),
        )
        .unwrap();
        assert_eq!(Vec::from_iter(lost.into_values().flatten()), expected);
    }
}

#[test]
fn values_that_a_missing_optional_env_file_overrode_are_missed() {
    let file =
        "services: {web: {image: web, env_file: [base.env, {path: local.env, required: false}]}}";
    let request = request(&["c.yml"], &[]);
    let mut elsewhere = request.clone();
    elsewhere.folder.path = "/ci".to_owned();
    // Without content in the optional file, the other file has simply been edited.
    for (local, expected) in [("KEY=real", vec!["KEY"]), ("", Vec::new())] {
        let mut application = application(Vec::new());
        let checkout = [
            ("c.yml", file),
            ("/app/base.env", "KEY=first\nSAME=a"),
            ("/app/local.env", local),
        ];
        let ((first, previous), _) = run_with_files(
            &request,
            |path| read(&checkout, path),
            |request, files| application.convert(request, files),
        )
        .unwrap();
        application.deployed = IndexedServices::new(first.services);
        let checkout = [("c.yml", file), ("/ci/base.env", "KEY=second\nSAME=a")];
        let (next, _) = load(&application, elsewhere.clone(), &checkout).unwrap();
        let (lost, _) = run_with_files(
            &elsewhere,
            |path| read(&checkout, path),
            |request, files| application.lost_env_files(request, files, &next, &previous),
        )
        .unwrap();
        assert_eq!(Vec::from_iter(lost.into_values().flatten()), expected);
    }
}

fn deploying(services: &str, volume: &str, deployed: Vec<ServiceSpec>) -> Vec<ServiceSpec> {
    let application = application(deployed);
    let file = format!("services: {{{services}}}\nvolumes:\n  files: {volume}\n");
    let (stack, _) = load(&application, request(&["c.yml"], &[]), &[("c.yml", &file)]).unwrap();
    stack.services
}

#[test]
fn replicas_share_one_copy_of_a_new_volume() {
    let web =
        |deploy: &str| format!("web: {{image: a, volumes: ['files:/f'], deploy: {{{deploy}}}}}");
    let pin = |services: &[ServiceSpec]| services[0].mounts().next().unwrap().pin();
    for (deploy, volume, expected) in [
        ("replicas: 2", "", Some(true)),
        ("replicas: 2", "{driver: local}", Some(true)),
        ("replicas: 2", "{x-swarmr: {pin: false}}", Some(false)),
        ("replicas: 2", "{external: true}", None),
        (
            "replicas: 2, placement: {max_replicas_per_node: 1}",
            "",
            None,
        ),
        ("replicas: 1", "", None),
        ("mode: global", "", None),
    ] {
        let first = deploying(&web(deploy), volume, Vec::new());
        assert_eq!(pin(&first), expected, "{deploy} {volume}");
        assert_eq!(deploying(&web(deploy), volume, first.clone()), first);
    }
    let spread = deploying(&web("mode: global"), "", Vec::new());
    assert_eq!(pin(&deploying(&web("replicas: 2"), "", spread)), None);
}

#[test]
fn servers_that_cannot_show_their_readiness_are_monitored_for_longer() {
    let waits = "image: a, depends_on: {migrate: {condition: service_completed_successfully}}";
    let monitor = |keys: &str, name: &str| {
        let services = format!("worker: {{{keys}}}, migrate: {{build: .}}");
        let specs = deploying(&services, "", Vec::new());
        let spec = specs.iter().find(|spec| spec.name == name).unwrap();
        spec.update_policy().monitor.to_std().as_secs()
    };
    for (keys, seconds) in [
        ("build: .", 20),
        (waits, 20),
        ("image: redis", 20),
        ("image: a, healthcheck: {disable: true}", 20),
        ("image: a, deploy: {update_config: {parallelism: 2}}", 20),
        ("image: a, restart: 'no'", 5),
        ("image: a, expose: ['80']", 5),
        ("build: ., healthcheck: {test: check}", 5),
        ("build: ., x-swarmr: {routes: [a.test=80]}", 5),
        ("build: ., deploy: {update_config: {monitor: 1s}}", 1),
    ] {
        assert_eq!(monitor(keys, "s_worker"), seconds, "{keys}");
    }
    assert_eq!(monitor(waits, "s_migrate"), 5);
}

#[test]
fn without_restart_only_a_server_with_clients_runs_again_after_an_exit_with_0() {
    use swarmr_spec::policy::RestartCondition::{Any, None as Never, OnFailure};

    let deploy = |keys: &str, deployed| deploying(&format!("a: {{image: a{keys}}}"), "", deployed);
    let condition = |specs: &[ServiceSpec]| {
        let policy = specs[0].task_template.restart_policy.as_ref();
        policy.map(|it| it.condition())
    };
    for (keys, expected) in [
        ("", OnFailure),
        (", healthcheck: {test: check}", OnFailure),
        (", ports: ['80:80']", Any),
        (", x-swarmr: {routes: [a.test=80]}", Any),
        (", restart: always", Any),
        (", x-swarmr: {kind: job}", Never),
    ] {
        let first = deploy(keys, Vec::new());
        assert_eq!(condition(&first), Some(expected), "{keys}");
        assert_eq!(deploy(keys, first.clone()), first);
    }
    let mut earlier = deploy("", Vec::new());
    earlier[0].task_template.restart_policy = None;
    assert_eq!(condition(&deploy("", earlier)), None);
}

pub(super) fn staging(
    shared: &str,
    own: &str,
    others: &[(&str, &str)],
) -> Result<(Stack, String), String> {
    let mut production = request(&["c.yml"], &[]);
    production.env_files = vec!["/app/.env".to_owned()];
    let mut request = request(&["c.yml", "c.staging.yml"], &[]);
    request.name = "s-staging".to_owned();
    request.env_files = vec!["/app/.env".to_owned(), "/app/.env.staging".to_owned()];
    let environment = Environment {
        suffixes: vec!["staging".to_owned()],
        compose_file: "c.staging.yml".to_owned(),
        production,
        production_services: Vec::new(),
    };
    let application = Application {
        environment: Some(environment),
        ..application(Vec::new())
    };
    let mut files = others.to_vec();
    files.extend([
        ("c.yml", shared),
        ("c.staging.yml", own),
        ("/app/.env", ""),
        ("/app/.env.staging", ""),
    ]);
    load(&application, request, &files)
}

const NAMED: &str = "
services:
  web:
    image: web
    ports: ['80:8000']
    volumes: [rows:/rows, media:/media]
    secrets: [key]
    deploy: {labels: {swarmr.route: www.shop.test=8000}}
    x-swarmr: {routes: [shop.test=8000]}
volumes: {rows: {name: rows}, media: {external: true}}
networks: {default: {name: shop}}
secrets: {key: {external: true}}
";

fn names(stack: &Stack) -> String {
    let web = &stack.services[0];
    let mut names = Vec::from_iter(web.routes().iter().map(|route| route.host()));
    names.extend(
        web.ports()
            .iter()
            .map(|port| port.published_port.to_string()),
    );
    names.extend(web.mounts().map(|mount| mount.source.clone()));
    names.extend([
        stack.networks[0].spec.name.clone(),
        stack.secrets[0].name.clone(),
    ]);
    names.join(" ")
}

#[test]
fn an_environment_inherits_no_host_port_or_name() {
    let (stack, warnings) = staging(NAMED, "{}", &[]).unwrap();
    assert_eq!(
        names(&stack),
        "0 s-staging_rows s-staging_media s-staging_default s-staging_key"
    );
    assert_eq!(warnings.matches("is production's").count(), 6, "{warnings}");
}

#[test]
fn the_file_of_an_environment_replaces_or_shares() {
    let own = "services: {web: {ports: ['81:8000'], x-swarmr: {routes: [staging.test=8000]}}}\n\
               volumes: {media: {external: true}}\nsecrets: {key: {content: own}}";
    let (stack, _) = staging(NAMED, own, &[]).unwrap();
    assert_eq!(
        names(&stack),
        "staging.test 81 s-staging_rows media s-staging_default s-staging_key"
    );
    assert!(!stack.secrets[0].external);
}

#[test]
fn an_environment_inherits_no_credential_or_host_directory() {
    let files = [
        (
            "/app/.env",
            "DB_PASSWORD=p\nURL=postgres://u:p@db\nPLAIN=p\n",
        ),
        ("/app/key", "p"),
    ];
    for (service, secret, expected) in [
        ("env_file: .env", "external: true", "DB_PASSWORD, URL;"),
        ("command: $URL", "external: true", "URL;"),
        (
            "environment: [DB_PASSWORD]",
            "external: true",
            "DB_PASSWORD;",
        ),
        ("volumes: [/srv/rows:/rows]", "external: true", "/srv/rows"),
        (
            "volumes: [./conf:/etc/c]",
            "external: true",
            "./conf/tls.key.staging",
        ),
        ("secrets: [key]", "file: key", "./key.staging"),
        ("secrets: [key]", "content: p", "its content"),
        ("secrets: [key]", "environment: PLAIN", "PLAIN;"),
    ] {
        let shared =
            format!("services: {{web: {{image: web, {service}}}}}\nsecrets: {{key: {{{secret}}}}}");
        let findings = staging(&shared, "{}", &files).unwrap_err();
        assert!(
            findings
                .lines()
                .any(|line| line.starts_with("error") && line.contains(expected)),
            "{findings}"
        );
    }
}

#[test]
fn an_environment_reads_its_own_files() {
    let shared = "services: {web: {image: web, env_file: .env, secrets: [key]}}\nsecrets: {key: {file: key}}";
    let files = [
        ("/app/.env", "TOKEN=production\nTZ=UTC\n"),
        ("/app/.env.staging", "TOKEN=own\n"),
        ("/app/key.staging", "own"),
    ];
    let (stack, warnings) = staging(shared, "{}", &files).unwrap();
    assert_eq!(
        stack.services[0].task_template.container_spec.env,
        ["TOKEN=own", "TZ=UTC"]
    );
    assert_eq!(stack.secrets[0].data.as_ref().unwrap().0, "own");
    assert!(warnings.contains("production's values: TZ;"), "{warnings}");
}

#[test]
fn the_project_is_named_as_in_compose() {
    for (top, env_file, expected) in [
        ("", "", "myshop2"),
        ("name: named", "", "named"),
        ("name: named", "COMPOSE_PROJECT_NAME=set", "set"),
    ] {
        let mut request = request(&["c.yml"], &[]);
        request.name.clear();
        request.folder.path = "/_My Shop.2".to_owned();
        let file = format!("{top}\nservices: {{web: {{image: '${{TAG:?}}', profiles: [a]}}}}");
        let files = [("c.yml", file.as_str()), ("/_My Shop.2/.env", env_file)];
        let (found, _) = run_with_files(&request, |path| read(&files, path), outline).unwrap();
        assert_eq!(found.name, expected);
        assert!(found.services.contains("web"));
    }
}

#[test]
fn advice_names_keys() {
    for (keys, expected) in [
        ("x-swarmr: {schedule: {cron: '@daily'}}", "deploy.mode"),
        (
            "ports: ['80:80'], deploy: {endpoint_mode: dnsrr}",
            "deploy.endpoint_mode",
        ),
        (
            "x-swarmr: {readiness_probe: tcp=admin}",
            "x-swarmr.named_ports",
        ),
        (
            "x-swarmr: {autoscale: {max: 3, cpu_percent: 50}}",
            "deploy.resources.limits.cpus",
        ),
        ("pre_stop: [sleep=1m]", "stop_grace_period"),
    ] {
        let file = format!("services: {{web: {{image: web, {keys}}}}}");
        let (Ok((_, findings)) | Err(findings)) = staging(&file, "{}", &[]);
        assert!(
            findings.contains(expected) && !findings.contains("--"),
            "{findings}"
        );
    }
}

#[test]
fn servers_wait_for_their_exposed_ports_unless_the_file_says_otherwise() {
    let awaited = |keys: &str| {
        let specs = deploying(&format!("web: {{image: a, {keys}}}"), "", Vec::new());
        let web = &specs[0];
        web.readiness().map(|_| web.awaited_ports())
    };
    for (keys, expected) in [
        ("tty: true", Some(vec![])),
        (
            "expose: [90, 80-81/tcp, 53/udp, '']",
            Some(vec![80, 81, 90]),
        ),
        ("expose: ['1:90'], ports: ['81:80']", Some(vec![80, 90])),
        (
            "expose: [80], x-swarmr: {readiness: ignore-ports}",
            Some(vec![]),
        ),
        ("expose: [80], x-swarmr: {readiness: swarm}", None),
        ("expose: [80], deploy: {mode: replicated-job}", None),
    ] {
        assert_eq!(awaited(keys), expected, "{keys}");
    }
    let many = awaited("expose: [30000-40000, 21]").unwrap();
    assert_eq!((many[0], many.len()), (21, 256));
}

#[test]
fn a_server_is_updated_in_batches_unless_its_file_sets_a_pace() {
    for (keys, expected) in [
        ("deploy: {replicas: 9}", true),
        (
            "deploy: {update_config: {order: start-first, monitor: 1m}}",
            true,
        ),
        ("x-swarmr: {update: {progress_deadline: 2m}}", true),
        ("deploy: {update_config: {parallelism: 1}}", false),
        ("deploy: {update_config: {delay: 0s}}", false),
        ("deploy: {rollback_config: {parallelism: 1}}", false),
        ("x-swarmr: {update: {max_surge: 1}}", false),
        ("x-swarmr: {readiness: swarm}", false),
    ] {
        let specs = deploying(&format!("web: {{image: a, {keys}}}"), "", Vec::new());
        assert_eq!(specs[0].updates_in_batches(), expected, "{keys}");
    }
}

#[test]
fn the_responses_of_a_routed_server_count_unless_it_has_a_check() {
    for (keys, expected) in [
        ("x-swarmr: {routes: [a.test=80]}", true),
        ("deploy: {labels: {swarmr.route: a.test=80}}", true),
        (
            "x-swarmr: {routes: [a.test=80], readiness: ignore-errors}",
            false,
        ),
        (
            "x-swarmr: {routes: [a.test=80]}, healthcheck: {test: check}",
            false,
        ),
        ("ports: ['81:80']", false),
    ] {
        let specs = deploying(&format!("web: {{image: a, {keys}}}"), "", Vec::new());
        assert_eq!(specs[0].checks_responses(), expected, "{keys}");
    }
}
