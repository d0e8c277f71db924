//! Upgrades and downgrades between the previous release and this one while containers serve
//! requests. `scripts/test upgrade` runs this.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarmr_state::ClusterVersion;
use testhosts::{Host, Hosts, IMAGE_WEB_2, Probe, Setup, eventually};

use crate::cluster::upgrade::{ORDERS, current_binary, previous_binary, stored_level};
use crate::real::networking::tasks_resolve_each_other;
use crate::real::{
    RATE, WAIT_LIMIT, check_no_failed_requests, form, leader, published, running, serve, sshd,
};

const REPLICAS: usize = 6;

#[test]
#[ignore = "needs the previous release: scripts/test upgrade"]
fn upgrade_and_downgrade_lose_no_container_or_request() {
    let hosts = Hosts::with_engines(&Setup::swarmr(3, previous_binary())).unwrap();
    upgrade_and_downgrade(&hosts).unwrap();
}

fn upgrade_and_downgrade(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_daemon(&[]))?;
    form(hosts)?;
    ensure_stable(hosts)?;
    serve(hosts, REPLICAS)?;
    let before = containers(hosts)?;
    let raises_level = level(&hosts[0])? < ClusterVersion::NEWEST;
    let probe = Probe::start(hosts.client(), published(hosts, |_| true), RATE)?;

    replace(hosts, &hosts[0], current_binary(), &probe)?;
    // Between releases of the same level, downgrades need no hold.
    if raises_level {
        hosts[0].swarmr(&["update", "--hold-level"])?.ok()?;
    }
    let previous_binary = previous_binary();
    let turns = ORDERS.into_iter().flat_map(|order| {
        [
            ("up", order, current_binary()),
            ("down", order, &previous_binary),
        ]
    });
    for (direction, order, program) in turns.chain([("up", ORDERS[0], current_binary())]) {
        let turn = format!("{direction} in the order {order:?}");
        replace_all(hosts, order, program, &probe).context(turn.clone())?;
        let now = containers(hosts)?;
        ensure!(now == before, "{turn}: {now:?} run, not {before:?}");
        tasks_resolve_each_other(hosts, "web", REPLICAS).context(turn.clone())?;
    }

    if raises_level {
        hosts[0].swarmr(&["update", "--hold-level=false"])?.ok()?;
    }
    // This release must be able to update what the previous one created.
    let update = ["service", "update", "--image", IMAGE_WEB_2, "web"];
    let flags = ["--no-resolve-image", "--quiet", "--update-parallelism=3"];
    hosts[0]
        .docker_on_swarmr(&[&update[..], &flags].concat())?
        .ok()?;
    running(hosts, "web", REPLICAS)?;
    let now = containers(hosts)?;
    ensure!(now.is_disjoint(&before), "not all of {now:?} are new");
    tasks_resolve_each_other(hosts, "web", REPLICAS)?;
    eventually("all hosts record the newest level", WAIT_LIMIT, || {
        for host in hosts.iter() {
            let level = level(host)?;
            ensure!(level == ClusterVersion::NEWEST, "{}: {level}", host.name());
        }
        Ok(())
    })?;
    println!(
        "a rolling update afterwards: {}",
        check_no_failed_requests(&probe)?
    );
    Ok(())
}

#[test]
#[ignore = "needs the previous release: scripts/test upgrade"]
fn upgrade_over_ssh_and_its_rollback_lose_no_container_or_request() {
    let hosts = Hosts::with_engines(&Setup::swarmr(3, previous_binary())).unwrap();
    hosts.explain(upgrade_over_ssh(&hosts)).unwrap();
}

