//! Tests of `--namespace` and `--grant`.

use std::process::Command;

use serde_json::{Value, json};

use super::canned::{Canned, node};
use super::services::{SERVICE, service, task};

/// The ID of the service `web` of the default namespace. `team_web` has `SERVICE`.
const FOREIGN: &str = "aaaaaaaaaaaaaaaaaaaaaaaaa";

fn named(id: &str, name: &str) -> Value {
    let mut service = service(&Value::Null);
    service["ID"] = json!(id);
    service["Spec"]["Name"] = json!(name);
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "volume", "Source": "common", "Target": "/common"}]);
    service
}

fn daemon() -> Canned {
    let own = named(SERVICE, "team_web");
    let foreign = named(FOREIGN, "web");
    let mut foreign_task = task("running", "")[0].clone();
    foreign_task["ID"] = json!("b".repeat(25));
    foreign_task["ServiceID"] = json!(FOREIGN);
    let at = "2026-11-23T02:29:50Z";
    let secret = |name| json!({"ID": "s1", "Version": {"Index": 1}, "CreatedAt": at, "UpdatedAt": at, "Spec": {"Name": name}});
    let ann = json!({"Name": "ann", "Role": "operator", "Namespaces": {"team": "operator"}, "CreatedAt": at, "UpdatedAt": at});
    Canned::with_json(&[
        (
            "GET /swarmr/v1/namespaces",
            json!([{"Spec": {"Name": "default"}}, {"Spec": {"Name": "team", "SharedNetworks": ["edge"]}}]),
        ),
        ("GET /services/team_web", own.clone()),
        ("GET /services/c9p5", own.clone()),
        ("GET /services/web", foreign.clone()),
        ("GET /services/aaaa", foreign.clone()),
        // Without this, the key of the list would match.
        ("GET /services/", Value::Null),
        ("GET /services", json!([own, foreign])),
        ("GET /tasks", json!([task("running", "")[0], foreign_task])),
        ("GET /nodes", json!([node()])),
        ("GET /secrets", json!([secret("db"), secret("team_db")])),
        ("POST /services/", json!({"ID": SERVICE})),
        ("DELETE /services/", json!({})),
        ("DELETE /swarmr/v1/volumes/", json!({})),
        ("GET /swarmr/v1/users", json!([ann])),
        ("POST /swarmr/v1/users/", json!({})),
    ])
}

#[test]
fn lists_have_the_namespaces_objects_by_their_short_names() {
    let daemon = daemon();
    for (line, expected) in [
        ("service ls", "team_web\nweb\n"),
        ("-n team service ls", "web\n"),
        ("-n default service ls", "web\n"),
        ("ps", "team_web.1\nweb.1\n"),
        ("ps -n team", "web.1\n"),
        ("secret ls", "db\nteam_db\n"),
        ("secret ls --namespace team", "db\n"),
    ] {
        let output = daemon.output(&format!("{line} --format {{{{.Name}}}}"));
        assert_eq!(output, expected, "{line}");
    }
    assert_eq!(
        daemon.output("-n team service ls -q"),
        format!("{}\n", &SERVICE[..12])
    );
    assert_eq!(daemon.output("-n default ps -q"), "bbbbbbbbbbbb\n");
}

#[test]
fn names_and_ids_reach_only_the_namespaces_objects() {
    let daemon = daemon();
    for (line, request) in [
        ("-n team service rm web", "DELETE /services/team_web"),
        ("-n team service rm team_web", "DELETE /services/team_web"),
        ("-n team service rm c9p5", "DELETE /services/c9p5"),
        ("-n team service rm aaaa", "DELETE /services/team_aaaa"),
        ("-n default service rm web", "DELETE /services/web"),
        (
            "-n team volume rm data",
            "DELETE /swarmr/v1/volumes/team_data",
        ),
    ] {
        daemon.output(line);
        let received = daemon.received();
        let removal = received.iter().rfind(|it| it.line.starts_with("DELETE"));
        assert_eq!(removal.unwrap().line, request, "{line}");
    }
}

#[test]
fn a_wrong_namespace_changes_nothing() {
    let daemon = daemon();
    daemon.assert_fails("-n taem service create web:1", 3, "no such namespace: taem");
    daemon.assert_fails(
        "-n default service rm team_web",
        3,
        "belongs to namespace team",
    );
    daemon.assert_fails("-n default service rm c9p5", 3, "belongs to namespace team");
    daemon.assert_fails("-n team node drain h1", 2, "--namespace cannot be used");
    assert!(
        daemon
            .received()
            .iter()
            .all(|it| it.line.starts_with("GET "))
    );
}

