//! Tests how HTTP routes are declared, listed, refused and moved. The fake engine runs no proxy.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, list, run, running, text};
use super::refusal::{request, verify_all};

fn service(name: &str, routes: Value) -> Value {
    let template = json!({"ContainerSpec": {"Image": "web:1"}});
    json!({"Name": name, "TaskTemplate": template, "Swarmr": {"Routes": routes}})
}

/// Returns each route's URL and service, as `URL=SERVICE`.
fn routes(node: &LocalNode) -> Result<Vec<String>> {
    let brief = |it: &Value| text(it, "/URL") + "=" + &text(it, "/Targets/0/ServiceName");
    let routes = list(&node.api(), "/swarmr/v1/routes")?;
    Ok(routes.iter().map(brief).collect())
}

#[test]
fn routes_from_fields_and_labels_get_backends_and_certificates() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let api = local[0].api();
    let ca = "/swarmr/v1/routes/ca";
    request("GET", ca, Value::Null, 404, &["no CA"]).verify(node)?;
    // Keys are case-insensitive, and null means absent.
    let route = json!({"host": "shop.test", "port": 8080, "REDIRECT": true, "weight": null});
    api.post("/services/create", &service("web", json!([route])))?;
    let label = "swarmr.route=shop.test/api=9000,strip-prefix";
    let create = format!("service create -d --name api --label {label} api:1");
    run(node, &create);
    let expected = ["https://shop.test=web", "http://shop.test/api=api"];
    assert_eq!(routes(node)?, expected);

    eventually("both routes can serve", WAIT_LIMIT, || {
        let routes = list(&api, "/swarmr/v1/routes")?;
        for (route, (task, port)) in routes.iter().zip([("web.1", ":8080"), ("api.1", ":9000")]) {
            let backend = &route["Targets"][0]["Backends"][0];
            ensure!(backend["Name"] == task, "{route}");
            ensure!(text(backend, "/Address").ends_with(port), "{route}");
            ensure!(route["Certificate"]["Source"] == "cluster", "{route}");
            ensure!(route["Certificate"]["State"] == "valid", "{route}");
            ensure!(route["Problems"] == json!([]), "{route}");
        }
        Ok(())
    })?;
    let pem = text(&api.get(ca)?, "/Certificate");
    assert!(pem.starts_with("-----BEGIN CERTIFICATE-----"), "{pem}");
    assert!(!pem.contains("PRIVATE KEY"), "{pem}");

    // Docker's clients drop `Swarmr`, which must keep the routes and their settings.
    run(node, "swarm update --https-port 18443");
    for (inspect, update) in [
        ("/swarm", "/swarm/update"),
        ("/services/web", "/services/web/update"),
    ] {
        eventually("the update is not overtaken", WAIT_LIMIT, || {
            let mut object = api.get(inspect)?;
            let path = format!("{update}?version={}", object["Version"]["Index"]);
            object["Spec"]["Swarmr"].take();
            api.post(&path, &object["Spec"])
        })?;
    }
    assert_eq!(routes(node)?[0], "https://shop.test:18443=web");
    Ok(())
}

#[test]
fn conflicts_are_refused_by_writes_and_dry_runs() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let api = local[0].api();
    let web = service("web", json!([{"Host": "shop.test", "Port": 80}]));
    api.post("/services/create", &web)?;
    api.post("/secrets/create", &json!({"Name": "junk", "Data": "YQ=="}))?;
    let with = |route: Value| service("other", json!([route]));
    let mut publishes = service("other", json!([]));
    publishes["EndpointSpec"] = json!({"Ports": [{"TargetPort": 80, "PublishedPort": 443}]});
    let table: [(Value, u16, &[&str]); 6] = [
        (
            with(json!({"Host": "SHOP.test", "Path": "/", "Port": 81})),
            409,
            &["shop.test", "service web", "weight"],
        ),
        (
            with(json!({"Host": "shop.test", "Port": 80, "Weight": 1})),
            409,
            &["service web", "weight"],
        ),
        (
            with(json!({"Host": "shop.test", "Path": "/a", "Port": 80, "Tls": "off"})),
            409,
            &["service web", "TLS"],
        ),
        (publishes, 409, &["443/tcp", "service web"]),
        (
            with(json!({"Host": "b.test", "Port": 80, "BasicAuth": "absent"})),
            404,
            &["secret absent not found"],
        ),
        (
            with(json!({"Host": "b.test", "Port": 80, "BasicAuth": "junk"})),
            400,
            &["secret junk", "htpasswd"],
        ),
    ];
    for path in ["/services/create", "/swarmr/v1/services/plan"] {
        verify_all(table.iter().map(|(spec, status, phrases)| {
            request("POST", path, spec.clone(), *status, phrases).verify(node)
        }))?;
    }
    assert_eq!(routes(node)?, ["http://shop.test=web"]);
    Ok(())
}

