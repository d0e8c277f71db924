//! Keeps the steps of builds within the memory that the node can spare.
//!
//! Up to engine 28, BuildKit takes no limit, and its steps inherit the engine's protection from the
//! OOM killer. The builder therefore finds each step's cgroup through its process, which works with
//! any cgroup driver, and sets the limit and the score itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarmr_runtime::counters::kernel::{HostMemory, Kernel};
use tokio::task::JoinHandle;

/// Shorter than the start of a container, so that a step is normally limited before its command runs.
const TICK: Duration = Duration::from_millis(10);
const TICKS_PER_ADJUSTMENT: u64 = 10;
/// After this many ticks, a step without a process is looked for only once in as many, because an
/// engine that crashes leaves the directories of its steps behind.
const EAGER_SEARCH_TICKS: u64 = 200;
const MIN_RESERVE_BYTES: u64 = 128 << 20;
const MAX_RESERVE_BYTES: u64 = 2 << 30;
/// Lets small steps run on a full node.
const MIN_LIMIT_BYTES: u64 = 64 << 20;
const HIGHEST_OOM_SCORE: u64 = 1000;
/// The length of a step's ID.
const ID_LENGTH: usize = 25;

/// Limits all steps that the engine runs, until it is dropped.
pub(super) struct MemoryGuard {
    stop: mpsc::SyncSender<()>,
    watcher: JoinHandle<MemoryReport>,
}

#[derive(Default)]
pub(super) struct MemoryReport {
    /// The last limit of the largest step.
    limit: Option<u64>,
    error: Option<io::Error>,
}

impl MemoryGuard {
    /// `root` is the engine's data directory.
    pub(super) fn start(root: &Path) -> Self {
        let (stop, stopped) = mpsc::sync_channel(0);
        let mut watcher = Watcher::new(Path::new("/"), root);
        let watcher = tokio::task::spawn_blocking(move || {
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                watcher.tick(|| Kernel::default().host_memory());
            }
            watcher.report
        });
        Self { stop, watcher }
    }

    pub(super) async fn finish(self) -> MemoryReport {
        drop(self.stop);
        self.watcher.await.unwrap_or_default()
    }
}

impl MemoryReport {
    pub(super) fn warning(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        Some(format!(
            "the build ran without a memory limit, for which swarmr must run as root on the \
             engine's host, with the memory controller of cgroups: {error}"
        ))
    }

    /// Adds the limit to the error of a step that was killed.
    pub(super) fn explain(&self, error: String) -> String {
        let endings = ["exit code: 137", "cannot allocate memory"];
        match self.limit {
            Some(limit) if endings.iter().any(|it| error.ends_with(it)) => format!(
                "{error}; the step probably exceeded the {} MiB of memory that the node can spare: \
                 make it use less, or label a larger node with io.swarmr.builder=true",
                limit >> 20
            ),
            _ => error,
        }
    }
}

/// Returns the limit of a step that starts now, and runs alone.
pub(super) fn initial_limit() -> Option<u64> {
    limits(Kernel::default().host_memory()?, &[0]).pop()
}

/// Returns the limits of steps that use so many bytes. They share what is available above a reserve.
/// If tasks have taken a part of the reserve, the largest step must give it back.
fn limits(host: HostMemory, usages: &[u64]) -> Vec<u64> {
    let reserve = (host.total_bytes / 10).clamp(MIN_RESERVE_BYTES, MAX_RESERVE_BYTES);
    let spare = host.available_bytes.saturating_sub(reserve);
    let shortage = reserve.saturating_sub(host.available_bytes);
    let share = spare / usages.len().max(1) as u64;
    let largest = (0..usages.len()).max_by_key(|index| usages[*index]);
    let limit = |(index, usage): (usize, &u64)| {
        if Some(index) == largest {
            (usage + share)
                .saturating_sub(shortage)
                .max(MIN_LIMIT_BYTES)
        } else {
            usage + share.max(MIN_LIMIT_BYTES)
        }
    };
    usages.iter().enumerate().map(limit).collect()
}

struct Watcher {
    proc: PathBuf,
    cgroups: PathBuf,
    /// Has a directory for each running step, named by its ID.
    executor: PathBuf,
    steps: BTreeMap<String, Step>,
    ticks: u64,
    report: MemoryReport,
}

