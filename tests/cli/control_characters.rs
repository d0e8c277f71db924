//! Tests that text from the daemon cannot control a terminal or add lines, in any command.

use serde_json::{Value, json};

use super::against_api::swarmr;
use super::canned::{Canned, CliOutput, NODE};
use crate::api::harness::{Server, run};

/// Has a character of each kind that must be escaped.
const HOSTILE: &str = "X\u{1b}[2J\n\r\t\u{7}\u{7f}\u{9b}\u{2028}\u{202e}Z";
const ESCAPED: &str = r"X\u{1b}[2J\n\r\t\u{7}\u{7f}\u{9b}\u{2028}\u{202e}Z";
const AT: &str = "2026-11-23T02:29:50Z";

/// Adds the fields that all Docker objects have.
fn object(mut fields: Value) -> Value {
    fields["ID"] = NODE.into();
    fields["Version"] = json!({"Index": 1});
    fields["CreatedAt"] = AT.into();
    fields["UpdatedAt"] = AT.into();
    fields
}

fn service(text: &str) -> Value {
    let container = json!({
        "Image": text, "Command": [text], "Args": [text], "Env": [text], "Dir": text, "User": text,
        "Hostname": text, "CapabilityAdd": [text], "CapabilityDrop": [text],
        "Mounts": [{"Type": text, "Source": text, "Target": text}],
        "Configs": [{"ConfigName": text, "File": {"Name": text}}],
        "Healthcheck": {"Test": [text]},
    });
    let placement =
        json!({"Constraints": [text], "Preferences": [{"Spread": {"SpreadDescriptor": text}}]});
    object(json!({
        "Spec": {
            "Name": text, "Labels": {text: text, "com.docker.stack.namespace": text},
            "TaskTemplate": {
                "ContainerSpec": container, "Placement": placement, "Networks": [{"Target": text}],
                "LogDriver": {"Name": text, "Options": {text: text}},
            },
            "Mode": {"Replicated": {"Replicas": 1}},
        },
        "Endpoint": {"Spec": {}},
        "UpdateStatus": {"State": "paused", "Message": text},
        "JobStatus": {"Runs": [{"Run": 1, "State": "failed", "Cause": "request", "Message": text}]},
    }))
}

fn node(text: &str) -> Value {
    let engine = json!({
        "EngineVersion": text, "Labels": {text: text}, "Plugins": [{"Type": text, "Name": text}],
    });
    let tls = json!({
        "TrustRoot": format!("not PEM: {text}"), "CertIssuerSubject": text, "CertIssuerPublicKey": text,
    });
    object(json!({
        "Spec": {"Name": text, "Labels": {text: text}, "Role": "manager", "Availability": "drain"},
        "Description": {
            "Hostname": text, "Platform": {"OS": text, "Architecture": text}, "Engine": engine, "TLSInfo": tls,
        },
        "Status": {"State": "ready", "Addr": text, "Message": text},
        "ManagerStatus": {"Reachability": "reachable", "Addr": text},
        "Swarmr": {
            "Drain": {"Tasks": [{"Name": text, "Reason": text, "Blocked": true, "Volume": text}]},
            "Certificate": {"Trouble": text}, "Release": {"Version": text},
        },
    }))
}

