//! A running container, seen from inside its network namespace.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testhosts::{Client, Host, IMAGE_TOOLS, eventually};

use super::cluster::docker;
use super::dns::{self, Response};
use super::echo::{self, Protocol};
use super::subnet::Subnet;
use super::until;
use crate::real::WAIT_LIMIT;

/// A network namespace in which the test can open sockets.
pub(super) trait Netns: Sync {
    /// Runs `work` on a thread in the namespace.
    fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T>;

    /// Waits until an echo server answers over TCP and over UDP. Returns the source
    /// address that the server saw for TCP.
    fn wait_for_reachable(&self, address: impl Into<IpAddr>, port: u16) -> Result<IpAddr> {
        let to = (address.into(), port).into();
        let exchange = |protocol: Protocol| {
            until(&format!("{to} answers over {protocol:?}"), || {
                self.enter(|| echo::exchange(protocol, to, "ping"))
            })
        };
        exchange(Protocol::Udp)?;
        exchange(Protocol::Tcp)
    }
}

impl Netns for Host {
    fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        self.inside(work)
    }
}

impl Netns for Client {
    fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        self.inside(work)
    }
}

impl Netns for Container<'_> {
    fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        self.host.inside_process(self.pid, work)
    }
}

pub(super) struct Container<'a> {
    pub(super) host: &'a Host,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) hostname: String,
    /// The engine's own description.
    pub(super) inspected: Value,
    pid: u64,
}

impl<'a> Container<'a> {
    /// Waits for a running container of a service on `host`.
    pub(super) fn task(host: &'a Host, service: &str) -> Result<Self> {
        let what = format!("{service} runs on {}", host.name());
        eventually(&what, WAIT_LIMIT, || {
            let running = host.service_containers(service)?;
            Self::running(host, running.first().context("no container")?)
        })
    }

    /// Starts an idle container with `docker run` on swarmr's socket.
    pub(super) fn run(host: &'a Host, name: &str, options: &str) -> Result<Self> {
        docker(
            host,
            &format!("run -d --name {name} {options} {IMAGE_TOOLS}"),
        )?
        .ok()?;
        Self::running(host, name)
    }

    /// The container with this name or id, if it is running.
    pub(super) fn running(host: &'a Host, name: &str) -> Result<Self> {
        let inspected = host.engine()?.get(&format!("/containers/{name}/json"))?;
        let state = &inspected["State"];
        ensure!(state["Status"] == "running", "{name}: {state}");
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok(Self {
            host,
            id: text(&inspected["Id"]),
            name: text(&inspected["Name"]).replace('/', ""),
            hostname: text(&inspected["Config"]["Hostname"]),
            pid: state["Pid"].as_u64().context("no pid")?,
            inspected,
        })
    }

    /// The addresses of the container's interfaces, according to the kernel.
    pub(super) fn addresses(&self) -> Result<Vec<IpAddr>> {
        self.enter(|| {
            let addresses = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
                let address = interface.address?;
                let v4 = address.as_sockaddr_in().map(|v4| v4.ip().into());
                v4.or_else(|| address.as_sockaddr_in6().map(|v6| v6.ip().into()))
            });
            Ok(addresses.collect())
        })
    }

    /// The container's address in `subnet`.
    pub(super) fn address_in(&self, subnet: Subnet) -> Result<IpAddr> {
        let addresses = self.addresses()?;
        let found = addresses.iter().find(|address| subnet.contains(**address));
        found
            .copied()
            .with_context(|| format!("{} has no address in {subnet}: {addresses:?}", self.name))
    }

    /// Runs a shell script in the container.
    pub(super) fn exec(&self, script: &str) -> Result<String> {
        self.host
            .docker(&["exec", &self.id, "sh", "-c", script])?
            .ok()
    }

    /// The address that the container's `/etc/hosts` has for `name`.
    pub(super) fn hosts_entry(&self, name: &str) -> Result<IpAddr> {
        let hosts = self.read("/etc/hosts")?;
        let entry = hosts.lines().find_map(|line| {
            let mut words = line.split_whitespace();
            let address: Ipv4Addr = words.next()?.parse().ok()?;
            words.any(|word| word == name).then_some(address.into())
        });
        entry.with_context(|| format!("no {name} in /etc/hosts:\n{hosts}"))
    }

    /// Queries the first server in the container's `resolv.conf`.
    pub(super) fn query(&self, name: &str, record_type: u16) -> Result<Response> {
        let config = self.read("/etc/resolv.conf")?;
        let server = config
            .lines()
            .find_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok())
            .with_context(|| format!("no server in resolv.conf:\n{config}"))?;
        self.enter(|| dns::query(Protocol::Udp, server, name, record_type))
    }

    /// The IPv4 addresses of `name`, sorted.
    pub(super) fn resolve(&self, name: &str) -> Result<Vec<IpAddr>> {
        Ok(self.query(name, dns::A)?.addresses())
    }

    /// Waits until `name` resolves to exactly `expected`, which is sorted.
    pub(super) fn wait_for_resolution(&self, name: &str, expected: &[IpAddr]) -> Result<()> {
        let container = &self.name;
        let host = self.host.name();
        until(
            &format!("{name} is {expected:?} in {container} on {host}"),
            || {
                let found = self.resolve(name)?;
                ensure!(found == expected, "it is {found:?}");
                Ok(())
            },
        )
    }

    /// Waits until `name` has an IPv4 address, and returns the first.
    pub(super) fn lookup(&self, name: &str) -> Result<IpAddr> {
        self.first_address(name, dns::A)
    }

    /// The same for IPv6.
    pub(super) fn lookup6(&self, name: &str) -> Result<IpAddr> {
        self.first_address(name, dns::AAAA)
    }

    /// Starts an echo server on all addresses of the container.
    pub(super) fn listen(&self, port: u16) -> Result<echo::Server> {
        echo::Server::start(self, Ipv6Addr::UNSPECIFIED, port)
    }

    fn first_address(&self, name: &str, record_type: u16) -> Result<IpAddr> {
        until(&format!("{name} resolves in {}", self.name), || {
            let addresses = self.query(name, record_type)?.addresses();
            addresses.first().copied().context("no address")
        })
    }

    fn read(&self, file: &str) -> Result<String> {
        let path = self.host.path(&format!("/proc/{}/root{file}", self.pid))?;
        fs::read_to_string(path).with_context(|| format!("read {file} of {}", self.name))
    }
}
