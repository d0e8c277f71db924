//! A Nomad cluster with the Docker driver. `nomad.hcl` is its configuration.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testhosts::http::Connection;
use testhosts::{Host, Hosts, IMAGE_WEB_1, Process, eventually};

use crate::cluster::{Cluster, MANAGERS, STABLE_TIMEOUT, WORKER, index_of};

const HTTP_PORT: u16 = 4646;
const TIMEOUT: Duration = Duration::from_secs(30);
/// Creates the certificates in the current directory, and prints a gossip key.
const CREATE_KEYS: &str = "{ nomad tls ca create && nomad tls cert create -server \
    && nomad tls cert create -client; } >&2 && nomad operator gossip keyring generate";

/// Three agents that are both server and client, and one that is only a client.
pub(crate) struct Nomad<'a> {
    hosts: &'a Hosts,
    /// The first leader. It receives the jobs, as the other systems' leaders do.
    leader: &'a Host,
}

impl<'a> Nomad<'a> {
    /// Installs `program` on the hosts, and returns when every client can run containers.
    pub(crate) fn start(hosts: &'a Hosts, program: &Path) -> Result<Self> {
        let gossip_key = install(hosts, program)?;
        let servers = || hosts.iter().take(MANAGERS);
        let mut server_flags = vec![
            "-server".to_owned(),
            format!("-bootstrap-expect={MANAGERS}"),
            format!("-encrypt={gossip_key}"),
        ];
        server_flags.extend(servers().map(|host| format!("-retry-join={}", host.address())));
        let start_servers = |flags: &[String]| -> Result<Vec<PathBuf>> {
            let agents = servers().map(|host| launch(hosts, host, flags));
            let agents = agents.collect::<Result<_>>()?;
            eventually("Nomad accepts a write", STABLE_TIMEOUT, || {
                write_variable(&hosts[0], "ready", TIMEOUT)
            })?;
            Ok(agents)
        };

        // A client that registers before the first leader has created its keyring waits 15 to 30
        // seconds to retry. It is faster to bootstrap without clients and restart.
        let agents = start_servers(&server_flags)?;
        for host in servers() {
            let found = host.processes_named(&["nomad", "agent"]);
            found.iter().for_each(Process::kill);
        }
        eventually("Nomad exits", STABLE_TIMEOUT, || {
            ensure!(!agents.iter().any(|it| it.exists()), "an agent still runs");
            Ok(())
        })?;
        server_flags.push("-client".to_owned());
        start_servers(&server_flags)?;

        let addresses: Vec<_> = servers().map(|host| host.address().to_string()).collect();
        let client_flags = [
            "-client".to_owned(),
            format!("-servers={}", addresses.join(",")),
        ];
        launch(hosts, &hosts[WORKER], &client_flags)?;
        eventually("the cluster is stable", STABLE_TIMEOUT, || {
            let nodes = get(&hosts[0], "/nodes")?;
            check_stable(&nodes, &get(&hosts[0], "/operator/raft/configuration")?)
        })?;
        let leader = &hosts[leader(hosts)?];
        Ok(Self { hosts, leader })
    }
}

impl Cluster for Nomad<'_> {
    fn hosts(&self) -> &Hosts {
        self.hosts
    }

    fn leader(&self) -> Result<usize> {
        leader(self.hosts)
    }

    /// Nomad has no overlay network. Its containers use the engine's default bridge.
    fn create_network(&self) -> Result<()> {
        Ok(())
    }

    fn create_service(&self, name: &str, replicas: usize) -> Result<()> {
        let task = json!({
            "Name": "web",
            "Driver": "docker",
            "Config": {"image": IMAGE_WEB_1},
            // Every task reserves resources. These are small enough never to limit placement.
            "Resources": {"CPU": 20, "MemoryMB": 64},
        });
        let group = json!({"Name": "web", "Count": replicas, "Tasks": [task]});
        let job = json!({"Job": {"ID": name, "Type": "service", "TaskGroups": [group]}});
        request(self.leader, "POST", "/jobs", &job.to_string(), TIMEOUT).map(drop)
    }

    fn remove_service(&self, name: &str) -> Result<()> {
        let path = format!("/job/{name}?purge=true");
        request(self.leader, "DELETE", &path, "", TIMEOUT).map(drop)
    }

    fn write(&self, manager: usize, name: &str, timeout: Duration) -> Result<()> {
        write_variable(&self.hosts[manager], name, timeout)
    }
}

