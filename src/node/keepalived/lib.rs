//! Runs `keepalived`, which keeps each floating IP address on one node by VRRP.
//! docs/design/entry-point.md gives the reasons for the design.
//!
//! The process outlives the daemon, so all that is known about it is in one directory, where a later
//! daemon or `swarmr uninstall` finds it. `config` writes its configuration, `witness` notices an
//! address with two holders, `rivals` one that a cut-off node should give up, and `neighbours` one that
//! another machine has.

mod config;
mod neighbours;
#[cfg(target_os = "linux")]
mod rivals;
mod witness;

use std::ffi::OsStr;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs, io};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarmr_os::subprocess;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

pub use config::Instance;
pub use neighbours::find_neighbour;
#[cfg(target_os = "linux")]
pub use rivals::Rivals;
pub use witness::Witness;

/// The age that a process needs before it may be reloaded. Versions 2.2.8 to 2.3.1 ignore all
/// advertisements from then on if they are reloaded within their startup delay of 1 s.
pub const RELOAD_AFTER: Duration = Duration::from_secs(3);

const CONFIG: &str = "keepalived.conf";
/// A copy of the configuration that the running process has been told to read.
const LOADED: &str = "loaded.conf";
/// A process of 0.3.0 tracks `penalty`, and multiplies it by five, until it is reloaded.
const PENALTY: &str = "priority-penalty";
/// The scale has room for this many scores. Higher ones count as equal.
const POINTS_MAX: u8 = 5;
/// The daemon holds a lock on this file.
const PRESENCE: &str = "daemon.lock";
/// A line of `ADDRESS DEVICE` for each address that keepalived may have added.
const ADDRESSES: &str = "addresses";
/// A line of `SOURCE PEER` for each present or former candidate, newest first.
const LINKS: &str = "links";
const MAIN_PID: &str = "keepalived.pid";
/// keepalived's child, which runs VRRP.
const VRRP_PID: &str = "vrrp.pid";
const START_DEADLINE: Duration = Duration::from_secs(10);
const STOP_DEADLINE: Duration = Duration::from_secs(3);
const IP_DEADLINE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Searched after `PATH`, which often lacks them for users other than root.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin";

#[derive(Debug, thiserror::Error)]
pub enum KeepalivedError {
    #[error("{0} is not installed")]
    NotInstalled(&'static str),
    #[error("keepalived cannot use the name {0:?}: expected only letters, digits and /._-+")]
    Unsafe(String),
    #[error("cannot write to {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot start keepalived: {0}")]
    Start(io::Error),
    #[error("keepalived does not exit")]
    StillRunning,
    #[error("cannot remove {address} from {device}")]
    Remove { address: IpAddr, device: String },
}

/// How well a node would serve the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Ready,
    /// With its fault score, from 1.
    Degraded(u8),
    NotReady,
    ShuttingDown,
}

/// A node's claim to the addresses. The candidate with the best one holds them. Each field only
/// breaks the ties of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    pub priority: Priority,
    /// The number of the addresses' families for which the host has no default route.
    pub missing_default_routes: u8,
    /// Whether the host's firewall blocks a port of the routes. Counts as one missing default route.
    pub blocks_routes: bool,
    pub takes_over: bool,
}

impl Claim {
    /// Candidates of 0.3.0 share the scale. They have 40 for every degraded node, and only the wide steps.
    fn penalty(self) -> i32 {
        let (of_priority, step) = match self.priority {
            Priority::Ready => (0, 5),
            Priority::Degraded(points) => (28 + 8 * i32::from(points.min(POINTS_MAX)), 1),
            Priority::NotReady => (80, 5),
            Priority::ShuttingDown => (120, 5),
        };
        let obstacles = i32::from(self.missing_default_routes) + i32::from(self.blocks_routes);
        of_priority + step * (2 * obstacles - i32::from(self.takes_over))
    }
}

/// Shows keepalived that the daemon runs, until it is dropped or the process ends.
#[derive(Debug)]
pub struct Presence {
    _locked: fs::File,
}

