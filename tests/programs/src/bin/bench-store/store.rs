//! Three managers of one system on fresh hosts.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use testhosts::http::{Api, Connection};
use testhosts::{Host, Hosts, Output, Setup, eventually, unpacked};

use crate::client::Door;

pub(crate) const MANAGERS: usize = 3;
/// Timeout for the managers to become stable.
const REST: Duration = Duration::from_secs(120);
/// Timeout for one status request.
const ANSWER: Duration = Duration::from_secs(5);
/// etcd's client port and peer port.
const ETCD_CLIENTS: u16 = 2379;
const ETCD_PEERS: u16 = 2380;

/// The system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Swarmr,
    Swarm,
    Etcd,
}

impl Side {
    pub(crate) const ALL: [Self; 3] = [Self::Swarmr, Self::Swarm, Self::Etcd];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Swarm => "docker swarm",
            Self::Etcd => "etcd",
        }
    }
}

/// A formed cluster of managers.
pub(crate) struct Store {
    side: Side,
    pub(crate) hosts: Hosts,
}

impl Store {
    pub(crate) fn new(side: Side, swarmr: &Path) -> Result<Self> {
        let hosts = u8::try_from(MANAGERS)?;
        let setup = match side {
            Side::Swarmr => Setup::swarmr(hosts, swarmr),
            // Docker's swarm mode refuses live-restore.
            Side::Swarm | Side::Etcd => Setup {
                live_restore: false,
                ..Setup::engines(hosts)
            },
        };
        let store = Self {
            side,
            hosts: Hosts::new(&setup)?,
        };
        let formed = match side {
            Side::Swarmr | Side::Swarm => store.form_swarm(),
            Side::Etcd => store.form_etcd(),
        };
        store
            .hosts
            .explain(formed.and_then(|()| store.rest()))
            .with_context(|| format!("three managers of {}", side.name()))?;
        Ok(store)
    }

    /// Waits until all managers are reachable and there is a leader.
    pub(crate) fn rest(&self) -> Result<()> {
        eventually("the managers are stable", REST, || match self.side {
            Side::Swarmr | Side::Swarm => self.api(0)?.within(ANSWER).at_rest(MANAGERS, MANAGERS),
            Side::Etcd => self.leader(0).map(drop),
        })
    }

    /// Returns the index of the leader's host, as host `by` sees it.
    pub(crate) fn leader(&self, by: usize) -> Result<usize> {
        let leader = match self.side {
            Side::Swarmr | Side::Swarm => self.api(by)?.within(ANSWER).leader()?,
            Side::Etcd => self.etcd_leader()?,
        };
        let found = self.hosts.iter().position(|host| host.address() == leader);
        found.with_context(|| format!("the leader's address {leader} is no host's"))
    }

    /// Returns the Docker API of the host with this index.
    pub(crate) fn api(&self, number: usize) -> Result<Api> {
        match self.side {
            Side::Swarmr => self.hosts[number].swarmr_api(),
            Side::Swarm | Side::Etcd => self.hosts[number].engine(),
        }
    }

    /// Returns the write endpoint of the host with this index.
    pub(crate) fn door(&self, number: usize) -> Result<Door> {
        Ok(match self.side {
            Side::Swarmr | Side::Swarm => Door::Docker(self.api(number)?.socket().to_owned()),
            Side::Etcd => Door::Etcd(etcd_address(&self.hosts[number])),
        })
    }

    /// Initializes a cluster on the first host, and joins the others as managers.
    fn form_swarm(&self) -> Result<()> {
        self.hosts.each(|host| {
            host.start_engine()?;
            match self.side {
                Side::Swarmr => host.start_daemon(&[]),
                Side::Swarm | Side::Etcd => Ok(()),
            }
        })?;
        let first = &self.hosts[0];
        let address = first.address().to_string();
        self.command(first, &["swarm", "init", "--advertise-addr", &address])?;
        let token = self.command(first, &["swarm", "join-token", "-q", "manager"])?;
        let manager = format!("{address}:2377");
        for host in self.hosts.iter().skip(1) {
            let own = host.address().to_string();
            let words = [
                "swarm",
                "join",
                "--token",
                &token,
                "--advertise-addr",
                &own,
                &manager,
            ];
            self.command(host, &words)?;
        }
        Ok(())
    }

    /// Runs Docker's client.
    fn command(&self, host: &Host, words: &[&str]) -> Result<String> {
        let output = match self.side {
            Side::Swarmr => host.docker_on_swarmr(words),
            Side::Swarm | Side::Etcd => host.docker(words),
        };
        output.and_then(Output::ok)
    }

    /// Starts a member on each host, with its data on the same disk that the other systems use.
    fn form_etcd(&self) -> Result<()> {
        let program = unpacked("etcd-server")?.join("usr/bin/etcd");
        ensure!(program.is_file(), "no etcd at {}", program.display());
        let program = program.display();
        let peer = |host: &Host| format!("http://{}:{ETCD_PEERS}", host.address());
        let members = self.hosts.iter();
        let members = members.map(|host| format!("{}={}", host.name(), peer(host)));
        let members = members.collect::<Vec<_>>().join(",");
        let start = |host: &Host| {
            let (name, folder) = (host.name(), host.folder().display());
            let (peer, client) = (peer(host), format!("http://{}", etcd_address(host)));
            host.sh(&format!(
                "setsid {program} --name {name} --data-dir {folder}/etcd \
                 --listen-client-urls {client} --advertise-client-urls {client} \
                 --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
                 --initial-cluster {members} >{folder}/log/etcd.log 2>&1 </dev/null &"
            ))?
            .ok()
        };
        self.hosts.each(start).map(drop)
    }

    /// Returns the address of the member that reports itself as leader.
    fn etcd_leader(&self) -> Result<IpAddr> {
        for host in self.hosts.iter() {
            let status = etcd_status(host)?;
            let (id, leader) = (&status["header"]["member_id"], &status["leader"]);
            if id.is_string() && id == leader {
                return Ok(host.address().into());
            }
        }
        bail!("no member of etcd leads")
    }
}

fn etcd_address(host: &Host) -> SocketAddr {
    SocketAddr::from((host.address(), ETCD_CLIENTS))
}

/// Returns a member's status.
fn etcd_status(host: &Host) -> Result<Value> {
    let address = etcd_address(host);
    host.inside(|| {
        let stream = TcpStream::connect_timeout(&address, ANSWER)?;
        stream.set_read_timeout(Some(ANSWER))?;
        let mut connection = Connection::new(stream, &address.to_string());
        let path = "/v3/maintenance/status";
        let reply = connection.send("POST", path, "application/json", b"{}")?;
        reply.json()
    })
}