/// Responses of Docker's endpoints, with `text` in every free-form field.
fn docker_responses(text: &str) -> Vec<(&'static str, Value)> {
    let task = object(json!({
        "Spec": {"ContainerSpec": {"Image": text}}, "ServiceID": NODE, "Slot": 1, "NodeID": NODE,
        "DesiredState": "running", "Status": {"Timestamp": AT, "State": "failed", "Err": text},
    }));
    let file = object(json!({"Spec": {"Name": text, "Labels": {text: text}}}));
    let network = json!({
        "Id": "n", "Name": text, "Created": AT, "Driver": text, "Scope": text, "Labels": {text: text},
    });
    let swarm = json!({
        "NodeID": NODE, "NodeAddr": text, "LocalNodeState": text, "Error": text, "Warnings": [text],
    });
    let version = json!({
        "Version": text, "ApiVersion": text, "MinAPIVersion": text, "Os": text, "Arch": text,
        "Components": [{"Name": text, "Version": text}],
    });
    let event =
        json!({"Type": text, "Action": text, "Actor": {"ID": text, "Attributes": {text: text}}});
    vec![
        ("GET /services", json!([service(text)])),
        ("GET /services/", service(text)),
        ("GET /nodes", json!([node(text)])),
        ("GET /nodes/", node(text)),
        ("POST /nodes/", json!({})),
        ("GET /tasks", json!([task])),
        ("GET /configs", json!([file])),
        ("GET /configs/", file.clone()),
        ("GET /secrets", json!([file])),
        ("GET /secrets/", file),
        ("GET /networks", json!([network])),
        ("POST /networks/prune", json!({"NetworksDeleted": [text]})),
        (
            "GET /info",
            json!({"Name": text, "Driver": text, "Swarm": swarm}),
        ),
        ("GET /version", version),
        ("GET /events", event),
        ("DELETE /", json!({})),
    ]
}

/// Responses of swarmr's own endpoints, with `text` in every free-form field.
fn own_responses(text: &str) -> Vec<(&'static str, Value)> {
    let errors = json!([{"Hostname": text, "Error": text}]);
    let host = json!({
        "id": "other", "hostname": text, "addr": text, "state": text, "availability": text, "tasks": 1,
    });
    let status = json!({
        "node": text, "role": "manager", "cluster": text, "has_quorum": false, "leader": text, "autopilot": text,
        "managers": [host], "workers": [host], "converging": [text], "warnings": [text],
        "problems": [{"what": text, "next": text}],
    });
    let load = json!({
        "Nodes": [{"ID": NODE, "Hostname": text, "At": AT}],
        "Services": [{"ID": NODE, "Name": text, "Tasks": 1}],
        "Tasks": [{"ID": NODE, "Name": text, "Service": text, "Node": text}],
        "Errors": errors,
    });
    let record = json!({
        "Number": 1, "At": AT, "Operation": NODE, "By": text, "From": text, "Manager": NODE, "Action": text,
        "ID": text, "Name": text, "Refused": text,
    });
    let copy =
        json!({"Node": text, "NodeID": NODE, "Status": "bound", "Driver": text, "Tasks": [text]});
    let waiting = json!({
        "Tasks": [text], "Image": text, "Reason": text, "Remedies": [text],
        "Nodes": [{"Node": text, "Obstacles": [{"Reason": text}]}],
    });
    let drift = json!({"At": AT, "Part": text, "What": text});
    let backend = json!({"TaskID": NODE, "Name": text, "Node": text, "Address": text, "Weight": 1});
    let target = json!({
        "ServiceID": NODE, "ServiceName": text, "Route": {"Host": text, "Port": 80}, "Backends": [backend],
    });
    let route = json!({
        "Host": "a.test", "Path": format!("/{text}"), "URL": text, "Targets": [target], "Problems": [text],
        "Certificate": {"Source": text, "State": "failing", "Error": text},
    });
    vec![
        ("GET /swarmr/v1/routes", json!([route])),
        ("GET /swarmr/v1/selector-services", json!([])),
        ("GET /swarmr/v1/network-policies", json!([])),
        (
            "GET /swarmr/v1/routes/ca",
            json!({"Certificate": text.replace('\n', r"\n")}),
        ),
        (
            "GET /swarmr/v1/users",
            json!([{"Name": text, "Role": "admin", "CreatedAt": AT, "UpdatedAt": AT}]),
        ),
        ("GET /swarmr/v1/status", status),
        ("GET /swarmr/v1/load", load),
        ("GET /swarmr/v1/audit", json!([record])),
        (
            "GET /swarmr/v1/audit/check",
            json!({"First": 1, "Last": 1, "Hash": text, "Problems": [text]}),
        ),
        (
            "GET /swarmr/v1/operations/",
            json!({"Outcome": "done", "Message": text}),
        ),
        (
            "GET /swarmr/v1/volumes",
            json!({"Volumes": [{"Name": text, "Copies": [copy]}], "Errors": errors}),
        ),
        (
            "GET /swarmr/v1/volumes/v/failover",
            json!({"Volumes": [text], "Services": [], "From": text, "To": text, "ToID": NODE, "SnapshotAt": AT, "Lost": 1}),
        ),
        (
            "GET /swarmr/v1/backup-destinations",
            json!([{"Name": text, "Location": text, "ClusterBackup": {"Error": text}}]),
        ),
        (
            "GET /swarmr/v1/volumes/v/backups",
            json!([{"ID": "1", "Destination": text, "Time": AT}]),
        ),
        (
            "GET /swarmr/v1/images",
            json!({"Images": [{"Name": text, "Nodes": [text]}], "Errors": errors}),
        ),
        (
            "DELETE /swarmr/v1/images/",
            json!({"Nodes": [text], "Errors": errors}),
        ),
        (
            "GET /swarmr/v1/registries",
            json!([{"Name": text, "Username": text}]),
        ),
        (
            "GET /swarmr/v1/webhooks",
            json!([{"Name": text, "Server": text, "Events": [text], "Trouble": text}]),
        ),
        (
            "GET /swarmr/v1/tokens",
            json!([{"ID": NODE, "Label": text, "Role": "worker", "Token": text, "CreatedAt": AT, "Used": 0}]),
        ),
        (
            "GET /swarmr/v1/clients",
            json!([{"ID": NODE, "Name": text, "Role": "admin", "CreatedAt": AT, "ExpiresAt": AT}]),
        ),
        (
            "GET /swarmr/v1/services/web/revisions",
            json!([{"Revision": 1, "CreatedAt": AT, "Cause": text, "Changes": [text]}]),
        ),
        (
            "GET /swarmr/v1/services/web/explain",
            json!({"Service": text, "Waiting": [waiting], "Rollout": [text], "Scaling": [text]}),
        ),
        (
            "POST /swarmr/v1/services/",
            json!({"Steps": [{"Action": text, "Task": text, "Image": text, "Node": text}], "Warnings": [text]}),
        ),
        (
            "POST /swarmr/v1/network/doctor",
            json!([{"Hostname": text, "Error": text, "Found": [drift], "Mended": [drift], "Encryption": text}]),
        ),
    ]
}

