//! Resources that tasks require of a node: CPUs, named and discrete generic resources, devices,
//! ports, plugins and a platform.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::IMAGE_WEB_2;

use super::Rule;
use super::test_cluster::{Container, TestCluster};

pub(super) const RULES: &[Rule] = &[
    ("CPUs that are reserved", cpus),
    ("GPUs, one task each", gpus),
];
pub(super) const EXTENDED_RULES: &[Rule] = &[
    ("counted resources, also once a node has fewer", counted),
    ("named resources", named),
    ("a device by its path", device),
    ("ports of hosts, also by start-first", host_ports),
    ("plugins", plugins),
    ("platforms", platforms),
];

/// Creates device nodes that behave like `/dev/null`.
pub(super) const MAKE_DEVICES: &str = "mkdir /run/made && cd /run/made \
    && mknod gpu0 c 1 3 && mknod gpu1 c 1 3 && mknod modem c 1 3";
/// Daemon flags that advertise those devices and the other resources of h3.
pub(super) const FLAGS: [&str; 5] = [
    "--node-device=gpu=/run/made/gpu*",
    "--node-device=modem=/run/made/modem",
    "--node-generic-resource=ssd=2",
    "--node-generic-resource=card=ace",
    "--node-generic-resource=card=king",
];

fn cpus(cluster: &TestCluster) -> Result<String> {
    let info = cluster.hosts[0].engine()?.send("GET", "/info", "", b"")?;
    let cpus = info.json()?["NCPU"].as_f64().context("no NCPU")?;
    // One large task fills most of a node; two small ones fit.
    let large = cpus * 0.75;
    let small = cpus * 0.5;
    cluster.create(
        "big",
        &format!("--replicas 4 --reserve-cpu {large} tools:latest"),
    )?;
    let three = cluster.wait_for_spread("big", [1, 1, 1])?;
    let reason = "insufficient resources on 3 nodes";
    cluster.wait_for_task_reason("big", reason)?;
    let suggestion = "suggestion: reserve";
    let explained = cluster.swarmr("service explain big")?;
    ensure!(explained.contains(suggestion), "{explained}");
    cluster.swarmr(&format!(
        "service update --detach --quiet --reserve-cpu {small} --update-parallelism 0 big"
    ))?;
    let four = cluster.counted("big", "four, at most two on each", |counts| {
        counts.iter().sum::<usize>() == 4 && counts.iter().all(|count| *count <= 2)
    })?;
    Ok(format!(
        "four of {large} CPUs on nodes of {cpus}: {three:?}, the fourth reports {reason:?}; of {small}: {four:?}"
    ))
}

/// Returns an environment variable of a container.
fn variable(cluster: &TestCluster, container: &Container, name: &str) -> Result<String> {
    let inspected = cluster.inspect(container)?;
    let all = inspected["Config"]["Env"].as_array().context("no Env")?;
    let value = all
        .iter()
        .filter_map(Value::as_str)
        .find_map(|line| line.strip_prefix(&format!("{name}=")));
    Ok(value.with_context(|| format!("no {name}"))?.to_owned())
}

fn counted(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "store",
        "--replicas 3 --restart-delay 100ms --generic-resource ssd=1 tools:latest",
    )?;
    let two = cluster.wait_for_spread("store", [0, 0, 2])?;
    let reason = "insufficient resources on 3 nodes";
    cluster.wait_for_task_reason("store", reason)?;
    for container in cluster.running("store")? {
        let value = variable(cluster, &container, "DOCKER_RESOURCE_SSD")?;
        ensure!(value == "1", "a task was given {value}");
    }
    let fewer = FLAGS.map(|flag| {
        if flag.ends_with("ssd=2") {
            "--node-generic-resource=ssd=1"
        } else {
            flag
        }
    });
    let restart = |flags: &[&str]| {
        cluster.hosts[2].kill_daemon()?;
        cluster.hosts[2].start_daemon(flags)
    };
    restart(&fewer)?;
    let one = cluster.wait_for_spread("store", [0, 0, 1])?;
    restart(&FLAGS)?;
    let again = cluster.wait_for_spread("store", [0, 0, 2])?;
    Ok(format!(
        "three, h3 has two: {two:?}, {reason:?}; it has one: {one:?}; two: {again:?}"
    ))
}

