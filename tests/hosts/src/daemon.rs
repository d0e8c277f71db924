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
use crate::packages::unpacked;
use crate::process::Process;
use crate::wait::eventually;

const SOCKET: &str = "/run/swarmr/docker.sock";
const START_LIMIT: Duration = Duration::from_secs(30);
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// Where [`Host::create_web`] publishes its service.
pub const WEB_PORT: u16 = 8080;

impl Host {
    /// Starts `swarmr daemon` with more `words` and waits until it answers.
    pub fn start_daemon(&self, words: &[&str]) -> Result<()> {
        self.start_daemon_with(&[], "unix:///run/docker.sock", words)
    }

    /// The same on a host where no engine runs: containers are only pretended.
    pub fn start_daemon_alone(&self, words: &[&str]) -> Result<()> {
        self.start_daemon_with(&[], "fake", words)
    }

    /// The same, and its clock is off by so much: `+50m`, `-50m`.
    pub fn start_daemon_alone_at(&self, offset: &str) -> Result<()> {
        let library = unpacked("libfaketime")?;
        // The loader knows what stands for `$LIB` on this machine.
        let library = library.join("usr/$LIB/faketime/libfaketimeMT.so.1");
        let before = [
            "env",
            &format!("LD_PRELOAD={}", library.display()),
            &format!("FAKETIME={offset}"),
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
        ];
        self.start_daemon_with(&before, "fake", &[])
    }

    /// `before` stands in front of the command.
    fn start_daemon_with(&self, before: &[&str], engine: &str, words: &[&str]) -> Result<()> {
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
        let words = [before, &fixed, words].concat();
        let words: Vec<_> = words.iter().map(|word| (*word).to_owned()).collect();
        let process = self.launch("swarmr", &words)?;
        self.answers_while(|| process.exists())
    }

    /// Waits until the daemon, however it was started, answers.
    pub fn daemon_answers(&self) -> Result<()> {
        self.answers_while(|| true)
    }

    /// The same; an error at once when its process has ended.
    fn answers_while(&self, is_there: impl Fn() -> bool) -> Result<()> {
        let api = self.api(SOCKET)?.within(Duration::from_secs(5));
        let answers = eventually("swarmr answers", START_LIMIT, || {
            if !is_there() {
                return Ok(false);
            }
            let reply = api.send("GET", "/_ping", "", b"")?;
            ensure!(reply.status == 200, "status {}", reply.status);
            Ok(true)
        })
        .with_context(|| self.logs(30))?;
        ensure!(answers, "swarmr ended at once:\n{}", self.logs(30));
        Ok(())
    }

    /// Kills the daemon, however it was started, with SIGKILL.
    pub fn kill_daemon(&self) -> Result<()> {
        let Some(daemon) = self.daemon() else {
            bail!("{} has no swarmr daemon running", self.name());
        };
        daemon.kill();
        eventually("swarmr is gone", Duration::from_secs(10), || {
            ensure!(!daemon.is_alive(), "process {} is there", daemon.pid);
            Ok(())
        })
    }

    /// Asks the daemon to end, as systemd does, and waits for that.
    pub fn stop_daemon(&self) -> Result<()> {
        let daemon = self.daemon().context("no daemon")?;
        daemon.signal(Signal::SIGTERM);
        eventually("the daemon ends", STOP_LIMIT, || {
            ensure!(!daemon.is_alive(), "it goes on");
            Ok(())
        })
    }

    /// Installs another `swarmr`. What runs goes on as it is.
    pub fn replace_program(&self, swarmr: &Path) -> Result<()> {
        let installed = self.folder().join("bin/swarmr");
        fs::remove_file(&installed)?;
        Ok(symlink(fs::canonicalize(swarmr)?, installed)?)
    }

    /// The daemon's process. One that it has just forked bears its name until it becomes another program.
    #[must_use]
    pub fn daemon(&self) -> Option<Process> {
        let found = self.processes_named(&["swarmr", "daemon"]);
        found.into_iter().min_by_key(|process| process.pid)
    }

    /// Runs the `swarmr` command, which finds its daemon by the default path.
    pub fn swarmr(&self, words: &[&str]) -> Result<Output> {
        self.run(&[&["swarmr"], words].concat())
    }

    /// Runs the unmodified `docker` command against swarmr's socket.
    pub fn docker_on_swarmr(&self, words: &[&str]) -> Result<Output> {
        self.run(
            &[
                &["docker", "--host", "unix:///run/swarmr/docker.sock"],
                words,
            ]
            .concat(),
        )
    }

    /// Makes the overlay `app` and on it the service `web` of [`IMAGE_WEB_1`],
    /// published on [`WEB_PORT`] of every host. Does not wait for its tasks.
    pub fn create_web(&self, replicas: usize) -> Result<()> {
        self.docker_on_swarmr(&["network", "create", "-d", "overlay", "app"])?
            .ok()?;
        let create = "service create --detach --no-resolve-image --name web --network app";
        let (port, replicas) = (format!("{WEB_PORT}:80"), replicas.to_string());
        let mut words: Vec<&str> = create.split(' ').collect();
        words.extend(["--publish", &port, "--replicas", &replicas, IMAGE_WEB_1]);
        self.docker_on_swarmr(&words)?.ok().map(drop)
    }

    /// The API that swarmr serves.
    pub fn swarmr_api(&self) -> Result<Api> {
        self.api(SOCKET)
    }
}
