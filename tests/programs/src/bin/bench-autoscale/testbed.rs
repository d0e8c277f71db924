//! The test cluster: three managers with an autoscaled service.

use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::{Apps, Host, Hosts, Output, Setup, WEB_PORT, cluster, eventually};

const HOSTS: u8 = 3;
/// Target requests per second for each task.
pub(crate) const PER_TASK: u32 = 25;
/// Maximum number of tasks.
pub(crate) const MAX_TASKS: usize = 10;
/// Scale-down delay in seconds. The default of several minutes would take most of the run.
const WINDOW_S: u64 = 15;

/// Timeout for any condition that is waited for.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(90);
/// Timeout for one response from a manager.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a response from a service that is scaled to zero.
const WAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay after which systemd restarts a daemon.
const RESTART: Duration = Duration::from_secs(1);

pub(crate) struct Testbed {
    pub(crate) hosts: Hosts,
}

/// The service's desired and running task counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tasks {
    pub(crate) desired: usize,
    pub(crate) running: usize,
}

impl Testbed {
    pub(crate) fn new(swarmr: &Path) -> Result<Self> {
        let hosts = Hosts::with_engines(&Setup::swarmr(HOSTS, swarmr))?;
        let testbed = Self { hosts };
        let result = testbed.form().and_then(|()| testbed.serve());
        testbed.hosts.explain(result)?;
        Ok(testbed)
    }

    fn form(&self) -> Result<()> {
        self.hosts.each(|host| host.start_daemon(&[]))?;
        cluster::form(&self.hosts)?;
        eventually("the managers are stable", WAIT_LIMIT, || {
            let managers = usize::from(HOSTS);
            let api = self.hosts[0].swarmr_api()?.within(RESPONSE_TIMEOUT);
            api.ensure_stable(managers, managers)
        })
    }

    /// Creates the service and waits until the published port responds on every host.
    fn serve(&self) -> Result<()> {
        cluster::shorten_conntrack_timeout(&self.hosts)?;
        let first = &self.hosts[0];
        first.create_web(1)?;
        Apps::new(self.hosts.iter(), 80).wait(1, WAIT_LIMIT)?;
        cluster::wait_for_published_ports(&self.hosts)?;
        let settings =
            format!("min=0,max={MAX_TASKS},requests={PER_TASK}/s,scale-down-after={WINDOW_S}s");
        let scale = [
            "service",
            "update",
            "--detach",
            "--autoscale",
            &settings,
            "web",
        ];
        swarmr(first, &scale).map(drop)
    }

    /// Returns the addresses at which the service is published.
    pub(crate) fn ports(&self) -> Vec<SocketAddr> {
        cluster::published(&self.hosts, |_| true)
    }

    /// Returns the task counts from the first manager that responds.
    pub(crate) fn tasks(&self) -> Result<Tasks> {
        eventually("a manager returns the service", WAIT_LIMIT, || {
            let output = self
                .hosts
                .iter()
                .find_map(|host| task_counts_from(host).ok());
            output.context("none does")
        })
    }

    /// Returns the output of `service explain`.
    pub(crate) fn explain(&self) -> Result<String> {
        swarmr(&self.hosts[0], &["service", "explain", "web"])
    }

    /// Kills the leader's daemon while tasks are being added, and restarts it as systemd would.
    /// Returns the time of the kill.
    pub(crate) fn kill_leader(&self) -> Result<Instant> {
        eventually("tasks are added", WAIT_LIMIT, || {
            let tasks = self.tasks()?;
            ensure!(tasks.running < tasks.desired, "{tasks:?}");
            Ok(())
        })?;
        let leader = self.hosts[0]
            .swarmr_api()?
            .within(RESPONSE_TIMEOUT)
            .leader()?;
        let leader = self.hosts.by_address(&leader.to_string());
        let leader = leader.context("the leader's address is no host's")?;
        leader.kill_daemon()?;
        let died = Instant::now();
        thread::sleep(RESTART);
        leader.start_daemon(&[])?;
        Ok(died)
    }

    /// Waits until the service has no container, then sends a request. Returns how long the client
    /// waited.
    pub(crate) fn wake(&self) -> Result<Duration> {
        Apps::new(self.hosts.iter(), 80).wait(0, WAIT_LIMIT)?;
        let port = SocketAddr::from((self.hosts[0].address(), WEB_PORT));
        let begin = Instant::now();
        let reply = self.hosts.client().get(port, "/", WAKE_TIMEOUT)?;
        let latency = begin.elapsed();
        ensure!(reply.status == 200, "status {}", reply.status);
        Ok(latency)
    }
}

fn task_counts_from(host: &Host) -> Result<Tasks> {
    let api = host.swarmr_api()?.within(RESPONSE_TIMEOUT);
    let services = api.get("/services?status=true")?;
    let count = |name: &str| {
        let count = services[0]["ServiceStatus"][name].as_u64();
        anyhow::Ok(usize::try_from(count.context("no service")?)?)
    };
    Ok(Tasks {
        desired: count("DesiredTasks")?,
        running: count("RunningTasks")?,
    })
}

fn swarmr(host: &Host, args: &[&str]) -> Result<String> {
    host.swarmr(args).and_then(Output::ok)
}
