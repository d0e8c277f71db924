//! A web service that is published on every host, and a stream of requests to it.

use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Apps, IMAGE_WEB_1, Probe};

use super::test_cluster::{Managers, TestCluster};
use crate::real::{RATE, published, wait_for_published_ports, wait_for_running_status};

/// Creates a cluster with the service's network.
pub(super) fn cluster_with_app_network(managers: Managers) -> Result<TestCluster> {
    let cluster = TestCluster::new(managers)?;
    create_app_network(&cluster)?;
    Ok(cluster)
}

pub(super) fn create_app_network(cluster: &TestCluster) -> Result<()> {
    cluster
        .swarmr("network create --driver overlay app")
        .map(drop)
}

/// Creates the service `web` from `web:1` on port 8080 of every host. Starts a stream of requests
/// once all its containers and all hosts respond.
pub(super) fn serve(cluster: &TestCluster, replicas: usize, flags: &str) -> Result<Probe> {
    let words = "--network app --publish 8080:80 --update-monitor 500ms --rollback-monitor 500ms";
    cluster.create(
        "web",
        &format!("{words} --replicas {replicas} {flags} web:1"),
    )?;
    cluster.wait_for_image("web", IMAGE_WEB_1, replicas)?;
    let mut apps = Apps::new(cluster.hosts.iter(), 80);
    cluster.until("all containers answer", || {
        let accepting = apps.accepting();
        ensure!(accepting == replicas, "{accepting} do");
        Ok(())
    })?;
    wait_for_running_status(&cluster.hosts[0], "web", replicas)?;
    wait_for_published_ports(&cluster.hosts)?;
    let targets = published(&cluster.hosts, |_| true);
    Probe::start(cluster.hosts.client(), targets, RATE)
}

/// Runs `work` and returns the lowest number of containers that accepted connections in the
/// meantime, starting from `all`, along with its result.
pub(super) fn fewest<T>(
    cluster: &TestCluster,
    all: usize,
    work: impl FnOnce() -> Result<T>,
) -> Result<(usize, T)> {
    let mut apps = Apps::new(cluster.hosts.iter(), 80);
    cluster.until("all containers can be counted", || {
        let accepting = apps.accepting();
        ensure!(accepting == all, "{accepting} are");
        Ok(())
    })?;
    wait_for_running_status(&cluster.hosts[0], "web", all)?;
    let (fewest, result) = apps.fewest_during(Duration::from_millis(5), work)?;
    Ok((fewest.min(all), result))
}
