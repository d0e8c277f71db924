//! Members of etcd on test hosts, with their default timing.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use testhosts::http::Connection;
use testhosts::{Host, unpack_package};

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
/// Timeout for one status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a member on each host, with its data on the same disk that the other systems use.
pub(crate) fn start(hosts: &[&Host]) -> Result<()> {
    let program = unpack_package("etcd-server")?.join("usr/bin/etcd");
    ensure!(program.is_file(), "no etcd at {}", program.display());
    let program = program.display();
    let peer = |host: &Host| format!("http://{}:{PEER_PORT}", host.address());
    let members = hosts.iter();
    let members = members.map(|host| format!("{}={}", host.name(), peer(host)));
    let members = members.collect::<Vec<_>>().join(",");
    for host in hosts {
        let name = host.name();
        let folder = host.folder().display();
        let peer = peer(host);
        let client = format!("http://{}", address(host));
        host.sh(&format!(
            "setsid {program} --name {name} --data-dir {folder}/etcd \
             --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
             --initial-cluster {members} >{folder}/log/etcd.log 2>&1 </dev/null &"
        ))?
        .ok()?;
    }
    Ok(())
}

/// Returns the address of the member that all members follow.
pub(crate) fn leader(hosts: &[&Host]) -> Result<IpAddr> {
    let statuses = hosts.iter().map(|host| status(host));
    let statuses = statuses.collect::<Result<Vec<_>>>()?;
    for (host, status) in hosts.iter().zip(&statuses) {
        let id = &status["header"]["member_id"];
        if id.is_string() && statuses.iter().all(|status| status["leader"] == *id) {
            return Ok(host.address().into());
        }
    }
    bail!("the members of etcd have no common leader")
}

pub(crate) fn term(host: &Host) -> Result<u64> {
    let status = status(host)?;
    Ok(status["raftTerm"].as_str().context("no term")?.parse()?)
}

/// Writes a key through a member's JSON gateway.
pub(crate) fn put(host: &Host, timeout: Duration) -> Result<()> {
    let body = br#"{"key": "a2V5", "value": "dmFsdWU="}"#;
    let reply = post(host, "/v3/kv/put", body, timeout)?;
    ensure!(reply["header"]["revision"].is_string(), "{reply}");
    Ok(())
}

pub(crate) fn address(host: &Host) -> SocketAddr {
    SocketAddr::from((host.address(), CLIENT_PORT))
}

fn status(host: &Host) -> Result<Value> {
    post(host, "/v3/maintenance/status", b"{}", STATUS_TIMEOUT)
}

fn post(host: &Host, path: &str, body: &[u8], timeout: Duration) -> Result<Value> {
    let address = address(host);
    host.inside(|| {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        let mut connection = Connection::new(stream, &address.to_string());
        connection
            .send("POST", path, "application/json", body)?
            .json()
    })
}
