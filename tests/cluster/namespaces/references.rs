//! Every way in which a spec can refer to something outside its namespace.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::eventually;

use super::{MARKER, Tenants, network, selector, service};
use crate::cluster::helpers::{WAIT_LIMIT, converged, run, text};

const CREATE: &str = "/services/create";
const OUTSIDE: (u16, &str) = (403, "namespace team");

/// Returns the service `team_new` with a value at a path of keys.
fn with(path: &str, value: Value) -> Value {
    let mut spec = service("team_new");
    *path.split('.').fold(&mut spec, |spec, key| &mut spec[key]) = value;
    spec
}

/// Returns specs that set a field of the main container and of a sidecar.
fn in_containers(key: &str, value: Value) -> [Value; 2] {
    let sidecar = json!({"Name": "helper", "ContainerSpec": {"Image": "web:1", key: value}});
    [
        with(&format!("TaskTemplate.ContainerSpec.{key}"), value),
        with("Swarmr.Containers", json!([sidecar])),
    ]
}

/// Returns a spec for each kind of reference to the objects with this name.
fn references(tenants: &Tenants, name: &str) -> Result<Vec<Value>> {
    let mut specs = Vec::new();
    for (kind, key) in [("secret", "Secret"), ("config", "Config")] {
        let id = text(&tenants.api().get(&format!("/{kind}s/{name}"))?, "/ID");
        let id_key = format!("{key}ID");
        let name_key = format!("{key}Name");
        let file = json!([{id_key: id, name_key: name, "File": {"Name": "f"}}]);
        specs.extend(in_containers(&format!("{key}s"), file));
        let from = json!({"Kind": kind, "Name": name});
        let variable = json!({"EnvFrom": [{"Name": "A", "From": from}]});
        specs.push(with("Swarmr.Container", variable));
        let directory = json!([{"Name": "files", "Files": [{"Path": "f", "From": from}]}]);
        let mut spec = with("Swarmr.TaskVolumes", directory);
        spec["Swarmr"]["Container"] = json!({"VolumeMounts": [{"Name": "files", "Target": "/f"}]});
        specs.push(spec);
    }
    for source in [name.to_owned(), format!("{name}-{{{{.Task.Slot}}}}")] {
        let mount = json!([{"Type": "volume", "Source": source, "Target": "/d"}]);
        specs.extend(in_containers("Mounts", mount));
    }
    specs.push(with("Swarmr.DependsOn", json!([{"Service": name}])));
    specs.push(with("Labels", json!({"com.docker.stack.namespace": name})));
    Ok(specs)
}

#[test]
fn a_service_refers_only_to_its_own_namespace() -> Result<()> {
    let tenants = Tenants::start()?;
    let roles = json!({"team": "operator", "lab": "operator"});
    let client = tenants.client("alice", &roles)?;
    tenants.populate("team_a")?;
    for spec in references(&tenants, "team_a")? {
        client.post(CREATE, &spec)?;
        run(tenants.node(), "service rm team_new");
    }
    // A role in the other namespace does not help.
    for name in ["zebra_a", "plain-zebra", "lab_a"] {
        tenants.populate(name)?;
        let mut specs = references(&tenants, name)?;
        let route = json!([{"Host": "new.test", "Port": 80, "BasicAuth": name}]);
        specs.push(with("Swarmr.Routes", route));
        for spec in specs {
            client.expect_rejected(CREATE, &spec, OUTSIDE)?;
            client.expect_rejected("/swarmr/v1/services/plan", &spec, OUTSIDE)?;
        }
    }

    let id = text(&tenants.api().get("/secrets/zebra_a")?, "/ID");
    let disguised = json!([{"SecretID": id, "SecretName": "team_a", "File": {"Name": "f"}}]);
    let hosts = ["zebra-a.test", "*.zebra-a.test", "plain-zebra.test"];
    run(
        tenants.node(),
        "service update -d --route-add www.zebra-a.test=80 zebra_a",
    );
    for spec in in_containers("Secrets", disguised) {
        let output = client.expect_rejected(CREATE, &spec, OUTSIDE)?;
        ensure!(!output.contains(MARKER), "{output}");
    }
    for host in hosts {
        let route = with(
            "Swarmr.Routes",
            json!([{"Host": host, "Path": "/a", "Port": 80}]),
        );
        let output = client.expect_rejected(CREATE, &route, (403, "another namespace"))?;
        ensure!(!output.replace(host, "").contains(MARKER), "{output}");
    }
    Ok(())
}

#[test]
fn namespaced_services_cannot_access_the_host() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    let allowed = json!([{"Type": "bind", "Source": "/mnt/all", "Target": "/h"}]);
    let nfs = json!([{"Type": "volume", "Source": "team_nfs", "Target": "/h", "VolumeOptions":
        {"DriverConfig": {"Name": "local", "Options": {"type": "nfs", "device": ":/export"}}}}]);
    for (key, value, reason) in [
        ("Mounts", allowed, "host path"),
        ("Mounts", nfs, "driver options"),
        ("CapabilityAdd", json!(["CAP_NET_RAW"]), "NET_RAW"),
        ("CapabilityAdd", json!(["CAP_SYS_ADMIN"]), "CAP_SYS_ADMIN"),
    ] {
        for spec in in_containers(key, value) {
            client.expect_rejected(CREATE, &spec, (403, reason))?;
        }
    }
    for name in ["host", "bridge"] {
        let spec = with("TaskTemplate.Networks", json!([{"Target": name}]));
        client.expect_rejected(CREATE, &spec, OUTSIDE)?;
    }
    let local = json!({"Name": "team_lan", "Driver": "bridge", "Scope": "swarm"});
    client.expect_rejected("/networks/create", &local, (403, "node-local"))?;
    Ok(())
}