/// Deploys the stack `s` with one service for each pair of a name and a route.
fn deploy(node: &LocalNode, folder: &Path, services: &[(&str, &str)], rest: &str) -> String {
    let lines = services.iter().map(|(name, route)| {
        format!("  {name}: {{image: 'web:1', x-swarmr: {{routes: ['{route}']}}}}\n")
    });
    let file = folder.join("compose.yml");
    let content = format!("services:\n{}{rest}", lines.collect::<String>());
    std::fs::write(&file, content).unwrap();
    let command = format!("stack deploy --prune -c {} s", file.display());
    run(node, &command)
}

#[test]
fn stack_deploy_moves_and_swaps_hosts() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let deploy = |services: &[(&str, &str)]| deploy(node, folder.path(), services, "");
    deploy(&[("a", "one.test=80"), ("b", "two.test=80")]);

    // `a` needs the host of `b`, and each is updated once.
    let moved = deploy(&[("a", "two.test=80"), ("b", "three.test=80")]);
    let updated = moved.lines().filter_map(|line| line.split(':').next());
    let expected = ["Updating service s_a", "Updating service s_b"];
    assert_eq!(updated.collect::<Vec<_>>(), expected);

    deploy(&[("a", "three.test=80"), ("b", "two.test=80")]);
    let swapped = ["http://three.test=s_a", "http://two.test=s_b"];
    assert_eq!(routes(node)?, swapped);

    deploy(&[("a", "three.test=80"), ("c", "two.test=80")]);
    let renamed = ["http://three.test=s_a", "http://two.test=s_c"];
    assert_eq!(routes(node)?, renamed);
    Ok(())
}

#[test]
fn a_pruned_service_keeps_its_route_until_a_successor_serves() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("compose.yml");
    for (name, image, flags, serving) in [
        ("a", "web:1", "--wait-timeout 60s", "a"),
        ("b", "closed:1", "--detach", "a"),
        ("c", "web:1", "--wait-timeout 60s --supersede", "c"),
    ] {
        let service = json!({
            "image": image,
            "deploy": {"update_config": {"monitor": "100ms"}},
            "x-swarmr": {"routes": ["one.test=80"]},
        });
        std::fs::write(&file, json!({"services": {name: service}}).to_string())?;
        let path = file.display();
        run(
            node,
            &format!("stack deploy --prune --resolve-image never {flags} -c {path} s"),
        );
        assert_eq!(routes(node)?, [format!("http://one.test=s_{serving}")]);
        let listed = list(&node.api(), "/swarmr/v1/routes")?;
        assert_eq!(listed[0]["Problems"], json!([]));
    }
    assert_eq!(list(&node.api(), "/services")?.len(), 1);
    Ok(())
}