fn named(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "player",
        "--replicas 2 --generic-resource card=1 tools:latest",
    )?;
    let two = cluster.wait_for_spread("player", [0, 0, 2])?;
    let cards = cluster
        .running("player")?
        .iter()
        .map(|container| variable(cluster, container, "DOCKER_RESOURCE_CARD"))
        .collect::<Result<BTreeSet<_>>>()?;
    let each = ["ace", "king"].map(str::to_owned).into();
    ensure!(cards == each, "they have {cards:?}");
    Ok(format!("{two:?} with {cards:?}"))
}

/// Returns a container's device nodes: the path on the host and the path inside.
fn devices(cluster: &TestCluster, container: &Container) -> Result<Vec<(String, String)>> {
    let inspected = cluster.inspect(container)?;
    let devices = inspected["HostConfig"]["Devices"].as_array();
    let text = |device: &Value, key: &str| device[key].as_str().unwrap_or_default().to_owned();
    Ok(devices
        .into_iter()
        .flatten()
        .map(|device| (text(device, "PathOnHost"), text(device, "PathInContainer")))
        .collect())
}

fn gpus(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "train",
        "--replicas 3 --gpus 1 --update-order start-first --update-monitor 500ms tools:latest",
    )?;
    let two = cluster.wait_for_spread("train", [0, 0, 2])?;
    let reason = "device missing or in use on 3 nodes";
    cluster.wait_for_task_reason("train", reason)?;
    let mut given = BTreeSet::new();
    for container in cluster.running("train")? {
        for (path, inside) in devices(cluster, &container)? {
            cluster.exec(&container, &format!("[ -c {inside} ] && echo x >{inside}"))?;
            given.insert(path);
        }
    }
    let each = ["/run/made/gpu0", "/run/made/gpu1"]
        .map(str::to_owned)
        .into();
    ensure!(given == each, "they have {given:?}");
    // Both GPUs are in use, so a new task cannot get one until an old task stops.
    let before = cluster.ids("train")?;
    cluster.swarmr("service scale --quiet train=2")?;
    cluster.swarmr("service update --quiet --force train")?;
    cluster.until("two others run", || {
        let now = cluster.ids("train")?;
        ensure!(now.len() == 2 && now.is_disjoint(&before), "{now:?}");
        Ok(())
    })?;
    cluster.swarmr("service scale --detach train=1")?;
    let one = cluster.wait_for_spread("train", [0, 0, 1])?;
    cluster.create("next", "--gpus 1 tools:latest")?;
    let next = cluster.wait_for_spread("next", [0, 0, 1])?;
    Ok(format!(
        "three, h3 has two: {two:?} with {given:?}, {reason:?}; two updated \
         start-first in their places; scaled to {one:?}, another service has {next:?}"
    ))
}

fn device(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "modem",
        "--device /run/made/modem:/dev/modem:rw tools:latest",
    )?;
    cluster.wait_for_spread("modem", [0, 0, 1])?;
    let first = &cluster.running("modem")?[0];
    cluster.exec(first, "[ -c /dev/modem ] && echo ATZ >/dev/modem")?;
    cluster.create("other", "--device /run/made/modem tools:latest")?;
    cluster.wait_for_task_reason("other", "device missing or in use on 3 nodes")?;
    let explained = cluster.swarmr("service explain other")?;
    ensure!(
        explained.contains("/run/made/modem is in use") && explained.contains("does not exist"),
        "{explained}"
    );
    cluster.swarmr("service rm modem")?;
    let then = cluster.wait_for_spread("other", [0, 0, 1])?;
    Ok(format!(
        "written to in its container on h3; the second task waits with a reason, then {then:?}"
    ))
}

