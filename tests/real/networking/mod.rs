//! Networking on ordinary hosts: a manager and a worker in 10.0.0.0/16, in two routed subnets.
//!
//! Starting a cluster is slow, so each test runs several checks on one. Only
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

use std::time::Duration;

use anyhow::Result;
use cluster::Cluster;
use testhosts::{Hosts, assert_cases, eventually};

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
    assert_cases(Cluster::new, checks.concat());
}

#[test]
fn extended_checks_of_subnets_and_address_changes() {
    assert_cases(
        subnets::cluster,
        [subnets::CHECKS, addresses::CHANGES].concat(),
    );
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
    assert_cases(Cluster::new, checks.concat());
}

#[test]
fn extended_checks_of_forwarding_and_attachments() {
    let checks = [
        forwarding::CHECKS,
        inspect::CHECKS,
        node_local::EXTENDED_CHECKS,
        attachable::EXTENDED_CHECKS,
    ];
    assert_cases(Cluster::new, checks.concat());
}

#[test]
fn extended_firewall_checks_with_ufw() {
    assert_cases(
        host_firewalls::cluster_behind_ufw,
        host_firewalls::UFW_CHECKS.to_vec(),
    );
}

#[test]
fn extended_firewall_checks_with_firewalld() {
    assert_cases(
        host_firewalls::cluster_behind_firewalld,
        host_firewalls::FIREWALLD_CHECKS.to_vec(),
    );
}

#[test]
fn extended_firewall_checks_with_the_administrators_rules() {
    assert_cases(Cluster::new, user_rules::CHECKS.to_vec());
}

#[test]
fn extended_firewall_checks_with_faults_during_the_repair() {
    assert_cases(Cluster::new, firewall::FAULT_CHECKS.to_vec());
}

#[test]
fn extended_checks_behind_one_to_one_nat() {
    assert_cases(addresses::cluster_behind_nat, addresses::NAT.to_vec());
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
