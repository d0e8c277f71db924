//! Pausing an idle service's last task, and waking it, with a real engine.

use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_WEB_1, IMAGE_WEB_2, WEB_PORT, eventually};

use super::{
    WAIT_LIMIT, cluster_with_one_manager, tolerate_daemon_restarts, wait_for_published_ports,
};

const PAUSES: &str = "--autoscale min=0,max=2,idle=pause,scale-down-after=1s";

#[test]
fn extended_a_paused_task_is_woken_by_whatever_needs_it() -> Result<()> {
    let hosts = cluster_with_one_manager(2)?;
    let steps = || {
        tolerate_daemon_restarts(&hosts[0])?;
        let create = format!(
            "swarmr service create --no-resolve-image --name web --constraint node.hostname==h2 \
             --publish {WEB_PORT}:80 --mount src=data,dst=/data {PAUSES} {IMAGE_WEB_1}"
        );
        hosts[0].sh(&create)?.ok()?;
        wait_for_published_ports(&hosts)?;
        let container = wait_until_paused(&hosts, "web")?;
        wakes_through_every_node(&hosts).context("connections")?;
        an_open_connection_prevents_the_pause(&hosts).context("an open connection")?;
        no_request_is_lost_around_the_pause(&hosts).context("the race")?;
        survives_daemon_restarts(&hosts).context("restarts")?;
        is_backed_up(&hosts).context("backups")?;
        ensure!(
            wait_until_paused(&hosts, "web")? == container,
            "the task was replaced"
        );
        let update = format!("swarmr service update --no-resolve-image --image {IMAGE_WEB_2} web");
        hosts[0].sh(&update)?.ok()?;
        ensure!(wait_until_paused(&hosts, "web")? != container);
        request(&hosts, &hosts[0])?;
        runs_commands_and_stays_ready(&hosts).context("commands")
    };
    hosts.explain(steps())
}

/// Waits until the engine and the cluster both show the task as paused. Returns its container.
fn wait_until_paused(hosts: &Hosts, service: &str) -> Result<String> {
    eventually(&format!("{service} is paused"), WAIT_LIMIT, || {
        let list = format!("swarmr service ls --filter name={service}");
        let listed = hosts[0].sh(&list)?.ok()?;
        ensure!(listed.contains("1/1 (paused)"), "{listed}");
        paused_container(&hosts[1], service)?.context("the engine shows no paused container")
    })
}

fn paused_container(host: &Host, service: &str) -> Result<Option<String>> {
    let label = format!("label=com.docker.swarm.service.name={service}");
    let list = ["ps", "-q", "--filter", "status=paused", "--filter", &label];
    let listed = host.docker(&list)?.ok()?;
    Ok(listed.lines().next().map(str::to_owned))
}

fn port_of(host: &Host) -> SocketAddr {
    SocketAddr::from((host.address(), WEB_PORT))
}

fn request(hosts: &Hosts, through: &Host) -> Result<()> {
    let reply = hosts.client().get(port_of(through), "/", WAIT_LIMIT)?;
    ensure!(reply.status == 200, "status {}", reply.status);
    Ok(())
}

fn wakes_through_every_node(hosts: &Hosts) -> Result<()> {
    for host in hosts.iter() {
        wait_until_paused(hosts, "web")?;
        request(hosts, host)?;
    }
    Ok(())
}

fn an_open_connection_prevents_the_pause(hosts: &Hosts) -> Result<()> {
    let port = port_of(&hosts[0]);
    let _connection = hosts.client().inside(|| Ok(TcpStream::connect(port)?))?;
    request(hosts, &hosts[0])?;
    // Long enough for a pause that must not happen.
    thread::sleep(Duration::from_secs(2));
    ensure!(paused_container(&hosts[1], "web")?.is_none());
    Ok(())
}

/// The gaps between the requests sweep over the time at which the pause begins.
fn no_request_is_lost_around_the_pause(hosts: &Hosts) -> Result<()> {
    for gap_ms in (1_150..1_450).step_by(25) {
        request(hosts, &hosts[0])?;
        thread::sleep(Duration::from_millis(gap_ms));
    }
    Ok(())
}

fn survives_daemon_restarts(hosts: &Hosts) -> Result<()> {
    let worker = &hosts[1];
    wait_until_paused(hosts, "web")?;
    worker.stop_daemon()?;
    request(hosts, worker).context("while the daemon is stopped")?;
    worker.start_daemon(&[])?;

    wait_until_paused(hosts, "web")?;
    worker.kill_daemon()?;
    let port = port_of(worker);
    // The kernel accepts it, and it prevents another pause.
    let _waiting = hosts.client().inside(|| Ok(TcpStream::connect(port)?))?;
    worker.start_daemon(&[])?;
    eventually("the new daemon resumes the task", WAIT_LIMIT, || {
        ensure!(paused_container(worker, "web")?.is_none());
        Ok(())
    })?;
    request(hosts, worker)
}

fn is_backed_up(hosts: &Hosts) -> Result<()> {
    for command in [
        "swarmr service logs web",
        "swarmr volume backup --pause data >/dev/null",
    ] {
        wait_until_paused(hosts, "web")?;
        hosts[0].sh(command)?.ok()?;
    }
    Ok(())
}

/// The engine calls a paused container unhealthy, and its probes would fail.
fn runs_commands_and_stays_ready(hosts: &Hosts) -> Result<()> {
    let create = format!(
        "swarmr service create --no-resolve-image --name shell --constraint node.hostname==h2 \
         --publish 8081:80 --health-cmd 'echo ok' --health-interval 2s --health-retries 1 \
         --readiness-probe period=1s,timeout=20s,failures=1,tcp=80 {PAUSES} \
         {IMAGE_WEB_1}"
    );
    hosts[0].sh(&create)?.ok()?;
    let container = wait_until_paused(hosts, "shell")?;
    let output = hosts[0].sh("swarmr service exec shell echo awake")?.ok()?;
    ensure!(output == "awake", "{output}");
    ensure!(wait_until_paused(hosts, "shell")? == container);
    Ok(())
}
