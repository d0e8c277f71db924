//! An image on one host is distributed to all, and a private registry receives credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, IMAGE_WEB_1, Setup, eventually, image_archive};

use crate::real::{WAIT_LIMIT, form, registry, running};

/// Size of a layer that no host has yet: 100 MiB.
const LARGE_BYTES: u64 = 100 << 20;
const RECEIVED: &str = "received a layer of an image";

#[test]
fn an_image_of_one_host_runs_on_all_and_a_login_is_sent_along() {
    let setup = Setup::swarmr(4, env!("CARGO_BIN_EXE_swarmr"));
    let hosts = Hosts::new(&setup).unwrap();
    check_peer_transfer(&hosts).unwrap();
    check_registry_login(&hosts).unwrap();
}

/// Forms a cluster of hosts whose engines have no image yet.
fn form_without_images(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| {
        host.start_engine()?;
        host.start_daemon(&[])
    })?;
    form(hosts)
}

fn check_peer_transfer(hosts: &Hosts) -> Result<()> {
    form_without_images(hosts)?;
    let first = &hosts[0];
    let archive = first.folder().join("images.tar");
    fs::copy(image_archive()?, &archive)?;
    let loaded = first
        .swarmr(&["image", "load", &archive.to_string_lossy()])?
        .ok()?;
    ensure!(
        loaded.contains(&format!("Loaded image: {IMAGE_WEB_1}")),
        "{loaded}"
    );

    // Docker's client requests the digest, and gets the image ID if no registry responds.
    let create = "service create --detach --name web --replicas 4 --replicas-max-per-node 1";
    let words: Vec<&str> = create.split(' ').chain([IMAGE_WEB_1]).collect();
    first.docker_on_swarmr(&words)?.ok()?;
    let each = running(hosts, "web", 4)?;
    ensure!(each == [1; 4], "{each:?} run");
    let format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
    let inspect = ["service", "inspect", "--format", format, "web"];
    let image = first.docker_on_swarmr(&inspect)?.ok()?;
    ensure!(
        image.starts_with(&format!("{IMAGE_WEB_1}@sha256:")),
        "{image}"
    );

    let mut sources: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
    for host in hosts.iter().skip(1) {
        let received = received(host)?;
        let layers: BTreeSet<&String> = received.iter().map(|it| &it.layer).collect();
        println!("{}: {received:?}", host.name());
        ensure!(layers.len() == 2, "{} got {received:?}", host.name());
        ensure!(
            received.len() == 2,
            "a layer came in parts, or twice: {received:?}"
        );
        for one in received {
            sources
                .entry(one.layer.clone())
                .or_default()
                .insert(one.node);
            let bytes = *sizes.entry(one.layer).or_insert(one.bytes);
            ensure!(
                bytes == one.bytes,
                "a layer of {bytes} bytes was sent as {}",
                one.bytes
            );
        }
    }
    let (largest, _) = sizes
        .iter()
        .max_by_key(|(_, bytes)| **bytes)
        .context("no layer")?;
    ensure!(
        sources[largest].len() > 1,
        "all came from one host: {sources:?}"
    );

    let list = hosts[3].swarmr(&["image", "ls"])?.ok()?;
    let row = list.lines().find(|line| line.starts_with(IMAGE_WEB_1));
    ensure!(
        row.is_some_and(|row| row.ends_with("h1, h2, h3, h4")),
        "{list}"
    );
    Ok(())
}

/// A layer transfer, parsed from a daemon's log.
#[derive(Debug)]
struct LayerTransfer {
    layer: String,
    node: String,
    bytes: u64,
}

