//! Ordered services, update strategies, taints and set-based constraints.

use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::assert_cases;

use super::journal::Journal;
use super::test_cluster::{Managers, TestCluster};
use super::web::cluster_with_app_network;
use super::{Rule, sharing};

const RULES: &[Rule] = &[
    ("slots start upwards, and stop downwards", ordered),
    ("recreate stops all tasks first", recreate),
    ("taints and set-based constraints", taints),
];
const EXTENDED_RULES: &[Rule] = &[("surge and unavailability as percentages", percentages)];

#[test]
fn tasks_are_ordered_and_namespaces_share_the_cluster() {
    assert_cases(
        || cluster_with_app_network(Managers::One),
        [RULES, sharing::RULES].concat(),
    );
}

#[test]
fn extended_ordering_and_sharing_rules() {
    assert_cases(
        || cluster_with_app_network(Managers::One),
        [EXTENDED_RULES, sharing::EXTENDED_RULES].concat(),
    );
}

/// Creates a service whose tasks note when they start, become ready and stop, by host name.
fn create_with_journal(cluster: &TestCluster, name: &str, flags: &str) -> Result<Journal> {
    let journal = Journal::new()?;
    journal.script(
        "serve",
        "name=$(hostname); trap 'sleep 0.5; note $name stops; exit' TERM; note $name starts\n\
         sleep 1; note $name ready; : >/tmp/ready; idle",
    )?;
    cluster.swarmr(&format!(
        "service create --name {name} --network app --mount {} --update-monitor 500ms \
         --readiness-probe 'period=1s,cmd=[ -e /tmp/ready ]' {flags} tools:latest /shared/serve",
        journal.mount()
    ))?;
    Ok(journal)
}

fn ordered(cluster: &TestCluster) -> Result<String> {
    let journal = create_with_journal(
        cluster,
        "db",
        "--ordered --replicas 3 --slot-volume data:/data",
    )?;
    let expect = |slots: &[u64], events: &[&str]| {
        let of_slot = |slot: &u64| {
            events
                .iter()
                .map(move |event| format!("db-{slot} {event}"))
                .collect::<Vec<_>>()
        };
        let lines: Vec<String> = slots.iter().flat_map(of_slot).collect();
        journal.expect_lines(
            cluster,
            &lines.iter().map(String::as_str).collect::<Vec<_>>(),
        )
    };
    expect(&[1, 2, 3], &["starts", "ready"])?;
    for slot in 1..=3 {
        cluster.exec(&cluster.slot("db", slot)?, "hostname >>/data/owner")?;
    }
    cluster.swarmr("service update --env-add VERSION=2 db")?;
    expect(&[3, 2, 1], &["stops", "starts", "ready"])?;
    cluster.swarmr("service scale db=1")?;
    expect(&[3, 2], &["stops"])?;
    cluster.swarmr("service scale db=3")?;
    expect(&[2, 3], &["starts", "ready"])?;
    for slot in 1..=3 {
        let task = cluster.slot("db", slot)?;
        cluster.wait_for_output(&task, "cat /data/owner", &format!("db-{slot}"))?;
        cluster.wait_for_output(&task, "getent hosts db-1 db-2 db-3 | sort -u | wc -l", "3")?;
    }
    Ok("each slot kept its name and its volume".to_owned())
}

fn recreate(cluster: &TestCluster) -> Result<String> {
    let journal = create_with_journal(cluster, "app", "--replicas 3 --update-recreate")?;
    journal.take(cluster, 6)?;
    cluster.swarmr("service update --env-add VERSION=2 app")?;
    let lines = journal.take(cluster, 9)?;
    ensure!(
        lines[..3].iter().all(|line| line.ends_with("stops")),
        "{lines:?}"
    );
    Ok("three stopped before the first started".to_owned())
}

fn percentages(cluster: &TestCluster) -> Result<String> {
    let flags = "--replicas 4 --update-max-surge 25% --update-max-unavailable 25%";
    let journal = create_with_journal(cluster, "app", flags)?;
    journal.take(cluster, 8)?;
    cluster.swarmr("service update --env-add VERSION=2 app")?;
    let lines = journal.take(cluster, 12)?;
    let mut ready = 4;
    let mut fewest = 4;
    // As in Kubernetes, tasks that are stopping do not count towards the surge.
    let mut starting = 0;
    let mut most = 0;
    for line in &lines {
        match line.rsplit(' ').next() {
            Some("starts") => starting += 1,
            Some("ready") => (starting, ready) = (starting - 1, ready + 1),
            _ => ready -= 1,
        }
        fewest = fewest.min(ready);
        most = most.max(starting);
    }
    ensure!(fewest >= 3 && most <= 2, "{lines:?}");
    Ok(format!(
        "at least {fewest} were ready, and at most {most} starting"
    ))
}

fn taints(cluster: &TestCluster) -> Result<String> {
    let run = || -> Result<String> {
        cluster.swarmr("node update --taint-add gpu=yes:NoSchedule --label-add zone=c h3")?;
        cluster.swarmr("node update --label-add zone=b h2")?;
        cluster.create("plain", "--mode global tools:latest")?;
        cluster.create(
            "tolerant",
            "--mode global --toleration gpu --constraint 'node.labels.zone in (b,c)' tools:latest",
        )?;
        cluster.wait_for_spread("plain", [1, 1, 0])?;
        cluster.wait_for_spread("tolerant", [0, 1, 1])?;
        cluster.create("stuck", "--constraint node.labels.zone==c tools:latest")?;
        let reason = cluster.wait_for_task_reason("stuck", "taint")?;
        cluster.swarmr("node update --taint-add gpu:NoExecute h2")?;
        cluster.wait_for_spread("plain", [1, 0, 0])?;
        cluster.consistently(Duration::from_secs(1), || {
            ensure!(cluster.counts("tolerant")? == [0, 1, 1], "it was evicted");
            Ok(())
        })?;
        Ok(reason)
    };
    let result = run();
    for node in ["h2", "h3"] {
        cluster.try_swarmr(&format!("node update --taint-rm gpu {node}"))?;
    }
    result
}