fn upgrade_over_ssh(hosts: &Hosts) -> Result<()> {
    let client = &hosts[0];
    sshd::prepare_client(client)?;
    for host in hosts.iter() {
        // The upgrade replaces this file, so it must not be the one that other tests use.
        let installed = host.folder().join("swarmr");
        fs::copy(previous_binary(), &installed)?;
        host.replace_program(&installed)?;
        sshd::start(host, host.name(), client, &[])?;
    }
    hosts.each(|host| host.start_daemon(&[]))?;
    form(hosts)?;
    ensure_stable(hosts)?;
    serve(hosts, REPLICAS)?;
    let before = containers(hosts)?;
    let previous_level = level(client)?;
    let program = current_binary().display();
    let publish = format!("cd && strip -o swarmr '{program}' && sha256sum swarmr >SHA256SUMS");
    client.sh(&publish)?.ok()?;
    let artifact = client.folder().join("home/swarmr");
    let upgrader = crate::real::client_only::install(client, &artifact)?;
    let upgrader = upgrader.as_ref().unwrap_or(&artifact).display();
    let probe = Probe::start(hosts.client(), published(hosts, |_| true), RATE)?;

    let upgrade = |arguments: &str, expected: &Path| -> Result<()> {
        let addresses = "--ssh ssh://h1 --ssh ssh://h2 --ssh ssh://h3";
        let command = format!("{upgrader} upgrade {arguments} {addresses}");
        client.sh(&command)?.ok()?;
        for host in hosts.iter() {
            ensure_runs(host, expected)?;
            ensure!(level(host)? == previous_level, "the level has risen");
        }
        let now = containers(hosts)?;
        ensure!(now == before, "{now:?} run, not {before:?}");
        tasks_resolve_each_other(hosts, "web", REPLICAS)?;
        check_no_failed_requests(&probe).map(drop)
    };
    upgrade("--hold-level ~/swarmr", &artifact).context("after the upgrade")?;
    let create = "echo new | swarmr config create written-before-rollback -";
    client.sh(create)?.ok()?;
    upgrade("--rollback", &previous_binary()).context("after the rollback")?;
    let inspect = ["config", "inspect", "written-before-rollback"];
    hosts.each(|host| host.swarmr(&inspect)?.ok()).map(drop)
}

fn ensure_runs(host: &Host, program: &Path) -> Result<()> {
    let daemon = host.daemon().context("no daemon runs")?;
    let size = fs::metadata(format!("/proc/{}/exe", daemon.pid))?.len();
    let is_expected = size == fs::metadata(program)?.len();
    ensure!(is_expected, "{} runs another program", host.name());
    Ok(())
}

/// Returns the format level of a host's state directory.
fn level(host: &Host) -> Result<ClusterVersion> {
    stored_level(&host.path("/var/lib/swarmr")?)
}

fn replace_all(hosts: &Hosts, order: [usize; 3], program: &Path, probe: &Probe) -> Result<()> {
    let leader = leader(hosts)?.address();
    let leader_index = hosts.iter().position(|host| leader == host.address());
    let leader_index = leader_index.context("no host has the leader's address")?;
    order
        .into_iter()
        .try_for_each(|offset| replace(hosts, &hosts[(leader_index + offset) % 3], program, probe))
}

/// Replaces a host's binary. Returns when the host serves again and every request in flight has
/// been answered.
///
/// Replacing the data plane restarts the user-space tunnel, which drops packets for a moment. If
/// the next host followed a second later, it would drop the retransmission of the same SYN.
fn replace(hosts: &Hosts, host: &Host, program: &Path, probe: &Probe) -> Result<()> {
    host.replace_program(program)?;
    host.stop_daemon()?;
    host.start_daemon(&[])?;
    ensure_stable(hosts)?;
    eventually("the data path is healthy", WAIT_LIMIT, || {
        host.swarmr(&["network", "doctor", "--dry-run"])?.ok()
    })?;
    println!(
        "{} runs {}: {}",
        host.name(),
        program.display(),
        check_no_failed_requests(probe)?
    );
    Ok(())
}

fn ensure_stable(hosts: &Hosts) -> Result<()> {
    eventually("all managers see each other", WAIT_LIMIT, || {
        hosts
            .each(|host| host.swarmr_api()?.ensure_stable(3, 3))
            .map(drop)
    })
}

/// Returns the running containers, as their engines report them.
fn containers(hosts: &Hosts) -> Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    for host in hosts.iter() {
        all.extend(host.service_containers("web")?);
    }
    Ok(all)
}
