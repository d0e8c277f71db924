//! What `swarmr deploy` makes of a project's mounts, and what it refuses.

use std::sync::atomic::{AtomicUsize, Ordering};

use swarmr_compose::Stack;
use swarmr_compose::application::{DataDirectory, LocalPaths};
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::{FileKind, SHIPPED_LABEL, target_in};

use super::application::{application, inspect, load, project, read, staging};
use super::{request, run_with_files};

const ROWS: &str = "rows-363ac22f";

fn file(mounts: &str, volumes: &str) -> String {
    format!("services: {{web: {{build: ., volumes: [{mounts}]}}}}\nvolumes: {{{volumes}}}")
}

fn mounting(mounts: &str, deployed: Vec<ServiceSpec>) -> Result<(Stack, String), String> {
    project(&file(mounts, ""), deployed)
}

fn services(mounts: &str, volumes: &str) -> Vec<ServiceSpec> {
    let (stack, _) = project(&file(mounts, volumes), Vec::new()).unwrap();
    stack.services
}

fn paths(stack: &Stack) -> String {
    let container = &stack.services[0].task_template.container_spec;
    let mounts = container
        .mounts
        .iter()
        .map(|mount| format!("{} {}", mount.kind.as_deref().unwrap(), mount.target));
    let files = container.written_files().map(|(kind, file)| {
        format!(
            "{} {} {:o}",
            kind.word(),
            target_in(file),
            file["File"]["Mode"].as_u64().unwrap()
        )
    });
    let mut all = Vec::from_iter(mounts.chain(files));
    all.sort();
    all.join(", ")
}

#[test]
fn local_mounts_are_replaced() {
    for (mounts, expected) in [
        ("./site.conf:/etc/site.conf", "secret /etc/site.conf 444"),
        ("/app/site.conf:/s:ro", "secret /s 444"),
        ("../shared/other.conf:/o", "secret /o 444"),
        (
            "{type: bind, source: start.sh, target: /s}",
            "secret /s 555",
        ),
        (
            "./conf:/c:ro",
            "config /c/sub/empty 444, secret /c/a$b.conf 444, secret /c/tls.key 444, tmpfs /c",
        ),
        (
            "./conf:/c, ./start.sh:/c/tls.key, /c/sub",
            "secret /c/a$b.conf 444, secret /c/tls.key 555, tmpfs /c, volume /c/sub",
        ),
        (
            "./kept:/var/lib/postgresql/data",
            "volume /var/lib/postgresql/data",
        ),
        ("./new:/out, ./new:/in:ro", "volume /in, volume /out"),
        ("'.:/code:ro'", ""),
        ("'.:/code:ro', /code/node_modules, /codes", "volume /codes"),
        (
            "/shared/other.conf:/o:ro, /app/rows:/data",
            "bind /data, bind /o",
        ),
    ] {
        let (stack, _) = mounting(mounts, Vec::new()).unwrap();
        assert_eq!(paths(&stack), expected);
        let mut shipped = stack.secrets.iter().chain(&stack.configs);
        assert!(shipped.all(|it| it.labels.contains_key(SHIPPED_LABEL)));
    }
}

#[test]
fn a_file_that_is_deployed_as_a_config_stays_one() {
    let mount = "./site.conf:/etc/site.conf";
    let mut deployed = services(mount, "");
    let container = &mut deployed[0].task_template.container_spec;
    let mut reference = container.secrets.remove(0);
    let name = format!("{}.2", FileKind::Secret.name_in(&reference).unwrap());
    FileKind::Config.set_name(&mut reference, &name);
    container.configs.push(reference);
    let (stack, _) = mounting(mount, deployed).unwrap();
    assert_eq!(paths(&stack), "config /etc/site.conf 444");
    assert!(stack.configs[0].labels.contains_key(SHIPPED_LABEL));
}

#[test]
fn an_environment_inherits_shipped_files_without_credentials() {
    let shared = "services: {web: {image: web, volumes: [./site.conf:/etc/site.conf]}}";
    let (stack, _) = staging(shared, "{}", &[]).unwrap();
    assert_eq!(stack.secrets[0].data.as_ref().unwrap().0, "site");
}

#[test]
fn missing_files_and_databases_are_refused() {
    for mount in [
        "./typo.conf:/a",
        "./typo:/a:ro",
        "./typo:/etc/a.conf",
        "./Cadyfile:/etc/Caddyfile",
        "./db.sqlite3:/db",
    ] {
        let error = mounting(mount, Vec::new()).unwrap_err();
        assert!(
            error.contains("c.yml:1: services.web.volumes: cannot ship ./"),
            "{error}"
        );
    }
}

