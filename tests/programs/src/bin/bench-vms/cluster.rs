//! Three managers of either system on fresh virtual machines.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testhosts::http::Api;
use testhosts::{Machine, Machines, eventually_on_vm, image_archive};

const MACHINES: usize = 3;
/// A long timeout, because emulated machines take minutes for what normally takes seconds.
const WAIT_LIMIT: Duration = Duration::from_secs(900);
/// The size of both systems' conntrack tables. The kernel's default for these machines is 8,192,
/// and their slow clocks keep a closed connection for ten minutes, so a fast round would fill it.
const CONNTRACK_MAX: u32 = 131_072;

/// The system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum System {
    Swarmr,
    Swarm,
}

impl System {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Swarm => "docker swarm",
        }
    }

    /// Returns the options for a plain overlay network and for an encrypted one.
    pub(crate) const fn network_options(self) -> [&'static str; 2] {
        match self {
            Self::Swarmr => ["--opt encrypted=false", ""],
            Self::Swarm => ["", "--opt encrypted"],
        }
    }
}

pub(crate) struct Cluster {
    system: System,
    pub(crate) machines: Machines,
}

impl Cluster {
    pub(crate) fn new(system: System, package: &Path) -> Result<Self> {
        let images = image_archive()?;
        let machines = match system {
            System::Swarmr => Machines::up(MACHINES, package)?,
            System::Swarm => Machines::boot(MACHINES)?,
        };
        thread::scope(|scope| {
            let load = |machine: &Machine| {
                let engine = machine.engine().within(WAIT_LIMIT);
                let images = &images;
                scope.spawn(move || engine.load_images(images))
            };
            let loading: Vec<_> = machines.iter().map(load).collect();
            loading
                .into_iter()
                .try_for_each(|it| it.join().unwrap_or_else(|_| bail!("panicked")))
        })?;
        for machine in machines.iter() {
            let set = format!("echo {CONNTRACK_MAX} >/proc/sys/net/netfilter/nf_conntrack_max");
            machine.run(&set)?.ok()?;
        }
        let cluster = Self { system, machines };
        if system == System::Swarm {
            cluster.form()?;
        }
        eventually_on_vm("all members are available", || {
            cluster.api().ensure_stable(MACHINES, MACHINES)
        })?;
        Ok(cluster)
    }

    pub(crate) const fn system(&self) -> System {
        self.system
    }

    /// Returns the cluster's API on the first machine.
    pub(crate) fn api(&self) -> Api {
        let first = &self.machines[0];
        let api = match self.system {
            System::Swarmr => first.swarmr_api(),
            System::Swarm => first.engine(),
        };
        api.within(WAIT_LIMIT)
    }

    /// Runs Docker's client on the first machine.
    pub(crate) fn docker(&self, args: &str) -> Result<String> {
        let socket = match self.system {
            System::Swarmr => "/run/swarmr/docker.sock",
            System::Swarm => "/run/docker.sock",
        };
        let first = &self.machines[0];
        first
            .run(&format!("docker --host unix://{socket} {args}"))?
            .ok()
    }

    /// Waits until `replicas` tasks of a service are running. A task that is still starting would
    /// take CPU time from the measurement.
    pub(crate) fn runs(&self, service: &str, replicas: u64) -> Result<()> {
        eventually_on_vm(&format!("all tasks of {service} run"), || {
            let services = self.api().get("/services?status=true")?;
            let mut services = services.as_array().into_iter().flatten();
            let found = services.find(|it| it["Spec"]["Name"] == service);
            let running = found.and_then(|it| it["ServiceStatus"]["RunningTasks"].as_u64());
            ensure!(running == Some(replicas), "{running:?} of {replicas}");
            Ok(())
        })
    }

    /// Returns the machine that runs a service's only task, and one that does not.
    pub(crate) fn machines_with_and_without_task(
        &self,
        service: &str,
    ) -> Result<(&Machine, &Machine)> {
        let runs = |machine: &&Machine| {
            let containers = machine.engine().service_containers(service);
            containers.is_ok_and(|all| !all.is_empty())
        };
        eventually_on_vm("the task runs", || {
            let (with, without): (Vec<_>, Vec<_>) = self.machines.iter().partition(runs);
            match (&with[..], &without[..]) {
                ([with], [without, ..]) => Ok((*with, *without)),
                _ => bail!("{} machines run it", with.len()),
            }
        })
    }

    fn form(&self) -> Result<()> {
        let first = self.machines[0].address();
        self.docker(&format!("swarm init --advertise-addr {first}"))?;
        let token = self.docker("swarm join-token --quiet manager")?;
        for machine in self.machines.iter().skip(1) {
            let join = format!("docker swarm join --token {token} {first}:2377");
            machine.run(&join)?.ok()?;
        }
        Ok(())
    }
}
