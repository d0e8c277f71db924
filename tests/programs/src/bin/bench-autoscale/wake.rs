//! The first response of an idle service whose last task is paused or stopped, beside the engine's
//! own time to unpause a container. Each round measures all of them.

use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, IMAGE_WEB_1, Report, Setup, cluster, eventually};

use crate::testbed::WAIT_LIMIT;

const PAUSED_PORT: u16 = 8080;
const STOPPED_PORT: u16 = 8081;
const ENGINE_PORT: u16 = 8082;
/// Time for the hosts to become idle before a measurement.
const SETTLE: Duration = Duration::from_millis(500);

pub(crate) fn run(swarmr: &Path, rounds: usize) -> Result<Report> {
    let hosts = Hosts::with_engines(&Setup::swarmr(2, swarmr))?;
    hosts.explain(prepare(&hosts).and_then(|()| measure(&hosts, rounds)))
}

/// Forms a cluster of a manager and a worker. All containers run on the worker.
fn prepare(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_daemon(&[]))?;
    cluster::form_with_one_manager(hosts)?;
    let manager = &hosts[0];
    let worker = &hosts[1];
    for (name, port, settings) in [
        ("paused", PAUSED_PORT, "idle=pause,scale-down-after=2s"),
        ("stopped", STOPPED_PORT, "idle=stop"),
    ] {
        let create = format!(
            "swarmr service create --no-resolve-image --name {name} --constraint node.role==worker \
             --publish {port}:80 --autoscale min=0,max=1,{settings} {IMAGE_WEB_1}"
        );
        sh(manager, &create)?;
    }
    let publish = format!("{ENGINE_PORT}:80");
    let plain = ["run", "-d", "--name", "plain", "-p", &publish, IMAGE_WEB_1];
    worker.docker(&plain)?.ok()?;
    for (host, port) in [
        (manager, PAUSED_PORT),
        (worker, PAUSED_PORT),
        (worker, STOPPED_PORT),
        (worker, ENGINE_PORT),
    ] {
        eventually("the port answers", WAIT_LIMIT, || {
            request(hosts, host, port)
        })?;
    }
    Ok(())
}

fn measure(hosts: &Hosts, rounds: usize) -> Result<Report> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    let engine = worker.engine()?;
    let call_engine = |action: &str| {
        let path = format!("/containers/plain/{action}");
        let reply = engine.send("POST", &path, "application/json", b"")?;
        ensure!(reply.status == 204, "{action}: {}", reply.text());
        anyhow::Ok(())
    };
    let mut own_node = Vec::new();
    let mut other_node = Vec::new();
    let mut unpause = Vec::new();
    let mut stopped = Vec::new();
    for _round in 0..rounds {
        for (through, samples) in [(worker, &mut own_node), (manager, &mut other_node)] {
            eventually("the task is paused", WAIT_LIMIT, || {
                let paused = worker.docker(&["ps", "-q", "--filter", "status=paused"])?;
                ensure!(!paused.ok()?.is_empty(), "it runs");
                Ok(())
            })?;
            samples.push(time_ms(|| request(hosts, through, PAUSED_PORT))?);
        }

        call_engine("pause")?;
        unpause.push(time_ms(|| {
            call_engine("unpause")?;
            request(hosts, worker, ENGINE_PORT)
        })?);

        sh(manager, "swarmr service scale stopped=0")?;
        eventually("the task has stopped", WAIT_LIMIT, || {
            ensure!(worker.service_containers("stopped")?.is_empty(), "it runs");
            Ok(())
        })?;
        stopped.push(time_ms(|| request(hosts, worker, STOPPED_PORT))?);
    }
    let mut report = Report::default();
    report.compare_with("wake_paused", "ms", own_node, ("engine", unpause.clone()));
    report.compare_with(
        "wake_paused_other_node",
        "ms",
        other_node,
        ("engine", unpause),
    );
    report.add("wake_stopped", "ms", stopped);
    Ok(report)
}

fn time_ms(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    thread::sleep(SETTLE);
    let begin = Instant::now();
    work()?;
    Ok(begin.elapsed().as_secs_f64() * 1_000.0)
}

fn request(hosts: &Hosts, through: &Host, port: u16) -> Result<()> {
    let server = SocketAddr::from((through.address(), port));
    let reply = hosts.client().get(server, "/", WAIT_LIMIT)?;
    ensure!(reply.status == 200, "status {}", reply.status);
    Ok(())
}

fn sh(host: &Host, script: &str) -> Result<String> {
    host.sh(script)?.ok()
}