fn host_ports(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "near",
        "--replicas 4 --publish published=8090,target=80,mode=host --update-order start-first \
         --update-monitor 500ms web:1",
    )?;
    let three = cluster.wait_for_spread("near", [1, 1, 1])?;
    let reason = "host-mode port already in use on 3 nodes";
    cluster.wait_for_task_reason("near", reason)?;
    let first = wait_for_servers(cluster, "1")?;
    cluster.swarmr("service scale --quiet near=3")?;
    cluster.swarmr("service update --quiet --image web:2 --wait-timeout 60s near")?;
    let updated = cluster.wait_for_image("near", IMAGE_WEB_2, 3)?;
    let then = wait_for_servers(cluster, "2")?;
    ensure!(updated == [1, 1, 1], "they are {updated:?}");
    Ok(format!(
        "four: {three:?}, the fourth reports {reason:?}; {first} of version 1 answered, after the update {then} of version 2"
    ))
}

/// Waits until a different container responds on port 8090 of each host, and returns their number.
fn wait_for_servers(cluster: &TestCluster, version: &str) -> Result<usize> {
    let mut servers = BTreeSet::new();
    for host in cluster.hosts.iter() {
        let address = SocketAddr::from((host.address(), 8090));
        let client = cluster.hosts.client();
        let server = cluster.until(&format!("version {version} on {address}"), || {
            let reply = client.get(address, "/", std::time::Duration::from_secs(2))?;
            ensure!(
                reply.word("version").as_deref() == Some(version),
                "{}",
                reply.text()
            );
            reply.word("host").context("no host")
        })?;
        servers.insert(server);
    }
    ensure!(servers.len() == 3, "{servers:?} answered");
    Ok(servers.len())
}

fn plugins(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "logged",
        "--log-driver nowhere --update-monitor 500ms tools:latest",
    )?;
    let reason = "missing plugin on 3 nodes";
    cluster.wait_for_task_reason("logged", reason)?;
    let none = cluster.containers("logged")?.len();
    ensure!(none == 0, "{none} containers exist");
    cluster.swarmr("service update --detach --quiet --log-driver json-file logged")?;
    let one = cluster.counted("logged", "one", |counts| counts.iter().sum::<usize>() == 1)?;
    Ok(format!(
        "a log driver that no engine has: {reason:?}; json-file: {one:?}"
    ))
}

/// The docker CLI gets an image's platforms from its registry, so this test sets them explicitly.
fn platforms(cluster: &TestCluster) -> Result<String> {
    let info = cluster.hosts[0]
        .engine()?
        .send("GET", "/info", "", b"")?
        .json()?;
    let own = info["Architecture"].as_str().context("no Architecture")?;
    for (name, architecture) in [("alien", "s390x"), ("native", own)] {
        let spec = json!({
            "Name": name,
            "TaskTemplate": {
                "ContainerSpec": {"Image": "tools:latest", "StopGracePeriod": 1_000_000_000},
                "Placement": {"Platforms": [{"OS": "linux", "Architecture": architecture}]},
            },
            "Mode": {"Replicated": {"Replicas": 3}},
        });
        let body = serde_json::to_vec(&spec)?;
        let api = cluster.hosts[0].swarmr_api()?;
        api.send("POST", "/services/create", "application/json", &body)?
            .json()?;
    }
    let native = cluster.wait_for_spread("native", [1, 1, 1])?;
    let reason = "unsupported platform on 3 nodes";
    cluster.wait_for_task_reason("alien", reason)?;
    let unsupported = cluster.counts("alien")?;
    ensure!(unsupported == [0, 0, 0], "{unsupported:?} run");
    Ok(format!(
        "for {own}: {native:?}; for s390x: {unsupported:?}, {reason:?}"
    ))
}
