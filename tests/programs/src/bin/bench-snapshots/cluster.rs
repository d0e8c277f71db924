//! The two hosts, and what an update of the replica costs them.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::cluster::form_with_one_manager;
use testhosts::{FileSystem, Host, Hosts, Output, eventually};

use crate::{Options, Rows, join, millis};

/// The name of the replicated volume, and of its service.
pub(crate) const REPLICATED: &str = "data";
const FREEZER_POLL: Duration = Duration::from_millis(2);
/// An interval that never passes.
const ON_REQUEST: Duration = Duration::from_secs(24 * 3600);
const UPDATE_LIMIT: Duration = Duration::from_secs(300);
pub(crate) const MIB: f64 = 1_048_576.0;

/// Services start on `source`. `holder` is the manager, and gets the replica.
pub(crate) struct Cluster<'a> {
    pub(crate) hosts: &'a Hosts,
    pub(crate) source: &'a Host,
    pub(crate) holder: &'a Host,
}

/// One update of the replica.
pub(crate) struct Update {
    pub(crate) pause: Duration,
    pub(crate) total: Duration,
}

/// An update, and the counters at both ends of its interval. They include work that a daemon defers.
pub(crate) struct Round {
    pub(crate) update: Update,
    pub(crate) before: Vec<Counter>,
    pub(crate) after: Vec<Counter>,
    pub(crate) changed_bytes: u64,
}

pub(crate) struct Counter {
    name: String,
    unit: &'static str,
    value: f64,
}

impl<'a> Cluster<'a> {
    pub(crate) fn form(
        hosts: &'a Hosts,
        file_system: FileSystem,
        options: &Options,
    ) -> Result<Self> {
        let (holder, source) = (&hosts[0], &hosts[1]);
        // The disks are sparse. ext4 has 64 inodes for each MiB, and a holder up to three trees.
        let data_mib = options.database_mib.max(options.file_mib);
        let mib = (5 * (data_mib + 2048)).max(options.files / 16);
        source.create_volume_disk(file_system, mib)?;
        holder.create_volume_disk_in_memory(file_system, mib)?;
        hosts.each(|host| {
            host.start_engine()?;
            host.start_daemon(&[])
        })?;
        form_with_one_manager(hosts)?;
        let cluster = Self {
            hosts,
            source,
            holder,
        };
        cluster.swarmr(&["node", "pause", holder.name()])?;
        Ok(cluster)
    }

    pub(crate) fn swarmr(&self, args: &[&str]) -> Result<String> {
        self.holder.swarmr(args)?.ok()
    }

    /// Creates a service that has a volume of the same name at `/data`.
    pub(crate) fn create_service(&self, name: &str, args: &[&str]) -> Result<()> {
        let mount = format!("type=volume,src={name},dst=/data");
        let mut create = vec!["service", "create", "--detach", "--no-resolve-image"];
        create.extend(["--name", name, "--mount", mount.as_str()]);
        create.extend_from_slice(args);
        self.swarmr(&create).map(drop)
    }

    /// Makes the first replica. Later updates happen only on request.
    pub(crate) fn replicate(&self, options: &Options) -> Result<Update> {
        self.swarmr(&["node", "activate", self.holder.name()])?;
        self.watch_pauses(|| {
            self.set_interval(ON_REQUEST, options)?;
            self.sync()
        })
    }

    /// Lets one periodic update happen. It starts at once if the last one began an interval ago.
    pub(crate) fn periodic_update(&self, options: &Options) -> Result<Update> {
        let previous = self.newest_generation()?;
        self.watch_pauses(|| {
            self.set_interval(options.interval, options)?;
            eventually("the replica is updated", UPDATE_LIMIT, || {
                ensure!(self.newest_generation()? != previous, "no new generation");
                Ok(())
            })?;
            self.set_interval(ON_REQUEST, options)
        })
    }

    fn set_interval(&self, every: Duration, options: &Options) -> Result<String> {
        let seconds = every.as_secs();
        let policy = format!("every={seconds}s,copies=1,max-pause={}", options.max_pause);
        self.swarmr(&["volume", "update", REPLICATED, "--replicate", &policy])
    }

    pub(crate) fn update_replica(&self) -> Result<Update> {
        self.watch_pauses(|| self.sync())
    }

    /// The first copy of a million files can outlast the limit of [`Host::run`].
    fn sync(&self) -> Result<String> {
        let args = ["swarmr", "volume", "sync", "--wait-timeout=20m", REPLICATED];
        Output::of(self.holder.command()?.args(args))?.ok()
    }

