//! Tests of `swarmr route`, and of routes in the output of other commands.

use std::path::Path;

use serde_json::{Value, json};

use super::canned::{Canned, NODE, run_with};
use super::services::{SERVICE, service};

/// A route of the service `web`, with one backend and a valid certificate.
pub(super) fn route(host: &str, path: &str, url: &str) -> Value {
    let backend = json!({"TaskID": NODE, "Name": "web.1", "Node": "h1", "Address": "10.0.0.5:80", "Weight": 1});
    json!({
        "Host": host, "Path": path, "URL": url, "Problems": [],
        "Targets": [{
            "ServiceID": SERVICE, "ServiceName": "web",
            "Route": {"Host": host, "Path": path, "Port": 80}, "Backends": [backend],
        }],
        "Certificate": {"Source": "cluster", "State": "valid"},
    })
}

fn routes() -> Value {
    let mut api = route("a.test", "/api", "https://a.test/api");
    api["Targets"][0]["Route"]["Weight"] = 9.into();
    api["Certificate"] = json!({"Source": "acme", "State": "failing", "Error": "no DNS record"});
    api["Problems"] = json!(["The host has no usable certificate."]);
    json!([route("a.test", "/", "http://a.test"), api])
}

#[test]
fn routes_are_listed_with_backends_certificates_and_problems() {
    let daemon = Canned::with_json(&[("GET /swarmr/v1/routes", routes())]);
    assert_eq!(
        daemon.run_line("route ls -f service=web").stdout,
        "\
URL                  SERVICES            BACKENDS   CERTIFICATE       STATUS
http://a.test        web:80              1          valid (cluster)   ok
https://a.test/api   web:80 (weight 9)   1          failing (acme)    The host has no usable certificate.
"
    );
    let received = daemon.received();
    assert_eq!(
        received[0].line,
        "GET /swarmr/v1/routes?service=web&traffic=1"
    );
    assert_eq!(
        daemon.run_line("route ls -q").stdout,
        "a.test\na.test/api\n"
    );
    assert_eq!(daemon.run_line("route ls -f name=web").code, 2);
}

#[test]
fn routes_are_inspected_by_host_and_path() {
    let daemon = Canned::with_json(&[
        ("GET /swarmr/v1/routes", routes()),
        ("GET /swarmr/v1/routes/ca", json!({"Certificate": "A\nB\n"})),
    ]);
    for (name, paths) in [
        ("A.test", "/\n/api\n"),
        ("a.test/", "/\n"),
        ("a.test/api/", "/api\n"),
    ] {
        let result = daemon.run(&["route", "inspect", "-f", "{{.Path}}", name]);
        assert_eq!(result.stdout, paths, "{name}: {}", result.stderr);
    }
    assert_eq!(daemon.run_line("route inspect a.test/other").code, 3);
    assert_eq!(
        daemon.run_line("route inspect --pretty a.test/api").stdout,
        "Route:\t\ta.test/api\nURL:\t\thttps://a.test/api\n\
         Certificate:\tfailing (acme)\n Error:\t\tno DNS record\n\
         Service:\tweb:80 (weight 9)\n Definition:\ta.test/api=80,weight=9\n \
         Backend:\tweb.1 on h1 at 10.0.0.5:80, weight 1\n\
         Problems:\n The host has no usable certificate.\n"
    );
    assert_eq!(daemon.run_line("route ca").stdout, "A\nB\n");
}

#[test]
fn service_commands_show_routes_and_urls() {
    let mut routed = service(&Value::Null);
    routed["Spec"]["Labels"] = json!({"swarmr.route": "a.test=80,sticky"});
    let daemon = Canned::with_json(&[
        ("POST /services/create", json!({"ID": SERVICE})),
        ("GET /services/web", routed),
        ("GET /networks", json!([])),
        ("GET /swarmr/v1/routes", routes()),
    ]);
    let result = daemon.run_line("service create -d --no-resolve-image --route a.test=80 web:1");
    assert_eq!(result.stdout, format!("{SERVICE}\n"));
    assert_eq!(
        result.stderr,
        "web: http://a.test\nweb: https://a.test/api (certificate failing; see \"swarmr route ls\")\n"
    );
    assert_eq!(
        daemon.sent("POST /services/create")["Swarmr"]["Routes"],
        json!([{"Host": "a.test", "Port": 80}])
    );
    let pretty = daemon.run_line("service inspect --pretty web").stdout;
    assert!(
        pretty.contains("\nRoutes:\n a.test=80,sticky\n"),
        "{pretty}"
    );
}

#[test]
fn stack_deploy_shows_urls() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let routed = "services: {web: {image: 'web:1', x-swarmr: {routes: [a.test=80]}}}";
    let mut listed = route("a.test", "/", "http://a.test");
    listed["Targets"][0]["ServiceName"] = "s_web".into();
    let change = json!({"Action": "create", "Kind": "service", "Name": "s_web"});
    let daemon = Canned::with_json(&[
        ("GET /services", json!([])),
        ("GET /networks", json!([])),
        ("GET /swarmr/v1/stacks/s", json!({})),
        (
            "POST /swarmr/v1/stacks/s/plan",
            json!({"Changes": [change]}),
        ),
        ("POST /swarmr/v1/stacks/s/apply", json!({"Release": 1})),
        ("GET /swarmr/v1/routes", json!([listed])),
    ]);
    std::fs::write(file.path(), routed).unwrap();
    let path = file.path().display();
    let result = daemon.run_line(&format!(
        "stack deploy -d --resolve-image never -c {path} s"
    ));
    assert_eq!(
        (result.code, result.stderr.as_str()),
        (0, "s_web: http://a.test\n")
    );
}

#[test]
fn the_example_stacks_load_without_warnings() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/examples");
    for name in ["static-site", "path-routes", "canary", "basic-auth"] {
        let file = folder.join(name).with_extension("yml");
        let arguments = ["stack", "config", "-c", file.to_str().unwrap()];
        let result = run_with(Path::new("/nonexistent"), &arguments);
        assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{name}");
        assert!(result.stdout.contains(".localhost"), "{}", result.stdout);
    }
}

#[test]
fn a_webhook_gets_its_format_and_authorization() {
    let daemon = Canned::with_json(&[("POST /swarmr/v1/webhooks", json!({}))]);
    daemon.run_line(
        "webhook create --format ntfy --authorization-secret token phone https://n.test/a",
    );
    assert_eq!(
        daemon.sent("POST"),
        json!({"Name": "phone", "URL": "https://n.test/a", "Format": "ntfy", "AuthorizationSecret": "token"})
    );
}