/// The keepalived of one daemon, whether or not it runs.
#[derive(Debug, Clone)]
pub struct Keepalived {
    directory: PathBuf,
}

impl Keepalived {
    /// The directory is beside the daemon's socket, where a reboot clears it.
    pub fn beside(socket: &Path) -> Self {
        Self {
            directory: socket.with_added_extension("entry-point"),
        }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn is_installed() -> bool {
        find_program("keepalived").is_ok()
    }

    /// Returns whether the daemon has found floating addresses in its cluster's settings.
    pub fn is_needed(&self) -> bool {
        self.directory.join(PENALTY).exists()
    }

    /// A process that a signal has stopped does not count, because it keeps its addresses while
    /// another node takes them.
    pub fn is_running(&self) -> bool {
        let runs = |pid_file| self.process(pid_file).is_some_and(|pid| !is_stopped(pid));
        runs(MAIN_PID) && runs(VRRP_PID)
    }

    /// Returns the addresses that keepalived may have added, which are not the host's own.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.recorded().into_iter().map(|it| it.0).collect()
    }

    /// keepalived watches the file, so this takes effect at once.
    pub fn set_priority(&self, claim: Claim) -> Result<(), KeepalivedError> {
        self.write(PENALTY, &format!("{}\n", claim.penalty()))
    }

    /// Without the result, the node's priority falls after a while, because its backends become
    /// outdated. Returns `None` while keepalived is testing the lock. The priority must have been set.
    pub fn show_presence(&self) -> Option<Presence> {
        let file = fs::File::create(self.directory.join(PRESENCE)).ok()?;
        file.try_lock().ok()?;
        Some(Presence { _locked: file })
    }

    /// Starts, adopts, reloads or stops the process so that it runs `instances`, and removes the
    /// addresses that it has left behind. The priority must have been set. See [`RELOAD_AFTER`].
    pub async fn apply(&self, instances: &[Instance]) -> Result<(), KeepalivedError> {
        if instances.is_empty() {
            return self.stop().await;
        }
        let files = config::Files {
            penalty: &self.directory.join(PENALTY),
            presence: &self.directory.join(PRESENCE),
            flock: &find_program("flock")?,
        };
        let links = config::links(instances, &self.links());
        let config = config::render(instances, &links, files)?;
        let lines = links.iter().map(|(from, to)| format!("{from} {to}\n"));
        self.write(LINKS, &lines.collect::<String>())?;
        let running = self.process(MAIN_PID).filter(|_| self.is_running());
        if running.is_none() {
            self.stop().await?;
        }
        let desired = Vec::from_iter(instances.iter().map(|it| (it.address, it.device.clone())));
        let mut obsolete = self.recorded();
        obsolete.retain(|it| !desired.contains(it));
        self.record(obsolete.iter().chain(&desired))?;
        self.write(CONFIG, &config)?;
        match running {
            None => self.start().await?,
            Some(_) if self.read(LOADED) == config => {}
            // If it has just exited, the caller's next check finds that.
            Some(main) => kill(main, Signal::SIGHUP).unwrap_or_default(),
        }
        self.write(LOADED, &config)?;
        for (address, device) in &obsolete {
            // An address that only changes its interface is left to keepalived.
            if instances.iter().all(|it| it.address != *address) {
                remove_address(*address, device).await?;
            }
        }
        self.record(desired.iter())
    }

    /// Stops the process, and removes its addresses and its files.
    pub async fn remove(&self) -> Result<(), KeepalivedError> {
        self.stop().await?;
        for name in [PENALTY, CONFIG, LINKS] {
            self.delete(name);
        }
        Ok(())
    }

