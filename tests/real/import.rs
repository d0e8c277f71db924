//! Docker Swarm and swarmr on the same hosts. Services migrate in both directions, and neither
//! orchestrator touches the other's objects.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Output, Setup, eventually};

use super::WAIT_LIMIT;

const STACK: &str = r#"
version: "3.8"
services:
  web:
    image: web:1
    networks: [back]
    secrets: [key]
    configs: [{source: site, target: /etc/site.conf}]
    ports: [{target: 80, published: 8080, mode: host}]
    stop_grace_period: 1s
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.zone == b]}}
  data:
    image: tools
    command: [sleep, "1000000"]
    networks: [back]
    volumes: ["disk:/data"]
    stop_grace_period: 1s
    deploy: {endpoint_mode: dnsrr}
networks: {back: {}}
volumes: {disk: {}}
secrets: {key: {file: ./secrets/shop_key}}
configs: {site: {file: ./site.conf}}
"#;
const SECRET: &str = "correct-horse-battery-staple";
const CONFIG: &str = "server {}";
const IMPORT: [&str; 2] = ["import", "--from-docker-swarm=unix:///run/docker.sock"];

#[test]
fn import_moves_services_from_docker_swarm_on_the_same_hosts() {
    let setup = Setup {
        // Docker's swarm mode does not support live restore.
        live_restore: false,
        ..Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))
    };
    let hosts = Hosts::with_engines(&setup).unwrap();
    hosts.explain(check_migration(&hosts)).unwrap();
}

fn check_migration(hosts: &Hosts) -> Result<()> {
    let one = &hosts[0];
    let two = &hosts[1];
    set_up_docker_swarm(one, two)?;
    set_up_swarmr_cluster(hosts)?;
    let bystander = docker_swarm_containers(hosts, "other")?;

    let refused = import(one, &["--move", "shop"])?;
    ensure!(refused.code == Some(3), "{refused:?}");
    ensure!(
        swarmr_containers(hosts, "shop_web")?.is_empty()
            && docker_swarm_containers(hosts, "shop_web")?.len() == 1
    );
    let words = ["--secrets-dir", "/root/secrets", "--move", "shop"];
    import(one, &words)?.ok()?;
    for service in ["shop_web", "shop_data"] {
        ensure!(
            docker_swarm_containers(hosts, service)?.is_empty(),
            "{service} runs there"
        );
        ensure!(
            swarmr_containers(hosts, service)?.len() == 1,
            "{service} does not run here"
        );
    }
    let web = swarmr_containers(hosts, "shop_web")?;
    for (file, content) in [("/run/secrets/key", SECRET), ("/etc/site.conf", CONFIG)] {
        let read = two.docker(&["exec", &web[0], "cat", file])?.ok()?;
        ensure!(read == content, "{file}: {read}");
    }
    let reply = one.get((two.address(), 8080), "/")?;
    ensure!(reply.status == 200, "{}", reply.text());

    let again = import(one, &words)?;
    ensure!(again.stderr.contains("nothing to change"), "{again:?}");
    again.ok()?;

    import(one, &["--undo", "shop_data"])?.ok()?;
    ensure!(
        swarmr_containers(hosts, "shop_data")?.is_empty()
            && docker_swarm_containers(hosts, "shop_data")?.len() == 1
    );
    import(one, &["--finish"])?.ok()?;
    let left = one.docker(&["service", "ls", "--format={{.Name}}"])?.ok()?;
    ensure!(
        left.lines().collect::<Vec<_>>() == ["other", "shop_data"],
        "{left}"
    );
    ensure!(
        docker_swarm_containers(hosts, "other")? == bystander,
        "it was touched"
    );

    hosts.each(|host| host.docker(&["swarm", "leave", "--force"])?.ok())?;
    ensure!(docker_swarm_containers(hosts, "other")?.is_empty());
    ensure!(
        swarmr_containers(hosts, "shop_web")? == web,
        "Docker removed it"
    );
    Ok(())
}

fn import(host: &Host, words: &[&str]) -> Result<Output> {
    host.swarmr(&[&IMPORT, words].concat())
}

/// Creates a Docker swarm with a stack and one service outside it.
fn set_up_docker_swarm(one: &Host, two: &Host) -> Result<()> {
    let address = one.address().to_string();
    one.docker(&["swarm", "init", "--advertise-addr", &address])?
        .ok()?;
    let token = one.docker(&["swarm", "join-token", "-q", "worker"])?.ok()?;
    let manager = format!("{address}:2377");
    two.docker(&["swarm", "join", "--token", token.trim(), &manager])?
        .ok()?;
    one.docker(&["node", "update", "--label-add", "zone=b", two.name()])?
        .ok()?;
    let file = one.path("/root/stack.yml")?;
    let folder = file.parent().context("a folder")?;
    fs::create_dir_all(folder.join("secrets"))?;
    fs::write(&file, STACK)?;
    fs::write(folder.join("secrets/shop_key"), SECRET)?;
    fs::write(folder.join("site.conf"), CONFIG)?;
    let deploy = "stack deploy --resolve-image never -c /root/stack.yml shop";
    one.docker(&deploy.split(' ').collect::<Vec<_>>())?.ok()?;
    let other = "service create --detach --no-resolve-image --endpoint-mode dnsrr --name other";
    let other: Vec<&str> = other
        .split(' ')
        .chain([IMAGE_TOOLS, "sleep", "1000000"])
        .collect();
    one.docker(&other)?.ok()?;
    eventually("Docker's Swarm runs them", WAIT_LIMIT, || {
        for service in ["shop_web", "shop_data", "other"] {
            let running = containers([one, two], service, false)?.len();
            ensure!(running == 1, "{running} of {service}");
        }
        Ok(())
    })
}

fn set_up_swarmr_cluster(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_daemon(&["--alongside-swarm"]))?;
    let one = &hosts[0];
    let two = &hosts[1];
    let address = one.address().to_string();
    one.swarmr(&["init", "--alongside-swarm", "--advertise-addr", &address])?
        .ok()?;
    let token = one.swarmr(&["join-token", "-q", "worker"])?.ok()?;
    let manager = format!("{address}:2377");
    two.swarmr(&[
        "join",
        "--alongside-swarm",
        "--token",
        token.trim(),
        &manager,
    ])?
    .ok()?;
    Ok(())
}

/// Returns the containers that swarmr runs for a service.
fn swarmr_containers(hosts: &Hosts, service: &str) -> Result<Vec<String>> {
    containers(hosts.iter(), service, true)
}

/// Returns the containers that Docker Swarm runs for a service.
fn docker_swarm_containers(hosts: &Hosts, service: &str) -> Result<Vec<String>> {
    containers(hosts.iter(), service, false)
}

fn containers<'a>(
    hosts: impl IntoIterator<Item = &'a Host>,
    service: &str,
    of_swarmr: bool,
) -> Result<Vec<String>> {
    let filter = format!("--filter=label=com.docker.swarm.service.name={service}");
    let format = "--format={{.ID}}|{{.Label \"io.swarmr.cluster\"}}|";
    let mut found = Vec::new();
    for host in hosts {
        let listed = host.docker(&["ps", &filter, format])?.ok()?;
        let listed = listed.lines().filter_map(|line| line.split_once('|'));
        let expected = listed.filter(|(_, cluster)| (*cluster == "|") != of_swarmr);
        found.extend(expected.map(|(id, _)| id.to_owned()));
    }
    Ok(found)
}
