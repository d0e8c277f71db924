//! Tests of `swarmr run`: what it writes, against the API, and how it waits, against canned answers.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::{Value, json};

use super::against_api::swarmr;
use super::canned::{Canned, NODE, node};
use super::routes::route;
use super::services::{SERVICE, service, task};
use crate::api::harness::{Server, run};

/// Runs a command whose arguments are separated by spaces, and returns its standard output.
async fn succeed(server: &Server, line: &str) -> String {
    let (success, stdout, stderr) =
        run(swarmr(), server, &line.split(' ').collect::<Vec<_>>()).await;
    assert!(success, "{line}: {stderr}");
    stdout
}

async fn inspect(server: &Server, name: &str) -> Value {
    server
        .get(&format!("/services/{name}"))
        .await
        .expect(200)
        .json()
}

/// Returns the content of all configs, in Base64.
async fn configs(server: &Server) -> BTreeSet<String> {
    let configs = server.get("/configs").await.json();
    let data = |config: &Value| config["Spec"]["Data"].as_str().unwrap().to_owned();
    configs.as_array().unwrap().iter().map(data).collect()
}

#[tokio::test]
async fn run_gives_docker_options_their_meaning_and_a_second_run_replaces_them() {
    let server = Server::manager();
    succeed(&server, "network create -d overlay app").await;
    let line = "run -d --no-resolve-image -e A=1 -v data:/data -v ./src:/src:ro -p8080:80 -w /w -u 7 -l tier=front \
                --entrypoint /bin/a'b --network app --cpus 0.5 -m 64m --restart on-failure:3 --replicas 2 \
                registry.test/acme/my_app:1 serve -p 80";
    assert_eq!(succeed(&server, line).await, "my-app\n");
    let first = inspect(&server, "my-app").await;
    let source = std::env::current_dir().unwrap().join("src");
    let mounts = json!([
        {"Type": "volume", "Source": "data", "Target": "/data"},
        {"Type": "bind", "Source": source, "Target": "/src", "ReadOnly": true},
    ]);
    for (pointer, expected) in [
        ("ContainerSpec/Env", json!(["A=1"])),
        ("ContainerSpec/Mounts", mounts),
        ("ContainerSpec/Dir", json!("/w")),
        ("ContainerSpec/User", json!("7")),
        ("ContainerSpec/Labels", json!({"tier": "front"})),
        ("ContainerSpec/Command", json!(["/bin/a'b"])),
        ("ContainerSpec/Args", json!(["serve", "-p", "80"])),
        ("Resources/Limits/NanoCPUs", json!(500_000_000)),
        ("Resources/Limits/MemoryBytes", json!(64 << 20)),
        ("RestartPolicy/Condition", json!("on-failure")),
        ("RestartPolicy/MaxAttempts", json!(3)),
    ] {
        let got = first.pointer(&format!("/Spec/TaskTemplate/{pointer}"));
        assert_eq!(got, Some(&expected), "{pointer}");
    }
    let node_id = server.get("/info").await.json()["Swarm"]["NodeID"].clone();
    let constraint = format!("node.id=={}", node_id.as_str().unwrap());
    assert_eq!(
        first["Spec"]["TaskTemplate"]["Placement"]["Constraints"],
        json!([constraint])
    );
    assert_eq!(
        first["Spec"]["EndpointSpec"]["Ports"][0]["PublishedPort"],
        8080
    );

    succeed(&server, line).await;
    assert_eq!(
        inspect(&server, "my-app").await["Version"],
        first["Version"]
    );

    succeed(&server, "service stop my-app").await;
    succeed(
        &server,
        "run -d --no-resolve-image registry.test/acme/my_app:2",
    )
    .await;
    let second = inspect(&server, "my-app").await;
    assert_eq!(second["ID"], first["ID"]);
    assert_eq!(second["Spec"]["Mode"]["Replicated"]["Replicas"], 1);
    assert_eq!(second["Swarmr"]["Stopped"], Value::Null);
    let container = &second["Spec"]["TaskTemplate"]["ContainerSpec"];
    assert_eq!(container["Image"], "registry.test/acme/my_app:2");
    assert_eq!(
        (&container["Env"], &container["Mounts"]),
        (&Value::Null, &Value::Null)
    );
}