#[test]
fn namespace_env_var_applies_only_to_namespaced_commands() {
    let daemon = daemon();
    let output = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_swarmr"));
        command.env("SWARMR_SOCKET", daemon.socket());
        command.env("SWARMR_NAMESPACE", "team");
        String::from_utf8(command.args(line.split(' ')).output().unwrap().stdout).unwrap()
    };
    assert_eq!(output("service ls -q"), format!("{}\n", &SERVICE[..12]));
    assert_eq!(output("-n default service ls -q"), "aaaaaaaaaaaa\n");
    assert_eq!(output("user ls -q"), "ann\n");
}

#[test]
fn a_new_service_and_its_references_are_qualified() {
    let daemon = daemon();
    daemon.output(
        "-n team service create -d --no-resolve-image --name api --network back --network edge --secret db \
         --mount src=data,dst=/data --depends-on web --env-secret PASSWORD=db --slot-volume state:/state \
         --sidecar log=log:1 --container-opt log:mount=src=logs,dst=/logs --container-opt log:secret=db api:1",
    );
    let sent = daemon.sent("POST /services/create");
    let main = "/TaskTemplate/ContainerSpec";
    let log = "/Swarmr/Containers/0/ContainerSpec";
    for (pointer, expected) in [
        ("/Name".to_owned(), "team_api"),
        ("/TaskTemplate/Networks/0/Target".to_owned(), "team_back"),
        ("/TaskTemplate/Networks/1/Target".to_owned(), "edge"),
        ("/Swarmr/DependsOn/0/Service".to_owned(), "team_web"),
        (
            "/Swarmr/Container/EnvFrom/0/From/Name".to_owned(),
            "team_db",
        ),
        (format!("{main}/Secrets/0/SecretName"), "team_db"),
        (format!("{main}/Secrets/0/File/Name"), "db"),
        (format!("{main}/Mounts/0/Source"), "team_data"),
        (
            format!("{main}/Mounts/1/Source"),
            "team_api-state-{{.Task.Slot}}",
        ),
        (format!("{log}/Mounts/0/Source"), "team_logs"),
        (format!("{log}/Secrets/0/SecretName"), "team_db"),
    ] {
        assert_eq!(sent.pointer(&pointer), Some(&json!(expected)), "{pointer}");
    }
    daemon.output("-n team service create -d --no-resolve-image api:1");
    let name = daemon.sent("POST /services/create")["Name"].to_string();
    assert!(name.starts_with("\"team_"), "{name}");
}

#[test]
fn an_update_qualifies_its_flags_and_keeps_the_other_references() {
    let daemon = daemon();
    daemon.output("-n team service update -d --mount-add src=data,dst=/data web");
    let sent = daemon.sent(&format!("POST /services/{SERVICE}/update"));
    let mounts = &sent["TaskTemplate"]["ContainerSpec"]["Mounts"];
    assert_eq!(mounts[0]["Source"], "common");
    assert_eq!(mounts[1]["Source"], "team_data");
}

#[test]
fn grants_limit_a_user_to_namespaces() {
    let daemon = daemon();
    for (flags, expected) in [
        (
            "--role viewer --grant a --grant b=operator",
            json!({"Role": "operator", "Namespaces": {"a": "viewer", "b": "operator"}}),
        ),
        (
            "--grant a=viewer",
            json!({"Role": "viewer", "Namespaces": {"a": "viewer"}}),
        ),
        (
            "--role viewer",
            json!({"Role": "viewer", "Namespaces": {"team": "viewer"}}),
        ),
        (
            "--role admin --cluster-wide",
            json!({"Role": "admin", "Namespaces": {}}),
        ),
    ] {
        daemon.output(&format!("user update {flags} ann"));
        assert_eq!(daemon.sent("POST"), expected, "{flags}");
    }
    assert_eq!(
        daemon.output("user ls --format {{.Role}}"),
        "team=operator\n"
    );
    for (line, expected_text) in [
        ("user update --role admin ann", "Add --cluster-wide."),
        ("user update --grant a ann", "--grant a has no role"),
        ("user update --grant a=root ann", "viewer or operator"),
        (
            "client create --role admin --grant a ci",
            "cannot be used with --grant",
        ),
        (
            "client create --grant a=viewer --grant a=operator ci",
            "twice",
        ),
        ("client create ci", "--role"),
        ("ui --grant a=admin", "viewer or operator"),
    ] {
        daemon.assert_fails(line, 2, expected_text);
    }
}