#[test]
fn a_route_to_a_closed_port_fails_the_deployment_that_adds_it() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("compose.yml");
    let deploy = |service: &Value, timeout: &str| {
        std::fs::write(&file, json!({"services": {"a": service}}).to_string())?;
        let path = file.display();
        let line =
            format!("stack deploy --resolve-image never --wait-timeout {timeout} -c {path} s");
        node.swarmr(&Vec::from_iter(line.split(' ')))
    };
    let mut service =
        json!({"image": "closed:1", "deploy": {"update_config": {"monitor": "100ms"}}});
    deploy(&service, "60s")?.ok()?;
    service["x-swarmr"] = json!({"routes": ["one.test=80"]});
    let output = deploy(&service, "3s")?;
    assert!(
        !output.succeeded() && output.to_string().contains("gets new tasks"),
        "{output}"
    );
    Ok(())
}

#[test]
fn a_label_that_routes_to_a_closed_port_fails_its_update() -> Result<()> {
    let local = cluster(1, 1)?;
    let api = local[0].api();
    let spec = json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "closed:1"}, "Networks": [{"Target": "back"}]},
        "Swarmr": {"Update": {"ProgressDeadline": 2_000_000_000}},
    });
    run(&local[0], "network create --driver overlay back");
    api.post("/services/create", &spec)?;
    eventually("the task runs, and the label is added", WAIT_LIMIT, || {
        ensure!(running(&api, "web")?.len() == 1);
        let mut web = api.get("/services/web")?;
        let path = format!("/services/web/update?version={}", web["Version"]["Index"]);
        web["Spec"]["Swarmr"].take();
        web["Spec"]["Labels"] = json!({"swarmr.route": "shop.test=81"});
        api.post(&path, &web["Spec"])
    })?;
    eventually("the update is rolled back", WAIT_LIMIT, || {
        let web = api.get("/services/web")?;
        ensure!(
            text(&web, "/UpdateStatus/Message").contains("port 81"),
            "{web}"
        );
        ensure!(routes(&local[0])?.is_empty());
        Ok(())
    })
}

#[test]
fn a_successor_gets_no_requests_before_its_release_succeeds() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    deploy(node, folder.path(), &[("a", "one.test=80")], "");
    let services = json!({
        "b": {"image": "web:1", "x-swarmr": {"routes": ["one.test=80", "two.test=80"]}},
        "c": {"image": "closed:1", "x-swarmr": {"routes": ["waiting.test=80"]}},
    });
    let file = folder.path().join("compose.yml");
    std::fs::write(&file, json!({"services": services}).to_string())?;
    let path = file.display();
    run(
        node,
        &format!("stack deploy --prune --detach --resolve-image never -c {path} s"),
    );
    eventually("the successor serves its other route", WAIT_LIMIT, || {
        let listed = list(&node.api(), "/swarmr/v1/routes")?;
        ensure!(listed[1]["Problems"] == json!([]), "{listed:?}");
        Ok(())
    })?;
    assert_eq!(routes(node)?[0], "http://one.test=s_a");
    Ok(())
}

#[test]
fn a_route_stays_as_it_was_until_its_replacement_serves() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("compose.yml");
    let routed = |image: &str, routes: &[&str]| {
        json!({
            "image": image,
            "deploy": {"update_config": {"monitor": "100ms"}},
            "x-swarmr": {"routes": routes},
        })
    };
    let deploy = |flags: &str, services: Value| -> Result<()> {
        std::fs::write(&file, json!({"services": services}).to_string())?;
        let path = file.display();
        run(
            node,
            &format!("stack deploy --resolve-image never {flags} -c {path} s"),
        );
        Ok(())
    };
    let before = json!({
        "a": routed("web:1", &["moved.test=80", "moved.test/admin=80,allow=10.0.0.0/8"]),
        "b": routed("web:1", &["old.test=80"]),
        "c": routed("web:1", &["split.test=80", "guarded.test=80,forward-auth=a:80"]),
        "d": routed("web:1", &["merged.test=80"]),
    });
    deploy("--wait-timeout 60s", before)?;
    let after = json!({
        "a": routed("web:1", &[]),
        "b": routed("closed:1", &["new.test=80", "merged.test=80"]),
        "c": routed("web:1", &["split.test=80,weight=0", "guarded.test=80,forward-auth=e:80"]),
        "e": routed("closed:1", &["moved.test=80", "split.test=80,weight=1"]),
    });
    deploy("--prune --detach", after)?;
    let expected = [
        "http://guarded.test=s_c",
        "http://merged.test=s_d",
        "http://moved.test=s_a",
        "http://moved.test/admin=s_a",
        "http://new.test=s_b",
        "http://old.test=s_b",
        "http://split.test=s_c",
    ];
    assert_eq!(routes(node)?, expected);
    for route in list(&node.api(), "/swarmr/v1/routes")? {
        // Old tasks do not get the requests of a route that they were not started for.
        let is_served = route["URL"] != "http://new.test";
        assert_eq!(route["Problems"] == json!([]), is_served, "{route}");
    }
    Ok(())
}

