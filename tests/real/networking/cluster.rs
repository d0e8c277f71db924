//! A cluster of one manager and one worker, and the commands that drive it.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testhosts::{
    Fixture, Host, Hosts, IMAGE_TOOLS, Output, Setup, Topology, eventually_by_command,
};

use super::container::Container;
use super::subnet::Subnet;
use super::upstream::Upstream;
use super::{Revert, until};
use crate::real::{WAIT_LIMIT, init, join_as};

/// The hosts' DNS server, at the address that it has in many clouds.
pub(super) const RESOLVER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
/// A command that takes longer is stuck.
const COMMAND_LIMIT_SECONDS: u32 = 60;

/// Runs the `docker` command against swarmr's socket. The shell splits `line`.
pub(super) fn docker(host: &Host, line: &str) -> Result<Output> {
    command(host, "docker --host unix:///run/swarmr/docker.sock", line)
}

/// Runs the `swarmr` command. The shell splits `line`.
pub(super) fn swarmr(host: &Host, line: &str) -> Result<Output> {
    command(host, "swarmr", line)
}

fn command(host: &Host, program: &str, line: &str) -> Result<Output> {
    let output = host.sh(&format!("timeout {COMMAND_LIMIT_SECONDS} {program} {line}"))?;
    Ok(Output {
        command: format!("{}: {program} {line}", host.name()),
        ..output
    })
}

/// Fails unless the command failed with all of `words` in its error message.
pub(super) fn refused(output: &Output, words: &[&str]) -> Result<()> {
    let explained = words.iter().all(|word| output.stderr.contains(word));
    ensure!(
        !output.succeeded() && explained,
        "expected a refusal that mentions {words:?}: {output}"
    );
    Ok(())
}

/// Replaces the host's `resolv.conf` by renaming a new file, as DHCP clients do.
pub(super) fn set_resolvers(host: &Host, servers: &[Ipv4Addr]) -> Result<String> {
    let lines = servers
        .iter()
        .map(|server| format!("nameserver {server}\n"));
    fs::write(host.path("/etc/resolv.new")?, lines.collect::<String>())?;
    host.sh("mv /etc/resolv.new /etc/resolv.conf")?.ok()
}

/// The same until the result is dropped.
pub(super) fn override_resolvers<'a>(
    host: &'a Host,
    servers: &[Ipv4Addr],
) -> Result<impl Drop + use<'a>> {
    set_resolvers(host, servers)?;
    Ok(Revert(move || set_resolvers(host, &[RESOLVER])))
}

/// The elements of a JSON array; none for any other value.
pub(super) fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

pub(super) struct Cluster {
    _resolver: Upstream,
    pub(super) hosts: Hosts,
}

impl Cluster {
    pub(super) fn new() -> Result<Self> {
        let cluster = Self::unformed()?;
        cluster.form()?;
        Ok(cluster)
    }