#[tokio::test]
async fn run_replaces_changed_files_and_their_configs_go_with_the_service() {
    let server = Server::manager();
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().display();
    let run_with = async |content: &str, options: &str| {
        std::fs::write(file.path(), content).unwrap();
        let line = format!("run {options} --no-resolve-image --file {path}:/www/index.html web:1");
        run(swarmr(), &server, &line.split(' ').collect::<Vec<_>>()).await
    };
    let set = |all: &[&str]| all.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
    let (_, stdout, _) = run_with("1", "--dry-run").await;
    assert_eq!(
        (stdout.as_str(), configs(&server).await),
        ("+ service web\n", set(&[]))
    );

    run_with("1", "-d").await;
    let first = inspect(&server, "web").await;
    let reference = &first["Spec"]["TaskTemplate"]["ContainerSpec"]["Configs"][0];
    assert_eq!(reference["File"]["Name"], "/www/index.html");
    run_with("1", "-d").await;
    assert_eq!(inspect(&server, "web").await["Version"], first["Version"]);

    let (_, _, stderr) = run_with("2", "-d").await;
    assert!(
        stderr.starts_with("Updating service web: configs\n"),
        "{stderr}"
    );
    assert_eq!(configs(&server).await, set(&["MQ==", "Mg=="]));
    run_with("3", "-d").await;
    assert_eq!(configs(&server).await, set(&["Mg==", "Mw=="]));

    let (success, _, stderr) = run_with("4", "--mode=global").await;
    assert!(!success && stderr.contains("mode"), "{stderr}");
    assert_eq!(configs(&server).await, set(&["Mg==", "Mw=="]));

    succeed(&server, "service rm web").await;
    assert_eq!(configs(&server).await, set(&[]));
}

#[test]
fn run_rejects_invalid_options_before_any_write() {
    let mut member = service(&Value::Null);
    member["Spec"]["Labels"] = json!({"com.docker.stack.namespace": "shop"});
    let daemon = Canned::with_json(&[("GET /services", json!([member]))]);
    for (line, code, expected_text) in [
        ("run -it web sh", 2, "swarmr service exec -it NAME sh"),
        ("run --rm web", 2, "swarmr service rm NAME"),
        ("run --domain a.test web", 2, "--http"),
        ("run --http 80 --domain a.test/api web", 2, "use --route"),
        ("run --file /:/www web", 2, "SOURCE:TARGET"),
        ("run --file /etc:/www web", 2, "is a directory"),
        (
            "run --file /proc/missing:/www web",
            1,
            "--file /proc/missing: ",
        ),
        ("run --name web web", 4, "belongs to the stack shop"),
    ] {
        let result = daemon.run_line(line);
        assert_eq!(
            (result.code, result.stdout.as_str()),
            (code, ""),
            "{line}: {}",
            result.stderr
        );
        assert!(
            result.stderr.contains(expected_text),
            "{line}: {}",
            result.stderr
        );
    }
    assert!(
        daemon
            .received()
            .iter()
            .all(|it| it.line.starts_with("GET "))
    );
}

/// A cluster without services, in which a new one gets `tasks`, and `routes` in successive answers.
fn cluster(routing: &Value, tasks: &Value, routes: &[Value]) -> Canned {
    let swarm = json!({
        "ID": NODE, "Version": {"Index": 1},
        "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
        "Spec": {"Swarmr": {"Routing": routing}},
        "TLSInfo": {}, "RootRotationInProgress": false, "DefaultAddrPool": [], "SubnetSize": 24, "DataPathPort": 4789,
    });
    let info = json!({"Swarm": {"NodeID": NODE, "NodeAddr": "127.0.0.1"}});
    let routes: Vec<String> = routes.iter().map(|it| json!([it]).to_string()).collect();
    let routes: Vec<(u16, &str)> = routes.iter().map(|it| (200, it.as_str())).collect();
    Canned::start(&[
        ("GET /swarm", &[(200, &swarm.to_string())]),
        ("GET /info", &[(200, &info.to_string())]),
        ("GET /services?", &[(200, "[]")]),
        ("GET /configs", &[(200, "[]")]),
        (
            "POST /services/create",
            &[(201, &json!({"ID": SERVICE}).to_string())],
        ),
        (
            "GET /services/",
            &[(200, &service(&Value::Null).to_string())],
        ),
        ("GET /tasks", &[(200, &tasks.to_string())]),
        ("GET /nodes", &[(200, &json!([node()]).to_string())]),
        ("GET /nodes/", &[(200, &node().to_string())]),
        ("GET /swarmr/v1/routes", &routes),
    ])
}