    fn watch_pauses(&self, work: impl FnOnce() -> Result<String> + Send) -> Result<Update> {
        let freezer = File::open(self.freezer(REPLICATED)?)?;
        let began = Instant::now();
        let mut pause = Duration::ZERO;
        thread::scope(|scope| {
            let worker = scope.spawn(work);
            while !worker.is_finished() {
                let polled = Instant::now();
                let mut state = [0_u8];
                freezer.read_exact_at(&mut state, 0)?;
                thread::sleep(FREEZER_POLL);
                // Version 1 of cgroups says FREEZING or FROZEN.
                if matches!(state, [b'1' | b'F']) {
                    pause += polled.elapsed();
                }
            }
            join(worker)
        })?;
        Ok(Update {
            pause,
            total: began.elapsed(),
        })
    }

    /// Returns the file that freezes a service's container.
    pub(crate) fn freezer(&self, service: &str) -> Result<PathBuf> {
        let container = self.source.service_containers(service)?.pop();
        let container = container.context("the service does not run")?;
        let cgroup = format!("{}-{}/{container}", self.hosts.name(), self.source.name());
        let paths = [
            format!("/sys/fs/cgroup/{cgroup}/cgroup.freeze"),
            format!("/sys/fs/cgroup/freezer/{cgroup}/freezer.state"),
        ];
        let found = paths
            .into_iter()
            .map(PathBuf::from)
            .find(|path| path.exists());
        found.with_context(|| format!("cgroup {cgroup} has no freezer"))
    }

    /// Returns the running container that mounts the replicated volume.
    pub(crate) fn container(&self) -> Result<String> {
        let container = self.source.service_containers(REPLICATED)?.pop();
        container.context("the service does not run")
    }

    /// Returns the directory of the replicated volume, as this process sees it.
    pub(crate) fn volume(&self) -> Result<PathBuf> {
        let volumes = self.source.volumes_directory();
        self.source
            .path(&format!("{}/{REPLICATED}/_data", volumes.display()))
    }

    /// Returns the directory of the newest replica, as this process sees it.
    pub(crate) fn replica(&self) -> Result<PathBuf> {
        Ok(self.newest_generation()?.join("volumes").join(REPLICATED))
    }

    fn newest_generation(&self) -> Result<PathBuf> {
        let volumes = self.holder.volumes_directory();
        let directory = format!("{}/swarmr-replicas/generations", volumes.display());
        let entries = fs::read_dir(self.holder.path(&directory)?)?.flatten();
        let newest = entries.max_by_key(|entry| (entry.file_name().len(), entry.file_name()));
        Ok(newest.context("the holder has no replica")?.path())
    }

    /// Writes out the source's dirty pages.
    pub(crate) fn flush(&self) -> Result<()> {
        let volumes = self.source.volumes_directory();
        let script = format!("sync --file-system {}", volumes.display());
        self.source.sh(&script)?.ok().map(drop)
    }

    pub(crate) fn counters(&self) -> Result<Vec<Counter>> {
        let mut counters = Vec::new();
        let mut add = |name: String, unit: &'static str, value: f64| {
            counters.push(Counter { name, unit, value });
        };
        for (role, host) in [("source", self.source), ("holder", self.holder)] {
            let daemon = host.daemon().context("the daemon has stopped")?;
            add(format!("{role}_cpu"), "s", daemon.cpu.as_secs_f64());
            let io = fs::read_to_string(format!("/proc/{}/io", daemon.pid))?;
            for (name, key) in [("read", "rchar:"), ("disk_read", "read_bytes:")] {
                add(
                    format!("{role}_{name}"),
                    "MiB",
                    number_after(&io, key)? / MIB,
                );
            }
        }
        let devices = fs::read_to_string(format!("/proc/{}/net/dev", self.holder.pid()?))?;
        add(
            "sent".to_owned(),
            "MiB",
            number_after(&devices, "eth0:")? / MIB,
        );
        Ok(counters)
    }
}

pub(crate) fn number_after(table: &str, key: &str) -> Result<f64> {
    let rest = table
        .lines()
        .find_map(|line| line.trim_start().strip_prefix(key));
    let number = rest.and_then(|rest| rest.split_whitespace().next());
    Ok(number
        .with_context(|| format!("no {key} in {table}"))?
        .parse()?)
}

pub(crate) fn print_rounds(rows: &Rows, rounds: &[Round]) {
    let Some(first) = rounds.first() else { return };
    let pauses = rounds.iter().map(|round| millis(round.update.pause));
    rows.print("pause", "ms", pauses.collect());
    let totals = rounds.iter().map(|round| round.update.total.as_secs_f64());
    rows.print("update", "s", totals.collect());
    for (index, counter) in first.before.iter().enumerate() {
        let used = rounds
            .iter()
            .map(|round| round.after[index].value - round.before[index].value);
        if counter.unit == "MiB" && first.changed_bytes > 0 {
            let changed = rounds.iter().map(|round| round.changed_bytes as f64 / MIB);
            rows.compare(
                &counter.name,
                counter.unit,
                used.collect(),
                ("changed", changed.collect()),
            );
        } else {
            rows.print(&counter.name, counter.unit, used.collect());
        }
    }
}
