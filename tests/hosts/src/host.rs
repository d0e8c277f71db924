//! One test host: its power, its link, and commands on it.

use std::fmt::Write as _;
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::bridge::{Bridge, gateway, ipv6_for};
use crate::engine::selected_programs;
use crate::hosts::Setup;
use crate::http::{self, Api, Reply};
use crate::leftovers;
use crate::namespace::{self, Namespace};
use crate::output::Output;
use crate::process::Process;

/// A command on a host is killed after this time, so that no test hangs.
const COMMAND_LIMIT: Duration = Duration::from_secs(300);
/// The search path for programs, after the host's own directory.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The engine's programs, for hosts that have their own copies.
const ENGINE_FILES: [&str; 5] = [
    "dockerd",
    "containerd",
    "containerd-shim-runc-v2",
    "runc",
    "docker-proxy",
];

/// A machine made of namespaces. Its disk survives a power loss, and its `/run` and its processes
/// do not.
#[derive(Debug)]
pub struct Host {
    name: String,
    /// The name of the set, a dash, and the host's name. Its cgroups are named after it.
    pub(crate) label: String,
    folder: PathBuf,
    address: Ipv4Addr,
    port: String,
    bridge: Arc<Bridge>,
    pub(crate) live_restore: bool,
    machine: Mutex<Option<Namespace>>,
}

impl Host {
    pub(crate) fn new(
        number: u8,
        set: &str,
        folder: &Path,
        bridge: &Arc<Bridge>,
        setup: &Setup,
    ) -> Result<Self> {
        let name = format!("h{}", number + 1);
        let host = Self {
            label: format!("{set}-{name}"),
            folder: folder.join(&name),
            address: bridge.host_address(number),
            port: format!("port{}", number + 1),
            bridge: Arc::clone(bridge),
            live_restore: setup.live_restore,
            machine: Mutex::new(None),
            name,
        };
        host.install(setup)?;
        host.power_on()?;
        Ok(host)
    }

    /// Returns the name (`h1`, `h2` and so on), which is also its host name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    #[must_use]
    pub fn address6(&self) -> Ipv6Addr {
        ipv6_for(self.address)
    }

    /// Returns the next hop of the host's default route.
    #[must_use]
    pub fn gateway(&self) -> Ipv4Addr {
        gateway(self.address)
    }

    /// Returns the host's directory on the real disk. It has the same path inside the host.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Powers the host on, with a fresh `/run` and its link, but no engine yet.
    pub fn power_on(&self) -> Result<()> {
        let mut machine = self.machine();
        ensure!(machine.is_none(), "{} is on already", self.name);
        let environment = [
            ("HOST_NAME", self.name.clone()),
            ("HOST_DIR", self.folder.display().to_string()),
        ];
        let namespace = Namespace::machine(include_str!("machine.sh"), &environment)
            .with_context(|| format!("power on {}", self.name))?;
        self.bridge.unplug(&self.port);
        self.bridge.plug(&self.port, &namespace, self.address)?;
        *machine = Some(namespace);
        Ok(())
    }

    /// Simulates a power loss: cuts the link and kills every process of the host, including
    /// containers. Returns when all have exited.
    pub fn power_off(&self) -> Result<()> {
        let mut machine = self.machine();
        self.bridge.set_port(&self.port, "down")?;
        let mut namespace = machine
            .take()
            .with_context(|| format!("{} is off", self.name))?;
        namespace.kill_all(|| leftovers::thaw_cgroups(&self.label));
        self.bridge.unplug(&self.port);
        leftovers::remove_cgroups(&self.label);
        Ok(())
    }