#[test]
fn missing_directory_in_etc_is_empty() {
    let mounts = "./ssl:/etc/ssl, ./site.conf:/etc/ssl/site";
    let (first, warnings) = mounting(mounts, Vec::new()).unwrap();
    assert_eq!(paths(&first), "secret /etc/ssl/site 444, tmpfs /etc/ssl");
    assert!(warnings.contains("./ssl does not exist"), "{warnings}");
    assert_eq!(mounting(mounts, first.services.clone()).unwrap().0, first);
}

#[test]
fn one_refusal_lists_every_open_decision() {
    let mounts = "'.:/code', ./rows:/data, ./rows:/copy:ro, ./state:/config";
    let error = mounting(mounts, Vec::new()).unwrap_err();
    let errors = error.lines().filter(|line| line.starts_with("error"));
    assert_eq!(errors.count(), 3, "{error}");
    let declaration = format!("add \"{ROWS}: {{}}\" to the top-level");
    for advice in [
        "compose.override.yaml",
        "swarmr import",
        declaration.as_str(),
        "./state has files",
    ] {
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn a_data_directory_is_accepted_once_it_has_a_volume() {
    let declared = services("./rows:/data", &format!("{ROWS}: {{}}"));
    for mount in ["./rows:/data", "./rows:/other"] {
        let (stack, _) = mounting(mount, declared.clone()).unwrap();
        let source = &stack.services[0].mounts().next().unwrap().source;
        assert_eq!(*source, format!("s_{ROWS}"));
    }

    let mut importing = application(Vec::new());
    let request = request(&["c.yml"], &[]);
    let file = file("./rows:/data, ./kept:/logs", "");
    let files = [("c.yml", file.as_str())];
    let (found, _) = run_with_files(
        &request,
        |path| read(&files, path),
        |request, files| importing.data_directories(request, files),
    )
    .unwrap();
    let expected = DataDirectory {
        path: "./rows".to_owned(),
        volume: format!("s_{ROWS}"),
    };
    importing.existing_volumes.insert(expected.volume.clone());
    let error = load(&importing, request.clone(), &files).unwrap_err();
    assert!(error.contains("exists already"), "{error}");
    importing.is_import = true;
    assert_eq!(found.len(), 2);
    assert_eq!(found[0].path, "./kept");
    assert_eq!(found[1], expected);
    load(&importing, request, &files).unwrap();
}

#[test]
fn a_directory_within_a_data_directory_is_part_of_its_volume() {
    for inner in ["./new/a/b:/in:ro", "./new/a/b:/in"] {
        let mounts = format!("./new:/data, {inner}");
        let deployed = services(&mounts, "");
        let at = |target| deployed[0].mounts().find(|it| it.target == target).unwrap();
        assert_eq!(at("/in").source, at("/data").source);
        assert_eq!(at("/in").sub_path(), Some("a/b"));
        assert_eq!(
            mounting(&mounts, deployed.clone()).unwrap().0.services,
            deployed
        );
    }
}

#[test]
fn a_directory_around_a_data_directory_is_not_shipped_with_its_old_files() {
    let error = mounting("./conf:/c:ro, ./conf/cache:/cache", Vec::new()).unwrap_err();
    assert!(
        error.contains("./conf/cache in it becomes a volume"),
        "{error}"
    );
    mounting("./conf:/c:ro, ./conf/cache:/c/cache", Vec::new()).unwrap();
}

#[test]
fn an_import_makes_nothing_read_only_unasked() {
    let mut importing = application(Vec::new());
    importing.is_import = true;
    for (mounts, is_refused) in [
        ("./site.conf:/app/db.json", true),
        ("./conf:/config", true),
        ("./conf:/config:ro, ./site.conf:/etc/site.conf", false),
    ] {
        let file = file(mounts, "");
        let error = load(&importing, request(&["c.yml"], &[]), &[("c.yml", &file)]).err();
        let advises = error.map(|error| error.contains("would become read-only"));
        assert_eq!(advises, is_refused.then_some(true), "{mounts}");
    }
}

#[test]
fn deployed_data_stays_in_the_directory_of_its_node() {
    let on_node = services("/srv/rows:/data", "");
    let (stack, _) = mounting("./rows:/data", on_node.clone()).unwrap();
    assert_eq!(stack.services, on_node);
}

#[test]
fn a_mount_does_not_leave_its_data_unconfirmed() {
    let volume = ("data:/data", "data: {}");
    let directory = ("/srv/a:/data", "");
    let subpath = "{type: volume, source: data, target: /data, volume: {subpath: a}}";
    let nfs = "data: {driver_opts: {type: nfs, device: ':/a'}}";
    let listing = Some("\"data: {}\" to the top-level");
    let label = Some("'io.swarmr.replaces:/data: \"s_data\"'");
    let directory_label = Some("'io.swarmr.replaces:/data: \"/srv/a\"'");
    for (before, after, advice) in [
        (volume, volume, None),
        (volume, ("new:/data", "new: {}"), listing),
        (volume, ("./new:/data", ""), listing),
        (volume, ("new:/data", "new: {}, data: {}"), None),
        (volume, ("new:/data", "new: {name: s_data}"), None),
        (volume, ("s_data:/data", "s_data: {external: true}"), None),
        (volume, ("data:/data", "data: {name: other}"), label),
        (volume, ("data:/data", "data: {external: true}"), label),
        (volume, ("data:/data", nfs), label),
        (volume, (subpath, "data: {}"), label),
        (volume, ("/srv/a:/data", "data: {}"), label),
        (directory, volume, directory_label),
        (directory, ("/srv/b:/data", ""), directory_label),
        (("/srv/a:/data:ro", ""), ("/srv/b:/data:ro", ""), None),
    ] {
        let deployed = services(before.0, before.1);
        let file = file(after.0, after.1);
        let error = project(&file, deployed.clone()).err();
        let advises = error.as_ref().map(|it| it.contains(advice.unwrap_or("")));
        assert_eq!(advises, advice.map(|_| true), "{file}\n{error:?}");
        if let Some(line) = advice.and_then(|it| it.strip_prefix('\'')?.strip_suffix('\'')) {
            let labels = format!("build: ., deploy: {{labels: {{{line}}}}},");
            project(&file.replace("build: .,", &labels), deployed).unwrap();
        }
    }
}

#[test]
fn a_namespace_is_no_other_volume() {
    let file = file("data:/data", "data: {name: rows}");
    let mut deployed = project(&file, Vec::new()).unwrap().0.services;
    deployed[0].qualify_references("team", &[]);
    let mut scoped = application(deployed);
    "team".clone_into(&mut scoped.namespace);
    load(&scoped, request(&["c.yml"], &[]), &[("c.yml", &file)]).unwrap();
}

#[test]
fn directories_of_the_node_are_declared() {
    let long =
        |pin: &str| format!("{{type: bind, source: /srv/a, target: /a, x-swarmr: {{{pin}}}}}");
    for (mounts, expected) in [
        ("/srv/a:/a".to_owned(), "create=true"),
        (
            "/srv/a:/a, /srv/a/b:/b:ro".to_owned(),
            "create=true create=true",
        ),
        ("/srv/a:/a:ro".to_owned(), ""),
        ("/app/rows:/a".to_owned(), "create=false"),
        ("/var/run/docker.sock:/a, /etc/localtime:/b".to_owned(), ""),
        (long(""), "create=false"),
        (long("pin: false"), "create=false,pin=false"),
        (long("pin: true"), "create=false,pin=true"),
    ] {
        let spec = services(&mounts, "").remove(0);
        let declared = spec.mounts().filter_map(|mount| spec.host_directory(mount));
        let declared = Vec::from_iter(declared.map(|it| it.to_string()));
        assert_eq!(declared.join(" "), expected, "{mounts}");
    }
}

#[test]
fn a_directory_that_many_services_mount_is_read_and_held_once() {
    static READS: AtomicUsize = AtomicUsize::new(0);
    let mut application = application(Vec::new());
    application.local_paths = LocalPaths::new(|path, project| {
        READS.fetch_add(1, Ordering::Relaxed);
        inspect(path, project)
    });
    let service = |number| format!("s{number}: {{image: a, volumes: ['./conf:/c:ro']}}");
    let services = Vec::from_iter((0..20).map(service)).join(", ");
    let file = format!("services: {{{services}}}");
    let read_other = |path: &str| {
        assert!(!path.starts_with("/app/conf"), "{path} is read again");
        read(&[("c.yml", &file)], path)
    };
    let ((stack, _), _) =
        run_with_files(&request(&["c.yml"], &[]), read_other, |request, files| {
            application.convert(request, files)
        })
        .unwrap();
    assert_eq!(READS.load(Ordering::Relaxed), 1);
    let local = application.local_paths.inspect("/app/conf", "/app");
    assert_eq!(stack.secrets.len(), 2);
    for secret in &stack.secrets {
        let address = secret.data.as_ref().unwrap().0.as_ptr();
        assert!(
            local
                .files()
                .iter()
                .any(|file| file.content.0.as_ptr() == address)
        );
    }
}
