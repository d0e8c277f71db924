//! Namespaces on real engines: isolation of containers, quotas, fair shares and preemption.

use std::fs;

use anyhow::{Result, ensure};
use testhosts::Output;

use super::Rule;
use super::test_cluster::TestCluster;

pub(super) const RULES: &[Rule] = &[
    ("a client reaches only its own containers", isolation),
    ("quotas and default limits", quota),
    ("namespaces get shares by weight", shares),
    ("a higher priority preempts a lower one", preemption),
];
pub(super) const EXTENDED_RULES: &[Rule] = &[("a stack is deployed into a namespace", stack)];

fn wait_for_total(cluster: &TestCluster, service: &str, count: usize) -> Result<()> {
    let is_expected = |counts: [usize; 3]| counts.iter().sum::<usize>() == count;
    cluster
        .counted(service, &count.to_string(), is_expected)
        .map(drop)
}

/// Returns the flags of a task that takes a `parts`-th of the CPUs of h1, and runs only there.
fn part_of_h1(cluster: &TestCluster, parts: u64) -> Result<String> {
    let format = "{{.Description.Resources.NanoCPUs}}";
    let nano_cpus: u64 = cluster
        .swarmr(&format!("node inspect -f '{format}' h1"))?
        .trim()
        .parse()?;
    let cpus = (nano_cpus / parts / 1_000_000) as f64 / 1000.0;
    Ok(format!(
        "--constraint node.hostname==h1 --reserve-cpu {cpus}"
    ))
}

fn isolation(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("update --api-port 2376")?;
    for namespace in ["red", "blue"] {
        cluster.swarmr(&format!("namespace create {namespace}"))?;
    }
    cluster.swarmr("client create rita --role operator --grant red --output /run/rita")?;
    let manager = &cluster.hosts[0];
    let as_rita = |command: &str| -> Result<Output> {
        manager.sh(&format!(
            "export DOCKER_HOST=tcp://{}:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=/run/rita; \
             timeout 60 {command}",
            manager.address()
        ))
    };
    let file = manager.folder().join("red.yml");
    fs::write(
        &file,
        "version: '3.8'\nservices:\n  app:\n    image: tools:latest\n    volumes: ['data:/data']\n    \
         deploy: {placement: {constraints: [node.hostname==h2]}}\nvolumes: {data: {}}\n",
    )?;
    as_rita(&format!("docker stack deploy -d -c {} red", file.display()))?.ok()?;
    as_rita("swarmr -H $DOCKER_HOST service create -d --name peer --network default tools:latest")?
        .ok()?;
    for (name, node) in [("blue_near", "h1"), ("blue_far", "h2")] {
        let flags = format!("--constraint node.hostname=={node} --mount src={name},dst=/data");
        cluster.create(name, &format!("{flags} tools:latest"))?;
    }
    let own = cluster.wait_for_only_container("red_app")?;
    cluster.wait_for_output(
        &cluster.wait_for_only_container("red_peer")?,
        "getent hosts app red_app | wc -l",
        "2",
    )?;
    // NET_RAW is bit 13, and would let the task forge another's address.
    let raw = "echo $((0x$(grep CapBnd /proc/1/status | cut -f2) >> 13 & 1))";
    cluster.wait_for_output(&own, raw, "0")?;
    cluster.wait_for_task_reason("red_app", "Running Running")?;

    let on_container = |id: &str| {
        [
            format!("docker inspect --type container {id}"),
            format!("docker exec {id} hostname"),
            format!("docker logs {id}"),
            format!("docker top {id}"),
            format!("docker stats --no-stream {id}"),
            format!("docker cp {id}:/etc/hostname /run/rita/copy"),
        ]
    };
    for command in on_container(&own.id) {
        as_rita(&command)?.ok()?;
    }
    let mut denied = vec![
        "docker run --rm -v blue_near:/data tools:latest ls /data".to_owned(),
        "docker service create -d --name red_thief --mount src=blue_near,dst=/data tools:latest"
            .to_owned(),
        "docker service logs blue_far".to_owned(),
        "docker volume inspect blue_near".to_owned(),
        "swarmr -H $DOCKER_HOST service exec blue_far hostname".to_owned(),
    ];
    for service in ["blue_near", "blue_far"] {
        let other = cluster.wait_for_only_container(service)?;
        for reference in [&other.id, &other.id[..12], &other.name] {
            denied.extend(on_container(reference));
        }
        denied.push(format!("docker kill {}", other.id));
    }
    for command in &denied {
        let output = as_rita(command)?;
        ensure!(!output.succeeded() && output.code != Some(124), "{output}");
    }
    for command in [
        "docker ps -a --no-trunc",
        "docker service ls",
        "docker node ps h1 h2",
        "docker events --since 0 --until $(date +%s)",
    ] {
        let listed = as_rita(command)?.ok()?;
        ensure!(
            listed.contains("red_") && !listed.contains("blue"),
            "{command}: {listed}"
        );
    }
    Ok(format!(
        "{} commands on another namespace failed",
        denied.len()
    ))
}