    /// Returns whether the host is powered on.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.machine().is_some()
    }

    /// Cuts the link. Processes keep running.
    pub fn link_down(&self) -> Result<()> {
        self.bridge.set_port(&self.port, "down")
    }

    /// Restores the link.
    pub fn link_up(&self) -> Result<()> {
        self.bridge.set_port(&self.port, "up")
    }

    /// Delays this host's IPv4 packets to `peers`, until it is powered off.
    pub fn delay_packets(&self, delay: Duration, peers: &[&Self]) -> Result<()> {
        let peers = peers.iter().filter(|peer| peer.address != self.address);
        let millis = (delay.as_secs_f64() * 1000.0).to_string();
        let mut arguments = vec![millis, self.address.to_string()];
        arguments.extend(peers.map(|peer| peer.address.to_string()));
        let mut args = vec!["python3", "-c", include_str!("delay.py")];
        args.extend(arguments.iter().map(String::as_str));
        self.run(&args)?.ok().map(drop)
    }

    /// Makes the link silently drop every packet of more than `mtu` bytes.
    pub fn limit_link_mtu(&self, mtu: u16) -> Result<()> {
        self.bridge.set_port(&self.port, &format!("mtu {mtu}"))?;
        // Disable GSO, because coalesced packets would bypass the MTU check.
        self.run(&["ip", "link", "set", "eth0", "gso_max_segs", "1"])?
            .ok()
            .map(drop)
    }

    /// Undoes [`limit_link_mtu`](Self::limit_link_mtu).
    pub fn restore_link_mtu(&self) -> Result<()> {
        self.bridge.set_port(&self.port, "mtu 1500")
    }

    /// Silently drops this host's IPv4 packets to `peer`, or lets them pass again. The receiver drops
    /// them, because the sender would get an error.
    pub fn set_cut(&self, peer: &Self, is_cut: bool) -> Result<()> {
        let table = format!("table ip cut_{}", self.name);
        let script = if is_cut {
            let rule = format!("iifname eth0 ip saddr {} drop", self.address);
            format!(
                "{table} {{ chain cut {{ type filter hook prerouting priority -500; {rule}; }}; }}"
            )
        } else {
            format!("delete {table}")
        };
        peer.run(&["nft", &script])?.ok().map(drop)
    }

    /// Returns a command that runs on the host with a clean environment. The caller adds the
    /// program and its arguments, and a timeout if it may hang.
    pub fn command(&self) -> Result<Command> {
        let mut command = self
            .machine()
            .as_ref()
            .map(Namespace::enter)
            .with_context(|| format!("{} is off", self.name))?;
        command
            .env_clear()
            .env(
                "PATH",
                format!("{}:{PATH}", self.folder.join("bin").display()),
            )
            .env("HOME", self.folder.join("home"))
            .env("LANG", "C.UTF-8")
            .env("RUST_BACKTRACE", "1");
        // scripts/test sets this. A default here would distort memory benchmarks.
        if let Some(percent) = std::env::var_os("GOGC") {
            command.env("GOGC", percent);
        }
        Ok(command)
    }

    /// Runs a command on the host to completion. It is killed (code 137) after five minutes.
    pub fn run(&self, args: &[&str]) -> Result<Output> {
        let limit = COMMAND_LIMIT.as_secs().to_string();
        let mut command = self.command()?;
        command
            .args(["timeout", "--signal=KILL", &limit])
            .args(args);
        Ok(Output {
            command: args.join(" "),
            ..Output::of(&mut command)?
        })
    }

    /// Runs a shell script on the host to completion.
    pub fn sh(&self, script: &str) -> Result<Output> {
        self.run(&["bash", "-c", script])
    }

    /// Sends one GET request from the host on a new connection, as `curl` would.
    pub fn get(&self, server: impl Into<SocketAddr>, path: &str) -> Result<Reply> {
        let server = server.into();
        self.inside(move || http::get(server, path, Duration::from_secs(5)))
    }

    /// Runs `work` on a thread in the host's network namespace.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        namespace::inside(self.pid()?, work)
    }

    /// Runs `work` on a thread in the network namespace of one of the host's processes, such as a
    /// container's. `pid` is the PID that the host sees.
    pub fn inside_process<T: Send>(
        &self,
        pid: u64,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        namespace::inside_network(&self.path(&format!("/proc/{pid}/ns/net"))?, work)
    }

    /// Returns all processes of the host, including those in containers.
    #[must_use]
    pub fn processes(&self) -> Vec<Process> {
        self.machine()
            .as_ref()
            .map(Namespace::processes)
            .unwrap_or_default()
    }

    /// Returns the processes whose command line begins with `args`. The program is compared
    /// without its directory.
    #[must_use]
    pub fn processes_named(&self, args: &[&str]) -> Vec<Process> {
        let mut found = self.processes();
        found.retain(|process| {
            let command = process.command();
            command.len() >= args.len() && command.iter().zip(args).all(|(has, want)| has == want)
        });
        found
    }

    /// Returns the proportional set size of all processes, in bytes.
    #[must_use]
    pub fn pss_bytes(&self) -> u64 {
        self.processes().iter().map(Process::pss_bytes).sum()
    }

    /// Returns the CPU time that all processes have used.
    #[must_use]
    pub fn cpu(&self) -> Duration {
        self.processes().iter().map(|process| process.cpu).sum()
    }

    /// Translates a path on the host, such as `/run/docker.sock`, to one that works from outside.
    pub fn path(&self, path: &str) -> Result<PathBuf> {
        Ok(PathBuf::from(format!("/proc/{}/root{path}", self.pid()?)))
    }

    /// Returns a client for the API on a Unix socket of the host.
    pub fn api(&self, socket: &str) -> Result<Api> {
        Ok(Api::new(&self.path(socket)?))
    }

    /// Returns the PID of the host's first process, for `nsenter --target`.
    pub fn pid(&self) -> Result<i32> {
        self.machine()
            .as_ref()
            .map(Namespace::pid)
            .with_context(|| format!("{} is off", self.name))
    }

    /// Returns the last `lines` lines of each of the host's logs.
    #[must_use]
    pub fn logs(&self, lines: usize) -> String {
        let mut text = String::new();
        let mut files: Vec<_> = fs::read_dir(self.folder.join("log"))
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .collect();
        files.sort();
        for file in files {
            let log = fs::read(&file).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            // The engine's info lines for each container start would hide the rest.
            let all: Vec<_> = log.lines().filter(|l| !l.contains("level=info")).collect();
            let tail = all[all.len().saturating_sub(lines)..].join("\n");
            let _ = writeln!(text, "{} {}:\n{tail}", self.name, file.display());
        }
        text
    }

    pub(crate) fn log_file(&self, of: &str) -> PathBuf {
        self.folder.join("log").join(format!("{of}.log"))
    }

    /// Starts `args` on the host as a child of its first process, in its own session, with its
    /// output in the log `log`. Returns its directory in `/proc`, which exists as long as it runs.
    pub fn launch(&self, log: &str, args: &[String]) -> Result<PathBuf> {
        let mut command = self.command()?;
        command
            .args([
                "bash",
                "-c",
                "log=$1; shift; setsid \"$@\" >>\"$log\" 2>&1 </dev/null & echo $!",
                "launch",
            ])
            .arg(self.log_file(log))
            .args(args);
        let pid = Output::of(&mut command)?.ok()?;
        self.path(&format!("/proc/{pid}"))
    }

    /// Kills everything on the host. The owner removes the files afterwards.
    pub(crate) fn kill_all(&self) {
        if let Some(mut namespace) = self.machine().take() {
            namespace.kill_all(|| leftovers::thaw_cgroups(&self.label));
        }
    }

    /// Puts the programs under test on the host's disk.
    fn install(&self, setup: &Setup) -> Result<()> {
        let bin = self.folder.join("bin");
        fs::create_dir_all(&bin)?;
        fs::create_dir_all(self.folder.join("log"))?;
        let install_program = |program: &Path, name: &str| -> Result<()> {
            let to = bin.join(name);
            if setup.copy_programs {
                fs::copy(program, &to)?;
            } else {
                symlink(program, &to)?;
            }
            Ok(())
        };
        if let Some(swarmr) = &setup.swarmr {
            install_program(&fs::canonicalize(swarmr)?, "swarmr")?;
        }
        let selected = selected_programs()?;
        for (name, program) in &selected {
            install_program(program, name)?;
        }
        if setup.copy_programs {
            for name in ENGINE_FILES {
                if let Some(path) = which(name).filter(|_| !selected.contains_key(name)) {
                    install_program(&path, name)?;
                }
            }
        }
        Ok(())
    }

    fn machine(&self) -> MutexGuard<'_, Option<Namespace>> {
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Finds a program on the standard search path, because daemons are often not on a user's `PATH`.
fn which(name: &str) -> Option<PathBuf> {
    PATH.split(':')
        .map(|folder| Path::new(folder).join(name))
        .find(|path| path.is_file())
}
