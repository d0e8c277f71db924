//! Networking on ordinary hosts: a manager and a worker in 10.0.0.0/16, in two routed subnets.
//!
//! Starting a cluster is slow, so each test runs several checks on one and reports all that fail.
//! `SWARMR_TEST_CHECK=TEXT` runs only the checks whose name contains TEXT. Only
//! `scripts/test --full` runs the tests whose names start with `extended_`.
//!
//! Containers are idle. Servers and clients are sockets that the test opens in their network
//! namespaces, which is much cheaper than `docker exec` and lets a check decide when a port opens.

mod addresses;
mod attachable;
mod cluster;
mod container;
mod dns;
mod echo;
mod firewall;
mod forwarding;
mod health;
mod host_access;
mod host_firewalls;
mod inspect;
mod isolation;
mod matrix;
mod name_resolution;
mod node_local;
mod policies;
mod ports;
mod selectors;
mod subnet;
mod subnets;
mod upstream;
mod user_rules;

use std::panic::resume_unwind;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster::Cluster;
use testhosts::{Hosts, eventually};

/// The time that a change may take to reach the data path once the containers run.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The name of a check, and the check.
type Check = (&'static str, fn(&Cluster) -> Result<()>);

#[test]
fn networks_isolate_resolve_publish_and_enforce_policies() {
    let checks = [
        isolation::CHECKS,
        name_resolution::CHECKS,
        ports::CHECKS,
        selectors::CHECKS,
        policies::CHECKS,
        node_local::CHECKS,
        attachable::CHECKS,
        // Last, because an engine cannot publish ports after its chains were flushed.
        firewall::CHECKS,
    ];
    run(Cluster::new, &checks);
}

#[test]
fn extended_checks_of_subnets_and_address_changes() {
    run(subnets::cluster, &[subnets::CHECKS, addresses::CHANGES]);
}

#[test]
fn extended_checks_of_access_and_fault_reports() {
    let checks = [
        host_access::CHECKS,
        ports::EXTENDED_CHECKS,
        selectors::EXTENDED_CHECKS,
        policies::EXTENDED_CHECKS,
        health::CHECKS,
    ];
    run(Cluster::new, &checks);
}

#[test]
fn extended_checks_of_forwarding_and_attachments() {
    let checks = [
        forwarding::CHECKS,
        inspect::CHECKS,
        node_local::EXTENDED_CHECKS,
        attachable::EXTENDED_CHECKS,
    ];
    run(Cluster::new, &checks);
}

#[test]
fn extended_firewall_checks_with_ufw() {
    run(
        host_firewalls::cluster_behind_ufw,
        &[host_firewalls::UFW_CHECKS],
    );
}

#[test]
fn extended_firewall_checks_with_firewalld() {
    run(
        host_firewalls::cluster_behind_firewalld,
        &[host_firewalls::FIREWALLD_CHECKS],
    );
}

#[test]
fn extended_firewall_checks_with_the_administrators_rules() {
    run(Cluster::new, &[user_rules::CHECKS]);
}

#[test]
fn extended_firewall_checks_with_faults_during_the_repair() {
    run(Cluster::new, &[firewall::FAULT_CHECKS]);
}

#[test]
fn extended_checks_behind_one_to_one_nat() {
    run(addresses::cluster_behind_nat, &[addresses::NAT]);
}

/// Waits until a task of `service` on each host resolves all of its `replicas`.
pub(super) fn tasks_resolve_each_other(
    hosts: &Hosts,
    service: &str,
    replicas: usize,
) -> Result<()> {
    hosts.iter().try_for_each(|host| {
        let task = container::Container::task(host, service)?;
        until(&format!("{service} resolves on {}", host.name()), || {
            let found = task.resolve(&format!("tasks.{service}"))?;
            anyhow::ensure!(found.len() == replicas, "it has {found:?}");
            Ok(())
        })
    })
}

/// Runs the checks in order on one cluster. The failures are printed last, below the hosts' logs.
fn run(create: fn() -> Result<Cluster>, groups: &[&[Check]]) {
    let filter = std::env::var("SWARMR_TEST_CHECK").unwrap_or_default();
    let mut checks = groups.concat();
    checks.retain(|(name, _)| name.contains(&filter));
    if checks.is_empty() {
        return;
    }
    let cluster = create().unwrap();
    let mut failures = Vec::new();
    for (name, check) in &checks {
        let start = Instant::now();
        let result = check(&cluster);
        if result.is_err() {
            println!("{}", cluster.describe());
        }
        let result = result.and(cluster.remove_workloads());
        let seconds = start.elapsed().as_secs_f64();
        match result {
            Ok(()) => println!("{seconds:5.1} s  {name}: ok"),
            Err(error) => {
                println!("{seconds:5.1} s  {name}: FAILED: {error:#}");
                failures.push(format!("{name}: {error:#}"));
            }
        }
    }
    if failures.is_empty() {
        return;
    }
    println!("{}", cluster.hosts.logs());
    drop(cluster);
    let failed = failures.len();
    let all = checks.len();
    let summary = format!(
        "{failed} of {all} checks failed:\n{}",
        failures.join("\n\n")
    );
    println!("\n{summary}");
    // Fails the test without a backtrace, which would only show this loop.
    resume_unwind(Box::new(summary));
}

/// Retries until `attempt` succeeds, for at most [`CONVERGENCE_TIMEOUT`].
fn until<T>(what: &str, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    eventually(what, CONVERGENCE_TIMEOUT, attempt)
}

/// Reverts a change to a host when dropped, so that a failed check does not affect the next one.
#[must_use]
struct Revert<F: FnMut() -> Result<String>>(F);

impl<F: FnMut() -> Result<String>> Drop for Revert<F> {
    fn drop(&mut self) {
        if let Err(error) = self.0() {
            println!("cannot revert a change: {error:#}");
        }
    }
}