fn daemon(text: &str) -> Canned {
    let mut responses = docker_responses(text);
    responses.extend(own_responses(text));
    let mut responses: Vec<(&str, u16, String)> = responses
        .into_iter()
        .map(|(request, body)| (request, 200, format!("{body}\n")))
        .collect();
    responses.push((
        "DELETE /services/web",
        409,
        json!({"message": text}).to_string(),
    ));
    let replies: Vec<_> = responses
        .iter()
        .map(|(_, status, body)| [(*status, body.as_str())])
        .collect();
    let requests = responses.iter().map(|(request, ..)| *request);
    Canned::start(
        &requests
            .zip(replies.iter().map(|it| &it[..]))
            .collect::<Vec<_>>(),
    )
}

/// Asserts that `hostile` shows the escaped text, and has exactly the control characters of `harmless`.
fn assert_escaped(command: &str, hostile: &CliOutput, harmless: &CliOutput) {
    let output = |result: &CliOutput| format!("{}{}", result.stdout, result.stderr);
    let controls = |result: &CliOutput| {
        let mut text = output(result);
        text.retain(|it| it.is_control() || matches!(it, '\u{2028}' | '\u{202e}'));
        text
    };
    let shown = output(hostile);
    assert!(shown.contains(ESCAPED), "{command}: {shown}");
    assert!(!shown.contains("cannot decode"), "{command}: {shown}");
    assert_eq!(controls(hostile), controls(harmless), "{command}: {shown}");
    assert_eq!(hostile.code, harmless.code, "{command}: {shown}");
}

