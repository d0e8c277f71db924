//! Containers show their overlay under its own name and id, on every node.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::Check;
use super::cluster::{Cluster, docker, elements};
use super::container::Container;
use super::subnet::Subnet;

pub(super) const CHECKS: &[Check] = &[("containers show their overlay", overlay_is_listed)];

fn overlay_is_listed(cluster: &Cluster) -> Result<()> {
    let id = cluster.overlay("shown", "")?;
    cluster.overlay("unrelated", "")?;
    cluster.service("member", "--mode global --network shown")?;
    cluster.service("bystander", "--mode global --network unrelated")?;
    let subnet = cluster.subnet("shown")?;
    cluster.tasks("bystander")?;
    let members = cluster.tasks("member")?;
    // A manager lists the tasks of all nodes, its own first. A worker lists only its own.
    for (task, listed) in members.iter().zip([&members[..], &members[1..]]) {
        let host = task.host.name();
        in_container(task, &id, subnet).context(host.to_owned())?;
        in_network(task, &id, subnet).context(host.to_owned())?;
        let expected: Vec<&str> = listed.iter().map(|it| it.id.as_str()).collect();
        for filter in ["shown", &id] {
            let list = format!("ps -q --no-trunc --filter network={filter}");
            let found = docker(task.host, &list)?.ok()?;
            ensure!(
                found == expected.join("\n"),
                "{host}: {list} gave {found:?}, not {expected:?}"
            );
        }
    }
    Ok(())
}

/// Proxies read a container's address from `inspect` or from the container list.
fn in_container(task: &Container, id: &str, subnet: Subnet) -> Result<()> {
    let api = task.host.swarmr_api()?;
    let address = task.address_in(subnet)?.to_string();
    let inspected = api.get(&format!("/containers/{}/json", task.id))?;
    let list = api.get("/containers/json")?;
    let listed = elements(&list).find(|it| it["Id"] == task.id.as_str());
    for container in [&inspected, listed.context("the task is not listed")?] {
        let networks = &container["NetworkSettings"]["Networks"];
        let names: Vec<_> = networks
            .as_object()
            .into_iter()
            .flat_map(|it| it.keys())
            .collect();
        ensure!(names == ["shown"], "the container's networks are {names:?}");
        let endpoint = &networks["shown"];
        let matches = endpoint["NetworkID"] == id && endpoint["IPAddress"] == address.as_str();
        ensure!(
            matches,
            "expected network {id} and address {address}: {endpoint}"
        );
    }
    Ok(())
}

fn in_network(task: &Container, id: &str, subnet: Subnet) -> Result<()> {
    let list = "network ls --no-trunc --format '{{.Name}} {{.ID}} {{.Driver}} {{.Scope}}'";
    let lines = docker(task.host, list)?.ok()?;
    let expected = format!("shown {id} overlay swarm");
    ensure!(
        lines.lines().any(|it| it == expected),
        "no {expected:?} in\n{lines}"
    );

    let networks = task.host.swarmr_api()?.get("/networks")?;
    let same = elements(&networks).filter(|it| Subnet::of_network(it).is_ok_and(|it| it == subnet));
    let names: Vec<_> = same.map(|it| &it["Name"]).collect();
    ensure!(names == ["shown"], "{subnet} is listed as {names:?}");

    let address = format!("{}/", task.address_in(subnet)?);
    for reference in ["shown", id, &id[..12]] {
        let inspected = docker(task.host, &format!("network inspect {reference}"))?.ok()?;
        let network = &serde_json::from_str::<Value>(&inspected)?[0];
        let identity = ["Name", "Id", "Driver", "Scope"].map(|key| &network[key]);
        let member = network["Containers"][&task.id]["IPv4Address"].as_str();
        ensure!(
            identity == ["shown", id, "overlay", "swarm"]
                && member.is_some_and(|it| it.starts_with(&address)),
            "network inspect {reference}: {network}"
        );
    }
    Ok(())
}
