//! swarmr daemons as plain processes on 127.0.0.1, without engines.

mod node;

use std::fs;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Index;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::sync::Mutex;

use anyhow::{Context, Result, bail, ensure};

pub use self::node::LocalNode;

/// Daemons with the fake engine, indexed from 0. None runs until it is started. Dropping them kills
/// the daemons and removes their directories.
#[derive(Debug)]
pub struct Local {
    nodes: Vec<LocalNode>,
    folder: PathBuf,
}

impl Local {
    /// Prepares `nodes` daemons of the program `swarmr`.
    pub fn new(swarmr: impl Into<PathBuf>, nodes: usize) -> Result<Self> {
        let swarmr = swarmr.into();
        ensure!(
            swarmr.is_file(),
            "{} does not exist: build swarmr first",
            swarmr.display()
        );
        let folder = scratch_folder()?;
        let mut local = Self {
            nodes: Vec::new(),
            folder,
        };
        for number in 1..=nodes {
            let name = format!("n{number}");
            let folder = local.folder.join(&name);
            fs::create_dir_all(folder.join("programs"))?;
            let (port, claim) = free_port()?;
            local.nodes.push(LocalNode {
                name,
                swarmr: Mutex::new(swarmr.clone()),
                folder,
                port,
                flags: Vec::new(),
                child: Mutex::new(None),
                _port_claim: claim,
            });
        }
        Ok(local)
    }

    /// Gives all daemons these options from their next start on.
    #[must_use]
    pub fn with_flags(mut self, flags: &[&str]) -> Self {
        for node in &mut self.nodes {
            node.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        }
        self
    }

    /// Starts all daemons and forms one cluster. The first `managers` are managers, and the others
    /// are workers.
    pub fn form(&self, managers: usize) -> Result<()> {
        for node in &self.nodes {
            node.start()?;
        }
        let first = self.nodes.first().context("no nodes")?;
        first.init()?;
        let manager = first.swarmr(&["join-token", "-q", "manager"])?.ok()?;
        let worker = first.swarmr(&["join-token", "-q", "worker"])?.ok()?;
        for (number, node) in self.nodes.iter().enumerate().skip(1) {
            node.join(first, if number < managers { &manager } else { &worker })?;
        }
        Ok(())
    }

    /// Returns the last lines of all logs.
    #[must_use]
    pub fn logs(&self) -> String {
        let logs = self
            .nodes
            .iter()
            .map(|node| format!("{}:\n{}\n", node.name, node.log(40)));
        logs.collect()
    }

    /// Prints the error in `result`, then the last lines of all logs. The error comes first,
    /// because CI systems cut long output. A test that panics prints the logs anyway.
    pub fn explain<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| eprintln!("{error:#}\n{}", self.logs()))
    }

    pub fn iter(&self) -> impl Iterator<Item = &LocalNode> {
        self.nodes.iter()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

impl Index<usize> for Local {
    type Output = LocalNode;

    fn index(&self, number: usize) -> &LocalNode {
        &self.nodes[number]
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        if std::thread::panicking() || std::env::var_os("SWARMR_SHOW_LOGS").is_some() {
            eprintln!("{}", self.logs());
        }
        for node in &self.nodes {
            let _ = node.kill();
        }
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Creates a directory with a short path, because a Unix socket's path is limited to 107 bytes.
fn scratch_folder() -> Result<PathBuf> {
    for number in 0..10_000 {
        let name = format!("swl{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        if fs::create_dir(&folder).is_ok() {
            return Ok(folder);
        }
    }
    bail!("no free name in {}", std::env::temp_dir().display())
}

/// Returns a port on 127.0.0.1 that is free for UDP and TCP, reserved until the claim is dropped.
///
/// The port is below the ephemeral range, so that no other socket takes it while its daemon is
/// down. The claim is an abstract socket, which keeps other tests from using the port and leaves no
/// file.
fn free_port() -> Result<(u16, UnixListener)> {
    for port in 20_000..30_000 {
        let name = SocketAddr::from_abstract_name(format!("swarmr-test-port-{port}"))?;
        let Ok(claim) = UnixListener::bind_addr(&name) else {
            continue;
        };
        let free = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if free {
            return Ok((port, claim));
        }
    }
    bail!("no free port on 127.0.0.1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_port_skips_claimed_ports() {
        let (first, _claim) = free_port().unwrap();
        let (second, _other) = free_port().unwrap();
        assert_ne!(first, second);
    }

    #[test]
    fn missing_program_is_reported() {
        let error = Local::new("/nonexistent/swarmr", 1).unwrap_err();
        assert!(error.to_string().contains("/nonexistent/swarmr"), "{error}");
    }

    #[test]
    fn start_fails_if_daemon_exits_immediately() {
        let local = Local::new("/bin/false", 1).unwrap();
        let error = local[0].start().unwrap_err().to_string();
        assert!(error.contains("exited immediately"), "{error}");
        assert!(!local[0].is_running() && local[0].pid().is_none());
    }

    #[test]
    fn directories_are_removed_on_drop() {
        let local = Local::new("/bin/true", 2).unwrap();
        let folder = local.folder.clone();
        assert!(folder.join("n2").is_dir());
        drop(local);
        assert!(!folder.exists());
    }
}
