//! A three-member etcd as an ordered service, under a writer. It must keep its quorum and every
//! acknowledged key through a rolling update and drains.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::unpack_package;

use super::journal::Journal;
use super::test_cluster::{Managers, TestCluster};
use super::web::cluster_with_app_network;

const MEMBER: &str = r#"name=$(hostname)
exec /shared/etcd --name $name --data-dir /data/etcd --logger zap --log-level error \
    --heartbeat-interval 200 --election-timeout 2000 --pre-vote \
    --listen-peer-urls http://0.0.0.0:2380 --listen-client-urls http://0.0.0.0:2379 \
    --initial-advertise-peer-urls http://$name:2380 --advertise-client-urls http://$name:2379 \
    --initial-cluster etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380"#;

/// Notes each acknowledged key.
const WRITER: &str = r#"trap exit TERM; n=0
while :; do
    n=$((n + 1))
    /shared/etcdctl --endpoints etcd:2379 --command-timeout 3s put key$n $n >/dev/null && note key$n
    sleep 0.2
done"#;

/// Succeeds while the member is part of a quorum.
const HEALTH: &str = "http=2379/health,period=1s,timeout=3s,failures=2";

#[test]
fn extended_etcd_keeps_its_data_and_its_quorum() {
    let cluster = cluster_with_app_network(Managers::Three).unwrap();
    let result = run(&cluster);
    if result.is_err() {
        println!("{}", cluster.diagnostics());
        println!("{:?}", cluster.try_swarmr("service logs --tail 15 etcd"));
    }
    cluster.hosts.explain(result).unwrap();
}

fn run(cluster: &TestCluster) -> Result<()> {
    let journal = Journal::new()?;
    for (package, program) in [("etcd-server", "etcd"), ("etcd-client", "etcdctl")] {
        let source = unpack_package(package)?.join("usr/bin").join(program);
        fs::copy(source, journal.directory().join(program))?;
    }
    journal.script("member", MEMBER)?;
    journal.script("writer", WRITER)?;
    let common = format!("--network app --mount {}", journal.mount());
    // No member is healthy alone, so they must start together.
    cluster.swarmr(&format!(
        "service create --name etcd --replicas 3 --ordered --ordered-parallel-start {common} \
         --slot-volume data:/data --min-available 2 --readiness-probe {HEALTH} --update-monitor 1s \
         --startup-probe grpc=2379,period=1s,failures=120 --restart-delay 1s tools:latest /shared/member"
    ))?;
    cluster.wait_for_spread("etcd", [1, 1, 1])?;
    cluster.create(
        "writer",
        &format!("{common} --constraint node.hostname==h1 tools:latest /shared/writer"),
    )?;
    has_all_keys(cluster, &journal, "the bootstrap")?;

    let before = cluster.ids("etcd")?;
    with_quorum(cluster, "service update --env-add VERSION=2 etcd")?;
    ensure!(
        cluster.ids("etcd")?.is_disjoint(&before),
        "a member was not updated"
    );
    has_all_keys(cluster, &journal, "a rolling update")?;

    // The timeout stops the member of h2, which cannot move without its volume. The budget then
    // keeps the member of h3 running beyond its own timeout.
    with_quorum(cluster, "node drain --wait --timeout 1s h2")?;
    cluster.wait_for_spread("etcd", [1, 0, 1])?;
    cluster.swarmr("node drain --timeout 1s h3")?;
    cluster.wait_for_task_reason("etcd", "budget")?;
    cluster.consistently(Duration::from_secs(5), || {
        ensure!(
            cluster.counts("etcd")? == [1, 0, 1],
            "the budget was broken"
        );
        Ok(())
    })?;
    cluster.swarmr("node activate h3")?;
    cluster.swarmr("node activate h2")?;
    has_all_keys(cluster, &journal, "two drains")?;

    with_quorum(cluster, "node drain --wait --move-volumes h3")?;
    cluster.counted("etcd", "3, none on h3", |counts| counts[0] + counts[1] == 3)?;
    has_all_keys(cluster, &journal, "a drain that moved a member")
}

/// Runs a command, during which at least two members must always run.
fn with_quorum(cluster: &TestCluster, command: &str) -> Result<()> {
    let hosts = &cluster.hosts;
    std::thread::scope(|scope| {
        let script = format!("timeout 180 swarmr {command}");
        let work = scope.spawn(move || hosts[0].sh(&script)?.ok());
        while !work.is_finished() {
            // The hosts are listed in turn, so a single low count can be an artefact.
            let is_low = || Ok::<_, anyhow::Error>(cluster.running("etcd")?.len() < 2);
            ensure!(!(is_low()? && is_low()?), "{command} stopped two members");
            std::thread::sleep(Duration::from_millis(50));
        }
        work.join().unwrap().map(drop)
    })
}

/// Checks that writes continue, and that each member has every acknowledged key in its own store.
fn has_all_keys(cluster: &TestCluster, journal: &Journal, after: &str) -> Result<()> {
    let before = journal.lines()?.len();
    let written = cluster.until(&format!("writes continue after {after}"), || {
        let lines = journal.lines()?;
        ensure!(lines.len() >= before + 3, "{before} keys so far");
        Ok(lines)
    })?;
    for slot in 1..=3 {
        let member = cluster.slot("etcd", slot)?;
        cluster.until(&format!("member {slot} has all keys after {after}"), || {
            let query = "/shared/etcdctl get --consistency s --prefix --keys-only key";
            let stored = cluster.exec(&member, query)?;
            let stored: BTreeSet<&str> = stored.lines().collect();
            let missing = written.iter().filter(|key| !stored.contains(key.as_str()));
            let missing: Vec<_> = missing.collect();
            ensure!(missing.is_empty(), "it lacks {missing:?}");
            Ok(())
        })?;
    }
    cluster.until("all members are ready", || {
        let replicas = cluster.swarmr("service ls --filter name=etcd --format '{{.Replicas}}'")?;
        ensure!(replicas.starts_with("3/3"), "{replicas}");
        Ok(())
    })?;
    println!("after {after}: all members have all {} keys", written.len());
    Ok(())
}