enum Step {
    Starting { since_tick: u64 },
    Running(Cgroup),
}

impl Watcher {
    fn new(host_root: &Path, engine_root: &Path) -> Self {
        Self {
            proc: host_root.join("proc"),
            cgroups: host_root.join("sys/fs/cgroup"),
            executor: engine_root.join("buildkit/executor"),
            steps: BTreeMap::new(),
            ticks: 0,
            report: MemoryReport::default(),
        }
    }

    fn tick(&mut self, host: impl FnOnce() -> Option<HostMemory>) {
        self.ticks += 1;
        match self.find_steps() {
            Ok(has_new) if has_new || self.ticks.is_multiple_of(TICKS_PER_ADJUSTMENT) => {
                if let Some(host) = host() {
                    self.adjust(host);
                }
            }
            Ok(_) => {}
            Err(error) => self.report.error = Some(error),
        }
    }

    /// Returns whether a step has started.
    fn find_steps(&mut self) -> io::Result<bool> {
        let mut ids = names_in(&self.executor)?;
        ids.retain(|id| id.len() == ID_LENGTH);
        self.steps.retain(|id, _| ids.contains(id));
        let mut has_new = false;
        for id in ids {
            let new = Step::Starting {
                since_tick: self.ticks,
            };
            let Step::Starting { since_tick } = *self.steps.entry(id.clone()).or_insert(new) else {
                continue;
            };
            let age = self.ticks - since_tick;
            if (age < EAGER_SEARCH_TICKS || age.is_multiple_of(EAGER_SEARCH_TICKS))
                && let Some(cgroup) = self.find_cgroup(&id)?
            {
                self.steps.insert(id, Step::Running(cgroup));
                has_new = true;
            }
        }
        Ok(has_new)
    }

    fn find_cgroup(&self, id: &str) -> io::Result<Option<Cgroup>> {
        let names = names_in(&self.proc)?;
        let pids: BTreeSet<u32> = names.iter().filter_map(|it| it.parse().ok()).collect();
        Ok(pids.iter().rev().find_map(|pid| {
            let memberships = fs::read_to_string(self.proc.join(format!("{pid}/cgroup"))).ok()?;
            Cgroup::of_step(&self.cgroups, &memberships, id)
        }))
    }

    fn adjust(&mut self, host: HostMemory) {
        let running = self.steps.values().filter_map(|step| match step {
            Step::Running(cgroup) if !cgroup.processes().is_empty() => Some(cgroup),
            _ => None,
        });
        let running: Vec<&Cgroup> = running.collect();
        let usages: Vec<u64> = running.iter().map(|it| it.usage()).collect();
        let limits = limits(host, &usages);
        self.report.limit = limits.iter().copied().max().or(self.report.limit);
        for (cgroup, limit) in running.into_iter().zip(limits) {
            for pid in cgroup.processes() {
                // The process may have exited.
                let _ = write(
                    &self.proc.join(format!("{pid}/oom_score_adj")),
                    HIGHEST_OOM_SCORE,
                );
            }
            if let Err(error) = cgroup.limit(limit)
                && !cgroup.processes().is_empty()
            {
                self.report.error = Some(error);
            }
        }
    }
}

/// A step's cgroup in the hierarchy that has the memory controller.
struct Cgroup {
    directory: PathBuf,
    limit_file: &'static str,
}

impl Cgroup {
    /// Reads `/proc/PID/cgroup`. Returns `None` if the process is not in the step `id`.
    fn of_step(root: &Path, memberships: &str, id: &str) -> Option<Self> {
        let path_after = |controller: &str| {
            let mut lines = memberships.lines();
            lines.find_map(|line| line.split_once(':')?.1.strip_prefix(controller))
        };
        let cgroup = match path_after("memory:/") {
            Some(path) => Self {
                directory: root.join("memory").join(path),
                limit_file: "memory.limit_in_bytes",
            },
            None => Self {
                directory: root.join(path_after(":/")?),
                limit_file: "memory.max",
            },
        };
        let is_step = cgroup.directory.file_name()?.to_str()?.contains(id);
        is_step.then_some(cgroup)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap_or_default()
    }

