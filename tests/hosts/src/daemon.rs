//! The swarmr daemon of a host and its command line.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;

use crate::host::Host;
use crate::http::Api;
use crate::images::IMAGE_WEB_1;
use crate::output::Output;
use crate::packages::unpack_package;
use crate::process::Process;
use crate::wait::eventually;

const SOCKET: &str = "/run/swarmr/docker.sock";
const START_LIMIT: Duration = Duration::from_secs(30);
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// The port on which [`Host::create_web`] publishes its service.
pub const WEB_PORT: u16 = 8080;

impl Host {
    /// Starts `swarmr daemon` with the additional arguments `args` and waits until it responds.
    pub fn start_daemon(&self, args: &[&str]) -> Result<()> {
        self.start_daemon_with(&[], "unix:///run/docker.sock", args)
    }

    /// Starts the daemon with the fake engine, on a host that runs no real one.
    pub fn start_fake_daemon(&self, args: &[&str]) -> Result<()> {
        self.start_daemon_with(&[], "fake", args)
    }

    /// Like [`Self::start_fake_daemon`], with `NAME=VALUE` in its environment.
    pub fn start_fake_daemon_with_variable(&self, variable: &str) -> Result<()> {
        self.start_daemon_with(&["env", variable], "fake", &[])
    }

    /// Starts the daemon with the fake engine and a clock that is off by `offset`, such as `+50m`
    /// or `-50m`.
    pub fn start_fake_daemon_with_clock_offset(&self, offset: &str) -> Result<()> {
        self.start_with_clock_offset("fake", offset)
    }

    /// Like [`Self::start_fake_daemon_with_clock_offset`], with the host's engine.
    pub fn start_daemon_with_clock_offset(&self, offset: &str) -> Result<()> {
        self.start_with_clock_offset("unix:///run/docker.sock", offset)
    }

    fn start_with_clock_offset(&self, engine: &str, offset: &str) -> Result<()> {
        let library = unpack_package("libfaketime")?;
        // The dynamic loader expands `$LIB` for this machine.
        let library = library.join("usr/$LIB/faketime/libfaketimeMT.so.1");
        let before = [
            "env",
            &format!("LD_PRELOAD={}", library.display()),
            &format!("FAKETIME={offset}"),
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            "NO_FAKE_STAT=1",
        ];
        self.start_daemon_with(&before, engine, &[])
    }

    /// Starts the daemon, with `before` prefixed to the command.
    fn start_daemon_with(&self, before: &[&str], engine: &str, args: &[&str]) -> Result<()> {
        ensure!(
            self.daemon().is_none(),
            "{} has a daemon already",
            self.name()
        );
        let fixed = [
            "swarmr",
            "daemon",
            "--state-dir=/var/lib/swarmr",
            "--socket=/run/swarmr/docker.sock",
            "--engine",
            engine,
        ];
        let args = [before, &fixed, args].concat();
        let args: Vec<_> = args.iter().map(|word| (*word).to_owned()).collect();
        let process = self.launch("swarmr", &args)?;
        self.wait_for_daemon_while(|| process.exists())
    }

    /// Waits until the daemon responds, however it was started.
    pub fn wait_for_daemon(&self) -> Result<()> {
        self.wait_for_daemon_while(|| true)
    }

    /// Waits until the daemon responds. Fails immediately if its process has exited.
    fn wait_for_daemon_while(&self, is_running: impl Fn() -> bool) -> Result<()> {
        let api = self.api(SOCKET)?.within(Duration::from_secs(5));
        let started = eventually("swarmr answers", START_LIMIT, || {
            if !is_running() {
                return Ok(false);
            }
            let reply = api.send("GET", "/_ping", "", b"")?;
            ensure!(reply.status == 200, "status {}", reply.status);
            Ok(true)
        })
        .with_context(|| self.logs(30))?;
        ensure!(started, "swarmr exited immediately:\n{}", self.logs(30));
        Ok(())
    }

    /// Kills the daemon, however it was started, with SIGKILL.
    pub fn kill_daemon(&self) -> Result<()> {
        let Some(daemon) = self.daemon() else {
            bail!("{} has no swarmr daemon running", self.name());
        };
        daemon.kill();
        eventually("swarmr is gone", Duration::from_secs(10), || {
            ensure!(!daemon.is_alive(), "process {} still exists", daemon.pid);
            Ok(())
        })
    }

    /// Stops the daemon with SIGTERM, as systemd does, and waits until it exits.
    pub fn stop_daemon(&self) -> Result<()> {
        let daemon = self.daemon().context("no daemon")?;
        daemon.signal(Signal::SIGTERM);
        eventually("the daemon exits", STOP_LIMIT, || {
            ensure!(!daemon.is_alive(), "it is still running");
            Ok(())
        })
    }

    /// Installs another `swarmr` program. Running processes are not affected.
    pub fn replace_program(&self, swarmr: &Path) -> Result<()> {
        let installed = self.folder().join("bin/swarmr");
        fs::remove_file(&installed)?;
        Ok(symlink(fs::canonicalize(swarmr)?, installed)?)
    }

    /// Returns the daemon's process. A child that it has just forked has the same name until it
    /// execs.
    #[must_use]
    pub fn daemon(&self) -> Option<Process> {
        let found = self.processes_named(&["swarmr", "daemon"]);
        found.into_iter().min_by_key(|process| process.pid)
    }

    /// Runs the `swarmr` command, which finds its daemon by the default path.
    pub fn swarmr(&self, args: &[&str]) -> Result<Output> {
        self.run(&[&["swarmr"], args].concat())
    }

    /// Runs the unmodified `docker` command against swarmr's socket.
    pub fn docker_on_swarmr(&self, args: &[&str]) -> Result<Output> {
        self.run(
            &[
                &["docker", "--host", "unix:///run/swarmr/docker.sock"],
                args,
            ]
            .concat(),
        )
    }

    /// Creates the overlay `app` and on it the service `web` of [`IMAGE_WEB_1`], published on
    /// [`WEB_PORT`] of every host. Does not wait for its tasks.
    pub fn create_web(&self, replicas: usize) -> Result<()> {
        self.docker_on_swarmr(&["network", "create", "-d", "overlay", "app"])?
            .ok()?;
        let create = "service create --detach --no-resolve-image --name web --network app";
        let port = format!("{WEB_PORT}:80");
        let replicas = replicas.to_string();
        let mut args: Vec<&str> = create.split(' ').collect();
        args.extend(["--publish", &port, "--replicas", &replicas, IMAGE_WEB_1]);
        self.docker_on_swarmr(&args)?.ok().map(drop)
    }

    /// Returns a client for swarmr's API.
    pub fn swarmr_api(&self) -> Result<Api> {
        self.api(SOCKET)
    }
}