fn quota(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("namespace create small --quota limit-memory=64m --default-limit-memory 32m")?;
    cluster.create("small_app", "--replicas 3 tools:latest")?;
    let reason = cluster.wait_for_task_reason("small_app", "quota")?;
    wait_for_total(cluster, "small_app", 2)?;
    for container in cluster.running("small_app")? {
        let limit = &cluster.inspect(&container)?["HostConfig"]["Memory"];
        ensure!(*limit == 32 << 20, "the limit is {limit}");
    }
    cluster.swarmr("service update -d --update-order start-first --update-monitor 500ms --image web:1 small_app")?;
    cluster.swarmr("namespace update small --quota limit-memory=96m")?;
    cluster.wait_for_image("small_app", "web:1", 3)?;
    Ok(reason)
}

const STACK: &str = r#"
services:
  web:
    image: web:1
    labels: {app: web}
    x-swarmr:
      config_dirs: ["/etc/site,config=motd:motd.txt"]
  client:
    image: tools:latest
configs:
  motd: {content: "$MOTD"}
x-swarmr:
  selector_services:
    front: {selector: app=web, ports: ["81:80"]}
  network_policies:
    web: {selector: app=web, ingress: ["port=80"]}
"#;

fn stack(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("namespace create team --default-limit-memory 32m")?;
    let manager = &cluster.hosts[0];
    let file = manager.folder().join("site.yml");
    fs::write(&file, STACK)?;
    let with_file = |motd: &str, command: &str| {
        let file = file.display();
        let line = format!("MOTD={motd} timeout 90 swarmr -n team stack {command} -c {file} site");
        manager.sh(&line)?.ok()
    };
    with_file("one", "deploy")?;
    let web = cluster.wait_for_only_container("team_site_web")?;
    let client = cluster.wait_for_only_container("team_site_client")?;
    cluster.wait_for_output(
        &client,
        "wget -qO- site_front:81 | cut -d' ' -f1",
        "version=1",
    )?;
    cluster.wait_for_output(&web, "cat /etc/site/motd.txt", "one")?;
    let version = || cluster.field("team_site_client", "{{.Version.Index}}");
    let before = version()?;
    with_file("two", "deploy")?;
    cluster.wait_for_output(&web, "cat /etc/site/motd.txt", "two")?;
    ensure!(
        cluster.wait_for_only_container("team_site_web")?.id == web.id,
        "it was replaced"
    );
    ensure!(
        version()? == before,
        "the default limit counted as a change"
    );
    cluster.swarmr("-n team stack rm site")?;
    // Only an empty namespace can be removed.
    cluster.until("the stack leaves nothing", || {
        cluster.swarmr("namespace rm team")
    })?;
    Ok("its selector service answered, and its config changed in place".to_owned())
}

fn shares(cluster: &TestCluster) -> Result<String> {
    let flags = format!("{} --replicas 6 tools:latest", part_of_h1(cluster, 6)?);
    cluster.swarmr("node pause h1")?;
    for (namespace, weight) in [("light", 1), ("heavy", 2)] {
        cluster.swarmr(&format!("namespace create {namespace} --weight {weight}"))?;
        cluster.create(&format!("{namespace}_app"), &flags)?;
        cluster.wait_for_task_reason(&format!("{namespace}_app"), "no suitable node")?;
    }
    cluster.swarmr("node activate h1")?;
    wait_for_total(cluster, "light_app", 2)?;
    wait_for_total(cluster, "heavy_app", 4)?;
    Ok("weights 1 and 2 got 2 and 4 of 6 places".to_owned())
}

fn preemption(cluster: &TestCluster) -> Result<String> {
    let third = part_of_h1(cluster, 3)?;
    cluster.create(
        "store",
        &format!("{third} --priority=-5 --mount src=store,dst=/data tools:latest"),
    )?;
    let store = cluster.wait_for_only_container("store")?;
    cluster.create("batch", &format!("{third} --replicas 2 tools:latest"))?;
    wait_for_total(cluster, "batch", 2)?;
    cluster.create("urgent", &format!("{third} --priority 10 tools:latest"))?;
    wait_for_total(cluster, "urgent", 1)?;
    wait_for_total(cluster, "batch", 1)?;
    ensure!(
        cluster.wait_for_only_container("store")?.id == store.id,
        "the task with a volume was stopped"
    );
    cluster.swarmr("service rm urgent")?;
    wait_for_total(cluster, "batch", 2)?;
    Ok("one task gave way and returned; the one with a volume stayed".to_owned())
}