#[test]
fn every_command_escapes_every_field() {
    let hostile = daemon(HOSTILE);
    let harmless = daemon("harmless");
    let commands = "service ls; service ps web; service ps --no-trunc web; service inspect --pretty web; \
        service history web; service runs web; service explain web; service plan web; service stats web; \
        service rm web; stack ls; stack ls -q; stack services s; stack ps s; stack rm -d s; \
        stack ls --format table{{.Name}}; network ls --format table{{.Labels}}; \
        node ls; node ps; node inspect --pretty h; node stats h; node drain --wait h; recover; \
        network ls; network prune -f; network doctor; config ls; \
        config inspect --pretty c; secret ls; secret inspect --pretty s; volume ls; volume ls -q; image ls; \
        image rm i; registry ls; webhook ls; token ls; client ls; status; top; top --nodes; top --services; \
        ps -a; route ls; route ls -q; route inspect --pretty a.test; route ca; user ls; \
        volume failover v; backup destination ls; backup ls v; \
        events; audit; audit --verify; op 1; info; version";
    for command in commands.split("; ") {
        let arguments: Vec<&str> = command.split(' ').collect();
        assert_escaped(command, &hostile.run(&arguments), &harmless.run(&arguments));
    }
}

#[test]
fn arguments_and_compose_files_are_escaped_in_messages() {
    let daemon = Canned::start(&[("GET /", &[(200, "[]")]), ("DELETE /", &[(200, "")])]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("compose.yaml");
    let run_with = |command: &str, text: &str| {
        let key = format!("{}", json!(text)).replace('\u{7f}', r"\u007f");
        let key = key
            .replace('\u{9b}', r"\u009b")
            .replace('\u{2028}', r"\u2028");
        std::fs::write(
            &file,
            format!("services:\n  web:\n    image: web\n    {key}: 1\n"),
        )
        .unwrap();
        let arguments = command.split(' ').map(|word| match word {
            "TEXT" => text,
            "FILE" => file.to_str().unwrap(),
            word => word,
        });
        daemon.run(&arguments.collect::<Vec<_>>())
    };
    for command in [
        "service rm TEXT",
        "node update --role TEXT h",
        "stack diff -c FILE s",
    ] {
        assert_escaped(
            command,
            &run_with(command, HOSTILE),
            &run_with(command, "harmless"),
        );
    }
}

#[test]
fn json_piped_templates_and_config_contents_are_exact() {
    let daemon = daemon(HOSTILE);
    for (command, pointer) in [
        ("service inspect web", "/0/Spec/Name"),
        ("service ls --format json", "/Name"),
        ("service explain --json web", "/Service"),
        ("status --format json", "/node"),
        ("top --json", "/Tasks/0/Name"),
        ("events --format json", "/Action"),
        ("info --format json", "/Name"),
        ("op --format json 1", "/Message"),
        ("network doctor --format json", "/0/Hostname"),
    ] {
        let result = daemon.run(&command.split(' ').collect::<Vec<_>>());
        let json: Value = serde_json::from_str(&result.stdout).unwrap();
        assert_eq!(json.pointer(pointer).unwrap(), HOSTILE, "{command}");
    }
    let result = daemon.run(&["service", "ls", "--format", "{{.Name}}"]);
    assert_eq!(result.stdout, format!("{HOSTILE}\n"));

    // The Base64 of "a\n\x1bb".
    let config = object(json!({"Spec": {"Name": "c", "Data": "YQobYg=="}})).to_string();
    let daemon = Canned::start(&[("GET /configs/", &[(200, &config)])]);
    let result = daemon.run(&["config", "inspect", "--pretty", "c"]);
    assert!(
        result.stdout.ends_with("Data:\na\n\x1bb\n"),
        "{}",
        result.stdout
    );
}

#[tokio::test]
async fn a_rejected_value_adds_no_line_to_the_list_of_problems() {
    let server = Server::manager();
    let mut line_counts = Vec::new();
    for constraint in ["bad", "bad\n  forged"] {
        let arguments = [
            "service",
            "create",
            "-d",
            "--name",
            "-",
            "--constraint",
            constraint,
            "web",
        ];
        let (succeeded, _, error) = run(swarmr(), &server, &arguments).await;
        assert!(
            !succeeded && error.contains("invalid service:\n  "),
            "{error}"
        );
        assert!(!error.contains("\n  forged"), "{error}");
        line_counts.push(error.lines().count());
    }
    assert_eq!(line_counts[0], line_counts[1]);
}