fn received(host: &Host) -> Result<Vec<LayerTransfer>> {
    let log = fs::read_to_string(host.folder().join("log/swarmr.log"))?;
    let lines = log.lines().filter(|line| line.contains(RECEIVED));
    let field = |line: &str, name: &str| -> Result<String> {
        let start = line.find(&format!("{name}=")).context("a field")? + name.len() + 1;
        Ok(line[start..]
            .split(' ')
            .next()
            .unwrap_or_default()
            .to_owned())
    };
    lines
        .map(|line| {
            Ok(LayerTransfer {
                layer: field(line, "layer")?,
                node: field(line, "node")?,
                bytes: field(line, "bytes")?.parse()?,
            })
        })
        .collect()
}

fn check_registry_login(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let other = &hosts[1];
    let private = registry::Registry::start(other, std::net::Ipv4Addr::LOCALHOST)?;
    private.publish(&image_archive()?, IMAGE_TOOLS, 1)?;
    let port = private.port;
    let image = format!("127.0.0.1:{port}/private:1");
    let create = "service create --detach --no-resolve-image --name private --restart-condition none \
                  --constraint node.hostname==h2";
    let words: Vec<&str> = create.split_whitespace().chain([image.as_str()]).collect();
    manager.docker_on_swarmr(&words)?.ok()?;
    let format = [
        "service",
        "ps",
        "--no-trunc",
        "--format",
        "{{.Error}}",
        "private",
    ];
    eventually("the registry rejects anonymous clients", WAIT_LIMIT, || {
        let errors = manager.swarmr(&format)?.ok()?;
        ensure!(errors.contains("no other node has the image"), "{errors}");
        Ok(())
    })?;
    let folder = manager.folder().join("home/.docker");
    fs::create_dir_all(&folder)?;
    let config = format!(
        r#"{{"auths": {{"127.0.0.1:{port}": {{"auth": "{}"}}}}}}"#,
        registry::LOGIN
    );
    fs::write(folder.join("config.json"), config)?;
    let update = "service update --detach --with-registry-auth --force private";
    manager
        .swarmr(&update.split(' ').collect::<Vec<_>>())?
        .ok()?;
    running(hosts, "private", 1)?;
    for words in [
        ["service", "inspect", "private"],
        ["service", "ps", "private"],
    ] {
        let output = manager.swarmr(&words)?.ok()?;
        ensure!(!output.contains("correct-horse"), "{output}");
    }
    ensure!(!hosts.logs().contains("correct-horse"), "a log has it");
    Ok(())
}

#[test]
fn extended_a_large_layer_reaches_each_of_five_hosts_once() {
    let setup = Setup::swarmr(5, env!("CARGO_BIN_EXE_swarmr"));
    let hosts = Hosts::new(&setup).unwrap();
    check_large_layer(&hosts).unwrap();
}

fn check_large_layer(hosts: &Hosts) -> Result<()> {
    form_without_images(hosts)?;
    let first = &hosts[0];
    first.load_images(&image_archive()?)?;
    let folder = first.folder().join("build");
    fs::create_dir_all(&folder)?;
    let build = format!(
        "cd {} && head -c {LARGE_BYTES} /dev/urandom >big && printf 'FROM {IMAGE_TOOLS}\\nCOPY big /big\\n' >Dockerfile \
         && DOCKER_BUILDKIT=0 docker --host unix:///run/docker.sock build -q -t big:1 .",
        folder.display()
    );
    first.sh(&build)?.ok()?;
    let create = "service create --detach --name big --mode global big:1";
    first
        .docker_on_swarmr(&create.split(' ').collect::<Vec<_>>())?
        .ok()?;
    running(hosts, "big", 5)?;
    for host in hosts.iter().skip(1) {
        let mut received = received(host)?;
        received.retain(|one| one.bytes > LARGE_BYTES / 2);
        println!("{}: {received:?}", host.name());
        let bytes: u64 = received.iter().map(|one| one.bytes).sum();
        // The archive adds a few blocks to the file.
        ensure!(
            (LARGE_BYTES..LARGE_BYTES + 65_536).contains(&bytes),
            "{} received {bytes} bytes of it",
            host.name()
        );
    }
    Ok(())
}
