//! The two kinds of engine, and how an application reads and writes rows on each.
//!
//! The fake engine runs no programs, so the test itself writes a file for each row, on behalf of a
//! container that is running before and after the write. On a real engine, PostgreSQL stores the rows.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use serde::Deserialize;
use serde_json::{Value, json};
use testhosts::{Host, IMAGE_POSTGRES};

use super::cluster::STATE_DIR;
use crate::cluster::helpers::{list, text};

/// Rows are recognisable as text, so that they can be found in any archive.
pub(super) const FIND_ROWS: &str = "{ grep -aoE 'row-[0-9]{6}' || true; }";
const TASK_LABEL: &str = "com.docker.swarm.task.id";
const LARGE_ROW_BYTES: usize = 256 << 10;

/// A kill during the initialisation must not leave a directory on which the server never starts.
const POSTGRES: &str = "[ -d /data/db ] || { rm -rf /data/new && initdb --auth=trust --locale=C --no-sync --wal-segsize=1 \
     -U postgres -D /data/new && mv /data/new /data/db; } && rm -f /data/db/postmaster.pid && \
     exec postgres -D /data/db -c listen_addresses=0.0.0.0 -c jit=off -c shared_buffers=4MB -c unix_socket_directories=";

pub(super) type Rows = BTreeSet<u32>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Engine {
    Fake,
    Docker,
}

pub(super) struct Application {
    pub(super) image: &'static str,
    pub(super) command: &'static [&'static str],
}

/// A running container that mounts a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Container {
    pub(super) id: String,
    pub(super) task: String,
    pub(super) is_paused: bool,
}

#[derive(Default, Deserialize)]
struct FakeState {
    containers: BTreeMap<String, FakeContainer>,
}

#[derive(Deserialize)]
struct FakeContainer {
    labels: BTreeMap<String, String>,
    phase: Value,
    volumes: BTreeSet<String>,
    paused: bool,
}

impl Engine {
    pub(super) const fn application(self) -> Application {
        match self {
            Self::Fake => Application {
                image: "db:1",
                command: &["serve"],
            },
            Self::Docker => Application {
                image: IMAGE_POSTGRES,
                command: &["sh", "-c", POSTGRES],
            },
        }
    }

    pub(super) fn volumes_directory(self, host: &Host) -> String {
        match self {
            Self::Fake => format!("{STATE_DIR}/fake-volumes"),
            Self::Docker => format!("{}/engine/volumes", host.folder().display()),
        }
    }

    pub(super) fn install(self, host: &Host) -> Result<()> {
        if self == Self::Docker {
            host.start_engine()?;
            host.import_postgres()?;
        } else {
            // The test reads the fake engine's state, which must stay current on a full disk.
            host.sh(&format!(
                "ln -s ../../../run/fake-engine {STATE_DIR}/fake-engine"
            ))?
            .ok()?;
        }
        Ok(())
    }

    pub(super) fn start_daemon(self, host: &Host) -> Result<()> {
        match self {
            Self::Fake => host.start_fake_daemon(&[]),
            Self::Docker => host.start_daemon(&[]),
        }
    }

    pub(super) fn set_stopped(self, host: &Host, is_stopped: bool) -> Result<()> {
        match self {
            Self::Fake => {
                set_marker(host, "crashed", false)?;
                set_marker(host, "down", is_stopped)
            }
            Self::Docker if is_stopped => host.kill_engine(),
            Self::Docker => host.start_engine(),
        }
    }

    pub(super) fn crash(self, host: &Host) -> Result<()> {
        if self == Self::Fake {
            set_marker(host, "crashed", true)?;
            return set_marker(host, "down", true);
        }
        let script = "export DOCKER_HOST=unix:///run/docker.sock; \
                      docker ps -q | xargs -r docker inspect -f '{{.State.Pid}}' | grep -vx 0";
        let pids = host.sh(script)?.stdout.replace('\n', " ");
        host.kill_engine()?;
        // Some may have exited meanwhile.
        host.sh(&format!("kill -KILL {pids}")).map(drop)
    }

    pub(super) fn set_hung(self, host: &Host, is_hung: bool) -> Result<()> {
        if self == Self::Fake {
            return set_marker(host, "hung", is_hung);
        }
        for process in host.processes_named(&["dockerd"]) {
            process.signal(if is_hung {
                Signal::SIGSTOP
            } else {
                Signal::SIGCONT
            });
        }
        Ok(())
    }

    pub(super) fn containers(self, host: &Host, volume: &str) -> Result<Vec<Container>> {
        if self == Self::Fake {
            let all = fake_state(host)?.containers.into_iter();
            let running = all
                .filter(|(_, it)| it.volumes.contains(volume) && it.phase.get("Running").is_some());
            let container = |(id, mut found): (String, FakeContainer)| Container {
                id,
                task: found.labels.remove(TASK_LABEL).unwrap_or_default(),
                is_paused: found.paused,
            };
            return Ok(running.map(container).collect());
        }
        let path = format!("/containers/json?filters={}", json!({"volume": [volume]}));
        let listed = list(&host.engine()?.within(Duration::from_secs(10)), &path)?;
        let container = |found: &Value| Container {
            id: text(found, "/Id"),
            task: text(found, &format!("/Labels/{TASK_LABEL}")),
            is_paused: text(found, "/State") == "paused",
        };
        Ok(listed.iter().map(container).collect())
    }