    /// Like [`Self::remove`], and also deletes what others keep in the directory.
    pub async fn remove_directory(&self) -> Result<(), KeepalivedError> {
        self.stop().await?;
        match fs::remove_dir_all(&self.directory) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                let path = self.directory.clone();
                Err(KeepalivedError::Write { path, source })
            }
            _ => Ok(()),
        }
    }

    async fn start(&self) -> Result<(), KeepalivedError> {
        let mut command = Command::new(find_program("keepalived")?);
        command.args(["--vrrp", "--dont-fork", "--dont-respawn"]);
        command.args(["--log-console", "--no-syslog"]);
        for (option, name) in [
            ("--use-file", CONFIG),
            ("--pid", MAIN_PID),
            ("--vrrp_pid", VRRP_PID),
        ] {
            command.arg(option).arg(self.directory.join(name));
        }
        // It would report its state to systemd in the daemon's name, and get the signals of its terminal.
        command.env_clear().process_group(0);
        let mut child = subprocess::spawn(&mut command).map_err(KeepalivedError::Start)?;
        let deadline = Instant::now() + START_DEADLINE;
        while !self.is_running() {
            let why = match child.try_wait().map_err(KeepalivedError::Start)? {
                Some(status) => format!("it ended with {status}"),
                None if Instant::now() >= deadline => {
                    child.kill().await.map_err(KeepalivedError::Start)?;
                    "it wrote no PID file".to_owned()
                }
                None => {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            return Err(KeepalivedError::Start(io::Error::other(why)));
        }
        tracing::info!("started keepalived");
        tokio::spawn(async move { child.wait().await });
        Ok(())
    }

    /// On SIGTERM, the holder tells the other candidates to take over at once.
    async fn stop(&self) -> Result<(), KeepalivedError> {
        // keepalived removes its PID files before it exits.
        let mut left = Vec::from_iter(
            [MAIN_PID, VRRP_PID]
                .iter()
                .filter_map(|it| self.process(it)),
        );
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            left.retain(|pid| kill(*pid, signal).is_ok());
            let deadline = Instant::now() + STOP_DEADLINE;
            while !left.is_empty() && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
                left.retain(|pid| self.owns(*pid));
            }
        }
        if !left.is_empty() {
            return Err(KeepalivedError::StillRunning);
        }
        for (address, device) in self.recorded() {
            remove_address(address, &device).await?;
        }
        for name in [MAIN_PID, VRRP_PID, LOADED, ADDRESSES] {
            self.delete(name);
        }
        Ok(())
    }

    fn process(&self, pid_file: &str) -> Option<Pid> {
        let pid = self.read(pid_file).trim().parse().ok();
        pid.filter(|pid| *pid > 0)
            .map(Pid::from_raw)
            .filter(|pid| self.owns(*pid))
    }

    /// The ID in a file may belong to another process by now, such as the host's own keepalived.
    fn owns(&self, pid: Pid) -> bool {
        let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        // The caller may know the directory by another path, as with /var/run.
        let Ok(config) = self.directory.join(CONFIG).canonicalize() else {
            return false;
        };
        let arguments = arguments.split(|byte| *byte == 0);
        let paths = arguments.map(|it| Path::new(OsStr::from_bytes(it)));
        paths
            .filter(|path| path.ends_with(CONFIG))
            .any(|path| path.canonicalize().is_ok_and(|it| it == config))
    }

    fn links(&self) -> Vec<config::Link> {
        let parse = |line: &str| -> Option<config::Link> {
            let (from, to) = line.split_once(' ')?;
            Some((from.parse().ok()?, to.parse().ok()?))
        };
        self.read(LINKS).lines().filter_map(parse).collect()
    }

    fn recorded(&self) -> Vec<(IpAddr, String)> {
        let parse = |line: &str| {
            let (address, device) = line.split_once(' ')?;
            Some((address.parse().ok()?, device.to_owned()))
        };
        self.read(ADDRESSES).lines().filter_map(parse).collect()
    }

    fn record<'a>(
        &self,
        addresses: impl Iterator<Item = &'a (IpAddr, String)>,
    ) -> Result<(), KeepalivedError> {
        let lines = addresses.map(|(address, device)| format!("{address} {device}\n"));
        self.write(ADDRESSES, &lines.collect::<String>())
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap_or_default()
    }

    /// Replaces a file atomically. It need not be durable, because no process survives a crash.
    fn write(&self, name: &str, text: &str) -> Result<(), KeepalivedError> {
        if self.read(name) == text {
            return Ok(());
        }
        let path = self.directory.join(name);
        let next = path.with_added_extension("new");
        fs::create_dir_all(&self.directory)
            .and_then(|()| fs::write(&next, text))
            .and_then(|()| fs::rename(&next, &path))
            .map_err(|source| KeepalivedError::Write { path, source })
    }

    fn delete(&self, name: &str) {
        // A file that stays is overwritten or found to be outdated.
        drop(fs::remove_file(self.directory.join(name)));
    }
}