/// Puts the program, its configuration and certificates on every host. Returns the gossip key.
fn install(hosts: &Hosts, program: &Path) -> Result<String> {
    hosts.each(|host| {
        // A copy, so that its pages are not divided among the hosts. It is flushed here, so that
        // writeback does not slow Nomad's own disk writes.
        let copy = host.folder().join("bin/nomad");
        fs::copy(program, &copy).with_context(|| format!("copy {}", program.display()))?;
        Ok(File::open(copy)?.sync_all()?)
    })?;
    let gossip_key = hosts[0].sh(&format!("cd && {CREATE_KEYS}"))?.ok()?;
    let keys = hosts[0].folder().join("home");
    for (number, host) in hosts.iter().enumerate() {
        let role = if number == WORKER { "client" } else { "server" };
        let folder = host.path("/etc/nomad")?;
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("agent.hcl"), include_str!("nomad.hcl"))?;
        for (from, to) in [
            ("nomad-agent-ca.pem".to_owned(), "ca.pem"),
            (format!("global-{role}-nomad.pem"), "cert.pem"),
            (format!("global-{role}-nomad-key.pem"), "key.pem"),
        ] {
            fs::copy(keys.join(from), folder.join(to))?;
        }
    }
    Ok(gossip_key)
}

/// Starts an agent. Returns its directory in `/proc`.
fn launch(hosts: &Hosts, host: &Host, flags: &[String]) -> Result<PathBuf> {
    let script = include_str!("nomad.sh");
    let cgroup = format!("{}-nomad-{}", hosts.name(), host.name());
    let bind = format!("-bind={}", host.address());
    let args = [
        "unshare", "--mount", "bash", "-c", script, "nomad.sh", &cgroup, &bind,
    ];
    host.launch("nomad", &[&args.map(str::to_owned), flags].concat())
}

/// Fails unless every client is ready with a healthy Docker driver, and every server is a voter.
fn check_stable(nodes: &Value, raft: &Value) -> Result<()> {
    let nodes = nodes.as_array().into_iter().flatten();
    let ready = nodes
        .filter(|node| node["Status"] == "ready" && node["Drivers"]["docker"]["Healthy"] == true)
        .count();
    ensure!(ready == MANAGERS + 1, "{ready} clients are ready");
    let servers = raft["Servers"].as_array().into_iter().flatten();
    let voters = servers.filter(|server| server["Voter"] == true).count();
    ensure!(voters == MANAGERS, "{voters} servers are voters");
    Ok(())
}

fn leader(hosts: &Hosts) -> Result<usize> {
    let leader = get(&hosts[0], "/status/leader")?;
    let address = leader.as_str().and_then(|it| it.parse::<SocketAddr>().ok());
    index_of(hosts, address.context("there is no leader")?.ip())
}

/// Writes a variable, which is Nomad's counterpart of a config.
fn write_variable(host: &Host, name: &str, timeout: Duration) -> Result<()> {
    let body = json!({"Items": {"data": "0".repeat(256)}}).to_string();
    request(host, "PUT", &format!("/var/{name}"), &body, timeout).map(drop)
}

fn get(host: &Host, path: &str) -> Result<Value> {
    request(host, "GET", path, "", TIMEOUT)
}

/// Sends one request to the host's agent.
fn request(host: &Host, method: &str, path: &str, body: &str, timeout: Duration) -> Result<Value> {
    let agent = SocketAddr::from((Ipv4Addr::LOCALHOST, HTTP_PORT));
    let stream = host.inside(|| Ok(TcpStream::connect_timeout(&agent, timeout)?))?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let path = format!("/v1{path}");
    Connection::new(stream, "nomad")
        .send(method, &path, "application/json", body.as_bytes())
        .and_then(|reply| reply.json())
        .with_context(|| format!("{method} {path} on {}", host.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_stable_only_with_every_driver_and_voter() {
        let node =
            |healthy: bool| json!({"Status": "ready", "Drivers": {"docker": {"Healthy": healthy}}});
        let nodes = |last: bool| json!([node(true), node(true), node(true), node(last)]);
        let raft =
            |last: bool| json!({"Servers": [{"Voter": true}, {"Voter": true}, {"Voter": last}]});
        assert!(check_stable(&nodes(true), &raft(true)).is_ok());
        assert!(check_stable(&nodes(false), &raft(true)).is_err());
        assert!(check_stable(&nodes(true), &raft(false)).is_err());
    }
}