    fn processes(&self) -> Vec<Pid> {
        let text = self.read("cgroup.procs");
        let pids = text.lines().filter_map(|it| it.parse::<i32>().ok());
        // The processes of other PID namespaces are listed as 0.
        pids.filter(|it| *it > 0).map(Pid::from_raw).collect()
    }

    /// Leaves out the page cache, which the host counts as available.
    fn usage(&self) -> u64 {
        let text = self.read("memory.stat");
        let counters = text.lines().filter_map(|it| it.split_once(' '));
        counters
            .filter(|(name, _)| ["active_anon", "inactive_anon", "unevictable"].contains(name))
            .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
            .sum()
    }

    fn limit(&self, bytes: u64) -> io::Result<()> {
        match write(&self.directory.join(self.limit_file), bytes) {
            // Version 1 refuses a limit below what it can reclaim, where version 2 kills.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                if self.usage() > bytes {
                    for pid in self.processes() {
                        let _ = kill(pid, Signal::SIGKILL);
                    }
                }
                Ok(())
            }
            written => written,
        }
    }
}

fn names_in(directory: &Path) -> io::Result<BTreeSet<String>> {
    let entries = fs::read_dir(directory).map_err(|error| about(directory, &error))?;
    let names = entries.filter_map(|it| it.ok()?.file_name().into_string().ok());
    Ok(names.collect())
}

fn write(path: &Path, value: u64) -> io::Result<()> {
    let file = File::options().write(true).open(path);
    let written = file.and_then(|mut it| it.write_all(value.to_string().as_bytes()));
    written.map_err(|error| about(path, &error))
}

fn about(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn host(available_mib: u64) -> HostMemory {
        HostMemory {
            total_bytes: 4000 << 20,
            available_bytes: available_mib << 20,
        }
    }

    #[test]
    fn steps_share_what_is_spare_and_the_largest_yields_to_tasks() {
        for (available, usages, expected) in [
            (1400, [100, 900], [600, 1400]),
            (300, [100, 900], [164, 800]),
            (0, [0, 1], [64, 64]),
        ] {
            let limits = limits(host(available), &usages.map(|it: u64| it << 20));
            assert_eq!(limits, expected.map(|it: u64| it << 20));
        }
    }

    #[test]
    fn steps_are_limited_with_each_cgroup_version_and_driver() {
        let id = "a".repeat(ID_LENGTH);
        let paths = [
            format!("docker/buildkit/{id}"),
            format!("system.slice/system.slice:docker:{id}"),
            format!("system.slice/docker-{id}.scope"),
        ];
        let versions = [
            ("0::", ".", "memory.max"),
            ("0::/\n4:memory:", "memory", "memory.limit_in_bytes"),
        ];
        for path in &paths {
            for (prefix, hierarchy, limit_file) in versions {
                let root = tempfile::tempdir().unwrap();
                let create = |path: &str, content: &str| {
                    let path = root.path().join(path);
                    fs::create_dir_all(path.parent().unwrap()).unwrap();
                    fs::write(&path, content).unwrap();
                    path
                };
                let cgroup = format!("sys/fs/cgroup/{hierarchy}/{path}");
                create(&format!("buildkit/executor/{id}/config.json"), "");
                create("proc/7/cgroup", &format!("{prefix}/{path}\n"));
                create("proc/8/cgroup", &format!("{prefix}/docker/task\n"));
                create(&format!("{cgroup}/cgroup.procs"), "7\n");
                create(
                    &format!("{cgroup}/memory.stat"),
                    "active_anon 5\nactive_file 9\n",
                );
                let score = create("proc/7/oom_score_adj", "");
                let run = || {
                    let mut watcher = Watcher::new(root.path(), root.path());
                    watcher.tick(|| Some(host(1400)));
                    watcher.report.warning()
                };
                assert!(run().unwrap().contains(limit_file));
                let limit = create(&format!("{cgroup}/{limit_file}"), "");
                assert_eq!(run(), None);
                assert_eq!(fs::read_to_string(limit).unwrap(), "1048576005");
                assert_eq!(fs::read_to_string(score).unwrap(), "1000");
            }
        }
    }
}