#[test]
fn the_plan_has_a_field_for_the_gaps_of_a_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    deploy(node, folder.path(), &[("a", "one.test=80")], "");
    let mut spec = node.api().get("/services/s_a")?["Spec"].take();
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("web:2");
    spec["TaskTemplate"]["Networks"] = json!([{"Target": "s_default"}]);
    spec["Swarmr"]["Routes"] = json!([
        {"Host": "one.test", "Port": 80},
        {"Host": "one.test", "Path": "/admin", "Port": 80, "Allow": ["10.0.0.0/8"]},
    ]);
    let request = json!({"Stack": {"Services": [spec]}});
    let plan = node.api().post("/swarmr/v1/stacks/s/plan", &request)?;
    let gap = json!({"Address": "one.test/admin", "Service": "s_a", "Cause": "not_started"});
    assert_eq!(plan["Gaps"], json!([gap]), "{plan}");
    Ok(())
}

#[test]
fn stack_deploy_follows_and_keeps_the_secrets_of_routes() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    // A well-formed bcrypt hash with an all-zero salt and digest.
    let hash = format!("$2y$05${}", ".".repeat(53));
    let routed = [("a", "one.test=80,basic-auth=logins")];
    for user in ["alice", "bob"] {
        std::fs::write(folder.path().join("logins"), format!("{user}:{hash}\n"))?;
        let secrets = "secrets: {logins: {file: ./logins}}\n";
        deploy(node, folder.path(), &routed, secrets);
    }
    let route = &list(&node.api(), "/swarmr/v1/routes")?[0];
    assert_eq!(route["Targets"][0]["Route"]["BasicAuth"], "s_logins.2");
    // The service can still be rolled back to the first version.
    let secrets = list(&node.api(), "/secrets")?;
    let mut names: Vec<String> = secrets.iter().map(|it| text(it, "/Spec/Name")).collect();
    names.sort();
    assert_eq!(names, ["s_logins", "s_logins.2"]);
    let phrases = &["in use", "s_a"];
    request("DELETE", "/secrets/s_logins.2", Value::Null, 400, phrases).verify(node)
}

#[test]
fn certificates_are_replaced_on_demand_and_by_an_emergency_rotation() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let api = local[0].api();
    run(
        node,
        "service create -d --name web --route shop.test=80,tls=auto web:1",
    );
    let renewal_time = || {
        let routes = list(&api, "/swarmr/v1/routes")?;
        let certificate = &routes[0]["Certificate"];
        ensure!(certificate["State"] == "valid", "{certificate}");
        Ok(text(certificate, "/RenewAt"))
    };
    let first = eventually("the route has a certificate", WAIT_LIMIT, renewal_time)?;
    let root = run(node, "route ca");

    // A certificate's times have a resolution of one second.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(run(node, "route renew shop.test"), "shop.test");
    assert!(renewal_time()? > first);
    assert_eq!(run(node, "route ca"), root);
    let unknown = "/swarmr/v1/routes/other.test/renew";
    request("POST", unknown, Value::Null, 404, &["other.test"]).verify(node)?;

    run(node, "ca --rotate --emergency --yes");
    eventually("the routes have a new CA", WAIT_LIMIT, || {
        ensure!(node.swarmr(&["route", "ca"])?.ok()? != root);
        renewal_time()
    })?;
    Ok(())
}
