//! Rollouts and scaling that follow the requests of a route.

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, IMAGE_WEB_2, eventually};

use super::{create_web, curl, swarmr, wait_until_all_nodes_serve};
use crate::real::{WAIT_LIMIT, cluster_with_one_manager, running, shorten_conntrack_timeout};

const URL: &str = "http://web.test";
const IDLE_URL: &str = "http://idle.test";
const UPDATE: &str = "service update --detach --no-resolve-image";

#[test]
fn requests_drive_a_canary_a_rollback_and_scaling_from_zero() {
    let hosts = cluster_with_one_manager(2).unwrap();
    shorten_conntrack_timeout(&hosts).unwrap();
    // The proxy must reach tasks that have no route out of their network.
    swarmr(&hosts[0], "network create --driver overlay --internal back").unwrap();
    create_web(&hosts[0], "--network back --replicas 2 --route web.test=80").unwrap();
    wait_until_all_nodes_serve(&hosts, URL).unwrap();
    // A service takes almost a minute to count as idle, so a second one does that meanwhile.
    create_idle_service(&hosts).unwrap();
    canary(&hosts).unwrap();
    check_rollback(&hosts).unwrap();
    check_scale_from_zero(&hosts).unwrap();
}

/// Sends `count` requests, and returns how many the second version answered.
fn count_v2_responses(hosts: &Hosts, count: usize) -> Result<usize> {
    let bodies = curl(hosts, &hosts[0], &format!("'{URL}/[1-{count}]'"))?.ok()?;
    ensure!(bodies.matches("version=").count() == count, "{bodies}");
    Ok(bodies.matches("version=2").count())
}

/// One of two tasks is new, and receives a tenth of the requests.
fn canary(hosts: &Hosts) -> Result<()> {
    let steps = "--update-steps 10% --update-steps-by requests";
    swarmr(
        &hosts[0],
        &format!("{UPDATE} {steps} --image {IMAGE_WEB_2} web"),
    )?;
    eventually("the new task serves", WAIT_LIMIT, || {
        ensure!(count_v2_responses(hosts, 100)? > 0);
        Ok(())
    })?;
    // Five standard deviations, if backends are chosen at random.
    let share = count_v2_responses(hosts, 1000)?;
    ensure!((53..=147).contains(&share), "{share} of 1000");
    eventually("the step is promoted", WAIT_LIMIT, || {
        swarmr(&hosts[0], "service promote --detach web")
    })?;
    wait_for_update_state(&hosts[0], "completed")?;
    ensure!(count_v2_responses(hosts, 20)? == 20);
    Ok(())
}

/// The new tasks run and listen, but close each connection without a response.
fn check_rollback(hosts: &Hosts) -> Result<()> {
    let update =
        format!("{UPDATE} --update-max-error-rate 5% --update-steps 50% --image {IMAGE_TOOLS}");
    let mut words: Vec<&str> = update.split(' ').collect();
    words.extend(["--args", "nc -ll -p 80 -e /bin/echo", "web"]);
    hosts[0].swarmr(&words)?.ok()?;
    eventually("the update rolls back", 2 * WAIT_LIMIT, || {
        // Each proxy avoids a backend for some seconds after a failure, so two collect errors sooner.
        for node in hosts.iter() {
            curl(hosts, node, &format!("--data x '{URL}/[1-20]'"))?;
        }
        let state = update_status(&hosts[0], "State")?;
        ensure!(state.starts_with("rollback"), "{state}");
        Ok(())
    })?;
    wait_for_update_state(&hosts[0], "rollback_completed")?;
    ensure!(count_v2_responses(hosts, 20)? == 20);
    Ok(())
}

/// Creates the service `idle`, sends it requests through every node, and lets it scale to zero.
fn create_idle_service(hosts: &Hosts) -> Result<()> {
    let create = "service create --quiet --no-resolve-image --name idle";
    let options = "--network back --replicas 2 --route idle.test=80";
    swarmr(&hosts[0], &format!("{create} {options} {IMAGE_WEB_2}"))?;
    wait_until_all_nodes_serve(hosts, IDLE_URL)?;
    let autoscale = "--autoscale min=0,max=2,requests=100/s,scale-down-after=10s";
    swarmr(&hosts[0], &format!("{UPDATE} {autoscale} idle")).map(drop)
}

fn check_scale_from_zero(hosts: &Hosts) -> Result<()> {
    eventually("the service sleeps", 4 * WAIT_LIMIT, || {
        running(hosts, "idle", 0)
    })?;
    let body = curl(hosts, &hosts[0], IDLE_URL)?.ok()?;
    ensure!(body.contains("version=2"), "{body}");
    Ok(())
}

fn update_status(host: &Host, field: &str) -> Result<String> {
    let service = host.swarmr_api()?.get("/services/web")?;
    let value = service["UpdateStatus"][field].as_str();
    Ok(value.unwrap_or_default().to_owned())
}

fn wait_for_update_state(host: &Host, expected: &str) -> Result<()> {
    eventually(expected, WAIT_LIMIT, || {
        let state = update_status(host, "State")?;
        ensure!(state == expected, "{}", update_status(host, "Message")?);
        Ok(())
    })
}