#[test]
fn a_network_is_reachable_only_while_it_is_shared() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    let id = text(
        &tenants.api().post("/networks/create", &network("edge"))?,
        "/Id",
    );
    run(
        tenants.node(),
        "service create -d --name zebra_a --network edge web:1",
    );
    converged(tenants.node(), "zebra_a", 1)?;
    let attached = |target: &str| with("TaskTemplate.Networks", json!([{"Target": target}]));
    for target in ["edge", &id] {
        client.expect_rejected(CREATE, &attached(target), (404, "not found"))?;
        let all = selector("team_all", target);
        client.expect_rejected(
            "/swarmr/v1/selector-services/create",
            &all,
            (404, "not found"),
        )?;
    }
    run(
        tenants.node(),
        "namespace update team --shared-network edge",
    );
    client.post(CREATE, &attached("edge"))?;
    converged(tenants.node(), "team_new", 1)?;
    let inspected = client.get("/networks/edge?verbose=true")?.to_string();
    ensure!(
        inspected.contains("team_new") && !inspected.contains(MARKER),
        "{inspected}"
    );
    run(tenants.node(), "service rm team_new");
    let removed = client.send("DELETE", "/networks/edge", &Value::Null)?;
    ensure!(
        removed.text().contains("outside your namespaces"),
        "{removed:?}"
    );
    Ok(())
}

#[test]
fn conflicts_do_not_name_the_other_side() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    for (name, number) in [("zebra_a", 1), ("plain-zebra", 2)] {
        let port = 8080 + number;
        let subnet = format!("10.77.{number}.0/24");
        run(
            tenants.node(),
            &format!("service create -d --name {name} -p {port}:80 web:1"),
        );
        run(
            tenants.node(),
            &format!("network create -d overlay --subnet {subnet} {name}"),
        );
        let ports = json!([{"PublishedPort": port, "TargetPort": 80, "Protocol": "tcp"}]);
        let published = with("EndpointSpec.Ports", ports);
        let mut overlapping = network("team_net");
        overlapping["IPAM"] = json!({"Config": [{"Subnet": subnet}]});
        for (path, body, reason) in [
            (CREATE, &published, "already in use"),
            ("/swarmr/v1/services/plan", &published, "already in use"),
            ("/networks/create", &overlapping, "overlaps"),
        ] {
            let output = client.expect_rejected(path, body, (400, reason))?;
            ensure!(!output.contains(MARKER), "{output}");
        }
    }
    Ok(())
}

#[test]
fn a_new_namespace_of_the_same_name_cannot_reach_deleted_volumes() -> Result<()> {
    let tenants = Tenants::start()?;
    let node = tenants.node();
    let row = node.state_dir().join("fake-volumes/team_rows/_data/row");
    run(
        node,
        "-n team service create -q --name db --update-monitor 100ms --mount src=rows,dst=/data db:1",
    );
    std::fs::write(&row, "precious")?;
    run(node, "-n team service rm db");
    eventually("the volume is removed", WAIT_LIMIT, || {
        node.swarmr(&["volume", "rm", "team_rows"])?.ok()
    })?;
    let list = "/swarmr/v1/deleted-volumes";
    let owner = tenants.client("owner", &json!({"team": "operator"}))?;
    assert_eq!(owner.get(list)?[0]["Name"], "team_rows");
    assert_eq!(
        tenants
            .client("other", &json!({"lab": "operator"}))?
            .get(list)?,
        json!([])
    );

    run(node, "client rm owner");
    eventually("the namespace is removed", WAIT_LIMIT, || {
        node.swarmr(&["namespace", "rm", "team"])?.ok()
    })?;
    let refusal = node.swarmr(&["volume", "undelete", "team_rows"])?;
    assert!(
        refusal.stderr.contains("swarmr namespace create team"),
        "{refusal}"
    );
    // Without the namespace, the name is one of `default`.
    let outsider = tenants.client("outsider", &json!({"default": "operator"}))?;
    assert_eq!(outsider.get(list)?, json!([]));
    run(node, "namespace create team");
    let successor = tenants.client("successor", &json!({"team": "operator"}))?;
    assert_eq!(successor.get(list)?, json!([]));
    for verb in ["undelete", "purge"] {
        let path = format!("/swarmr/v1/volumes/team_rows/{verb}");
        successor.expect_rejected(&path, &json!({}), (404, "no such deleted volume"))?;
    }

    run(node, "-n team volume undelete rows");
    assert_eq!(std::fs::read(&row)?, b"precious");
    Ok(())
}
