//! The Docker engine of a host.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::host::Host;
use crate::http::Api;
use crate::output::Output;
use crate::process::Process;
use crate::wait::eventually;

const SOCKET: &str = "/run/docker.sock";
/// Timeout for the engine to start. It takes two seconds on an idle machine, and more under load.
const START_LIMIT: Duration = Duration::from_secs(90);
/// The engine gives its containers 10 s to exit, and itself 15 s more.
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// Names a directory with engine programs that replace the installed ones.
const ENV_VAR: &str = "SWARMR_TEST_ENGINE";

/// Returns the programs in the directory that `SWARMR_TEST_ENGINE` names, by file name.
pub(crate) fn selected_programs() -> Result<BTreeMap<String, PathBuf>> {
    let mut programs = BTreeMap::new();
    let Some(directory) = std::env::var_os(ENV_VAR).filter(|value| !value.is_empty()) else {
        return Ok(programs);
    };
    let context = || format!("{ENV_VAR}={}", directory.to_string_lossy());
    for entry in fs::read_dir(&directory).with_context(context)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        programs.insert(name, fs::canonicalize(entry.path())?);
    }
    ensure!(
        programs.contains_key("dockerd"),
        "{}: the directory has no dockerd",
        context()
    );
    Ok(programs)
}

impl Host {
    /// Starts the engine and waits until it responds.
    pub fn start_engine(&self) -> Result<()> {
        self.start_engine_with(&json!({}))
    }

    /// Starts the engine with `config` as its `daemon.json`.
    pub fn start_engine_with(&self, config: &Value) -> Result<()> {
        ensure!(
            !self.engine_is_running(),
            "{} has an engine already",
            self.name()
        );
        let mut args: Vec<String> = [
            "dockerd",
            "--config-file=/run/docker/daemon.json",
            "--exec-root=/run/docker",
            "--pidfile=/run/docker.pid",
            "--host=unix:///run/docker.sock",
            "--log-level=warn",
            if config["features"]["containerd-snapshotter"] == true {
                "--storage-driver=overlayfs"
            } else {
                "--storage-driver=overlay2"
            },
            // A test host must not use the systemd of the underlying machine.
            "--exec-opt=native.cgroupdriver=cgroupfs",
        ]
        .map(str::to_owned)
        .to_vec();
        args.push(format!(
            "--data-root={}",
            self.folder().join("engine").display()
        ));
        args.push(format!("--cgroup-parent=/{}", self.label));
        if self.live_restore {
            args.push("--live-restore".to_owned());
        }
        fs::write(self.path("/run/docker/daemon.json")?, config.to_string())?;
        self.launch("engine", &args)?;
        let api = self.engine()?.within(Duration::from_secs(5));
        eventually("the engine answers", START_LIMIT, || {
            api.send("GET", "/_ping", "", b"")
        })
        .with_context(|| self.logs(30))
        .map(drop)
    }

    /// Shuts the engine down as a service manager does. Without `live-restore`
    /// that stops its containers.
    pub fn stop_engine(&self) -> Result<()> {
        let engine = self.processes_named(&["dockerd"]);
        ensure!(!engine.is_empty(), "{} has no engine running", self.name());
        for process in engine {
            process.signal(Signal::SIGTERM);
        }
        eventually("the engine exits", STOP_LIMIT, || {
            let left = self.engine_processes().len();
            ensure!(left == 0, "{left} of its processes still run");
            Ok(())
        })
    }

    /// Kills the engine and its containerd with SIGKILL. With `live-restore`, its containers keep
    /// running. It can be started again immediately.
    pub fn kill_engine(&self) -> Result<()> {
        let engine = self.engine_processes();
        if engine.is_empty() {
            bail!("{} has no engine running", self.name());
        }
        engine.iter().for_each(Process::kill);
        eventually("the engine is gone", Duration::from_secs(30), || {
            let left = self.engine_processes().len();
            ensure!(left == 0, "{left} of its processes remain");
            Ok(())
        })?;
        // A kill leaves these files behind, and they would block the next start.
        for file in [
            "/run/docker/containerd/containerd.pid",
            "/run/docker.pid",
            SOCKET,
        ] {
            let _ = fs::remove_file(self.path(file)?);
        }
        Ok(())
    }

    /// Returns whether the engine's process exists.
    #[must_use]
    pub fn engine_is_running(&self) -> bool {
        !self.processes_named(&["dockerd"]).is_empty()
    }

    /// Returns a client for the engine's own API, which bypasses any orchestrator.
    pub fn engine(&self) -> Result<Api> {
        self.api(SOCKET)
    }

    /// Runs the `docker` command against the engine.
    pub fn docker(&self, args: &[&str]) -> Result<Output> {
        self.run(&[&["docker", "--host", "unix:///run/docker.sock"], args].concat())
    }

    /// Returns the names of the engine's running containers, filtered by `label` (`key` or
    /// `key=value`) if given.
    pub fn containers(&self, label: Option<&str>) -> Result<Vec<String>> {
        self.engine()?.containers(label)
    }

    /// Returns the sorted full IDs of a service's running containers on the engine.
    pub fn service_containers(&self, service: &str) -> Result<Vec<String>> {
        self.engine()?.service_containers(service)
    }

    /// Loads a tar file of images, such as [`crate::image_archive`] builds.
    pub fn load_images(&self, archive: &Path) -> Result<()> {
        self.engine()?.load_images(archive)
    }

    fn engine_processes(&self) -> Vec<Process> {
        let mut found = self.processes_named(&["dockerd"]);
        found.extend(self.processes_named(&["containerd"]));
        found
    }
}

/// Requests to an engine's own API.
impl Api {
    /// Returns the names of the engine's running containers, filtered by `label` (`key` or
    /// `key=value`) if given.
    pub fn containers(&self, label: Option<&str>) -> Result<Vec<String>> {
        let name = |it: &Value| Some(it["Names"][0].as_str()?.trim_start_matches('/').to_owned());
        Ok(self.running(label)?.iter().filter_map(name).collect())
    }

    /// Returns the sorted full IDs of a service's running containers on the engine.
    pub fn service_containers(&self, service: &str) -> Result<Vec<String>> {
        let running = self.running(Some(&format!("com.docker.swarm.service.name={service}")))?;
        let id = |it: &Value| it["Id"].as_str().map(str::to_owned);
        let mut ids: Vec<_> = running.iter().filter_map(id).collect();
        ids.sort();
        Ok(ids)
    }

    /// Loads a tar file of images, such as [`crate::image_archive`] builds.
    pub fn load_images(&self, archive: &Path) -> Result<()> {
        let archive = fs::read(archive)?;
        let path = "/images/load?quiet=1";
        let reply = self.send("POST", path, "application/x-tar", &archive)?;
        let text = reply.text();
        ensure!(
            reply.status == 200 && !text.contains("errorDetail"),
            "load images: {text}"
        );
        Ok(())
    }

    /// Lists the running containers through the API. Tests poll many times a second, and running a
    /// command each time would cost more than what they wait for.
    fn running(&self, label: Option<&str>) -> Result<Vec<Value>> {
        let label: Vec<_> = label.into_iter().collect();
        let filters = json!({ "label": label, "status": ["running"] });
        let listed = self.get(&format!("/containers/json?filters={filters}"))?;
        Ok(listed.as_array().cloned().unwrap_or_default())
    }
}