    pub(super) fn runs_task(self, host: &Host, task: &str) -> Result<bool> {
        if self == Self::Fake {
            return Ok(fake_state(host)?.containers.values().any(|it| {
                it.labels.get(TASK_LABEL).is_some_and(|id| id == task)
                    && it.phase.get("Running").is_some()
            }));
        }
        let filters = json!({"label": [format!("{TASK_LABEL}={task}")]});
        let path = format!("/containers/json?filters={filters}");
        Ok(!list(&host.engine()?, &path)?.is_empty())
    }

    /// Writes `rows` through a container, and returns all rows that it sees. After an error, the rows
    /// may or may not have been written.
    pub(super) fn write_and_read(
        self,
        host: &Host,
        container: &Container,
        volume: &str,
        rows: &Rows,
    ) -> Result<Rows> {
        ensure!(!container.is_paused, "the container is paused");
        let names = rows.iter().map(|row| format!("row-{row:06}"));
        if self == Self::Docker {
            let values: Vec<String> = names.map(|name| format!("('{name}')")).collect();
            let sql = format!(
                "create table if not exists log (name text); insert into log values {}; select name from log",
                values.join(",")
            );
            let engine = [
                "timeout",
                "5",
                "docker",
                "--host",
                "unix:///run/docker.sock",
            ];
            let query = [
                "exec",
                &container.id,
                "psql",
                "-h",
                "127.0.0.1",
                "-U",
                "postgres",
                "-qAtc",
                &sql,
            ];
            return Ok(parse_rows(
                &host.run(&[&engine[..], &query].concat())?.ok()?,
            ));
        }
        let directory = host.path(&format!("{}/{volume}/_data", self.volumes_directory(host)))?;
        let content = vec![1; if rows.len() > 1 { LARGE_ROW_BYTES } else { 1 }];
        for name in names {
            fs::write(directory.join(name), &content)?;
        }
        let mut seen = Rows::new();
        for file in fs::read_dir(directory)? {
            seen.extend(parse_rows(&file?.file_name().to_string_lossy()));
        }
        ensure!(
            self.containers(host, volume)?.contains(container),
            "the container has stopped"
        );
        Ok(seen)
    }

    /// Removes a volume without swarmr's knowledge, unless a container that has not ended mounts it.
    /// Returns the rows that it held, if it was removed.
    pub(super) fn remove_volume(
        self,
        host: &Host,
        volume: &str,
        recreate: bool,
    ) -> Result<Option<Rows>> {
        let volumes = self.volumes_directory(host);
        let directory = format!("{volumes}/{volume}");
        let (remove, create) = match self {
            Self::Fake => {
                let mut containers = fake_state(host)?.containers.into_values();
                if containers
                    .any(|it| it.volumes.contains(volume) && it.phase.get("Exited").is_none())
                {
                    return Ok(None);
                }
                // While a snapshot adds files to the directory, `rm` can delete the data and still
                // fail. A rename either happens or does not.
                (
                    format!(
                        "[ -d {directory} ] && trash=$(mktemp -d -p {volumes}) && \
                         mv {directory} $trash && {{ rm -rf $trash; true; }}"
                    ),
                    format!("mkdir -p {directory}/_data"),
                )
            }
            Self::Docker => (
                format!(
                    "docker ps -aq -f volume={volume} -f status=exited | xargs -r docker rm; docker volume rm {volume}"
                ),
                format!("docker volume create {volume}"),
            ),
        };
        let output = host.sh(&format!(
            "export DOCKER_HOST=unix:///run/docker.sock; tar -c {directory} | {FIND_ROWS}; {remove} && {{ {}; true; }}",
            if recreate { &create } else { "true" }
        ))?;
        Ok(output.succeeded().then(|| parse_rows(&output.stdout)))
    }
}

/// Returns the rows that are named in the lines of `text`.
pub(super) fn parse_rows(text: &str) -> Rows {
    text.lines()
        .filter_map(|line| line.strip_prefix("row-")?.parse().ok())
        .collect()
}

fn fake_state(host: &Host) -> Result<FakeState> {
    match fs::read(host.path(&format!("{STATE_DIR}/fake-engine"))?) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(FakeState::default()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

fn set_marker(host: &Host, extension: &str, exists: bool) -> Result<()> {
    let path = host.path(&format!("{STATE_DIR}/fake-engine.{extension}"))?;
    if exists {
        fs::write(path, "")?;
    } else if path.exists() {
        fs::remove_file(path)?;
    }
    Ok(())
}