/// Returns whether an interface of this host has `address`. It asks the kernel for a route, which
/// sends nothing. Binding the address would always succeed on a host with `ip_nonlocal_bind`.
pub fn is_local(address: IpAddr) -> bool {
    let any: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let source = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect((address, 9))?;
        socket.local_addr()
    });
    source.is_ok_and(|it| it.ip() == address)
}

fn is_stopped(pid: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state follows the program's name.
    stat.rsplit_once(") ")
        .is_some_and(|(_, rest)| rest.starts_with('T'))
}

async fn remove_address(address: IpAddr, device: &str) -> Result<(), KeepalivedError> {
    if !is_local(address) {
        return Ok(());
    }
    let host = config::with_host_prefix(address);
    let mut command = Command::new(find_program("ip")?);
    command.args(["address", "delete", &host, "dev", device]);
    command.stdin(Stdio::null()).kill_on_drop(true);
    // It fails if keepalived was faster, so only the result counts.
    let output = timeout(IP_DEADLINE, command.output()).await;
    if is_local(address) {
        tracing::warn!(%address, ?output, "cannot remove a floating IP address");
        let device = device.to_owned();
        return Err(KeepalivedError::Remove { address, device });
    }
    Ok(())
}

fn find_program(name: &'static str) -> Result<PathBuf, KeepalivedError> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(env::split_paths(SYSTEM_PATH));
    let mut files = directories
        .filter(|it| it.is_absolute())
        .map(|it| it.join(name));
    let is_program = |it: fs::Metadata| it.is_file() && it.permissions().mode() & 0o111 != 0;
    let found = files.find(|file| fs::metadata(file).is_ok_and(is_program));
    found.ok_or(KeepalivedError::NotInstalled(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const READY: Claim = Claim {
        priority: Priority::Ready,
        missing_default_routes: 0,
        blocks_routes: false,
        takes_over: false,
    };

    #[test]
    fn a_route_or_firewall_counts_less_than_readiness_and_more_than_a_takeover() {
        let mut penalties = Vec::new();
        let mut priorities = vec![Priority::Ready];
        priorities.extend((1..=POINTS_MAX).map(Priority::Degraded));
        priorities.extend([Priority::NotReady, Priority::ShuttingDown]);
        for priority in priorities {
            for (missing_default_routes, blocks_routes) in
                [(0, false), (0, true), (2, false), (2, true)]
            {
                let claims = [true, false].map(|takes_over| Claim {
                    priority,
                    missing_default_routes,
                    blocks_routes,
                    takes_over,
                });
                penalties.extend(claims.map(Claim::penalty));
            }
        }
        assert!(penalties.is_sorted_by(|a, b| a < b), "{penalties:?}");
    }

    #[tokio::test]
    async fn a_reused_process_id_is_not_signalled() {
        let directory = tempfile::tempdir().unwrap();
        let keepalived = Keepalived::beside(&directory.path().join("docker.sock"));
        keepalived.set_priority(READY).unwrap();
        keepalived.write(CONFIG, "#").unwrap();
        for name in [MAIN_PID, VRRP_PID] {
            keepalived
                .write(name, &std::process::id().to_string())
                .unwrap();
        }
        assert!(keepalived.is_needed() && !keepalived.is_running());
        keepalived.remove().await.unwrap();
        assert_eq!(keepalived.directory().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn only_an_address_of_an_interface_is_local() {
        assert!(is_local([127, 0, 0, 1].into()));
        assert!(!is_local([127, 0, 0, 2].into()));
    }
}
