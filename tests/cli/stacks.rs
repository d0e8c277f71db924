//! `swarmr stack` against canned answers.

use serde_json::{Value, json};

use super::canned::{Canned, run_with};

fn file(text: &str) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("c.yml");
    std::fs::write(&path, text).unwrap();
    (folder, path.display().to_string())
}

const APPLY: &str = "POST /swarmr/v1/stacks/s/apply";

/// A daemon whose plan for the stack `s` creates these objects, given by kind and name.
fn planning(created: &[(&str, &str)]) -> Canned {
    let changes = created
        .iter()
        .map(|(kind, name)| json!({"Action": "create", "Kind": kind, "Name": name}));
    let plan = json!({"Changes": Vec::from_iter(changes), "Digest": "planned"});
    Canned::with_json(&[
        ("GET /services", json!([])),
        ("GET /networks", json!([])),
        (
            "GET /swarmr/v1/stacks/s",
            json!({"Newest": {"Release": 4, "Status": "succeeded"}}),
        ),
        ("POST /swarmr/v1/stacks/s/plan", plan),
        (APPLY, json!({"Release": 5})),
    ])
}

#[test]
fn files_are_checked_and_printed_without_a_daemon() {
    let (folder, path) =
        file("services:\n  web:\n    image: web:${TAG:-1}\n    ports: ['80:80']\n");
    let missing_socket = folder.path().join("no.sock");
    let result = run_with(&missing_socket, &["stack", "config", "-c", &path]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert!(
        result.stdout.contains("image: web:1\n"),
        "{}",
        result.stdout
    );
    let result = run_with(
        &missing_socket,
        &["stack", "config", "--skip-interpolation", "-c", &path],
    );
    assert!(result.stdout.contains("web:${TAG:-1}"), "{}", result.stdout);

    let (_folder, path) =
        file("services:\n  web:\n    image: web:1\n    expose: [80]\n    imagge: a\n");
    let result = run_with(&missing_socket, &["stack", "deploy", "-c", &path, "s"]);
    assert_eq!(result.code, 2, "{}", result.stderr);
    let warning = format!("warning: {path}:4: ignored in a cluster: expose");
    let error =
        format!("swarmr: {path}:5: services.web.imagge: unknown key; did you mean image?\n");
    assert!(
        result.stderr.starts_with(&warning) && result.stderr.ends_with(&error),
        "{}",
        result.stderr
    );
    let result = run_with(&missing_socket, &["stack", "config", "-c", "/nowhere.yml"]);
    assert!(
        result.stderr.contains("file /nowhere.yml does not exist"),
        "{}",
        result.stderr
    );
}

#[test]
fn a_deployment_applies_the_plan_that_it_prints() {
    let (_folder, path) =
        file("services: {web: {image: 'web:1', secrets: [key]}}\nsecrets: {key: {content: new}}\n");
    let daemon = planning(&[
        ("network", "s_default"),
        ("secret", "s_key.2"),
        ("service", "s_web"),
    ]);
    let result = daemon.run(&["stack", "deploy", "-d", "-c", &path, "s"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(
        result.stdout,
        "Creating network s_default\nCreating secret s_key.2\nCreating service s_web\n"
    );
    let request = daemon.sent(APPLY);
    assert_eq!(request["Options"]["PlanDigest"], "planned");
    assert_eq!(request["Options"]["After"], 4);
    let stack = &request["Stack"];
    assert_eq!(stack["Networks"][0]["Name"], "s_default");
    assert_eq!(stack["Secrets"][0]["Name"], "s_key");
    assert_eq!(stack["Secrets"][0]["Data"], "bmV3");
    let service = &stack["Services"][0];
    assert_eq!(
        service["TaskTemplate"]["ContainerSpec"]["Secrets"],
        json!([{"SecretID": "", "SecretName": "s_key",
            "File": {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o444}}])
    );
}

#[test]
fn files_of_a_release_are_printed_without_control_characters() {
    let files = json!([
        {"Path": "compose.yml", "Content": "a:\t\u{1b}[2J\n"},
        {"Path": "/app/db.yml", "Content": "b: 1", "Included": true},
    ]);
    let release = json!({"Release": 2, "Source": {"Files": files}});
    let daemon = Canned::with_json(&[("GET /swarmr/v1/stacks/s/releases/2", release)]);
    let printed = daemon.run_line("stack history s 2").stdout;
    assert!(printed.starts_with("--- # compose.yml\na:\t"), "{printed}");
    assert!(
        printed.ends_with("[2J\n--- # /app/db.yml\nb: 1\n"),
        "{printed}"
    );
    assert!(!printed.contains('\u{1b}'), "{printed}");
}

#[test]
fn malicious_compose_files_are_rejected_with_a_location() {
    let mut bomb = "a0: &a0 [x,x,x,x,x,x,x,x,x]\n".to_owned();
    for level in 1..200 {
        let many = vec![format!("*a{}", level - 1); 9].join(",");
        bomb.push_str(&format!("a{level}: &a{level} [{many}]\n"));
    }
    for (text, expected_text) in [
        (bomb, "values"),
        (format!("services: {}", "[".repeat(10_000)), ":1: "),
        (" ".repeat(50 << 20), "larger than 16 MiB"),
    ] {
        let (folder, path) = file(&text);
        let result = run_with(
            &folder.path().join("no.sock"),
            &["stack", "config", "-c", &path],
        );
        assert_eq!(result.code, 2, "{}", result.stderr);
        let named = result.stderr.contains(&path);
        assert!(
            named && result.stderr.contains(expected_text),
            "{}",
            result.stderr
        );
    }
    let (folder, path) = file("services: {a: {image: a, container_name: b}, b: {image: b}}\n");
    let result = run_with(
        &folder.path().join("no.sock"),
        &["stack", "config", "-c", &path],
    );
    assert_eq!(result.code, 0, "{}", result.stderr);
    let output = "container_name: ignored";
    assert!(result.stderr.contains(output), "{}", result.stderr);
}

#[test]
fn compose_variables_select_the_files() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    let config = |variables: &[(&str, &str)]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_swarmr"));
        command
            .args(["stack", "config"])
            .current_dir(&folder)
            .env_clear();
        let output = command.envs(variables.iter().copied()).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    write("compose.yml", "services: {a: {image: a, user: 'u${U:-0}'}}");
    write("compose.override.yml", "services: {a: {tty: true}}");
    write("other.env", "U=1");
    let printed = config(&[("COMPOSE_ENV_FILES", "other.env")]);
    assert!(
        printed.contains("u1") && !printed.contains("tty"),
        "{printed}"
    );
    assert!(
        printed.contains("compose.override.yml is not loaded"),
        "{printed}"
    );

    write(".env", "COMPOSE_FILE=compose.yml;compose.override.yml");
    let printed = config(&[("COMPOSE_PATH_SEPARATOR", ";")]);
    assert!(
        printed.contains("tty: true") && !printed.contains("warning"),
        "{printed}"
    );

    write(
        ".env",
        &format!("{}U=last\n", "# padding\n".repeat(2 << 20)),
    );
    assert!(config(&[]).contains(".env: input is larger than 16 MiB"));
}

/// Runs `stack config` in a directory, with a pipe as its standard input.
fn config(directory: &std::path::Path, arguments: &[&str], input: &str) -> String {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    let mut child = Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .args(["stack", "config"])
        .args(arguments)
        .current_dir(directory)
        .env("COMPOSE_PROFILES", "shell")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_pipe_is_read_once() {
    let folder = tempfile::tempdir().unwrap();
    let text = "services:\n  a:\n    image: a\n";
    assert_eq!(config(folder.path(), &["-c", "-"], text), text);
    std::fs::write(
        folder.path().join("compose.yml"),
        "services: {a: {image: $IMAGE}}",
    )
    .unwrap();
    assert_eq!(
        config(folder.path(), &["--env-file", "/dev/stdin"], "IMAGE=a"),
        text
    );
}

#[test]
fn the_profile_flag_overrides_the_variable_and_a_directory_is_no_env_file() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join(".env")).unwrap();
    let text = "services: {a: {image: a, profiles: [flag]}, b: {image: b, profiles: [shell]}}";
    let printed = config(folder.path(), &["-c", "-", "--profile", "flag"], text);
    assert_eq!(printed, "services:\n  a:\n    image: a\n");
}

#[test]
fn each_service_gets_its_own_registry_credentials() {
    use base64::Engine as _;

    let (folder, path) = file(
        "services:\n  a: {image: a.test/app, volumes: ['data:/d:ro']}\n  \
         b: {image: b.test/app, volumes: ['data:/d']}\nvolumes: {data: {}}\n",
    );
    // The users are "a" and "b".
    let logins = json!({"auths": {"a.test": {"auth": "YTpw"}, "b.test": {"auth": "Yjpw"}}});
    std::fs::write(folder.path().join("config.json"), logins.to_string()).unwrap();
    let daemon = planning(&[("service", "s_b"), ("service", "s_a")]);
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .env_clear()
        .env("DOCKER_CONFIG", folder.path())
        .env("SWARMR_SOCKET", daemon.socket())
        .args("stack deploy -d --with-registry-auth --resolve-image never -c".split(' '))
        .args([&path, "s"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let request = daemon.sent(APPLY);
    let logins = request["Stack"]["RegistryAuth"].as_object().unwrap();
    let pairs: Vec<Value> = logins
        .iter()
        .map(|(service, login)| {
            let auth = base64::engine::general_purpose::URL_SAFE.decode(login.as_str().unwrap());
            let auth: Value = serde_json::from_slice(&auth.unwrap()).unwrap();
            json!([service, auth["username"]])
        })
        .collect();
    assert_eq!(pairs, [json!(["s_a", "a"]), json!(["s_b", "b"])]);
}