#[test]
fn run_names_the_host_after_the_service_and_the_clusters_domain() {
    for (routing, options, urls) in [
        (json!({}), "--name=My_Web", "http://my-web.localhost\n"),
        (
            json!({"Domain": "apps.test", "HttpPort": 81}),
            "-q",
            "http://web.apps.test:81\n",
        ),
        (
            json!({"Domain": "apps.test"}),
            "--domain a.test --domain b.test",
            "http://a.test\nhttp://b.test\n",
        ),
    ] {
        let daemon = cluster(&routing, &json!([]), &[]);
        let result = daemon.run_line(&format!(
            "run -d --no-resolve-image --http 8080 {options} web:1"
        ));
        assert_eq!(result.stdout, urls, "{}", result.stderr);
        let sent = daemon.sent("POST /services/create");
        assert_eq!(sent["Swarmr"]["Routes"][0]["Port"], 8080);
        assert_eq!(sent["UpdateConfig"]["Order"], "start-first");
    }
}

#[test]
fn run_waits_for_the_tasks_the_certificate_and_a_response() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let proxy = std::thread::spawn(move || {
        [
            "404 Not Found\r\nProxy-Status: swarmr",
            "502 Bad Gateway",
            "200 OK",
        ]
        .map(|head| {
            let stream = listener.accept().unwrap().0;
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            write!(&stream, "HTTP/1.1 {head}\r\nContent-Length: 0\r\n\r\n").unwrap();
            request[1].clone()
        })
    });
    let url = format!("http://web.localhost:{port}");
    let mut ready = route("web.localhost", "/", &url);
    let mut pending = ready.clone();
    pending["Certificate"]["State"] = "pending".into();
    ready["Problems"] = json!(["Node h2 reports a problem: port 80 is in use by another program."]);
    let daemon = cluster(
        &json!({"HttpPort": port}),
        &task("running", ""),
        &[pending, ready],
    );
    let result = daemon.run_line("run --no-resolve-image --http 80 web:1");
    assert_eq!(
        (result.code, result.stdout),
        (0, format!("{url}\n")),
        "{}",
        result.stderr
    );
    let mut rest = result.stderr.as_str();
    for text in [
        "Creating service web",
        "Service web converged",
        "waiting for the certificate, which is pending (cluster)",
        "the node does not have the route yet",
        "got 502 Bad Gateway",
        ": ready",
        "warning: Node h2 reports a problem",
    ] {
        rest = rest
            .split_once(text)
            .unwrap_or_else(|| panic!("{text}: {}", result.stderr))
            .1;
    }
    for host in proxy.join().unwrap() {
        assert_eq!(host, format!("host: web.localhost:{port}"));
    }
}

#[test]
fn run_explains_an_unreachable_url() {
    // None of these cases gets as far as sending a request.
    let listed = route("web.localhost", "/", "http://web.localhost");
    let mut failing = listed.clone();
    let mut port_in_use = listed;
    failing["Certificate"] = json!({
        "Source": "acme", "State": "failing", "Error": "no DNS record", "RetryAt": "2200-01-01T00:00:00Z",
    });
    port_in_use["Problems"] =
        json!(["Node h1 reports a problem: port 80 is in use by another program."]);
    let running = task("running", "");
    let crashing = task(
        "ready",
        "restarting at 02:30, 2nd time in a row, last exit: exit 1",
    );
    for (tasks, route, limit, code, expected_text) in [
        (
            &crashing,
            &port_in_use,
            "1m",
            1,
            "a task keeps exiting: restarting at",
        ),
        (
            &running,
            &failing,
            "1m",
            1,
            "will try again later: no DNS record",
        ),
        (
            &running,
            &port_in_use,
            "3s",
            124,
            "timed out: http://web.localhost: Node h1 reports a problem",
        ),
    ] {
        let daemon = cluster(&json!({}), tasks, std::slice::from_ref(route));
        let result = daemon.run_line(&format!(
            "run -q --no-resolve-image --wait-timeout {limit} --http 80 web:1"
        ));
        assert_eq!(
            (result.code, result.stdout.as_str()),
            (code, ""),
            "{}",
            result.stderr
        );
        assert!(
            result.stderr.contains(expected_text) && result.stderr.contains("swarmr logs web"),
            "{}",
            result.stderr
        );
    }
}