    /// Hosts whose engines run, but not yet their daemons.
    pub(super) fn unformed() -> Result<Self> {
        let hosts = Hosts::with_engines(&Setup {
            topology: Some(Topology::Routed),
            // The engine's default: its restart also restarts containers.
            live_restore: false,
            ..Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))
        })?;
        let resolver = Upstream::start(hosts.client(), RESOLVER)?;
        hosts.each(|host| set_resolvers(host, &[RESOLVER]))?;
        Ok(Self {
            _resolver: resolver,
            hosts,
        })
    }

    /// Starts the daemons and joins the worker, which specifies no advertise address.
    pub(super) fn form(&self) -> Result<()> {
        self.hosts.each(|host| host.start_daemon(&[]))?;
        init(self.manager())?;
        join_as(self.manager(), self.worker(), "worker")?;
        self.nodes_ready()
    }

    pub(super) fn manager(&self) -> &Host {
        &self.hosts[0]
    }

    pub(super) fn worker(&self) -> &Host {
        &self.hosts[1]
    }

    pub(super) fn nodes_ready(&self) -> Result<()> {
        until("both nodes are ready", || {
            self.manager().swarmr_api()?.ensure_stable(2, 1)
        })
    }

    /// Runs a `docker` command on the manager, and returns its output if it succeeds.
    pub(super) fn docker(&self, line: &str) -> Result<String> {
        docker(self.manager(), line)?.ok()
    }

    /// A GET request to the manager's API.
    pub(super) fn get(&self, path: &str) -> Result<Value> {
        self.manager().swarmr_api()?.get(path)
    }

    /// Creates an overlay and returns its id.
    pub(super) fn overlay(&self, name: &str, options: &str) -> Result<String> {
        self.docker(&format!("network create -d overlay {options} {name}"))
    }

    /// The IPv4 subnet of a network.
    pub(super) fn subnet(&self, network: &str) -> Result<Subnet> {
        until(&format!("network {network} has a subnet"), || {
            Subnet::of_network(&self.get(&format!("/networks/{network}"))?)
        })
    }

    /// Creates a service of idle containers without waiting for it.
    pub(super) fn service(&self, name: &str, options: &str) -> Result<()> {
        self.docker(&service_create(name, options)).map(drop)
    }

    /// The same, constrained to one host.
    pub(super) fn service_on(&self, host: &Host, name: &str, options: &str) -> Result<()> {
        self.service(name, &format!("{} {options}", self.constraint(host)))
    }

    /// The option that places tasks on `host`. It uses the role, because host names change.
    pub(super) fn constraint(&self, host: &Host) -> &'static str {
        if host.name() == self.manager().name() {
            "--constraint node.role==manager"
        } else {
            "--constraint node.role==worker"
        }
    }

    /// Deploys a stack without waiting for it.
    pub(super) fn deploy(&self, stack: &str, compose: &Value) -> Result<()> {
        let file = self.manager().folder().join(format!("{stack}.yml"));
        // JSON is valid YAML.
        fs::write(&file, compose.to_string())?;
        let file = file.display();
        self.docker(&format!(
            "stack deploy --resolve-image never -c {file} {stack}"
        ))
        .map(drop)
    }

    /// Waits for the containers of a global service: the manager's, then the worker's.
    pub(super) fn tasks(&self, service: &str) -> Result<[Container<'_>; 2]> {
        Ok([
            Container::task(self.manager(), service)?,
            Container::task(self.worker(), service)?,
        ])
    }

    /// A service's IPv4 virtual addresses, one for each of its networks.
    pub(super) fn vips(&self, service: &str) -> Result<Vec<IpAddr>> {
        let service = self.get(&format!("/services/{service}"))?;
        let vips = elements(&service["Endpoint"]["VirtualIPs"]);
        let vips = vips.filter_map(|vip| vip["Addr"].as_str()?.split('/').next()?.parse().ok());
        Ok(vips.filter(IpAddr::is_ipv4).collect())
    }

    /// One line for each task of a service: its state and its error.
    pub(super) fn task_states(&self, service: &str) -> Result<String> {
        let format = "{{.CurrentState}} {{.Error}}";
        self.docker(&format!(
            "service ps --no-trunc --format '{format}' {service}"
        ))
    }

    /// The problems that `swarmr status` reports.
    pub(super) fn problems(&self) -> Result<Vec<String>> {
        let output = swarmr(self.manager(), "status --format json")?;
        let report: Value =
            serde_json::from_str(&output.stdout).with_context(|| output.to_string())?;
        let problems = report["problems"].as_array().context("no problem list")?;
        Ok(problems.iter().map(|it| it["what"].to_string()).collect())
    }

    /// Waits until `swarmr status` reports a problem that mentions all of `words`.
    pub(super) fn wait_for_problem(&self, words: &[&str]) -> Result<()> {
        eventually_by_command(&format!("status mentions {words:?}"), WAIT_LIMIT, || {
            let problems = self.problems()?;
            let matches = |problem: &String| words.iter().all(|word| problem.contains(word));
            ensure!(problems.iter().any(matches), "problems: {problems:?}");
            Ok(())
        })
    }

    /// Waits until neither `swarmr status` nor `swarmr network doctor` finds a fault.
    pub(super) fn wait_until_healthy(&self) -> Result<()> {
        eventually_by_command("the cluster is reported healthy", WAIT_LIMIT, || {
            let problems = self.problems()?;
            ensure!(problems.is_empty(), "problems: {problems:?}");
            swarmr(self.manager(), "network doctor --dry-run")?.ok()
        })
        .map(drop)
    }

    /// Removes all services and containers. Networks stay, so each check names its own.
    pub(super) fn remove_workloads(&self) -> Result<()> {
        let api = self.manager().swarmr_api()?;
        for service in elements(&api.get("/services")?) {
            let id = service["ID"].as_str().context("a service without an id")?;
            api.delete(&format!("/services/{id}"))?;
        }
        let removed = self.hosts.each(|host| {
            until("all containers are removed", || {
                let containers = host.engine()?.get("/containers/json?all=1")?;
                for container in elements(&containers) {
                    if container["Labels"]["com.docker.swarm.task.id"].is_null() {
                        let id = container["Id"].as_str().unwrap_or_default();
                        host.swarmr_api()?
                            .delete(&format!("/containers/{id}?force=1"))?;
                    }
                }
                let left: Vec<_> = elements(&containers).map(|it| &it["Names"][0]).collect();
                ensure!(left.is_empty(), "left: {left:?}");
                Ok(())
            })
        });
        removed.map(drop)
    }
}

impl Fixture for Cluster {
    fn after_failure(&self) {
        for line in ["status", "service ps --no-trunc $(swarmr service ls -q)"] {
            match swarmr(self.manager(), line) {
                Ok(output) => println!("{output}"),
                Err(error) => println!("{error:#}"),
            }
        }
    }

    fn clean_up(&self) -> Result<()> {
        self.remove_workloads()
    }

    fn logs(&self) -> String {
        self.hosts.logs()
    }
}

/// The arguments, for either client, that create a service of idle containers.
pub(super) fn service_create(name: &str, options: &str) -> String {
    format!(
        "service create --detach --no-resolve-image --stop-grace-period 1s --name {name} {options} {IMAGE_TOOLS}"
    )
}
